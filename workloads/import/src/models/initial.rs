//! The initial values of registers.
//!
//! A [`History`] begins with all keys absent, so an initial value becomes a write by
//! [`ClientId::INITIAL`] before all other operations. The value comes from `--initial` or from the
//! format. A file that reads 0 before 0 was written is ambiguous.

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{ClientId, Key, Op, Outcome, Reply, Step, StepReply, Value};
use splitbrain_history::{
    History, HistoryError, Micros, Operation, OperationId, Operations, Timestamp, line,
};

use crate::edn::Edn;
use crate::options::Choices;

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
    HistoryError::incompatible(format!("--initial: expected {expected}, got \"{got}\""))
}

/// A value that a successful operation read from a register, or wrote to it.
struct Access<'o> {
    operation: &'o Operation,
    key: &'o Key,
    value: Option<Value>,
    is_write: bool,
}

/// Calls `take` for each access of the successful operations, in their order.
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

/// When a read began, relative to the end of another access.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Began {
    Before,
    After,
}

/// Finds the first read of `value` that began `Before` or `After` (as `wanted`) the earliest end of a
/// reference access to its register, and returns the line of its completion. An access is a successful read
/// or write, and `is_reference` selects the reference accesses. If there is none, every read is `Before`.
///
/// For example, with the writes of 0 as the reference, a read of 0 that began `Before` may have seen an
/// initial value.
fn first_read(
    operations: &[Operation],
    value: Option<Value>,
    wanted: Began,
    is_reference: impl Fn(&Access<'_>) -> bool,
) -> Option<u64> {
    // For each register, the earliest end of a reference access.
    let mut reference_end: FxHashMap<&Key, u64> = FxHashMap::default();
    let mut found = None;

    // Operations are sorted by invocation, so all that ended before a read began are visited before
    // it.
    each_access(operations, |access| {
        if found.is_some() {
            return;
        }
        let Some(ended) = access.operation.ended() else { return };

        if is_reference(&access) {
            let earliest = reference_end.entry(access.key).or_insert(ended);
            *earliest = ended.min(*earliest);
        } else if !access.is_write && access.value == value {
            let began = match reference_end.get(access.key) {
                Some(earliest) if *earliest < access.operation.invoked.seq => Began::After,
                _ => Began::Before,
            };
            if began == wanted {
                found = Some(line(ended));
            }
        }
    });
    found
}

/// Returns the line of the first nil read that the register's initial absence cannot explain. All
/// other nil reads can be linearized first, so their meaning does not matter.
pub(super) fn late_nil_read(operations: &[Operation]) -> Option<u64> {
    first_read(operations, None, Began::After, |access| access.value.is_some())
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

    // A read of 0 that began before a write of 0 ended may have seen an initial value.
    let writes_zero = |access: &Access<'_>| access.is_write && access.value == Some(ZERO);
    if (!has_nil_reads || choices.options.nil_read.is_some())
        && let Some(line) = first_read(operations, Some(ZERO), Began::Before, writes_zero)
            .or_else(|| first_unanswered_swap_from_zero(operations, writes_zero))
    {
        choices.refuse(
            line,
            "a register holds 0 before a write of 0 was acknowledged",
            "--initial",
            ["nil", "0"],
        );
    }
    None
}

/// Returns the line of the first unanswered compare-and-set from 0 that began before a write of 0 to its
/// register had ended. It may have found an initial value.
fn first_unanswered_swap_from_zero(
    operations: &[Operation],
    writes_zero: impl Fn(&Access<'_>) -> bool,
) -> Option<u64> {
    let mut zero_from: FxHashMap<&Key, u64> = FxHashMap::default();
    each_access(operations, |access| {
        if let Some(ended) = access.operation.ended()
            && writes_zero(&access)
        {
            let earliest = zero_from.entry(access.key).or_insert(ended);
            *earliest = ended.min(*earliest);
        }
    });

    let swap = operations.iter().find(|operation| {
        let Op::CompareAndSet { key, expect: Some(ZERO), .. } = &operation.op else { return false };
        let is_early = zero_from.get(key).is_none_or(|ended| operation.invoked.seq < *ended);
        is_early && matches!(operation.outcome, Outcome::Info(_))
    })?;
    Some(line(swap.invoked.seq))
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

/// Returns a successful transaction of these writes.
pub(super) fn writes(steps: Vec<Step>) -> (Op, Reply) {
    let results = vec![StepReply::Done; steps.len()];
    (Op::transaction(steps), Reply::Transacted { succeeded: true, results })
}

/// Prepends operations of [`ClientId::INITIAL`] that complete before the history begins.
pub(super) fn prepend(first: impl IntoIterator<Item = (Op, Reply)>, history: History) -> History {
    let stamp = |seq| Timestamp { seq, at: Micros(0) };
    let mut prepended = Vec::new();
    for ((op, reply), index) in first.into_iter().zip(0..) {
        prepended.push(Operation {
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
