//! The `gates` key: thresholds on a run's measurements, such as `recovery: "<= 3s"`. This module
//! parses and formats them, and the judge evaluates them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;
use splitbrain_config::units::{Percent, Time};
use splitbrain_history::{InvalidValue, Micros};
use splitbrain_record::{Bound, Comparison, Gate, Metric};

/// A run's gates, at most one per metric.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gates(BTreeMap<Metric, Gate>);

impl Gates {
    /// Returns the gates in [`Metric::ALL`] order.
    pub fn iter(&self) -> impl Iterator<Item = &Gate> {
        self.0.values()
    }

    /// Returns whether the run has no gates.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Parses a rule such as `<= 3s`. The comparison must limit the metric in its bad direction, and
/// the bound must use the metric's unit.
pub fn parse_rule(metric: Metric, text: &str) -> Result<Gate, InvalidValue> {
    let example = metric.example();
    let expected = |what: &str| InvalidValue::new(what, text);

    let Some((comparison, bound)) = split_comparison(text) else {
        return Err(expected(&format!("a comparison, such as `{example}`")));
    };
    if !bounds_worse_side(comparison, metric) {
        let what = if metric.greater_is_better() {
            format!("a minimum, such as `{example}`: more is better")
        } else {
            format!("a maximum, such as `{example}`: less is better")
        };
        return Err(expected(&what));
    }

    let bound = parse_bound(metric, bound).map_err(|why| expected(&why.expected))?;
    Ok(Gate { metric, comparison, bound })
}

/// Splits a rule into its leading comparison and the remaining text.
fn split_comparison(rule: &str) -> Option<(Comparison, &str)> {
    Comparison::SIGNS
        .iter()
        .find_map(|(sign, comparison)| Some((*comparison, rule.trim().strip_prefix(sign)?.trim())))
}

/// Returns whether a comparison rules out a metric's bad values. Only counts can require an exact
/// value.
fn bounds_worse_side(comparison: Comparison, metric: Metric) -> bool {
    match comparison {
        Comparison::AtMost | Comparison::Below => !metric.greater_is_better(),
        Comparison::AtLeast | Comparison::Above => metric.greater_is_better(),
        Comparison::Equal => {
            matches!(metric, Metric::LostWrites | Metric::DiscardedWrites | Metric::LeaderChanges)
        }
    }
}

/// Parses a bound in its metric's unit. The error says what was expected.
fn parse_bound(metric: Metric, text: &str) -> Result<Bound, InvalidValue> {
    let share = |text: &str| text.parse::<Percent>().map(|share| share.hundredths());

    match metric {
        Metric::Recovery
        | Metric::Unavailability
        | Metric::P50
        | Metric::P99
        | Metric::RecoveryPoint
        | Metric::Convergence
        | Metric::Lag => Ok(Bound::Time(micros(text.parse()?))),
        Metric::Availability => share(text).map(Bound::Share),
        Metric::DiscardedWrites if text.ends_with('%') => share(text).map(Bound::Share),
        Metric::LostWrites | Metric::DiscardedWrites | Metric::LeaderChanges => {
            text.parse().map(Bound::Count).map_err(|_| InvalidValue::new("a whole number", text))
        }
    }
}

/// Formats a rule so that [`parse_rule`] accepts it.
pub fn format_rule(gate: &Gate) -> String {
    let time = |time: Micros| Time::from_millis((time.0 / 1000) as u32);
    let bound = match gate.bound {
        Bound::Time(bound) => time(bound).to_string(),
        Bound::Share(share) => Percent::from_hundredths(share).to_string(),
        Bound::Count(count) => count.to_string(),
    };
    format!("{} {bound}", gate.comparison)
}

fn micros(time: Time) -> Micros {
    Micros(u64::from(time.as_millis()) * 1000)
}

impl Serialize for Gates {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|gate| (gate.metric, format_rule(gate))))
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
        static NAMES: LazyLock<[&str; Metric::ALL.len()]> =
            LazyLock::new(|| Metric::ALL.map(Metric::name));

        let mut gates = BTreeMap::new();
        while let Some(name) = map.next_key::<String>()? {
            let metric = name.parse().map_err(|_| A::Error::unknown_variant(&name, &*NAMES))?;
            let rule = parse_rule(metric, &map.next_value::<String>()?);
            gates.insert(metric, rule.map_err(InvalidValue::into_serde)?);
        }
        Ok(Gates(gates))
    }
}

impl JsonSchema for Gates {
    fn schema_name() -> Cow<'static, str> {
        "Gates".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let mut gates = json!({});
        for metric in Metric::ALL {
            gates[metric.name()] = json!({
                "pattern": "^ *[<>=]",
                "description": metric.meaning(),
                "examples": [metric.example()],
            });
        }
        json_schema!({ "type": "object", "properties": gates, "additionalProperties": false })
    }
}
