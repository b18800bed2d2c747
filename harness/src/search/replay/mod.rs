//! Derives the plan of a replay from a recorded run, and compares the two runs.
//!
//! A replay repeats what happened, not what was planned. It leaves out faults that were skipped, and
//! starts the others at their recorded times and in their recorded order. Victims are chosen either
//! [`by_role`] or [`by_name`].

mod by_name;
mod by_role;
mod recorded;

use std::collections::BTreeMap;

use splitbrain_reports::measure::rate::{self};
use splitbrain_reports::measure::schedule::{self, FaultTiming};
use splitbrain_reports::record::{FaultId, RunRecord, RunResult, Symptom};
use splitbrain_reports::text::ReplayedFault;
use splitbrain_workloads::history::Micros;

pub use recorded::RecordedRun;

use crate::config::units::Time;
use crate::config::usage::usage;
use crate::results::directory::RunDirectory;
use crate::run::batch::selection::numbered_names;
use crate::run::evaluate::{read_events, read_history};
use crate::suite::plan::{PlannedFault, PlannedRun, Start};
use crate::suite::stop::Stop;

/// A plan that repeats a recorded run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayPlan {
    /// The plan, with its faults renumbered.
    pub plan: PlannedRun,
    /// For each fault of the plan, its number in the recorded run.
    recorded_ids: Vec<FaultId>,
    /// One line for each difference from the recorded run.
    pub notes: Vec<String>,
}

impl ReplayPlan {
    /// Plans a replay. `by_name` needs a recorded run that has its events.
    pub fn new(recorded: &RecordedRun, by_name: bool) -> anyhow::Result<ReplayPlan> {
        // Without the trigger that never fired, the replay of an undecided run could pass.
        let undecided = recorded.record.iter().filter(|run| run.result == RunResult::Undecided);
        let mut faults = undecided.flat_map(|run| &run.faults);
        if let Some(fault) = faults.find(|fault| fault.has_trigger && fault.trigger.is_none()) {
            let note =
                format!("fault {} never began, so the plan is repeated unchanged", fault.id.0);
            return Ok(ReplayPlan { notes: vec![note], ..ReplayPlan::unchanged(&recorded.plan) });
        }
        if !by_name {
            return Ok(by_role::rewrite(&recorded.plan, &recorded.faults));
        }
        let replay = by_name::rewrite(&recorded.plan, &recorded.faults);
        if replay.plan.faults.is_empty() && !recorded.plan.faults.is_empty() {
            return Err(usage(format!(
                "{} does not record which nodes the faults hit\n  = help: replay it without \
                 --by-name, so that the faults follow the plan",
                recorded.directory.path().display()
            )));
        }
        Ok(replay)
    }

    fn unchanged(plan: &PlannedRun) -> ReplayPlan {
        let recorded_ids = plan.faults.iter().map(|fault| fault.id).collect();
        ReplayPlan { plan: plan.clone(), recorded_ids, notes: Vec::new() }
    }

    /// Keeps the faults that were injected, in their recorded order. `rewrite` gets each with its
    /// timing and its start time, and may add notes.
    fn from_timings(
        plan: &PlannedRun,
        timings: &BTreeMap<FaultId, FaultTiming>,
        rewrite: impl Fn(&PlannedFault, &FaultTiming, Time, &mut Vec<String>) -> PlannedFault,
    ) -> ReplayPlan {
        let (mut faults, mut notes) = (Vec::new(), Vec::new());
        for fault in &plan.faults {
            match timings.get(&fault.id).and_then(|timing| Some((timing, timing.requested?))) {
                Some((timing, began)) => {
                    faults
                        .push((began, rewrite(fault, timing, round_to_millis(began), &mut notes)));
                }
                None => notes.push(format!(
                    "fault {} was not injected in the recorded run and is left out",
                    fault.id.0
                )),
            }
        }
        // Sort by the exact time, so that two faults within one millisecond keep their order.
        faults.sort_by_key(|(began, _)| *began);
        let mut faults: Vec<PlannedFault> = faults.into_iter().map(|(_, fault)| fault).collect();
        let recorded_ids = faults.iter().map(|fault| fault.id).collect();
        for (number, fault) in (1..).zip(&mut faults) {
            fault.id = FaultId(number);
        }
        ReplayPlan {
            plan: PlannedRun { faults, in_order: true, ..plan.clone() },
            recorded_ids,
            notes,
        }
    }

    /// Returns the runs for `times` replays. With `fresh` each gets a new seed, which changes the
    /// operations and the choice among followers, but not the times of the faults.
    pub fn runs(&self, times: u32, fresh: bool, symptom: &Symptom) -> Vec<PlannedRun> {
        let mut plan = self.plan.clone();
        let mut names = vec![plan.name.clone()];
        if times > 1 {
            names = numbered_names(&plan.name, times).collect();
            // Only the failure rate is measured, so a run can stop at the proof.
            if let Symptom::Anomaly(kind) = symptom {
                plan.stop = Stop::once_proven(*kind);
            }
        }
        let run = |name: String| {
            let seed = if fresh { plan.seed.child(&name) } else { plan.seed };
            PlannedRun { name, seed, ..plan.clone() }
        };
        names.into_iter().map(run).collect()
    }

    /// Pairs the timing of each fault in the recorded run with that in the finished `replay`.
    pub fn compare(&self, recorded: &RecordedRun, replay: &RunDirectory) -> Vec<ReplayedFault> {
        let timings = schedule::fault_timings(&read_events(&replay.events()).unwrap_or_default());
        let faults = self.plan.faults.iter().zip(&self.recorded_ids);
        let pairs = faults.map(|(fault, recorded_id)| ReplayedFault {
            id: fault.id,
            kind: fault.fault.kind().to_string(),
            on_condition: !matches!(fault.start, Start::At(_)),
            then: recorded.faults.get(recorded_id).cloned().unwrap_or_default(),
            now: timings.get(&fault.id).cloned().unwrap_or_default(),
        });
        pairs.collect()
    }
}

/// Returns the time from the start of the load to the first operation that shows `symptom`.
pub fn first_anomaly(
    run: &RunRecord,
    directory: &RunDirectory,
    symptom: &Symptom,
) -> Option<Micros> {
    symptom.shows(run).filter(|shows| *shows)?;
    rate::first_anomaly(run, &read_history(&directory.history()).ok()?, symptom)
}

/// Plans have a resolution of one millisecond.
fn round_to_millis(time: Micros) -> Time {
    Time::from_millis(u32::try_from((time.0 + 500) / 1000).unwrap_or(u32::MAX))
}

#[cfg(test)]
pub(super) mod tests {
    use splitbrain_workloads::operation::NodeId;

    use super::*;
    use crate::search::{from_yaml, to_yaml};
    use crate::suite::tests::kinds;

    /// Plans a run on the built-in store with these faults, given as a YAML list.
    pub(crate) fn planned(faults: &str) -> PlannedRun {
        let yaml = format!(
            "suite: s\ntarget: store\nruns:\n- name: a\n  workload: set\n  faults:\n{faults}"
        );
        from_yaml("s.yaml", &yaml, &kinds()).unwrap()
    }

    pub(crate) fn timing(requested: u64, lasted: u64, victims: &[u16]) -> FaultTiming {
        FaultTiming {
            requested: Some(Micros(requested)),
            in_force: Some(Micros(requested + 700)),
            heal_requested: Some(Micros(requested + 700 + lasted)),
            victims: victims.iter().copied().map(NodeId).collect(),
        }
    }

    pub(crate) fn faults_as_yaml(plan: &PlannedRun) -> String {
        to_yaml(plan).split_once("faults:\n").unwrap().1.to_string()
    }
}
