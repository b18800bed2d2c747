//! Runs a suite as a campaign: the standard tests, and the suite's own.
//!
//! For example, `splitbrain run` on three tests makes each of them a goal, and `schedule` hands them
//! to the campaign. We rewrite `summary.json` as each run finishes.

mod budget;
pub mod choice;
pub mod earlier;
mod final_commands;
mod goals;
mod in_order;
mod outstanding;
pub mod prepare;
pub(crate) mod schedule;
pub mod store;

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use splitbrain_history::seed::Seed;
use splitbrain_record::{FileHashes, SuiteRecord, Waiver};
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
    schedule: Schedule,
    waived: Vec<Waiver>,
}

/// What a suite runs besides its own tests, and for how long.
#[derive(Default)]
pub struct Options {
    /// The standard tests.
    pub standard: Option<StandardSuite>,
    /// The time within which optional tests should end.
    pub budget: Option<Duration>,
    /// The obstacles to standard tests that do not prevent a pass.
    pub waived: Vec<Waiver>,
}

impl<'a> SuiteRun<'a> {
    /// Starts or resumes the suite that `log` describes, in the batch's directory.
    pub fn new(batch: Batch<'a>, log: Log, options: Options) -> anyhow::Result<SuiteRun<'a>> {
        let Options { mut standard, budget, waived } = options;
        let mut campaign = Campaign::new(batch, log)?;
        if let Some(standard) = &mut standard {
            standard.prefer_own(&campaign.records);
        }

        let schedule = Schedule::new(standard, campaign.batch.origin.seed, budget);
        schedule.take_over(&mut campaign);
        Ok(SuiteRun { campaign, schedule, waived })
    }

    /// Executes a whole suite that has only these tests.
    pub fn complete(
        batch: Batch<'a>,
        tests: &[PlannedRun],
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<(SuiteRecord, Batch<'a>)> {
        let log = Log::open(header(tests, None, batch.origin.seed, None)?, None)?;
        let mut suite = SuiteRun::new(batch, log, Options::default())?;
        suite.run(tests, &progress)?;
        Ok((suite.conclude()?, suite.campaign.batch))
    }

    /// Adds the suite's `own` tests to its goals, and executes all tests that have not run yet.
    pub fn run(&mut self, own: &[PlannedRun], progress: &Arc<dyn Progress>) -> anyhow::Result<()> {
        if let Some(standard) = &self.schedule.standard {
            progress.expect_names(&standard.names());
        }
        self.schedule.show(progress.clone());
        self.schedule.add_own(own, &self.campaign)?;
        self.run_due_tests()?;
        self.confirm_measurements(progress.as_ref())
    }

    fn run_due_tests(&mut self) -> anyhow::Result<()> {
        self.schedule.has_news = true;
        self.campaign.run(&mut self.schedule, Duration::MAX)
    }

    /// Measures the store if the results cast doubt on reused measurements. A test whose plan was wrong then
    /// gets another attempt, if it still applies and has not failed.
    fn confirm_measurements(&mut self, progress: &dyn Progress) -> anyhow::Result<()> {
        let standard =
            self.schedule.standard.as_mut().filter(|_| !self.campaign.batch.is_interrupted());
        let Some(old) =
            standard.and_then(|standard| standard.take_doubtful(&self.campaign.records))
        else {
            return Ok(());
        };
        progress.notice("The earlier measurements may be out of date. Measuring again.");
        self.run_due_tests()?;

        let SuiteRun { campaign, schedule, .. } = self;
        let Some(standard) =
            schedule.standard.as_ref().filter(|_| !campaign.batch.is_interrupted())
        else {
            return Ok(());
        };
        let misled = standard.misled_tests(&old, &standard.outcomes(&campaign.records));
        let mut names = Vec::new();
        schedule.tests.retain(|test| {
            let is_misled =
                misled.contains(&test.plan().id.test.to_string()) && campaign.set_aside(&test.name);
            names.extend(is_misled.then(|| test.name.clone()));
            !is_misled
        });
        if names.is_empty() {
            return Ok(());
        }

        let names = names.join(", ");
        progress.notice(&format!(
            "The new measurements do not confirm the plans of {names}, which no longer count."
        ));
        self.run_due_tests()
    }

    /// Saves and returns the final summary.
    pub fn conclude(&mut self) -> anyhow::Result<SuiteRecord> {
        self.campaign.goals = self.schedule.final_goals(&self.campaign, &self.waived);
        self.campaign.conclude()
    }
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

    let targets: Vec<_> = tests.iter().map(|test| (&test.target, &test.control)).collect();
    header
        .identity
        .add("description of the target", fingerprint(&inputs::portable(json!(targets))));

    if part.is_some() {
        let standard = standard.into_iter().flat_map(StandardSuite::possible_runs);
        header
            .tests
            .extend(standard.map(|id| id.to_string()).chain(tests.iter().map(PlannedRun::name)));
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
