//! Imports Jepsen's workloads that check the order of insertions.
//!
//! ```text
//! {:process 0, :type :ok, :f :write, :value 2}
//! {:process 1, :type :ok, :f :read,  :value [1 2]}
//! ```
//!
//! This is `causal-reverse`, or, with a key before each value, `comments` of CockroachDB and TiDB.
//! In their `sequential` test, each write inserts several rows in order, and a read looks them up
//! in reverse order, with `nil` for a missing row:
//!
//! ```text
//! {:process 0, :type :ok, :f :write, :value 7}
//! {:process 1, :type :ok, :f :read,  :value [7 [nil "7_1" "7_0"]]}
//! ```
//!
//! Later rows are looked up first, so the rows found must be a prefix, just as with an atomic read.

use bumpalo::Bump;
use rustc_hash::FxHashMap;

use super::{history_of, outcome, prefix, value_or_nil};
use crate::history::{History, HistoryError, Kind};
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::ONLY_KEY;
use crate::operation::{Consistency, Key, Op, Outcome, Reply, Value};

/// Returns whether several values were written and every read returns a list. With a single write,
/// it could also be a register with a wrong read.
pub(super) fn matches_model(raw: &[RawOperation<'_>]) -> bool {
    let is_write = |op: &RawOperation<'_>| op.function == "write";
    let has_several_writes = raw.iter().filter(|op| is_write(op)).count() > 1;
    let has_lists = raw.iter().any(|op| listed(op).is_some());

    // If writes have keys and a read requests none, the read's pair is a key and a value.
    let has_keyed_writes = raw.iter().any(|op| is_write(op) && op.argument.split_key().0.is_some());
    let has_reads_without_key =
        raw.iter().any(|op| op.argument == Edn::Nil && listed(op).is_some());
    let are_keyed_registers = has_keyed_writes && has_reads_without_key;

    has_several_writes && has_lists && !are_keyed_registers && raw.iter().all(fits_model)
}

/// Returns whether an operation writes one element, or is a read that returns no single value.
fn fits_model(raw: &RawOperation<'_>) -> bool {
    match (raw.function, raw.end) {
        ("write", _) => raw.argument.split_key().1.is_scalar(),
        ("read", Completion::Ok(seen)) => seen == Edn::Nil || listed(raw).is_some(),
        (function, _) => function == "read",
    }
}

pub(super) fn history<'f>(
    raw: &[RawOperation<'f>],
    arena: &'f Bump,
) -> Result<History, HistoryError> {
    let row_count = raw.iter().filter_map(rows).map(<[_]>::len).max();
    let expanded = row_count.map(|row_count| expand_rows(raw, row_count, arena));
    let raw = expanded.as_deref().unwrap_or(raw);

    let operations = raw.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    Ok(history_of(Kind::InsertionOrder, raw, operations))
}

/// Returns the elements that a read listed.
fn listed<'f>(raw: &RawOperation<'f>) -> Option<&'f [Edn<'f>]> {
    let answer = raw.answer()?;
    let seen = if raw.argument == Edn::Nil { answer } else { answer.split_key().1 };
    match seen {
        Edn::Sequence(elements) if raw.function == "read" => Some(elements),
        _ => None,
    }
}

/// Returns the rows of a read in the `sequential` test, whose request is only a key.
fn rows<'f>(raw: &RawOperation<'f>) -> Option<&'f [Edn<'f>]> {
    if raw.argument.is_scalar() { listed(raw) } else { None }
}

/// Expands each write of the `sequential` test into one write per row.
fn expand_rows<'f>(
    raw: &[RawOperation<'f>],
    row_count: usize,
    arena: &'f Bump,
) -> Vec<RawOperation<'f>> {
    let most_found = most_rows_found(raw, row_count);
    // Spread the sequence numbers, to fit all rows' events after the invocation of their write.
    let spread = 2 * row_count as u64 + 1;

    let mut expanded = Vec::new();
    for operation in raw {
        let operation = operation.spread(spread);
        if operation.function == "write" {
            let found = most_found.get(&operation.argument.to_string()).copied().unwrap_or(0);
            expanded.extend((0..row_count).map(|row| write_of_row(&operation, row, found, arena)));
        } else {
            expanded.push(read_of_rows(&operation, arena));
        }
    }
    expanded
}

/// Returns, for each key, the number of rows up to the last one that any read found.
fn most_rows_found(raw: &[RawOperation<'_>], row_count: usize) -> FxHashMap<String, usize> {
    let mut most_found: FxHashMap<String, usize> = FxHashMap::default();
    for read in raw {
        // A read lists the last row first.
        if let Some(rows) = rows(read)
            && let Some(missing) = rows.iter().position(|row| *row != Edn::Nil)
        {
            let found = most_found.entry(read.argument.to_string()).or_default();
            *found = (*found).max(row_count - missing);
        }
    }
    most_found
}

/// Returns the part of a write that inserts one row. Reads have found `found` of its rows.
fn write_of_row<'f>(
    write: &RawOperation<'f>,
    row: usize,
    found: usize,
    arena: &'f Bump,
) -> RawOperation<'f> {
    let key = write.argument;
    let argument = Edn::Sequence(arena.alloc([key, row_name(key, row, arena)]));
    let end = match write.end {
        Completion::Ok(_) => Completion::Ok(argument),
        // All but the last of the rows that were found had been acknowledged.
        _ if row + 1 < found => Completion::Ok(argument),
        Completion::Fail if found == 0 => Completion::Fail,
        _ => Completion::Info,
    };

    let began = write.began + 2 * row as u64 + 1;
    let ended = if end == Completion::Info { None } else { Some(began + 1) };
    RawOperation { argument, end, began, ended, ..*write }
}

/// Rewrites a read of the `sequential` test as a read of the set of rows under its key.
fn read_of_rows<'f>(read: &RawOperation<'f>, arena: &'f Bump) -> RawOperation<'f> {
    let key = read.argument;
    let argument = Edn::Sequence(arena.alloc([key, Edn::Nil]));
    let Some(rows) = rows(read) else { return RawOperation { argument, ..*read } };

    let mut found = Vec::new();
    for (row, value) in rows.iter().rev().enumerate() {
        if *value != Edn::Nil {
            found.push(row_name(key, row, arena));
        }
    }

    let elements = Edn::Sequence(arena.alloc_slice_copy(&found));
    let end = Completion::Ok(Edn::Sequence(arena.alloc([key, elements])));
    RawOperation { argument, end, ..*read }
}

fn row_name<'f>(key: Edn<'_>, row: usize, arena: &'f Bump) -> Edn<'f> {
    Edn::Text(arena.alloc_str(&format!("{key}_{row}")))
}

/// Converts an operation on a set, whose elements become keys with a common prefix. Inserting 2 into the
/// set 7, `[7 2]`, becomes a write of the key `7/2`, and a read of that set lists the keys that begin with
/// `7/`.
fn operation(raw: &RawOperation<'_>) -> Result<(Op, Outcome), HistoryError> {
    let (set, element) = raw.argument.split_key();
    let prefix = match set {
        Some(set) => prefix(&super::text(&set)),
        None => prefix(ONLY_KEY),
    };

    let (op, reply) = match raw.function {
        "write" | "add" => {
            if element == Edn::Nil {
                return Err(raw.malformed("an element to insert", &element));
            }
            let value = value_or_nil(&element);
            (Op::Write { key: Key::new(format!("{prefix}{value}")), value }, Reply::Written)
        }
        "read" => {
            let op = Op::List { prefix: Key::new(prefix), consistency: Consistency::Linearizable };
            (op, Reply::Listed(elements_read(raw)?))
        }
        _ => {
            let expected = "a function of elements that are inserted: write or read";
            return Err(raw.malformed(expected, &raw.argument));
        }
    };
    Ok((op, outcome(raw, reply)))
}

/// Returns the elements of a read; none if it has no answer, or nil.
fn elements_read(raw: &RawOperation<'_>) -> Result<Vec<Value>, HistoryError> {
    let answer = raw.answer().unwrap_or(Edn::Nil);
    if answer == Edn::Nil {
        return Ok(Vec::new());
    }

    let elements =
        listed(raw).ok_or_else(|| raw.malformed("the elements that were read", &answer))?;
    Ok(elements.iter().map(value_or_nil).collect())
}
