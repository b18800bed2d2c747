//! Reports when each node catches up after a fault is healed.
//!
//! A node that responds hasn't necessarily recovered: its disk may have lost entries, or it may
//! have been cut off while the others committed. We say that it has caught up once it has applied
//! everything that was committed at the time of the heal.
//!
//! For example, if the commit index is 900 when n3's partition heals, n3 catches up when it applies
//! entry 900, even if the leader has reached 950 by then.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, FaultId};
use splitbrain_testbed::events::{EventLog, Subscription};
use splitbrain_testbed::status::{ClusterStatus, CommitIndices};
use tokio::sync::watch;

/// Spawns a task that emits [`Event::CaughtUp`] once per node, when the node has applied everything
/// that is committed now. Call this right after healing `fault`. The task ends when all nodes have
/// caught up, or the cluster stops.
///
/// `before` is the status before the fault. Some nodes report a lag instead of an index, and they
/// count as caught up once their lag is no larger than it was in `before`.
pub(super) fn report(
    fault: FaultId,
    before: ClusterStatus,
    events: Arc<EventLog>,
    mut status: watch::Receiver<ClusterStatus>,
) {
    let healed = Instant::now();
    tokio::spawn(async move {
        // The index that the nodes must reach in each group: the first commit index reported after
        // the heal.
        let mut goals = CommitIndices::new();
        let mut caught_up = BTreeSet::new();
        while status.changed().await.is_ok() {
            let latest = status.borrow_and_update().clone();
            // Ignore responses to polls from before the heal.
            let fresh = latest.since(healed);

            for group in fresh.groups() {
                if let Some(index) = fresh.authoritative_commit_index(group) {
                    goals.entry(group).or_insert(index);
                }
            }

            for node in fresh.nodes() {
                if fresh.has_caught_up(node, &goals, &before) && !caught_up.contains(&node) {
                    caught_up.insert(node);
                    events.emit(Event::CaughtUp { fault, node });
                }
            }

            if latest.nodes().all(|node| caught_up.contains(&node)) {
                return;
            }
        }
    });
}

/// Waits until [`report`] has reported all of `nodes` for the fault `id`, or the run is over.
pub(super) async fn wait(id: FaultId, mut nodes: Vec<NodeId>, mut events: Subscription) {
    while !nodes.is_empty()
        && let Some(record) = events.recv().await
    {
        nodes.retain(|&node| record.event != Event::CaughtUp { fault: id, node });
    }
}
