//! Imports Jepsen's set workloads.
//!
//! ```text
//! {:process 0, :type :ok, :f :add,  :value 3}
//! {:process 1, :type :ok, :f :read, :value #{1 3}}
//! ```
//!
//! With several sets, values are `[key value]`. If each element is added once and never removed,
//! the near-linear set checker applies. Other histories go to the generic search.

use rustc_hash::FxHashSet;

use super::{Keys, ModelCall, calls, outcome, prefix, value_of};
use crate::history::{HistoryError, Kind};
use crate::import::ParsedHistory;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::set::{Action, Input, Output, Set};
use crate::operation::{Consistency, Key, Op, Outcome, Reply, Value};

/// The name of the set in a history without keys. Its elements become keys such as `s/3`.
const SET: &str = "s";

/// Renames writes to adds, and deletes to removes.
pub(super) fn resolve_aliases(raw: &mut [RawOperation<'_>]) {
    for operation in raw {
        operation.function = match operation.function {
            "write" => "add",
            "delete" => "remove",
            other => other,
        };
    }
}

pub(super) fn history(
    raw: &[RawOperation<'_>],
    keys: &mut Keys,
) -> Result<ParsedHistory, HistoryError> {
    let are_keyed = are_keyed(raw);
    if !suits_set_checker(raw, are_keyed) {
        return Ok(ParsedHistory::Set(calls(Set, raw, |raw| call(raw, are_keyed, keys))?));
    }

    let operations =
        raw.iter().map(|raw| operation(raw, are_keyed, keys)).collect::<Result<Vec<_>, _>>()?;
    Ok(ParsedHistory::Operations(super::history_of(Kind::Set, raw, operations)))
}

/// Returns whether the history has only reads and adds, and adds each element once.
fn suits_set_checker(raw: &[RawOperation<'_>], are_keyed: bool) -> bool {
    let mut added = FxHashSet::default();
    raw.iter().all(|operation| match operation.function {
        // With several sets, a read must name its set.
        "read" => !are_keyed || key(operation, true).is_some(),
        "add" => added.insert(operation.argument.to_string()),
        _ => false,
    })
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

/// Returns a value without the key of its set.
fn without_key(edn: Edn<'_>, are_keyed: bool) -> Edn<'_> {
    if are_keyed { edn.split_key().1 } else { edn }
}

/// Returns whether values are `[set element]` pairs. The pairs are elements themselves if a read
/// without a key lists them.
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

    let (op, reply) = if raw.function == "add" {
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

/// Converts an add, a remove or a read to an input and an output of the set model, for the search for a
/// linearization. With `are_keyed`, the file has several sets, and its values are `[set value]`. Returns
/// `None` for an operation that then neither names its set nor has a result.
fn call(
    raw: &RawOperation<'_>,
    are_keyed: bool,
    keys: &mut Keys,
) -> Result<ModelCall<Set>, HistoryError> {
    let answer = raw.answer().map(|answer| without_key(answer, are_keyed));
    let (action, output) = match raw.function {
        "add" | "remove" => {
            let element = element(raw, &without_key(raw.argument, are_keyed))?;
            let is_add = raw.function == "add";
            let action = if is_add { Action::Add(element) } else { Action::Remove(element) };
            (action, answer.map(|_| Output::Done))
        }
        "read" => {
            let held = answer.map(|answer| elements(raw, &answer)).transpose()?;
            (Action::Read, held.map(Output::Held))
        }
        _ => return Err(raw.malformed("a function of a set: add, remove or read", &raw.argument)),
    };

    let set = key(raw, are_keyed);
    if are_keyed && set.is_none() {
        // Such as a read that was invoked with nil and got no answer: it constrains no set.
        let has_result = answer.is_some_and(|answer| answer != Edn::Nil);
        if has_result {
            return Err(raw.malformed("a set after its key, such as [7 #{1 2}]", &raw.argument));
        }
        return Ok(None);
    }

    let key = keys.or_only(set);
    Ok(Some((Input { key, action }, output)))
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
        other => Err(raw.malformed("a set, vector or list as what was read", other)),
    }
}
