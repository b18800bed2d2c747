//! Replay by role: each fault starts at its recorded time, and hits whichever node has the role
//! now.
//!
//! For example, if the recorded run killed the leader n1 at 3.2 s, and n2 leads in the replay, we
//! kill n2 at 3.2 s. If there is no leader at that moment, we kill the recorded victim, n1.
//!
//! A fault doesn't wait for a leader again, because elections would make the two runs drift apart.
//! A fault with a `when` condition still waits for that condition, and steps still follow one
//! another.

use std::collections::BTreeMap;

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::schedule::FaultTiming;
use splitbrain_record::FaultId;
use splitbrain_runner::suite::plan::{PlannedFault, PlannedRun, Start};
use splitbrain_testbed::clock::micros;

use super::ReplayPlan;

/// Returns the plan for a replay. We move each fault in `plan` to its recorded time in `timings`,
/// and renumber the faults in that order. A fault on a role, such as `leader`, keeps the role, and
/// its recorded victim is only the fallback. If we don't know of any fault that started, the plan
/// stays unchanged.
pub(super) fn rewrite(plan: &PlannedRun, timings: &BTreeMap<FaultId, FaultTiming>) -> ReplayPlan {
    if timings.values().all(|timing| timing.requested.is_none()) {
        return ReplayPlan::unchanged(plan);
    }

    // Each fault, with its start time.
    let mut timed = Vec::new();
    let mut notes = Vec::new();
    for fault in plan.faults.iter().filter(|fault| fault.step.is_none()) {
        let skipped = format!("fault {} was not injected in the recorded run", fault.id.0);
        match timings.get(&fault.id) {
            Some(FaultTiming { requested: Some(began), victims, .. }) => {
                timed.push((*began, as_recorded(fault, *began, victims)));
            }
            // The remaining faults never started. A randomly drawn fault is optional, unless it has
            // a label that other faults may refer to.
            _ if fault.optional && fault.label.is_none() => {
                notes.push(format!("{skipped} and is left out"))
            }
            _ => {
                timed.push((micros(fault.start.earliest().duration()), fault.clone()));
                notes.push(format!("{skipped} and is tried as planned"));
            }
        }
    }

    // Sort by the exact time, so that two faults within one millisecond keep their order.
    timed.sort_by_key(|(began, _)| *began);

    let in_steps = plan.faults.iter().filter(|fault| fault.step.is_some()).cloned();
    let ordered = timed.into_iter().map(|(_, fault)| fault).chain(in_steps);

    let mut faults = Vec::new();
    let mut recorded_ids = Vec::new();
    for (number, fault) in (1..).zip(ordered) {
        recorded_ids.push(fault.id);
        faults.push(PlannedFault { id: FaultId(number), ..fault });
    }
    ReplayPlan { plan: PlannedRun { faults, in_order: true, ..plan.clone() }, recorded_ids, notes }
}

fn as_recorded(fault: &PlannedFault, began: Micros, victims: &[NodeId]) -> PlannedFault {
    let mut replayed = fault.clone();
    if let Start::At(at) = &mut replayed.start {
        // Plans have a resolution of one millisecond.
        *at = Time::from_millis(u32::try_from((began.0 + 500) / 1000).unwrap_or(u32::MAX));
        replayed.otherwise = fallback(fault, victims);
        // The recorded start already met this deadline.
        replayed.before = None;
    }
    replayed
}

/// Returns the node to hit if no node has the fault's role.
fn fallback(fault: &PlannedFault, victims: &[NodeId]) -> Option<NodeId> {
    match (fault.fault.selector(), victims) {
        (Some(selector), [victim]) if selector.is_role() && selector.name().is_none() => {
            Some(*victim)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replay::tests::{faults_as_yaml, planned, timing};

    #[test]
    fn every_fault_keeps_its_role_and_takes_the_time_and_the_order_of_what_happened() {
        let plan = planned(
            "  - kill: { node: leader, at: 1s, for: 1s }\n  \
             - partition: { isolate: follower, at: 3s, before: 5s, for: 1s }\n  \
             - pause: { node: leader, at: 3s, for: 1s }\n  \
             - kill: { node: n3, at: 9s, when: { acknowledged: 9 }, at-most: 2s, for: 1s }\n",
        );
        let timings = BTreeMap::from([
            (FaultId(1), timing(1_400_400, &[2])),
            (FaultId(2), timing(3_000_900, &[3])),
            (FaultId(3), timing(3_000_700, &[1])),
            (FaultId(4), timing(9_300_000, &[3])),
        ]);
        let ReplayPlan { plan, recorded_ids, notes } = rewrite(&plan, &timings);
        assert_eq!(notes, Vec::<String>::new());
        assert_eq!(recorded_ids, [1, 3, 2, 4].map(FaultId));
        assert!(plan.in_order);
        insta::assert_snapshot!(faults_as_yaml(&plan));
    }

    #[test]
    fn a_plan_without_recorded_events_is_unchanged() {
        let plan = planned("  - kill: { node: leader, at: 1s, for: 1s }\n");
        assert_eq!(rewrite(&plan, &BTreeMap::new()).plan, plan);
    }

    #[test]
    fn a_fault_that_never_began_is_left_out_only_if_it_was_drawn() {
        let plan = planned(
            "  - kill: { node: n1, at: 1s, for: 1s }\n  \
             - kill: { node: n2, at: 3s, for: 1s, optional: true }\n  \
             - kill: { node: n3, at: 5s, when: { acknowledged: 9 }, at-most: 2s, for: 1s }\n",
        );
        let timings = BTreeMap::from([(FaultId(1), timing(1_000_000, &[1]))]);

        assert_eq!(rewrite(&plan, &timings).recorded_ids, [1, 3].map(FaultId));
    }
}
