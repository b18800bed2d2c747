//! Fault coverage: which faults took effect, what role their victims had, and what state the
//! cluster was in.
//!
//! A fault only counts if there is evidence that it took effect. We take roles and states from just
//! before the fault was requested. The states are:
//!
//! - *electing*: a group has no leader, or has a candidate;
//! - *other fault*: another fault took effect and is still active;
//! - *recovering*: another fault was healed, but not all nodes are serving again;
//! - *steady*: none of these.
//!
//! A fault counts once for each combination of state and victim role. For example, if we kill the
//! leader and then pause a follower during the election, the pause counts as hitting a follower in
//! both *electing* and *other fault*.
//!
//! The faults must come from [`measured_faults`](super::measured_faults), or none will count as
//! *recovering*.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::Micros;
use splitbrain_record::{
    ClusterState, CoverageCell, CoverageRecord, EventRecord, FaultKind, FaultRecord, VictimRole,
};

use super::cluster::{ClusterHistory, NodeState};

/// A fault that took effect, with its victims' roles and the cluster's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    /// The fault kind.
    pub fault: FaultKind,
    /// The fault's form, such as `isolate`. Empty if its kind has only one form.
    pub form: String,
    /// The victims' roles.
    pub victims: BTreeSet<VictimRole>,
    /// The states that the cluster was in.
    pub cluster: BTreeSet<ClusterState>,
}

/// Returns the faults that took effect in a run.
pub fn hits(nodes: u16, events: &[EventRecord], faults: &[FaultRecord]) -> Vec<Hit> {
    // Leave out the faults, because a node that is cut off still has a role.
    let cluster = ClusterHistory::reconstruct(nodes, events, &[]);
    faults.iter().filter_map(|fault| find_hit(fault, faults, &cluster)).collect()
}

/// Returns the hit for `fault`, which is one of `faults`, or `None` if it didn't take effect.
fn find_hit(fault: &FaultRecord, faults: &[FaultRecord], cluster: &ClusterHistory) -> Option<Hit> {
    if !fault.took_effect() {
        return None;
    }
    // An event in the same microsecond may have been caused by this fault.
    let at = Micros(fault.requested?.0.saturating_sub(1));

    // A follower that was chosen in one group may lead another.
    let group = if fault.group.is_some() { cluster.in_group(fault.group) } else { cluster };
    let mut victims = BTreeSet::new();
    for &victim in &fault.victims {
        let is_member = group.nodes().any(|member| member == victim);
        let roles = if is_member { group } else { cluster };
        victims.insert(role(roles.at(victim, at)));
    }

    Some(Hit {
        fault: fault.kind,
        form: fault.form.clone(),
        victims,
        cluster: states(cluster, faults, fault, at),
    })
}

/// Counts a run's hits by fault kind and form.
pub fn matrix(faults: &[FaultRecord], hits: &[Hit]) -> Vec<CoverageRecord> {
    let mut planned: BTreeMap<(FaultKind, &str), u64> = BTreeMap::new();
    for fault in faults {
        *planned.entry((fault.kind, &fault.form)).or_default() += 1;
    }

    let mut records = Vec::new();
    for ((kind, form), planned) in planned {
        let matching: Vec<&Hit> =
            hits.iter().filter(|hit| hit.fault == kind && hit.form == form).collect();
        records.push(CoverageRecord {
            fault: kind,
            form: form.to_string(),
            planned,
            seen: matching.len() as u64,
            cells: count_cells(&matching),
        });
    }
    records
}

/// Counts the hits for every combination of victim role and cluster state.
fn count_cells(hits: &[&Hit]) -> Vec<CoverageCell> {
    let mut cells = Vec::new();
    for victim in VictimRole::ALL {
        for cluster in ClusterState::ALL {
            let matching = hits
                .iter()
                .filter(|hit| hit.victims.contains(&victim) && hit.cluster.contains(&cluster));
            cells.push(CoverageCell { victim, cluster, count: matching.count() as u64 });
        }
    }
    cells
}

/// Adds up the matrices of several runs.
pub fn sum<'a>(runs: impl IntoIterator<Item = &'a [CoverageRecord]>) -> Vec<CoverageRecord> {
    let mut sum: BTreeMap<(FaultKind, String), CoverageRecord> = BTreeMap::new();
    for record in runs.into_iter().flatten() {
        let key = (record.fault, record.form.clone());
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

/// Returns the cluster's states at `at`, just before the fault `own`.
fn states(
    cluster: &ClusterHistory,
    faults: &[FaultRecord],
    own: &FaultRecord,
    at: Micros,
) -> BTreeSet<ClusterState> {
    let is_other_with_effect = |fault: &&FaultRecord| {
        fault.id != own.id && fault.took_effect() && fault.in_force.is_some()
    };
    let others = || faults.iter().filter(is_other_with_effect);

    let mut states = BTreeSet::new();
    if cluster.all_groups().into_iter().any(|group| is_electing(group, at)) {
        states.insert(ClusterState::Electing);
    }
    if others().any(|fault| is_active(fault, at)) {
        states.insert(ClusterState::OtherFault);
    }
    if others().any(|fault| is_recovering_from(fault, at)) {
        states.insert(ClusterState::Recovering);
    }
    if states.is_empty() {
        states.insert(ClusterState::Steady);
    }
    states
}

fn is_electing(group: &ClusterHistory, at: Micros) -> bool {
    let any_is = |state| group.nodes().any(|node| group.at(node, at) == state);
    // Elections cannot be observed if nodes report no roles.
    (group.leaders(at).is_empty() && !any_is(NodeState::Up)) || any_is(NodeState::Candidate)
}

fn is_active(fault: &FaultRecord, at: Micros) -> bool {
    fault.in_force.is_some_and(|from| from <= at) && fault.healed.is_none_or(|to| at < to)
}

fn is_recovering_from(fault: &FaultRecord, at: Micros) -> bool {
    let recovery = fault.healed.zip(fault.recovered_after.and_then(|after| after.at_most));
    recovery.is_some_and(|(healed, after)| healed <= at && at < healed + after)
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::{Events, fault};
    use splitbrain_record::{Effect, Role};

    use super::*;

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
            fault: fault.parse().unwrap(),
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
        first.recovered_after = Some(splitbrain_record::Interval::exactly(Micros(500)));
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
