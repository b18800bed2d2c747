//! Distinguishes the two meanings of `:f :run`. In a history of jobs it is an alias of `run-job`, and in
//! any other history it can only name a fault.

use super::client_event::{NEMESIS, Process, event_type};
use crate::history::HistoryError;
use crate::import::ModelName;
use crate::import::forms::{Event, Position};

/// The functions that only a history of jobs has.
const JOB_FUNCTIONS: [&str; 4] = ["add-job", "submit", "run-job", "run"];

/// Finds the `:run` events that describe faults, while the model of the file is still unknown.
pub(super) struct RunFilter {
    /// Whether `--model` or an earlier event has shown that this is a history of jobs.
    has_jobs: bool,
    /// The first `:run` that was skipped, although in a history of jobs it could be the run of a job.
    first_skipped: Option<Position>,
}

impl RunFilter {
    /// `model` is the value of `--model`.
    pub(super) fn new(model: Option<ModelName>) -> Self {
        RunFilter { has_jobs: model == Some(ModelName::Jobs), first_skipped: None }
    }

    /// Returns whether this is a `:run` of the nemesis, or a `:run` with the type `:info` before any job.
    /// In a history of jobs only an `:info` of the nemesis is skipped. Any other such `:run` is an error
    /// there, because the verdict may depend on it.
    pub(super) fn skips_as_fault(
        &mut self,
        position: Position,
        event: &Event<'_>,
    ) -> Result<bool, HistoryError> {
        let has_function = |name: &str| event.function.is_some_and(|f| f.is_named(name));
        if !JOB_FUNCTIONS.into_iter().any(has_function) {
            return Ok(false);
        }

        let is_run = has_function("run");
        let is_info = event_type(position, event)? == "info";
        let is_of_nemesis = Process::from_event(position, event)? == Process::Name(NEMESIS);
        if is_of_nemesis && is_info {
            return Ok(is_run);
        }

        let may_be_fault = is_run && (is_of_nemesis || (is_info && !self.has_jobs));
        if may_be_fault {
            self.first_skipped.get_or_insert(position);
        } else {
            self.has_jobs = true;
        }

        if self.has_jobs
            && let Some(skipped) = self.first_skipped
        {
            let what = "it is not known whether this :run is a fault or the run of a job";
            let help = "if it is the run of a job, give --model jobs and the :process of a client, \
                        and otherwise remove it";
            return Err(skipped.malformed(what.to_string()).with_help(help));
        }
        Ok(may_be_fault)
    }
}
