//! Tracks the updates in an imported history that got no response. They can take effect between two
//! final reads, so a difference that they explain is not a divergence. For example, if `write x=2`
//! timed out, one final read may return 1 and a later one 2.
//!
//! Our own runs don't need this exception, because they repeat the final reads until the nodes
//! agree or time runs out.

use rustc_hash::FxHashSet;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};
use splitbrain_history::{History, Operation};

use crate::support::elements::Prefixes;
use crate::support::time::{begin, end};

/// What the updates with unknown outcomes may have written.
#[derive(Default)]
pub(crate) struct UnansweredUpdates<'h> {
    /// Each value or element, with the key or prefix that reads would show it under. `None` is a
    /// delete.
    values: FxHashSet<(&'h Key, Option<Value>)>,
    /// The keys of updates that have no single value, such as additions to a counter.
    other_keys: FxHashSet<&'h Key>,
}

impl<'h> UnansweredUpdates<'h> {
    /// Collects the updates from an imported history. For a run's history (one with nodes),
    /// collects nothing.
    pub(crate) fn new(history: &'h History) -> Self {
        let mut updates = UnansweredUpdates::default();
        if history.header.nodes > 0 {
            return updates;
        }

        let prefixes = Prefixes::from_history(history);
        for Operation { op, outcome, .. } in &history.operations {
            if !matches!(outcome, Outcome::Info(_)) {
                continue;
            }
            if let Op::Transaction(transaction) = op {
                for step in transaction.possible_steps(None) {
                    updates.add_step(prefixes.read_key(step.key()), step);
                }
            } else if let Some(value) = op.written_value() {
                updates.values.insert((prefixes.read_key(op.key()), value));
            } else {
                updates.other_keys.extend(op.written_keys(outcome));
            }
        }
        updates
    }

    /// Adds one step from a transaction that got no response. Its effect shows up in reads of
    /// `key`.
    fn add_step(&mut self, key: &'h Key, step: &Step) {
        match step {
            Step::Write(_, value) | Step::Append(_, value) => {
                self.values.insert((key, Some(*value)));
            }
            Step::Delete(_) => {
                self.values.insert((key, None));
            }
            Step::Increment(..) => {
                self.other_keys.insert(key);
            }
            Step::Read(_) | Step::ReadList(_) => {}
        }
    }

    /// Returns whether these updates can explain why two final reads of one key differ.
    pub(crate) fn can_explain(&self, read: &Operation, other: &Operation) -> bool {
        if self.other_keys.contains(read.op.key()) {
            return true;
        }

        match (shown_by(read), shown_by(other)) {
            (Some(Shown::Value(value)), Some(Shown::Value(other_value))) => {
                self.may_be_newer(value, read, other) || self.may_be_newer(other_value, other, read)
            }
            (Some(Shown::Elements(_)), Some(Shown::Elements(_))) => {
                let first = Reply::Listed(self.comparable_elements(read, other));
                let second = Reply::Listed(self.comparable_elements(other, read));
                first.has_same_data(&second, &read.op)
            }
            _ => false,
        }
    }

    /// Returns the elements of `read`, except those that may have been added after `other` missed them.
    pub(crate) fn comparable_elements(&self, read: &Operation, other: &Operation) -> Vec<Value> {
        let seen_by_other: FxHashSet<&Value> = elements(other).iter().collect();
        let mut comparable = elements(read).to_vec();
        comparable.retain(|element| {
            seen_by_other.contains(element) || !self.may_be_newer(Some(*element), read, other)
        });
        comparable
    }

    /// Returns whether an update may have written `value` after `other`, and in time for `read`.
    fn may_be_newer(&self, value: Option<Value>, read: &Operation, other: &Operation) -> bool {
        begin(other) < end(read) && self.values.contains(&(read.op.key(), value))
    }
}

/// What a read returned for its key.
enum Shown<'h> {
    Value(Option<Value>),
    Elements(&'h [Value]),
}

/// Returns the result from a plain read, or from a transaction that consists of one read.
fn shown_by(read: &Operation) -> Option<Shown<'_>> {
    match read.reply()? {
        Reply::Read(value) => Some(Shown::Value(*value)),
        Reply::Listed(elements) => Some(Shown::Elements(elements)),
        Reply::Transacted { results, .. } => match &results[..] {
            [StepReply::Read(value)] => Some(Shown::Value(*value)),
            [StepReply::Listed(elements)] => Some(Shown::Elements(elements)),
            _ => None,
        },
        _ => None,
    }
}

fn elements(read: &Operation) -> &[Value] {
    match shown_by(read) {
        Some(Shown::Elements(elements)) => elements,
        _ => &[],
    }
}
