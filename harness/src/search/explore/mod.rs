//! Searches for plans under which a store breaks a promise. Nothing here knows a particular store.
//!
//! ```text
//! parts.yaml  -> catalog -> composer -> space -> campaign -> log -> findings, coverage
//! shapes.yaml                  ^          ^                   |
//!                              +- planner +--- calibration ---+
//! ```
//!
//! A `recording` finds the `crash_points` of one state, and later plans aim at each of them. `completeness` checks
//! that a run has reached its state, and `coverage` steers the planner away from what is covered or costly.
//! `goals` lists what the search must show in order to pass.

mod calibration;
mod catalog;
mod completeness;
mod composer;
mod coverage;
mod crash_points;
mod file_names;
mod follow_up;
mod goals;
pub mod outcome;
mod planner;
mod random;
mod recording;
mod space;
mod survey;
mod template;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_record::RunResult;
use splitbrain_reports::text::{ExploreReport, ExploreStep, Offer, Waiver};

pub(super) use self::calibration::time_until_met;
use self::calibration::{Cause, Failover};
pub use self::catalog::CRASH_POINT;
use self::catalog::{Catalog, Dimension, RECORDING};
use self::planner::{Planner, Situation};
pub use self::random::NAME as RANDOM;
use splitbrain_runner::run::batch::selection::Part;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::config::usage::usage;

use self::space::Space;
use super::campaign::log::{Header, Kind, Log};
use super::campaign::trial::{Recording, Trial};
use super::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use super::subject::Subject;
use super::{findings, from_yaml, to_yaml};

/// How often a plan is repeated if it leaves a goal open.
const REPETITIONS_MAX: usize = 2;

/// What the user asks of a search.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Patterns of the names of the parts to use; empty for all.
    pub shapes: Vec<String>,
    /// A file with further parts.
    pub parts_file: Option<PathBuf>,
    /// The names of the workloads to use; empty for all.
    pub workloads: Vec<String>,
    /// The failover time, if it is not to be measured.
    pub election: Option<Time>,
    /// The obstacles that do not prevent a pass.
    pub waived: Vec<Waiver>,
    /// The share of the plans that this machine runs.
    pub part: Option<Part>,
    /// The most plans, not counting those that measure the failover or record file operations.
    pub plans: Option<u32>,
    /// The time after which the search ends.
    pub budget: Duration,
    /// Whether the first finding ends it.
    pub first: bool,
}

/// A search that is ready to start or to resume.
pub struct Explorer<'a> {
    planner: Planner,
    options: Options,
    progress: &'a dyn Fn(&ExploreStep<'_>),
    /// The number of plans of this session that count towards the limit.
    started: u32,
    /// The plans that failed or were inconclusive, and may be repeated.
    repeatable: Vec<Proposal>,
}

impl<'a> Explorer<'a> {
    /// Prepares a search, and returns it with its log. With `resume` it continues the search in that directory.
    pub fn new(
        subject: Subject,
        options: Options,
        seed: Seed,
        resume: Option<&Path>,
        progress: &'a dyn Fn(&ExploreStep<'_>),
    ) -> anyhow::Result<(Explorer<'a>, Log)> {
        let fingerprint =
            subject.fingerprint(&format!("{:?} {:?}", options.shapes, options.workloads));
        let header = Header::new(Kind::Explore, subject.variants[0].describe(), fingerprint, seed);
        let log = Log::open(header.with_part(options.part), resume)?;

        let catalog = Catalog::load(&subject, options.parts_file.as_deref())?;
        let space = Space { subject, catalog, workloads: options.workloads.clone() };
        check_variants(&space)?;

        let repeatable = unrepeated_plans(&log, &space)?;
        let planner =
            Planner::new(space, &log, &options.shapes, options.election.map(Failover::Given))?;
        Ok((Explorer { planner, options, progress, started: 0, repeatable }, log))
    }

    /// Returns a plan for each target that the search may start.
    pub fn targets(&self) -> Vec<PlannedRun> {
        let repeatable = self.repeatable.iter().map(|proposal| proposal.plan.clone());
        self.planner.space.targets().into_iter().chain(repeatable).collect()
    }

    /// Runs plans until a limit is reached.
    pub fn run(mut self, mut campaign: Campaign<'_>) -> anyhow::Result<(ExploreReport, RunResult)> {
        self.save_offer(&mut campaign)?;
        save_unfinished(&campaign)?;

        let budget = self.options.budget;
        campaign.run(&mut self, budget)?;

        self.save_offer(&mut campaign)?;
        let summary = campaign.conclude(goals::plan(&campaign.log))?;
        Ok((outcome::save(&campaign.log, &summary, &campaign.batch.directory)?, summary.result))
    }

    fn save_offer(&self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        campaign.log.header.offer =
            Offer { waived: self.options.waived.clone(), ..self.planner.offer() };
        campaign.log.write(campaign.batch.directory.path())
    }

    /// Returns a plan to run again. An inconclusive one is due at once, because the search cannot pass without
    /// it. A failed one only gives a reproduction rate, which can wait until the search ends.
    fn repetition(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let running = campaign.running_plans();
        let mut names = inconclusive_plans(&campaign.log);
        names.retain(|name| !running.contains(name));
        if self.is_ending(campaign) {
            names.extend(findings::to_repeat(&campaign.log, &running));
        }

        let is_due = |proposal: &&Proposal| names.contains(&proposal.plan.name.as_str());
        self.repeatable.iter().find(is_due).cloned()
    }

    /// Returns whether it is too late for new plans. A slow plan and one repetition must still fit.
    fn is_ending(&self, campaign: &Campaign<'_>) -> bool {
        let Options { plans, budget, .. } = self.options;
        let needed = duration_at(90, &campaign.log) + duration_at(50, &campaign.log);
        let is_late = budget.saturating_sub(campaign.elapsed()) < needed.min(budget / 2);
        (is_late && self.started > 0) || plans.is_some_and(|plans| self.started >= plans)
    }

    fn new_plan(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        if self.is_ending(campaign) {
            return None;
        }

        let Options { plans, budget, .. } = self.options;
        let time_left = budget.saturating_sub(campaign.elapsed());
        let proposal = self.planner.next(&Situation {
            log: &campaign.log,
            running: campaign.running_parts(),

            // With a limit on their number, the user expects short plans.
            time_left: if plans.is_some() { Duration::ZERO } else { time_left },
        })?;

        if !is_preparation(&proposal.parts) {
            self.started += 1;
        }
        Some(proposal)
    }

    /// Returns the file operations that a recording has found.
    fn recording(&self, run: &FinishedRun) -> Option<Recording> {
        if run.plan.traced_calls.is_empty() || !(run.trial.is_complete || run.trial.shows_bug()) {
            return None;
        }

        let parts = self.planner.space.catalog.named(&run.trial.parts);
        let part = |dimension| parts.iter().find(|part| part.dimension == dimension);
        let state = part(Dimension::State)?;
        Some(Recording {
            state: state.name.clone(),
            promise: part(Dimension::Promise)?.name.clone(),
            operations: recording::operations(run, state.phase?),
        })
    }
}

impl Strategy for Explorer<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        self.repetition(campaign).or_else(|| self.new_plan(campaign))
    }

    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        findings::diagnose(run, log, &self.planner.space.subject);
        run.trial.is_familiar = findings::is_familiar(log, &run.trial);
        let point = self.planner.coverage.points.of_plan(&run.trial.parts);
        completeness::assess(run, &self.planner.space, point);

        let cause = Cause::measured_by(&run.trial.parts);
        run.trial.failover = cause.and_then(|cause| cause.measure(&run.record));
        run.trial.recording = self.recording(run);

        // The planner itself repeats a recording that has found nothing.
        let is_settled = run.trial.result == RunResult::Pass && run.trial.is_complete;
        let may_repeat = run.trial.failure.is_some() || !run.trial.has_part(RECORDING);
        if !is_settled && may_repeat && !run.trial.is_repetition() {
            run.trial.suite = Some(to_yaml(&run.plan));
            self.repeatable
                .push(Proposal { plan: run.plan.clone(), parts: run.trial.parts.clone() });
        }

        let is_needed = !run.trial.is_cut_short && findings::is_new(log, &run.trial);
        if is_needed { Files::Keep } else { Files::Remove }
    }

    fn logs_unfinished_runs(&self) -> bool {
        true
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        if !trial.is_cut_short {
            (self.progress)(&trial.to_step());
        }

        if !trial.is_repetition() {
            self.planner.coverage.finish(trial);
            self.planner.learn_failover(&campaign.log);
        }

        // The files must be usable even if this process is killed.
        if trial.result != RunResult::Pass {
            save_unfinished(campaign)?;
        }

        let has_enough = self.options.first && trial.result == RunResult::Fail;
        Ok(if has_enough || campaign.log.stopped_by().is_some() {
            Next::Stop
        } else {
            Next::Continue
        })
    }
}

fn save_unfinished(campaign: &Campaign<'_>) -> anyhow::Result<()> {
    let summary = campaign.save_unfinished(goals::plan(&campaign.log))?;
    outcome::save(&campaign.log, &summary, &campaign.batch.directory).map(drop)
}

/// Returns the plans that must run again, because they began something that no conclusive run has tested.
fn inconclusive_plans(log: &Log) -> Vec<&str> {
    let is_due = |trial: &&Trial| {
        let finished = log.runs_of(&trial.plan).filter(|run| !run.is_cut_short);
        trial.suite.is_some()
            && !log.runs_of(&trial.plan).any(Trial::is_conclusive)
            && finished.count() <= REPETITIONS_MAX
            && goals::has_open_goal(trial, log)
    };
    log.plans().filter(is_due).map(|trial| trial.plan.as_str()).collect()
}

/// Returns whether a plan with these parts only prepares others, by measuring the failover or recording files.
fn is_preparation(parts: &[String]) -> bool {
    Cause::measured_by(parts).is_some() || parts.iter().any(|part| part == RECORDING)
}

/// Checks that the settings of each promise give a valid plan.
fn check_variants(space: &Space) -> anyhow::Result<()> {
    for variant in &space.subject.variants {
        let plan = PlannedRun { consistency: None, ..variant.base.clone() };
        if let Err(why) = space.check(&plan) {
            let target = variant.describe();
            return Err(usage(format!("with `explore` in the target, {target}: {why}")));
        }
    }
    Ok(())
}

/// Returns the plans that an earlier session had no time to repeat.
fn unrepeated_plans(log: &Log, space: &Space) -> anyhow::Result<Vec<Proposal>> {
    let names = [findings::to_repeat(log, &BTreeSet::new()), inconclusive_plans(log)].concat();

    let mut proposals = Vec::new();
    for trial in log.plans().filter(|trial| names.contains(&trial.plan.as_str())) {
        if let Some(suite) = &trial.suite {
            let plan = from_yaml(&trial.plan, suite, &space.subject.kinds)?;
            proposals.push(Proposal { plan, parts: trial.parts.clone() });
        }
    }
    Ok(proposals)
}

/// Returns a percentile of the durations of the runs so far.
fn duration_at(percentile: usize, log: &Log) -> Duration {
    let mut durations: Vec<u64> = log.trials.iter().map(|trial| trial.took.0).collect();
    durations.sort_unstable();
    Duration::from_micros(durations.get(durations.len() * percentile / 100).copied().unwrap_or(0))
}
