//! Reports when each node has caught up after a fault was healed.
//!
//! A node that answers has not necessarily recovered: its disk may have lost entries, or it was cut off
//! while the others committed. It has caught up when it has applied all that was committed at the heal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, FaultId};
use splitbrain_testbed::events::{EventLog, Subscription};
use splitbrain_testbed::status::{ClusterStatus, CommitIndices};
use tokio::sync::watch;

/// Spawns a task that emits [`Event::CaughtUp`] once for each node, when it has applied what was committed
/// when `fault` was healed, which is now. The task ends when all have, or the cluster stops. `before` is
/// the status before the fault: a node that reports a lag instead of an index has caught up when its lag is
/// no larger than it was then.
pub(super) fn report(
    fault: FaultId,
    before: ClusterStatus,
    events: Arc<EventLog>,
    mut status: watch::Receiver<ClusterStatus>,
) {
    let healed = Instant::now();
    tokio::spawn(async move {
        // What the nodes must apply: for each group, the first commit index that is reported after the
        // heal.
        let mut goals = CommitIndices::new();
        let mut caught_up = BTreeSet::new();
        while status.changed().await.is_ok() {
            let latest = status.borrow_and_update().clone();
            // Ignore the answers to polls from before the heal.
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
