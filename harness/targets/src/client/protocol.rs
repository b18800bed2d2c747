//! The operations that we send to a driver, and its responses, which
//! docs/reference/drivers.md defines.

use schemars::{JsonSchema, Schema, schema_for};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::{Consistency, Op, Outcome, Reason, queue};

use super::answer::{Answer, malformed, one_line, some};
use crate::driver::Request;

/// A driver's response to an operation.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Response {
    // These three say nothing about the outcome, and are read elsewhere.
    #[serde(rename = "id")]
    _id: Json,
    #[serde(rename = "seen")]
    _seen: Json,
    #[serde(rename = "by")]
    _by: Json,

    no_replica: Json,
    #[serde(deserialize_with = "some")]
    ok: Option<Json>,
    #[serde(deserialize_with = "some")]
    failed: Option<Json>,
    #[serde(deserialize_with = "some")]
    unknown: Option<Json>,
    #[serde(deserialize_with = "some")]
    malformed: Option<Json>,
    /// The operation's own fields, such as `value`.
    #[serde(flatten)]
    #[schemars(with = "Answer")]
    fields: Json,
}

/// Returns the JSON Schemas of a driver's requests and of its responses.
pub fn schemas() -> [Schema; 2] {
    [schema_for!(Request<'_>), schema_for!(Response)]
}

/// Returns the request for an operation. `seen` is the client's session position.
pub(super) fn encode_operation(op: &Op, is_final: bool, seen: u64) -> Json {
    let encoded = queue::encoded(op);
    let mut request = match encoded.as_ref().unwrap_or(op) {
        // Don't send the values that the client saw; only the checker needs them.
        Op::WriteSiblings { key, value, seen } => {
            let context = Some(&seen.context).filter(|context| !context.is_empty());
            json!({ "write-siblings": { "key": key, "value": value, "context": context } })
        }
        Op::Read { key, consistency: Consistency::Session } => {
            json!({ "read": { "key": key, "consistency": { "session": seen } } })
        }
        sent => serde_json::to_value(sent).expect("an operation is plain data"),
    };

    if is_final
        && let Some(parameters) = request.as_object_mut().and_then(|op| op.values_mut().next())
        && parameters.get("consistency").is_none()
    {
        parameters["final"] = true.into();
    }
    request
}

/// Decodes a driver's response to `op`, such as `{"id":7,"failed":"not leader"}`. Returns `None` if
/// the response violates the driver protocol. `text` is the whole response, for error messages.
pub(super) fn decode_answer(op: &Op, answer: Json, text: &str) -> Option<Outcome> {
    let response: Response = serde_json::from_value(answer).ok()?;

    if response.no_replica == true {
        // The node has no replica for the key. That is only a valid response to a local read.
        return op.is_local().then(|| Outcome::Fail(Reason::new(Reason::NO_REPLICA)));
    }

    let reason = |why: &Json| Reason::new(one_line(why.as_str().unwrap_or("not-told")));
    // A response must have exactly one of `ok`, `failed`, `unknown` and `malformed`.
    match [response.ok, response.failed, response.unknown, response.malformed] {
        [Some(Json::Bool(true)), None, None, None] => {
            let fields: Answer = serde_json::from_value(response.fields).ok()?;
            Some(fields.outcome(op, text))
        }
        // `failed: false` or `failed: null` doesn't say that the operation failed. Treating it as a
        // failure could hide a write that took effect.
        [None, Some(why @ (Json::String(_) | Json::Bool(true))), None, None] => {
            Some(Outcome::Fail(reason(&why)))
        }
        [None, None, Some(why), None] => Some(Outcome::Info(reason(&why))),
        // The store reported success, but the driver couldn't parse its response, and quotes it
        // here.
        [None, None, None, Some(Json::String(quoted))] => Some(malformed(&quoted)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::{Key, Value};

    use super::*;

    #[test]
    fn the_requests_that_differ_from_the_history_are_as_documented() {
        let request = |op: Json, is_final| {
            encode_operation(&serde_json::from_value(op).unwrap(), is_final, 42)
        };

        let read = json!({ "read": { "key": "r0" } });
        assert_eq!(request(read, true), json!({ "read": { "key": "r0", "final": true } }));

        let read = json!({ "read": { "key": "r0", "consistency": "session" } });
        let expected = json!({ "read": { "key": "r0", "consistency": { "session": 42 } } });
        assert_eq!(request(read, false), expected);

        let write =
            Op::WriteSiblings { key: Key::new("r0"), value: Value(1), seen: Default::default() };
        let expected = json!({ "write-siblings": { "key": "r0", "value": 1, "context": null } });
        assert_eq!(encode_operation(&write, false, 0), expected);
    }

    #[test]
    fn the_answer_failed_false_is_no_definite_failure() {
        let write = Op::Write { key: Key::new("r0"), value: Value(1) };
        let decode = |failed: bool| decode_answer(&write, json!({ "id": 7, "failed": failed }), "");

        assert_eq!(decode(false), None);
        assert_eq!(decode(true), Some(Outcome::Fail(Reason::new("not-told"))));
    }

    #[test]
    fn a_failure_with_a_malformed_reason_is_not_definite() {
        let write = Op::Write { key: Key::new("r0"), value: Value(1) };
        let decode = |why: &Json| decode_answer(&write, json!({ "id": 7, "failed": why }), "");

        for why in [Json::Null, json!(0), json!([]), json!({})] {
            assert_eq!(decode(&why), None, "{why}");
        }
        assert_eq!(decode(&json!("busy")), Some(Outcome::Fail(Reason::new("busy"))));
    }
}
