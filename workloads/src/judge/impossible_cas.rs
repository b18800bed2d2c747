//! Finds compare-and-sets that cannot have taken effect before their value was read, because no possible
//! write had produced the value that they expect. The checkers of `eventual` and `regular` take them for
//! writes like any other.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rustc_hash::FxHashMap;

use crate::history::{History, Micros, Operation, Operations};
use crate::operation::{Consistency, Key, Op, Outcome, Reason, Reply, Value};

/// A key and its value; `None` if it is absent.
type State<'h> = (&'h Key, Option<Value>);

/// Returns the history without the effects of the impossible compare-and-sets whose value was read, or
/// `None` if there are none.
pub(super) fn without_effects(history: &History) -> Option<History> {
    let possible_from = earliest_states(history);
    let first_read = first_observations(history);
    let is_suspect = |operation: &Operation| {
        let Op::CompareAndSet { key, expect: expect @ Some(_), value } = &operation.op else {
            return false;
        };
        let Some(read) = first_read.get(&(key, Some(*value))) else { return false };

        // One that was sent after that read cannot have been taken for its explanation.
        let is_too_late = |from: &Micros| from > read && operation.invoked.at <= *read;
        !is_rejected(operation) && possible_from.get(&(key, *expect)).is_none_or(is_too_late)
    };
    if !history.operations.iter().any(is_suspect) {
        return None;
    }

    // Each becomes an unanswered read, because a missing answer still shows that a node may have restarted.
    let mut operations = history.operations.to_vec();
    for operation in operations.iter_mut().filter(|operation| is_suspect(operation)) {
        let key = operation.op.key().clone();
        operation.op = Op::Read { key, consistency: Consistency::Linearizable };
        operation.outcome = Outcome::Info(Reason::new("timeout"));
    }

    let operations = Operations::in_order(operations);
    Some(History { header: history.header.clone(), operations, complete: history.complete })
}

/// Returns the states that the writes can produce from absent keys, each with the earliest possible time.
fn earliest_states(history: &History) -> FxHashMap<State<'_>, Micros> {
    let mut pending = BinaryHeap::new();
    let mut successors: FxHashMap<State<'_>, Vec<(Micros, State<'_>)>> = FxHashMap::default();
    for operation in history.operations.iter().filter(|operation| !is_rejected(operation)) {
        let sent = operation.invoked.at;
        match &operation.op {
            Op::Write { key, value } | Op::CompareAndSet { key, expect: None, value } => {
                pending.push(Reverse((sent, (key, Some(*value)))));
            }
            Op::CompareAndSet { key, expect, value } => {
                successors.entry((key, *expect)).or_default().push((sent, (key, Some(*value))));
            }
            _ => {}
        }
    }

    let mut earliest = FxHashMap::default();
    while let Some(Reverse((at, state))) = pending.pop() {
        earliest.entry(state).or_insert(at);
        for (sent, next) in successors.remove(&state).unwrap_or_default() {
            pending.push(Reverse((sent.max(at), next)));
        }
    }
    earliest
}

/// Returns when the first answer that showed each state arrived.
fn first_observations(history: &History) -> FxHashMap<State<'_>, Micros> {
    let mut first: FxHashMap<State<'_>, Micros> = FxHashMap::default();
    for operation in &history.operations {
        let Some(state) = observed_state(operation) else { continue };
        let answered = operation.completed.map_or(Micros(u64::MAX), |stamp| stamp.at);
        let earliest = first.entry(state).or_insert(answered);
        *earliest = answered.min(*earliest);
    }
    first
}

fn observed_state(operation: &Operation) -> Option<State<'_>> {
    match operation.reply()? {
        Reply::Read(value) | Reply::Compared { observed: value, .. } => {
            Some((operation.op.key(), *value))
        }
        _ => None,
    }
}

fn is_rejected(write: &Operation) -> bool {
    matches!(write.outcome, Outcome::Fail(_) | Outcome::Ok(Reply::Compared { swapped: false, .. }))
}
