//! Derives a replay's plan from a recorded run, and compares the two runs.
//!
//! A replay starts the faults at their recorded times and in their recorded order, and chooses the
//! victims `by_role`. For example, if a kill was planned for 2 s but had to wait for a leader
//! until 2.4 s, the replay kills the current leader at 2.4 s.
//!
//! A listed fault that never started stays as planned, so that a replay cannot pass by testing less
//! than the suite says.
//!
//! A `proof` replays a failure on the suite's `current` target, unless that target is `weakening` the check
//! that failed. It ends with a `regression` test.

mod by_role;
mod current;
pub(crate) mod old_build;
mod proof;
mod recorded;
mod regression;
mod weakening;

use splitbrain_history::Micros;
use splitbrain_judge::measure::{rate, schedule};
use splitbrain_record::{FaultId, Numbered, Rerun, RunRecord, Symptom};
use splitbrain_reports::text::ReplayedFault;

pub use current::{CurrentSuite, PROGRAM, build_with, is_same_target};
pub use proof::Proof;
pub use recorded::RecordedRun;

use splitbrain_results::directory::RunDirectory;
use splitbrain_runner::evaluate::{read_events, read_history};
use splitbrain_runner::suite::plan::PlannedRun;

/// A plan that repeats a recorded run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayPlan {
    /// The plan, with its faults renumbered.
    pub plan: PlannedRun,
    /// For each fault in the plan, its number in the recorded run.
    recorded_ids: Vec<FaultId>,
    /// One line for each difference from the recorded run.
    pub notes: Vec<String>,
}

impl ReplayPlan {
    /// Plans a replay.
    pub fn new(recorded: &RecordedRun) -> ReplayPlan {
        // A crash image already determines everything that happened before the recovery.
        if recorded.plan.image().is_some() {
            let notes = recorded.notes.clone();
            return ReplayPlan { notes, ..ReplayPlan::unchanged(&recorded.plan) };
        }

        let mut replay = by_role::rewrite(&recorded.plan, &recorded.faults);
        replay.notes.extend_from_slice(&recorded.notes);
        replay
    }

    fn unchanged(plan: &PlannedRun) -> ReplayPlan {
        let recorded_ids = plan.faults.iter().map(|fault| fault.id).collect();
        ReplayPlan { plan: plan.clone(), recorded_ids, notes: Vec::new() }
    }

    /// Returns the runs for `times` replays. With `fresh`, each gets a new seed, which changes the
    /// operations and the choice of follower, but not the fault times.
    pub fn runs(&self, times: u32, fresh: bool, symptom: &Symptom) -> Vec<PlannedRun> {
        let mut plan = self.plan.clone();
        // We only measure the failure rate, so a run can stop as soon as the anomaly is proven.
        if let Some(kind) = symptom.anomaly().filter(|_| times > 1) {
            plan.stop = plan.stop.for_repetition(kind);
        }

        let run = |number: Option<Numbered>| {
            let id = plan.id.with_replay(number.map(Rerun::Sample).or(plan.id.replay));
            let seed = if fresh { plan.seed.child(&id.to_string()) } else { plan.seed };
            PlannedRun { id, seed, ..plan.clone() }
        };
        Numbered::all(times).map(run).collect()
    }

    /// Pairs each fault's timing in the recorded run with its timing in the finished `replay`.
    pub fn compare(&self, recorded: &RecordedRun, replay: &RunDirectory) -> Vec<ReplayedFault> {
        let timings = schedule::fault_timings(&read_events(&replay.events()).unwrap_or_default());
        let faults = self.plan.faults.iter().zip(&self.recorded_ids);
        let pairs = faults.map(|(fault, recorded_id)| ReplayedFault {
            id: fault.id,
            kind: fault.fault.kind(),
            on_condition: fault.fixed_start().is_none(),
            then: recorded.faults.get(recorded_id).cloned().unwrap_or_default(),
            now: timings.get(&fault.id).cloned().unwrap_or_default(),
        });
        pairs.collect()
    }
}

/// Returns how long after the workload started the first operation showed `symptom`.
pub fn first_anomaly(
    run: &RunRecord,
    directory: &RunDirectory,
    symptom: &Symptom,
) -> Option<Micros> {
    if rate::shows(symptom, run) != Some(true) {
        return None;
    }
    let history = read_history(&directory.for_workload(run).history()).ok()?;
    rate::first_anomaly(run, &history, symptom)
}

#[cfg(test)]
pub(crate) mod tests {
    use splitbrain_history::operation::NodeId;
    use splitbrain_judge::measure::schedule::FaultTiming;
    use splitbrain_runner::suite::testing::kinds;

    use super::*;
    use crate::{from_yaml, to_yaml};

    /// Plans a run on the built-in store with these faults, given as a YAML list.
    pub(crate) fn planned(faults: &str) -> PlannedRun {
        let yaml = format!(
            "suite: s\ntarget: store\ntests:\n- name: a\n  workload: set\n  faults:\n{faults}"
        );
        from_yaml("s.yaml", &yaml, &kinds()).unwrap()
    }

    pub(crate) fn timing(requested: u64, victims: &[u16]) -> FaultTiming {
        FaultTiming {
            requested: Some(Micros(requested)),
            victims: victims.iter().copied().map(NodeId).collect(),
        }
    }

    pub(crate) fn faults_as_yaml(plan: &PlannedRun) -> String {
        to_yaml(plan).split_once("faults:\n").unwrap().1.to_string()
    }
}
