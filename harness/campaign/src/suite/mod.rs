//! Runs a suite as a campaign: the standard tests, and the suite's own.
//!
//! For example, `splitbrain run` on three tests makes each of them a goal, and `schedule` hands them
//! to the campaign. We rewrite `summary.json` as each run finishes.

mod budget;
pub mod earlier;
mod final_commands;
mod in_order;
mod schedule;

use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_judge as judge;
use splitbrain_record::{
    Cause, FileHashes, Goal, RunResult, SuitePlan, SuiteRecord, Untested, Waiver,
};
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::batch::{Batch, Progress};
use splitbrain_runner::inputs;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::loading::TargetSpec;

use self::schedule::Schedule;
use crate::campaign::Campaign;
use crate::campaign::log::{Header, Kind, Log};
use crate::standard::StandardSuite;
use crate::{fingerprint, to_yaml};

/// A suite in progress.
pub struct SuiteRun<'a> {
    /// The campaign that executes the tests.
    pub campaign: Campaign<'a>,
    /// How long the suite may take.
    pub budget: Option<Duration>,
    goals: SuitePlan,
}

impl<'a> SuiteRun<'a> {
    /// Starts or resumes the suite that `log` describes, in the batch's directory.
    pub fn new(batch: Batch<'a>, log: Log) -> anyhow::Result<SuiteRun<'a>> {
        let mut campaign = Campaign::new(batch, log)?;
        if campaign.batch.directory.summary().exists() {
            let earlier = campaign.batch.directory.read_summary()?;
            campaign.forget(&unfinished_runs(&campaign.log, &earlier))?;
        }

        let mut goals = SuitePlan::default();
        campaign.records.iter().for_each(|run| goals.add_goal(Goal::test(&run.name)));
        Ok(SuiteRun { campaign, budget: None, goals })
    }

    /// Executes a whole suite that has only these tests.
    pub fn complete(
        batch: Batch<'a>,
        tests: &[PlannedRun],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<(SuiteRecord, Batch<'a>)> {
        let log = Log::open(header(tests, None, batch.origin.seed, None)?, None)?;
        let mut suite = SuiteRun::new(batch, log)?;
        suite.run(tests, progress)?;
        Ok((suite.conclude()?, suite.campaign.batch))
    }

    /// Adds tests to the suite's goals, and executes those that have not run yet.
    pub fn run(&mut self, tests: &[PlannedRun], progress: Arc<dyn Progress>) -> anyhow::Result<()> {
        self.schedule(None, tests, progress).map(drop)
    }

    /// Executes the tests that are due, and returns the tests of crash images that found nothing to
    /// test.
    fn schedule(
        &mut self,
        standard: Option<&StandardSuite>,
        own: &[PlannedRun],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<Vec<Untested>> {
        let mut schedule = Schedule::new(standard, own, self.budget, &mut self.goals, progress);
        self.campaign.run(&mut schedule, self.budget.unwrap_or(Duration::MAX))?;
        Ok(schedule.finish(&self.campaign))
    }

    fn is_interrupted(&self) -> bool {
        self.campaign.batch.pool.signals.is_interrupted()
    }

    /// Executes the standard tests, and the suite's `own`. An obstacle to a standard test prevents a
    /// pass, unless it is `waived`.
    pub fn run_standard(
        &mut self,
        standard: &mut StandardSuite,
        own: &[PlannedRun],
        waived: &[Waiver],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<()> {
        progress.expect_names(&standard.names());
        // The goals are incomplete until every standard test has become due.
        self.goals.add_gap(Cause::Interrupted, "the standard suite has not finished");

        standard.prefer_own(&self.campaign.records);
        let mut untested = self.schedule(Some(standard), own, progress.clone())?;
        if !self.is_interrupted()
            && let Some(old) = standard.take_doubtful(&self.campaign.records)
        {
            progress
                .expect_duration("The earlier measurements may be out of date. Measuring again.");
            untested = self.schedule(Some(standard), &[], progress.clone())?;

            let misled = standard.misled_runs(&old, &self.campaign.records);
            if !misled.is_empty() && !self.is_interrupted() {
                let names = misled.join(", ");
                progress.expect_duration(&format!("The new measurements do not confirm the plans of {names}, which no longer count."));
                self.discard(&misled)?;
                untested = self.schedule(Some(standard), &[], progress)?;
            }
        }

        if !self.is_interrupted() {
            self.goals.gaps.retain(|gap| gap.cause != Cause::Interrupted);
            standard.conclude(&self.campaign.records, &untested, waived, &mut self.goals);
        }
        Ok(())
    }

    /// Removes runs whose plans were wrong. Their tests become due again, if they still apply.
    fn discard(&mut self, runs: &[String]) -> anyhow::Result<()> {
        self.goals.goals.retain(|goal| !runs.contains(&goal.name));
        self.campaign.forget(runs)?;
        runs.iter().try_for_each(|run| self.campaign.runs.run(run).remove())
    }

    /// Saves and returns the final summary.
    pub fn conclude(&self) -> anyhow::Result<SuiteRecord> {
        self.campaign.batch.conclude(summary(&self.campaign, &self.goals))
    }
}

/// Returns the logged runs that a resumed suite must execute again, because an `earlier` session
/// ended before their tests did. A failure always stands.
fn unfinished_runs(log: &Log, earlier: &SuiteRecord) -> Vec<String> {
    let is_unfinished = |name: &str| {
        let record = earlier.runs.iter().find(|run| run.name == name);
        let runs: Vec<_> = log.runs_of(name).collect();
        record.is_none_or(|run| judge::was_overloaded(run) && runs.len() == 1)
            || runs.last().is_some_and(|trial| trial.is_cut_short)
    };

    // A test's first run finds the final commands that its later runs execute.
    let goals = earlier.plan.goals.iter().map(|goal| goal.name.as_str());
    let all = goals.chain(earlier.plan.over_budget.iter().map(|test| test.name.as_str()));
    let lacking: Vec<&str> =
        all.filter(|name| is_unfinished(name)).filter_map(final_commands::first_run).collect();

    let trials = log.trials.iter().filter(|trial| trial.result != RunResult::Fail);
    let names = trials.map(|trial| trial.name.clone());
    names.filter(|name| is_unfinished(name) || lacking.contains(&name.as_str())).collect()
}

/// Returns a suite's summary, with its runs in the order of its `goals`.
fn summary(campaign: &Campaign<'_>, goals: &SuitePlan) -> SuiteRecord {
    let mut summary = campaign.summary(goals.clone());
    summary
        .runs
        .sort_by_cached_key(|run| goals.goals.iter().position(|goal| goal.name == run.name));

    for run in &summary.runs {
        if let [first, _, ..] = campaign.log.runs_of(&run.name).collect::<Vec<_>>()[..] {
            summary.repeated.push(first.to_outcome());
        }
    }
    summary
}

/// Returns the log's header for a suite or one `part` of it. `tests` are the suite's own, in all
/// parts.
pub fn header(
    tests: &[PlannedRun],
    standard: Option<&StandardSuite>,
    seed: Seed,
    part: Option<Part>,
) -> anyhow::Result<Header> {
    let plans: Vec<String> = tests.iter().map(portable_yaml).collect();
    let plan = fingerprint(&(plans, standard.map(StandardSuite::fingerprint)));
    let mut header = Header::new(Kind::Run, "a suite".to_string(), plan, seed).with_part(part)?;

    let files: FileHashes = tests.iter().flat_map(inputs::hash_test).collect();
    header.identity.add_files("the tests", &files);

    if part.is_none() {
        // The plans leave out inline targets, for the sake of parts on other machines.
        let targets: Vec<_> = tests.iter().map(|test| (&test.target, &test.control)).collect();
        header.identity.add("description of the target", fingerprint(&targets));
    } else {
        header.tests.extend(standard.into_iter().flat_map(StandardSuite::possible_runs));
        header.tests.extend(tests.iter().map(|test| test.name.clone()));
    }
    Ok(header)
}

/// Serializes a plan without its inline target, whose paths differ between machines.
fn portable_yaml(plan: &PlannedRun) -> String {
    let portable = |target: &TargetSpec| TargetSpec { own: None, ..target.clone() };
    let target = portable(&plan.target);
    let control = plan.control.as_ref().map(portable);
    to_yaml(&PlannedRun { target, control, ..plan.clone() })
}
