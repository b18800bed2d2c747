//! Verifies that a given order of operations is a linearization.
//!
//! Finding an order is hard, but verifying one takes a single pass. This module shares no code with
//! the checkers, so a wrong `pass` would take two wrong programs. We require that:
//!
//! - every operation with a response is in the order exactly once, and an operation with an unknown
//!   outcome at most once;
//! - no operation precedes another that ended before it began;
//! - each response matches the state at that point, in a key-value map or a [`Model`].
//!
//! For example, we reject the order `write 1, write 2, read 1`, because the map holds 2 when the
//! read runs.
//!
//! Each key may have its own order, since linearizability is a local property (M. Herlihy and J.
//! Wing, "Linearizability", 1990).

use std::collections::{BTreeMap, HashMap};

use splitbrain_history::operation::{Key, Op, Outcome, Reply, Value};
use splitbrain_history::{History, Operation, OperationId};

use crate::search::model::{CallOf, Model};

/// Why an order does not explain a history. Each variant has an index into the history.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidOrder {
    #[error("the history has no operation {0}")]
    NoSuchOperation(usize),
    #[error("operation {index}, \"{op}\", {what}")]
    Misplaced { index: usize, op: String, what: &'static str },
    #[error("operation {0} got a response but is missing from the order")]
    Missing(usize),
}

/// Verifies that `orders` linearize the history, by replaying each order from an empty map. All
/// operations on a key must be in the same order, and a prefix read must be in the order that has
/// its keys. The error names the first incorrect operation.
pub(crate) fn replay(history: &History, orders: &[Vec<OperationId>]) -> Result<(), InvalidOrder> {
    let mut is_done = vec![false; history.operations.len()];
    let mut order_of_key: HashMap<&Key, usize> = HashMap::new();

    for (number, order) in orders.iter().enumerate() {
        let mut state: BTreeMap<&Key, Value> = BTreeMap::new();
        let mut latest_begin = None;

        for id in order {
            let index = id.0 as usize;
            let Some(operation) = history.operations.get(index) else {
                return Err(InvalidOrder::NoSuchOperation(index));
            };
            let wrong =
                |what| Err(InvalidOrder::Misplaced { index, op: operation.op.to_string(), what });

            if is_done[index] {
                return wrong("is in the order twice");
            }
            is_done[index] = true;

            let first_order = *order_of_key.entry(operation.op.key()).or_insert(number);
            if first_order != number {
                return wrong("is in a different order than the other operations on its key");
            }

            if is_before(end(operation), latest_begin) {
                return wrong("comes after one that began after it had ended");
            }
            latest_begin = latest_begin.max(Some(operation.invoked.seq));

            if !apply(&mut state, &operation.op, &operation.outcome) {
                return wrong("has a different response at this position");
            }
        }
    }

    for (index, operation) in history.operations.iter().enumerate() {
        if must_be_ordered(operation) && !is_done[index] {
            return Err(InvalidOrder::Missing(index));
        }
    }
    Ok(())
}

/// Returns the event at which an operation ended; `None` if its outcome is unknown.
fn end(operation: &Operation) -> Option<u64> {
    match operation.outcome {
        Outcome::Info(_) => None,
        _ => operation.completed.map(|stamp| stamp.seq),
    }
}

/// Returns whether both events exist, and `end` came first.
fn is_before(end: Option<u64>, begin: Option<u64>) -> bool {
    end.zip(begin).is_some_and(|(end, begin)| end < begin)
}

/// Returns whether an operation is non-local and got a response. A compare-and-set mismatch counts
/// as a response.
fn must_be_ordered(operation: &Operation) -> bool {
    let is_mismatch = matches!(&operation.op, Op::CompareAndSet { .. })
        && matches!(&operation.outcome, Outcome::Fail(reason) if &*reason.0 == "mismatch");
    !operation.op.is_local() && (matches!(operation.outcome, Outcome::Ok(_)) || is_mismatch)
}

/// Applies an operation, and returns whether its outcome matches the map's reply.
fn apply<'h>(state: &mut BTreeMap<&'h Key, Value>, op: &'h Op, outcome: &Outcome) -> bool {
    let held = state.get(op.key()).copied();
    let answer = match op {
        Op::Read { .. } => Reply::Read(held),
        Op::Write { key, value } => {
            state.insert(key, *value);
            Reply::Written
        }
        Op::CompareAndSet { key, expect, value } => {
            if held == *expect && !matches!(outcome, Outcome::Fail(_)) {
                state.insert(key, *value);
            }
            Reply::Compared { swapped: held == *expect, observed: held }
        }
        Op::Delete { key } => {
            state.remove(key);
            Reply::Deleted
        }
        Op::List { prefix, .. } => {
            let under = state.iter().filter(|(key, _)| key.as_str().starts_with(prefix.as_str()));
            Reply::Listed(under.map(|(_, value)| *value).collect())
        }
        // Not an operation on a key-value map.
        _ => return false,
    };

    match (outcome, answer) {
        (Outcome::Ok(reply), answer) => *reply == answer,
        // A compare-and-set mismatch only says that it did not swap. No other failed operation
        // belongs in an order.
        (Outcome::Fail(_), Reply::Compared { swapped, .. }) => !swapped,
        (Outcome::Fail(_), _) => false,
        // An unknown outcome matches any reply.
        (Outcome::Info(_), _) => true,
    }
}

/// Replays an order of the calls in one model partition. The error names the first incorrect call.
pub(crate) fn replay_calls<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    order: &[usize],
) -> Result<(), InvalidOrder> {
    let mut state = model.initial();
    let mut is_done = vec![false; calls.len()];
    let mut latest_begin = None;

    for index in order {
        let Some(call) = calls.get(*index) else {
            return Err(InvalidOrder::NoSuchOperation(*index));
        };
        let output = if call.ended.is_some() { call.output.as_ref() } else { None };
        let wrong = |what| {
            Err(InvalidOrder::Misplaced {
                index: *index,
                op: model.show_call(&call.input, output),
                what,
            })
        };

        if is_done[*index] {
            return wrong("is in the order twice");
        }
        is_done[*index] = true;

        if is_before(call.ended, latest_begin) {
            return wrong("comes after one that began after it had ended");
        }
        latest_begin = latest_begin.max(Some(call.began));

        match model.step(&state, &call.input, output) {
            Some(next) => state = next,
            None => return wrong("has a different response at this position"),
        }
    }

    match (0..calls.len()).find(|index| calls[*index].ended.is_some() && !is_done[*index]) {
        None => Ok(()),
        Some(index) => Err(InvalidOrder::Missing(index)),
    }
}
