//! The initial values of registers.
//!
//! A [`History`] begins with all keys absent, so an initial value becomes a write by
//! [`ClientId::INITIAL`] before all other operations. The value comes from `--initial` or from the
//! format. A file that reads 0 before 0 was written is ambiguous.

use rustc_hash::{FxHashMap, FxHashSet};

use super::incompatible;
use crate::history::{
    History, HistoryError, Micros, Operation, OperationId, Operations, Timestamp,
};
use crate::import::edn::Edn;
use crate::import::events::line;
use crate::import::options::Choices;
use crate::operation::{ClientId, Key, Op, Outcome, Reply, Step, StepReply, Value};

const ZERO: Value = Value(0);

/// Parses the argument of `--initial`.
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
    incompatible(format!("--initial: expected {expected}, got \"{got}\""))
}

/// A value that a successful operation read from a register, or wrote to it.
struct Access<'o> {
    operation: &'o Operation,
    key: &'o Key,
    value: Option<Value>,
    is_write: bool,
}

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

/// Returns the line of the first read of `value` that began after (`is_after`) or before the end of
/// the first `earlier` access to the same register.
fn first_read(
    operations: &[Operation],
    value: Option<Value>,
    is_after: bool,
    earlier: impl Fn(&Access<'_>) -> bool,
) -> Option<u64> {
    let mut first_end: FxHashMap<&Key, u64> = FxHashMap::default();
    let mut found = None;
    // Operations are sorted by invocation, so all that ended before a read began are visited before
    // it.
    each_access(operations, |access| {
        let Some(ended) = access.operation.ended().filter(|_| found.is_none()) else { return };
        if earlier(&access) {
            let first = first_end.entry(access.key).or_insert(ended);
            *first = ended.min(*first);
        } else if !access.is_write && access.value == value {
            let began = access.operation.invoked.seq;
            let follows = first_end.get(access.key).is_some_and(|first| *first < began);
            found = (follows == is_after).then(|| line(ended));
        }
    });
    found
}

/// Returns the line of the first nil read that the register's initial absence cannot explain. All
/// other nil reads can be linearized first, so their meaning does not matter.
pub(super) fn late_nil_read(operations: &[Operation]) -> Option<u64> {
    first_read(operations, None, true, |access| access.value.is_some())
}

/// Infers the initial value when `--initial` is not given. `has_nil_reads` also counts reads whose
/// nil was interpreted as an unknown result.
pub(super) fn of_registers(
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
    let writes_zero = |access: &Access<'_>| access.is_write && access.value == Some(ZERO);
    if (!has_nil_reads || choices.options.nil_read.is_some())
        && let Some(line) = first_read(operations, Some(ZERO), false, writes_zero)
    {
        choices.ask_initial_zero(line);
    }
    None
}

/// Prepends a write of the initial value to every key.
pub(super) fn with(history: History, initial: Option<Value>) -> History {
    let Some(value) = initial else { return history };
    let keys: FxHashSet<&Key> =
        history.operations.iter().map(|operation| operation.op.key()).collect();
    let mut keys: Vec<Key> = keys.into_iter().cloned().collect();
    keys.sort();
    let write = |key| (Op::Write { key, value }, Reply::Written);
    prepend(keys.into_iter().map(write), history)
}

/// Returns a successful transaction of these writes.
pub(super) fn writes(steps: Vec<Step>) -> (Op, Reply) {
    let results = vec![StepReply::Done; steps.len()];
    (Op::transaction(steps), Reply::Transacted { succeeded: true, results })
}

/// Prepends operations of [`ClientId::INITIAL`] that complete before the history begins.
pub(super) fn prepend(first: impl Iterator<Item = (Op, Reply)>, history: History) -> History {
    let stamp = |seq| Timestamp { seq, at: Micros(0) };
    let first = first.zip(0..).map(|((op, reply), index)| Operation {
        id: OperationId(0),
        client: ClientId::INITIAL,
        node: None,
        op,
        is_final: false,
        via: None,
        waited: Micros(0),
        invoked: stamp(2 * index),
        completed: Some(stamp(2 * index + 1)),
        outcome: Outcome::Ok(reply),
    });
    let first: Vec<Operation> = first.collect();
    let shift = 2 * first.len() as u64;
    let mut all = history.operations.into_vec();
    for operation in &mut all {
        operation.invoked.seq += shift;
        if let Some(completed) = &mut operation.completed {
            completed.seq += shift;
        }
    }
    all.splice(0..0, first);
    for (operation, id) in all.iter_mut().zip(0..) {
        operation.id = OperationId(id);
    }
    History { operations: Operations::in_order(all), ..history }
}
