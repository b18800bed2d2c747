//! Searches for plans under which a store breaks a promise.
//!
//! ```text
//! shapes.yaml -> draw a plan -> run it -> explore.jsonl -> findings, coverage
//!                    ^                        |
//!                    +-- election time, ------+
//!                        shapes without effect, plans to confirm
//! ```
//!
//! The first run measures how long an election takes, and all later plans are scaled to that time.
//! Then the shapes take turns. Nothing here knows a particular store.

mod findings;
mod log;
pub mod merge;
mod outcome;
mod random;
mod shapes;
mod space;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::time::Duration;

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::{Effect, Event, RunRecord, RunResult};
use splitbrain_reports::text::{ExploreReport, ExploreStep, Finding};
use splitbrain_workloads::seed::Seed;

use super::to_yaml;
use crate::config::units::Time;
use crate::config::usage::usage;
use crate::run::batch::Batch;
use crate::run::batch::selection::Part;
use crate::run::evaluate::read_events;
use crate::run::pool::FinishedJob;
use crate::suite::plan::{End, PlannedRun};
use log::{Header, Log, Trial};
use shapes::{FAILOVER, Shape};
use space::Refusal;
pub use space::Space;

/// The pattern of shapes that selects only random faults.
pub const RANDOM: &str = shapes::RANDOM;

/// The election time of a store in which none was measured.
const ELECTION_ASSUMED: Time = Time::from_millis(500);

/// The least election time. Faults with shorter times would depend on the scheduler of the machine.
const ELECTION_MIN: Time = Time::from_millis(200);

/// The number of runs after which a shape that never completed, or a cluster size that never
/// started, is given up.
const TRIES: usize = 5;

/// The conditions that end a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most plans.
    pub plans: u64,
    /// The time after which no new plan begins.
    pub budget: Duration,
    /// Whether the first finding ends the search.
    pub first: bool,
}

/// A search that is ready to start or to resume.
pub struct Explorer {
    /// The plans that it can run.
    pub space: Space,
    /// The seed of all plans.
    pub seed: Seed,
    log: Log,
    /// The shapes of one round, each as often as its weight says.
    round: Vec<Shape>,
    /// The shape that measures the election time, if the search needs that and the target has it.
    failover: Option<Shape>,
    /// The shapes that the target does not support, each with the reason.
    unsupported: Vec<(String, String)>,
    /// The number of the next plan.
    next: u64,
    /// The plans that are to be run again.
    reruns: VecDeque<(String, u64, PlannedRun)>,
    /// For each job that was started: its shape, the number of its plan, and whether it is a rerun.
    started: Vec<(String, u64, bool)>,
    /// The number of jobs that have not ended.
    running: usize,
    /// The records for the summary: those of the runs that are kept, and the last that passed.
    records: Vec<RunRecord>,
}

impl Explorer {
    /// Prepares a search with the shapes of `file`, or the built-in ones, whose names match the glob
    /// pattern `shapes`. With `resume` it continues the search in that directory, with its seed.
    pub fn new(
        space: Space,
        (file, shapes): (Option<&Path>, &str),
        (seed, part): (Seed, Option<Part>),
        resume: Option<&Path>,
    ) -> anyhow::Result<Explorer> {
        let level = space.base.consistency.map_or(String::new(), |level| format!(", {level}"));
        let header = Header {
            version: log::VERSION,
            target: format!("{}{level}", space.base.target),
            description: space.fingerprint(),
            shapes: shapes.to_string(),
            seed: seed.to_string(),
            part: part.map_or((1, 1), |Part { number, of }| (number as u64, of as u64)),
            command: None,
        };
        let log = match resume {
            Some(directory) => resumed(directory, &header)?,
            None => Log { header, trials: Vec::new() },
        };
        let seed = log.header.seed.parse().map_err(|error| usage(format!("seed: {error}")))?;

        let all = shapes::load(file)?;
        let pattern = glob::Pattern::new(shapes).unwrap_or_default();
        let check =
            |shape: &Shape| space.draw((shape, 0), (seed, 0), ELECTION_ASSUMED, &[]).map(drop);
        let (mut supported, mut unsupported) = (Vec::new(), Vec::new());
        for shape in all.iter().filter(|shape| pattern.matches(&shape.name)) {
            match check(shape) {
                Ok(()) => supported.push(shape),
                Err(Refusal::Unsupported(why)) => unsupported.push((shape.name.clone(), why)),
                Err(Refusal::Malformed(why)) => {
                    return Err(usage(format!("the shape {} is wrong: {why}", shape.name)));
                }
            }
        }
        let passes = 0..supported.iter().map(|shape| shape.weight).max().unwrap_or(0);
        let round = passes
            .flat_map(|pass| supported.iter().copied().filter(move |shape| shape.weight > pass));
        let round: Vec<Shape> = round.cloned().collect();
        if round.is_empty() {
            let names: Vec<&str> = all.iter().map(|shape| shape.name.as_str()).collect();
            return Err(usage(match unsupported.first() {
                Some((name, why)) => format!("the target does not support the shape {name}: {why}"),
                None => format!("--shape: expected one of {}, got `{shapes}`", names.join(", ")),
            }));
        }
        let failover = all.iter().find(|shape| shape.name == FAILOVER);
        let failover = failover.filter(|shape| shapes != RANDOM && check(shape).is_ok()).cloned();
        let (number, of) = log.header.part;
        let next = log.plans().map(|trial| trial.number + of).max().unwrap_or(number);
        let (reruns, started, running, records) = Default::default();
        Ok(Explorer {
            space,
            seed,
            log,
            round,
            failover,
            unsupported,
            next,
            reruns,
            started,
            running,
            records,
        })
    }

    /// Runs plans until a limit is reached. A finding is confirmed even after that.
    pub fn run(
        mut self,
        batch: &Batch<'_>,
        limits: Limits,
        progress: &dyn Fn(&ExploreStep<'_>),
    ) -> anyhow::Result<(ExploreReport, ExitCode)> {
        let (directory, signals) = (&batch.directory, &batch.pool.signals);
        if directory.summary().exists() {
            self.records = directory.read_summary()?.runs;
        }
        self.log.header.command.get_or_insert_with(|| batch.origin.command.clone());
        self.log.write(directory.path())?;
        let conclude = |search: &Explorer, doubt: Option<&str>| {
            let (mut report, result) =
                outcome::report(&search.log, directory, &search.unsupported, doubt);
            let code = signals.exit_code(ExitCode::of(result));
            report.exit.0 = code as u8;
            outcome::save(&report, result, batch.summarize(search.records.clone(), 0), directory)?;
            anyhow::Ok((report, code))
        };
        // The files must be usable even if this process is killed.
        let unfinished = Some("the search has not ended");
        conclude(&self, unfinished)?;

        let (earlier, mut left) = (self.log.seconds(), limits.plans);
        let mut queue = batch.pool.queue();
        loop {
            let mut source = || {
                let plan = self.next_rerun().or_else(|| {
                    let may_begin = left > 0 && batch.began.elapsed() < limits.budget;
                    may_begin.then(|| self.next_plan())?.inspect(|_| left -= 1)
                })?;
                self.running += 1;
                Some(batch.job(plan, directory))
            };
            let Some(job) = queue.next_complete(&mut source)? else { break };
            self.running -= 1;
            self.learn(job, batch, earlier + batch.began.elapsed().as_secs_f64())?;
            let (report, _) = conclude(&self, unfinished)?;
            let trial = self.log.trials.last().expect("a run was added");
            progress(&ExploreStep {
                number: trial.number,
                shape: if trial.is_rerun { "(again)" } else { &trial.shape },
                nodes: trial.nodes,
                workload: &trial.workload,
                result: trial.result,
                why: &trial.why,
                seconds: trial.seconds,
            });
            let is_enough = limits.first && report.findings.iter().any(Finding::counts);
            if is_enough || outcome::stopped_by(&self.log).is_some() {
                break;
            }
        }
        queue.cancel()?;
        conclude(&self, signals.is_interrupted().then_some("the search was interrupted"))
    }

    fn next_rerun(&mut self) -> Option<PlannedRun> {
        let (shape, number, plan) = self.reruns.pop_front()?;
        self.started.push((shape, number, true));
        let count = self.log.reruns(number).count() + 1;
        Some(PlannedRun { name: format!("{}-again-{count}", space::name(number)), ..plan })
    }

    /// Returns the next new plan, or `None` if it must wait for the election time or if no shape is
    /// left.
    fn next_plan(&mut self) -> Option<PlannedRun> {
        let plans = self.log.plans();
        let has_started = |trial: &Trial| trial.result != RunResult::Environment;
        let is_measured = plans.clone().any(has_started);
        let failover = self.failover.as_ref().filter(|_| !is_measured);
        if failover.is_some() && self.running > 0 {
            return None;
        }
        let is_given_up = |is_tried: &dyn Fn(&&Trial) -> bool, works: &dyn Fn(&Trial) -> bool| {
            let mut tried = plans.clone().filter(|trial| is_tried(trial));
            tried.clone().count() >= TRIES && !tried.any(works)
        };
        let sizes: BTreeSet<u16> = plans.clone().map(|trial| trial.nodes).collect();
        let is_broken = |size: &u16| is_given_up(&|trial| trial.nodes == *size, &has_started);
        let broken: Vec<u16> = sizes.into_iter().filter(is_broken).collect();
        let election = self.log.election().unwrap_or(ELECTION_ASSUMED);
        let parts = self.log.header.part.1;
        for _ in 0..self.round.len() {
            let number = self.next;
            self.next += parts;
            let (shape, turn) = failover.map_or_else(|| self.shape_of(number), |shape| (shape, 0));
            let is_useful = |trial: &Trial| trial.is_complete || trial.result == RunResult::Fail;
            if shape.name != RANDOM && is_given_up(&|trial| trial.shape == shape.name, &is_useful) {
                continue;
            }
            if let Ok(plan) = self.space.draw((shape, turn), (self.seed, number), election, &broken)
            {
                self.started.push((shape.name.clone(), number, false));
                return Some(plan);
            }
        }
        None
    }

    /// Returns the shape of a plan, and the number of earlier plans with that shape in all parts.
    fn shape_of(&self, number: u64) -> (&Shape, u64) {
        let measuring = if self.failover.is_some() { self.log.header.part.1 } else { 0 };
        let (index, length) = (number.saturating_sub(1 + measuring), self.round.len() as u64);
        let (before, rest) = self.round.split_at((index % length) as usize);
        let earlier = before.iter().filter(|shape| shape.name == rest[0].name).count() as u64;
        (&rest[0], index / length * rest[0].weight + earlier)
    }

    /// Logs a finished run, and keeps its directory if the report may refer to it.
    fn learn(&mut self, job: FinishedJob, batch: &Batch<'_>, seconds: f64) -> anyhow::Result<()> {
        let (shape, number, is_rerun) = self.started[job.index].clone();
        let (record, events) = (job.record?, read_events(&job.directory.events()));
        // A run that could not begin has no events.
        let events = events.unwrap_or_default();
        let (record, symptoms) = findings::assess(record, &events);
        let known: BTreeSet<&String> = self.log.trials.iter().flat_map(|one| &one.states).collect();
        let states = events.into_iter().filter_map(|record| match record.event {
            Event::State(state) if !known.contains(&state) => Some(state),
            _ => None,
        });
        let mut effects = record.faults.iter().map(|fault| &fault.effect);
        let trial = Trial {
            number,
            name: job.plan.name.clone(),
            is_rerun,
            shape: shape.clone(),
            nodes: job.plan.target.nodes,
            workload: record.workload.clone(),
            seconds,
            result: record.result,
            why: record.why.clone(),
            symptoms,
            is_complete: effects.clone().any(|effect| matches!(effect, Effect::Seen(_)))
                && !effects.any(|effect| matches!(effect, Effect::Skipped(_))),
            election: (shape == FAILOVER).then(|| election_time(&job.plan, &record)).flatten(),
            states: states.collect(),
            plan: to_yaml(&job.plan),
        };
        self.log.append(batch.directory.path(), trial)?;

        let needs_rerun = findings::needs_rerun(&self.log, number);
        let trial = self.log.trials.last().expect("a run was added");
        let is_shown = if is_rerun { findings::is_finding(&self.log, trial) } else { needs_rerun };
        if is_shown || outcome::stopped_by(&self.log).is_some() {
            self.records.push(record);
        } else {
            job.directory.remove()?;
            if record.result == RunResult::Pass {
                self.records.retain(|record| record.result != RunResult::Pass);
                self.records.push(record);
            }
        }
        self.reruns.extend(needs_rerun.then_some((shape, number, job.plan)));
        Ok(())
    }
}

/// Reads the log of the search to resume, which must be the one that `header` describes.
fn resumed(directory: &Path, header: &Header) -> anyhow::Result<Log> {
    let log = Log::read(directory)?;
    let Header { part, command, .. } = &log.header;
    if (log.header.search(), part) == (header.search(), &header.part) {
        return Ok(log);
    }
    Err(usage(format!(
        "{} holds another search: part {}/{} with {}\n  = help: add \
         --resume to {}",
        directory.display(),
        part.0,
        part.1,
        log.header.search(),
        command.as_deref().unwrap_or("the same arguments as before")
    )))
}

/// Returns the shortest time for which a leader had to be cut off until another node led. Longer
/// ones may include a split vote.
fn election_time(plan: &PlannedRun, record: &RunRecord) -> Option<Time> {
    let times = plan.faults.iter().zip(&record.faults).filter_map(|(planned, fault)| {
        let End::Until { at_most, .. } = planned.end else { return None };
        let micros = fault.heal_requested?.0.checked_sub(fault.in_force?.0)?;
        let time = Time::from_millis(u32::try_from(micros / 1000).ok()?);
        // If the limit has ended the fault, no other node was elected.
        (time.plus(ELECTION_MIN) < at_most && fault.took_effect()).then_some(time)
    });
    times.min().map(|time| time.max(ELECTION_MIN))
}
