//! Replay by role: each fault begins at its recorded time, and hits the node that has the role now.
//!
//! A fault does not wait for a leader again, because elections would make the two runs drift apart.
//! If no node has the role at that moment, it hits the recorded victim. A fault with a `when`
//! condition still waits for that condition.

use std::collections::BTreeMap;

use splitbrain_reports::measure::schedule::FaultTiming;
use splitbrain_reports::record::FaultId;
use splitbrain_workloads::operation::NodeId;

use super::ReplayPlan;
use crate::suite::plan::{PlannedFault, PlannedRun, Start};

/// Rewrites a plan with the recorded times. Without recorded events the plan stays unchanged.
pub(super) fn rewrite(plan: &PlannedRun, timings: &BTreeMap<FaultId, FaultTiming>) -> ReplayPlan {
    if timings.is_empty() {
        return ReplayPlan::unchanged(plan);
    }
    ReplayPlan::from_timings(plan, timings, |fault, timing, began, _| {
        let mut replayed = fault.clone();
        if let Start::At(at) = &mut replayed.start {
            *at = began;
            replayed.otherwise = fallback(fault, &timing.victims);
            // The recorded start already met this deadline.
            replayed.before = None;
        }
        replayed
    })
}

/// Returns the node to hit if no node has the fault's role.
fn fallback(fault: &PlannedFault, victims: &[NodeId]) -> Option<NodeId> {
    match (fault.fault.selector(), victims) {
        (Some(selector), [victim]) if selector.is_role() => Some(*victim),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::replay::tests::{faults_as_yaml, planned, timing};

    #[test]
    fn every_fault_keeps_its_role_and_takes_the_time_and_the_order_of_what_happened() {
        let plan = planned(
            "  - kill: { node: leader, at: 1s, for: 1s }\n  \
             - partition: { isolate: follower, at: 3s, before: 5s, for: 1s }\n  \
             - pause: { node: leader, at: 3s, for: 1s }\n  \
             - kill: { node: n3, at: 9s, when: { acknowledged: 9 }, at_most: 2s, for: 1s }\n",
        );
        let timings = BTreeMap::from([
            (FaultId(1), timing(1_400_400, 1_000_000, &[2])),
            (FaultId(2), timing(3_000_900, 1_000_000, &[3])),
            (FaultId(3), timing(3_000_700, 1_000_000, &[1])),
            (FaultId(4), timing(9_300_000, 1_000_000, &[3])),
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
}
