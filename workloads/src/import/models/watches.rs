//! Imports the watch workload of Jepsen's etcd test.
//!
//! ```text
//! {:process 0, :type :ok, :f :write, :value 3}
//! {:process 5, :type :ok, :f :watch, :value {:revision 4, :log [1 2 3], :events [...]}}
//! ```
//!
//! Each client watches one key from the first revision, and each watch resumes after the last
//! revision that the client saw. `:final-watch` runs until all clients reach the same revision. A
//! plain list of values is interpreted as the `:log`.

use super::value_or_nil;
use crate::checker::streams::watches::{Action, Change, Operation, Span};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::RawOperation;

/// The error that a client records when it sees an older revision after a newer one.
const BACKWARDS: &str = "nonmonotonic-watch";

/// Converts a write or a watch.
pub(super) fn operation(raw: &RawOperation<'_>) -> Result<Operation, HistoryError> {
    let action = match raw.function {
        "write" => Action::Write(Change::Value(value_or_nil(&raw.argument))),
        "watch" | "final-watch" => watch(raw)?,
        _ => {
            let expected = "a function of a watched key: write, watch or final-watch";
            return Err(raw.malformed(expected, &raw.argument));
        }
    };
    Ok(raw.to_observation(action))
}

/// Converts a watch. Without an answer, it has seen nothing.
fn watch(raw: &RawOperation<'_>) -> Result<Action, HistoryError> {
    let answer = raw.answer().unwrap_or(Edn::Nil);
    let seen = match answer.get("log").unwrap_or(&answer) {
        Edn::Nil => Vec::new(),
        Edn::Sequence(values) => values.iter().map(value_or_nil).map(Change::Value).collect(),
        _ => {
            let expected = "what was seen, such as {:revision 4, :log [1 2]}";
            return Err(raw.malformed(expected, &answer));
        }
    };

    let revision = match answer.get("revision") {
        Some(Edn::Int(revision)) => Some(*revision),
        _ => None,
    };
    let is_backwards = raw.error.is_some_and(|error| error.contains(BACKWARDS));
    let span = Span::Resumed { revision, is_backwards };
    Ok(Action::Watch { seen, span, is_final: raw.function == "final-watch" })
}
