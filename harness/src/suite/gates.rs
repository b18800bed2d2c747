//! Gates: rules on measures of a run, such as `recovery: "<= 3s"`. They are parsed and checked
//! here; `gate` holds the observed values against them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::config::scalar::as_text;
use crate::config::tagged::text;
use crate::config::units::{Percent, Time};

/// The gates of a run, at most one for each metric.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gates(BTreeMap<Metric, Gate>);

impl Gates {
    /// The gates in the order of [`Metric::ALL`].
    pub fn iter(&self) -> impl Iterator<Item = &Gate> {
        self.0.values()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A rule on one measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gate {
    /// What is measured.
    pub metric: Metric,
    /// How the observed value must compare with the bound.
    pub comparison: Comparison,
    /// The bound, in the unit of the metric.
    pub bound: Bound,
}

impl fmt::Display for Gate {
    /// The rule without the metric, such as `<= 3s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.comparison, self.bound)
    }
}

/// What can be gated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    /// The longest time from the heal of a fault until every node has served a client and holds what was committed.
    Recovery,
    /// The longest time from a fault in force to the first success after service was lost.
    Unavailability,
    /// Operations that succeeded, of all that arrived (those that waited in vain for a free client
    /// included).
    Availability,
    /// Median latency of the operations that succeeded, from their intended start.
    P50,
    /// 99th percentile of the same.
    P99,
    /// Acknowledged writes that are lost.
    LostWrites,
    /// The time of acknowledged writes that is lost.
    RecoveryPoint,
    /// How often another node became the leader.
    LeaderChanges,
    /// How long a node was behind the leader.
    Lag,
    /// How well the service is after the last heal, compared with before the first fault.
    Restored,
}

impl Metric {
    /// Every metric, in the order in which `list` and reports print them.
    pub const ALL: [Metric; 10] = [
        Metric::Recovery,
        Metric::Unavailability,
        Metric::Availability,
        Metric::P50,
        Metric::P99,
        Metric::LostWrites,
        Metric::RecoveryPoint,
        Metric::LeaderChanges,
        Metric::Lag,
        Metric::Restored,
    ];

    /// The name, as suites and reports write it.
    pub fn name(self) -> &'static str {
        match self {
            Metric::Recovery => "recovery",
            Metric::Unavailability => "unavailability",
            Metric::Availability => "availability",
            Metric::P50 => "p50",
            Metric::P99 => "p99",
            Metric::LostWrites => "lost-writes",
            Metric::RecoveryPoint => "recovery-point",
            Metric::LeaderChanges => "leader-changes",
            Metric::Lag => "lag",
            Metric::Restored => "restored",
        }
    }

    /// One sentence on what is measured, for `list`.
    pub fn meaning(self) -> &'static str {
        match self {
            Metric::Recovery => {
                "longest time from the heal of a fault until every node serves clients again"
            }
            Metric::Unavailability => {
                "longest time without a successful write that began while a fault was active (RTO)"
            }
            Metric::Availability => "share of all operations that succeeded",
            Metric::P50 => {
                "median latency of successful operations, measured from their planned start"
            }
            Metric::P99 => "latency that 99 of 100 successful operations did not exceed",
            Metric::LostWrites => "number of acknowledged writes that are lost",
            Metric::RecoveryPoint => {
                "longest time before a failure of which acknowledged writes are lost (RPO)"
            }
            Metric::LeaderChanges => "how often another node became the leader",
            Metric::Lag => "longest time that a node was behind the leader, by its own status",
            Metric::Restored => {
                "throughput and median latency after the last heal, as a share of those before the first fault"
            }
        }
    }

    /// Whether it is measured on faults, so that a run without faults has no samples.
    pub fn needs_faults(self) -> bool {
        matches!(self, Metric::Recovery | Metric::Unavailability | Metric::Restored)
    }

    /// Whether it is measured on lost writes, which not every workload can have.
    pub fn needs_lost_writes(self) -> bool {
        matches!(self, Metric::LostWrites | Metric::RecoveryPoint)
    }

    /// Whether a greater value is a better one; a gate bounds the worse side.
    fn greater_is_better(self) -> bool {
        matches!(self, Metric::Availability | Metric::Restored)
    }

    /// A rule on it, as a suite would write it.
    pub fn example(self) -> &'static str {
        match self {
            Metric::Recovery | Metric::Unavailability => "<= 3s",
            Metric::Availability => ">= 80%",
            Metric::P50 | Metric::P99 => "<= 50ms",
            Metric::RecoveryPoint | Metric::Lag => "<= 1s",
            Metric::LostWrites => "= 0",
            Metric::LeaderChanges => "<= 1",
            Metric::Restored => ">= 80% within 10s",
        }
    }

    /// Reads a rule on this metric.
    ///
    /// # Errors
    ///
    /// A message that says what was expected: no comparison, one that bounds the better side, or
    /// a bound in another unit.
    pub fn rule(self, text: &str) -> Result<Gate, String> {
        let example = self.example();
        let expected = |what: &str| format!("`{text}` is no rule for {self}, expected {what}");
        let (comparison, bound) = Comparison::SIGNS
            .iter()
            .find_map(|(sign, it)| Some((*it, text.trim().strip_prefix(sign)?.trim())))
            .ok_or_else(|| expected(&format!("a comparison, such as `{example}`")))?;
        let fits = match comparison {
            Comparison::AtMost | Comparison::Below => !self.greater_is_better(),
            Comparison::AtLeast | Comparison::Above => self.greater_is_better(),
            Comparison::Equal => matches!(self, Metric::LostWrites | Metric::LeaderChanges),
        };
        if !fits {
            return Err(expected(&match self.greater_is_better() {
                true => format!("a minimum, such as `{example}`: more is better"),
                false => format!("a maximum, such as `{example}`: less is better"),
            }));
        }
        let bound = match self {
            Metric::Recovery
            | Metric::Unavailability
            | Metric::P50
            | Metric::P99
            | Metric::RecoveryPoint
            | Metric::Lag => bound.parse().map(Bound::Time),
            Metric::Availability => bound.parse().map(Bound::Percent),
            Metric::LostWrites | Metric::LeaderChanges => bound
                .parse()
                .map(Bound::Count)
                .map_err(|_| format!("a whole number, got `{bound}`")),
            Metric::Restored => match bound.split_once(" within ") {
                None => Err("a share and a time, such as `80% within 10s`".to_string()),
                Some((share, within)) => share.trim().parse().and_then(|share| {
                    within.trim().parse().map(|within| Bound::Within(share, within))
                }),
            },
        };
        let bound = bound.map_err(|why| expected(why.trim_start_matches("expected ")))?;
        Ok(Gate { metric: self, comparison, bound })
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Metric {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Metric::ALL.into_iter().find(|metric| metric.name() == text).ok_or_else(|| {
            let names: Vec<String> = Metric::ALL.iter().map(|m| format!("`{m}`")).collect();
            format!("unknown gate `{text}`, expected one of {}", names.join(", "))
        })
    }
}

as_text!(Metric);

/// How an observed value must compare with a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// `<=`
    AtMost,
    /// `>=`
    AtLeast,
    /// `<`
    Below,
    /// `>`
    Above,
    /// `=`
    Equal,
}

impl Comparison {
    /// How each is written; no sign stands before one that begins with it.
    const SIGNS: [(&str, Comparison); 5] = [
        ("<=", Comparison::AtMost),
        (">=", Comparison::AtLeast),
        ("<", Comparison::Below),
        (">", Comparison::Above),
        ("=", Comparison::Equal),
    ];

    /// Whether an observed value passes.
    pub fn holds<T: PartialOrd>(self, observed: T, bound: T) -> bool {
        match self {
            Comparison::AtMost => observed <= bound,
            Comparison::AtLeast => observed >= bound,
            Comparison::Below => observed < bound,
            Comparison::Above => observed > bound,
            Comparison::Equal => observed == bound,
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = Comparison::SIGNS.iter().find(|(_, it)| it == self);
        f.pad(sign.map_or("", |(sign, _)| sign))
    }
}

/// The bound of a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// Of a time.
    Time(Time),
    /// Of a share.
    Percent(Percent),
    /// Of a count.
    Count(u64),
    /// Of a share that is to be reached in time.
    Within(Percent, Time),
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Bound::Time(time) => time.fmt(f),
            Bound::Percent(percent) => percent.fmt(f),
            Bound::Count(count) => count.fmt(f),
            Bound::Within(share, time) => write!(f, "{share} within {time}"),
        }
    }
}

impl Serialize for Gates {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|gate| (gate.metric, gate.to_string())))
    }
}

impl<'de> Deserialize<'de> for Gates {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(GatesVisitor)
    }
}

struct GatesVisitor;

impl<'de> Visitor<'de> for GatesVisitor {
    type Value = Gates;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("gates such as `recovery: \"<= 3s\"`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Gates, A::Error> {
        let mut gates = BTreeMap::new();
        while let Some(metric) = map.next_key::<Metric>()? {
            let expected = format!("a rule such as `{}`", metric.example());
            let rule = map.next_value_seed(text(&expected, |text| metric.rule(text)))?;
            gates.insert(metric, rule);
        }
        Ok(Gates(gates))
    }
}
