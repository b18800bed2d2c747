//! Checks before the load that writes reach a second node.
//!
//! Nodes can connect and still refuse each other, for example if they admit only peers at 127.0.0.1. The
//! replicas then diverge, which says nothing about how the store handles faults.

use std::time::Duration;

use splitbrain_history::operation::{NodeId, Op, Outcome};
use splitbrain_record::{Event, Link, NetworkFinding};
use splitbrain_targets::Target;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;
use tokio::time::{sleep, timeout};

use crate::run::Workload;
use crate::run::audit::{has_one_leader, may_write};
use crate::run::load::clients::ClientPool;
use crate::run::preflight::data_nodes;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long we wait for the followers before sending the first extra write.
const FIRST_NUDGE: Duration = Duration::from_millis(750);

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
    if timeout(workload.cluster.timeouts().settle, replicated).await.is_err()
        && nodes_talk(&workload.target, &workload.cluster)
    {
        workload.events.emit(Event::Network(NetworkFinding::NoReplication));
    }
}

/// Returns whether any traffic has passed between two replicas.
pub(in crate::run) fn nodes_talk(target: &Target, cluster: &Cluster) -> bool {
    let nodes = data_nodes(target);
    let links = nodes.iter().flat_map(|from| nodes.iter().map(|to| Link::peers(*from, *to)));
    links.filter_map(|link| cluster.links().traffic(link)).any(|traffic| traffic.passed > 0)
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

/// Awaits `wait`, repeating a preflight write if it takes a while. Some followers only learn about
/// a commit from the next entry, so they never catch up in an idle cluster.
pub(in crate::run) async fn while_nudging<T>(
    workload: &Workload<'_>,
    wait: impl Future<Output = T>,
) -> T {
    let write = workload.scratch_write.lock().clone();
    let Some(write) =
        write.filter(|_| has_one_leader(&workload.target) && may_write(&workload.target))
    else {
        return wait.await;
    };

    let nudge = async {
        // The pauses keep growing, because other stores report lag until they've been idle for a
        // while.
        let mut pause = FIRST_NUDGE;
        loop {
            sleep(pause).await;
            write_anywhere(&workload.target, &workload.cluster, &workload.clients, &write).await;
            pause *= 2;
        }
    };
    tokio::select! {
        result = wait => result,
        never = nudge => never,
    }
}

/// Sends a write to the leader first, and then to the other nodes until one accepts it.
async fn write_anywhere(target: &Target, cluster: &Cluster, clients: &ClientPool, write: &Op) {
    let leader = cluster.status().borrow().leader_of(write.key());
    for node in leader.into_iter().chain(target.client_nodes()) {
        if let Outcome::Ok(_) = clients.direct(node).call(write).await {
            return;
        }
    }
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
