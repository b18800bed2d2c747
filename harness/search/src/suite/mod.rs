//! Runs a suite as a campaign: the standard tests, and the suite's own.
//!
//! For example, `splitbrain run` on three tests makes each of them a goal, and `schedule` hands them
//! to the campaign. We rewrite `summary.json` as each run finishes.

mod final_commands;
mod in_order;
mod schedule;

use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_record::{Cause, FileHashes, SuitePlan, SuiteRecord, Waiver};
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
    goals: SuitePlan,
}

impl<'a> SuiteRun<'a> {
    /// Starts the suite that `log` describes, in the batch's directory.
    pub fn new(batch: Batch<'a>, log: Log) -> anyhow::Result<SuiteRun<'a>> {
        Ok(SuiteRun { campaign: Campaign::new(batch, log)?, goals: SuitePlan::default() })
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
        let mut schedule = Schedule::new(None, tests, &mut self.goals, progress);
        self.campaign.run(&mut schedule, Duration::MAX)
    }

    /// Executes the standard tests, and the suite's `own`. An obstacle to a standard test prevents a
    /// pass, unless it is `waived`.
    pub fn run_standard(
        &mut self,
        standard: &StandardSuite,
        own: &[PlannedRun],
        waived: &[Waiver],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<()> {
        progress.expect_names(&standard.names());
        // The goals are incomplete until every standard test has become due.
        self.goals.add_gap(Cause::Interrupted, "the standard suite has not finished");

        let mut schedule = Schedule::new(Some(standard), own, &mut self.goals, progress);
        self.campaign.run(&mut schedule, Duration::MAX)?;

        let untested = schedule.into_untested();
        if !self.campaign.batch.pool.signals.is_interrupted() {
            self.goals.gaps.clear();
            standard.conclude(&self.campaign.records, &untested, waived, &mut self.goals);
        }
        Ok(())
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
