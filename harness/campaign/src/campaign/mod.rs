//! The one loop that executes runs, for a suite as well as for `explore`, `shrink` and `replay`.
//!
//! A `Strategy` proposes plans and interprets their results. The campaign runs as many plans at
//! once as the machine allows, enforces the time budget, and writes a log so that it can be resumed
//! or merged.
//!
//! For example, with room for two clusters, we ask the strategy for two plans and start both. When
//! one run ends, the strategy assesses it, we append it to the log, and we ask for another plan.
//! In a search of 20 minutes, no run starts after 20 minutes, and any run still going at 21 minutes
//! is cut short.
//!
//! The log only grows. A strategy can ask for another attempt at a run, but not if that run has
//! proven a failure.

pub(crate) mod identity;
pub mod log;
pub mod merge;
pub mod request;
pub(crate) mod resume;
pub mod trial;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge as judge;
use splitbrain_record::{
    Event, EventRecord, FaultRecord, Phase, Rerun, RunId, RunRecord, RunResult, SuitePlan,
    SuiteRecord,
};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_runner::batch::Batch;
use splitbrain_runner::evaluate::read_events;
use splitbrain_runner::pool::job::Job;
use splitbrain_runner::pool::{FinishedJob, TICK};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::host::log_tail;

use self::log::Log;
use self::trial::Trial;
use crate::replay::old_build;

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

    /// Lets the strategy follow a job that is about to start.
    fn starting(&mut self, _job: &mut Job) {}

    /// Fills in a finished run's trial before we log it, and decides whether to keep the run's
    /// files.
    fn assess(&mut self, campaign: &Campaign<'_>, run: &mut FinishedRun) -> Files;

    /// Returns whether to log runs that were cut short by the budget or a signal. If not, we only
    /// log those that prove a failure, and a resumed campaign proposes the others again.
    fn logs_unfinished_runs(&self, _batch: &Batch<'_>) -> bool {
        false
    }

    /// Reacts to the trial that was just logged.
    fn observe(&mut self, campaign: &mut Campaign<'_>, trial: &Trial) -> anyhow::Result<Next>;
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
    /// Stop now. A run in progress only counts if it has proven a failure.
    Stop,
}

/// A run that a strategy asks for.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    /// The plan to run. If the log has a run with its name, this is another attempt.
    pub plan: PlannedRun,
    /// The choices that led to the plan, by name.
    pub parts: Vec<String>,
}

/// A run in progress.
struct StartedRun {
    name: String,
    /// The name of the first run with this plan.
    plan: String,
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

/// Why the runs in progress are ending early.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The budget has run out, or a signal has arrived.
    CutShort,
    /// The strategy has its answer.
    Cancelled,
}

/// A campaign in progress.
pub struct Campaign<'a> {
    /// The directory and the targets.
    pub batch: Batch<'a>,
    pub(crate) log: Log,
    /// The records for the runs whose files we kept, apart from attempts that were set aside.
    pub records: Vec<RunRecord>,
    /// What the command must show so far.
    pub(crate) goals: SuitePlan,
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
        log.header.add_stores(resume::stores(&batch.targets))?;
        log.header.command.get_or_insert_with(|| batch.origin.command.clone());
        let records = resume::take_over(&directory, &mut log)?;
        log.write(directory.path())?;

        Ok(Campaign {
            batch,
            records,
            goals: SuitePlan::default(),
            runs: directory,
            running: Vec::new(),
            earlier_seconds: log.seconds(),
            earlier_trials: log.trials.len(),
            log,
        })
    }

    /// Runs the strategy's plans until it has no more, or until the command has been running for
    /// `limit`. The command's first run may take as long as it needs.
    pub(crate) fn run(
        &mut self,
        strategy: &mut dyn Strategy,
        limit: Duration,
    ) -> anyhow::Result<()> {
        let mut queue = self.batch.executor.queue(self.batch.jobs);
        let mut next = Next::Continue;
        loop {
            strategy.advance(self)?;
            while next == Next::Continue
                && self.may_start(limit)
                && queue.has_room()
                && let Some(proposal) = strategy.propose(self)
            {
                let mut job = self.job(proposal)?;
                strategy.starting(&mut job);
                queue.start(job);
            }
            if self.running.is_empty() {
                return Ok(());
            }

            // No run starts once the time is up. Runs in progress get some overtime and are then cut
            // short, unless no run has finished yet.
            let deadline = limit.saturating_add(limit / OVERTIME_DIVISOR);
            if next == Next::Stop || (self.has_results() && self.elapsed() >= deadline) {
                queue.stop();
            }

            let Some(job) = queue.wait(TICK)? else { continue };
            let ending = match next {
                Next::Stop => Some(Ending::Cancelled),
                Next::Continue => queue.is_stopped().then_some(Ending::CutShort),
            };
            if self.finish(job, ending, strategy)? == Next::Stop {
                next = Next::Stop;
            }
        }
    }

    /// Returns the time since the command started.
    pub(crate) fn elapsed(&self) -> Duration {
        self.batch.elapsed()
    }

    /// Returns the campaign's total duration, including earlier sessions.
    pub(crate) fn seconds(&self) -> f64 {
        self.earlier_seconds + self.elapsed().as_secs_f64()
    }

    /// Returns how long the latest test took besides its load, to start its cluster and to audit it.
    pub(crate) fn overhead(&self) -> Option<Duration> {
        let is_complete = |trial: &&Trial| trial.audit > Micros(0) && !trial.id.is_for_images();
        let mut trials = self.log.trials.iter().rev().filter(is_complete);
        trials.find_map(|trial| {
            let run = self.records.iter().find(|run| trial.has_record(run))?;
            Some(Duration::from_micros(trial.took.saturating_sub(run.load).0))
        })
    }

    /// Returns how many runs we expect to execute side by side.
    pub(crate) fn clusters(&self) -> usize {
        self.batch
            .jobs
            .map_or_else(|| self.batch.executor.expected_parallelism(), |jobs| jobs as usize)
    }

    /// Returns the record for the run with this name, unless its last attempt was set aside.
    pub(crate) fn record(&self, name: &str) -> Option<&RunRecord> {
        self.records.iter().find(|run| run.name == name)
    }

    /// Makes a run due for another attempt. The earlier attempt stays in the log, and keeps its files.
    /// Returns `false`, and does nothing, if it has proven a failure.
    pub(crate) fn set_aside(&mut self, name: &str) -> bool {
        self.records.retain(|run| run.name != name || judge::stands(run, &self.goals));
        self.record(name).is_none()
    }

    /// Removes the files of the `unwanted` runs, apart from any that has proven a failure. They stay in the log.
    pub(crate) fn discard(&mut self, unwanted: &dyn Fn(&RunRecord) -> bool) -> anyhow::Result<()> {
        let is_removable = |run: &mut RunRecord| unwanted(run) && !judge::stands(run, &self.goals);
        let removed: Vec<RunRecord> = self.records.extract_if(.., is_removable).collect();
        removed.iter().try_for_each(|run| self.runs.run(&run.directory).remove())
    }

    /// Returns the plans in progress, by name.
    pub(crate) fn running_plans(&self) -> BTreeSet<&str> {
        self.running.iter().map(|run| run.plan.as_str()).collect()
    }

    /// Returns the plans in progress.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Proposal> {
        self.running.iter().map(|run| &run.proposal)
    }

    /// Returns whether the run with this name is in progress.
    pub(crate) fn is_running(&self, name: &str) -> bool {
        self.running.iter().any(|run| run.name == name)
    }

    /// Returns whether the run with this name has no record, and is not in progress either.
    pub(crate) fn is_due(&self, name: &str) -> bool {
        self.record(name).is_none() && !self.is_running(name)
    }

    /// Returns a plan's next run, which counts beside the earlier ones.
    pub(crate) fn again(&self, proposal: &Proposal) -> Proposal {
        let is_unused = |id: &RunId| {
            let name = id.to_string();
            self.log.attempts(&name).next().is_none() && !self.is_running(&name)
        };

        let replays = std::iter::once(None).chain((1..).map(|number| Some(Rerun::Again(number))));
        let id = replays.map(|replay| proposal.plan.id.with_replay(replay)).find(is_unused);
        let plan = PlannedRun { id: id.expect("the numbers never end"), ..proposal.plan.clone() };
        Proposal { plan, parts: proposal.parts.clone() }
    }

    /// Saves a summary that cannot pass, in case this process is killed.
    pub(crate) fn save(&self) -> anyhow::Result<SuiteRecord> {
        self.batch.save(self.summary(self.goals.clone()))
    }

    /// Saves the final summary, judging all runs against the goals.
    pub fn conclude(&self) -> anyhow::Result<SuiteRecord> {
        let mut goals = self.goals.clone();
        resume::require_one_store(&self.records, &mut goals);
        self.batch.conclude(self.summary(goals))
    }

    /// Returns a summary with its tests' runs in the order of their goals, and then the other runs.
    pub(crate) fn summary(&self, goals: SuitePlan) -> SuiteRecord {
        let mut runs = self.records.clone();
        runs.sort_by_cached_key(|run| {
            goals.goals.iter().position(|goal| goal.name == run.name).unwrap_or(usize::MAX)
        });

        SuiteRecord {
            discarded: self.log.discarded(&self.records),
            took: Micros((self.seconds() * 1e6) as u64),
            ..self.batch.summary(goals, runs)
        }
    }

    /// Returns whether a run has ended in this session.
    pub(crate) fn has_results(&self) -> bool {
        self.log.trials.len() > self.earlier_trials
    }

    fn may_start(&self, limit: Duration) -> bool {
        let is_first = self.running.is_empty() && !self.has_results();
        (is_first || self.elapsed() < limit) && !self.batch.is_interrupted()
    }

    /// Counts a proposal as running, and returns its job. An earlier attempt's files make room for it.
    fn job(&mut self, mut proposal: Proposal) -> anyhow::Result<Job> {
        let name = proposal.plan.name();
        assert!(self.record(&name).is_none(), "{name} has a result that still counts");

        if let Some(earlier) = self.log.attempts(&name).next_back() {
            proposal.plan.id.attempt = earlier.id.attempt + 1;

            // The summary must not point at the next attempt's files.
            self.save()?;
            let (files, aside) =
                (self.runs.run(&name), self.runs.run(&earlier.id.superseded_directory()));
            if files.path().exists() && !aside.path().exists() {
                std::fs::rename(files.path(), aside.path())
                    .with_context(|| format!("cannot move {}", files.path().display()))?;
            }
        }

        let job = self.batch.job(proposal.plan.clone(), &self.runs);
        let plan = trial::plan_name(&proposal.plan.id);
        self.running.push(StartedRun { name, plan, proposal });
        Ok(job)
    }

    /// Handles a finished run. We let the strategy assess it, append it to the log as a [`Trial`],
    /// and return whether the strategy wants to continue.
    fn finish(
        &mut self,
        job: FinishedJob,
        ending: Option<Ending>,
        strategy: &mut dyn Strategy,
    ) -> anyhow::Result<Next> {
        let index = self.running.iter().position(|run| run.proposal.plan.id == job.plan.id);
        let started = self.running.remove(index.expect("the campaign has started this job"));
        let record = match job.record {
            // An environment error must not hide a violation from an earlier run.
            Err(error) if self.has_failure() => self.batch.record_of_error(&job.plan, &error),
            record => record?,
        };

        // Even an unfinished run can prove a violation or a crash.
        let is_decided = record.result == RunResult::Pass || judge::stands(&record, &self.goals);
        // An unfinished repetition may show only a part of its plan's failure, which would look like
        // a new one.
        let has_failed_before =
            self.log.runs_of(&started.plan).any(|run| run.result == RunResult::Fail);
        let is_logged = match ending {
            None => true,
            Some(_) if has_failed_before => false,
            Some(Ending::CutShort) => is_decided || strategy.logs_unfinished_runs(&self.batch),
            Some(Ending::Cancelled) => judge::stands(&record, &self.goals),
        };
        if !is_logged {
            job.directory.remove()?;
            return Ok(Next::Continue);
        }

        // A run that failed to start has no events.
        let events = read_events(&job.directory.events()).unwrap_or_default();

        let workloads = std::iter::once(&job.plan.workload).chain(&job.plan.alongside);
        let trial = Trial {
            parts: started.proposal.parts,
            workloads: workloads.map(|workload| workload.name().to_string()).collect(),
            seconds: self.seconds(),
            took: job.took,
            is_cut_short: ending.is_some() && !is_decided,
            audit: audit_length(&events).unwrap_or_default(),
            ..Trial::from_record(&record)
        };
        let mut run =
            FinishedRun { trial, plan: job.plan, record, events, directory: job.directory };

        let files = strategy.assess(self, &mut run);
        if run.record.result == RunResult::Fail && self.goals.proof.is_none() {
            old_build::keep_program(&self.batch, &run.plan);
        }
        if files == Files::Keep || resume::is_other_store(&run.record, &self.records) {
            self.records.push(run.record);
        } else {
            run.directory.remove()?;
        }

        // A full disk must not hide a violation.
        let logged = self.log.append(self.batch.directory.path(), run.trial.clone());
        if !self.has_failure() {
            logged?;
        }
        strategy.observe(self, &run.trial)
    }

    fn has_failure(&self) -> bool {
        self.records.iter().any(|run| run.result == RunResult::Fail)
    }
}

fn audit_length(events: &[EventRecord]) -> Option<Micros> {
    let began = events.iter().find(|record| record.event == Event::Phase(Phase::Quiesce))?;
    Some(events.last()?.us.saturating_sub(began.us))
}
