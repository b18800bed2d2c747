//! Imports Jepsen's counter workload. With several counters, values are `[key number]`.
//!
//! ```text
//! {:process 0, :type :ok, :f :add,  :value 2}
//! {:process 1, :type :ok, :f :read, :value 7}
//! ```

use super::{Keys, calls, initial};
use crate::history::HistoryError;
use crate::import::Calls;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::counter::{Action, Counter, Input, Output};

/// Returns whether a history of adds is a counter's: some read returns one number, possibly after a
/// key.
pub(super) fn matches_model(raw: &[RawOperation<'_>]) -> bool {
    let mut adds = raw.iter().filter(|raw| raw.function == "add");
    let are_keyed = adds.all(|add| matches!(add.argument, Edn::Sequence([_, _])));
    raw.iter().filter(|raw| raw.function == "read").any(|read| match read.end {
        Completion::Ok(Edn::Int(_)) => true,
        Completion::Ok(Edn::Sequence([_, Edn::Int(_)])) => are_keyed,
        _ => false,
    })
}

pub(super) fn history(
    raw: &[RawOperation<'_>],
    initial: Option<&str>,
    keys: &mut Keys,
) -> Result<Calls<Counter>, HistoryError> {
    let initial = initial.unwrap_or("0");
    let initial = initial
        .parse()
        .map_err(|_| initial::invalid_value("a whole number, for a counter", initial))?;
    calls(Counter { initial }, raw, |raw| call(raw, keys))
}

fn call<'t>(
    raw: &RawOperation<'t>,
    keys: &mut Keys,
) -> Result<Option<(Input, Option<Output>)>, HistoryError> {
    let split = |edn: &Edn<'t>| match edn {
        Edn::Sequence(items) if items.len() == 2 => (Some(items[0]), items[1]),
        other => (None, *other),
    };
    let number = |edn: &Edn<'_>| match edn {
        Edn::Int(number) => Ok(*number),
        other => Err(raw.malformed("whole numbers as the values of a counter", other)),
    };
    let (key, argument) = split(&raw.argument);
    let (seen_key, seen) = match &raw.end {
        Completion::Ok(seen) => split(seen),
        _ => (None, Edn::Nil),
    };
    let is_ok = matches!(raw.end, Completion::Ok(_));
    let (action, output) = match raw.function {
        "add" => (Action::Add(number(&argument)?), is_ok.then_some(Output::Done)),
        // An absent counter is 0.
        "read" if is_ok && seen == Edn::Nil => (Action::Read, Some(Output::Sum(0))),
        "read" if is_ok => (Action::Read, Some(Output::Sum(number(&seen)?))),
        "read" => (Action::Read, None),
        _ => return Err(raw.malformed("a function of a counter: add or read", &raw.argument)),
    };
    let key = keys.or_only(key.or(seen_key));
    Ok(Some((Input { key, action }, output)))
}
