//! The cluster state that a fault chooses its victims from.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{GroupId, Leaders};
use splitbrain_targets::ProcessRole;

use super::ResolvedFault;
use super::selector::minority;
use crate::schedule::KeepRule;

/// The latest known cluster state when a fault is injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The members, sorted.
    pub nodes: Vec<NodeId>,
    /// What the nodes are in the run.
    pub role: ProcessRole,
    /// How many leaders the store has.
    pub leaders: Leaders,
    /// All groups. A store that is not sharded has one.
    pub groups: BTreeMap<GroupId, GroupView>,
    /// The group to which `leader` and `followers` refer, if there is one.
    pub group: Option<GroupId>,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// The followers, sorted.
    pub followers: Vec<NodeId>,
    /// The node where the fault's trigger fired.
    pub source: Option<NodeId>,
    /// The nodes that could join: unused spares, and then former members.
    pub spares: Vec<NodeId>,
    /// The processes that all nodes share, such as a lock service.
    pub services: Vec<NodeId>,
    /// For a service's view, the outside processes that the service talks to.
    pub neighbors: Vec<NodeId>,
    /// The processes that each name stands for.
    pub names: BTreeMap<String, Vec<NodeId>>,
    /// The nodes that an active fault has reserved.
    pub faulted: BTreeSet<NodeId>,
    /// The nodes in each region, if there are regions.
    pub regions: BTreeMap<String, Vec<NodeId>>,
}

/// One group's nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// The nodes that have a replica, sorted.
    pub members: Vec<NodeId>,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
}

impl KeepRule {
    /// Returns whether this rule still holds if `fault` is added to the active faults.
    pub fn allows(self, view: &ClusterView, fault: &ResolvedFault) -> bool {
        match self {
            KeepRule::Majority => {
                let hit: BTreeSet<&NodeId> = view.faulted.iter().chain(&fault.victims).collect();
                // Always allow one victim per group, or we could never hit a group of one or two
                // nodes.
                let keeps_majority = |GroupView { members, .. }: &GroupView| {
                    let lost = members.iter().filter(|node| hit.contains(node)).count();
                    lost <= minority(members.len()).max(1)
                };
                hit.len() <= minority(view.nodes.len()) && view.groups.values().all(keeps_majority)
            }
        }
    }
}

impl ClusterView {
    /// Creates a view of a healthy cluster led by `n1`, for validation.
    pub fn healthy(nodes: u16) -> ClusterView {
        let nodes: Vec<NodeId> = NodeId::first(nodes).collect();
        let group = GroupView { members: nodes.clone(), leader: nodes.first().copied() };
        ClusterView {
            role: ProcessRole::Node,
            leaders: Leaders::One,
            groups: [(GroupId::DEFAULT, group)].into(),
            group: Some(GroupId::DEFAULT),
            leader: nodes.first().copied(),
            followers: nodes.iter().copied().skip(1).collect(),
            spares: nodes.last().map(|last| NodeId(last.0 + 1)).into_iter().collect(),
            services: Vec::new(),
            source: nodes.first().copied(),
            faulted: BTreeSet::new(),
            regions: BTreeMap::new(),
            neighbors: Vec::new(),
            names: BTreeMap::new(),
            nodes,
        }
    }

    /// Gives `node` every role that is vacant, or whose holders are all reserved.
    pub fn with_fallback(mut self, node: NodeId) -> ClusterView {
        if self.leader.is_none_or(|leader| self.faulted.contains(&leader)) {
            self.leader = Some(node);
            self.followers.retain(|follower| *follower != node);
        }
        if self.followers.iter().all(|follower| self.faulted.contains(follower)) {
            self.followers = vec![node];
        }
        self
    }

    /// Returns `nodes` with the leader moved to the end, so that restarting them in order keeps the
    /// leader for as long as possible.
    pub(super) fn leader_last(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let mut nodes = nodes.to_vec();
        nodes.sort_by_key(|node| Some(*node) == self.leader);
        nodes
    }

    /// Returns `node`, unless another fault has reserved it.
    pub fn free(&self, node: NodeId) -> Result<NodeId, Skip> {
        if self.faulted.contains(&node) {
            return Err(Skip::wait(format!("another fault is active on {node}")));
        }
        Ok(node)
    }

    /// Returns `nodes`, unless another fault has reserved one of them.
    pub fn all_free(&self, nodes: impl IntoIterator<Item = NodeId>) -> Result<Vec<NodeId>, Skip> {
        nodes.into_iter().map(|node| self.free(node)).collect()
    }

    /// Returns a spare node that no other fault has reserved.
    pub fn free_spare(&self) -> Result<NodeId, Skip> {
        let free = self.spares.iter().find(|spare| !self.faulted.contains(spare));
        free.copied().ok_or_else(|| Skip::wait("no spare node is free"))
    }

    /// Returns the leader, unless there is none or another fault has reserved it.
    pub fn free_leader(&self) -> Result<NodeId, Skip> {
        let leader = self.leader.ok_or_else(|| Skip::wait("there is no leader"))?;
        self.free(leader)
    }
}

/// Why a fault cannot be injected now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skip {
    /// The explanation for the report.
    pub reason: String,
    /// Whether the injector should retry, for up to [`MAX_WAIT`](super::MAX_WAIT).
    pub wait: bool,
}

impl Skip {
    /// Skips the fault at once.
    pub fn now(reason: impl Into<String>) -> Skip {
        Skip { reason: reason.into(), wait: false }
    }

    /// Makes the injector retry.
    pub fn wait(reason: impl Into<String>) -> Skip {
        Skip { reason: reason.into(), wait: true }
    }
}
