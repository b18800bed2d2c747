//! Decides from a series of statuses when all nodes have applied what is committed.

use std::time::{Duration, Instant};

use splitbrain_history::operation::NodeId;

use crate::status::{ClusterStatus, CommitIndices};

/// How long a leader must have led before its commit index covers all that its predecessors acknowledged.
/// It commits those entries together with its own first one, within milliseconds.
const STABLE_LEADER: Duration = Duration::from_secs(1);

/// The leader of a group in one epoch.
#[derive(PartialEq, Eq)]
struct Leadership {
    node: NodeId,
    epoch: Option<u64>,
}

/// A wait for stable leaders, and then for all replicas to reach their commit indices.
pub(super) struct ReplicationWait {
    /// The leader of each group in the latest status; `None` if the cluster was not ready.
    leaders: Option<Vec<Option<Leadership>>>,
    /// When `leaders` last changed.
    stable_since: Instant,
    /// The commit indices at the moment at which the leaders became stable.
    goals: Option<CommitIndices>,
}

impl ReplicationWait {
    pub(super) fn new(began: Instant) -> ReplicationWait {
        ReplicationWait { leaders: None, stable_since: began, goals: None }
    }

    /// Takes in the next status, and returns whether the wait is over.
    pub(super) fn observe(&mut self, status: &ClusterStatus) -> bool {
        let leaders = current_leaders(status);
        if leaders.is_none() || leaders != self.leaders {
            self.leaders = leaders;
            self.stable_since = Instant::now();
            self.goals = None;
        }
        if self.stable_since.elapsed() < STABLE_LEADER {
            return false;
        }

        let goals = self.goals.get_or_insert_with(|| status.commit_indices());
        status.is_settled(goals)
    }
}

/// Returns the leader of each group; `None` if the cluster is not ready.
fn current_leaders(status: &ClusterStatus) -> Option<Vec<Option<Leadership>>> {
    if !status.is_ready() {
        return None;
    }

    let leaders = status.groups().into_iter().map(|group| {
        let (node, replica) = status.leading_replica(group)?;
        Some(Leadership { node, epoch: replica.epoch })
    });
    Some(leaders.collect())
}
