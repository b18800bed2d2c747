//! Ids that were given out, as the tests around Jepsen write them, as a history of ours:
//!
//! ```text
//! {:process 0, :type :ok, :f :generate, :value 10}
//! ```
//!
//! Called by [`super`] alone.

use super::{no_answer, value_of};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::{Key, Op, Outcome, Reply};

/// Why the history cannot pass, if a request succeeded without an ID.
pub(super) fn doubt(told: &[Told<'_>]) -> Option<String> {
    let line = told.iter().find(|request| request.end == End::Ok(Edn::Nil))?.end_line();
    Some(format!("line {line} is :ok but has no ID, so it is not known whether all IDs differ"))
}

/// A request for an id, and the id.
pub(super) fn operation(told: &Told<'_>) -> Result<(Op, Outcome), HistoryError> {
    if told.function != "generate" {
        return Err(told.wrong("the function that gives out an id, generate", &told.asked));
    }
    let id = if let End::Ok(id) = &told.end { value_of(id) } else { None };
    let outcome = id.map_or_else(|| no_answer(told), |id| Outcome::Ok(Reply::Incremented(id)));
    Ok((Op::Increment { key: Key::new("ids"), by: 1 }, outcome))
}
