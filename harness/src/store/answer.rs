//! What a store's answer says, in the parts that descriptions and drivers name, and the outcome of
//! the operation that it answers. Both kinds of client use it, so both are judged alike.

use super::template::plain;
use crate::results::secret;
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;
use splitbrain_workloads::operation::{
    ClientId, InvalidAnswer, Op, Outcome, Reason, Reply, Step, StepReply, Token, Transaction,
    Value, lock, queue,
};

/// The parts of an answer. Numbers may be written as texts.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Answer {
    /// Whether what was asked was done, of an operation that can be refused: the value was swapped,
    /// the lock was granted, the conditions of a transaction held.
    pub(super) done: Option<Json>,
    /// What a key holds, or held before a compare-and-set; `null` for nothing.
    #[serde(deserialize_with = "some")]
    pub(super) value: Option<Json>,
    /// The values of a list, or the text of one; `null` for an empty one.
    #[serde(deserialize_with = "some")]
    pub(super) values: Option<Json>,
    /// The fencing token of a lock.
    pub(super) token: Option<Json>,
    /// Who holds a lock.
    pub(super) holder: Option<Json>,
    /// What each step of a transaction answered.
    pub(super) results: Json,
}

/// Keeps `null` apart from what is not there.
fn some<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Json>, D::Error> {
    Json::deserialize(deserializer).map(Some)
}

/// The outcome of an operation whose answer reported success but lacks the expected form. `text` is
/// the whole answer.
pub(super) fn malformed(text: &str) -> Outcome {
    let printable = |c: char| match c.is_control() {
        true => c.escape_default().to_string(),
        false => c.to_string(),
    };
    let text: String = secret::masked(text).trim().chars().take(200).map(printable).collect();
    Outcome::invalid(InvalidAnswer::Form, if text.is_empty() { "an empty body" } else { &text })
}

/// Why the parts of an answer are no reply.
enum Invalid {
    /// This stands in the place of an integer.
    Value(Json),
    /// A part is missing or has the wrong type.
    Form,
}

impl Answer {
    /// The outcome of an operation with this answer, whose whole text is `text`. An operation on a
    /// queue was sent as [`queue::encoded`].
    pub(super) fn outcome(&self, op: &Op, text: &str) -> Outcome {
        if let (Op::CompareAndSet { .. }, Ok(false), None) = (op, self.is_done(), &self.value) {
            // Nothing was done, and the store does not say what the key held.
            return Outcome::Fail(Reason::new(Reason::MISMATCH));
        }
        match self.reply(op) {
            Ok(reply) => Outcome::Ok(reply),
            Err(Invalid::Value(value)) => {
                Outcome::invalid(InvalidAnswer::Value, &secret::masked(&value.to_string()))
            }
            Err(Invalid::Form) => malformed(text),
        }
    }

    fn is_done(&self) -> Result<bool, Invalid> {
        part(&self.done)?.as_bool().ok_or(Invalid::Form)
    }

    fn reply(&self, op: &Op) -> Result<Reply, Invalid> {
        Ok(match op {
            Op::Read { .. } | Op::ReadGuarded { .. } => Reply::Read(held(part(&self.value)?)?),
            Op::WriteGuarded { .. } if self.done.is_some() && !self.is_done()? => Reply::StaleToken,
            Op::Write { .. } | Op::WriteGuarded { .. } => Reply::Written,
            Op::CompareAndSet { expect, .. } => match self.is_done()? {
                true => Reply::Compared { swapped: true, observed: *expect },
                false => Reply::Compared { swapped: false, observed: held(part(&self.value)?)? },
            },
            Op::Delete { .. } => Reply::Deleted,
            Op::List { .. } | Op::ReadList { .. } => Reply::Listed(elements(part(&self.values)?)?),
            Op::Increment { .. } => Reply::Incremented(number(part(&self.value)?)?),
            Op::Append { .. } => Reply::Appended,
            Op::Transaction(transaction) => self.transacted(transaction)?,
            Op::Acquire { .. } => {
                let token = number(part(&self.token)?).ok().and_then(|n| u64::try_from(n.0).ok());
                let token = Token(token.ok_or(Invalid::Form)?);
                match self.is_done()? {
                    true => Reply::Granted { token },
                    false => {
                        let holder = plain(part(&self.holder)?);
                        // A driver may write the number that it was given.
                        let number = holder.parse().ok().map(ClientId);
                        let holder = number.or(lock::holder_of(&holder)).ok_or(Invalid::Form)?;
                        Reply::Denied { holder, token }
                    }
                }
            }
            Op::Renew { .. } | Op::Release { .. } => Reply::WasHeld(self.is_done()?),
            Op::Once { op, .. } => self.reply(op)?,
            Op::Enqueue { .. } | Op::Dequeue { .. } | Op::ReadQueue { .. } => {
                let sent = queue::encoded(op).expect("it is an operation on a queue");
                queue::decoded(op, self.reply(&sent)?).ok_or(Invalid::Form)?
            }
        })
    }

    fn transacted(&self, transaction: &Transaction) -> Result<Reply, Invalid> {
        let succeeded = self.is_done()?;
        let steps = transaction.side(succeeded);
        let results = self.results.as_array().map_or(&[][..], Vec::as_slice);
        let reply = |(step, result): (&Step, &Json)| {
            Ok(match step {
                Step::Read(_) => StepReply::Read(held(result)?),
                Step::ReadList(_) => StepReply::Listed(elements(result)?),
                Step::Increment(..) => StepReply::Incremented(number(result)?),
                Step::Write(..) | Step::Delete(_) | Step::Append(..) => StepReply::Done,
            })
        };
        if results.len() < steps.len() {
            return Err(Invalid::Form);
        }
        let results = steps.iter().zip(results).map(reply).collect::<Result<_, _>>()?;
        Ok(Reply::Transacted { succeeded, results })
    }
}

fn part(part: &Option<Json>) -> Result<&Json, Invalid> {
    part.as_ref().ok_or(Invalid::Form)
}

/// An integer, also as text or as `7.0`: some stores keep every JSON number as a double.
fn number(value: &Json) -> Result<Value, Invalid> {
    /// Doubles are exact up to here (IEEE 754).
    const EXACT: f64 = (1_u64 << 53) as f64;
    let whole = value.as_f64().filter(|double| double.fract() == 0.0 && double.abs() < EXACT);
    let number = value.as_i64().or(whole.map(|double| double as i64));
    match number.or_else(|| value.as_str()?.trim().parse().ok()) {
        Some(number) => Ok(Value(number)),
        None if value.is_null() => Err(Invalid::Form),
        None => Err(Invalid::Value(value.clone())),
    }
}

/// What a key holds; `None` if it is absent.
fn held(value: &Json) -> Result<Option<Value>, Invalid> {
    match value {
        Json::Null => Ok(None),
        Json::String(text) if text.is_empty() => Ok(None),
        value => number(value).map(Some),
    }
}

/// A list, or the text of one; absent is an empty list.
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
    use splitbrain_workloads::operation::{ClientId, Condition, Consistency, Key};

    use super::*;

    fn outcome(op: &Op, answer: Json) -> Outcome {
        serde_json::from_value::<Answer>(answer).unwrap().outcome(op, "text")
    }

    fn unexpected() -> Outcome {
        malformed("text")
    }

    #[test]
    fn a_read_needs_a_value_and_nothing_is_one() {
        let op = Op::Read { key: Key::new("r0"), consistency: Consistency::Linearizable };
        let read = |value: Option<i64>| Outcome::Ok(Reply::Read(value.map(Value)));
        assert_eq!(outcome(&op, json!({ "value": "7" })), read(Some(7)));
        assert_eq!(outcome(&op, json!({ "value": 7 })), read(Some(7)));
        assert_eq!(outcome(&op, json!({ "value": null })), read(None));
        assert_eq!(outcome(&op, json!({ "value": 7.0 })), read(Some(7)));
        for value in [json!("seven"), json!(7.5), json!(true), json!([7]), json!(u64::MAX)] {
            let phantom = Outcome::invalid(InvalidAnswer::Value, &value.to_string());
            assert_eq!(outcome(&op, json!({ "value": value })), phantom);
        }
        assert_eq!(outcome(&op, json!({})), unexpected());
    }

    #[test]
    fn a_mismatch_tells_what_was_there_or_only_that_nothing_was_done() {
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
    fn a_transaction_answers_step_by_step() {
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
    fn a_lock_is_answered_with_its_token_or_with_who_holds_it() {
        let op = Op::Acquire { lock: Key::new("l0"), holder: ClientId(3), ttl_ms: 400 };
        let granted = json!({ "done": true, "holder": "c3", "token": 12 });
        assert_eq!(outcome(&op, granted), Outcome::Ok(Reply::Granted { token: Token(12) }));
        let denied = Reply::Denied { holder: ClientId(5), token: Token(9) };
        let answer = json!({ "done": false, "holder": "c5", "token": "9" });
        assert_eq!(outcome(&op, answer), Outcome::Ok(denied));
        assert_eq!(outcome(&op, json!({ "done": false })), unexpected(), "somebody must hold it");
    }
}
