//! Watches of one key, as Jepsen's test of etcd writes them:
//!
//! ```text
//! {:process 0, :type :ok, :f :write, :value 3}
//! {:process 5, :type :ok, :f :watch, :value {:revision 4, :log [1 2 3], :events [...]}}
//! ```
//!
//! Each client watches from the beginning on, and its next watch goes on behind the last revision that
//! it saw. `:final-watch` lasts until all clients are at the same revision. A list of values alone is taken for
//! the `:log`. Called by [`super`] alone.

use super::whole_value;
use crate::checker::streams::watches::{Action, Operation};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};

/// The error of a client that was shown an older revision after a newer one.
const BACKWARDS: &str = "nonmonotonic-watch";

/// A write or a watch.
pub(super) fn operation(told: &Told<'_>) -> Result<Operation, HistoryError> {
    let what = match told.function {
        "write" => Action::Write(whole_value(&told.asked)),
        "watch" | "final-watch" => {
            let answer = match &told.end {
                End::Ok(answer) => answer,
                _ => &Edn::Nil,
            };
            let seen = match answer.get("log").unwrap_or(answer) {
                Edn::Nil => Vec::new(),
                Edn::Sequence(values) => values.iter().map(whole_value).collect(),
                _ => {
                    let expected = "what was seen, such as {:revision 4, :log [1 2]}";
                    return Err(told.wrong(expected, answer));
                }
            };
            let revision = match answer.get("revision") {
                Some(Edn::Int(revision)) => Some(*revision),
                _ => None,
            };
            Action::Watch {
                seen,
                revision,
                is_final: told.function == "final-watch",
                is_backwards: told.error.as_ref().is_some_and(|error| error.contains(BACKWARDS)),
            }
        }
        _ => {
            let expected = "a function of a watched key: write, watch or final-watch";
            return Err(told.wrong(expected, &told.asked));
        }
    };
    let Told { client, began, ended, .. } = *told;
    Ok(Operation { client, began, ended, is_failed: told.end == End::Fail, what })
}
