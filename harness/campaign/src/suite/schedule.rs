//! The strategy that runs a suite: the standard tests as each becomes due, their crash images, the
//! suite's own tests, and the runs for remaining final commands.
//!
//! Tests run side by side, except for those that need the machine to themselves. Crash images get
//! one cluster, and any room that no test is ready to use. For example, they fill the machine while
//! the first tests measure the failover.
//!
//! If a test was undecided only because the machine was overloaded, we repeat it once, on its own. We
//! never repeat any other plan, because a second try must not turn a failure into a pass.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_judge as judge;
use splitbrain_record::{Goal, RunResult, SuitePlan, Untested};
use splitbrain_reports::text;
use splitbrain_runner::batch::{Batch, Progress};
use splitbrain_runner::pool::job::Job;
use splitbrain_runner::suite::plan::PlannedRun;

use super::budget::{self, Budget};
use super::final_commands;
use super::in_order::InOrder;
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::explore::image_test::{ImageResult, ImageTest};
use crate::standard::{Estimate, ImagePlan, StandardSuite};

/// A suite's tests, while they run.
pub(super) struct Schedule<'a> {
    standard: Option<&'a StandardSuite>,
    /// The standard runs' names, in the suite's order.
    standard_runs: Vec<String>,
    /// Whether we must ask the standard suite for the tests that have become due.
    has_new_measurement: bool,
    /// The latest estimate that the user has seen.
    estimate: Option<Estimate>,

    /// The tests that we have planned, in the order in which they should start.
    tests: Vec<PlannedRun>,
    /// The runs that are not among the tests and the goals yet.
    incoming: Vec<PlannedRun>,
    /// The names of the runs that we have started, in order.
    started: Vec<String>,
    images: Images,
    budget: Option<Budget>,

    goals: &'a mut SuitePlan,
    progress: Arc<dyn Progress>,
    live: Arc<InOrder>,
}

/// The tests of crash images, which run one after another.
#[derive(Default)]
struct Images {
    /// The names of all that have become due.
    planned: Vec<String>,
    waiting: VecDeque<ImagePlan>,
    current: Option<ImageTest>,
    /// The tests that found nothing to test.
    untested: Vec<Untested>,
}

impl<'a> Schedule<'a> {
    /// Prepares to run the `standard` tests and the suite's `own`. Each is added to `goals` when it
    /// is planned.
    pub(super) fn new(
        standard: Option<&'a StandardSuite>,
        own: &[PlannedRun],
        budget: Option<Duration>,
        goals: &'a mut SuitePlan,
        progress: Arc<dyn Progress>,
    ) -> Self {
        Schedule {
            standard,
            standard_runs: standard.map(StandardSuite::all_runs).unwrap_or_default(),
            has_new_measurement: true,
            estimate: None,
            tests: Vec::new(),
            incoming: own.to_vec(),
            started: Vec::new(),
            images: Images::default(),
            budget: budget.map(Budget::new),
            goals,
            live: InOrder::new(progress.clone()),
            progress,
        }
    }

    /// Lists what the budget left out, and returns the tests of crash images that found nothing to
    /// test.
    pub(super) fn finish(self, campaign: &Campaign<'_>) -> Vec<Untested> {
        if self.budget.is_none() || campaign.batch.pool.signals.is_interrupted() {
            return self.images.untested;
        }

        // There was no time for a second attempt, so the first one is the test's run.
        for test in self.tests.iter().filter(|test| needs_repetition(test, campaign)) {
            let first = campaign.runs.run(&text::first_attempt(&test.name));
            std::fs::rename(first.path(), campaign.runs.run(&test.name).path()).ok();
        }

        let records = &campaign.records;
        let mut left_out = self.standard.map(|all| all.remaining_runs(records)).unwrap_or_default();
        left_out.retain(|name| self.images.untested.iter().all(|test| test.name != *name));
        left_out.extend(self.tests.iter().map(|test| test.name.clone()));
        left_out.retain(|name| campaign.is_untried(name));
        budget::conclude(&left_out, &self.started, records, self.goals);
        self.images.untested
    }

    fn fits(&self, test: &PlannedRun, campaign: &Campaign<'_>) -> bool {
        self.budget.as_ref().is_none_or(|budget| budget.fits(test, campaign))
    }

    /// Plans the standard tests that the results so far allow.
    fn plan_standard_tests(&mut self, standard: &StandardSuite, campaign: &Campaign<'_>) {
        // A test that will be repeated has measured nothing yet.
        let mut settled = campaign.records.clone();
        for test in self.tests.iter().filter(|test| needs_repetition(test, campaign)) {
            settled.retain(|run| run.name != test.name);
        }

        let mut due = standard.due(&settled, campaign.batch.origin.seed);
        due.tests.retain(|test| self.tests.iter().all(|known| known.name != test.name));
        if let Some(budget) = &mut self.budget {
            budget.priorities.extend(due.priorities);
        } else if !due.tests.is_empty() {
            self.announce_estimate(standard, campaign);
        }
        self.incoming.extend(due.tests);

        due.images.retain(|test| !self.images.planned.contains(&test.name));
        self.images.planned.extend(due.images.iter().map(|test| test.name.clone()));
        self.images.waiting.extend(due.images);
    }

    /// Says how long the remaining standard tests will take, unless the user already knows.
    fn announce_estimate(&mut self, standard: &StandardSuite, campaign: &Campaign<'_>) {
        let Campaign { batch, records, .. } = campaign;
        let Some(overhead) = campaign.overhead() else { return };

        let clusters =
            batch.jobs.map_or_else(|| batch.pool.expected_parallelism(), |jobs| jobs as usize);
        if let Some(estimate) = standard.estimate(records, overhead, clusters)
            && estimate.is_news(self.estimate.as_ref())
        {
            self.progress.expect_duration(&estimate.to_string());
            self.estimate = Some(estimate);
        }
    }

    /// Adds the incoming runs to the tests and to the goals.
    fn admit_incoming(&mut self, campaign: &Campaign<'_>) -> anyhow::Result<()> {
        self.progress.batch_begins(&self.incoming);
        for test in std::mem::take(&mut self.incoming) {
            self.add_goal(Goal::test(&test.name));
            self.tests.push(test);
        }

        // Other tests wait for the measurements, and the suite's own tests come last.
        let standard = &self.standard_runs;
        let rank = |test: &PlannedRun| Some(self.budget.as_ref()?.priorities.get(&test.name)?.rank);
        self.tests
            .sort_by_key(|test| (!measures(test), !standard.contains(&test.name), rank(test)));
        self.save(campaign)
    }

    /// Adds a goal at its place in the suite, so that timing doesn't change the report's order.
    fn add_goal(&mut self, goal: Goal) {
        self.goals.add_goal(goal);

        let position = |goal: &Goal| self.standard_runs.iter().position(|name| *name == goal.name);
        self.goals.goals.sort_by_cached_key(|goal| position(goal).unwrap_or(usize::MAX));
    }

    /// Saves the summary, so that a killed process only loses the runs in progress.
    fn save(&self, campaign: &Campaign<'_>) -> anyhow::Result<()> {
        campaign.batch.save(super::summary(campaign, self.goals)).map(drop)
    }

    /// Concludes the current test of crash images if it has ended, and begins the next.
    fn advance_images(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        loop {
            if let Some(test) = &mut self.images.current
                && let Some(result) = test.take_result(campaign)?
            {
                self.add_image_result(result, campaign)?;
            }
            self.images.current.take_if(|test| test.is_over(campaign));

            if self.images.current.is_some() || !self.may_begin_images(campaign) {
                return Ok(());
            }
            let Some(plan) = self.images.waiting.pop_front() else { return Ok(()) };
            self.images.current = Some(ImageTest::begin(plan, &mut campaign.batch)?);
        }
    }

    /// Returns whether a test of crash images may begin. The measurements start first, because
    /// other tests wait for them. If the store's clusters must run alone, the images come last.
    fn may_begin_images(&self, campaign: &Campaign<'_>) -> bool {
        let Some(next) = self.images.waiting.front() else { return false };
        let fits = |budget: &Budget| budget.has_time_for(ImageTest::longest(next), campaign);
        if campaign.batch.pool.signals.is_interrupted() || !self.budget.as_ref().is_none_or(fits) {
            return false;
        }

        let measurements = || self.tests.iter().filter(|test| measures(test));
        if measurements().any(|test| campaign.batch.must_run_alone(test)) {
            return campaign.running().next().is_none() && self.next_alone(campaign).is_none();
        }
        !self.is_test_alone(campaign) && measurements().all(|test| !campaign.is_untried(&test.name))
    }

    fn add_image_result(
        &mut self,
        result: ImageResult,
        campaign: &mut Campaign<'_>,
    ) -> anyhow::Result<()> {
        // The budget may have cut some images short, so only a failure counts after its end.
        let has_failed =
            matches!(&result, ImageResult::Run(record, _) if record.result == RunResult::Fail);
        if !has_failed && self.budget.as_ref().is_some_and(|budget| budget.is_spent(campaign)) {
            return Ok(());
        }

        match result {
            ImageResult::Run(record, took) => {
                self.progress.run_ends(&record, took);
                campaign.batch.stop_if_failed(&record);
                self.add_goal(Goal::test(&record.name));
                campaign.add_result(*record, took)?;
            }
            ImageResult::NoImages(test) => self.images.untested.push(test),
            ImageResult::Unfinished(goal) => self.add_goal(goal),
        }
        self.save(campaign)
    }

    fn next_image(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        self.images.current.as_mut()?.propose(campaign)
    }

    /// Returns the test of crash images, if `plan` is one of its runs.
    fn image_test_of(&mut self, plan: &PlannedRun) -> Option<&mut ImageTest> {
        self.images.current.as_mut().filter(|_| plan.imaging.is_some())
    }

    /// Returns the next test that can run beside others.
    fn next_beside(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        // The baseline finds the store's rate, and other tests would lower it.
        let awaits_baseline =
            !campaign.has_results() && self.tests.iter().any(PlannedRun::is_baseline);
        let can_start = |test: &&PlannedRun| {
            campaign.is_untried(&test.name)
                && !campaign.batch.must_run_alone(test)
                && (measures(test) || !awaits_baseline)
                && self.fits(test, campaign)
        };
        self.tests.iter().find(can_start).map(proposal)
    }

    /// Returns the next test to start on an idle machine. The other tests are scaled to a
    /// measurement, so its repetition doesn't wait for them.
    fn next_alone(&self, campaign: &Campaign<'_>) -> Option<&PlannedRun> {
        let is_untried = |test: &&PlannedRun| campaign.is_untried(&test.name);
        let fitting = || self.tests.iter().filter(|test| self.fits(test, campaign));
        let overloaded = || fitting().filter(|test| needs_repetition(test, campaign));

        let measurement = overloaded().find(|test| measures(test));
        measurement.or_else(|| fitting().find(is_untried)).or_else(|| overloaded().next())
    }

    /// Returns whether a test that needs the machine to itself is in progress.
    fn is_test_alone(&self, campaign: &Campaign<'_>) -> bool {
        let mut running = self.tests.iter().filter(|test| campaign.is_running(&test.name));
        running.any(|test| {
            let is_repetition = campaign.log.runs_of(&test.name).next().is_some();
            is_repetition || campaign.batch.must_run_alone(test)
        })
    }
}

impl Strategy for Schedule<'_> {
    fn advance(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        if let Some(standard) = self.standard
            && std::mem::take(&mut self.has_new_measurement)
            && !campaign.batch.pool.signals.is_interrupted()
        {
            self.plan_standard_tests(standard, campaign);
        }
        if !self.incoming.is_empty() {
            self.admit_incoming(campaign)?;
        }
        self.advance_images(campaign)
    }

    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        if self.is_test_alone(campaign) {
            return None;
        }
        if ImageTest::running(campaign).is_empty()
            && let Some(image) = self.next_image(campaign)
        {
            return Some(image);
        }

        let is_idle = campaign.running().next().is_none();
        let beside = self.next_beside(campaign).or_else(|| self.next_image(campaign));
        if beside.is_none() && is_idle { self.next_alone(campaign).map(proposal) } else { beside }
    }

    fn starting(&mut self, job: &mut Job) {
        if let Some(test) = self.image_test_of(&job.plan) {
            return test.starting(job);
        }

        // An earlier session, or a plan with wrong measurements, may have left files here.
        if job.directory.path().exists() {
            job.directory.remove().unwrap_or_else(|error| tracing::error!("{error:#}"));
        }

        let turn = self.started.len();
        self.started.push(job.plan.name.clone());

        let total = self.tests.len();
        let number = total.min(turn + 1);
        let plan = job.plan.clone();
        let target = job.target_record.clone();
        self.live.update(turn, move |shown| shown.run_begins(number, total, &plan, &target));

        let live = self.live.clone();
        job.listener = Box::new(move |at, event, ok| {
            let event = event.cloned();
            live.update(turn, move |shown| shown.event(at, event.as_ref(), ok));
        });
    }

    fn absorb(&mut self, run: FinishedRun) -> anyhow::Result<Option<FinishedRun>> {
        let Some(test) = self.image_test_of(&run.plan) else { return Ok(Some(run)) };
        test.add(run)?;
        Ok(None)
    }

    fn assess(&mut self, _log: &Log, run: &mut FinishedRun) -> Files {
        if let Some(standard) = self.standard.filter(|_| measures(&run.plan)) {
            self.has_new_measurement = true;
            run.trial.standard = Some(standard.outcome(&run.record));
        }
        self.incoming.extend(final_commands::remaining(run));
        Files::Keep
    }

    fn logs_unfinished_runs(&self, batch: &Batch<'_>) -> bool {
        !batch.fail_fast && batch.pool.signals.is_interrupted()
    }

    fn replaces_runs(&self) -> bool {
        true
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        let turn =
            self.started.iter().rposition(|name| *name == trial.name).expect("we started it");
        let test = self.tests.iter().find(|test| test.name == trial.name).expect("it is listed");
        let record = campaign.records.last().expect("we keep every run");

        if needs_repetition(test, campaign) {
            // The first attempt may show a failure that the second misses.
            let runs = &campaign.runs;
            std::fs::rename(
                runs.run(&test.name).path(),
                runs.run(&text::first_attempt(&test.name)).path(),
            )
            .ok();
            self.progress.run_deferred(record);
        } else {
            self.progress.run_ends(record, trial.took);
            if !self.standard.is_some_and(|standard| standard.casts_doubt(record)) {
                campaign.batch.stop_if_failed(record);
            }
        }
        self.live.finish(turn);

        self.save(campaign)?;
        Ok(Next::Continue)
    }
}

fn proposal(test: &PlannedRun) -> Proposal {
    Proposal { plan: test.clone(), parts: Vec::new() }
}

/// Returns whether a test measures the store for the later standard tests.
fn measures(test: &PlannedRun) -> bool {
    test.observes.is_some()
}

fn needs_repetition(test: &PlannedRun, campaign: &Campaign<'_>) -> bool {
    let Campaign { batch, log, records, .. } = campaign;

    // We must not put somebody's running database through a second failover.
    let is_ours = !batch.targets.get(test).target.description().is_external();
    // Until a test has got past its setup, an error more likely means that the target is wrong.
    let can_start = records.iter().any(|run| run.result != RunResult::Environment);

    is_ours
        && can_start
        && records.iter().any(|run| run.name == test.name && judge::was_overloaded(run))
        && log.runs_of(&test.name).count() == 1
        && !batch.pool.signals.is_interrupted()
}
