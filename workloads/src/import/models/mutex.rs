//! Locks, as the tests around Jepsen and Knossos write them:
//!
//! ```text
//! {:process 0, :type :ok, :f :acquire, :value nil}
//! {:process 0, :type :ok, :f :release, :value nil}
//! ```
//!
//! An acquire may be answered with a fencing token: a number, or one named `:fence` or `:token`. The model
//! knows no tokens, so a history in which they go back does not pass. Called by [`super`] alone.

use super::{Encoded, calls};
use crate::history::HistoryError;
use crate::import::Calls;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::model::mutex::{Input, Mutex};

/// A history of one lock.
pub(super) fn history(told: &[Told<'_>], held: bool) -> Result<Calls<Mutex>, HistoryError> {
    let mut all = calls(Mutex { held }, told, call)?;
    all.no_pass_reason = token_that_went_back(told);
    Ok(all)
}

fn call(told: &Told<'_>) -> Result<Encoded<Mutex>, HistoryError> {
    let input = match told.function {
        "acquire" if told.end == End::Ok(Edn::Bool(false)) => Input::RefusedAcquire,
        "acquire" => Input::Acquire,
        "release" => Input::Release,
        other => {
            let what =
                format!("expected acquire or release, the functions of a lock, got :{other}");
            return Err(told.place.wrong(what));
        }
    };
    Ok(Some((input, matches!(told.end, End::Ok(_)).then_some(()))))
}

/// Says which acquire got a token that is not greater than that of whoever held the lock before. Of two who held
/// it one after the other, the first one was told so first.
fn token_that_went_back(told: &[Told<'_>]) -> Option<String> {
    let acquired = told.iter().filter(|it| it.function == "acquire" && it.asked == Edn::Nil);
    let mut acquired: Vec<(&Told<'_>, i64)> =
        acquired.filter_map(|it| Some((it, token(it)?))).collect();
    acquired.sort_by_key(|(it, _)| it.ended);
    let pair = acquired.windows(2).find(|pair| pair[0].1 >= pair[1].1)?;
    let [(_, before), (it, token)] = pair else { return None };
    Some(format!(
        "line {}: the lock was acquired with {token}, after it had been acquired with {before}; if these are \
         fencing tokens, the order is broken, and this model does not know them",
        it.place.line
    ))
}

fn token(told: &Told<'_>) -> Option<i64> {
    match &told.end {
        End::Ok(Edn::Int(token)) => Some(*token),
        End::Ok(answer) => match answer.get("fence").or_else(|| answer.get("token")) {
            Some(Edn::Int(token)) => Some(*token),
            _ => None,
        },
        _ => None,
    }
}
