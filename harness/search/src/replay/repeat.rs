//! `replay -n`: a campaign that runs one plan several times, to measure how often it fails.

use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_record::{RunRecord, SuitePlan, SuiteRecord};
use splitbrain_runner::suite::plan::PlannedRun;

use crate::campaign::log::{Header, Kind, Log};
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::{fingerprint, to_yaml};

/// The replays that one command runs.
pub struct Repetitions<'a> {
    /// One plan per replay. There must be at least one.
    pub plans: &'a [PlannedRun],
    /// Called after each replay, with the records so far and the time that the last replay took.
    pub progress: &'a dyn Fn(&[RunRecord], Micros),
}

impl Repetitions<'_> {
    /// Returns the header for the campaign log.
    pub fn header(&self) -> Header {
        let first = &self.plans[0];
        let subject = format!("{} replays", self.plans.len());
        Header::new(
            Kind::Replay,
            subject,
            fingerprint(&(to_yaml(first), self.plans.len())),
            first.seed,
        )
    }

    /// Runs the replays that are not in the log yet, and returns a summary for all replays.
    pub fn run(mut self, mut campaign: Campaign<'_>) -> anyhow::Result<SuiteRecord> {
        campaign.run(&mut self, Duration::MAX)?;

        campaign.records.sort_by(|a, b| a.name.cmp(&b.name));
        campaign.conclude(self.suite_plan())
    }

    fn suite_plan(&self) -> SuitePlan {
        SuitePlan::for_tests(self.plans.iter().map(|plan| &plan.name))
    }
}

impl Strategy for Repetitions<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let plan = self.plans.iter().find(|plan| campaign.is_untried(&plan.name))?;
        Some(Proposal { plan: plan.clone(), parts: Vec::new() })
    }

    fn assess(&mut self, _log: &Log, _run: &mut FinishedRun) -> Files {
        Files::Keep
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        campaign.batch.save(campaign.batch.summary(self.suite_plan(), campaign.records.clone()))?;
        (self.progress)(&campaign.records, trial.took);
        Ok(Next::Continue)
    }
}
