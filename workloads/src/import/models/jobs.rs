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
use crate::import::events::RawOperation;
use crate::operation::Value;

/// Converts an operation; `None` if it carries no information.
pub(super) fn operation(raw: &RawOperation<'_>) -> Result<Option<Operation>, HistoryError> {
    let action = match raw.function {
        "add-job" | "submit" => Action::Add(job(raw, &raw.argument)?),
        "run-job" | "run" => match job_of_run(raw) {
            Some(run) => Action::Run(job(raw, &run)?),
            None => return Ok(None),
        },
        "read" => Action::Read(finished_jobs(raw)?),
        _ => {
            let expected = "a function of jobs: add-job, run-job or read";
            return Err(raw.malformed(expected, &raw.argument));
        }
    };
    Ok(Some(raw.to_observation(action)))
}

/// Returns the job that a run names, if any. A worker may learn its job only from the response.
fn job_of_run<'t>(raw: &RawOperation<'t>) -> Option<Edn<'t>> {
    if raw.argument != Edn::Nil {
        return Some(raw.argument);
    }
    raw.answer().filter(|answer| !matches!(answer, Edn::Nil | Edn::Bool(true)))
}

/// Returns the job of each finished run that a read lists.
fn finished_jobs(raw: &RawOperation<'_>) -> Result<Vec<Value>, HistoryError> {
    match raw.answer() {
        None | Some(Edn::Nil) => Ok(Vec::new()),
        Some(Edn::Sequence(runs)) => {
            let finished = runs.iter().filter(|run| run.get("end") != Some(&Edn::Nil));
            finished.map(|run| job(raw, run)).collect()
        }
        Some(other) => Err(raw.malformed("a list of runs, such as [1 2]", &other)),
    }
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
