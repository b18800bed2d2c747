//! What other faults excuse: the part of a slow recovery that is not charged to the fault that was healed.

use std::collections::BTreeSet;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::NodeId;

use super::nodes::{CatchUp, NodeRecovery};
use super::{ended_at, succeeded_at};
use crate::measure::Window;
use crate::measure::groups::Groups;
use crate::record::{FaultRecord, GroupId};

/// Whether a fault can keep a node from serving: it hits that node, the leader, or half of all nodes.
pub(super) fn can_block(fault: &FaultRecord, node: NodeId, nodes: u16) -> bool {
    fault.victims.contains(&node)
        || !fault.leaders.is_empty()
        || fault.victims.len() * 2 >= usize::from(nodes)
}

/// Like [`kept_away_since`], but a fault on other nodes excuses nothing before [`behind_until`]. A fault in
/// another group can keep the clients of `node` waiting, but cannot keep it from catching up.
pub(super) fn excused_since(
    other: &FaultRecord,
    node: NodeId,
    healed: Micros,
    seen: NodeRecovery,
    behind_until: Option<Micros>,
) -> Option<Micros> {
    let began = kept_away_since(other, healed, seen)?;
    if other.victims.contains(&node) {
        return Some(began);
    }
    behind_until.map(|until| until.max(began))
}

/// Returns the start of the fault `other` if it kept a node from recovering after the heal at `healed`.
/// `seen` is what was observed of that node.
fn kept_away_since(other: &FaultRecord, healed: Micros, seen: NodeRecovery) -> Option<Micros> {
    let from = other.requested?;
    let to = other.heal_requested.unwrap_or(Micros(u64::MAX));
    if other.in_force.is_none() || to <= healed {
        return None;
    }

    let was_kept_away = match seen {
        // A node that came back during the other fault was not kept away by it.
        NodeRecovery::Recovered(at) => from < at && at >= to,
        NodeRecovery::Missing(until) => from < until,
    };
    was_kept_away.then_some(from)
}

/// Returns when, after the heal at `healed`, a node had caught up or the `others` could block one of its
/// groups; `None` if neither ever happened. It is zero if its groups or its position are unknown.
pub(super) fn behind_until(
    others: &[&FaultRecord],
    groups: &Groups,
    node: NodeId,
    catch_up: CatchUp,
    healed: Micros,
) -> Option<Micros> {
    let mut own = groups.members(healed);
    own.retain(|_, members| members.contains(&node));
    if own.is_empty() {
        return Some(Micros(0));
    }

    let blocked =
        own.into_keys().filter_map(|group| blocked_from(others, groups, group, healed)).min();
    match catch_up {
        CatchUp::At(caught_up) => Some(blocked.map_or(caught_up, |from| from.min(caught_up))),
        CatchUp::NotUntil(_) => blocked,
        CatchUp::NotReported => Some(Micros(0)),
    }
}

/// Like [`blocked_from`], but for any group of the writes among `operations` that did not succeed. Such a
/// transaction may wait for any of its groups, and its locks may keep further writes waiting in the others.
pub(super) fn writes_blocked_from(
    others: &[&FaultRecord],
    groups: &Groups,
    operations: &[&Operation],
    healed: Micros,
) -> Option<Micros> {
    let failed = operations.iter().filter(|op| !op.op.is_read() && succeeded_at(op).is_none());
    let needed: BTreeSet<GroupId> = failed.flat_map(|write| groups.of_operation(write)).collect();
    needed.into_iter().filter_map(|group| blocked_from(others, groups, group, healed)).min()
}

/// Like [`blocked_from`], but for any group that owns no key. It may hold metadata that all other groups
/// need, or just no key of the load.
pub(super) fn metadata_blocked_from(
    others: &[&FaultRecord],
    groups: &Groups,
    healed: Micros,
) -> Option<Micros> {
    let candidates = groups.without_keys().into_iter();
    candidates.filter_map(|group| blocked_from(others, groups, group, healed)).min()
}

/// Returns from when those of the `others` that last beyond the heal at `healed` can keep a group from
/// serving; `None` if they never can. What happens after that belongs to those faults.
///
/// A group must go on serving while they hit only its followers, and fewer than half of its members.
pub(super) fn blocked_from(
    others: &[&FaultRecord],
    groups: &Groups,
    group: GroupId,
    healed: Micros,
) -> Option<Micros> {
    let members = groups.members(healed).remove(&group).unwrap_or_default();
    let mut unhealed = others.to_vec();
    unhealed.retain(|other| other.healed.is_none_or(|to| to > healed));
    unhealed.sort_by_key(|other| other.requested);

    for other in &unhealed {
        let Some(requested) = other.requested else { continue };
        let hit = members.iter().filter(|member| is_victim_at(&unhealed, **member, requested));

        let may_hit_any_group = other.victims.is_empty() || other.is_task();
        if may_hit_any_group || hits_leader_of(other, group) || hit.count() * 2 >= members.len() {
            return Some(requested);
        }
    }
    None
}

/// Returns whether one of the `faults` that are requested and not yet healed at `time` hits `node`.
fn is_victim_at(faults: &[&FaultRecord], node: NodeId, time: Micros) -> bool {
    faults.iter().any(|fault| {
        fault.victims.contains(&node)
            && fault.requested.is_some_and(|requested| requested <= time)
            && fault.healed.is_none_or(|healed| healed >= time)
    })
}

/// Returns whether a fault hit the leader of `group`. A leader of no named group, such as a controller,
/// counts for every group.
fn hits_leader_of(fault: &FaultRecord, group: GroupId) -> bool {
    fault.leaders.iter().any(|leader| fault.led.get(leader).is_none_or(|led| led.contains(&group)))
}

/// The victims that served no request while their fault was in force, each with the time in which that
/// fault was active. A request that fails at such a node says nothing about its group.
pub(super) struct SilentVictims(Vec<(NodeId, Window)>);

impl SilentVictims {
    pub(super) fn new(history: &History, faults: &[&FaultRecord]) -> SilentVictims {
        let mut silent = Vec::new();
        for fault in faults {
            let Some(active) = Window::from_fault(fault) else { continue };
            let victims = fault.victims.iter().filter(|node| is_silent(history, **node, fault));
            silent.extend(victims.map(|node| (*node, active)));
        }
        SilentVictims(silent)
    }

    /// Returns whether an operation did not succeed, and was open at one of these nodes during its fault.
    pub(super) fn explain_failure(&self, operation: &Operation) -> bool {
        let was_open_at = |(victim, active): &(NodeId, Window)| {
            operation.nodes().any(|node| node == *victim)
                && active.touches(operation.invoked.at, ended_at(operation))
        };
        succeeded_at(operation).is_none() && self.0.iter().any(was_open_at)
    }
}

/// Returns whether `fault` took effect, and no request through `victim` succeeded while it was in force.
/// Local reads do not count, because a node that is cut off from its peers still answers them.
fn is_silent(history: &History, victim: NodeId, fault: &FaultRecord) -> bool {
    // A victim can still serve just after the request of a fault, and again before its heal is confirmed.
    let Some(from) = fault.in_force else { return false };
    let in_force = Window { from, to: fault.heal_requested.unwrap_or(Micros(u64::MAX)) };

    !history.operations.iter().any(|op| {
        op.nodes().any(|node| node == victim)
            && !op.op.is_local()
            && in_force.contains(op.invoked.at)
            && succeeded_at(op).is_some_and(|at| in_force.contains(at))
    })
}
