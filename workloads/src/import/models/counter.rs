//! Counters, as the tests around Jepsen write them, many of them with values `[key number]`:
//!
//! ```text
//! {:process 0, :type :ok, :f :add,  :value 2}
//! {:process 1, :type :ok, :f :read, :value 7}
//! ```
//!
//! Called by [`super`] alone.

use super::{Keys, calls, initial};
use crate::history::HistoryError;
use crate::import::Calls;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::model::counter::{Action, Counter, Input, Output};

/// Whether a history of adds has a read of one number, perhaps behind a key.
pub(super) fn is_told(told: &[Told<'_>]) -> bool {
    let mut adds = told.iter().filter(|told| told.function == "add");
    let are_keyed = adds.all(|add| matches!(add.asked, Edn::Sequence([_, _])));
    told.iter().filter(|told| told.function == "read").any(|read| match read.end {
        End::Ok(Edn::Int(_)) => true,
        End::Ok(Edn::Sequence([_, Edn::Int(_)])) => are_keyed,
        _ => false,
    })
}

/// A history of counters.
pub(super) fn history(
    told: &[Told<'_>],
    initial: Option<&str>,
    keys: &mut Keys,
) -> Result<Calls<Counter>, HistoryError> {
    let initial = initial.unwrap_or("0");
    let initial = initial
        .parse()
        .map_err(|_| initial::unfit_value("a whole number, for a counter", initial))?;
    calls(Counter { initial }, told, |told| call(told, keys))
}

fn call<'t>(
    told: &Told<'t>,
    keys: &mut Keys,
) -> Result<Option<(Input, Option<Output>)>, HistoryError> {
    let split = |edn: &Edn<'t>| match edn {
        Edn::Sequence(items) if items.len() == 2 => (Some(items[0]), items[1]),
        other => (None, *other),
    };
    let number = |edn: &Edn<'_>| match edn {
        Edn::Int(number) => Ok(*number),
        other => Err(told.wrong("whole numbers as the values of a counter", other)),
    };
    let (key, asked) = split(&told.asked);
    let (seen_key, seen) = match &told.end {
        End::Ok(seen) => split(seen),
        _ => (None, Edn::Nil),
    };
    let is_ok = matches!(told.end, End::Ok(_));
    let (action, output) = match told.function {
        "add" => (Action::Add(number(&asked)?), is_ok.then_some(Output::Done)),
        // A counter that is absent has not counted anything.
        "read" if is_ok && seen == Edn::Nil => (Action::Read, Some(Output::Sum(0))),
        "read" if is_ok => (Action::Read, Some(Output::Sum(number(&seen)?))),
        "read" => (Action::Read, None),
        _ => return Err(told.wrong("a function of a counter: add or read", &told.asked)),
    };
    let key = keys.or_only(key.or(seen_key));
    Ok(Some((Input { key, action }, output)))
}
