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

use super::{history_of, no_answer, prefix, value_or_nil};
use crate::history::{History, HistoryError, Kind};
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::ONLY_KEY;
use crate::operation::{Consistency, Key, Op, Outcome, Reply};

/// Returns whether several values were written and every read returns a list. With a single write,
/// it could also be a register with a wrong read.
pub(super) fn matches_model(raw: &[RawOperation<'_>]) -> bool {
    let is_known = |operation: &RawOperation<'_>| match (operation.function, &operation.end) {
        ("write", _) => {
            !matches!(unkeyed(&operation.argument).1, Edn::Nil | Edn::Sequence(_) | Edn::Map(_))
        }
        ("read", Completion::Ok(seen)) => *seen == Edn::Nil || listed(operation).is_some(),
        (function, _) => function == "read",
    };
    // If writes have keys and a read requests none, the read's pair is a key and a value.
    let is_keyed =
        |raw: &RawOperation<'_>| raw.function == "write" && unkeyed(&raw.argument).0.is_some();
    let has_no_key = |raw: &RawOperation<'_>| raw.argument == Edn::Nil && listed(raw).is_some();
    raw.iter().filter(|operation| operation.function == "write").count() > 1
        && !(raw.iter().any(is_keyed) && raw.iter().any(has_no_key))
        && raw.iter().any(|operation| listed(operation).is_some())
        && raw.iter().all(is_known)
}

pub(super) fn history<'f>(
    raw: &[RawOperation<'f>],
    arena: &'f Bump,
) -> Result<History, HistoryError> {
    let rows = raw.iter().filter_map(rows).map(<[_]>::len).max();
    let expanded = rows.map(|rows| one_by_one(raw, rows, arena));
    let raw = expanded.as_deref().unwrap_or(raw);
    let operations = raw.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    Ok(history_of(Kind::InsertionOrder, raw, operations))
}

/// Splits a value into the key of its set, if any, and the rest.
fn unkeyed<'t, 'f>(value: &'t Edn<'f>) -> (Option<&'t Edn<'f>>, &'t Edn<'f>) {
    match value {
        Edn::Sequence(pair) if pair.len() == 2 => (Some(&pair[0]), &pair[1]),
        value => (None, value),
    }
}

/// Returns the elements that a read listed.
fn listed<'f>(raw: &RawOperation<'f>) -> Option<&'f [Edn<'f>]> {
    let Completion::Ok(seen) = &raw.end else { return None };
    let seen = if raw.argument == Edn::Nil { seen } else { unkeyed(seen).1 };
    match seen {
        Edn::Sequence(elements) if raw.function == "read" => Some(*elements),
        _ => None,
    }
}

/// Returns the rows of a read in the `sequential` test, whose request is only a key.
fn rows<'f>(raw: &RawOperation<'f>) -> Option<&'f [Edn<'f>]> {
    let is_key = !matches!(raw.argument, Edn::Nil | Edn::Sequence(_) | Edn::Map(_));
    listed(raw).filter(|_| is_key)
}

/// Expands each write of the `sequential` test into one write per row.
fn one_by_one<'f>(raw: &[RawOperation<'f>], rows: usize, arena: &'f Bump) -> Vec<RawOperation<'f>> {
    // The most rows that any read found of each key. All but the last of those had been
    // acknowledged.
    let mut found: FxHashMap<String, usize> = FxHashMap::default();
    for operation in raw {
        let first =
            self::rows(operation).and_then(|rows| rows.iter().position(|row| *row != Edn::Nil));
        if let Some(first) = first {
            let found = found.entry(operation.argument.to_string()).or_default();
            *found = (*found).max(rows - first);
        }
    }
    // Spread the sequence numbers, to fit all rows' events after the invocation of their write.
    let room = 2 * rows as u64 + 1;
    let mut all = Vec::new();
    for operation in raw {
        let keyed = |value| Edn::Sequence(arena.alloc([operation.argument, value]));
        let row = |row: usize| Edn::Text(arena.alloc_str(&format!("{}_{row}", operation.argument)));
        let (began, ended) = (operation.began * room, operation.ended.map(|ended| ended * room));
        if operation.function != "write" {
            let end = match self::rows(operation) {
                Some(rows) => {
                    let found = rows.iter().rev().enumerate().filter(|(_, row)| **row != Edn::Nil);
                    let found: Vec<Edn<'_>> = found.map(|(index, _)| row(index)).collect();
                    Completion::Ok(keyed(Edn::Sequence(arena.alloc_slice_copy(&found))))
                }
                None => operation.end,
            };
            all.push(RawOperation { argument: keyed(Edn::Nil), end, began, ended, ..*operation });
            continue;
        }
        let found = found.get(&operation.argument.to_string()).copied().unwrap_or(0);
        for index in 0..rows {
            let argument = keyed(row(index));
            let end = match &operation.end {
                Completion::Ok(_) => Completion::Ok(argument),
                _ if index + 1 < found => Completion::Ok(argument),
                Completion::Fail if found == 0 => Completion::Fail,
                _ => Completion::Info,
            };
            let began = began + 2 * index as u64 + 1;
            let ended = (end != Completion::Info).then_some(began + 1);
            all.push(RawOperation { argument, end, began, ended, ..*operation });
        }
    }
    all
}

fn operation(raw: &RawOperation<'_>) -> Result<(Op, Outcome), HistoryError> {
    let name = |key: Option<&Edn<'_>>| match key {
        Some(key) => prefix(&super::text(key)),
        None => prefix(ONLY_KEY),
    };
    let (op, reply) = match raw.function {
        "write" | "add" => {
            let (key, value) = unkeyed(&raw.argument);
            let value = match value {
                Edn::Nil => return Err(raw.malformed("an element to insert", value)),
                value => value_or_nil(value),
            };
            let key = Key::new(format!("{}{value}", name(key)));
            (Op::Write { key, value }, Some(Reply::Written))
        }
        "read" => {
            let key = unkeyed(&raw.argument).0;
            let seen = match &raw.end {
                Completion::Ok(Edn::Nil) => Some(Vec::new()),
                Completion::Ok(seen) => match listed(raw) {
                    Some(elements) => Some(elements.iter().map(value_or_nil).collect()),
                    None => return Err(raw.malformed("the elements that were read", seen)),
                },
                _ => None,
            };
            let prefix = Key::new(name(key));
            let op = Op::List { prefix, consistency: Consistency::Linearizable };
            (op, seen.map(Reply::Listed))
        }
        _ => {
            let expected = "a function of elements that are inserted: write or read";
            return Err(raw.malformed(expected, &raw.argument));
        }
    };
    let outcome = match (&raw.end, reply) {
        (Completion::Ok(_), Some(reply)) => Outcome::Ok(reply),
        _ => no_answer(raw),
    };
    Ok((op, outcome))
}
