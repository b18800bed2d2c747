//! Replay by name: each fault hits the recorded nodes, at the recorded time and for the recorded
//! duration.
//!
//! Roles become node names and conditions become times. The rewriting works on the serialized
//! parameters, so it needs no code for each kind of fault. A fault that cannot name its victims
//! keeps its role, and gets a note.

use std::collections::BTreeMap;

use serde_json::Value;
use splitbrain_reports::measure::schedule::FaultTiming;
use splitbrain_reports::record::FaultId;
use splitbrain_workloads::operation::NodeId;

use super::{ReplayPlan, round_to_millis};
use crate::config::units::Time;
use crate::faults::{AnyFault, Selector};
use crate::suite::fault::FaultSpec;
use crate::suite::plan::{End, PlannedFault, PlannedRun, Start};

/// Rewrites a plan with the recorded victims and times.
pub(super) fn rewrite(plan: &PlannedRun, timings: &BTreeMap<FaultId, FaultTiming>) -> ReplayPlan {
    ReplayPlan::from_timings(plan, timings, |fault, timing, began, notes| {
        // No time can replace a trigger, and the event may now happen at another node.
        if matches!(fault.start, Start::On { .. }) {
            return fault.clone();
        }
        let named = named(&fault.fault, &timing.victims).unwrap_or_else(|| {
            notes.push(format!(
                "fault {} ({}, {}) still follows the plan: it cannot name single nodes",
                fault.id.0,
                fault.fault.kind(),
                fault.fault.describe()
            ));
            fault.fault.clone()
        });
        if fault.follow.is_some() {
            notes.push(format!(
                "fault {} followed the leader in the recorded run; now it stays on its first nodes",
                fault.id.0
            ));
        }
        PlannedFault {
            id: fault.id,
            fault: named,
            start: Start::At(began),
            end: timing.lasted().map_or_else(
                || fault.end.clone(),
                |lasted| {
                    End::After(round_to_millis(lasted).max(Time::from_millis(1)).min(plan.duration))
                },
            ),
            // The recorded times replace this deadline.
            before: None,
            // The recorded run already respected this limit.
            keep: None,
            follow: None,
            otherwise: None,
            drawn: fault.drawn,
        }
    })
}

/// Returns the fault aimed at `victims`, or `None` if its form cannot name them.
fn named(fault: &AnyFault, victims: &[NodeId]) -> Option<AnyFault> {
    let mut parameters = fault.parameters().ok()?;
    // The leader's side becomes an explicit half.
    if let Some(keys) = parameters.as_object_mut()
        && keys.remove("leader-side").is_some()
    {
        let side = victims.iter().map(|node| Value::String(node.to_string())).collect();
        keys.insert("halves".to_string(), Value::Array(side));
    }
    if !name_roles(&mut parameters, victims) {
        return None;
    }
    FaultSpec::with(fault.kind(), &parameters).ok()
}

/// Replaces each role by the victim's name. Returns false unless there is exactly one victim.
fn name_roles(value: &mut Value, victims: &[NodeId]) -> bool {
    match value {
        Value::String(word)
            if word.parse().is_ok_and(|selector: Selector| {
                selector.is_role() || selector == Selector::Random
            }) =>
        {
            match victims {
                [victim] => {
                    *value = Value::String(victim.to_string());
                    true
                }
                _ => false,
            }
        }
        Value::Array(values) => values.iter_mut().all(|value| name_roles(value, victims)),
        Value::Object(keys) => keys.values_mut().all(|value| name_roles(value, victims)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::replay::tests::{faults_as_yaml, planned, timing};

    #[test]
    fn every_role_becomes_the_node_that_played_it_and_every_condition_a_time() {
        let plan = planned(
            "  - kill: { node: leader, at: 1s, for: 1s }\n  \
             - partition: { isolate: follower, at: 3s, until: { acknowledged: 9 }, at_most: 2s }\n  \
             - partition: { leader-side: minority, scope: peers+clients, at: 6s, for: 1s }\n  \
             - partition: { one-way: { node: leader, direction: inbound }, at: 9s, for: 1s }\n  \
             - pause: { node: all, at: 12s, for: 500ms }\n",
        );
        let timings = BTreeMap::from([
            (FaultId(1), timing(1_000_400, 1_001_000, &[2])),
            (FaultId(2), timing(3_010_600, 312_000, &[3])),
            (FaultId(3), timing(6_000_000, 1_000_000, &[1])),
            (FaultId(4), timing(9_000_000, 1_000_000, &[3])),
            (FaultId(5), timing(12_000_000, 500_000, &[1, 2, 3])),
        ]);
        let ReplayPlan { plan, recorded_ids, notes } = rewrite(&plan, &timings);
        assert_eq!(notes, Vec::<String>::new());
        assert_eq!(recorded_ids, (1..=5).map(FaultId).collect::<Vec<_>>());
        insta::assert_snapshot!(faults_as_yaml(&plan));
    }

    #[test]
    fn a_skipped_fault_is_left_out_and_the_order_is_that_of_what_happened() {
        let plan = planned(
            "  - kill: { node: leader, at: 1s, for: 1s }\n  \
             - pause: { node: leader, at: 2s, for: 1s }\n  \
             - kill: { node: n3, at: 3s, for: 1s }\n",
        );
        // The first waited for a leader until the third was over.
        let timings = BTreeMap::from([
            (FaultId(1), timing(4_500_000, 1_000_000, &[2])),
            (FaultId(2), FaultTiming::default()),
            (FaultId(3), timing(3_000_000, 1_000_000, &[3])),
        ]);
        let ReplayPlan { plan, recorded_ids, notes } = rewrite(&plan, &timings);
        assert_eq!(recorded_ids, [FaultId(3), FaultId(1)]);
        assert_eq!(plan.faults[1].id, FaultId(2));
        assert_eq!(notes, ["fault 2 was not injected in the recorded run and is left out"]);
    }
}
