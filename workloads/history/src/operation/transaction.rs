//! Conditional transactions, as in etcd: a target executes each with a single request.

use std::fmt;

use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::Op;
use super::{Key, Reply, Value};

/// An atomic if-then-else. The chosen branch's steps run in order, and each sees the earlier steps'
/// effects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Transaction {
    /// The conditions for `then`. An empty list always holds.
    #[serde(default, rename = "if", skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The steps to execute if all conditions hold.
    pub then: Vec<Step>,
    /// The steps to execute otherwise.
    #[serde(default, rename = "else", skip_serializing_if = "Vec::is_empty")]
    pub otherwise: Vec<Step>,
}

/// The condition that a key has a value: `["tail", 4]`. `null` means absent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
pub struct Condition(pub Key, pub Option<Value>);

/// A transaction step: `{"append":["x",5]}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Like [`Op::Read`].
    Read(Key),
    /// Like [`Op::ReadList`].
    ReadList(Key),
    /// Like [`Op::Write`].
    Write(Key, Value),
    /// Like [`Op::Delete`].
    Delete(Key),
    /// Like [`Op::Increment`].
    Increment(Key, i64),
    /// Like [`Op::Append`].
    Append(Key, Value),
}

/// The reply to a [`Step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum StepReply {
    /// The reply to a write, a delete, an append, or an increment whose sum the store didn't
    /// return.
    Done,
    /// The reply to [`Step::Read`].
    Read(Option<Value>),
    /// The reply to [`Step::ReadList`].
    Listed(Vec<Value>),
    /// The reply to [`Step::Increment`], with the new sum.
    Incremented(Value),
}

impl Step {
    /// Returns the step's key.
    #[inline]
    pub fn key(&self) -> &Key {
        match self {
            Step::Read(key)
            | Step::ReadList(key)
            | Step::Write(key, _)
            | Step::Delete(key)
            | Step::Increment(key, _)
            | Step::Append(key, _) => key,
        }
    }

    /// Returns whether `reply` has the right form for this step.
    pub fn is_answered_by(&self, reply: &StepReply) -> bool {
        matches!(
            (self, reply),
            (Step::Read(_), StepReply::Read(_))
                | (Step::ReadList(_), StepReply::Listed(_))
                | (Step::Write(..) | Step::Delete(_) | Step::Append(..), StepReply::Done)
                | (Step::Increment(..), StepReply::Incremented(_) | StepReply::Done)
        )
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Read(key) | Step::ReadList(key) => write!(f, "read {key}"),
            Step::Write(key, value) => write!(f, "write {key}={value}"),
            Step::Delete(key) => write!(f, "delete {key}"),
            Step::Increment(key, by) => write!(f, "add {by} to {key}"),
            Step::Append(key, value) => write!(f, "append {value} to {key}"),
        }
    }
}

impl Transaction {
    /// Returns whether both branches are read-only.
    #[inline]
    pub fn is_read(&self) -> bool {
        let reads = |step: &Step| matches!(step, Step::Read(_) | Step::ReadList(_));
        self.then.iter().chain(&self.otherwise).all(reads)
    }

    /// Returns the branch that runs when the conditions hold (`succeeded`), or when they do not.
    #[inline]
    pub fn side(&self, succeeded: bool) -> &[Step] {
        if succeeded { &self.then } else { &self.otherwise }
    }

    /// Returns the steps that may have run. `reply` says which branch ran; without a reply, we
    /// return both branches' steps.
    pub fn possible_steps(&self, reply: Option<&Reply>) -> impl Iterator<Item = &Step> {
        let branches: [&[Step]; 2] = match reply {
            Some(Reply::Transacted { succeeded, .. }) => [self.side(*succeeded), &[]],
            _ => [self.side(true), self.side(false)],
        };
        branches.into_iter().flatten()
    }

    /// Renames the keys of all conditions and steps, for [`Op::rename_keys`].
    pub(super) fn rename_keys(&mut self, rename: &impl Fn(&Key) -> Key) {
        for Condition(key, _) in &mut self.conditions {
            *key = rename(key);
        }

        for step in self.then.iter_mut().chain(&mut self.otherwise) {
            let (Step::Read(key)
            | Step::ReadList(key)
            | Step::Write(key, _)
            | Step::Delete(key)
            | Step::Increment(key, _)
            | Step::Append(key, _)) = step;
            *key = rename(key);
        }
    }
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Condition(key, value)) in self.conditions.iter().enumerate() {
            f.write_str(if index == 0 { "if " } else { " and " })?;
            match value {
                Some(value) => write!(f, "{key}={value}")?,
                None => write!(f, "{key} absent")?,
            }
        }
        if !self.conditions.is_empty() {
            f.write_str(": ")?;
        }

        write_steps(f, &self.then)?;
        if !self.otherwise.is_empty() {
            f.write_str(", else ")?;
            write_steps(f, &self.otherwise)?;
        }
        Ok(())
    }
}

/// Writes steps, separated by commas.
fn write_steps(f: &mut fmt::Formatter<'_>, steps: &[Step]) -> fmt::Result {
    for (index, step) in steps.iter().enumerate() {
        write!(f, "{}{step}", if index == 0 { "" } else { ", " })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::{Op, Reply, RequestKey};

    #[inline]
    fn key(text: &str) -> Key {
        Key::new(text)
    }

    fn transfer() -> Transaction {
        Transaction {
            conditions: vec![Condition(key("a"), Some(Value(9))), Condition(key("b"), None)],
            then: vec![Step::Write(key("a"), Value(8)), Step::Append(key("l"), Value(1))],
            otherwise: vec![Step::Read(key("a"))],
        }
    }

    #[test]
    fn transactions_round_trip_through_compact_json() {
        let op = Op::Transaction(Box::new(transfer()));
        let text = serde_json::to_string(&op).unwrap();
        insta::assert_snapshot!(text, @r#"{"transaction":{"if":[["a",9],["b",null]],"then":[{"write":["a",8]},{"append":["l",1]}],"else":[{"read":"a"}]}}"#);
        assert_eq!(serde_json::from_str::<Op>(&text).unwrap(), op);
        let once = Op::Once {
            request: RequestKey(7),
            op: Box::new(Op::Append { key: key("l"), value: Value(5) }),
        };
        let text = serde_json::to_string(&once).unwrap();
        insta::assert_snapshot!(text, @r#"{"once":{"request":7,"op":{"append":{"key":"l","value":5}}}}"#);
        assert_eq!(serde_json::from_str::<Op>(&text).unwrap(), once);
    }

    #[test]
    fn a_transaction_is_displayed_as_a_sentence() {
        insta::assert_snapshot!(transfer(), @"if a=9 and b absent: write a=8, append 1 to l, else read a");
    }

    #[test]
    fn a_reply_must_match_the_executed_branch() {
        let op = Op::Transaction(Box::new(transfer()));
        let answered = |succeeded, results: &[StepReply]| {
            op.is_answered_by(&Reply::Transacted { succeeded, results: results.to_vec() })
        };
        assert!(answered(true, &[StepReply::Done, StepReply::Done]));
        assert!(answered(false, &[StepReply::Read(None)]));
        assert!(!answered(false, &[StepReply::Done]));
        assert!(!answered(true, &[StepReply::Done]));
        assert!(!op.is_answered_by(&Reply::Written));
    }

    #[test]
    fn a_transaction_that_only_reads_is_a_read() {
        assert!(!Op::Transaction(Box::new(transfer())).is_read());
        let read = Transaction { then: vec![Step::Read(key("a"))], ..Default::default() };
        assert!(Op::Transaction(Box::new(read)).is_read());
    }
}
