//! Runs one `shrink` candidate until we know well enough how often it fails.
//!
//! We count the runs that are already in the log first. Delta debugging is deterministic, so a
//! resumed search gets the same answers, and quickly gets back to where it stopped.

use std::time::Duration;

use splitbrain_judge::measure::rate::{self, HitRate};
use splitbrain_record::{RunResult, Symptom};
use splitbrain_results::directory::RunDirectory;
use splitbrain_runner::suite::plan::PlannedRun;

use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::{fingerprint, to_yaml};

/// We give up on a plan after this many undecided runs in a row.
const UNDECIDED_MAX: u32 = 3;

/// The results from running one plan several times.
#[derive(Default)]
pub(super) struct FailureSample {
    pub failures: HitRate,
    /// The first run that failed.
    pub example: Option<RunDirectory>,
    /// If we gave up after too many undecided runs, the last run's reason.
    pub given_up: Option<String>,
    undecided_in_a_row: u32,
}

/// Runs a plan until `is_enough` returns true or `deadline` passes. After each decided run, we call
/// `is_enough` with the failures so far and whether that run showed `symptom`.
pub(super) fn take(
    campaign: &mut Campaign<'_>,
    plan: PlannedRun,
    symptom: &Symptom,
    deadline: Duration,
    is_enough: &mut dyn FnMut(HitRate, bool) -> bool,
) -> anyhow::Result<FailureSample> {
    let id = fingerprint(&to_yaml(&plan));
    let proposal = Proposal { plan, parts: vec![id.clone()] };
    let mut sampler = Sampler {
        proposal,
        symptom,
        is_enough,
        sample: FailureSample::default(),
        next: Next::Continue,
    };

    for trial in campaign.log.trials.iter().filter(|trial| trial.has_part(&id)) {
        if sampler.count(campaign, trial) == Next::Stop {
            return Ok(sampler.sample);
        }
    }

    campaign.run(&mut sampler, deadline)?;
    Ok(sampler.sample)
}

struct Sampler<'a> {
    proposal: Proposal,
    symptom: &'a Symptom,
    is_enough: &'a mut dyn FnMut(HitRate, bool) -> bool,
    sample: FailureSample,
    /// Once we have enough, a run that was still in progress must not change the sample.
    next: Next,
}

impl Strategy for Sampler<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        Some(campaign.again(&self.proposal))
    }

    fn assess(&mut self, _campaign: &Campaign<'_>, run: &mut FinishedRun) -> Files {
        // If a plan has become too small to test anything, we count it as no longer failing.
        run.trial.result = match rate::was_observed(self.symptom, &run.record) {
            Some(true) => RunResult::Fail,
            Some(false) => RunResult::Pass,
            None => RunResult::Undecided,
        };

        let is_example = run.trial.result == RunResult::Fail && self.sample.example.is_none();
        if is_example && self.next == Next::Continue { Files::Keep } else { Files::Remove }
    }

    fn observe(&mut self, campaign: &mut Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        if self.next == Next::Continue {
            self.next = self.count(campaign, trial);
        }
        Ok(self.next)
    }
}

impl Sampler<'_> {
    fn count(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> Next {
        let sample = &mut self.sample;
        if trial.result == RunResult::Undecided {
            sample.undecided_in_a_row += 1;
            sample.given_up =
                (sample.undecided_in_a_row >= UNDECIDED_MAX).then(|| trial.why.clone());
            return if sample.given_up.is_some() { Next::Stop } else { Next::Continue };
        }

        let directory = campaign.runs.run(&trial.name);
        if directory.path().exists() {
            sample.example.get_or_insert(directory);
        }

        let has_failed = trial.result == RunResult::Fail;
        sample.undecided_in_a_row = 0;
        sample.failures.add(has_failed);
        if (self.is_enough)(sample.failures, has_failed) { Next::Stop } else { Next::Continue }
    }
}
