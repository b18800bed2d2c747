//! Fills in the templates from `parts.yaml` and `shapes.yaml`. `parts.yaml` explains the notation.
//!
//! For example, with a failover time of 500 ms, `for: 2E..4E` becomes a random time between 1 s and
//! 2 s. `$length` becomes one of that variable's options, and keeps that value throughout the plan.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::seq::IndexedRandom;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use splitbrain_config::from_json;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;

use crate::Refusal;

/// The key whose value we merge into the enclosing map.
const SPLICE: &str = "...";

/// A map with only this key stands for the key's value, unevaluated.
const LITERAL: &str = "=";

/// Returns a template for exactly this value. Anything that comes from the user or the target must
/// pass through here, or we would read `go test ./...` as a range.
pub(crate) fn literal(value: impl Into<Json>) -> Json {
    serde_json::json!({ LITERAL: value.into() })
}

/// Each variable's options, by variable name.
pub(crate) type Choices = BTreeMap<String, Vec<Json>>;

/// The units that templates use for times and rates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Units {
    /// `E`: how long it takes another node to take over.
    pub election: Time,
    /// `R`: the operations per second that keep the store moderately busy.
    pub rate: u32,
}

/// The choices for one plan. A variable keeps the same value, however often it is used.
pub(crate) struct Draw<'a> {
    /// The first scope that defines a variable decides its options.
    scopes: Vec<&'a Choices>,
    units: Units,
    pub rng: &'a mut Stream,
    values: BTreeMap<String, Json>,
}

impl<'a> Draw<'a> {
    pub(crate) fn new(scopes: Vec<&'a Choices>, units: Units, rng: &'a mut Stream) -> Self {
        Draw { scopes, units, rng, values: BTreeMap::new() }
    }

    /// Returns a variable's value. Fails if it has no options.
    pub(crate) fn value(&mut self, name: &str) -> Result<Json, Refusal> {
        if let Some(value) = self.values.get(name) {
            return Ok(value.clone());
        }

        let options = self.scopes.iter().find_map(|scope| scope.get(name));
        let option = options.and_then(|options| options.choose(self.rng));
        let option =
            option.ok_or_else(|| Refusal::Unsupported(format!("the target has no {name}")))?;

        // If a variable refers to itself, it sees null instead of recursing forever.
        self.values.insert(name.to_string(), Json::Null);
        let value = self.fill(option)?;
        self.values.insert(name.to_string(), value.clone());
        Ok(value)
    }

    /// Replaces a template's variables, ranges and sums with values, and leaves out nulls.
    pub(crate) fn fill(&mut self, template: &Json) -> Result<Json, Refusal> {
        match template {
            Json::String(text) => self.evaluate(text),
            Json::Array(items) => {
                let items: Vec<Json> =
                    items.iter().map(|item| self.fill(item)).collect::<Result<_, _>>()?;
                Ok(items.into_iter().filter(|item| !item.is_null()).collect())
            }
            Json::Object(entries) => match entries.get(LITERAL) {
                Some(value) => Ok(value.clone()),
                None => self.fill_map(entries),
            },
            other => Ok(other.clone()),
        }
    }

    fn fill_map(&mut self, entries: &serde_json::Map<String, Json>) -> Result<Json, Refusal> {
        let mut filled = serde_json::Map::new();
        for (key, value) in entries {
            match self.fill(value)? {
                Json::Null => {}
                Json::Object(spliced) if key == SPLICE => filled.extend(spliced),
                value => {
                    let key = self.evaluate(key)?;
                    let key = key
                        .as_str()
                        .ok_or_else(|| Refusal::Unsupported(format!("{key} cannot be a key")))?;
                    filled.insert(key.to_string(), value);
                }
            }
        }
        Ok(Json::Object(filled))
    }

    fn evaluate(&mut self, text: &str) -> Result<Json, Refusal> {
        if let Some((first, rest)) = text.split_once(" + ") {
            return Ok(self.time(first)?.plus(self.time(rest)?).to_string().into());
        }
        if let Some((low, high)) = text.split_once("..") {
            return self.random_between(low, high);
        }
        if let Some(name) = text.strip_prefix('$') {
            return self.value(name);
        }
        Ok(self.in_units(text).unwrap_or_else(|| text.into()))
    }

    fn random_between(&mut self, low: &str, high: &str) -> Result<Json, Refusal> {
        if let Ok(low) = low.parse::<u64>()
            && let Ok(high) = high.parse::<u64>()
        {
            return Ok(self.rng.random_range(low..=high.max(low)).into());
        }

        let low = self.time(low)?.as_millis();
        let high = self.time(high)?.as_millis();
        Ok(Time::from_millis(self.rng.random_range(low..=high.max(low))).to_string().into())
    }

    /// Evaluates `2E`, `30/E` or `2R`.
    fn in_units(&self, text: &str) -> Option<Json> {
        let factor = |unit: &str| text.strip_suffix(unit)?.parse::<f64>().ok();
        let election_ms = f64::from(self.units.election.as_millis());

        if let Some(count) = factor("/E") {
            return Some(((count * 1000.0 / election_ms).ceil() as u32).into());
        }
        if let Some(factor) = factor("R") {
            return Some(((factor * f64::from(self.units.rate)).ceil() as u32).into());
        }
        Some(Time::from_millis((factor("E")? * election_ms).round() as u32).to_string().into())
    }

    fn time(&mut self, text: &str) -> Result<Time, Refusal> {
        self.evaluate(text)?
            .as_str()
            .ok_or_else(|| Refusal::Unsupported(format!("`{text}` is not a time")))?
            .parse()
            .map_err(Refusal::unsupported)
    }
}

/// Draws a variable, and parses its value.
pub(super) fn value<T: DeserializeOwned>(draw: &mut Draw<'_>, name: &str) -> Result<T, Refusal> {
    read(&draw.value(name)?)
}

/// Parses a filled-in template.
pub(super) fn read<T: DeserializeOwned>(json: &Json) -> Result<T, Refusal> {
    from_json(json).map_err(|error| Refusal::Malformed(error.to_string()))
}

/// Fills in a list, and parses its items. An item that is itself a list becomes several items.
pub(super) fn draw_list<T: DeserializeOwned>(
    draw: &mut Draw<'_>,
    template: &Json,
) -> Result<Vec<T>, Refusal> {
    let mut items = Vec::new();
    for item in draw.fill(template)?.as_array().into_iter().flatten() {
        match item {
            Json::Array(_) => items.extend(read::<Vec<T>>(item)?),
            single => items.push(read(single)?),
        }
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use splitbrain_history::seed::Seed;

    use super::*;

    fn fill(template: &Json) -> Result<Json, Refusal> {
        let choices = Choices::from([
            ("kind".to_string(), vec![json!("kill")]),
            ("wait".to_string(), vec![json!("1E..3E")]),
            ("start".to_string(), vec![json!({ "at": "1s", "trigger": "$nothing" })]),
            ("nothing".to_string(), vec![Json::Null]),
        ]);
        let units = Units { election: Time::from_millis(400), rate: 30 };
        Draw::new(vec![&choices], units, &mut Seed(1).stream("test")).fill(template)
    }

    #[test]
    fn a_template_is_filled_in() {
        let template = json!([{ "$kind": { "for": "0.5E + 50ms", "...": "$start" } }, "$nothing"]);

        assert_eq!(fill(&template), Ok(json!([{ "kill": { "for": "250ms", "at": "1s" } }])));
        assert_eq!(fill(&json!(["20/E", "1.5R", "7..7"])), Ok(json!([50, 45, 7])));
        assert_eq!(fill(&json!("$task")), Err(Refusal::unsupported("the target has no task")));
    }

    #[test]
    fn a_variable_has_one_value_in_a_plan() {
        let times = fill(&json!(["$wait", "$wait + 0s"])).unwrap();
        assert_eq!(times[0], times[1]);
    }
}
