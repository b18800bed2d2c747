//! Reads each key again after its probes. They are the only writes to a retired key since the faults, and
//! no checker sees them, so a store could acknowledge and drop them unnoticed.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::{Key, Op, Outcome, Reply, Step, Value};

use super::probe::FIRST_VALUE;
use super::requirements::{Goal, Refusals, Requirement};

/// What a read of a key must show after the probes of that key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// A value that a probe has written.
    NewValue {
        /// Whether another probe may have removed it again, and left nothing.
        may_be_empty: bool,
        /// What the load's writes of unknown outcome may still put in its place; `None` for a delete.
        late: BTreeSet<Option<Value>>,
    },
    /// A counter above this sum.
    Above(Value),
}

impl Effect {
    pub(super) fn is_shown_by(&self, reply: &Reply) -> bool {
        let held: Vec<Value> = match reply {
            Reply::Read(held) => held.iter().copied().collect(),
            Reply::Listed(held) => held.clone(),
            Reply::Siblings(held) => held.values.iter().copied().collect(),
            _ => return false,
        };

        match self {
            Effect::Above(sum) => held.iter().any(|value| value > sum),
            Effect::NewValue { may_be_empty, late } => {
                held.iter().any(|value| value.0 >= FIRST_VALUE)
                    || (*may_be_empty && held.is_empty())
                    || matches!(reply, Reply::Read(value) if late.contains(value))
            }
        }
    }
}

/// Returns a requirement for each key that `probes` change and that has a final read of its own.
pub(super) fn requirements(history: &History, probes: &[Requirement]) -> Vec<Requirement> {
    let mut by_key = BTreeMap::<_, Vec<&Op>>::new();
    for probe in probes {
        by_key.entry(probe.example.key()).or_default().push(&probe.example);
    }

    let final_reads = final_reads(history);
    let mut late_values = late_values(history);
    let mut requirements = Vec::new();
    for (key, writes) in by_key {
        let Some(&(read, before)) = final_reads.get(key) else { continue };
        let late = late_values.remove(key).unwrap_or_default();

        requirements.extend(effect(&writes, before, late).map(|effect| Requirement {
            example: read.clone(),
            goal: Goal::Shows(effect),
            refusals: Refusals::Usual(BTreeSet::new()),
        }));
    }
    requirements
}

/// Returns `None` if these writes may leave the key as it was.
fn effect(writes: &[&Op], before: &Reply, late: BTreeSet<Option<Value>>) -> Option<Effect> {
    if let ([Op::Increment { .. }], Reply::Read(sum)) = (writes, before) {
        return Some(Effect::Above(sum.unwrap_or(Value(0))));
    }

    let may_be_empty = writes.iter().any(|op| matches!(op, Op::Delete { .. } | Op::Dequeue { .. }));
    writes.iter().any(|op| adds_value(op)).then_some(Effect::NewValue { may_be_empty, late })
}

/// A guarded write may rightly be refused for its old token, and a probe's transfer changes no balance.
fn adds_value(write: &Op) -> bool {
    match write {
        Op::Write { .. }
        | Op::CompareAndSet { .. }
        | Op::WriteSiblings { .. }
        | Op::Append { .. }
        | Op::Enqueue { .. } => true,
        Op::Transaction(transaction) => matches!(transaction.then[..], [Step::Append(..)]),
        Op::Once { op, .. } => adds_value(op),
        _ => false,
    }
}

/// Returns the last ordinary final read of each key that was answered, with the answer.
fn final_reads(history: &History) -> HashMap<&Key, (&Op, &Reply)> {
    let reads = history.operations.iter().filter(|read| read.is_final && !read.op.is_local());
    reads.filter_map(|read| Some((read.op.key(), (&read.op, read.reply()?)))).collect()
}

fn late_values(history: &History) -> HashMap<&Key, BTreeSet<Option<Value>>> {
    let mut values = HashMap::<_, BTreeSet<_>>::new();
    for write in history.operations.iter().filter(|one| matches!(one.outcome, Outcome::Info(_))) {
        let value = match write.op {
            Op::Write { value, .. } | Op::CompareAndSet { value, .. } => Some(value),
            Op::Delete { .. } => None,
            _ => continue,
        };
        values.entry(write.op.key()).or_default().insert(value);
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_of_unknown_outcome_may_replace_the_value_of_a_probe() {
        let effect = Effect::NewValue { may_be_empty: false, late: [Some(Value(7))].into() };
        let accepts = |held: Option<i64>| effect.is_shown_by(&Reply::Read(held.map(Value)));

        assert!(accepts(Some(FIRST_VALUE)) && accepts(Some(7)));
        assert!(!accepts(Some(6)) && !accepts(None));
    }
}
