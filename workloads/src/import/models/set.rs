//! Sets, as the tests around Jepsen write them:
//!
//! ```text
//! {:process 0, :type :ok, :f :add,  :value 3}
//! {:process 1, :type :ok, :f :read, :value #{1 3}}
//! ```
//!
//! Of many sets values are `[key value]`. Sets whose elements are each added once are a history of
//! ours, with its near-linear judge; others go to the general search. Called by [`super`] alone.

use rustc_hash::FxHashSet;

use super::{Keys, calls, no_answer, prefix, value_of};
use crate::history::HistoryError;
use crate::history::Kind;
use crate::import::ParsedHistory;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::model::set::{Action, Input, Output, Set};
use crate::operation::{Consistency, Key, Op, Outcome, Reply, Value};

/// The set of a history without keys. Its elements are keys such as `s/3`.
const SET: &str = "s";

/// A history of sets.
pub(super) fn recording(told: &[Told<'_>], keys: &mut Keys) -> Result<ParsedHistory, HistoryError> {
    let are_keyed = are_keyed(told);
    let mut added = FxHashSet::default();
    let mut is_simple = |it: &Told<'_>| match it.function {
        // Who reads one of many sets says which.
        "read" => !are_keyed || key(it, true).is_some(),
        "add" => added.insert(it.asked.to_string()),
        _ => false,
    };
    if told.iter().all(&mut is_simple) {
        let operations = told.iter().map(|told| operation(told, are_keyed, keys));
        let operations = operations.collect::<Result<Vec<_>, _>>()?;
        return Ok(ParsedHistory::Operations(super::history_of(Kind::Set, told, operations)));
    }
    Ok(ParsedHistory::Set(calls(Set, told, |told| call(told, are_keyed, keys))?))
}

/// The set that is meant, if there are many. A read may name it only in the answer.
fn key<'t>(told: &Told<'t>, are_keyed: bool) -> Option<Edn<'t>> {
    let answer = if let End::Ok(answer) = &told.end { split(answer, are_keyed).0 } else { None };
    split(&told.asked, are_keyed).0.or(answer)
}

/// A value and the set that it is of.
fn split<'t>(edn: &Edn<'t>, are_keyed: bool) -> (Option<Edn<'t>>, Edn<'t>) {
    match edn {
        Edn::Sequence([key, value]) if are_keyed => (Some(*key), *value),
        other => (None, *other),
    }
}

/// Whether values are pairs of a set and an element. Pairs are elements if a read of no set lists them.
fn are_keyed(told: &[Told<'_>]) -> bool {
    let is_pair = |told: &Told<'_>| matches!(told.asked, Edn::Sequence([_, _]));
    let lists_elements = |read: &Told<'_>| match read.end {
        End::Ok(Edn::Sequence([key, Edn::Sequence(_) | Edn::Nil])) => key.has_parts(),
        End::Ok(seen) => seen.has_parts(),
        _ => false,
    };
    let (reads, adds): (Vec<_>, Vec<_>) = told.iter().partition(|told| told.function == "read");
    if adds.is_empty() {
        return !told.is_empty() && told.iter().all(is_pair);
    }
    adds.into_iter().all(is_pair)
        && !reads.iter().any(|read| !is_pair(read) && lists_elements(read))
}

fn operation(
    told: &Told<'_>,
    are_keyed: bool,
    keys: &mut Keys,
) -> Result<(Op, Outcome), HistoryError> {
    let consistency = Consistency::Linearizable;
    let set = key(told, are_keyed).map(|key| keys.of(&key));
    let prefix = prefix(set.as_ref().map_or(SET, Key::as_str));
    let (op, reply) = match told.function {
        "add" => {
            let value = element(told, &split(&told.asked, are_keyed).1)?;
            let key = Key::new(format!("{prefix}{value}"));
            (Op::Write { key, value }, Some(Reply::Written))
        }
        _ => {
            let seen = match &told.end {
                End::Ok(seen) => Some(elements(told, &split(seen, are_keyed).1)?),
                _ => None,
            };
            (Op::List { prefix: Key::new(prefix), consistency }, seen.map(Reply::Listed))
        }
    };
    let outcome = match (&told.end, reply) {
        (End::Ok(_), Some(reply)) => Outcome::Ok(reply),
        _ => no_answer(told),
    };
    Ok((op, outcome))
}

fn call<'t>(
    told: &Told<'t>,
    are_keyed: bool,
    keys: &mut Keys,
) -> Result<Option<(Input, Option<Output>)>, HistoryError> {
    let answer = match &told.end {
        End::Ok(answer) => Some(split(answer, are_keyed).1),
        _ => None,
    };
    let (action, output) = match told.function {
        "add" | "remove" => {
            let element = element(told, &split(&told.asked, are_keyed).1)?;
            let is_add = told.function == "add";
            let action = if is_add { Action::Add(element) } else { Action::Remove(element) };
            (action, answer.map(|_| Output::Done))
        }
        "read" => {
            let held = answer.map(|answer| elements(told, &answer)).transpose()?;
            (Action::Read, held.map(Output::Held))
        }
        _ => return Err(told.wrong("a function of a set: add, remove or read", &told.asked)),
    };
    let key = match key(told, are_keyed) {
        None if are_keyed && answer.is_some_and(|answer| answer != Edn::Nil) => {
            return Err(told.wrong("a set behind its key, such as [7 #{1 2}]", &told.asked));
        }
        // A read that says neither of which set it is nor what it saw.
        None if are_keyed => return Ok(None),
        key => keys.or_only(key),
    };
    Ok(Some((Input { key, action }, output)))
}

fn element(told: &Told<'_>, edn: &Edn<'_>) -> Result<Value, HistoryError> {
    value_of(edn).ok_or_else(|| told.wrong("values other than nil as the elements of a set", edn))
}

/// What a read saw. A set that is absent is empty.
fn elements(told: &Told<'_>, edn: &Edn<'_>) -> Result<Vec<Value>, HistoryError> {
    match edn {
        Edn::Nil => Ok(Vec::new()),
        Edn::Sequence(items) => {
            // A client that asks for one element after the other writes nil for a missing one.
            let there = items.iter().filter(|item| **item != Edn::Nil);
            there.map(|item| element(told, item)).collect()
        }
        other => Err(told.wrong("a set, vector or list as what was read", other)),
    }
}
