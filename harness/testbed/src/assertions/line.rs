//! Parses one line of SDK output. The format is "Assert (Fallback SDK)" in the Antithesis documentation.

use std::time::Duration;

use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use splitbrain_record::{Assertion, AssertionState, Reporter};
use splitbrain_results::logs::printable;

/// How many characters we keep from a message, a location or the details.
const TEXT_MAX: usize = 600;

/// The Go SDK reports this assertion as false at every start of a program that was built without
/// cgo. It concerns Antithesis's coverage library, and says nothing about the store.
const GO_SDK_WITHOUT_CGO: &str = "Go application under test compiled with CGO enabled";

/// What a line tells us.
#[derive(Debug, PartialEq)]
pub(super) enum Message {
    Assertion(Assertion),
    /// The system is ready to be tested.
    SetupComplete,
    /// The workload asks us to stop injecting faults for this long.
    StopFaults(Duration),
}

/// The keys we care about. Other keys hold custom events and guidance, which we ignore.
#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow)]
    antithesis_assert: Option<Fields<'a>>,
    antithesis_setup: Option<Json>,
    /// A duration in seconds, written by our `ANTITHESIS_STOP_FAULTS` script.
    splitbrain_stop_faults: Option<f32>,
}

#[derive(Deserialize)]
struct Fields<'a> {
    message: String,
    assert_type: AssertType,
    #[serde(deserialize_with = "truthy")]
    condition: bool,
    /// False if the line only declares the assertion. SDKs always write this field, but scripts may
    /// omit it.
    hit: Option<bool>,
    /// False for "unreachable" and "always or unreachable".
    must_hit: Option<bool>,
    #[serde(borrow)]
    location: Option<&'a RawValue>,
    #[serde(borrow)]
    details: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum AssertType {
    Always,
    Sometimes,
    Reachability,
}

#[derive(Deserialize)]
struct Location {
    file: String,
    begin_line: Option<u64>,
}

/// Reads a condition by Python's rules, so `None` and an empty list are false. The Python SDK
/// writes whatever value it was given.
fn truthy<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(match Json::deserialize(deserializer)? {
        Json::Null => false,
        Json::Bool(condition) => condition,
        Json::Number(number) => number.as_f64() != Some(0.0),
        // A shell script may quote its condition, and "false" must still be false.
        Json::String(text) => !text.is_empty() && text != "false",
        Json::Array(items) => !items.is_empty(),
        Json::Object(entries) => !entries.is_empty(),
    })
}

/// Returns the message in a line, or `None` if the line is irrelevant to the run.
pub(super) fn parse(line: &str, reporter: Reporter) -> serde_json::Result<Option<Message>> {
    if line.trim().is_empty() {
        return Ok(None);
    }
    let line: Line<'_> = serde_json::from_str(line)?;
    if line.antithesis_setup.is_some_and(|setup| setup["status"] == "complete") {
        return Ok(Some(Message::SetupComplete));
    }
    if let Some(seconds) = line.splitbrain_stop_faults {
        return Ok(Some(Message::StopFaults(Duration::from_secs_f32(
            seconds.clamp(0.0, 86_400.0),
        ))));
    }

    let Some(fields) = line.antithesis_assert else { return Ok(None) };
    if fields.message == GO_SDK_WITHOUT_CGO {
        return Ok(None);
    }
    let Some(state) = fields.state() else { return Ok(None) };

    let message = printable(&fields.message, TEXT_MAX);
    let mut report = Assertion { message, state, reporter, location: None, details: None };
    if state == AssertionState::Failed {
        report.location = fields.location.and_then(describe_location);
        let details = fields.details.map(RawValue::get).filter(|json| *json != "{}");
        report.details = details.map(|json| printable(json, TEXT_MAX));
    }
    Ok(Some(Message::Assertion(report)))
}

impl Fields<'_> {
    fn state(&self) -> Option<AssertionState> {
        let must_hit = self.must_hit.unwrap_or(true);
        if self.hit == Some(false) {
            return must_hit.then_some(AssertionState::Awaited);
        }

        Some(match self.assert_type {
            AssertType::Always if self.condition => AssertionState::Held,
            AssertType::Sometimes if self.condition => AssertionState::Reached,
            AssertType::Sometimes => AssertionState::Awaited,
            AssertType::Reachability if self.must_hit.unwrap_or(self.condition) => {
                AssertionState::Reached
            }
            AssertType::Always | AssertType::Reachability => AssertionState::Failed,
        })
    }
}

/// Formats a source location. We drop a malformed location, since an error here would hide the
/// failure.
fn describe_location(json: &RawValue) -> Option<String> {
    let Location { file, begin_line } = serde_json::from_str(json.get()).ok()?;
    let line = begin_line.map(|line| format!(":{line}")).unwrap_or_default();
    (!file.is_empty()).then(|| printable(&file, TEXT_MAX) + &line)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::AssertionState::*;
    use super::*;

    #[test]
    fn the_five_kinds_of_assertion_have_their_documented_meanings() {
        // The expected states after a declaration, a false hit and a true hit.
        for (kind, must_hit, expected) in [
            ("always", true, [Some(Awaited), Some(Failed), Some(Held)]),
            ("always", false, [None, Some(Failed), Some(Held)]),
            ("sometimes", true, [Some(Awaited), Some(Awaited), Some(Reached)]),
            ("reachability", true, [Some(Awaited), Some(Reached), Some(Reached)]),
            ("reachability", false, [None, Some(Failed), Some(Failed)]),
        ] {
            let states = [(false, false), (true, false), (true, true)].map(|(hit, condition)| {
                let line = json!({ "antithesis_assert": {
                    "message": "m", "assert_type": kind, "must_hit": must_hit, "hit": hit,
                    "condition": condition, "location": 7,
                } });
                match parse(&line.to_string(), Reporter::Execution(1)).unwrap()? {
                    Message::Assertion(report) => Some(report.state),
                    other => panic!("{other:?}"),
                }
            });
            assert_eq!(states, expected, "{kind}, must_hit {must_hit}");
        }
    }

    #[test]
    fn other_events_are_ignored_and_incomplete_assertions_are_errors() {
        let parse = |line| parse(line, Reporter::Execution(1));
        let setup = parse(r#"{"antithesis_setup": {"status": "complete"}}"#);
        assert_eq!(setup.unwrap(), Some(Message::SetupComplete));
        assert_eq!(parse(r#"{"rebalanced": {}}"#).unwrap(), None);
        for line in
            ["oops", "{", r#"{"antithesis_assert": {"message": "m", "assert_type": "always"}}"#]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
