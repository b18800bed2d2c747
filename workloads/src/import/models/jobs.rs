//! Jobs that are handed in, done by workers, and listed at the end:
//!
//! ```text
//! {:process 0, :type :ok,   :f :add-job, :value 7}
//! {:process 1, :type :info, :f :run-job, :value 7, :error :worker-died}
//! {:process 2, :type :ok,   :f :run-job, :value 7}
//! {:process 3, :type :ok,   :f :read,    :value [7]}
//! ```
//!
//! `add-job` and `read` are the functions of Jepsen's test of Chronos; `submit` and `run` are taken for
//! `add-job` and `run-job`. A job is an id, or a map with `:id` or `:name`. A run that a read lists
//! may say when it ended (`:end`); without that it is not over. Called by [`super`] alone.

use super::whole_value;
use crate::checker::streams::jobs::{Action, Operation};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::Value;

/// An operation on jobs; `None` for one that says nothing.
pub(super) fn operation(told: &Told<'_>) -> Result<Option<Operation>, HistoryError> {
    let what = match told.function {
        "add-job" | "submit" => Action::Add(job(told, &told.asked)?),
        // A worker may be told only in the answer which job is next.
        "run-job" | "run" => match (told.asked, told.end) {
            (Edn::Nil, End::Ok(Edn::Nil | Edn::Bool(true)) | End::Fail | End::Info | End::Open) => {
                return Ok(None);
            }
            (Edn::Nil, End::Ok(run)) | (run, _) => Action::Run(job(told, &run)?),
        },
        "read" => Action::Read(match &told.end {
            End::Ok(Edn::Sequence(runs)) => {
                let is_over = |run: &&Edn<'_>| run.get("end") != Some(&Edn::Nil);
                runs.iter().filter(is_over).map(|run| job(told, run)).collect::<Result<_, _>>()?
            }
            End::Ok(Edn::Nil) => Vec::new(),
            End::Ok(other) => return Err(told.wrong("a list of runs, such as [1 2]", other)),
            _ => Vec::new(),
        }),
        _ => {
            let expected = "a function of jobs: add-job, run-job or read";
            return Err(told.wrong(expected, &told.asked));
        }
    };
    let Told { client, began, ended, .. } = *told;
    Ok(Some(Operation { client, began, ended, is_failed: told.end == End::Fail, what }))
}

/// The id of a job.
fn job(told: &Told<'_>, edn: &Edn<'_>) -> Result<Value, HistoryError> {
    if edn.get("interval").is_some() {
        return Err(told.wrong("a job that is done once, without :interval", edn));
    }
    match edn {
        Edn::Map(_) => match edn.get("id").or_else(|| edn.get("name")) {
            Some(id) => Ok(whole_value(id)),
            None => Err(told.wrong("a job with :id or :name", edn)),
        },
        Edn::Nil => Err(told.wrong("the id of a job", edn)),
        id => Ok(whole_value(id)),
    }
}
