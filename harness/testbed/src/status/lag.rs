//! Measures one group's replication lag as a duration, from the log positions that nodes report.
//!
//! A node's lag starts when the leader first reports a commit index that the node hasn't applied.
//! For example, the leader reports index 10 at 1.0 s and index 20 at 1.2 s. If we poll n2 at 1.5 s
//! and it has applied 15, it is 0.3 s behind.
//!
//! We only count leader reports from before we polled the node, so a slow response doesn't look
//! like lag. If a node replays its log after a restart, we count from when it was last up to date.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_targets::{GroupId, Replica};

use super::ClusterStatus;

/// The resolution of lag events, in microseconds. This is two polling intervals.
const RESOLUTION: u64 = 100_000;

/// The history of positions that we compute lag from.
#[derive(Default)]
pub(super) struct LagTracker {
    group: GroupId,
    /// The commit indices that the leader has reported, sorted by both time and index.
    commits: Vec<Commit>,
    /// The latest time at which we know each node was up to date.
    up_to_date: BTreeMap<NodeId, Micros>,
    /// The last applied index that each node reported.
    applied: BTreeMap<NodeId, u64>,
    /// The lag in each node's last event.
    emitted: BTreeMap<NodeId, RoundedLag>,
}

/// A commit index, and when the leader first reported it.
struct Commit {
    reported_at: Micros,
    index: u64,
}

/// A node's lag in units of [`RESOLUTION`].
#[derive(Clone, Copy, PartialEq, Eq)]
struct RoundedLag {
    measured: u64,
    /// The delay that the node itself reports, if any.
    reported: Option<u64>,
}

impl LagTracker {
    pub(super) fn new(group: GroupId) -> LagTracker {
        LagTracker { group, ..LagTracker::default() }
    }

    /// Processes `node`'s response to the poll sent at `asked`. `status` must already include that
    /// response. Returns an event if the node's lag behind the leader's commit index has changed,
    /// after rounding to [`RESOLUTION`].
    pub(super) fn observe(
        &mut self,
        status: &ClusterStatus,
        node: NodeId,
        asked: Micros,
        now: Micros,
    ) -> Option<Event> {
        let replica = status.replica(node, self.group)?;

        // A node that loses its leader may stop reporting a position, but it still falls behind.
        if let Some(applied) = replica.position.applied() {
            self.applied.insert(node, applied);
        }
        let applied = *self.applied.get(&node)?;

        if is_sole_leader(status, node, replica)
            && let Some(committed) = replica.position.committed()
        {
            self.record_commit(committed, now);
        }

        // We measure the lag both in log positions and in time (`behind`). Only commits that we
        // knew about before the poll count, so that a slow response doesn't look like lag.
        let last_commit = self.commits_before(asked).last()?.index;
        let positions = last_commit.saturating_sub(applied);
        let behind = self.measure_lag(node, applied, asked);
        let reported = replica.reported_delay;

        let rounded = RoundedLag {
            measured: behind.0 / RESOLUTION,
            reported: reported.map(|delay| delay.0 / RESOLUTION),
        };
        let last_emitted = self.emitted.insert(node, rounded);
        if last_emitted == Some(rounded) {
            return None;
        }
        Some(Event::Lag { node, group: self.group, behind, positions, reported })
    }

    /// Records the commit index that the leader reports now.
    fn record_commit(&mut self, index: u64, now: Micros) {
        // A new leader may lack entries that its predecessor reported as committed.
        let still_committed = self.commits.partition_point(|commit| commit.index <= index);
        self.commits.truncate(still_committed);

        if self.commits.last().is_none_or(|last| last.index < index) {
            self.commits.push(Commit { reported_at: now, index });
        }
    }

    fn commits_before(&self, time: Micros) -> &[Commit] {
        &self.commits[..self.commits.partition_point(|commit| commit.reported_at < time)]
    }

    /// Records when a node was last up to date, and returns the time from then until we polled it.
    fn measure_lag(&mut self, node: NodeId, applied: u64, asked: Micros) -> Micros {
        let commits = self.commits_before(asked);
        let oldest_missing = commits.get(commits.partition_point(|commit| commit.index <= applied));
        let behind_since = oldest_missing.map_or(asked, |commit| commit.reported_at);

        // This time never goes backwards, even though the applied index does while a node replays
        // its log.
        let up_to_date = self.up_to_date.entry(node).or_default();
        *up_to_date = behind_since.max(*up_to_date);
        Micros(asked.0 - up_to_date.0)
    }
}

/// Returns whether a node is the leader, with no other leader in the same or a later epoch. With
/// two leaders in one epoch, we wouldn't know whose commit index to use.
fn is_sole_leader(status: &ClusterStatus, node: NodeId, replica: &Replica) -> bool {
    let mut leaders =
        status.leaders(replica.group).filter(|(_, leader)| leader.epoch >= replica.epoch);
    leaders.next().is_some_and(|(leader, _)| leader == node) && leaders.next().is_none()
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role;

    use super::*;
    use splitbrain_targets::Position;

    fn replica(role: Role, epoch: u64, applied: u64) -> Option<Replica> {
        Some(Replica {
            epoch: Some(epoch),
            position: Position::Log { applied, committed: applied },
            ..Replica::new(role)
        })
    }

    /// Polls a node that responds instantly, and returns the lag from its event in milliseconds.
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
