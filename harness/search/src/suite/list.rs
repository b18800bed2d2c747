//! The strategy that runs a fixed list of tests.
//!
//! Tests run side by side, except for those that need the machine to themselves. If a test was
//! undecided only because the machine was overloaded, we repeat it once, on its own. We never repeat
//! any other test, because a second try must not turn a failure into a pass.

use std::sync::Arc;

use splitbrain_judge as judge;
use splitbrain_record::{RunResult, SuitePlan};
use splitbrain_reports::text;
use splitbrain_runner::batch::{Batch, Progress};
use splitbrain_runner::pool::job::Job;
use splitbrain_runner::suite::plan::PlannedRun;

use super::final_commands;
use super::in_order::InOrder;
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};

/// Some of a suite's tests, while they run.
pub(super) struct TestList<'a> {
    tests: &'a [PlannedRun],
    /// The whole suite's goals, for the summary that we save after each run.
    goals: &'a SuitePlan,
    progress: Arc<InOrder>,
    /// Waits until the suite's work on other threads has ended.
    wait_for_background: &'a dyn Fn(),
    /// The names of the runs that we have started, in order.
    started: Vec<String>,
    /// The runs that the finished tests still need.
    pub(super) follow_ups: Vec<PlannedRun>,
}

impl<'a> TestList<'a> {
    pub(super) fn new(
        tests: &'a [PlannedRun],
        goals: &'a SuitePlan,
        progress: Arc<dyn Progress>,
        wait_for_background: &'a dyn Fn(),
    ) -> Self {
        let progress = InOrder::new(progress);
        TestList {
            tests,
            goals,
            progress,
            wait_for_background,
            started: Vec::new(),
            follow_ups: Vec::new(),
        }
    }
}

impl Strategy for TestList<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let untried = || self.tests.iter().filter(|test| campaign.is_untried(&test.name));
        let mut next = untried().find(|test| !campaign.batch.must_run_alone(test));
        if next.is_none() && campaign.running().next().is_none() {
            let overloaded = || self.tests.iter().find(|test| needs_repetition(test, campaign));
            next = untried().next().or_else(overloaded).inspect(|_| (self.wait_for_background)());
        }
        Some(Proposal { plan: next?.clone(), parts: Vec::new() })
    }

    fn starting(&mut self, job: &mut Job) {
        let turn = self.started.len();
        self.started.push(job.plan.name.clone());

        let total = self.tests.len();
        let number = total.min(turn + 1);
        let plan = job.plan.clone();
        let target = job.target_record.clone();
        self.progress.update(turn, move |shown| shown.run_begins(number, total, &plan, &target));

        let progress = self.progress.clone();
        job.listener = Box::new(move |at, event, ok| {
            let event = event.cloned();
            progress.update(turn, move |shown| shown.event(at, event.as_ref(), ok));
        });
    }

    fn assess(&mut self, _log: &Log, run: &mut FinishedRun) -> Files {
        self.follow_ups.extend(final_commands::remaining(run));
        Files::Keep
    }

    fn logs_unfinished_runs(&self, batch: &Batch<'_>) -> bool {
        !batch.fail_fast
    }

    fn replaces_runs(&self) -> bool {
        true
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        let turn =
            self.started.iter().rposition(|name| *name == trial.name).expect("we started it");
        let test = self.tests.iter().find(|test| test.name == trial.name).expect("it is listed");
        let record = campaign.records.last().expect("we keep every run").clone();

        let took = trial.took;
        if needs_repetition(test, campaign) {
            // The first attempt may show a failure that the second misses.
            let runs = &campaign.runs;
            std::fs::rename(
                runs.run(&test.name).path(),
                runs.run(&text::first_attempt(&test.name)).path(),
            )
            .ok();
            self.progress.update(turn, move |shown| shown.run_deferred(&record));
        } else if record.result == RunResult::Fail {
            self.progress.out_of_turn().run_ends(&record, took);
            campaign.batch.stop_if_failed(&record);
        } else {
            self.progress.update(turn, move |shown| shown.run_ends(&record, took));
        }
        self.progress.finish(turn);

        // If this process is killed, it only loses the runs in progress.
        campaign.batch.save(super::summary(campaign, self.goals))?;
        Ok(Next::Continue)
    }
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
