//! The strategy of a sweep: runs a list of plans, and repeats those that decide nothing.

use splitbrain_history::Micros;
use splitbrain_record::{FaultRecord, RunResult};
use splitbrain_reports::text::{self, TrialOutcome};

use super::sites::Site;
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::Trial;
use crate::search::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::search::findings;
use crate::search::known::KnownBugs;

/// How often a run is tried that decides nothing. Threads race, so a point can be missed once.
const ATTEMPTS: usize = 2;

/// A run of the sweep.
pub(super) struct Planned {
    pub proposal: Proposal,
    /// The site at which it must crash; `None` for a recording.
    pub site: Option<Site>,
}

/// The recordings or the trials of a sweep.
pub(super) struct Runs<'a> {
    pub all: &'a [Planned],
    pub known: &'a KnownBugs,
    pub until_failure: bool,
    /// Gets each finished run, with the number of runs that are left.
    pub progress: &'a dyn Fn(&text::Trial, usize),
}

impl Runs<'_> {
    fn pending(&self, log: &Log) -> impl Iterator<Item = &Proposal> {
        let proposals = self.all.iter().map(|planned| &planned.proposal);
        proposals.filter(|proposal| !is_done(log, &proposal.plan.name))
    }
}

impl Strategy for Runs<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        self.pending(&campaign.log)
            .find(|proposal| !campaign.is_running(&proposal.plan.name))
            .cloned()
    }

    /// Has a run judged by whether it crashed at its planned site. The files are kept unless the run will be
    /// repeated.
    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        let planned = self.all.iter().find(|planned| planned.proposal.plan.name == run.trial.plan);
        let site = planned.and_then(|planned| planned.site.as_ref());
        let missed = site.and_then(|site| miss(&run.record.faults, site));
        run.trial.is_complete = missed.is_none();

        // The summary of a sweep has the results of its trials.
        run.record =
            findings::diagnose(run, &findings::Requirement::CrashPoint { missed }, log, self.known);
        let trial = &run.trial;

        // This run is not in the log yet.
        let attempts = log.runs_of(&trial.plan).count() + 1;
        let will_be_repeated = trial.result == RunResult::Undecided && attempts < ATTEMPTS;
        if will_be_repeated { Files::Remove } else { Files::Keep }
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        campaign.save_unfinished_summary()?;

        let log = &campaign.log;
        if is_done(log, &trial.plan) {
            (self.progress)(&outcome(log, &trial.plan), self.pending(log).count());
        }

        let is_over = self.until_failure && trial.result == RunResult::Fail;
        Ok(if is_over { Next::Stop } else { Next::Continue })
    }
}

fn is_done(log: &Log, plan: &str) -> bool {
    let mut runs = log.runs_of(plan);
    runs.clone().count() >= ATTEMPTS || runs.any(|trial| trial.result != RunResult::Undecided)
}

/// Returns the last attempt of a plan, for the report.
pub(super) fn outcome(log: &Log, plan: &str) -> text::Trial {
    let last = if is_done(log, plan) { log.runs_of(plan).last() } else { None };
    let Some(trial) = last else { return text::Trial::not_run(plan.to_string()) };

    let outcome = match trial.result {
        RunResult::Undecided if !trial.is_complete => TrialOutcome::NotReached,
        RunResult::Pass if !trial.known.is_empty() => TrialOutcome::Known,
        result => TrialOutcome::Ended(result),
    };
    let ended = Micros((trial.seconds * 1e6) as u64);
    text::Trial { name: trial.name.clone(), outcome, why: trial.why.clone(), ended }
}

/// Returns what happened instead, unless the last of the faults crashed a node at `site`.
fn miss(faults: &[FaultRecord], site: &Site) -> Option<String> {
    match faults.last().and_then(|crash| crash.trigger.as_ref()) {
        Some(fired) if fired.call.as_ref().is_some_and(|call| site.matches(call)) => None,
        Some(fired) => Some(format!("{} crashed when it {} instead", fired.node, fired.what)),
        None => Some("no node made this call in time".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::NodeId;
    use splitbrain_record::{CallRecord, FaultId, TriggerRecord};
    use splitbrain_testbed::FileCall;

    use super::*;
    use crate::search::crash_points::sites::RecordedCall;

    #[test]
    fn a_trial_reaches_its_point_only_by_a_crash_at_its_site() {
        let at = Micros(0);
        let node = NodeId(1);
        let site =
            RecordedCall { at, node, call: FileCall::Sync, files: vec!["wal/1".into()] }.site();
        let sync_of = |file: &str| TriggerRecord {
            node,
            what: String::new(),
            at,
            call: Some(CallRecord { name: "sync".into(), files: vec![file.into()] }),
        };
        let fault = |file: Option<&str>| FaultRecord {
            trigger: file.map(sync_of),
            ..FaultRecord::pending(FaultId(1), "kill")
        };
        assert_eq!(miss(&[fault(None), fault(Some("wal/2"))], &site), None);
        assert!(miss(&[fault(Some("wal/2.tmp"))], &site).is_some());
        assert!(miss(&[fault(None)], &site).is_some());
    }
}
