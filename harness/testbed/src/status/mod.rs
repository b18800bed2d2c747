//! The cluster's status: which nodes are responding, which replicas are leaders, and how far each
//! replica has progressed.
//!
//! A single `StatusPoller` polls the nodes. All other code reads or waits on the
//! [`ClusterStatus`] that it publishes, so waiting adds no load to the store under test.
//!
//! For example, after we kill the leader n1, its next poll fails and it counts as not responding.
//! Once n2 reports that it is the leader, the poller emits a role event, and wakes any fault that
//! is waiting for a new leader.

mod claims;
mod invariants;
mod lag;
mod owners;
mod poller;
mod response_times;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use splitbrain_history::operation::{Key, NodeId};
use splitbrain_record::Role;

use self::claims::Claims;
pub use self::poller::{Polling, QuickPolling};
use splitbrain_targets::{GroupId, NodeStatus, Position, Replica};

pub use owners::Owners;
pub(super) use poller::StatusPoller;

/// A commit index for each group that reports one.
pub type CommitIndices = BTreeMap<GroupId, u64>;

/// Every node's latest status.
#[derive(Clone, Debug, Default)]
pub struct ClusterStatus {
    samples: BTreeMap<NodeId, StatusSample>,
    /// The nodes that are not members.
    outside: BTreeSet<NodeId>,
    /// The groups in each node's last response, so that a node remains a member while it isn't
    /// responding.
    hosted: BTreeMap<NodeId, Vec<GroupId>>,
    /// The replicas that claimed to be leader in their last responses.
    claims: Claims,
    /// `None` if the store is not sharded.
    owners: Option<Arc<Owners>>,
}

/// The result of one status request.
#[derive(Clone, Debug)]
struct StatusSample {
    /// When the request was sent. The status describes some later moment.
    asked: Instant,
    /// `None` if the node did not respond.
    status: Option<NodeStatus>,
}

/// Builds a current status for a cluster with one replica per node. `None` is a node that isn't
/// responding.
impl FromIterator<(NodeId, Option<Replica>)> for ClusterStatus {
    fn from_iter<I: IntoIterator<Item = (NodeId, Option<Replica>)>>(nodes: I) -> ClusterStatus {
        let mut status = ClusterStatus::default();
        status.extend(nodes);
        status
    }
}

/// Adds newer responses.
impl Extend<(NodeId, Option<Replica>)> for ClusterStatus {
    fn extend<I: IntoIterator<Item = (NodeId, Option<Replica>)>>(&mut self, nodes: I) {
        for (node, replica) in nodes {
            let status = replica.map(NodeStatus::from);
            self.insert(node, StatusSample { asked: Instant::now(), status });
        }
    }
}

impl ClusterStatus {
    fn insert(&mut self, node: NodeId, sample: StatusSample) {
        if let Some(status) = &sample.status {
            self.claims.update(node, status);
        }
        self.samples.insert(node, sample);
    }

    /// Returns the members.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.samples.keys().copied().filter(|node| !self.outside.contains(node))
    }

    /// Returns whether a node responded to the latest request.
    pub fn answers(&self, node: NodeId) -> bool {
        self.status(node).is_some()
    }

    /// Returns the members that did not respond to the latest request.
    pub fn silent_nodes(&self) -> Vec<NodeId> {
        self.nodes().filter(|node| !self.answers(*node)).collect()
    }

    /// Returns a copy in which any node that was last polled before `instant` counts as not
    /// responding.
    pub fn since(&self, instant: Instant) -> ClusterStatus {
        let mut recent = self.clone();
        for sample in recent.samples.values_mut().filter(|sample| sample.asked < instant) {
            sample.status = None;
        }
        recent
    }

    /// Returns the status without this node.
    pub fn without(mut self, node: NodeId) -> ClusterStatus {
        self.samples.remove(&node);
        self
    }

    /// Returns the status as if these nodes had never been members.
    pub fn without_all(mut self, nodes: &BTreeSet<NodeId>) -> ClusterStatus {
        self.samples.retain(|node, _| !nodes.contains(node));
        self
    }

    /// Returns the groups that have a replica on a responding node.
    pub fn groups(&self) -> BTreeSet<GroupId> {
        self.all_replicas().map(|(_, replica)| replica.group).collect()
    }

    /// Returns the key owners, if the store is sharded.
    pub fn owners(&self) -> Option<Arc<Owners>> {
        self.owners.clone()
    }

    /// Returns the group that owns a key, or `None` if the store hasn't told us yet.
    pub fn owner(&self, key: &Key) -> Option<GroupId> {
        self.owners.as_ref().map_or(Some(GroupId::DEFAULT), |owners| owners.get(key))
    }

    /// Returns the leader for the group that owns a key.
    pub fn leader_of(&self, key: &Key) -> Option<NodeId> {
        self.leader(self.owner(key)?)
    }

    /// Returns each group's nodes according to their last responses, including nodes that aren't
    /// responding now.
    pub fn members(&self) -> BTreeMap<GroupId, Vec<NodeId>> {
        let mut members = BTreeMap::<_, Vec<_>>::new();
        for (node, groups) in self.hosted.iter().filter(|(node, _)| !self.outside.contains(node)) {
            for group in groups {
                members.entry(*group).or_default().push(*node);
            }
        }
        members
    }

    /// Returns whether we know that a key belongs to a group with no replica on this node.
    pub fn is_no_replica(&self, node: NodeId, key: &Key) -> bool {
        let Some(owners) = &self.owners else { return false };
        let Some(groups) = self.hosted.get(&node) else { return false };
        owners.get(key).is_some_and(|owner| !groups.contains(&owner))
    }

    /// Returns the groups that a node claims to lead.
    pub fn led_by(&self, node: NodeId) -> Vec<GroupId> {
        let replicas = self.status(node).into_iter().flat_map(|status| &status.replicas);
        replicas
            .filter(|replica| replica.role == Role::Leader)
            .map(|replica| replica.group)
            .collect()
    }

    /// Returns a node's replica for a group.
    pub fn replica(&self, node: NodeId, group: GroupId) -> Option<&Replica> {
        self.status(node)?.replicas.iter().find(|replica| replica.group == group)
    }

    /// Returns a group's replicas on the responding nodes.
    pub fn replicas(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &Replica)> {
        self.all_replicas().filter(move |(_, replica)| replica.group == group)
    }

    /// Returns all replicas that claim to lead a group. There can be several, or none.
    pub fn leaders(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &Replica)> {
        self.replicas(group).filter(|(_, replica)| replica.role == Role::Leader)
    }

    /// Returns the leader with the highest epoch. If there is a tie, the most recent claim to lead
    /// wins.
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.leading_replica(group).map(|(node, _)| node)
    }

    /// Returns the [`leader`](Self::leader), and its replica.
    pub fn leading_replica(&self, group: GroupId) -> Option<(NodeId, &Replica)> {
        self.leaders(group)
            .max_by_key(|(node, replica)| (replica.epoch, self.claims.number(*node, group)))
    }

    /// Returns a group's leaders, except for stale leaders that had already been replaced in
    /// `before` and still haven't noticed.
    pub fn leaders_not_deposed(
        &self,
        group: GroupId,
        before: &ClusterStatus,
    ) -> impl Iterator<Item = NodeId> {
        self.leaders(group).map(|(node, _)| node).filter(move |&node| {
            let is_new = self.claims.number(node, group) != before.claims.number(node, group);
            is_new || before.leader(group).is_none_or(|leader| leader == node)
        })
    }

    /// Returns the highest epoch that any replica in a group reports.
    pub fn latest_epoch(&self, group: GroupId) -> Option<u64> {
        self.replicas(group).filter_map(|(_, replica)| replica.epoch).max()
    }

    /// Returns the highest commit index that any replica in a group reports.
    pub fn commit_index(&self, group: GroupId) -> Option<u64> {
        self.replicas(group).filter_map(|(_, replica)| replica.position.committed()).max()
    }

    /// Returns each group's highest commit index.
    pub fn commit_indices(&self) -> CommitIndices {
        let groups = self.groups().into_iter();
        groups.filter_map(|group| Some((group, self.commit_index(group)?))).collect()
    }

    /// Returns the commit index that a group's leader reports. In a leaderless store, returns the
    /// highest commit index, provided that all nodes are responding.
    pub fn authoritative_commit_index(&self, group: GroupId) -> Option<u64> {
        match self.leading_replica(group) {
            Some((_, leader)) => leader.position.committed(),
            None if self.is_leaderless(group) && self.all_answer() => self.commit_index(group),
            None => None,
        }
    }

    /// Returns whether any replica reports a position.
    pub fn has_positions(&self) -> bool {
        self.all_replicas().any(|(_, replica)| replica.position != Position::Unknown)
    }

    /// Returns whether a process is a member that reports positions, or presumably will once it responds.
    pub fn can_show_catch_up(&self, node: NodeId) -> bool {
        let mut replicas = self.status(node).into_iter().flat_map(|status| &status.replicas);
        self.has_positions()
            && self.nodes().any(|member| member == node)
            && replicas.all(|replica| replica.position != Position::Unknown)
    }

    /// Returns whether all nodes are responding, and every group either follows one leader in one
    /// epoch or has no roles at all.
    pub fn is_ready(&self) -> bool {
        self.all_answer() && self.groups().into_iter().all(|group| self.is_group_ready(group))
    }

    /// Returns whether a group's responding replicas all follow one leader in one epoch, or have no
    /// roles.
    pub fn is_group_ready(&self, group: GroupId) -> bool {
        let Some((node, leader)) = self.leading_replica(group) else {
            return self.is_leaderless(group);
        };
        self.replicas(group)
            .all(|(_, replica)| replica.leader == Some(node) && replica.epoch == leader.epoch)
    }

    /// Returns whether the cluster is ready, and every replica is known to have reached its goal.
    pub fn is_settled(&self, goals: &CommitIndices) -> bool {
        let has_reached =
            |replica: &Replica| replica.position.has_reached(goals.get(&replica.group).copied());
        self.is_ready() && self.all_replicas().all(|(_, replica)| has_reached(replica))
    }

    /// Returns whether all of a node's replicas have reached their goals, in their leader's epoch.
    ///
    /// If a replica reports a lag instead of a log position, it may never reach zero under load. So
    /// the lag only has to be no larger than in `before`.
    pub fn has_caught_up(
        &self,
        node: NodeId,
        goals: &CommitIndices,
        before: &ClusterStatus,
    ) -> bool {
        let Some(status) = self.status(node) else { return false };

        // A restarted node may respond before it has opened its replicas.
        if status.replicas.is_empty() {
            return self.has_positions() && before.hosted.get(&node).is_none_or(Vec::is_empty);
        }

        status.replicas.iter().all(|replica| {
            let goal = goals.get(&replica.group).copied();
            self.has_replica_caught_up(replica, goal, before.replica(node, replica.group))
        })
    }

    /// Like [`has_caught_up`](Self::has_caught_up), for one replica and its earlier state.
    fn has_replica_caught_up(
        &self,
        replica: &Replica,
        goal: Option<u64>,
        before: Option<&Replica>,
    ) -> bool {
        // A log from another epoch may hold different entries at the same indices.
        let follows = match self.leading_replica(replica.group) {
            Some((_, leader)) => replica.epoch == leader.epoch,
            None => self.is_leaderless(replica.group),
        };
        if !follows {
            return false;
        }

        match (replica.position, before.map(|old| old.position)) {
            (Position::Lag(lag), Some(Position::Lag(usual))) => lag <= usual,
            (position, _) => position.has_reached(goal),
        }
    }

    /// Returns the nodes that keep the cluster from settling, each with a reason such as "has no leader".
    pub fn lagging_nodes(&self, goals: &CommitIndices) -> Vec<(NodeId, String)> {
        self.nodes().filter_map(|node| Some((node, self.why_node_lags(node, goals)?))).collect()
    }

    /// Returns why a node keeps the cluster from settling: either it isn't responding, or one of
    /// its replicas is lagging.
    fn why_node_lags(&self, node: NodeId, goals: &CommitIndices) -> Option<String> {
        let Some(status) = self.status(node) else { return Some("is not responding".to_string()) };
        for replica in &status.replicas {
            if let Some(why) = self.why_replica_lags(replica, goals) {
                return Some(why + &replica.group.suffix());
            }
        }
        None
    }

    fn why_replica_lags(&self, replica: &Replica, goals: &CommitIndices) -> Option<String> {
        let leader = self.leader(replica.group);
        match (replica.role, replica.position, goals.get(&replica.group)) {
            // If there are two leaders, neither is behind. Each has its own data.
            (Role::Leader, ..) => None,
            (Role::Follower | Role::Candidate, ..) if leader.is_none() => {
                Some("has no leader".to_string())
            }
            (Role::Follower | Role::Candidate, ..) if replica.leader != leader => {
                leader.map(|leader| format!("does not follow {leader}"))
            }
            (_, Position::Log { applied, .. }, Some(&goal)) if applied < goal => {
                Some(format!("has applied {applied} of {goal}"))
            }
            (_, Position::Lag(lag @ 1..), _) => Some(format!("has a lag of {lag}")),
            (_, Position::Unknown, _) if self.has_positions() => {
                Some("reports no position".to_string())
            }
            _ => None,
        }
    }

    fn status(&self, node: NodeId) -> Option<&NodeStatus> {
        self.samples.get(&node)?.status.as_ref()
    }

    fn all_replicas(&self) -> impl Iterator<Item = (NodeId, &Replica)> {
        let statuses = self.nodes().filter_map(|node| Some((node, self.status(node)?)));
        statuses
            .flat_map(|(node, status)| status.replicas.iter().map(move |replica| (node, replica)))
    }

    fn all_answer(&self) -> bool {
        self.nodes().all(|node| self.answers(node))
    }

    fn is_leaderless(&self, group: GroupId) -> bool {
        self.replicas(group).all(|(_, replica)| replica.role == Role::Up)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role::{Follower, Leader};

    use super::*;

    fn replica(role: Role, epoch: u64, leader: u16, applied: u64) -> Option<Replica> {
        Some(Replica {
            epoch: Some(epoch),
            leader: Some(NodeId(leader)),
            position: Position::Log { applied, committed: 9 },
            ..Replica::new(role)
        })
    }

    fn cluster(replicas: [Option<Replica>; 2]) -> ClusterStatus {
        NodeId::first(2).zip(replicas).collect()
    }

    #[test]
    fn the_leader_with_the_higher_epoch_wins() {
        let status = cluster([replica(Leader, 2, 1, 9), replica(Leader, 1, 2, 9)]);
        assert_eq!(status.leader(GroupId::DEFAULT), Some(NodeId(1)));
        assert!(!status.is_ready(), "the stale leader does not follow");
    }

    #[test]
    fn a_cluster_with_a_silent_or_lagging_node_is_not_settled() {
        let is_settled = |follower| {
            let status = cluster([replica(Leader, 1, 1, 9), follower]);
            status.is_settled(&status.commit_indices())
        };
        assert!(is_settled(replica(Follower, 1, 1, 9)));
        assert!(!is_settled(replica(Follower, 1, 1, 8)));
        assert!(!is_settled(None));
    }

    #[test]
    fn each_group_has_its_own_leader_and_goal() {
        let mut status = cluster([replica(Leader, 1, 1, 9), replica(Follower, 1, 1, 9)]);
        let (group, second) =
            (GroupId::named("g1"), [replica(Follower, 4, 2, 7), replica(Leader, 4, 2, 9)]);
        for (sample, replica) in status.samples.values_mut().zip(second) {
            sample.status.as_mut().unwrap().replicas.push(Replica { group, ..replica.unwrap() });
        }
        assert_eq!(status.leader(group), Some(NodeId(2)));
        assert!(status.is_ready());
        let lagging = status.lagging_nodes(&status.commit_indices());
        assert_eq!(lagging, [(NodeId(1), "has applied 7 of 9 in group g1".to_string())]);
    }
}
