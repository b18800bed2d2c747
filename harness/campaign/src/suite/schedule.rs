//! The strategy that runs a suite, also at the start of a search: the standard tests as each becomes due, their
//! crash images, the suite's own tests, and the runs for remaining final commands.
//!
//! Tests run side by side, except for those that need the machine to themselves. Crash images get
//! one cluster, and any room that no test is ready to use. For example, they fill the machine while
//! the first tests measure the failover.
//!
//! If a test was undecided only because the machine was overloaded, it gets another attempt, on its own.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::Once;
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_record::{
    Event, ExitCause, ProcessChange, Rerun, RunId, RunRecord, RunResult, TestId, Untested,
};
use splitbrain_runner::batch::{Batch, Progress};
use splitbrain_runner::pool::job::Job;
use splitbrain_runner::suite::plan::PlannedRun;

use super::budget::{self, Budget};
use super::final_commands;
use super::in_order::InOrder;
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::explore::image_test::{ImageResult, ImageTest};
use crate::standard::{Estimate, ImagePlan, Priority, StandardSuite, stands_for};

/// A suite's tests, while they run.
pub(crate) struct Schedule {
    pub(super) standard: Option<StandardSuite>,
    /// Whether we must ask the standard suite for the tests that have become due.
    pub(super) has_news: bool,
    /// The latest estimate that the user has seen.
    estimate: Option<Estimate>,

    /// The tests that we have planned, including those that have ended.
    pub(super) tests: Vec<Test>,
    /// Whether the saved summary lacks a test or a result.
    is_unsaved: bool,
    pub(super) images: Images,
    pub(super) budget: Option<Budget>,
    /// How many attempts a test gets if it is undecided, for whatever reason.
    pub(crate) attempts_max: usize,

    progress: Arc<dyn Progress>,
    live: Arc<InOrder>,
    /// The names of the runs that `live` has seen start, in order.
    started: Vec<String>,
}

/// One planned run.
pub(super) struct Test {
    pub name: String,
    proposal: Proposal,
    pub priority: Priority,
}

impl Test {
    pub(super) fn plan(&self) -> &PlannedRun {
        &self.proposal.plan
    }

    /// Returns whether the test measures the store for the later standard tests.
    pub(super) fn measures(&self) -> bool {
        self.plan().observes.is_some()
    }
}

/// The tests of crash images, which run one after another.
#[derive(Default)]
pub(super) struct Images {
    /// All that have become due.
    pub planned: Vec<RunId>,
    pub waiting: VecDeque<ImagePlan>,
    current: Option<ImageTest>,
    /// The tests that found nothing to test.
    pub untested: Vec<(TestId, Untested)>,
    /// The tests that ended without a result, each with the reason.
    pub unfinished: Vec<(RunId, String)>,
}

impl Schedule {
    /// Prepares to run the `standard` tests, and any that are added.
    pub(crate) fn new(
        standard: Option<StandardSuite>,
        seed: Seed,
        budget: Option<Duration>,
    ) -> Schedule {
        Schedule {
            standard: standard.map(|standard| standard.with_seed(seed)),
            has_news: true,
            estimate: None,
            tests: Vec::new(),
            is_unsaved: true,
            images: Images::default(),
            budget: budget.map(Budget::new),
            attempts_max: 1,
            progress: Arc::new(()),
            live: InOrder::new(Arc::new(())),
            started: Vec::new(),
        }
    }

    /// Shows the runs from now on in `progress`. No run may be in progress.
    pub(super) fn show(&mut self, progress: Arc<dyn Progress>) {
        self.live = InOrder::new(progress.clone());
        self.progress = progress;
        self.started.clear();
    }

    /// Sets aside the earlier sessions' runs that need another attempt.
    pub(crate) fn take_over(&self, campaign: &mut Campaign<'_>) {
        let runs = campaign.records.iter().filter(|run| is_scheduled(&run.id));
        let names: Vec<String> = runs
            .filter(|run| self.needs_attempt(run, campaign))
            .map(|run| run.name.clone())
            .collect();
        for name in names {
            campaign.set_aside(&name);
        }
    }

    /// Adds a suite's own tests.
    pub(super) fn add_own(
        &mut self,
        own: &[PlannedRun],
        campaign: &Campaign<'_>,
    ) -> anyhow::Result<()> {
        let proposals = own.iter().map(|plan| Proposal { plan: plan.clone(), parts: Vec::new() });
        self.add(
            proposals.zip(budget::priorities(own, self.standard.is_some())).collect(),
            campaign,
        )
    }

    fn add(
        &mut self,
        new: Vec<(Proposal, Priority)>,
        campaign: &Campaign<'_>,
    ) -> anyhow::Result<()> {
        if new.is_empty() {
            return Ok(());
        }
        self.progress
            .batch_begins(&new.iter().map(|(test, _)| test.plan.clone()).collect::<Vec<_>>());
        self.is_unsaved = true;

        let first = self.tests.len();
        for (proposal, priority) in new {
            let name = proposal.plan.name();
            if let Some(budget) = &mut self.budget
                && (campaign.log.attempts(&name).next().is_some()
                    || campaign.runs.run(&name).path().exists())
            {
                budget.begin(&name, Duration::ZERO);
            }
            self.tests.push(Test { name, proposal, priority });
        }
        (first..self.tests.len()).try_for_each(|index| self.add_final_commands(index, campaign))
    }

    fn add_final_commands(&mut self, index: usize, campaign: &Campaign<'_>) -> anyhow::Result<()> {
        let Test { proposal, priority, .. } = &self.tests[index];
        let is_taken = |id: &RunId| self.tests.iter().any(|test| test.name == id.to_string());
        let plans = final_commands::remaining(&proposal.plan, campaign, &is_taken)?;

        let new = plans
            .into_iter()
            .map(|plan| (Proposal { plan, parts: proposal.parts.clone() }, *priority));
        self.add(new.collect(), campaign)
    }

    /// Plans the standard tests that the results so far allow.
    fn plan_standard_tests(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        let Some(standard) = &self.standard else { return Ok(()) };
        let outcomes = standard.outcomes(&campaign.records);
        let mut due = standard.due(&outcomes, campaign.batch.origin.seed);
        let is_new = |(test, _): &(Proposal, Priority)| {
            self.tests.iter().all(|known| known.plan().id != test.plan.id)
        };
        due.tests.retain(is_new);
        let mut rests = standard.rests(&campaign.records, campaign.batch.origin.seed);
        rests.retain(is_new);

        if let Some(budget) = &mut self.budget {
            budget.unplanned = standard.essential_later(&outcomes);
        } else if !due.tests.is_empty()
            && let Some(overhead) = campaign.overhead()
            && let Some(estimate) =
                standard.estimate(&campaign.records, overhead, campaign.clusters())
            && estimate.is_news(self.estimate.as_ref())
        {
            self.progress.notice(&estimate.to_string());
            self.estimate = Some(estimate);
        }

        due.images.retain(|test| !self.images.planned.contains(&test.id));
        self.images.planned.extend(due.images.iter().map(|test| test.id.clone()));
        due.images.retain(|test| campaign.records.iter().all(|run| !stands_for(run, &test.id)));
        self.images.waiting.extend(due.images);

        due.tests.extend(rests);
        let plans: Vec<PlannedRun> = due.tests.iter().map(|(test, _)| test.plan.clone()).collect();
        campaign.batch.targets.add(&plans, 1)?;
        self.add(due.tests, campaign)
    }

    /// Returns whether every test that has time for it has started, and leaves room for other runs beside it.
    pub(crate) fn has_started_all(&self, campaign: &Campaign<'_>) -> bool {
        let has_started = |test: &Test| {
            if test.measures() {
                campaign.record(&test.name).is_some()
            } else {
                let is_left_out =
                    |budget: &Budget| !budget.is_required(test) && !budget.fits(test, campaign);
                !campaign.is_due(&test.name) || self.budget.as_ref().is_some_and(is_left_out)
            }
        };
        self.tests.iter().all(has_started) && !self.is_test_alone(campaign)
    }

    /// Returns the tests that may start, in the order in which they should.
    fn startable(&self, campaign: &Campaign<'_>) -> Vec<&Test> {
        let mut due: Vec<&Test> =
            self.tests.iter().filter(|test| campaign.is_due(&test.name)).collect();

        // Optional tests must not use up the time while a required one waits.
        if let Some(budget) = &self.budget {
            let is_waiting =
                !budget.unplanned.is_empty() || due.iter().any(|test| budget.is_required(test));
            due.retain(|test| {
                budget.is_required(test) || (!is_waiting && budget.fits(test, campaign))
            });
            due.sort_by_key(|test| test.priority.rank);
        }

        // Other tests wait for the measurements, and the suite's own tests come last.
        due.sort_by_key(|test| (!test.measures(), !test.plan().id.test.is_standard));
        due
    }

    /// Returns the next test that can run beside others.
    fn next_beside(&self, campaign: &Campaign<'_>) -> Option<&Test> {
        // The baseline finds the store's rate, and other tests would lower it.
        let is_open_baseline =
            |test: &Test| test.plan().is_baseline() && campaign.record(&test.name).is_none();
        let awaits_baseline = !campaign.has_results() && self.tests.iter().any(is_open_baseline);
        let mut startable = self.startable(campaign).into_iter();
        startable.find(|test| !runs_alone(test, campaign) && (test.measures() || !awaits_baseline))
    }

    /// Returns the next test to start on an idle machine. The other tests are scaled to a
    /// measurement, so its next attempt doesn't wait for them.
    fn next_alone(&self, campaign: &Campaign<'_>) -> Option<&Test> {
        let can_wait = |test: &&Test| !test.measures() && was_overloaded(test, campaign);
        self.startable(campaign).into_iter().min_by_key(can_wait)
    }

    /// Returns whether a test that needs the machine to itself is in progress.
    fn is_test_alone(&self, campaign: &Campaign<'_>) -> bool {
        self.tests.iter().any(|test| campaign.is_running(&test.name) && runs_alone(test, campaign))
    }

    /// Returns whether a finished test gets another attempt. A failure never does, because a second try must
    /// not turn it into a pass.
    fn needs_attempt(&self, run: &RunRecord, campaign: &Campaign<'_>) -> bool {
        let attempts = || campaign.log.attempts(&run.name).filter(|trial| !trial.is_cut_short);
        let is_inconclusive = matches!(run.result, RunResult::Undecided | RunResult::Environment);

        // We must not put somebody's running database through a second failover.
        let mut targets = campaign.batch.targets.opened();
        let is_ours = targets
            .all(|it| it.record.name != run.target.name || !it.target.description().is_external());
        // Until a test has got past its setup, an error more likely means that the target is wrong.
        let can_start =
            campaign.log.trials.iter().any(|trial| trial.result != RunResult::Environment);
        let is_first_overload = splitbrain_judge::was_overloaded(run)
            && attempts().filter(|trial| trial.was_overloaded).count() == 1;

        is_ours
            && can_start
            && (is_first_overload || (is_inconclusive && attempts().count() < self.attempts_max))
    }

    /// Concludes the current test of crash images if it has ended, and begins the next.
    fn advance_images(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        loop {
            while let Some(test) = &mut self.images.current
                && let Some(result) = test.take_result(campaign)?
            {
                self.is_unsaved = true;
                match result {
                    ImageResult::Run(record, took) => {
                        self.progress.run_ends(&record, took);
                        campaign.batch.stop_if_failed(&record);
                    }
                    ImageResult::NoImages(why) => {
                        self.images.untested.push((test.id.test.clone(), why))
                    }
                    ImageResult::Unfinished(why) => {
                        self.images.unfinished.push((test.id.clone(), why))
                    }
                }
            }
            self.images.current.take_if(|test| test.is_over(campaign));

            if self.images.current.is_some() || !self.may_begin_images(campaign) {
                return Ok(());
            }
            let Some(plan) = self.images.waiting.pop_front() else { return Ok(()) };
            self.images.current = Some(ImageTest::begin(plan, campaign)?);
        }
    }

    /// Returns whether a test of crash images may begin. The measurements start first, because
    /// other tests wait for them. If the store's clusters must run alone, the images come last.
    fn may_begin_images(&self, campaign: &Campaign<'_>) -> bool {
        let Some(next) = self.images.waiting.front() else { return false };
        let fits = |budget: &Budget| {
            ImageTest::has_begun(next, campaign)
                || budget.has_time_for(ImageTest::longest(next), campaign)
        };
        if campaign.batch.is_interrupted() || !self.budget.as_ref().is_none_or(fits) {
            return false;
        }

        let measurements = || self.tests.iter().filter(|test| test.measures());
        if measurements().any(|test| campaign.batch.must_run_alone(test.plan())) {
            return campaign.running().next().is_none() && self.next_alone(campaign).is_none();
        }
        !self.is_test_alone(campaign) && measurements().all(|test| !campaign.is_due(&test.name))
    }

    fn next_image(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        self.images.current.as_mut()?.propose(campaign)
    }

    /// Returns the test of crash images, if `id` is one of its runs.
    fn image_test_of(&mut self, id: &RunId) -> Option<&mut ImageTest> {
        self.images.current.as_mut().filter(|test| test.has_run(id))
    }

    /// Saves the summary, so that a killed process only loses the runs in progress.
    fn save(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        if std::mem::take(&mut self.is_unsaved) {
            campaign.goals = self.goals(campaign);
            campaign.save()?;
        }
        Ok(())
    }
}

impl Strategy for Schedule {
    fn advance(&mut self, campaign: &mut Campaign<'_>) -> anyhow::Result<()> {
        if !campaign.batch.is_interrupted() {
            if std::mem::take(&mut self.has_news) {
                self.plan_standard_tests(campaign)?;
            }
            if let Some(note) =
                self.budget.as_mut().and_then(|budget| budget.news(&self.tests, campaign))
            {
                self.progress.notice(&note);
            }
        }
        self.advance_images(campaign)?;
        self.save(campaign)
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
        let beside = self.next_beside(campaign).map(|test| test.proposal.clone());
        let beside = beside.or_else(|| self.next_image(campaign));
        let mut test = match beside {
            None if is_idle => self.next_alone(campaign)?.proposal.clone(),
            beside => beside?,
        };

        // A measurement must be of the store as it comes back by itself.
        let plan = &mut test.plan;
        plan.outlasts_crashes = plan.id.test.is_standard
            && plan.imaging.is_none()
            && plan.observes.is_none()
            && !campaign.batch.fail_fast;

        if let Some(budget) = &mut self.budget {
            budget.begin(&test.plan.name(), campaign.elapsed());
        }
        Some(test)
    }

    fn starting(&mut self, job: &mut Job) {
        if self.image_test_of(&job.plan.id).is_some() {
            return;
        }

        let turn = self.started.len();
        self.started.push(job.plan.name());

        let total = self.tests.len();
        let number = total.min(turn + 1);
        let plan = job.plan.clone();
        let target = job.target_record.clone();
        self.live.update(turn, move |shown| shown.run_begins(number, total, &plan, &target));

        let (live, progress) = (self.live.clone(), self.progress.clone());
        let (name, goes_on) = (job.plan.name(), job.plan.outlasts_crashes);
        let first_crash = Once::new();
        job.listener = Box::new(move |at, event, ok| {
            if let Some(Event::Process {
                node,
                change: ProcessChange::Exited { status, cause: ExitCause::Crash },
                ..
            }) = event
                && goes_on
            {
                let notice = format!("In {name}, {node} has crashed ({status}).");
                first_crash.call_once(|| progress.notice(&notice));
            }

            let event = event.cloned();
            live.update(turn, move |shown| shown.event(at, event.as_ref(), ok));
        });
    }

    fn assess(&mut self, campaign: &Campaign<'_>, run: &mut FinishedRun) -> Files {
        if let Some(test) = self.image_test_of(&run.plan.id) {
            return test.assess(campaign, run);
        }
        if let Some(standard) = self.standard.as_ref().filter(|_| run.plan.observes.is_some()) {
            self.has_news = true;
            run.trial.standard = Some(standard.outcome(&run.record));
        }
        Files::Keep
    }

    fn logs_unfinished_runs(&self, batch: &Batch<'_>) -> bool {
        !batch.fail_fast && batch.is_interrupted()
    }

    fn observe(&mut self, campaign: &mut Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        if let Some(test) = self.image_test_of(&trial.id) {
            test.observe(campaign);
            self.is_unsaved |= trial.result == RunResult::Fail;
            return Ok(Next::Continue);
        }

        let turn =
            self.started.iter().rposition(|name| *name == trial.name).expect("we started it");
        let index =
            self.tests.iter().position(|test| test.name == trial.name).expect("it is listed");
        let record = campaign.record(&trial.name).expect("we keep every run");

        if self.needs_attempt(record, campaign)
            && !trial.is_cut_short
            && !campaign.batch.is_interrupted()
        {
            self.progress.run_deferred(record);
            campaign.set_aside(&trial.name);
        } else {
            self.progress.run_ends(record, trial.took);
            self.has_news |= record.result == RunResult::Fail;
            campaign.batch.stop_if_failed(record);
        }
        self.live.finish(turn);

        self.add_final_commands(index, campaign)?;
        self.is_unsaved = true;
        self.save(campaign)?;
        Ok(Next::Continue)
    }
}

/// Returns whether a run is one of a schedule's tests, and neither serves crash images nor a search.
pub(crate) fn is_scheduled(id: &RunId) -> bool {
    match id.replay {
        Some(Rerun::Again(_)) => false,
        Some(_) => true,
        None => !id.is_searched() && !id.is_for_images(),
    }
}

fn was_overloaded(test: &Test, campaign: &Campaign<'_>) -> bool {
    campaign.log.attempts(&test.name).any(|trial| trial.was_overloaded)
}

fn runs_alone(test: &Test, campaign: &Campaign<'_>) -> bool {
    campaign.batch.must_run_alone(test.plan()) || was_overloaded(test, campaign)
}
