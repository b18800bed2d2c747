//! Checks before the load that writes reach a second node.
//!
//! Nodes can connect and still refuse each other, for example if they admit only peers at 127.0.0.1. The
//! replicas then diverge, which says nothing about how the store handles faults.

use crate::run::shared::clients::ClientPool;
use crate::run::shared::nodes::data_nodes;
use crate::run::shared::nodes::nodes_talk;
use crate::run::shared::nudge::while_nudging;
use crate::run::shared::workload::Workload;

use std::time::Duration;

use splitbrain_history::operation::{NodeId, Op, Outcome};
use splitbrain_record::{Event, NetworkFinding};
use splitbrain_targets::Target;
use splitbrain_testbed::Testbed as _;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Records a finding if the nodes talk to each other, but the preflight's writes stay on one node
/// for all of `timeouts.settle`. `local_reads` are the reads that returned those writes.
pub(super) async fn await_replication(workload: &Workload<'_>, local_reads: &[(NodeId, Op)]) {
    // A shard may have a single replica.
    if data_nodes(&workload.target).len() < 2 || workload.target.description().is_sharded() {
        return;
    }

    let goals = workload.cluster.fresh_status().await.commit_indices();
    let replicated = async {
        let at_first = read_copies(&workload.target, &workload.clients, local_reads).await;
        loop {
            let status = workload.cluster.status().borrow().clone();
            let all_but_one_lag = status.has_positions()
                && status.lagging_nodes(&goals).len() + 1 >= data_nodes(&workload.target).len();
            let copies = read_copies(&workload.target, &workload.clients, local_reads).await;
            let is_stuck = copies.iter().zip(&at_first).any(|(now, then)| now.is_stuck_since(then));
            if !all_but_one_lag && !is_stuck {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    };

    let replicated = while_nudging(workload, replicated);
    if timeout(workload.cluster.layout().timeouts.settle, replicated).await.is_err()
        && nodes_talk(&workload.target, &workload.cluster)
    {
        workload.events.emit(Event::Network(NetworkFinding::NoReplication));
    }
}

/// Sends each read to the node that returned the write earlier, and to the other replicas.
async fn read_copies(
    target: &Target,
    clients: &ClientPool,
    local_reads: &[(NodeId, Op)],
) -> Vec<Copies> {
    let mut copies = Vec::new();
    for (holder, read) in local_reads {
        let held = clients.direct(*holder).call(read).await;
        let mut others = Vec::new();
        for other in data_nodes(target).into_iter().filter(|other| other != holder) {
            others.push(clients.direct(other).call(read).await);
        }
        copies.push(Copies { held, others });
    }
    copies
}

/// Every replica's response to one local read.
struct Copies {
    held: Outcome,
    others: Vec<Outcome>,
}

impl Copies {
    /// Returns whether all other replicas contradict the holder, and none has changed its data.
    fn is_stuck_since(&self, earlier: &Copies) -> bool {
        let contradicts = |other: &Outcome| matches!(other, Outcome::Ok(_)) && *other != self.held;
        self.others == earlier.others && self.others.iter().all(contradicts)
    }
}
