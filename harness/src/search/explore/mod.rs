//! Searches for plans under which a store breaks a promise. Nothing here knows a particular store.
//!
//! ```text
//! parts.yaml  -> catalog -> composer -> space -> campaign -> log -> findings, coverage
//! shapes.yaml                  ^          ^                   |
//!                              +- planner +--- calibration ---+
//! ```

mod calibration;
mod catalog;
mod composer;
mod file_calls;
pub mod outcome;
mod planner;
mod random;
mod space;
mod survey;
mod template;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::{Effect, RunResult};
use splitbrain_reports::text::{ExploreReport, ExploreStep, Finding, Offer, Waiver};

pub(super) use self::calibration::time_until_met;
use self::calibration::{Cause, Failover};
use self::catalog::Catalog;
use self::planner::{Planner, Situation};
pub use self::random::NAME as RANDOM;
use splitbrain_runner::faults::schedule::End;
use splitbrain_runner::run::batch::selection::Part;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::config::usage::usage;

use self::space::Space;
use super::campaign::log::{Header, Kind, Log};
use super::campaign::trial::Trial;
use super::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use super::subject::Subject;
use super::{findings, from_yaml};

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
    /// The most plans, not counting those that measure the failover.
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
    /// The plans that have failed, and may be repeated.
    failed: Vec<Proposal>,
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

        let failed = unrepeated_plans(&log, &space)?;
        let planner =
            Planner::new(space, &log, &options.shapes, options.election.map(Failover::Given))?;
        Ok((Explorer { planner, options, progress, started: 0, failed }, log))
    }

    /// Returns a plan for each target that the search may start.
    pub fn targets(&self) -> Vec<PlannedRun> {
        let failed = self.failed.iter().map(|proposal| proposal.plan.clone());
        self.planner.space.targets().into_iter().chain(failed).collect()
    }

    /// Runs plans until a limit is reached.
    pub fn run(mut self, mut campaign: Campaign<'_>) -> anyhow::Result<(ExploreReport, ExitCode)> {
        self.save_offer(&mut campaign)?;
        outcome::save_unfinished(&campaign)?;

        let budget = self.options.budget;
        campaign.run(&mut self, budget)?;

        self.save_offer(&mut campaign)?;
        let is_interrupted = campaign.batch.pool.signals.is_interrupted();
        outcome::save(&campaign, is_interrupted.then_some("the search was interrupted"))
    }

    fn save_offer(&self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        campaign.log.header.offer =
            Offer { waived: self.options.waived.clone(), ..self.planner.offer() };
        campaign.log.write(campaign.batch.directory.path())
    }

    fn repetition(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let plans = findings::to_repeat(&campaign.log, &campaign.running_plans());
        self.failed.iter().find(|failed| plans.contains(&failed.plan.name.as_str())).cloned()
    }

    fn new_plan(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let Options { plans, budget, .. } = self.options;
        let time_left = budget.saturating_sub(campaign.elapsed());
        let would_be_cut_short = self.started > 0 && time_left < usual_duration(&campaign.log) / 2;
        if would_be_cut_short || plans.is_some_and(|plans| self.started >= plans) {
            return None;
        }

        let by_time = campaign.elapsed().div_duration_f64(budget);
        let by_plans = plans.map_or(0.0, |plans| f64::from(self.started + 1) / f64::from(plans));
        let proposal = self.planner.next(&Situation {
            log: &campaign.log,
            running: campaign.running_parts(),
            progress: by_time.max(by_plans),
            // With a limit on their number, the user expects short plans.
            time_left: if plans.is_some() { Duration::ZERO } else { time_left },
        })?;

        if Cause::measured_by(&proposal.parts).is_none() {
            self.started += 1;
        }
        Some(proposal)
    }

    /// Decides whether a run did what its plan says. If it has passed without that, its reason says why.
    fn assess_completeness(&self, run: &mut FinishedRun) {
        let gap = why_incomplete(run);
        run.trial.is_complete &= gap.is_none();

        // Two kinds of plan are complete even if some faults never began. A measurement of the failover
        // may find that no node takes over, and a mix can draw more faults than fit into the load.
        let is_measurement = Cause::measured_by(&run.trial.parts).is_some();
        let catalog = &self.planner.space.catalog;
        let mut parts = run.trial.parts.iter().filter_map(|name| catalog.find(name));
        let with_mix = parts.find(|part| part.has_mix());
        if is_measurement || with_mix.is_some() {
            // The fixed faults beside a mix only prepare it, so one of its own must take effect too.
            let fixed = with_mix.map_or(0, |part| part.faults.len());
            let effective = run.record.faults.iter().filter(|fault| fault.took_effect()).count();
            run.trial.is_complete = effective > fixed;
        }

        if run.trial.result == RunResult::Pass
            && run.trial.known.is_empty()
            && !run.trial.is_complete
            && let Some(why) = gap
        {
            run.trial.why = why;
        }
    }
}

impl Strategy for Explorer<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        self.repetition(campaign).or_else(|| self.new_plan(campaign))
    }

    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        findings::diagnose(
            run,
            &findings::Requirement::AnyFault,
            log,
            &self.planner.space.subject.known,
        );
        self.assess_completeness(run);

        let cause = Cause::measured_by(&run.trial.parts);
        run.trial.failover = cause.and_then(|cause| cause.measure(&run.record));
        run.trial.file_calls = file_calls::of_run(run);

        if run.trial.failure.is_some() && !run.trial.is_repetition() {
            self.failed.push(Proposal { plan: run.plan.clone(), parts: run.trial.parts.clone() });
        }
        if findings::is_new(log, &run.trial) { Files::Keep } else { Files::Remove }
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        (self.progress)(&trial.to_step());

        if !trial.is_repetition() {
            self.planner.coverage.finish(trial);
            self.planner.learn_failover(&campaign.log);
        }

        // The files must be usable even if this process is killed.
        if trial.result != RunResult::Pass {
            let report = outcome::save_unfinished(campaign)?;
            if self.options.first && report.findings.iter().any(Finding::counts) {
                return Ok(Next::Stop);
            }
        }
        Ok(if outcome::stopped_by(&campaign.log).is_some() { Next::Stop } else { Next::Continue })
    }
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

/// Returns the failed plans that an earlier session had no time to repeat.
fn unrepeated_plans(log: &Log, space: &Space) -> anyhow::Result<Vec<Proposal>> {
    let names = findings::to_repeat(log, &BTreeSet::new());

    let mut proposals = Vec::new();
    for trial in log.plans().filter(|trial| names.contains(&trial.plan.as_str())) {
        if let Some(failure) = &trial.failure {
            let plan = from_yaml(&trial.plan, &failure.suite, &space.subject.kinds)?;
            proposals.push(Proposal { plan, parts: trial.parts.clone() });
        }
    }
    Ok(proposals)
}

/// Describes the first fault that did not begin, or whose wait for a new leader timed out.
fn why_incomplete(run: &FinishedRun) -> Option<String> {
    run.record.faults.iter().find_map(|fault| {
        let name = format!("fault {} ({})", fault.id.0, fault.kind);
        if let Effect::Skipped(why) = &fault.effect {
            return Some(format!("{name} did not start: {why}"));
        }

        let planned = run.plan.faults.iter().find(|planned| planned.id == fault.id)?;
        let why = fault.end_wait.as_ref()?.why_unmet()?;
        let awaits_leader =
            matches!(&planned.end, End::Until { condition, .. } if condition.other_leader);
        awaits_leader.then(|| format!("{name} ended too early: {why}"))
    })
}

/// Returns the median duration of the runs so far.
fn usual_duration(log: &Log) -> Duration {
    let mut durations: Vec<u64> = log.trials.iter().map(|trial| trial.took.0).collect();
    durations.sort_unstable();
    Duration::from_micros(durations.get(durations.len() / 2).copied().unwrap_or(0))
}
