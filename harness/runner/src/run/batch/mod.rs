//! A batch is the set of runs of one command: they share a directory, targets and a summary.

pub(crate) mod hosts;
mod in_order;
pub mod machine;
pub mod merge;
pub mod selection;
mod targets;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use splitbrain_history::Micros;
use splitbrain_history::seed::Seed;
use splitbrain_judge::{self as judge, ExitCode};
use splitbrain_record::{
    Event, HostRecord, PartRecord, RunRecord, RunResult, SCHEMA_VERSION, Scenario, SuiteRecord,
    TargetRecord,
};

pub use targets::{OpenTarget, Targets};

use splitbrain_testbed::clock::micros;
use splitbrain_testbed::results::directory::SuiteDirectory;

use self::in_order::InOrder;
use super::by_hand::Prompt;
use super::pool::job::Job;
use super::pool::{FinishedJob, Pool};
use super::recording::Listener;
use super::setup;
use crate::suite::plan::PlannedRun;

/// An observer of the runs of a batch, such as the progress bar.
pub trait Progress: Send + Sync {
    /// Announces all runs of the batch.
    fn batch_begins(&self, _runs: &[PlannedRun]) {}
    /// Announces a run. `number` counts from one.
    fn run_begins(&self, _number: usize, _of: usize, _run: &PlannedRun, _target: &TargetRecord) {}
    /// Reports an event of the run, or with `None` only the time and the successful operations.
    fn event(&self, _at: Micros, _event: Option<&Event>, _operations_ok: u64) {}
    /// Reports a judged run.
    fn run_ends(&self, _run: &RunRecord) {}
}

/// Ignores all progress.
impl Progress for () {}

/// The provenance of a batch, as recorded in the summary and in each `plan.yaml`.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The name of the suite or search.
    pub name: String,
    /// The SHA-256 of the suite file, if there is one.
    pub suite_sha256: Option<String>,
    /// The seed of the plans.
    pub seed: Seed,
    /// The command line.
    pub command: String,
    /// The start time, RFC 3339.
    pub started: String,
    /// The part of the suite, with `run --part`.
    pub part: Option<PartRecord>,
    /// The N of `run --repeat N`.
    pub repeat: Option<u32>,
    /// Whether the runs test the user's own settings, as in `run SUITE --set`.
    pub has_answer: bool,
    /// The names of the settings that `--set` gave.
    pub given_settings: Vec<String>,
    /// The shipped scenarios of the store, if the report has an answer.
    pub scenarios: Vec<Scenario>,
}

/// The context that the runs of one command share.
pub struct Batch<'a> {
    /// The pool that executes the runs.
    pub pool: &'a Pool,
    /// The targets of all plans that will be run.
    pub targets: Targets,
    /// The directory for the summary and the runs.
    pub directory: SuiteDirectory,
    /// The provenance of the runs.
    pub origin: Origin,
    /// Whether to keep the nodes' data of runs that pass.
    pub keep_data: bool,
    /// The start of the batch.
    pub began: Instant,
}

impl Batch<'_> {
    /// Executes and judges a run of `plan`, which has no faults, with the commands of `prompt`.
    pub fn run_by_hand(&self, plan: PlannedRun, prompt: Prompt) -> anyhow::Result<RunRecord> {
        let job = Job { prompt: Some(prompt), ..self.job(plan, &self.directory) };
        let interrupt = self.pool.signals.interrupt.subscribe();

        self.pool.block_on(job.execute(self.pool.worker().clone(), interrupt))?
    }

    /// Returns a job that executes `plan` in a subdirectory of `parent` that is named after it.
    pub fn job(&self, plan: PlannedRun, parent: &SuiteDirectory) -> Job {
        let OpenTarget { target, record } = self.targets.get(&plan).clone();
        let Origin { seed, started, command, .. } = &self.origin;
        let header = vec![
            format!("splitbrain {}, seed {seed}, {started}", crate::VERSION),
            format!("{} {}, binary {}", record.name, record.version, record.binary),
            format!("made by: {command}"),
            "this file is a suite: splitbrain run plan.yaml repeats it".to_string(),
        ];
        let directory = parent.run(&plan.name);

        Job {
            plan,
            target,
            target_record: record,
            directory,
            header,
            listener: listener(Arc::new(())),
            keep_data: self.keep_data,
            prompt: None,
        }
    }

    /// Executes each plan once and returns the summary, with the runs in the order of `plans`.
    ///
    /// The summary is rewritten after each run, so that a killed harness loses only the current one.
    pub fn run(
        &self,
        plans: &[PlannedRun],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<SuiteRecord> {
        self.run_after(Vec::new(), plans, progress)
    }

    /// Executes `plans`, and saves the summary after each run. The summary begins with the `earlier` runs
    /// of this batch, if `plans` repeat some of those with other settings. None of the earlier runs may be
    /// a canary; only `--set` causes such repetitions, and it turns canaries into ordinary runs.
    pub fn run_after(
        &self,
        earlier: Vec<RunRecord>,
        plans: &[PlannedRun],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<SuiteRecord> {
        progress.batch_begins(plans);
        let progress = InOrder::new(progress);
        let first_index = earlier.len();
        let planned = earlier.len() + plans.len();
        self.save(earlier.clone(), planned)?;

        let mut waiting = (1..).zip(plans);
        let mut next_job = || {
            let (number, plan) = waiting.next()?;
            Some(self.announce_job(plan, number, plans.len(), &progress))
        };

        // Jobs end in any order, so the records are keyed by their position in the summary.
        let mut records: BTreeMap<usize, RunRecord> = earlier.into_iter().enumerate().collect();
        let mut queue = self.pool.queue();
        while let Some(FinishedJob { index, plan, record, .. }) = queue.next(&mut next_job)? {
            let record = match record {
                Ok(record) => record,
                // An error of the environment must not hide a violation in an earlier run.
                Err(error) if records.values().any(|run| run.result == RunResult::Fail) => {
                    self.record_of_error(&plan, &error)
                }
                Err(error) => return Err(error),
            };

            let ended = record.clone();
            progress.update(index, move |shown| shown.run_ends(&ended));
            progress.finish(index);
            records.insert(first_index + index, record);
            self.save(records.values().cloned().collect(), planned)?;
        }
        self.conclude(records.into_values().collect(), planned)
    }

    /// Tells `progress` that run `number` of `total` begins, and returns a job that reports to it.
    fn announce_job(
        &self,
        plan: &PlannedRun,
        number: usize,
        total: usize,
        progress: &Arc<InOrder>,
    ) -> Job {
        let job = self.job(plan.clone(), &self.directory);
        let plan = plan.clone();
        let target = job.target_record.clone();
        progress.update(number - 1, move |shown| shown.run_begins(number, total, &plan, &target));

        let progress = progress.clone();
        let listener: Listener = Box::new(move |at, event, ok| {
            let event = event.cloned();
            progress.update(number - 1, move |shown| shown.event(at, event.as_ref(), ok));
        });
        Job { listener, ..job }
    }

    /// Returns the record of a run whose job ended with an error of the environment.
    fn record_of_error(&self, plan: &PlannedRun, error: &anyhow::Error) -> RunRecord {
        let OpenTarget { target, record } = self.targets.get(plan);
        let setup = setup(plan, target, record.clone());
        judge::without_files(&setup, format!("{error:#}"))
    }

    /// Like [`Batch::save`], for the last summary of a command.
    pub fn conclude(&self, runs: Vec<RunRecord>, planned: usize) -> anyhow::Result<SuiteRecord> {
        let mut summary = self.save(runs, planned)?;

        // The last line of the report must show the code with which the process exits.
        let code = self.pool.signals.exit_code(ExitCode::from_result(summary.result));
        if code as u8 != summary.exit_code {
            summary.exit_code = code as u8;
            summary.exit_reason = judge::exit_reason(code, &summary.runs, planned);
            self.directory.write_summary(&summary)?;
        }
        Ok(summary)
    }

    /// Summarizes the finished `runs` out of `planned`, and writes the summary.
    pub fn save(&self, runs: Vec<RunRecord>, planned: usize) -> anyhow::Result<SuiteRecord> {
        let summary = self.summarize(runs, planned);
        self.write(&summary)?;
        Ok(summary)
    }

    /// Writes a summary. An error is only logged if it would hide a proven violation.
    pub fn write(&self, summary: &SuiteRecord) -> anyhow::Result<()> {
        match self.directory.write_summary(summary) {
            Err(error) if summary.result == RunResult::Fail => tracing::error!("{error:#}"),
            written => written?,
        }
        Ok(())
    }

    /// Returns the summary of the finished `runs` out of `planned`.
    pub fn summarize(&self, runs: Vec<RunRecord>, planned: usize) -> SuiteRecord {
        let Origin { name, suite_sha256, seed, command, started, part, repeat, has_answer, .. } =
            self.origin.clone();
        let mut runs = judge::with_controls(runs);
        let is_incomplete = runs.len() < planned;
        if runs.len() == planned && part.is_none() {
            runs = judge::with_required_assertions(runs);
        }

        // An empty part has nothing left to do. `merge` checks that the parts together ran the whole suite.
        let is_empty_part = part.is_some() && planned == 0;
        let mut result = if is_empty_part {
            RunResult::Pass
        } else {
            judge::worst(runs.iter().map(|run| run.result))
        };
        if is_incomplete {
            // Missing runs prevent a pass, but do not mask a failure.
            result = result.max(RunResult::Undecided);
        }

        let code = ExitCode::from_result(result);
        let mut exit_reason = judge::exit_reason(code, &runs, planned);
        if let Some(PartRecord { number, of, .. }) = &part {
            exit_reason = if is_empty_part {
                format!(
                    "part {number}/{of} is empty: the other parts have all of the suite's tests"
                )
            } else {
                format!("{exit_reason}; this is only part {number}/{of} of the suite")
            };
        }

        SuiteRecord {
            schema_version: SCHEMA_VERSION,
            suite: name,
            suite_sha256,
            seed: seed.to_string(),
            started,
            took: micros(self.began.elapsed()),
            version: crate::VERSION.to_string(),
            command,
            directory: self.directory.path().display().to_string(),
            host: host(),
            planned: if is_incomplete { u32::try_from(planned).ok() } else { None },
            runs,
            part,
            repeat,
            has_answer,
            given_settings: self.origin.given_settings.clone(),
            scenarios: self.origin.scenarios.clone(),
            database: None,
            result,
            exit_code: code as u8,
            exit_reason,
        }
    }
}

/// Returns a listener that forwards the events of a run to `progress`.
pub(super) fn listener(progress: Arc<dyn Progress>) -> Listener {
    Box::new(move |at, event, ok| progress.event(at, event, ok))
}

fn host() -> HostRecord {
    let processors = std::thread::available_parallelism().map_or(0, |count| count.get() as u32);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    HostRecord { processors, kernel: format!("Linux {}", kernel.trim()) }
}
