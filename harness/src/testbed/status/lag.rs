//! Measures the replication lag of one group in time, from the positions that nodes report.
//!
//! A node has been behind since the leader first reported a commit index that the node has not applied.
//! Only reports from before the node was asked count, so a slow answer causes no lag. A node that replays
//! its log after a restart has been behind only since it was last up to date.

use std::collections::BTreeMap;

use splitbrain_reports::record::Event;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::ClusterStatus;
use crate::store::GroupId;

/// The resolution of lag events in microseconds: two polling intervals.
const RESOLUTION: u64 = 100_000;

/// The history of positions from which lag is computed.
#[derive(Default)]
pub(super) struct LagTracker {
    group: GroupId,
    /// When the leader first reported each commit index. Sorted by both.
    committed: Vec<(Micros, u64)>,
    /// Until when each node is known to have been up to date.
    up_to_date: BTreeMap<NodeId, Micros>,
    /// The last applied index that each node reported.
    applied: BTreeMap<NodeId, u64>,
    /// The measured and the reported lag in each node's last event, in units of [`RESOLUTION`].
    emitted: BTreeMap<NodeId, (u64, Option<u64>)>,
}

impl LagTracker {
    pub(super) fn of(group: GroupId) -> LagTracker {
        LagTracker { group, ..LagTracker::default() }
    }

    /// Takes in a new sample of `node`, requested at `asked`. Returns an event if its lag has changed.
    pub(super) fn observe(
        &mut self,
        status: &ClusterStatus,
        node: NodeId,
        asked: Micros,
        now: Micros,
    ) -> Option<Event> {
        let replica = status.replica(node, self.group)?;
        // A node that loses its leader may stop reporting a position, but it still falls behind.
        self.applied.extend(replica.position.applied().map(|applied| (node, applied)));
        let applied = *self.applied.get(&node)?;
        // With two leaders in one epoch, it is unknown whose commit index counts.
        let mut rivals =
            status.leaders(replica.group).filter(|(_, leader)| leader.epoch >= replica.epoch);
        if rivals.next().is_some_and(|(leader, _)| leader == node)
            && rivals.next().is_none()
            && let Some(committed) = replica.position.committed()
        {
            // A new leader may lack entries that its predecessor reported as committed.
            self.committed
                .truncate(self.committed.partition_point(|(_, index)| *index <= committed));
            if self.committed.last().is_none_or(|(_, index)| *index < committed) {
                self.committed.push((now, committed));
            }
        }
        let earlier = &self.committed[..self.committed.partition_point(|(at, _)| *at < asked)];
        let (_, newest) = earlier.last()?;
        let missing = earlier.get(earlier.partition_point(|(_, index)| *index <= applied));
        let up_to_date = self.up_to_date.entry(node).or_default();
        *up_to_date = missing.map_or(asked, |(since, _)| *since).max(*up_to_date);
        let behind = Micros(asked.0 - up_to_date.0);
        let rounded =
            (behind.0 / RESOLUTION, replica.reported_delay.map(|delay| delay.0 / RESOLUTION));
        let event = Event::Lag {
            node,
            group: self.group,
            behind,
            positions: newest.saturating_sub(applied),
            reported: replica.reported_delay,
        };
        (self.emitted.insert(node, rounded) != Some(rounded)).then_some(event)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::Role;

    use super::*;
    use crate::store::{Position, Replica};

    fn replica(role: Role, epoch: u64, applied: u64) -> Option<Replica> {
        Some(Replica {
            epoch: Some(epoch),
            position: Position::Log { applied, committed: applied },
            ..Replica::new(role)
        })
    }

    /// Returns the lag in the event for a node that answers at once, in milliseconds.
    fn observe(
        lags: &mut LagTracker,
        at: u64,
        node: u16,
        replicas: [Option<Replica>; 2],
    ) -> Option<u64> {
        let status = NodeId::first(2).zip(replicas).collect();
        let at = Micros(at * 1000);
        match lags.observe(&status, NodeId(node), at, at) {
            Some(Event::Lag { behind, .. }) => Some(behind.0 / 1000),
            _ => None,
        }
    }

    #[test]
    fn lag_counts_from_the_oldest_commit_that_a_node_has_not_applied() {
        let mut lags = LagTracker::default();
        let leader = |applied| replica(Role::Leader, 1, applied);
        let follower = |applied| replica(Role::Follower, 1, applied);
        observe(&mut lags, 1_000, 1, [leader(10), follower(10)]);
        assert_eq!(observe(&mut lags, 1_010, 2, [leader(10), follower(10)]), Some(0));
        observe(&mut lags, 2_000, 1, [leader(20), follower(10)]);
        observe(&mut lags, 2_050, 1, [leader(30), follower(10)]);
        assert_eq!(
            observe(&mut lags, 2_060, 2, [leader(30), follower(10)]),
            None,
            "the lag is unchanged"
        );
        assert_eq!(observe(&mut lags, 5_000, 2, [leader(30), follower(10)]), Some(3_000));
        assert_eq!(observe(&mut lags, 5_200, 2, [leader(30), follower(20)]), Some(3_150));
        assert_eq!(observe(&mut lags, 5_300, 2, [leader(30), follower(30)]), Some(0));
    }

    #[test]
    fn a_node_that_replays_its_log_is_behind_since_it_was_last_up_to_date() {
        let mut lags = LagTracker::default();
        let status = |leader, follower| {
            [replica(Role::Leader, 1, leader), replica(Role::Follower, 1, follower)]
        };
        observe(&mut lags, 1_000, 1, status(10, 10));
        observe(&mut lags, 9_000, 1, status(90, 90));
        assert_eq!(observe(&mut lags, 9_010, 2, status(90, 90)), Some(0));
        assert_eq!(observe(&mut lags, 9_510, 2, status(90, 0)), Some(500));
    }

    #[test]
    fn entries_that_a_new_leader_lacks_cause_no_lag() {
        let mut lags = LagTracker::default();
        let (old, follower) = (replica(Role::Leader, 1, 50), replica(Role::Follower, 1, 10));
        observe(&mut lags, 1_000, 1, [old.clone(), follower]);
        let new = replica(Role::Leader, 2, 12);
        assert_eq!(
            observe(&mut lags, 3_000, 2, [old.clone(), new.clone()]),
            None,
            "its first report"
        );
        assert_eq!(observe(&mut lags, 3_100, 2, [old, new]), Some(0));
    }

    #[test]
    fn commits_reported_after_a_node_was_asked_cause_no_lag() {
        let mut lags = LagTracker::default();
        let status = [replica(Role::Leader, 1, 10), replica(Role::Follower, 1, 5)];
        observe(&mut lags, 1_000, 1, status.clone());
        let status = NodeId::first(2).zip(status).collect();
        assert_eq!(lags.observe(&status, NodeId(2), Micros(999_000), Micros(1_300_000)), None);
    }
}
