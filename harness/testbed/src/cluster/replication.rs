//! Watches a series of statuses to decide when all nodes have applied everything that is committed.
//!
//! For example, once n1 has been the leader for one second, we note its commit index, say 120, and
//! wait for every replica to reach 120. If the leader changes in the meantime, we start over.

use std::time::{Duration, Instant};

use splitbrain_history::operation::NodeId;

use crate::status::{ClusterStatus, CommitIndices};

/// How long a leader must be in place before we trust its commit index to cover everything that
/// earlier leaders acknowledged. It commits those entries along with its own first entry, within
/// milliseconds.
const STABLE_LEADER: Duration = Duration::from_secs(1);

/// A group's leader in one epoch.
#[derive(PartialEq, Eq)]
struct Leadership {
    node: NodeId,
    epoch: Option<u64>,
}

/// Waits for the leaders to be stable, and then for all replicas to reach the leaders' commit
/// indices.
pub(super) struct ReplicationWait {
    /// Each group's leader in the latest status; `None` if the cluster was not ready.
    leaders: Option<Vec<Option<Leadership>>>,
    /// When `leaders` last changed.
    stable_since: Instant,
    /// The commit indices at the moment the leaders became stable.
    goals: Option<CommitIndices>,
}

impl ReplicationWait {
    pub(super) fn new(began: Instant) -> ReplicationWait {
        ReplicationWait { leaders: None, stable_since: began, goals: None }
    }

    /// Processes the next status, and returns whether the wait is over.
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

/// Returns each group's leader, or `None` if the cluster is not ready.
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
