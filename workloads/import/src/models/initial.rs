//! Handles registers' initial values.
//!
//! A [`History`] starts with all keys absent, so we represent an initial value as a write by
//! [`ClientId::INITIAL`] before all other operations. The value comes from `--initial` or from the
//! format.
//!
//! For example, if a file reads 0 before any client wrote 0, then either the register started at 0
//! or the store made the value up. We can't tell which, so we ask for `--initial`.

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{ClientId, Key, Op, Outcome, Reply, Step, StepReply, Value};
use splitbrain_history::{
    History, HistoryError, Micros, Operation, OperationId, Operations, Origin, Timestamp, line,
};

use crate::edn::Edn;
use crate::options::Choices;

const ZERO: Value = Value(0);

/// Parses the `--initial` argument.
pub(super) fn value(text: Option<&str>) -> Option<Value> {
    match text {
        None | Some("nil" | "absent") => None,
        Some(text) => Some(match text.parse() {
            Ok(number) => Value::number(number),
            Err(_) if text.starts_with([':', '"']) => Value::intern(text),
            Err(_) => Value::intern(&Edn::Text(text).to_string()),
        }),
    }
}

pub(super) fn invalid_value(expected: &str, got: &str) -> HistoryError {
    HistoryError::incompatible(format!("--initial: expected {expected}, got \"{got}\""))
}

/// A value that a successful operation read from a register, or wrote to it.
struct Access<'o> {
    operation: &'o Operation,
    key: &'o Key,
    value: Option<Value>,
    is_write: bool,
}

/// Calls `take` for each access by a successful operation, in order.
fn each_access<'o>(operations: &'o [Operation], mut take: impl FnMut(Access<'o>)) {
    for operation in operations {
        let mut take = |key, value, is_write| take(Access { operation, key, value, is_write });
        match (&operation.op, operation.reply()) {
            (Op::Read { key, .. }, Some(Reply::Read(seen))) => take(key, *seen, false),
            (Op::Write { key, value }, Some(_)) => take(key, Some(*value), true),
            (Op::CompareAndSet { key, expect, value }, Some(_)) => {
                take(key, *expect, false);
                take(key, Some(*value), true);
            }
            (Op::Transaction(transaction), Some(Reply::Transacted { results, .. })) => {
                for step in transaction.then.iter().zip(results) {
                    match step {
                        (Step::Read(key), StepReply::Read(seen)) => take(key, *seen, false),
                        (Step::Write(key, value), _) => take(key, Some(*value), true),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
}

/// Returns the first line with a nil read that the register's initial absence can't explain. All
/// other nil reads can be linearized first, so it doesn't matter what they mean.
pub(super) fn late_nil_read(operations: &[Operation]) -> Option<u64> {
    let mut has_value_since: FxHashMap<&Key, u64> = FxHashMap::default();
    let mut found = None;

    // Operations are sorted by invocation, so by the time we reach a read, we've visited everything
    // that ended before it began.
    each_access(operations, |Access { operation, key, value, .. }| {
        let Some(ended) = operation.ended() else { return };
        if value.is_some() {
            let since = has_value_since.entry(key).or_insert(ended);
            *since = ended.min(*since);
        } else if has_value_since.get(key).is_some_and(|since| *since < operation.invoked.seq) {
            found.get_or_insert(line(ended));
        }
    });
    found
}

/// Infers the initial value when `--initial` is not given. `has_nil_reads` also counts reads whose
/// nil was interpreted as an unknown result.
pub(super) fn infer(
    operations: &[Operation],
    is_knossos: bool,
    has_nil_reads: bool,
    choices: &Choices<'_>,
) -> Option<&'static str> {
    let mut is_absent = false;
    each_access(operations, |access| is_absent |= access.value.is_none());
    if is_absent {
        return None;
    }
    if is_knossos {
        return Some("0");
    }

    if (!has_nil_reads || choices.options.nil_read.is_some())
        && let Some(line) = unexplained_zero(operations)
    {
        choices.refuse(line, "it needs a 0 that no client had sent", "--initial", ["nil", "0"]);
    }
    None
}

/// Returns a line where an operation found 0 (or may have), and only an initial value could explain
/// it.
fn unexplained_zero(operations: &[Operation]) -> Option<u64> {
    let mut first_sent: FxHashMap<&Key, u64> = FxHashMap::default();
    for write in operations.iter().filter(|write| !matches!(write.outcome, Outcome::Fail(_))) {
        for key in keys_set_to_zero(&write.op) {
            first_sent.entry(key).or_insert(write.invoked.seq);
        }
    }

    let mut found = None;
    each_access(operations, |Access { operation, key, value, is_write }| {
        if !is_write
            && value == Some(ZERO)
            && first_sent.get(key).is_none_or(|sent| operation.ended() < Some(*sent))
        {
            found = found.or(operation.ended());
        }
    });

    let mut unanswered = operations.iter().filter(|swap| swap.ended().is_none());
    let swap = unanswered.find(|swap| matches!(&swap.op, Op::CompareAndSet { key, expect: Some(ZERO), .. } if !first_sent.contains_key(key)));
    found.or(swap.map(|swap| swap.invoked.seq)).map(line)
}

fn keys_set_to_zero(op: &Op) -> Vec<&Key> {
    match op {
        Op::Transaction(transaction) => transaction
            .then
            .iter()
            .filter(|step| matches!(step, Step::Write(_, ZERO)))
            .map(Step::key)
            .collect(),
        Op::CompareAndSet { expect: Some(ZERO), .. } => Vec::new(),
        Op::Write { key, value: ZERO } | Op::CompareAndSet { key, value: ZERO, .. } => vec![key],
        _ => Vec::new(),
    }
}

/// Prepends a write of the initial value to every key.
pub(super) fn prepend_to_all_keys(history: History, initial: Option<Value>) -> History {
    let Some(value) = initial else { return history };
    let keys = sorted_keys(history.operations.iter().map(|operation| operation.op.key()));
    let write = |key| (Op::Write { key, value }, Reply::Written);
    prepend(keys.into_iter().map(write), history)
}

/// Returns the distinct keys in order.
pub(super) fn sorted_keys<'k>(keys: impl Iterator<Item = &'k Key>) -> Vec<Key> {
    let distinct: FxHashSet<&Key> = keys.collect();
    let mut sorted: Vec<Key> = distinct.into_iter().cloned().collect();
    sorted.sort();
    sorted
}

/// Returns a successful transaction that performs these writes.
pub(super) fn writes(steps: Vec<Step>) -> (Op, Reply) {
    let results = vec![StepReply::Done; steps.len()];
    (Op::transaction(steps), Reply::Transacted { succeeded: true, results })
}

/// Prepends operations by [`ClientId::INITIAL`], which complete before the history begins.
pub(super) fn prepend(first: impl IntoIterator<Item = (Op, Reply)>, history: History) -> History {
    let stamp = |seq| Timestamp { seq, at: Micros(0) };
    let mut prepended = Vec::new();
    for ((op, reply), index) in first.into_iter().zip(0..) {
        prepended.push(Operation {
            id: OperationId(0),
            client: ClientId::INITIAL,
            node: None,
            op,
            origin: Origin::LOAD,
            via: None,

            invoked: stamp(2 * index),
            completed: Some(stamp(2 * index + 1)),
            outcome: Outcome::Ok(reply),
        });
    }

    // Each prepended operation takes two sequence numbers.
    let shift = 2 * prepended.len() as u64;
    let mut all = history.operations.into_vec();
    for operation in &mut all {
        operation.invoked.seq += shift;
        if let Some(completed) = &mut operation.completed {
            completed.seq += shift;
        }
    }

    all.splice(0..0, prepended);
    for (operation, id) in all.iter_mut().zip(0..) {
        operation.id = OperationId(id);
    }
    History { operations: Operations::in_order(all), ..history }
}
