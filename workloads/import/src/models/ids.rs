//! Imports Jepsen's unique-ID workload.
//!
//! ```text
//! {:process 0, :type :ok, :f :generate, :value 10}
//! ```

use splitbrain_history::operation::{Key, Op, Outcome, Reply};
use splitbrain_history::{History, HistoryError, Kind};

use super::{history_of, no_answer, value_of};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

pub(super) fn history(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let operations = raw.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    let mut history = history_of(Kind::UniqueIds, raw, operations);
    history.header.no_pass_reason = no_pass_reason(raw);
    Ok(history)
}

/// Returns why the history cannot pass, if a request succeeded without an ID.
fn no_pass_reason(raw: &[RawOperation<'_>]) -> Option<String> {
    let line = raw.iter().find(|request| request.end == Completion::Ok(Edn::Nil))?.end_line();
    Some(format!("line {line} is :ok but has no ID, so it is not known whether all IDs differ"))
}

/// Converts a request for an ID.
fn operation(raw: &RawOperation<'_>) -> Result<(Op, Outcome), HistoryError> {
    if raw.function != "generate" {
        return Err(raw.malformed("the function that issues an ID, generate", &raw.argument));
    }
    let id = if let Completion::Ok(id) = &raw.end { value_of(id) } else { None };
    let outcome = id.map_or_else(|| no_answer(raw), |id| Outcome::Ok(Reply::Incremented(id)));
    Ok((Op::Increment { key: Key::new("ids"), by: 1 }, outcome))
}
