//! A batch is all the runs from one command. They share a directory, targets and a summary.
//!
//! For example, `splitbrain run` on a suite with three tests makes a batch with three runs. We open
//! each target once, and turn each plan into a job for the pool. A campaign decides which jobs run
//! when.

pub mod machine;
pub mod selection;
mod targets;

use std::sync::Arc;
use std::time::{Duration, Instant};

use splitbrain_history::Micros;
use splitbrain_history::seed::Seed;
use splitbrain_judge as judge;
use splitbrain_record::{
    Cause, Event, ExitCode, HostRecord, PartRecord, RunRecord, RunResult, SCHEMA_VERSION, Scenario,
    SuitePlan, SuiteRecord, TargetRecord,
};

pub use targets::{OpenTarget, Targets};

use splitbrain_results::directory::SuiteDirectory;
use splitbrain_testbed::clock::micros;

use crate::pool::job::Job;
use crate::pool::{Executor, Pool};
use crate::run::Listener;
use crate::run::prompt::Prompt;
use crate::run::setup;
use crate::suite::plan::PlannedRun;

/// Observes a batch's runs, for example to draw the progress bar.
pub trait Progress: Send + Sync {
    /// Names tests that may be planned later, so that the display can leave room for them.
    fn expect_names(&self, _names: &[String]) {}
    /// Tells the user something that can't wait for a result, such as how long the remaining runs will take.
    fn notice(&self, _sentence: &str) {}
    /// Announces the runs that were just planned.
    fn batch_begins(&self, _runs: &[PlannedRun]) {}
    /// Announces a run. `number` counts from one.
    fn run_begins(&self, _number: usize, _of: usize, _run: &PlannedRun, _target: &TargetRecord) {}
    /// Reports a run event. If the event is `None`, this only updates the time and the successful
    /// operation count.
    fn event(&self, _at: Micros, _event: Option<&Event>, _operations_ok: u64) {}
    /// Reports a judged run, and how long it took.
    fn run_ends(&self, _run: &RunRecord, _took: Micros) {}
    /// Reports a run that was left undecided by an overloaded machine, and will be repeated.
    fn run_deferred(&self, _run: &RunRecord) {}
}

/// Ignores all progress.
impl Progress for () {}

/// Where a batch came from, as recorded in the summary and in each `plan.yaml`.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The suite or search name.
    pub name: String,
    /// The suite file's SHA-256, if there is a file.
    pub suite_sha256: Option<String>,
    /// The seed used for planning.
    pub seed: Seed,
    /// The command line.
    pub command: String,
    /// The start time, in RFC 3339 format.
    pub started: String,
    /// The suite part selected by `run --part`, if any.
    pub part: Option<PartRecord>,
    /// The N of `run --repeat N`.
    pub repeat: Option<u32>,
    /// Whether the runs test the user's own settings, as in `run SUITE --set`.
    pub has_answer: bool,
    /// The names of all settings given with `--set`.
    pub given_settings: Vec<String>,
    /// The scenarios that ship with the store. Only set with `has_answer`.
    pub scenarios: Vec<Scenario>,
}

/// The context shared by all runs from one command.
#[derive(Clone)]
pub struct Batch<'a> {
    /// What executes the runs.
    pub executor: &'a dyn Executor,
    /// The targets for all plans that will be run.
    pub targets: Targets,
    /// The directory for the summary and the runs.
    pub directory: SuiteDirectory,
    /// Where the runs came from.
    pub origin: Origin,
    /// Whether to keep node data for runs that pass.
    pub keep_data: bool,
    /// Whether a failed test ends the command.
    pub fail_fast: bool,
    /// How many runs execute side by side, or `None` for as many as the machine has room for.
    pub jobs: Option<u32>,
    /// When the batch started.
    pub began: Instant,
}

impl Batch<'_> {
    /// Executes and judges an interactive run that takes its commands from `prompt`. `plan` has no
    /// faults.
    pub fn run_by_hand(
        &self,
        pool: &Pool,
        plan: PlannedRun,
        prompt: Prompt,
    ) -> anyhow::Result<RunRecord> {
        let job = Job { prompt: Some(prompt), ..self.job(plan, &self.directory) };
        let interrupt = pool.signals.interrupt.subscribe();

        pool.block_on(job.execute(pool.worker().clone(), interrupt))?
    }

    /// Returns a job that executes `plan` in a subdirectory of `parent`, named after the plan.
    pub fn job(&self, plan: PlannedRun, parent: &SuiteDirectory) -> Job {
        let OpenTarget { target, record } = self.targets.get(&plan).clone();
        let Origin { seed, started, command, .. } = &self.origin;
        let header = vec![
            format!("splitbrain {}, seed {seed}, {started}", crate::VERSION),
            format!("{} {}, binary {}", record.name, record.version, record.binary),
            format!("made by: {command}"),
            match plan.image() {
                Some(_) => {
                    "this run starts from the crash image beside it: splitbrain replay repeats it"
                        .to_string()
                }
                None => "this file is a suite: splitbrain run plan.yaml repeats it".to_string(),
            },
        ];
        let directory = parent.run(&plan.name());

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

    /// Returns the time since the batch started.
    pub fn elapsed(&self) -> Duration {
        self.executor.now().saturating_duration_since(self.began)
    }

    /// Returns whether the command must stop early.
    pub fn is_interrupted(&self) -> bool {
        self.executor.signals().is_interrupted()
    }

    /// With `fail_fast`, ends all other runs if this one has failed.
    pub fn stop_if_failed(&self, run: &RunRecord) {
        if self.fail_fast && run.result == RunResult::Fail {
            self.executor.signals().stop();
        }
    }

    /// Returns whether no other run may execute beside this one.
    pub fn must_run_alone(&self, run: &PlannedRun) -> bool {
        self.jobs == Some(1) || self.targets.must_run_alone(run)
    }

    /// Returns the record for a run whose job failed with an environment error.
    pub fn record_of_error(&self, plan: &PlannedRun, error: &anyhow::Error) -> RunRecord {
        let OpenTarget { target, record } = self.targets.get(plan);
        let setup = setup(plan, target, record.clone());
        judge::without_files(RunRecord::new(&setup), Cause::Setup, format!("{error:#}"))
    }

    /// Like [`Batch::save`], but for a command's final summary, which includes the process's exit
    /// code.
    pub fn conclude(&self, mut summary: SuiteRecord) -> anyhow::Result<SuiteRecord> {
        let signals = self.executor.signals();
        if signals.is_interrupted() {
            summary.plan.add_gap(Cause::Interrupted, signals.exit_code(ExitCode::Pass).meaning());
        }

        let mut summary = self.judge(summary);
        summary.exit_code = signals.exit_code(ExitCode::from_result(summary.result)) as u8;
        self.write(&summary)?;
        Ok(summary)
    }

    /// Writes a summary of the runs so far. It says that it is unfinished, and so cannot pass, in case
    /// we are killed or the disk fills up before the next one.
    pub fn save(&self, mut summary: SuiteRecord) -> anyhow::Result<SuiteRecord> {
        if !summary.is_unfinished() {
            summary.plan.add_gap(Cause::Interrupted, "the results are unfinished");
        }
        let summary = self.judge(summary);
        self.write(&summary)?;
        Ok(summary)
    }

    fn judge(&self, summary: SuiteRecord) -> SuiteRecord {
        let took = summary.took.max(micros(self.elapsed()));
        judge::conclude(SuiteRecord { took, ..summary })
    }

    /// Writes a summary. If the summary has a proven violation, we only log write errors, so that
    /// they don't hide it.
    pub fn write(&self, summary: &SuiteRecord) -> anyhow::Result<()> {
        match self.directory.write_summary(summary) {
            Err(error) if summary.result == RunResult::Fail => tracing::error!("{error:#}"),
            written => written?,
        }
        Ok(())
    }

    /// Returns a summary with `plan`'s finished `runs`. Its result is undecided until it's saved.
    pub fn summary(&self, mut plan: SuitePlan, runs: Vec<RunRecord>) -> SuiteRecord {
        let Origin { name, suite_sha256, seed, command, started, part, repeat, has_answer, .. } =
            self.origin.clone();
        plan.is_part |= part.as_ref().is_some_and(|part| part.of > 1);

        SuiteRecord {
            schema_version: SCHEMA_VERSION,
            suite: name,
            suite_sha256,
            seed: seed.to_string(),
            started,
            took: Micros(0),
            version: crate::VERSION.to_string(),
            command,
            directory: self.directory.path().display().to_string(),
            host: host(),
            plan,
            runs,
            discarded: Vec::new(),
            part,
            repeat,
            has_answer,
            given_settings: self.origin.given_settings.clone(),
            scenarios: self.origin.scenarios.clone(),
            database: None,
            result: RunResult::Undecided,
            exit_code: ExitCode::Undecided as u8,
            exit_reason: String::new(),
        }
    }
}

/// Returns a listener that forwards a run's events to `progress`.
pub(super) fn listener(progress: Arc<dyn Progress>) -> Listener {
    Box::new(move |at, event, ok| progress.event(at, event, ok))
}

fn host() -> HostRecord {
    let processors = std::thread::available_parallelism().map_or(0, |count| count.get() as u32);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    HostRecord { processors, kernel: format!("Linux {}", kernel.trim()) }
}
