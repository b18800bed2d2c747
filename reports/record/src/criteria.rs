//! The criteria that a suite sets for a run, such as its gates.

use std::fmt;
use std::str::FromStr;

use chrono::NaiveDate;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::{InvalidValue, Micros};

/// A threshold on a measure, such as `recovery: "<= 3s"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Gate {
    /// The measure.
    pub metric: Metric,
    /// How the measured value must compare with the bound.
    pub comparison: Comparison,
    /// The bound, in the metric's unit.
    pub bound: Bound,
}

/// A measure that a suite can set a gate on. [`Metric::meaning`] defines each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String")]
#[expect(missing_docs, reason = "`meaning` documents the variants")]
pub enum Metric {
    Recovery,
    Unavailability,
    Availability,
    P50,
    P99,
    LostWrites,
    RecoveryPoint,
    LeaderChanges,
    Lag,
    Convergence,
    DiscardedWrites,
}

impl Metric {
    /// Every metric, in the order in which `list` and reports print them.
    pub const ALL: [Metric; 11] = [
        Metric::Recovery,
        Metric::Unavailability,
        Metric::Availability,
        Metric::P50,
        Metric::P99,
        Metric::LostWrites,
        Metric::RecoveryPoint,
        Metric::LeaderChanges,
        Metric::Lag,
        Metric::Convergence,
        Metric::DiscardedWrites,
    ];

    /// Returns the name used in suites and reports.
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
            Metric::Convergence => "convergence",
            Metric::DiscardedWrites => "discarded-writes",
        }
    }

    /// Returns a one-line definition.
    pub fn meaning(self) -> &'static str {
        match self {
            Metric::Recovery => {
                "longest time from the end of a fault until every node serves clients again"
            }
            Metric::Unavailability => {
                "longest time without a successful write from the start of a fault (RTO)"
            }
            Metric::Availability => "share of all operations that succeeded",
            Metric::P50 => {
                "median latency of successful operations, measured from their planned start"
            }
            Metric::P99 => "99th percentile latency of successful operations",
            Metric::LostWrites => "number of acknowledged writes that are lost",
            Metric::RecoveryPoint => {
                "longest window of acknowledged writes lost before a failure (RPO)"
            }
            Metric::LeaderChanges => "number of leader changes",
            Metric::Lag => "maximum replication lag, according to each node's own status",
            Metric::Convergence => {
                "time from the end of the load and the last heal until all nodes hold the same data"
            }
            Metric::DiscardedWrites => {
                "number or share of acknowledged writes that were seen to lose a conflict"
            }
        }
    }

    /// Returns whether a run without faults has no value for this metric.
    pub fn needs_faults(self) -> bool {
        matches!(self, Metric::Recovery | Metric::Unavailability)
    }

    /// Returns whether the workload must be able to detect lost writes.
    pub fn needs_lost_writes(self) -> bool {
        matches!(self, Metric::LostWrites | Metric::RecoveryPoint)
    }

    /// Returns whether a gate on this metric is a minimum rather than a maximum.
    pub fn greater_is_better(self) -> bool {
        matches!(self, Metric::Availability)
    }

    /// Returns an example rule, in suite syntax.
    pub fn example(self) -> &'static str {
        match self {
            Metric::Recovery | Metric::Unavailability => "<= 3s",
            Metric::Availability => ">= 80%",
            Metric::P50 | Metric::P99 => "<= 50ms",
            Metric::RecoveryPoint | Metric::Lag => "<= 1s",
            Metric::Convergence => "<= 10s",
            Metric::DiscardedWrites => "<= 5%",
            Metric::LostWrites => "= 0",
            Metric::LeaderChanges => "<= 1",
        }
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Metric {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        Metric::ALL.into_iter().find(|metric| metric.name() == text).ok_or_else(|| {
            let names: Vec<String> = Metric::ALL.iter().map(|m| format!("`{m}`")).collect();
            InvalidValue::new(format!("one of the gates {}", names.join(", ")), text)
        })
    }
}

serde_as_string!(Metric);

/// A gate's comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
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
    /// Each operator's symbol. `<=` comes before `<`, so that a parser can take the first match.
    pub const SIGNS: [(&str, Comparison); 5] = [
        ("<=", Comparison::AtMost),
        (">=", Comparison::AtLeast),
        ("<", Comparison::Below),
        (">", Comparison::Above),
        ("=", Comparison::Equal),
    ];

    /// Returns whether a measured value satisfies the bound.
    pub fn holds<T: PartialOrd>(self, measured: T, bound: T) -> bool {
        match self {
            Comparison::AtMost => measured <= bound,
            Comparison::AtLeast => measured >= bound,
            Comparison::Below => measured < bound,
            Comparison::Above => measured > bound,
            Comparison::Equal => measured == bound,
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = Comparison::SIGNS.iter().find(|(_, comparison)| comparison == self);
        f.pad(sign.map_or("", |(sign, _)| sign))
    }
}

/// A gate's bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Bound {
    /// A duration.
    Time(Micros),
    /// A share in basis points, so 9990 is 99.9 %.
    Share(u16),
    /// A count.
    Count(u64),
}

/// A date, written `2027-03-01`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
#[schemars(with = "String", extend("examples" = ["2027-03-01"]))]
pub struct Day(pub NaiveDate);

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Day {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Day, InvalidValue> {
        let day = text.parse().map(Day);
        day.map_err(|_| InvalidValue::new("a day such as 2027-03-01", text))
    }
}

serde_as_string!(Day);
