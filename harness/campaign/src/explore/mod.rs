//! Searches for plans under which a store breaks a guarantee. Nothing here is specific to one
//! store.
//!
//! ```text
//! the standard suite's schedule -----+
//! planner -> composer -> plans::space -> campaign -> log -> findings, coverage
//!    ^-----------------------------------------------+
//! ```
//!
//! For example, the composer picks the parts `lagging-follower`, `kill` and `leader`. `space` turns
//! them into a concrete plan, with times scaled to the store's measured failover, and the campaign
//! runs it. If the run loses a write, it becomes a finding.
//!
//! `completeness` checks that a run reached its intended state, and `coverage` steers the planner
//! away from what is already covered or costly. About half the time goes to `images`, which
//! restarts the store on crash images from a few recorded runs. `goals` lists what the search must
//! show in order to pass, and `search` runs it all.

mod completeness;
mod composer;
mod coverage;
mod goals;
pub(crate) mod image_test;
mod images;
pub mod outcome;
mod planner;
mod search;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_record::{RunResult, Untested, Waiver};
use splitbrain_reports::text::ExploreStep;

use self::images::{ImageSearch, is_recording};
use self::planner::Planner;
use super::standard::{STANDARD, check_exploration};
pub use crate::plans::catalog::CRASH_IMAGES;
use crate::plans::catalog::Catalog;
pub use crate::plans::random::NAME as RANDOM;
use splitbrain_config::units::Time;
use splitbrain_config::usage::usage;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::images::Imaging;
use splitbrain_runner::suite::plan::PlannedRun;

use super::campaign::log::{Header, Kind, Log};
use super::campaign::trial::Trial;
use super::campaign::{Campaign, Files, FinishedRun, Proposal};
use super::subject::Subject;
use super::{findings, from_yaml, to_yaml};
use crate::plans::space::Space;

/// How many times we repeat a plan that leaves a goal open.
const REPETITIONS_MAX: usize = 2;

/// How much time must be left for us to make the first recording and test some of its images.
const TIME_FOR_FIRST_RECORDING: Duration = Duration::from_secs(60);

/// Making another recording and testing its images takes about this many times as long as the
/// recording alone.
const TIME_IN_RECORDINGS: u32 = 3;

/// We print a progress line for one in this many crash images, and for each new failure.
const IMAGES_PER_LINE: usize = 200;

/// How many of the latest images tell us how long the next one will take.
const RECENT_IMAGES: usize = 200;

/// The user's options for a search.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Name patterns for the parts to use; empty for all.
    pub shapes: Vec<String>,
    /// A file with additional parts.
    pub parts_file: Option<PathBuf>,
    /// The workloads to use, by name; empty for all.
    pub workloads: Vec<String>,
    /// Whether crash images include power failures under strict POSIX rules.
    pub posix: bool,
    /// The failover time to assume, instead of measuring it.
    pub election: Option<Time>,
    /// The obstacles that do not prevent a pass.
    pub waived: Vec<Waiver>,
    /// This machine's share, if the search is split across machines.
    pub part: Option<Part>,
    /// The maximum number of plans and crash images, not counting standard tests and
    /// recordings.
    pub plans: Option<u32>,
    /// The time limit for the search.
    pub budget: Duration,
    /// Whether to stop at the first finding.
    pub first: bool,
}

/// A search that is ready to start or to resume.
pub struct Explorer<'a> {
    planner: Planner,
    images: ImageSearch,
    options: Options,
    progress: &'a dyn Fn(&ExploreStep<'_>),
    /// How many plans in this session count towards the limit.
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
        let fingerprint = subject.fingerprint(&format!(
            "{:?} {:?} {}",
            options.shapes, options.workloads, options.posix
        ));
        let header = Header::new(Kind::Explore, subject.variants[0].describe(), fingerprint, seed);
        let log = Log::open(header.with_part(options.part)?, resume)?;

        let catalog = Catalog::load(&subject, options.parts_file.as_deref())?;
        let recordings = log.trials.iter().filter_map(|trial| trial.recording.as_ref());
        let file_operations =
            recordings.flat_map(|recording| recording.operations.clone()).collect();
        let space =
            Space { subject, catalog, workloads: options.workloads.clone(), file_operations };
        check_exploration(&space)?;
        check_variants(&space)?;

        let repeatable = unrepeated_plans(&log, &space)?;
        let images = ImageSearch::new(&space, &log, options.posix);
        let planner = Planner::new(space, &log, &options.shapes, options.election)?;
        Ok((Explorer { planner, images, options, progress, started: 0, repeatable }, log))
    }

    /// Returns a plan for each target that the search may start.
    pub fn targets(&self) -> Vec<PlannedRun> {
        let repeatable = self.repeatable.iter().map(|proposal| proposal.plan.clone());
        self.planner.space.targets().into_iter().chain(repeatable).collect()
    }

    /// Returns the parts of plans that cannot run, as far as we know before the first run.
    pub fn untestable(&self) -> Vec<Untested> {
        let mut all = Vec::new();
        for part in self.planner.offer().parts {
            if let Some(obstacle) = part.obstacle {
                all.push(Untested { name: part.name, is_partial: false, obstacle });
            }
        }
        all
    }

    /// Returns a plan to run again. An inconclusive plan is due right away, because the search
    /// cannot pass without it. Repeating a failed plan only gives us a reproduction rate, so that
    /// can wait until the search is ending.
    fn repetition(&self, log: &Log, campaign: &Campaign<'_>, is_ending: bool) -> Option<Proposal> {
        let running = &campaign.running_plans();
        let mut names = inconclusive_plans(log);
        names.retain(|name| !running.contains(name));
        if is_ending {
            names.extend(findings::to_repeat(log, running));
        }

        let is_due = |proposal: &&Proposal| names.contains(&proposal.plan.name().as_str());
        self.repeatable.iter().find(is_due).map(|proposal| campaign.again(proposal))
    }

    /// Returns whether it is too late to start more runs like the `earlier` ones. We need enough
    /// time left for one slow run plus one repetition.
    fn is_too_late<'t>(
        &self,
        earlier: impl Iterator<Item = &'t Trial>,
        campaign: &Campaign<'_>,
    ) -> bool {
        let mut durations: Vec<_> =
            earlier.map(|trial| Duration::from_micros(trial.took.0)).collect();
        durations.sort_unstable();
        let percentile = |percent: usize| {
            durations.get(durations.len() * percent / 100).copied().unwrap_or_default()
        };

        let Options { plans, budget, .. } = self.options;
        let needed = (percentile(90) + percentile(50)).min(budget / 2);
        (self.time_left(campaign) < needed && self.started > 0)
            || plans.is_some_and(|plans| self.started >= plans)
    }

    fn time_left(&self, campaign: &Campaign<'_>) -> Duration {
        self.options.budget.saturating_sub(campaign.elapsed())
    }

    /// Returns a live plan or a crash image, whichever kind has had less time.
    fn new_run(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        // We only know how long a run took once it ends, so we make sure that each kind always gets
        // one cluster.
        let (for_images, for_plans) = images::time_spent(&campaign.log);
        let has_running =
            |is_imaging| campaign.running().any(|run| run.plan.imaging.is_some() == is_imaging);
        let prefers_images = match (has_running(true), has_running(false)) {
            (false, true) => true,
            (true, false) => false,
            _ => for_images < for_plans,
        };

        let proposal = if prefers_images {
            self.new_image(campaign).or_else(|| self.new_plan(campaign))
        } else {
            self.new_plan(campaign).or_else(|| self.new_image(campaign))
        }?;

        if proposal.plan.imaging != Some(Imaging::Record) {
            self.started += 1;
        }
        Some(proposal)
    }

    fn new_plan(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        if self.is_too_late(campaign.log.plans().filter(|trial| !is_recording(trial)), campaign) {
            return None;
        }

        // If the user limits the number of plans, they expect short ones.
        let time_left =
            if self.options.plans.is_some() { Duration::ZERO } else { self.time_left(campaign) };
        self.planner.next(&campaign.log, time_left)
    }

    /// Returns a plan to record, or a run on a crash image.
    fn new_image(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let log = &campaign.log;
        if self
            .is_too_late(log.images().rev().take(RECENT_IMAGES).map(|(trial, _)| trial), campaign)
        {
            return None;
        }

        if self.may_record(campaign)
            && let Some(recorded) = self.images.next_recording(&mut self.planner, campaign)
        {
            return Some(recorded);
        }
        self.images.next_image(&self.planner.space, log)
    }

    /// Returns whether there is time for another recording and its images. If the budget cut a
    /// recording short, the search would be undecided.
    fn may_record(&self, campaign: &Campaign<'_>) -> bool {
        let is_asked_for = self.planner.is_named(CRASH_IMAGES);
        let is_first = !campaign.has_results() && campaign.running().next().is_none();

        let recordings = campaign.log.trials.iter().filter(|trial| is_recording(trial));
        let longest = recordings.map(|trial| Duration::from_micros(trial.took.0)).max();
        let has_time = self.time_left(campaign)
            > longest.map_or(TIME_FOR_FIRST_RECORDING, |recorded| recorded * TIME_IN_RECORDINGS);

        if is_asked_for { is_first || has_time } else { has_time && self.options.plans.is_none() }
    }

    /// Prints a run's progress line. We skip most crash images.
    fn show_progress(&self, trial: &Trial, campaign: &Campaign<'_>) {
        let log = &campaign.log;
        let is_kept = campaign.records.last().is_some_and(|record| record.name == trial.name);

        if trial.cut.is_none() || is_kept {
            (self.progress)(&trial.to_step());
        } else if trial.result == RunResult::Pass
            && log.images().count().is_multiple_of(IMAGES_PER_LINE)
            && let Some(coverage) = images::coverage(log)
        {
            let plan = format!("{} ({} images tested)", trial.sentence, coverage.tested);
            (self.progress)(&ExploreStep { plan: &plan, ..trial.to_step() });
        }
    }

    /// Fills in a finished run's trial, and decides whether a finding or a report needs its files.
    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        match &run.plan.imaging {
            Some(Imaging::Recover(image, _)) => self.images.assess_image(&mut run.trial, image),
            Some(Imaging::Record) => {}
            // The judge already requires a standard test to do what its plan says.
            None if run.trial.has_part(STANDARD) => run.trial.is_complete = true,
            None => completeness::assess(run, &self.planner.space),
        }

        if run.plan.imaging.is_none() && splitbrain_judge::verification::is_unverified(&run.record)
        {
            run.trial.is_complete = false;
            run.trial.why_incomplete =
                Some("a known bug kept it from its final checks".to_string());
        }

        findings::diagnose(run, log, &self.planner.space.subject);
        run.trial.is_familiar = findings::is_familiar(log, &run.trial);
        let is_needed = !run.trial.is_cut_short && findings::is_new(log, &run.trial);
        let files = if is_needed { Files::Keep } else { Files::Remove };

        if run.plan.is_recorded() {
            self.images.assess_recording(run, &self.planner.space, files);
        }
        if let Some(image) = run.plan.image().filter(|_| is_needed && run.trial.failure.is_some()) {
            self.images.try_kill(&run.trial, image);
        }

        // A bug can fail thousands of images, and we only repeat those that a finding shows.
        let is_settled = match run.trial.result {
            RunResult::Pass => run.trial.is_complete,
            RunResult::Fail => run.trial.cut.is_some() && !is_needed,
            _ => false,
        };
        let is_listed = self.repeatable.iter().any(|other| other.plan.name() == run.trial.plan);
        if !is_settled && !is_listed && run.trial.name == run.trial.plan {
            run.trial.suite = Some(to_yaml(&run.plan));
            self.repeatable
                .push(Proposal { plan: run.plan.clone(), parts: run.trial.parts.clone() });
        }
        files
    }
}

/// Returns the plans that must run again, because they started to test something that no conclusive
/// run has covered. The schedule takes care of the standard tests.
fn inconclusive_plans(log: &Log) -> Vec<&str> {
    let is_due = |trial: &&Trial| {
        let finished = log.runs_of(&trial.plan).filter(|run| !run.is_cut_short);
        trial.suite.is_some()
            && !trial.has_part(STANDARD)
            && !log.runs_of(&trial.plan).any(Trial::is_conclusive)
            && finished.count() <= REPETITIONS_MAX
            && goals::has_open_goal(trial, log)
    };
    log.trials.iter().filter(is_due).map(|trial| trial.plan.as_str()).collect()
}

/// Checks that each guarantee's settings give a valid plan.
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
    for trial in log
        .trials
        .iter()
        .filter(|trial| trial.cut.is_none() && names.contains(&trial.plan.as_str()))
    {
        if let Some(suite) = &trial.suite {
            let mut plan = from_yaml(&trial.plan, suite, &space.subject.kinds)?;
            plan.id = trial.id.clone();
            plan.imaging = is_recording(trial).then_some(Imaging::Record);
            proposals.push(Proposal { plan, parts: trial.parts.clone() });
        }
    }
    Ok(proposals)
}
