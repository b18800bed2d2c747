//! Tracks the writes of probes, so that each can be read back. They are the only writes to a retired key
//! since the faults, and no checker sees them, so a store could acknowledge and drop them unnoticed.

use std::collections::{BTreeSet, HashMap};

use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::{Key, NodeId, Op, OpKind, Outcome, Reply, Step, Value};

use super::effect::Effect;
use super::expectation::{Expectation, Expected};
use super::requirements::{Goal, Refusals, Requirement};

/// What is known about each key that has an answered final read of its own.
#[derive(Default)]
pub(super) struct WrittenKeys(HashMap<Key, WrittenKey>);

struct WrittenKey {
    read: Op,
    /// If the key is a register, what its final read returned.
    final_value: Option<Value>,
    /// If the key is a list or a queue, the elements of its final read that must still be there.
    elements: BTreeSet<Value>,
    /// If the key is a counter, its final value plus the acknowledged additions of probes.
    sum: i64,
    /// What writes of unknown outcome may still put there; `None` for a delete.
    late: BTreeSet<Option<Value>>,
    /// The last acknowledged write of a probe, unless it has been read back.
    unread: Option<UnreadWrite>,
    expectation: Expectation,
    /// Whether a write of unknown outcome may still change it in a way that `late` does not describe.
    may_change: bool,
}

/// An acknowledged write of a probe.
struct UnreadWrite {
    kind: OpKind,
    /// The node that acknowledged it.
    node: NodeId,
    /// What a read must show.
    effect: Effect,
}

impl WrittenKeys {
    pub(super) fn from_history(history: &History) -> Self {
        let mut keys = WrittenKeys::default();
        for read in history.operations.iter().filter(|operation| operation.is_final) {
            if !read.op.is_local()
                && let Some(reply) = read.reply()
            {
                keys.0.insert(read.op.key().clone(), WrittenKey::new(read.op.clone(), reply));
            }
        }

        for operation in &history.operations {
            if let Outcome::Info(_) = operation.outcome {
                keys.update_written(&operation.op, |key| key.record_unknown(&operation.op));
            }
        }
        keys
    }

    /// Notes that a probe is about to send an operation.
    pub(super) fn begin(&mut self, op: &Op) {
        self.update_written(op, |key| key.expectation.begin_write());
    }

    /// Records the outcome of an operation that a probe has sent to `node`.
    pub(super) fn record(&mut self, node: NodeId, op: &Op, outcome: &Outcome) {
        let mut effect = None;
        if let Outcome::Ok(reply) = outcome
            && op.is_acknowledged_write(outcome)
            && let Some(key) = self.0.get_mut(op.key())
        {
            effect = key.record_acknowledged(op, reply);
            key.unread = effect.map(|effect| UnreadWrite { kind: op.kind(), node, effect });
        }

        if let Outcome::Info(_) = outcome {
            self.update_written(op, |key| key.record_unknown(op));
        }

        // The effect describes only the first key of an operation.
        let effect_on_all = if op.keys().len() == 1 { effect } else { None };
        self.update_written(op, |key| key.expectation.end_write(effect_on_all));
    }

    /// Calls `update` for each key that an operation may change.
    fn update_written(&mut self, op: &Op, update: impl Fn(&mut WrittenKey)) {
        if op.is_read() {
            return;
        }
        for name in op.keys() {
            if let Some(key) = self.0.get_mut(name) {
                update(key);
            }
        }
    }

    /// Returns what `op` must show now, if it is the read of a key and the store is linearizable.
    pub(super) fn expected_of(&self, op: &Op) -> Option<Expected> {
        let key = self.0.get(op.key())?;
        if key.read != *op || key.may_change {
            return None;
        }
        key.expectation.current()
    }

    /// Returns whether the answer to a read contradicts what was `expected` when the read was sent.
    pub(super) fn is_stale(&self, read: &Op, expected: Expected, answer: &Reply) -> bool {
        self.expected_of(read) == Some(expected)
            && !expected.effect.is_shown_by(answer)
            && !self.shows_late_write(read.key(), answer)
    }

    /// Returns the requirement to read back the write with which `probe` was met. There is none if it was
    /// met by a refusal, or changed nothing.
    pub(super) fn take_read_back(&mut self, probe: &Requirement) -> Option<Requirement> {
        let key = self.0.get_mut(probe.example.key())?;
        let UnreadWrite { kind, node, effect } = key.unread.take()?;
        if kind != probe.example.kind() {
            return None;
        }

        Some(Requirement {
            example: key.read.clone(),
            goal: Goal::Shows { effect, node, write: Box::new(probe.clone()) },
            refusals: Refusals::Usual(BTreeSet::new()),
        })
    }

    /// Returns the read that shows the value of a key, if its final read was answered.
    pub(super) fn read_of(&self, key: &Key) -> Option<Op> {
        self.0.get(key).map(|written| written.read.clone())
    }

    /// Returns an element of the final read that a later answer lacks, although no operation has removed it.
    pub(super) fn lost_element(&self, key: &Key, answer: &Reply) -> Option<Value> {
        let Reply::Listed(held) = answer else { return None };
        let held: BTreeSet<Value> = held.iter().copied().collect();
        self.0[key].elements.difference(&held).next().copied()
    }

    /// Returns whether an answer shows a write of unknown outcome, which may have come after a probe's.
    pub(super) fn shows_late_write(&self, key: &Key, answer: &Reply) -> bool {
        matches!(answer, Reply::Read(held) if self.0[key].late.contains(held))
    }
}

impl WrittenKey {
    fn new(read: Op, answer: &Reply) -> Self {
        let final_value = if let Reply::Read(held) = answer { *held } else { None };
        let elements = match answer {
            Reply::Listed(held) => held.iter().copied().collect(),
            _ => BTreeSet::new(),
        };

        let sum = final_value.map_or(0, |value| value.0);
        let unchanged = matches!(answer, Reply::Read(_)).then_some(Effect::Unchanged(final_value));
        WrittenKey {
            read,
            final_value,
            elements,
            sum,
            late: BTreeSet::new(),
            unread: None,
            expectation: Expectation::new(unchanged),
            may_change: false,
        }
    }

    /// Notes what an operation of unknown outcome may still do to the key.
    fn record_unknown(&mut self, op: &Op) {
        match *op {
            Op::Write { value, .. }
            | Op::CompareAndSet { value, .. }
            | Op::WriteGuarded { value, .. } => _ = self.late.insert(Some(value)),
            Op::Delete { .. } => _ = self.late.insert(None),
            Op::Dequeue { .. } => {
                self.elements.clear();
                self.may_change = true;
            }
            _ => self.may_change = true,
        }
    }

    /// Records that the store has acknowledged a `write` of the audit to this key. Returns what a later
    /// read must show, or `None` if this write is not read back.
    ///
    /// Each value that the audit writes is greater than all before it. So after a write of 7, a read must
    /// show at least 7: a greater value comes from a later write of the audit, and a smaller one is old.
    fn record_acknowledged(&mut self, write: &Op, reply: &Reply) -> Option<Effect> {
        if let Reply::Dequeued(dequeued) = reply {
            // A dequeue that found the queue empty has changed nothing.
            let element = (*dequeued)?;
            // `elements` are those that a read of the queue must still return.
            self.elements.remove(&element);
            return Some(Effect::Dequeued(element));
        }

        match write {
            Op::Write { value, .. }
            | Op::CompareAndSet { value, .. }
            | Op::WriteSiblings { value, .. }
            | Op::WriteGuarded { value, .. }
            | Op::Append { value, .. }
            | Op::Enqueue { value, .. } => Some(Effect::AtLeast(*value)),
            // Both add to a counter; only `Increment` also returns the total. `sum` is the value of the
            // final read plus the additions that were acknowledged since.
            Op::Increment { by, .. } | Op::Add { by, .. } => {
                self.sum = self.sum.saturating_add(*by);
                Some(Effect::AtLeast(Value(self.sum)))
            }
            // A read must no longer show the value of the final read, nor one that the audit wrote.
            Op::Delete { .. } => Some(Effect::Deleted { final_value: self.final_value }),
            Op::Transaction(transaction) => match transaction.then[..] {
                [Step::Append(_, value)] => Some(Effect::AtLeast(value)),
                // The audit tests each list with a single append, and its transfers change no balance.
                _ => None,
            },
            Op::Once { op, .. } => self.record_acknowledged(op, reply),
            // The load keeps using its logs and locks after the faults, so the checkers already judge
            // whether writes to them take effect.
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::{Consistency, Reason};

    use super::*;

    #[test]
    fn only_a_write_of_unknown_outcome_may_replace_the_value_of_a_probe() {
        let key = Key::new("r0");
        let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };
        let mut keys =
            WrittenKeys([(key.clone(), WrittenKey::new(read, &Reply::Read(None)))].into());

        let write = Op::Write { key: key.clone(), value: Value(7) };
        keys.begin(&write);
        keys.record(NodeId(1), &write, &Outcome::Info(Reason::new("timeout")));

        let answers = [None, Some(6), Some(7)].map(|held| Reply::Read(held.map(Value)));
        let are_late = answers.map(|answer| keys.shows_late_write(&key, &answer));
        assert_eq!(are_late, [false, false, true]);
    }
}
