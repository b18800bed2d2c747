//! Finds out which writes took effect although they got an error.

use std::collections::HashMap;

use splitbrain_history::History;
use splitbrain_history::operation::{Op, Outcome, Reply, Step, StepReply, Value};

/// The values that only one operation sent, and that it got an error for. Each says whether a read
/// returned it.
pub(super) struct Fates(HashMap<Value, bool>);

impl Fates {
    pub(super) fn in_history(history: &History) -> Fates {
        let operations = &history.operations;
        let errors = operations.iter().filter(|it| !matches!(it.outcome, Outcome::Ok(_)));
        let mut senders: HashMap<Value, u32> =
            errors.filter_map(|it| Some((first_value(&it.op)?, 0))).collect();
        if senders.is_empty() {
            return Fates(HashMap::new());
        }

        for operation in operations {
            for_each_sent(&operation.op, &mut |value| {
                _ = senders.entry(value).and_modify(|it| *it += 1)
            });
        }
        let unique = senders.into_iter().filter(|(_, senders)| *senders == 1);
        let mut fates: HashMap<Value, bool> = unique.map(|(value, _)| (value, false)).collect();

        for operation in operations {
            if let Outcome::Ok(reply) = &operation.outcome {
                for_each_returned(reply, &mut |value| {
                    _ = fates.entry(value).and_modify(|it| *it = true)
                });
            }
        }
        Fates(fates)
    }

    /// Returns `None` if no read could tell.
    pub(super) fn has_appeared(&self, op: &Op) -> Option<bool> {
        self.0.get(&first_value(op)?).copied()
    }
}

/// A transaction that sends no unique value, such as a transfer, has none.
fn first_value(op: &Op) -> Option<Value> {
    match op {
        Op::Transaction(transaction) if transaction.conditions.is_empty() => {
            transaction.then.iter().find_map(value_in)
        }
        other => other.sent_value(),
    }
}

fn value_in(step: &Step) -> Option<Value> {
    match step {
        Step::Write(_, value) | Step::Append(_, value) => Some(*value),
        _ => None,
    }
}

fn for_each_sent(op: &Op, visit: &mut dyn FnMut(Value)) {
    match op {
        Op::Transaction(transaction) => {
            transaction.then.iter().filter_map(value_in).for_each(visit)
        }
        other => other.sent_value().into_iter().for_each(visit),
    }
}

fn for_each_returned(reply: &Reply, visit: &mut dyn FnMut(Value)) {
    match reply {
        Reply::Read(value) | Reply::Dequeued(value) | Reply::Compared { observed: value, .. } => {
            value.iter().copied().for_each(visit);
        }
        Reply::Listed(values) => values.iter().copied().for_each(visit),
        Reply::Siblings(siblings) => siblings.values.iter().copied().for_each(visit),
        Reply::Watched(watched) => watched.events.iter().filter_map(|it| it.value).for_each(visit),
        Reply::Polled(messages) => messages.iter().map(|it| it.value).for_each(visit),
        Reply::Transacted { results, .. } => {
            for result in results {
                match result {
                    StepReply::Read(Some(value)) => visit(*value),
                    StepReply::Listed(values) => values.iter().copied().for_each(&mut *visit),
                    _ => {}
                }
            }
        }
        _ => {}
    }
}
