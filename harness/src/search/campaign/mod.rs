//! The one loop of all commands that choose their runs as they go: `explore`, sweeps, `shrink` and
//! `replay -n`.
//!
//! A [`Strategy`] proposes plans and interprets their results. The campaign runs them, as many at a time as
//! the machine allows, keeps the budget, and writes the log from which it can be resumed and merged.

pub mod log;
pub mod merge;
pub mod trial;

use std::collections::BTreeSet;
use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Cause, Event, EventRecord, FaultRecord, Phase, RunRecord, RunResult, SuitePlan, SuiteRecord,
};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_runner::run::batch::Batch;
use splitbrain_runner::run::evaluate::read_events;
use splitbrain_runner::run::pool::parallelism::Parallelism;
use splitbrain_runner::run::pool::{FinishedJob, Queue, TICK};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::host::log_tail;

use self::log::Log;
use self::trial::Trial;

/// Runs are cut short when the budget is exceeded by this part of it. Stopping them takes some more time.
const OVERTIME_DIVISOR: u32 = 20;

/// Chooses the runs of a campaign.
pub(super) trait Strategy {
    /// Returns the next run. `None` ends the campaign if no run is in progress, and else waits for those.
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal>;

    /// Completes the trial of a run before it is logged, and decides about its files.
    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files;

    /// Returns whether a run that the budget or a signal has cut short is logged too. Otherwise it is
    /// forgotten, and a resumed campaign proposes it again.
    fn logs_unfinished_runs(&self) -> bool {
        false
    }

    /// Reacts to the trial that was just logged.
    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next>;
}

/// What happens to the directory of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Files {
    Keep,
    Remove,
}

/// Whether a campaign goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Continue,
    /// The runs in progress are discarded.
    Stop,
}

/// A run that a strategy asks for.
#[derive(Clone, Debug)]
pub(super) struct Proposal {
    /// The plan. A name that was used before makes the run a repetition of that plan.
    pub plan: PlannedRun,
    /// The names of the choices that led to it.
    pub parts: Vec<String>,
}

/// A run in progress.
struct StartedRun {
    /// The name of its directory. For a repetition, it differs from the name of the plan.
    name: String,
    proposal: Proposal,
}

/// A run that has ended, and is not logged yet.
pub(super) struct FinishedRun {
    pub trial: Trial,
    pub plan: PlannedRun,
    pub record: RunRecord,
    pub events: Vec<EventRecord>,
    pub directory: RunDirectory,
}

impl FinishedRun {
    /// Returns the record of the fault with this label.
    pub(super) fn fault(&self, label: &str) -> Option<&FaultRecord> {
        let planned =
            self.plan.faults.iter().find(|fault| fault.label.as_deref() == Some(label))?;
        self.record.faults.iter().find(|fault| fault.id == planned.id)
    }

    /// Returns whether the last 16 MiB of one of a node's logs contain `text`.
    pub(super) fn has_logged(&self, node: NodeId, text: &str) -> bool {
        log_tail::contains(&self.directory.node(node), text)
    }
}

/// A campaign in progress.
pub struct Campaign<'a> {
    pub(super) batch: &'a Batch<'a>,
    pub(super) log: Log,
    /// The records of the runs whose files are kept.
    pub(super) records: Vec<RunRecord>,
    /// The parent of the runs' directories.
    pub(super) runs: SuiteDirectory,
    running: Vec<StartedRun>,
    parallelism: Parallelism,
    /// The duration of earlier sessions.
    earlier_seconds: f64,
    /// The number of their trials.
    earlier_trials: usize,
}

impl<'a> Campaign<'a> {
    /// Begins or resumes the campaign of `log` in the directory of `batch`.
    pub fn new(
        batch: &'a Batch<'a>,
        mut log: Log,
        parallelism: Parallelism,
    ) -> anyhow::Result<Self> {
        let directory = &batch.directory;
        log.header.set_programs(batch.targets.programs())?;
        log.header.command.get_or_insert_with(|| batch.origin.command.clone());
        log.write(directory.path())?;

        let has_summary = directory.summary().exists();
        let records = if has_summary { directory.read_summary()?.runs } else { Vec::new() };
        Ok(Campaign {
            batch,
            records,
            runs: directory.clone(),
            running: Vec::new(),
            parallelism,
            earlier_seconds: log.seconds(),
            earlier_trials: log.trials.len(),
            log,
        })
    }

    /// Runs the plans of `strategy` until it has no more, or `budget` has passed since the start of the
    /// command. The first run of a command may take as long as it needs.
    pub(super) fn run(
        &mut self,
        strategy: &mut dyn Strategy,
        budget: Duration,
    ) -> anyhow::Result<()> {
        let mut queue = self.batch.pool.queue();
        loop {
            while self.may_start(budget)
                && let Some(proposal) = strategy.propose(self)
            {
                self.start(&mut queue, proposal)?;
            }
            if self.running.is_empty() {
                return Ok(());
            }

            // After the budget no run starts. Those in progress get some overtime, and are then cut short,
            // unless no run has ended yet.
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

    /// Returns the time since the start of the command.
    pub(super) fn elapsed(&self) -> Duration {
        self.batch.began.elapsed()
    }

    /// Returns the duration of the campaign, including earlier sessions.
    pub(super) fn seconds(&self) -> f64 {
        self.earlier_seconds + self.elapsed().as_secs_f64()
    }

    /// Returns the names of the plans in progress.
    pub(super) fn running_plans(&self) -> BTreeSet<&str> {
        self.running.iter().map(|run| run.proposal.plan.name.as_str()).collect()
    }

    /// Returns the names of the parts of all plans in progress.
    pub(super) fn running_parts(&self) -> BTreeSet<&str> {
        self.running.iter().flat_map(|run| &run.proposal.parts).map(String::as_str).collect()
    }

    /// Returns the plans in progress.
    pub(super) fn running(&self) -> impl Iterator<Item = &Proposal> {
        self.running.iter().map(|run| &run.proposal)
    }

    /// Returns whether a run of this plan is in progress.
    pub(super) fn is_running(&self, plan: &str) -> bool {
        self.running.iter().any(|run| run.proposal.plan.name == plan)
    }

    /// Returns whether no run of this plan is in the log or in progress.
    pub(super) fn is_untried(&self, plan: &str) -> bool {
        self.log.runs_of(plan).next().is_none() && !self.is_running(plan)
    }

    /// Saves a summary that cannot pass, in case this process is killed.
    pub(super) fn save_unfinished(&self, mut plan: SuitePlan) -> anyhow::Result<SuiteRecord> {
        plan.add_gap(Cause::Interrupted, "the search has not finished");
        self.batch.save(self.summary(plan))
    }

    /// Saves the last summary, with the result of all runs for `plan`.
    pub(super) fn conclude(&self, plan: SuitePlan) -> anyhow::Result<SuiteRecord> {
        self.batch.conclude(self.summary(plan))
    }

    fn summary(&self, plan: SuitePlan) -> SuiteRecord {
        SuiteRecord {
            discarded: self.log.discarded(&self.records),
            took: Micros((self.seconds() * 1e6) as u64),
            ..self.batch.summary(plan, self.records.clone())
        }
    }

    /// Returns whether a run has ended in this session.
    pub(super) fn has_results(&self) -> bool {
        self.log.trials.len() > self.earlier_trials
    }

    fn may_start(&mut self, budget: Duration) -> bool {
        let is_first = self.running.is_empty() && !self.has_results();
        (is_first || self.elapsed() < budget)
            && !self.batch.pool.signals.is_interrupted()
            && self.parallelism.allows_another(self.running.len())
    }

    fn start(&mut self, queue: &mut Queue<'_>, proposal: Proposal) -> anyhow::Result<()> {
        let name = self.unused_name(&proposal.plan.name);

        let plan = PlannedRun { name: name.clone(), ..proposal.plan.clone() };
        queue.start(self.batch.job(plan, &self.runs));
        self.running.push(StartedRun { name, proposal });
        Ok(())
    }

    fn unused_name(&self, plan: &str) -> String {
        let is_used = |name: &String| {
            self.log.runs_of(plan).any(|trial| trial.name == *name)
                || self.running.iter().any(|run| run.name == *name)
        };

        let repetitions = (1..).map(|number| format!("{plan}-again-{number}"));
        let mut names = std::iter::once(plan.to_string()).chain(repetitions);
        names.find(|name| !is_used(name)).expect("the names never end")
    }

    /// Handles a run that has ended: lets the strategy assess it, appends it to the log as a [`Trial`], and
    /// returns whether the strategy wants to go on.
    fn finish(
        &mut self,
        job: FinishedJob,
        is_cut_short: bool,
        strategy: &mut dyn Strategy,
    ) -> anyhow::Result<Next> {
        let index = self.running.iter().position(|run| run.name == job.plan.name);
        let index = index.expect("the campaign has started this job");
        let proposal = self.running.remove(index).proposal;
        let record = job.record?;

        // Even an unfinished run can prove a violation or a crash.
        let is_cut_short =
            is_cut_short && !matches!(record.result, RunResult::Pass | RunResult::Fail);
        if is_cut_short && !strategy.logs_unfinished_runs() {
            job.directory.remove()?;
            return Ok(Next::Continue);
        }

        // A run that could not begin has no events.
        let events = read_events(&job.directory.events()).unwrap_or_default();
        self.parallelism.learn(&record);

        let trial = Trial {
            parts: proposal.parts,
            seconds: self.seconds(),
            took: job.took,
            is_cut_short,
            audit: audit_length(&events).unwrap_or_default(),
            ..Trial::from_record(&record, proposal.plan.name)
        };
        let mut run =
            FinishedRun { trial, plan: job.plan, record, events, directory: job.directory };

        match strategy.assess(&self.log, &mut run) {
            Files::Keep => self.records.push(run.record),
            Files::Remove => run.directory.remove()?,
        }

        self.log.append(self.batch.directory.path(), run.trial.clone())?;
        strategy.observe(self, &run.trial)
    }
}

fn audit_length(events: &[EventRecord]) -> Option<Micros> {
    let began = events.iter().find(|record| record.event == Event::Phase(Phase::Quiesce))?;
    Some(events.last()?.us.saturating_sub(began.us))
}
