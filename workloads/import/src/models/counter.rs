//! Imports Jepsen's counter workload. With several counters, values are `[key number]`.
//!
//! ```text
//! {:process 0, :type :ok, :f :add,  :value 2}
//! {:process 1, :type :ok, :f :read, :value 7}
//! ```

use consistency_checker::search::model::Calls;
use consistency_checker::search::model::counter::{Action, Counter, Input, Output};
use splitbrain_history::HistoryError;

use super::{Keys, ModelCall, calls, initial};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

/// Returns whether a history with adds is about a counter rather than a set. It is if some read
/// returns a single number, possibly after a key.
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
    let text = initial.unwrap_or("0");
    let initial =
        text.parse().map_err(|_| initial::invalid_value("a whole number, for a counter", text))?;
    calls(Counter { initial }, raw, |raw| call(raw, keys))
}

fn call(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<ModelCall<Counter>, HistoryError> {
    let (key, argument) = raw.argument.split_key();
    let (seen_key, seen) = raw.answer().unwrap_or(Edn::Nil).split_key();

    let (action, output) = match raw.function {
        "add" => (Action::Add(number(raw, &argument)?), raw.is_ok().then_some(Output::Done)),
        "read" if !raw.is_ok() => (Action::Read, None),
        // An absent counter is 0.
        "read" if seen == Edn::Nil => (Action::Read, Some(Output::Sum(0))),
        "read" => (Action::Read, Some(Output::Sum(number(raw, &seen)?))),
        _ => return Err(raw.malformed("a counter function: add or read", &raw.argument)),
    };

    let key = keys.or_only(key.or(seen_key));
    Ok(Some((Input { key, action }, output)))
}

fn number(raw: &RawOperation<'_>, edn: &Edn<'_>) -> Result<i64, HistoryError> {
    match edn {
        Edn::Int(number) => Ok(*number),
        other => Err(raw.malformed("whole numbers as the values of a counter", other)),
    }
}
