//! A sweep's first runs. One records which functions run under load, and a few more measure the
//! failover time.

use splitbrain_config::units::Time;
use splitbrain_record::{EventRecord, Goal, RunResult};
use splitbrain_runner::evaluate::read_events;

use super::StallSweep;
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::findings;
use crate::plans::calibration::time_until_met;

const RECORDING: &str = "recording";

/// The trial part that marks a run whose faults are plain pauses.
pub(super) const PAUSE: &str = "pause";

/// How many failovers we measure. Election timeouts are random, so we use the longest.
const FAILOVERS: usize = 3;

/// How many times we try a recording that doesn't pass.
const ATTEMPTS: usize = 2;

pub(super) struct Preparation<'a> {
    sweep: &'a StallSweep<'a>,
    recording: Proposal,
    failovers: Vec<Proposal>,
}

impl<'a> Preparation<'a> {
    pub(super) fn new(sweep: &'a StallSweep<'a>) -> anyhow::Result<Self> {
        let planner = &sweep.planner;
        let recording =
            Proposal { plan: planner.recording(RECORDING)?, parts: vec!["no-faults".to_string()] };

        let mut failovers = Vec::new();
        if planner.has_failover() {
            for number in 1..=FAILOVERS {
                let plan = planner.failover(&format!("failover-{number}"))?;
                failovers.push(Proposal { plan, parts: vec![PAUSE.to_string()] });
            }
        }
        Ok(Preparation { sweep, recording, failovers })
    }
}

impl Strategy for Preparation<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let log = &campaign.log;
        if passed_recording(log).is_none() {
            let may_start =
                log.runs_of(RECORDING).count() < ATTEMPTS && !campaign.is_running(RECORDING);
            return may_start.then(|| self.recording.clone());
        }

        self.failovers.iter().find(|proposal| campaign.is_untried(&proposal.plan.name)).cloned()
    }

    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        findings::diagnose(run, log, self.sweep.subject);

        let micros = run.record.faults.first().and_then(time_until_met);
        run.trial.failover = micros.map(|micros| Time::from_millis((micros / 1000) as u32));
        Files::Keep
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        self.sweep.announce(campaign, trial)?;
        Ok(Next::Continue)
    }
}

/// Returns the longest failover that we measured.
pub(super) fn failover(log: &Log) -> Option<Time> {
    log.trials.iter().filter_map(|trial| trial.failover).max()
}

/// Returns the recording's events, or nothing unless it passed. If the store fails without faults,
/// we can't blame later failures on a stall.
pub(super) fn recorded(campaign: &Campaign<'_>) -> anyhow::Result<Vec<EventRecord>> {
    let Some(recording) = passed_recording(&campaign.log) else { return Ok(Vec::new()) };
    read_events(&campaign.runs.run(&recording.name).events())
}

/// Returns the goal that the store passes without faults. If it does not, we can't blame a failure on a stall.
pub(super) fn recording_goal(log: &Log) -> Goal {
    let runs = log.runs_of(RECORDING).map(|trial| trial.name.clone()).collect();
    Goal { name: "the store without faults".to_string(), runs, why_untested: None }
}

pub(super) fn passed_recording(log: &Log) -> Option<&Trial> {
    log.runs_of(RECORDING).find(|trial| trial.result == RunResult::Pass)
}
