//! Finds unanswered compare-and-sets that cannot have taken effect, because no possible write produces the
//! value that they expect. The checkers of `eventual` and `regular` take them for writes like any other.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::{History, Operation, Operations};
use crate::operation::{Consistency, Key, Op, Outcome, Reply, Value};

/// A key and its value; `None` if it is absent.
type State<'h> = (&'h Key, Option<Value>);

/// Returns the history without the effects of the impossible compare-and-sets whose value was read, or
/// `None` if there are none.
pub(super) fn without_effects(history: &History) -> Option<History> {
    let possible = possible_states(history);
    let observed: FxHashSet<_> = history.operations.iter().filter_map(observed_state).collect();
    let is_suspect = |operation: &Operation| match (&operation.op, &operation.outcome) {
        (Op::CompareAndSet { key, expect: expect @ Some(_), value }, Outcome::Info(_)) => {
            !possible.contains(&(key, *expect)) && observed.contains(&(key, Some(*value)))
        }
        _ => false,
    };
    if !history.operations.iter().any(is_suspect) {
        return None;
    }

    // Each becomes an unanswered read, because a missing answer still shows that a node may have restarted.
    let mut operations = history.operations.to_vec();
    for operation in operations.iter_mut().filter(|operation| is_suspect(operation)) {
        let key = operation.op.key().clone();
        operation.op = Op::Read { key, consistency: Consistency::Linearizable };
    }

    let operations = Operations::in_order(operations);
    Some(History { header: history.header.clone(), operations, complete: history.complete })
}

/// Returns the states that the writes can produce, starting from absent keys.
fn possible_states(history: &History) -> FxHashSet<State<'_>> {
    let mut pending: Vec<State<'_>> = Vec::new();
    let mut successors: FxHashMap<State<'_>, Vec<State<'_>>> = FxHashMap::default();
    for operation in history.operations.iter().filter(|operation| !is_rejected(operation)) {
        match &operation.op {
            Op::Write { key, value } | Op::CompareAndSet { key, expect: None, value } => {
                pending.push((key, Some(*value)));
            }
            Op::CompareAndSet { key, expect, value } => {
                successors.entry((key, *expect)).or_default().push((key, Some(*value)));
            }
            _ => {}
        }
    }

    let mut possible = FxHashSet::default();
    while let Some(state) = pending.pop() {
        possible.insert(state);
        pending.extend(successors.remove(&state).unwrap_or_default());
    }
    possible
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
