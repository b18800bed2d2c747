//! Converts the fields in a store's response to an outcome. HTTP clients and drivers share this
//! code, so that we interpret their responses the same way.
//!
//! For example, a read that returns `value: "7"` succeeds with the value 7, and `value: null` means
//! that the key is absent. `value: "abc"` is an invalid response, because we only ever write
//! integers.

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;
use splitbrain_history::operation::stream::{Event, Message, Watched};
use splitbrain_history::operation::{
    ClientId, InvalidResponse, Key, Op, Outcome, Reason, Reply, Siblings, Step, StepReply, Token,
    Transaction, Value, lock, queue,
};
use splitbrain_results::secret;

use super::transcript::without_padding;
use crate::template::plain;

/// The fields in a successful response. Numbers may be given as strings.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Answer {
    /// Whether a conditional operation took effect: the value was swapped, the lock was granted, or
    /// the transaction's conditions held.
    pub done: Option<Json>,
    /// The key's value, or its value before a compare-and-set; `null` if absent.
    #[serde(deserialize_with = "some")]
    pub value: Option<Json>,
    /// A list's values, as an array or as JSON text; `null` if the list is empty.
    #[serde(deserialize_with = "some")]
    pub values: Option<Json>,
    /// The causal context from reading siblings. Anything but a string is passed on as JSON text.
    pub context: Option<Json>,
    /// A lock's fencing token.
    pub token: Option<Json>,
    /// A lock's holder.
    pub holder: Option<Json>,
    /// A transaction's results, one per step.
    pub results: Json,
    /// A watch's events, each with `revision`, `key` and `value`.
    pub events: Option<Json>,
    /// The oldest revision that can still be watched, if the watch started before it or fell behind
    /// it.
    pub(crate) compacted: Option<Json>,
    /// The offset that the store assigned to a sent message.
    pub offset: Option<Json>,
    /// The polled messages, each with `offset` and `value`.
    pub messages: Option<Json>,
}

/// Distinguishes `null` from a missing field.
pub(super) fn some<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Json>, D::Error> {
    Json::deserialize(deserializer).map(Some)
}

/// Returns the outcome for a response that reports success but is malformed. `text` is the whole
/// response.
pub(crate) fn malformed(text: &str) -> Outcome {
    let masked = secret::masked(&without_padding(text));
    let text: String = masked.trim().chars().take(200).map(printable).collect();
    Outcome::invalid(InvalidResponse::Form, if text.is_empty() { "an empty body" } else { &text })
}

fn printable(c: char) -> String {
    if c.is_control() { c.escape_default().to_string() } else { c.to_string() }
}

/// Why a response is not a valid reply.
enum Invalid {
    /// The store returned this value instead of an integer.
    Value(Json),
    /// A field is missing or has the wrong type.
    Form,
}

impl Answer {
    /// Returns the response for a list, watch or poll that found nothing.
    pub(super) fn empty_collection() -> Answer {
        let empty = || Some(Json::Array(Vec::new()));
        Answer { values: empty(), events: empty(), messages: empty(), ..Answer::default() }
    }

    /// Returns `op`'s outcome. `text` is the whole response, for error messages. A queue operation
    /// must have been sent as [`queue::encoded`].
    pub(super) fn outcome(&self, op: &Op, text: &str) -> Outcome {
        let is_mismatch =
            matches!(op, Op::CompareAndSet { .. }) && matches!(self.is_done(), Ok(false));
        if is_mismatch && self.value.is_none() {
            // The swap failed, and the store did not return the current value.
            return Outcome::Fail(Reason::new(Reason::MISMATCH));
        }

        match self.reply(op) {
            Ok(reply) => Outcome::Ok(reply),
            Err(Invalid::Value(value)) => {
                let text = secret::masked(&without_padding(&value.to_string()));
                Outcome::invalid(InvalidResponse::Value, &text)
            }
            Err(Invalid::Form) => malformed(text),
        }
    }

    fn is_done(&self) -> Result<bool, Invalid> {
        required(&self.done)?.as_bool().ok_or(Invalid::Form)
    }

    /// Converts a successful response's fields to the kind of reply that `op` expects. Fails if a
    /// required field is missing or invalid.
    fn reply(&self, op: &Op) -> Result<Reply, Invalid> {
        Ok(match op {
            Op::Read { .. } | Op::ReadGuarded { .. } => {
                Reply::Read(key_value(required(&self.value)?)?)
            }
            // `done: false` means that the store rejected the fencing token. Without `done`, the
            // write succeeded.
            Op::WriteGuarded { .. } if self.done.is_some() && !self.is_done()? => Reply::StaleToken,
            Op::Write { .. } | Op::WriteGuarded { .. } => Reply::Written,
            Op::CompareAndSet { expect, .. } => self.compared(*expect)?,
            Op::Delete { .. } => Reply::Deleted,
            Op::List { .. } | Op::ReadList { .. } => {
                Reply::Listed(elements(required(&self.values)?)?)
            }
            // `Increment` returns the new sum. `Add` makes the same change, but returns nothing.
            Op::Increment { .. } => Reply::Incremented(number(required(&self.value)?)?),
            Op::Append { .. } => Reply::Appended,
            Op::Add { .. } | Op::WriteSiblings { .. } => Reply::Written,
            Op::ReadSiblings { .. } => self.siblings()?,
            Op::Transaction(transaction) => self.transacted(transaction)?,
            Op::Acquire { .. } => self.granted_or_denied()?,
            Op::Renew { .. } | Op::Release { .. } => Reply::WasHeld(self.is_done()?),
            Op::Watch { .. } => self.watched()?,
            Op::Send { .. } => Reply::Sent { offset: unsigned(required(&self.offset)?)? },
            Op::Poll { .. } => {
                Reply::Polled(items(&self.messages)?.iter().map(message).collect::<Result<_, _>>()?)
            }
            // An idempotency key doesn't change how the store responds to the wrapped write.
            Op::Once { op, .. } => self.reply(op)?,
            Op::Enqueue { .. } | Op::Dequeue { .. } | Op::ReadQueue { .. } => {
                // We sent this operation as a transaction or a list, so parse the response as one.
                let sent = queue::encoded(op).expect("it is an operation on a queue");
                queue::decoded(op, self.reply(&sent)?).ok_or(Invalid::Form)?
            }
        })
    }

    fn compared(&self, expect: Option<Value>) -> Result<Reply, Invalid> {
        let swapped = self.is_done()?;
        let observed = if swapped { expect } else { key_value(required(&self.value)?)? };
        Ok(Reply::Compared { swapped, observed })
    }

    fn siblings(&self) -> Result<Reply, Invalid> {
        let values = elements(required(&self.values)?)?.into_iter().collect();
        let context = self.context.as_ref().map(plain).unwrap_or_default();
        Ok(Reply::Siblings(Box::new(Siblings { values, context })))
    }

    fn transacted(&self, transaction: &Transaction) -> Result<Reply, Invalid> {
        let succeeded = self.is_done()?;
        let steps = transaction.side(succeeded);
        let results = self.results.as_array().map_or(&[][..], Vec::as_slice);
        if results.len() < steps.len() {
            return Err(Invalid::Form);
        }

        let replies = steps.iter().zip(results).map(|(step, result)| step_reply(step, result));
        Ok(Reply::Transacted { succeeded, results: replies.collect::<Result<_, _>>()? })
    }

    fn granted_or_denied(&self) -> Result<Reply, Invalid> {
        let token = Token(unsigned(required(&self.token)?)?);
        if self.is_done()? {
            return Ok(Reply::Granted { token });
        }

        let name = plain(required(&self.holder)?);
        // A driver may return the bare client number.
        let by_number = name.parse().ok().map(ClientId);
        let holder = by_number.or(lock::holder_of(&name)).ok_or(Invalid::Form)?;
        Ok(Reply::Denied { holder, token })
    }

    fn watched(&self) -> Result<Reply, Invalid> {
        let events = items(&self.events)?.iter().map(event).collect::<Result<_, _>>()?;
        let compacted = match &self.compacted {
            None | Some(Json::Null) => None,
            // Some stores send 0 for a field that is not set.
            Some(revision) => Some(unsigned(revision)?).filter(|oldest| *oldest > 0),
        };
        Ok(Reply::Watched(Box::new(Watched { events, compacted })))
    }
}

/// Turns a store's error message into one short line without secrets, which a reason can quote.
pub(super) fn one_line(message: &str) -> String {
    const CHARACTERS_MAX: usize = 160;

    let masked = splitbrain_results::secret::masked(message);
    let words: Vec<&str> = masked.split_whitespace().take(CHARACTERS_MAX).collect();
    splitbrain_results::logs::printable(&words.join(" "), CHARACTERS_MAX)
}

/// Parses one transaction step's result.
fn step_reply(step: &Step, result: &Json) -> Result<StepReply, Invalid> {
    Ok(match step {
        Step::Read(_) => StepReply::Read(key_value(result)?),
        Step::ReadList(_) => StepReply::Listed(elements(result)?),
        Step::Increment(..) => StepReply::Incremented(number(result)?),
        Step::Write(..) | Step::Delete(_) | Step::Append(..) => StepReply::Done,
    })
}

/// Parses a watch event.
fn event(item: &Json) -> Result<Event, Invalid> {
    let key = Key::new(item["key"].as_str().ok_or(Invalid::Form)?);
    let revision = unsigned(&item["revision"])?;
    Ok(Event { revision, key, value: key_value(&item["value"])? })
}

/// Parses a polled message.
fn message(item: &Json) -> Result<Message, Invalid> {
    Ok(Message { offset: unsigned(&item["offset"])?, value: number(&item["value"])? })
}

fn required(field: &Option<Json>) -> Result<&Json, Invalid> {
    field.as_ref().ok_or(Invalid::Form)
}

fn items(list: &Option<Json>) -> Result<&Vec<Json>, Invalid> {
    required(list)?.as_array().ok_or(Invalid::Form)
}

/// Parses a revision, an offset or a fencing token.
fn unsigned(value: &Json) -> Result<u64, Invalid> {
    number(value).ok().and_then(|number| u64::try_from(number.0).ok()).ok_or(Invalid::Form)
}

/// Parses an integer. Also accepts a string, or a float like `7.0`, because some stores keep all
/// numbers as doubles.
fn number(value: &Json) -> Result<Value, Invalid> {
    /// Doubles represent integers exactly up to this limit (IEEE 754).
    const EXACT: f64 = (1_u64 << 53) as f64;
    let whole = value.as_f64().filter(|double| double.fract() == 0.0 && double.abs() < EXACT);
    let number = value.as_i64().or(whole.map(|double| double as i64));
    match number.or_else(|| value.as_str()?.trim().parse().ok()) {
        Some(number) => Ok(Value(number)),
        None if value.is_null() => Err(Invalid::Form),
        None => Err(Invalid::Value(value.clone())),
    }
}

/// Parses a key's value; `None` if the key is absent.
fn key_value(value: &Json) -> Result<Option<Value>, Invalid> {
    match value {
        Json::Null => Ok(None),
        Json::String(text) if text.is_empty() => Ok(None),
        value => number(value).map(Some),
    }
}

/// Parses a list from an array or from JSON text. `null` is an empty list.
fn elements(value: &Json) -> Result<Vec<Value>, Invalid> {
    match value {
        Json::Null => Ok(Vec::new()),
        Json::Array(items) => items.iter().map(number).collect(),
        Json::String(text) => match serde_json::from_str(text) {
            Ok(list @ Json::Array(_)) => elements(&list),
            _ => Err(Invalid::Value(value.clone())),
        },
        _ => Err(Invalid::Form),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use splitbrain_history::operation::{ClientId, Condition, Consistency};

    use super::*;

    fn outcome(op: &Op, answer: Json) -> Outcome {
        serde_json::from_value::<Answer>(answer).unwrap().outcome(op, "text")
    }

    fn unexpected() -> Outcome {
        malformed("text")
    }

    #[test]
    fn a_read_needs_an_integer_or_null() {
        let op = Op::Read { key: Key::new("r0"), consistency: Consistency::Linearizable };
        let read = |value: Option<i64>| Outcome::Ok(Reply::Read(value.map(Value)));
        assert_eq!(outcome(&op, json!({ "value": "7" })), read(Some(7)));
        assert_eq!(outcome(&op, json!({ "value": 7 })), read(Some(7)));
        assert_eq!(outcome(&op, json!({ "value": null })), read(None));
        assert_eq!(outcome(&op, json!({ "value": 7.0 })), read(Some(7)));
        for value in [json!("seven"), json!(7.5), json!(true), json!([7]), json!(u64::MAX)] {
            let phantom = Outcome::invalid(InvalidResponse::Value, &value.to_string());
            assert_eq!(outcome(&op, json!({ "value": value })), phantom);
        }
        assert_eq!(outcome(&op, json!({})), unexpected());
    }

    #[test]
    fn siblings_are_a_set_of_values_with_a_context() {
        let op = Op::ReadSiblings { key: Key::new("k0"), consistency: Consistency::Local };
        let read = |values: &[i64], context: &str| {
            let values = values.iter().copied().map(Value).collect();
            Outcome::Ok(Reply::Siblings(Box::new(Siblings { values, context: context.into() })))
        };
        assert_eq!(outcome(&op, json!({ "values": [2, "1"], "context": "a" })), read(&[1, 2], "a"));
        assert_eq!(outcome(&op, json!({ "values": [1], "context": [7] })), read(&[1], "[7]"));
        assert_eq!(outcome(&op, json!({ "values": [] })), read(&[], ""));
        assert_eq!(outcome(&op, json!({ "value": 1 })), unexpected());
    }

    #[test]
    fn a_mismatch_may_omit_the_current_value() {
        let op = Op::CompareAndSet { key: Key::new("r0"), expect: Some(Value(1)), value: Value(2) };
        let compared = |swapped, observed| Outcome::Ok(Reply::Compared { swapped, observed });
        assert_eq!(outcome(&op, json!({ "done": true })), compared(true, Some(Value(1))));
        let absent = json!({ "done": false, "value": null });
        assert_eq!(outcome(&op, absent), compared(false, None));
        assert_eq!(outcome(&op, json!({ "done": false })), Outcome::Fail(Reason::new("mismatch")));
        assert_eq!(outcome(&op, json!({ "done": "no", "value": 3 })), unexpected());
        assert_eq!(outcome(&op, json!({})), unexpected());
    }

    #[test]
    fn a_transaction_needs_a_result_for_each_step() {
        let key = Key::new("x");
        let op = Op::Transaction(Box::new(Transaction {
            conditions: vec![Condition(key.clone(), Some(Value(3)))],
            then: vec![Step::Append(key.clone(), Value(1))],
            otherwise: vec![Step::ReadList(key.clone()), Step::Increment(Key::new("n"), 2)],
        }));
        let results = vec![StepReply::Listed(vec![Value(5)]), StepReply::Incremented(Value(8))];
        assert_eq!(
            outcome(&op, json!({ "done": false, "results": ["[\"5\"]", 8] })),
            Outcome::Ok(Reply::Transacted { succeeded: false, results })
        );
        assert_eq!(outcome(&op, json!({ "done": true, "results": [] })), unexpected());
    }

    #[test]
    fn a_lock_answer_has_a_token_and_if_denied_a_holder() {
        let op = Op::Acquire { lock: Key::new("l0"), holder: ClientId(3), ttl_ms: 400 };
        let granted = json!({ "done": true, "holder": "c3", "token": 12 });
        assert_eq!(outcome(&op, granted), Outcome::Ok(Reply::Granted { token: Token(12) }));
        let denied = Reply::Denied { holder: ClientId(5), token: Token(9) };
        let answer = json!({ "done": false, "holder": "c5", "token": "9" });
        assert_eq!(outcome(&op, answer), Outcome::Ok(denied));
        assert_eq!(outcome(&op, json!({ "done": false })), unexpected(), "a denial needs a holder");
    }
}
