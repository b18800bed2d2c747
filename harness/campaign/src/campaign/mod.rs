//! The one loop that executes runs, for a suite as well as for `explore`, `shrink` and `replay`.
//!
//! A `Strategy` proposes plans and interprets their results. The campaign runs as many plans at
//! once as the machine allows, enforces the time budget, and writes a log so that it can be resumed
//! or merged.
//!
//! For example, with room for two clusters, we ask the strategy for two plans and start both. When
//! one run ends, the strategy assesses it, we append it to the log, and we ask for another plan.
//! With a 20-minute budget, no run starts after 20 minutes, and any run still going at 21 minutes
//! is cut short.

pub(crate) mod identity;
pub mod log;
pub mod merge;
pub mod request;
pub mod trial;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Cause, Event, EventRecord, FaultRecord, Phase, RunRecord, RunResult, SuitePlan, SuiteRecord,
};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_runner::batch::Batch;
use splitbrain_runner::evaluate::read_events;
use splitbrain_runner::pool::job::Job;
use splitbrain_runner::pool::{FinishedJob, TICK};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::host::log_tail;

use self::identity::Identity;
use self::log::Log;
use self::trial::Trial;

/// We cut runs short once the budget is exceeded by 1/20. Stopping them takes a little longer
/// still.
const OVERTIME_DIVISOR: u32 = 20;

/// Chooses a campaign's runs.
pub(crate) trait Strategy {
    /// Lets the strategy catch up with the results so far, before we ask it for runs.
    fn advance(&mut self, _campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    /// Returns the next run. On `None`, the campaign waits for any runs in progress, or ends if
    /// there are none.
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal>;

    /// Lets the strategy follow a job that is about to start, or give it another name and directory.
    fn starting(&mut self, _job: &mut Job) {}

    /// Takes a finished run that is only one step of a test, such as a crash image in a suite.
    /// Returns any other run, which we then log.
    fn absorb(&mut self, run: FinishedRun) -> anyhow::Result<Option<FinishedRun>> {
        Ok(Some(run))
    }

    /// Fills in a finished run's trial before we log it, and decides whether to keep the run's
    /// files.
    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files;

    /// Returns whether to log runs that were cut short by the budget or a signal. If not, we forget
    /// them, and a resumed campaign proposes them again.
    fn logs_unfinished_runs(&self, _batch: &Batch<'_>) -> bool {
        false
    }

    /// Returns whether a repetition takes the place of its plan's earlier run. If not, it gets a
    /// new name.
    fn replaces_runs(&self) -> bool {
        false
    }

    /// Reacts to the trial that was just logged.
    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next>;
}

/// What to do with a run's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    Keep,
    Remove,
}

/// Whether a campaign continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Continue,
    /// Stop now, and discard the runs in progress.
    Stop,
}

/// A run that a strategy asks for.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    /// The plan to run. Reusing a plan name makes this run a repetition of that plan.
    pub plan: PlannedRun,
    /// The choices that led to the plan, by name.
    pub parts: Vec<String>,
}

/// A run in progress.
struct StartedRun {
    /// The run's directory name. For a repetition, this differs from the plan name.
    name: String,
    directory: PathBuf,
    proposal: Proposal,
}

/// A run that has ended but is not logged yet.
pub(crate) struct FinishedRun {
    pub trial: Trial,
    pub plan: PlannedRun,
    pub record: RunRecord,
    pub events: Vec<EventRecord>,
    pub directory: RunDirectory,
}

impl FinishedRun {
    /// Returns the record for the fault with this label.
    pub(crate) fn fault(&self, label: &str) -> Option<&FaultRecord> {
        let planned =
            self.plan.faults.iter().find(|fault| fault.label.as_deref() == Some(label))?;
        self.record.faults.iter().find(|fault| fault.id == planned.id)
    }

    /// Returns whether any of a node's logs contains `text` in its last 16 MiB.
    pub(crate) fn has_logged(&self, node: NodeId, text: &str) -> bool {
        log_tail::contains(&self.directory.node(node), text)
    }
}

/// A campaign in progress.
pub struct Campaign<'a> {
    /// The directory and the targets.
    pub batch: Batch<'a>,
    pub(crate) log: Log,
    /// The records for the runs whose files we kept.
    pub records: Vec<RunRecord>,
    /// The directory that contains the run directories.
    pub(crate) runs: SuiteDirectory,
    running: Vec<StartedRun>,
    /// How long earlier sessions took.
    earlier_seconds: f64,
    /// How many trials earlier sessions logged.
    earlier_trials: usize,
}

impl<'a> Campaign<'a> {
    /// Starts or resumes the campaign that `log` describes, in the batch's directory.
    pub fn new(batch: Batch<'a>, mut log: Log) -> anyhow::Result<Self> {
        let directory = batch.directory.clone();
        log.header.add_programs(Identity::from_targets(&batch.targets))?;
        log.header.command.get_or_insert_with(|| batch.origin.command.clone());
        log.write(directory.path())?;

        let has_summary = directory.summary().exists();
        let records = if has_summary { directory.read_summary()?.runs } else { Vec::new() };
        Ok(Campaign {
            batch,
            records,
            runs: directory,
            running: Vec::new(),
            earlier_seconds: log.seconds(),
            earlier_trials: log.trials.len(),
            log,
        })
    }

    /// Runs the strategy's plans until it has no more, or until the command has been running for
    /// `budget`. The command's first run may take as long as it needs.
    pub(crate) fn run(
        &mut self,
        strategy: &mut dyn Strategy,
        budget: Duration,
    ) -> anyhow::Result<()> {
        let mut queue = self.batch.pool.queue(self.batch.jobs);
        loop {
            strategy.advance(self)?;
            while self.may_start(budget)
                && let Some(worker) = queue.worker()
                && let Some(proposal) = strategy.propose(self)
            {
                queue.start(self.job(proposal, strategy), worker);
            }
            if self.running.is_empty() {
                return Ok(());
            }

            // No run starts once the budget is spent. Runs in progress get some overtime and are
            // then cut short, unless no run has finished yet.
            let deadline = budget.saturating_add(budget / OVERTIME_DIVISOR);
            if self.has_results() && self.elapsed() >= deadline {
                queue.stop();
            }

            let Some(job) = queue.wait(TICK)? else { continue };
            if self.finish(job, queue.is_stopped(), strategy)? == Next::Stop {
                self.running.clear();
                return queue.cancel();
            }
        }
    }

    /// Returns the time since the command started.
    pub(crate) fn elapsed(&self) -> Duration {
        self.batch.began.elapsed()
    }

    /// Returns the campaign's total duration, including earlier sessions.
    pub(crate) fn seconds(&self) -> f64 {
        self.earlier_seconds + self.elapsed().as_secs_f64()
    }

    /// Returns how long the latest run took besides its load, to start its cluster and to audit it.
    pub(crate) fn overhead(&self) -> Option<Duration> {
        let trial = self.log.trials.iter().rfind(|trial| trial.audit > Micros(0))?;
        let run = self.records.iter().find(|run| run.name == trial.name)?;
        Some(Duration::from_micros(trial.took.saturating_sub(run.load).0))
    }

    /// Removes these plans' runs from the log and the records, so that they count as untried.
    pub(crate) fn forget(&mut self, plans: &[String]) -> anyhow::Result<()> {
        let earlier = &self.log.trials[..self.earlier_trials];
        self.earlier_trials -= earlier.iter().filter(|trial| plans.contains(&trial.plan)).count();
        self.log.trials.retain(|trial| !plans.contains(&trial.plan));
        self.records.retain(|run| !plans.contains(&run.name));
        self.log.write(self.batch.directory.path())
    }

    /// Returns the plans in progress, by name.
    pub(crate) fn running_plans(&self) -> BTreeSet<&str> {
        self.running.iter().map(|run| run.proposal.plan.name.as_str()).collect()
    }

    /// Returns the plans in progress.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Proposal> {
        self.running.iter().map(|run| &run.proposal)
    }

    /// Returns whether this plan is currently running.
    pub(crate) fn is_running(&self, plan: &str) -> bool {
        self.running.iter().any(|run| run.proposal.plan.name == plan)
    }

    /// Returns whether this plan is neither in the log nor currently running.
    pub(crate) fn is_untried(&self, plan: &str) -> bool {
        self.log.runs_of(plan).next().is_none() && !self.is_running(plan)
    }

    /// Saves a summary that cannot pass, in case this process is killed.
    pub(crate) fn save_unfinished(&self, mut plan: SuitePlan) -> anyhow::Result<SuiteRecord> {
        plan.add_gap(Cause::Interrupted, "the search has not finished");
        self.batch.save(self.summary(plan))
    }

    /// Saves the final summary, judging all runs against `plan`.
    pub(crate) fn conclude(&self, plan: SuitePlan) -> anyhow::Result<SuiteRecord> {
        self.batch.conclude(self.summary(plan))
    }

    pub(crate) fn summary(&self, plan: SuitePlan) -> SuiteRecord {
        SuiteRecord {
            discarded: self.log.discarded(&self.records),
            took: Micros((self.seconds() * 1e6) as u64),
            ..self.batch.summary(plan, self.records.clone())
        }
    }

    /// Returns whether a run has ended in this session.
    pub(crate) fn has_results(&self) -> bool {
        self.log.trials.len() > self.earlier_trials
    }

    fn may_start(&self, budget: Duration) -> bool {
        let is_first = self.running.is_empty() && !self.has_results();
        (is_first || self.elapsed() < budget) && !self.batch.pool.signals.is_interrupted()
    }

    /// Counts a proposal as running, and returns its job.
    fn job(&mut self, proposal: Proposal, strategy: &mut dyn Strategy) -> Job {
        let plan = &proposal.plan;
        let name =
            if strategy.replaces_runs() { plan.name.clone() } else { self.unused_name(&plan.name) };

        let mut job = self.batch.job(PlannedRun { name: name.clone(), ..plan.clone() }, &self.runs);
        strategy.starting(&mut job);
        let directory = job.directory.path().to_path_buf();
        self.running.push(StartedRun { name, directory, proposal });
        job
    }

    fn unused_name(&self, plan: &str) -> String {
        let is_used = |name: &String| {
            self.log.runs_of(plan).any(|trial| trial.name == *name)
                || self.running.iter().any(|run| run.name == *name)
        };

        let repetitions = (1..).map(|number| repetition_name(plan, number));
        let mut names = std::iter::once(plan.to_string()).chain(repetitions);
        names.find(|name| !is_used(name)).expect("the names never end")
    }

    /// Handles a finished run. We let the strategy assess it, append it to the log as a [`Trial`],
    /// and return whether the strategy wants to continue.
    fn finish(
        &mut self,
        job: FinishedJob,
        is_cut_short: bool,
        strategy: &mut dyn Strategy,
    ) -> anyhow::Result<Next> {
        let index = self.running.iter().position(|run| run.directory == job.directory.path());
        let index = index.expect("the campaign has started this job");
        let proposal = self.running.remove(index).proposal;
        let record = match job.record {
            // An environment error must not hide a violation from an earlier run.
            Err(error) if self.records.iter().any(|run| run.result == RunResult::Fail) => {
                self.batch.record_of_error(&job.plan, &error)
            }
            record => record?,
        };

        // An unfinished repetition may show only a part of its plan's failure, which would look like
        // a new one.
        let has_failed = |run: &Trial| run.result == RunResult::Fail;
        let is_redundant = is_cut_short && self.log.runs_of(&proposal.plan.name).any(has_failed);

        // Even an unfinished run can prove a violation or a crash.
        let is_cut_short =
            is_cut_short && !matches!(record.result, RunResult::Pass | RunResult::Fail);
        if is_redundant || (is_cut_short && !strategy.logs_unfinished_runs(&self.batch)) {
            job.directory.remove()?;
            return Ok(Next::Continue);
        }

        // A run that failed to start has no events.
        let events = read_events(&job.directory.events()).unwrap_or_default();

        let workloads = std::iter::once(&job.plan.workload).chain(&job.plan.alongside);
        let trial = Trial {
            parts: proposal.parts,
            workloads: workloads.map(|workload| workload.name().to_string()).collect(),
            seconds: self.seconds(),
            took: job.took,
            is_cut_short,
            audit: audit_length(&events).unwrap_or_default(),
            ..Trial::from_record(&record, proposal.plan.name)
        };
        let run = FinishedRun { trial, plan: job.plan, record, events, directory: job.directory };
        let Some(mut run) = strategy.absorb(run)? else { return Ok(Next::Continue) };

        self.records.retain(|earlier| earlier.name != run.record.name);
        match strategy.assess(&self.log, &mut run) {
            Files::Keep => self.records.push(run.record),
            Files::Remove => run.directory.remove()?,
        }

        self.append(run.trial.clone())?;
        strategy.observe(self, &run.trial)
    }

    /// Adds the result of a test whose runs the strategy has absorbed.
    pub(crate) fn add_result(&mut self, record: RunRecord, took: Micros) -> anyhow::Result<()> {
        let trial = Trial::from_record(&record, record.name.clone());
        self.records.push(record);
        self.append(Trial { seconds: self.seconds(), took, ..trial })
    }

    fn append(&mut self, trial: Trial) -> anyhow::Result<()> {
        let logged = self.log.append(self.batch.directory.path(), trial);
        // A full disk must not hide a violation.
        let has_failure = self.records.iter().any(|run| run.result == RunResult::Fail);
        if has_failure { Ok(()) } else { logged }
    }
}

/// Names a plan's repetition. `number` counts from one.
pub(crate) fn repetition_name(plan: &str, number: usize) -> String {
    format!("{plan}-again-{number}")
}

fn audit_length(events: &[EventRecord]) -> Option<Micros> {
    let began = events.iter().find(|record| record.event == Event::Phase(Phase::Quiesce))?;
    Some(events.last()?.us.saturating_sub(began.us))
}
