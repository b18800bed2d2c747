//! Runs a suite as a campaign: the standard tests stage by stage, and then the suite's own.
//!
//! For example, `splitbrain run` on three tests makes each of them a goal, and hands them to the
//! campaign as a fixed list. We rewrite `summary.json` as each run finishes.

mod final_commands;
mod images;
mod in_order;
mod list;

use std::cell::RefCell;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_record::{
    Cause, FileHashes, Goal, RunResult, SuitePlan, SuiteRecord, Untested, Waiver,
};
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::batch::{Batch, Progress};
use splitbrain_runner::inputs;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::loading::TargetSpec;

use self::images::ImageResult;
use self::list::TestList;
use crate::campaign::Campaign;
use crate::campaign::log::{Header, Kind, Log};
use crate::standard::{Estimate, ImageTest, StandardSuite};
use crate::{fingerprint, to_yaml};

/// A suite in progress.
pub struct SuiteRun<'a> {
    /// The campaign that executes the tests.
    pub campaign: Campaign<'a>,
    goals: SuitePlan,
    /// The latest estimate that the user has seen.
    estimate: Option<Estimate>,
}

impl<'a> SuiteRun<'a> {
    /// Starts the suite that `log` describes, in the batch's directory.
    pub fn new(batch: Batch<'a>, log: Log) -> anyhow::Result<SuiteRun<'a>> {
        Ok(SuiteRun {
            campaign: Campaign::new(batch, log)?,
            goals: SuitePlan::default(),
            estimate: None,
        })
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
        self.run_beside(tests, progress, &|| {})
    }

    /// Like [`SuiteRun::run`], but calls `wait_for_background` before a test that must run alone.
    fn run_beside(
        &mut self,
        tests: &[PlannedRun],
        progress: Arc<dyn Progress>,
        wait_for_background: &dyn Fn(),
    ) -> anyhow::Result<()> {
        progress.batch_begins(tests);
        tests.iter().for_each(|test| self.goals.add_goal(Goal::test(&test.name)));
        self.campaign.batch.save(summary(&self.campaign, &self.goals))?;

        let mut list = TestList::new(tests, &self.goals, progress.clone(), wait_for_background);
        self.campaign.run(&mut list, Duration::MAX)?;

        let follow_ups = list.follow_ups;
        if follow_ups.is_empty() {
            return Ok(());
        }
        self.run_beside(&follow_ups, progress, wait_for_background)
    }

    /// Executes the standard tests. An obstacle prevents a pass, unless it is `waived`.
    pub fn run_standard(
        &mut self,
        standard: &StandardSuite,
        waived: &[Waiver],
        progress: &Arc<dyn Progress>,
    ) -> anyhow::Result<()> {
        progress.expect_names(&standard.names());
        // The summary must not pass if this process is killed between two stages.
        self.goals.add_gap(Cause::Interrupted, "the standard suite has not finished");

        // Crash images only need the baseline, and leave the CPUs mostly idle. So we test them on
        // another thread, beside the later stages.
        let baselines = self.run_stage(standard, progress, &|| {})?;
        let mut image_tests = standard.image_tests(&self.campaign.records);
        let is_beside = |test: &PlannedRun| !self.campaign.batch.must_run_alone(test);
        let early_tests = if baselines.iter().all(is_beside) {
            std::mem::take(&mut image_tests)
        } else {
            Vec::new()
        };

        let batch = self.campaign.batch.clone();
        let test_images = |tests: Vec<ImageTest>| -> anyhow::Result<Vec<ImageResult>> {
            let tests = tests.into_iter().take_while(|_| !batch.pool.signals.is_interrupted());
            tests.map(|test| images::run(test, &batch, &**progress)).collect()
        };
        let mut results = std::thread::scope(|scope| {
            let thread = RefCell::new(Some(scope.spawn(|| test_images(early_tests))));
            let results = RefCell::new(Ok(Vec::new()));
            let join = || {
                if let Some(thread) = thread.take() {
                    *results.borrow_mut() =
                        thread.join().unwrap_or_else(|panic| resume_unwind(panic));
                }
            };

            while !self.run_stage(standard, progress, &join)?.is_empty() {}
            join();
            results.into_inner()
        })?;
        results.extend(test_images(image_tests)?);

        let untested = self.add_image_results(results, &**progress);
        if !batch.pool.signals.is_interrupted() {
            self.goals.gaps.clear();
            standard.conclude(&self.campaign.records, &untested, waived, &mut self.goals);
        }
        Ok(())
    }

    /// Executes the standard tests that are due, and returns them. There are none after a signal.
    fn run_stage(
        &mut self,
        standard: &StandardSuite,
        progress: &Arc<dyn Progress>,
        wait_for_background: &dyn Fn(),
    ) -> anyhow::Result<Vec<PlannedRun>> {
        if self.campaign.batch.pool.signals.is_interrupted() {
            return Ok(Vec::new());
        }

        let due = standard.due(&self.campaign.records, self.campaign.batch.origin.seed);
        if !due.is_empty() {
            self.announce_estimate(standard, &**progress);
            self.run_beside(&due, progress.clone(), wait_for_background)?;
        }
        Ok(due)
    }

    /// Says how long the remaining standard tests will take, unless the user already knows.
    fn announce_estimate(&mut self, standard: &StandardSuite, progress: &dyn Progress) {
        let Campaign { batch, log, records, .. } = &self.campaign;

        // The baseline has no final restart, so the latest test is a better guide.
        let Some(trial) = log.trials.last() else { return };
        let Some(run) = records.iter().find(|run| run.name == trial.name) else { return };
        let overhead = Duration::from_micros(trial.took.saturating_sub(run.load).0);

        let clusters =
            batch.jobs.map_or_else(|| batch.pool.expected_parallelism(), |jobs| jobs as usize);
        if let Some(estimate) = standard.estimate(records, overhead, clusters)
            && estimate.is_news(self.estimate.as_ref())
        {
            progress.expect_duration(&estimate.to_string());
            self.estimate = Some(estimate);
        }
    }

    /// Adds the tests of crash images to the suite. Returns those that found nothing to test.
    fn add_image_results(
        &mut self,
        results: Vec<ImageResult>,
        progress: &dyn Progress,
    ) -> Vec<Untested> {
        let mut untested = Vec::new();
        for result in results {
            match result {
                ImageResult::Run(record, took) => {
                    // A failure was shown at once.
                    if record.result != RunResult::Fail {
                        progress.run_ends(&record, took);
                    }
                    self.goals.add_goal(Goal::test(&record.name));
                    self.campaign.records.push(*record);
                }
                ImageResult::NoImages(test) => untested.push(test),
                ImageResult::Unfinished(goal) => self.goals.add_goal(goal),
            }
        }
        untested
    }

    /// Saves and returns the final summary.
    pub fn conclude(&self) -> anyhow::Result<SuiteRecord> {
        self.campaign.batch.conclude(summary(&self.campaign, &self.goals))
    }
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

    // Only `merge` compares the rest, and reading the files takes time.
    if part.is_some() {
        let files: FileHashes = tests.iter().flat_map(inputs::hash_test).collect();
        header.identity.add_files("the tests", &files);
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
