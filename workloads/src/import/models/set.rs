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

use super::{Keys, calls, no_answer, prefix, value_of};
use crate::history::{HistoryError, Kind};
use crate::import::ParsedHistory;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::set::{Action, Input, Output, Set};
use crate::operation::{Consistency, Key, Op, Outcome, Reply, Value};

/// The name of the set in a history without keys. Its elements become keys such as `s/3`.
const SET: &str = "s";

pub(super) fn parsed(
    raw: &[RawOperation<'_>],
    keys: &mut Keys,
) -> Result<ParsedHistory, HistoryError> {
    let are_keyed = are_keyed(raw);
    let mut added = FxHashSet::default();
    let mut is_simple = |operation: &RawOperation<'_>| match operation.function {
        // With several sets, a read must name its set.
        "read" => !are_keyed || key(operation, true).is_some(),
        "add" => added.insert(operation.argument.to_string()),
        _ => false,
    };
    if raw.iter().all(&mut is_simple) {
        let operations = raw.iter().map(|raw| operation(raw, are_keyed, keys));
        let operations = operations.collect::<Result<Vec<_>, _>>()?;
        return Ok(ParsedHistory::Operations(super::history_of(Kind::Set, raw, operations)));
    }
    Ok(ParsedHistory::Set(calls(Set, raw, |raw| call(raw, are_keyed, keys))?))
}

/// Returns the operation's set, if there are several. A read may name it only in its response.
fn key<'t>(raw: &RawOperation<'t>, are_keyed: bool) -> Option<Edn<'t>> {
    let answer =
        if let Completion::Ok(answer) = &raw.end { split(answer, are_keyed).0 } else { None };
    split(&raw.argument, are_keyed).0.or(answer)
}

/// Splits a value into the key of its set, if any, and the rest.
fn split<'t>(edn: &Edn<'t>, are_keyed: bool) -> (Option<Edn<'t>>, Edn<'t>) {
    match edn {
        Edn::Sequence([key, value]) if are_keyed => (Some(*key), *value),
        other => (None, *other),
    }
}

/// Returns whether values are `[set element]` pairs. The pairs are elements themselves if a read
/// without a key lists them.
fn are_keyed(raw: &[RawOperation<'_>]) -> bool {
    let is_pair = |raw: &RawOperation<'_>| matches!(raw.argument, Edn::Sequence([_, _]));
    let lists_elements = |read: &RawOperation<'_>| match read.end {
        Completion::Ok(Edn::Sequence([key, Edn::Sequence(_) | Edn::Nil])) => key.has_parts(),
        Completion::Ok(seen) => seen.has_parts(),
        _ => false,
    };
    let (reads, adds): (Vec<_>, Vec<_>) = raw.iter().partition(|raw| raw.function == "read");
    if adds.is_empty() {
        return !raw.is_empty() && raw.iter().all(is_pair);
    }
    adds.into_iter().all(is_pair)
        && !reads.iter().any(|read| !is_pair(read) && lists_elements(read))
}

fn operation(
    raw: &RawOperation<'_>,
    are_keyed: bool,
    keys: &mut Keys,
) -> Result<(Op, Outcome), HistoryError> {
    let consistency = Consistency::Linearizable;
    let set = key(raw, are_keyed).map(|key| keys.of(&key));
    let prefix = prefix(set.as_ref().map_or(SET, Key::as_str));
    let (op, reply) = match raw.function {
        "add" => {
            let value = element(raw, &split(&raw.argument, are_keyed).1)?;
            let key = Key::new(format!("{prefix}{value}"));
            (Op::Write { key, value }, Some(Reply::Written))
        }
        _ => {
            let seen = match &raw.end {
                Completion::Ok(seen) => Some(elements(raw, &split(seen, are_keyed).1)?),
                _ => None,
            };
            (Op::List { prefix: Key::new(prefix), consistency }, seen.map(Reply::Listed))
        }
    };
    let outcome = match (&raw.end, reply) {
        (Completion::Ok(_), Some(reply)) => Outcome::Ok(reply),
        _ => no_answer(raw),
    };
    Ok((op, outcome))
}

fn call<'t>(
    raw: &RawOperation<'t>,
    are_keyed: bool,
    keys: &mut Keys,
) -> Result<Option<(Input, Option<Output>)>, HistoryError> {
    let answer = match &raw.end {
        Completion::Ok(answer) => Some(split(answer, are_keyed).1),
        _ => None,
    };
    let (action, output) = match raw.function {
        "add" | "remove" => {
            let element = element(raw, &split(&raw.argument, are_keyed).1)?;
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
    let key = match key(raw, are_keyed) {
        None if are_keyed && answer.is_some_and(|answer| answer != Edn::Nil) => {
            return Err(raw.malformed("a set after its key, such as [7 #{1 2}]", &raw.argument));
        }
        // This read has neither a key nor a result.
        None if are_keyed => return Ok(None),
        key => keys.or_only(key),
    };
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
            let there = items.iter().filter(|item| **item != Edn::Nil);
            there.map(|item| element(raw, item)).collect()
        }
        other => Err(raw.malformed("a set, vector or list as what was read", other)),
    }
}
