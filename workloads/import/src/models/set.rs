//! Imports Jepsen's set workloads.
//!
//! ```text
//! {:process 0, :type :ok, :f :add,  :value 3}
//! {:process 1, :type :ok, :f :read, :value #{1 3}}
//! ```
//!
//! With several sets, values are `[key value]`. Each element is added once, and never removed.

use rustc_hash::FxHashSet;
use splitbrain_history::operation::{Consistency, Key, Op, Outcome, Reply, Value};
use splitbrain_history::{History, HistoryError, Kind};

use super::{Keys, outcome, prefix, value_of};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

/// The set's name in a history without keys. Its elements become keys such as `s/3`.
const SET: &str = "s";

pub(super) fn history(
    mut raw: Vec<RawOperation<'_>>,
    keys: &mut Keys,
) -> Result<History, HistoryError> {
    let are_keyed = are_keyed(&raw);
    // A read with no response and no set name tells us nothing, so drop it.
    raw.retain(|read| !are_keyed || read.is_ok() || key(read, true).is_some());

    let mut added = FxHashSet::default();
    let mut operations = Vec::with_capacity(raw.len());
    for raw in &raw {
        let expected = match raw.function {
            "read" if are_keyed && key(raw, true).is_none() => {
                Some("a set after its key, such as [7 #{1 2}]")
            }
            "add" | "write" if !added.insert(raw.argument.to_string()) => {
                Some("each element to be added only once")
            }
            "read" | "add" | "write" => None,
            _ => Some("a grow-only set function: add or read"),
        };
        if let Some(expected) = expected {
            return Err(raw.malformed(expected, &raw.argument));
        }
        operations.push(operation(raw, are_keyed, keys)?);
    }
    Ok(super::history_of(Kind::Set, &raw, operations))
}

/// Returns the operation's set, if there are several. A read may name it only in its response.
fn key<'t>(raw: &RawOperation<'t>, are_keyed: bool) -> Option<Edn<'t>> {
    if !are_keyed {
        return None;
    }

    let (requested, _) = raw.argument.split_key();
    let (answered, _) = raw.answer().unwrap_or(Edn::Nil).split_key();
    requested.or(answered)
}

/// Strips the set's key from a value.
fn without_key(edn: Edn<'_>, are_keyed: bool) -> Edn<'_> {
    if are_keyed { edn.split_key().1 } else { edn }
}

/// Returns whether values are `[set element]` pairs. If a read without a key lists such pairs,
/// they're really elements.
fn are_keyed(raw: &[RawOperation<'_>]) -> bool {
    let is_pair = |raw: &RawOperation<'_>| matches!(raw.argument, Edn::Sequence([_, _]));
    let (reads, updates): (Vec<_>, Vec<_>) = raw.iter().partition(|raw| raw.function == "read");
    if updates.is_empty() {
        return !raw.is_empty() && raw.iter().all(is_pair);
    }

    updates.into_iter().all(is_pair)
        && !reads.iter().any(|read| !is_pair(read) && lists_elements(read))
}

/// Returns whether a read returned a collection that is not `[set elements]`.
fn lists_elements(read: &RawOperation<'_>) -> bool {
    match read.end {
        Completion::Ok(Edn::Sequence([key, Edn::Sequence(_) | Edn::Nil])) => key.has_parts(),
        Completion::Ok(seen) => seen.has_parts(),
        _ => false,
    }
}

/// Converts an add or a read for the set checker.
fn operation(
    raw: &RawOperation<'_>,
    are_keyed: bool,
    keys: &mut Keys,
) -> Result<(Op, Outcome), HistoryError> {
    let set = key(raw, are_keyed).map(|key| keys.intern(&key));
    let prefix = prefix(set.as_ref().map_or(SET, Key::as_str));

    let (op, reply) = if raw.function != "read" {
        let value = element(raw, &without_key(raw.argument, are_keyed))?;
        let key = Key::new(format!("{prefix}{value}"));
        (Op::Write { key, value }, Reply::Written)
    } else {
        let seen = without_key(raw.answer().unwrap_or(Edn::Nil), are_keyed);
        let op = Op::List { prefix: Key::new(prefix), consistency: Consistency::Linearizable };
        (op, Reply::Listed(elements(raw, &seen)?))
    };
    Ok((op, outcome(raw, reply)))
}

fn element(raw: &RawOperation<'_>, edn: &Edn<'_>) -> Result<Value, HistoryError> {
    value_of(edn)
        .ok_or_else(|| raw.malformed("values other than nil as the elements of a set", edn))
}

/// Returns the elements that a read returned. An absent set is empty.
fn elements(raw: &RawOperation<'_>, edn: &Edn<'_>) -> Result<Vec<Value>, HistoryError> {
    match edn {
        Edn::Nil => Ok(Vec::new()),
        Edn::Sequence(items) => {
            // A client that looks up elements one by one records nil for a missing one.
            let present = items.iter().filter(|item| **item != Edn::Nil);
            present.map(|item| element(raw, item)).collect()
        }
        other => Err(raw.malformed("a set, vector or list as the read result", other)),
    }
}
