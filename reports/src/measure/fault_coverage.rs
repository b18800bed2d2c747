//! Fault coverage: which faults took effect, on nodes of which role, and in which state of the
//! cluster.
//!
//! A fault counts only with evidence of its effect. Roles and states are those just before the
//! fault was requested. The states are:
//!
//! - *electing*: a group has no leader, or has a candidate;
//! - *other fault*: another fault with an effect is active;
//! - *recovering*: another fault was healed, but not all nodes serve again;
//! - *steady*: none of these.
//!
//! A fault counts once for every state that held and every role of its victims. Call
//! [`RunMeasures::fill`](super::RunMeasures::fill) first, or no fault counts as *recovering*.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_workloads::history::Micros;

use super::cluster::{ClusterHistory, NodeState};
use crate::record::{
    ClusterState, CoverageCell, CoverageRecord, Effect, EventRecord, FaultRecord, VictimRole,
};

/// A fault that took effect, with the roles of its victims and the state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    /// The kind of the fault.
    pub fault: String,
    /// The form of the fault, such as `isolate`. Empty if its kind has only one.
    pub form: String,
    /// The roles of the victims.
    pub victims: BTreeSet<VictimRole>,
    /// The states of the cluster.
    pub cluster: BTreeSet<ClusterState>,
}

/// Returns the faults of a run that took effect.
pub fn hits(nodes: u16, events: &[EventRecord], faults: &[FaultRecord]) -> Vec<Hit> {
    // Leave out the faults, because a node that is cut off still has a role.
    let cluster = ClusterHistory::of(nodes, events, &[]);
    let hit = |fault: &FaultRecord| {
        let requested = fault.requested.filter(|_| matches!(fault.effect, Effect::Seen(_)))?;
        // An event in the same microsecond may have been caused by this fault.
        let at = Micros(requested.0.saturating_sub(1));
        // A follower that was chosen in one group may lead another.
        let roles = if fault.group.is_some() { cluster.of_group(fault.group) } else { &cluster };
        Some(Hit {
            fault: fault.kind.clone(),
            form: fault.form.clone(),
            victims: fault
                .victims
                .iter()
                .map(|node| {
                    role(
                        if roles.nodes().any(|member| member == *node) { roles } else { &cluster }
                            .at(*node, at),
                    )
                })
                .collect(),
            cluster: states(&cluster, faults, fault, at),
        })
    };
    faults.iter().filter_map(hit).collect()
}

/// Counts the hits of a run for each kind and form of fault.
pub fn matrix(faults: &[FaultRecord], hits: &[Hit]) -> Vec<CoverageRecord> {
    let mut planned: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for fault in faults {
        *planned.entry((&fault.kind, &fault.form)).or_default() += 1;
    }
    let record = |((kind, form), planned): ((&str, &str), u64)| {
        let matching = || hits.iter().filter(|hit| hit.fault == kind && hit.form == form);
        let cells = VictimRole::ALL
            .into_iter()
            .flat_map(|victim| ClusterState::ALL.into_iter().map(move |cluster| (victim, cluster)));
        let cell = |(victim, cluster)| CoverageCell {
            victim,
            cluster,
            count: matching()
                .filter(|hit| hit.victims.contains(&victim) && hit.cluster.contains(&cluster))
                .count() as u64,
        };
        CoverageRecord {
            fault: kind.to_string(),
            form: form.to_string(),
            planned,
            seen: matching().count() as u64,
            cells: cells.map(cell).collect(),
        }
    };
    planned.into_iter().map(record).collect()
}

/// Adds up the matrices of several runs.
pub fn sum<'a>(runs: impl IntoIterator<Item = &'a [CoverageRecord]>) -> Vec<CoverageRecord> {
    let mut sum: BTreeMap<(String, String), CoverageRecord> = BTreeMap::new();
    for record in runs.into_iter().flatten() {
        let key = (record.fault.clone(), record.form.clone());
        let Some(known) = sum.get_mut(&key) else {
            sum.insert(key, record.clone());
            continue;
        };
        known.planned += record.planned;
        known.seen += record.seen;
        for cell in &record.cells {
            let same = |known: &&mut CoverageCell| {
                known.victim == cell.victim && known.cluster == cell.cluster
            };
            match known.cells.iter_mut().find(same) {
                Some(known) => known.count += cell.count,
                None => known.cells.push(cell.clone()),
            }
        }
    }
    sum.into_values().collect()
}

fn role(state: NodeState) -> VictimRole {
    match state {
        NodeState::Leader | NodeState::CutOffLeader => VictimRole::Leader,
        NodeState::Follower => VictimRole::Follower,
        NodeState::Up => VictimRole::Node,
        NodeState::Candidate => VictimRole::Candidate,
        NodeState::Unknown
        | NodeState::Down
        | NodeState::Paused
        | NodeState::Silent
        | NodeState::CutOff => VictimRole::Silent,
    }
}

fn states(
    cluster: &ClusterHistory,
    faults: &[FaultRecord],
    own: &FaultRecord,
    at: Micros,
) -> BTreeSet<ClusterState> {
    let had_effect = |fault: &&FaultRecord| {
        fault.id != own.id && matches!(fault.effect, Effect::Seen(_)) && fault.in_force.is_some()
    };
    let others = || faults.iter().filter(had_effect);
    let mut states = BTreeSet::new();
    let is_electing = |group: &ClusterHistory| {
        let any_is = |state| group.nodes().any(|node| group.at(node, at) == state);
        // Elections cannot be observed if nodes report no roles.
        (group.leaders(at).is_empty() && !any_is(NodeState::Up)) || any_is(NodeState::Candidate)
    };
    if cluster.of_each_group().into_iter().any(is_electing) {
        states.insert(ClusterState::Electing);
    }
    if others().any(|fault| {
        fault.in_force.is_some_and(|from| from <= at) && fault.healed.is_none_or(|to| at < to)
    }) {
        states.insert(ClusterState::OtherFault);
    }
    if others().any(|fault| {
        let served = fault.healed.zip(fault.recovered_after);
        served.is_some_and(|(healed, after)| healed <= at && at.0 < healed.0 + after.0)
    }) {
        states.insert(ClusterState::Recovering);
    }
    if states.is_empty() {
        states.insert(ClusterState::Steady);
    }
    states
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Role;
    use crate::samples::{Events, fault};

    fn events() -> Events {
        let mut events = Events::default();
        for node in 1..=3 {
            events.started(0, node);
        }
        events.role(10, 1, Role::Leader).role(10, 2, Role::Follower).role(10, 3, Role::Follower);
        events
    }

    fn only(fault: &str, victim: VictimRole, cluster: &[ClusterState]) -> Hit {
        Hit {
            fault: fault.into(),
            form: String::new(),
            victims: [victim].into(),
            cluster: cluster.iter().copied().collect(),
        }
    }

    #[test]
    fn a_fault_counts_for_the_state_just_before_it() {
        let mut events = events();
        // The kill removes the leader, and the first pause happens during the election.
        events.exited(1_000, 1).role(1_500, 2, Role::Candidate).role(2_500, 2, Role::Leader);
        let faults = [
            fault(1, "kill", &[1], 1_000, 9_000),
            fault(2, "pause", &[3], 2_000, 2_200),
            fault(3, "pause", &[2], 3_000, 3_100),
        ];
        use ClusterState::{Electing, OtherFault, Steady};
        assert_eq!(
            hits(3, &events.records(), &faults),
            [
                only("kill", VictimRole::Leader, &[Steady]),
                only("pause", VictimRole::Follower, &[Electing, OtherFault]),
                only("pause", VictimRole::Leader, &[OtherFault]),
            ]
        );
    }

    #[test]
    fn the_cluster_is_recovering_until_every_node_serves_again() {
        let mut first = fault(1, "kill", &[3], 1_000, 2_000);
        first.recovered_after = Some(Micros(500));
        let at = |us| [first.clone(), fault(2, "kill", &[2], us, us + 10)];
        let state = |us| hits(3, &events().records(), &at(us)).pop().unwrap().cluster;
        assert_eq!(state(2_500), [ClusterState::Recovering].into());
        assert_eq!(state(2_501), [ClusterState::Steady].into());
    }

    #[test]
    fn faults_without_effect_do_not_count_and_empty_cells_are_zero() {
        let mut without = fault(1, "kill", &[1], 1_000, 2_000);
        without.effect = Effect::None("no new process".into());
        let faults = [without, fault(2, "kill", &[1], 5_000, 6_000)];
        let matrix = matrix(&faults, &hits(3, &events().records(), &faults));
        let [kills] = &matrix[..] else { panic!("{matrix:?}") };
        assert_eq!((kills.planned, kills.seen, kills.cells.len()), (2, 1, 20));
        let counted: Vec<_> = kills.cells.iter().filter(|cell| cell.count > 0).collect();
        let [cell] = &counted[..] else { panic!("{counted:?}") };
        assert_eq!((cell.victim, cell.cluster), (VictimRole::Leader, ClusterState::Steady));

        let twice = sum([&matrix[..], &matrix[..]]);
        assert_eq!((twice[0].planned, twice[0].seen), (4, 2));
        assert_eq!(twice[0].cells[0].count, 2);
    }
}
