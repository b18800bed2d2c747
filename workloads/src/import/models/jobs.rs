//! Imports job-scheduler histories: jobs are submitted, run by workers, and listed at the end.
//!
//! ```text
//! {:process 0, :type :ok,   :f :add-job, :value 7}
//! {:process 1, :type :info, :f :run-job, :value 7, :error :worker-died}
//! {:process 2, :type :ok,   :f :run-job, :value 7}
//! {:process 3, :type :ok,   :f :read,    :value [7]}
//! ```
//!
//! `add-job` and `read` come from Jepsen's Chronos test. `submit` and `run` are aliases of
//! `add-job` and `run-job`. A job is an ID, or a map with `:id` or `:name`. A listed run with `:end
//! nil` has not finished.

use super::value_or_nil;
use crate::checker::streams::jobs::{Action, Operation};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::Value;

/// Converts an operation; `None` if it carries no information.
pub(super) fn operation(raw: &RawOperation<'_>) -> Result<Option<Operation>, HistoryError> {
    let what = match raw.function {
        "add-job" | "submit" => Action::Add(job(raw, &raw.argument)?),
        // A worker may learn its job only from the response.
        "run-job" | "run" => match (raw.argument, raw.end) {
            (
                Edn::Nil,
                Completion::Ok(Edn::Nil | Edn::Bool(true))
                | Completion::Fail
                | Completion::Info
                | Completion::Open,
            ) => {
                return Ok(None);
            }
            (Edn::Nil, Completion::Ok(run)) | (run, _) => Action::Run(job(raw, &run)?),
        },
        "read" => Action::Read(match &raw.end {
            Completion::Ok(Edn::Sequence(runs)) => {
                let is_over = |run: &&Edn<'_>| run.get("end") != Some(&Edn::Nil);
                runs.iter().filter(is_over).map(|run| job(raw, run)).collect::<Result<_, _>>()?
            }
            Completion::Ok(Edn::Nil) => Vec::new(),
            Completion::Ok(other) => {
                return Err(raw.malformed("a list of runs, such as [1 2]", other));
            }
            _ => Vec::new(),
        }),
        _ => {
            let expected = "a function of jobs: add-job, run-job or read";
            return Err(raw.malformed(expected, &raw.argument));
        }
    };
    let RawOperation { client, began, ended, .. } = *raw;
    Ok(Some(Operation { client, began, ended, is_failed: raw.end == Completion::Fail, what }))
}

/// Returns a job's ID.
fn job(raw: &RawOperation<'_>, edn: &Edn<'_>) -> Result<Value, HistoryError> {
    if edn.get("interval").is_some() {
        return Err(raw.malformed("a job that is done once, without :interval", edn));
    }
    match edn {
        Edn::Map(_) => match edn.get("id").or_else(|| edn.get("name")) {
            Some(id) => Ok(value_or_nil(id)),
            None => Err(raw.malformed("a job with :id or :name", edn)),
        },
        Edn::Nil => Err(raw.malformed("the id of a job", edn)),
        id => Ok(value_or_nil(id)),
    }
}
