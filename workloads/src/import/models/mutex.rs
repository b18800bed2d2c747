//! Imports the lock histories of Jepsen and Knossos.
//!
//! ```text
//! {:process 0, :type :ok, :f :acquire, :value nil}
//! {:process 0, :type :ok, :f :release, :value nil}
//! ```
//!
//! An acquire may return a fencing token: a number, or a field `:fence` or `:token`. The model has
//! no tokens, so a history in which they do not increase cannot pass.

use super::{ModelCall, calls, initial};
use crate::history::HistoryError;
use crate::import::Calls;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::mutex::{Input, Mutex};

pub(super) fn history(
    raw: &[RawOperation<'_>],
    initial: Option<&str>,
) -> Result<Calls<Mutex>, HistoryError> {
    let held = match initial {
        None | Some("free") => false,
        Some("held") => true,
        Some(other) => return Err(initial::invalid_value("free or held, for a mutex", other)),
    };

    let mut all = calls(Mutex { held }, raw, call)?;
    all.no_pass_reason = non_increasing_token(raw);
    Ok(all)
}

fn call(raw: &RawOperation<'_>) -> Result<ModelCall<Mutex>, HistoryError> {
    let input = match raw.function {
        "acquire" if raw.end == Completion::Ok(Edn::Bool(false)) => Input::RefusedAcquire,
        "acquire" => Input::Acquire,
        "release" => Input::Release,
        other => {
            let what =
                format!("expected acquire or release, the functions of a lock, got :{other}");
            return Err(raw.position.malformed(what));
        }
    };
    Ok(Some((input, raw.is_ok().then_some(()))))
}

/// Describes the first acquire whose token is not greater than the previous holder's. Successive
/// holders complete their acquires in the order in which they held the lock.
fn non_increasing_token(raw: &[RawOperation<'_>]) -> Option<String> {
    let acquires =
        raw.iter().filter(|acquire| acquire.function == "acquire" && acquire.argument == Edn::Nil);
    let mut acquired: Vec<(&RawOperation<'_>, i64)> =
        acquires.filter_map(|acquire| Some((acquire, token(acquire)?))).collect();
    acquired.sort_by_key(|(acquire, _)| acquire.ended);

    let pair = acquired.windows(2).find(|pair| pair[0].1 >= pair[1].1)?;
    let [(_, before), (acquire, token)] = pair else { return None };
    Some(format!(
        "line {}: the lock was acquired with {token}, after it had been acquired with {before}; if these are \
         fencing tokens, the order is broken, and this model does not know them",
        acquire.position.line
    ))
}

fn token(raw: &RawOperation<'_>) -> Option<i64> {
    match &raw.end {
        Completion::Ok(Edn::Int(token)) => Some(*token),
        Completion::Ok(answer) => match answer.get("fence").or_else(|| answer.get("token")) {
            Some(Edn::Int(token)) => Some(*token),
            _ => None,
        },
        _ => None,
    }
}
