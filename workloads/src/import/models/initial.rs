//! What registers hold before anything else happens.
//!
//! A history of ours begins with all keys absent, so what other tools call the initial value is written by
//! a client of its own before everything else. It is the one that the command line says or the format implies.
//! A file that shows 0 before 0 was written is ambiguous.
//!
//! Called by [`super`] alone.

use rustc_hash::{FxHashMap, FxHashSet};

use super::unfit;
use crate::history::{History, HistoryError, Micros, Operation, OperationId, Operations, Stamp};
use crate::import::edn::Edn;
use crate::import::events::line;
use crate::import::options::Choices;
use crate::operation::{ClientId, Key, Op, Outcome, Reply, Step, StepReply, Value};

const ZERO: Value = Value(0);

/// The initial value of a register, as the command line says it.
pub(super) fn value(text: Option<&str>) -> Option<Value> {
    match text {
        None | Some("nil" | "absent") => None,
        Some(text) => Some(match text.parse() {
            Ok(number) => Value::number(number),
            Err(_) if text.starts_with([':', '"']) => Value::word(text),
            Err(_) => Value::word(&Edn::Text(text).to_string()),
        }),
    }
}

pub(super) fn unfit_value(expected: &str, got: &str) -> HistoryError {
    unfit(format!("--initial: expected {expected}, got \"{got}\""))
}

/// What an answered operation saw in a register, or left there.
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

/// The line of the first answer that shows `value` in a register, and that began after (`is_after`) or before
/// the first of the `earlier` accesses to that register had ended.
fn first_read(
    operations: &[Operation],
    value: Option<Value>,
    is_after: bool,
    earlier: impl Fn(&Access<'_>) -> bool,
) -> Option<u64> {
    let mut first_end: FxHashMap<&Key, u64> = FxHashMap::default();
    let mut found = None;
    // Operations are sorted by invocation, so all that ended before one began were seen before it.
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

/// The line of the first read of nil that the initial absence of its register does not explain. The other
/// reads of nil fit before everything else, so it does not matter what they mean.
pub(super) fn late_nil_read(operations: &[Operation]) -> Option<u64> {
    first_read(operations, None, true, |access| access.value.is_some())
}

/// The initial value of registers if the caller gave none. `has_nil_reads` includes reads whose nil was taken
/// for an unknown result.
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
    if (!has_nil_reads || choices.reading.nil_read.is_some())
        && let Some(line) = first_read(operations, Some(ZERO), false, writes_zero)
    {
        choices.ask_initial_zero(line);
    }
    None
}

/// Writes the initial value of every key before everything.
pub(super) fn with(history: History, initial: Option<Value>) -> History {
    let Some(value) = initial else { return history };
    let keys: FxHashSet<&Key> = history.operations.iter().map(|it| it.op.key()).collect();
    let mut keys: Vec<Key> = keys.into_iter().cloned().collect();
    keys.sort();
    let write = |key| (Op::Write { key, value }, Reply::Written);
    behind(keys.into_iter().map(write), history)
}

/// A history with operations of nobody that are over before it begins.
pub(super) fn behind(first: impl Iterator<Item = (Op, Reply)>, history: History) -> History {
    let stamp = |seq| Stamp { seq, at: Micros(0) };
    let first = first.zip(0..).map(|((op, reply), index)| Operation {
        id: OperationId(0),
        client: ClientId::INITIAL,
        node: None,
        op,
        is_final: false,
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
