//! The final reads, which show whether acknowledged writes are still there.
//!
//! With a single leader, we send each read until some node responds. For example, we try the leader
//! n2 first, and fall back to n1 and n3 if that fails. [`super::followers`] checks the other nodes.
//! Without a single leader, each node may respond differently, so every node gets every read.

use std::collections::VecDeque;

use futures_util::future::try_join_all;
use splitbrain_history::operation::{NodeId, Op};
use tokio::time::{Instant, sleep};

use super::RETRY_PAUSE;
use super::compare::is_answer;
use super::connections::Connections;
use super::watches::send_final_watches;
use crate::run::Workload;
use crate::run::audit::connections::connect;
use crate::run::audit::{extended, has_one_leader, running_nodes, settle_timeout};

/// Sends the reads, retrying each until it succeeds or time runs out.
pub(super) async fn send_final_reads(workload: &Workload<'_>, reads: &[Op]) -> anyhow::Result<()> {
    let nodes = running_nodes(workload.plan, &workload.target, &workload.cluster).await;
    let (watches, reads): (Vec<Op>, Vec<Op>) =
        reads.iter().cloned().partition(|read| matches!(read, Op::Watch { .. }));

    if has_one_leader(&workload.target) && !nodes.is_empty() {
        read_at_any(workload, &nodes, &reads).await?;
    } else {
        try_join_all(nodes.chunks(1).map(|node| read_at_any(workload, node, &reads))).await?;
    }

    // We send watches last, so that they cover everything the reads saw.
    send_final_watches(workload, &nodes, &watches).await
}

/// Sends each read to `nodes` in turn, until one of them serves it.
pub(super) async fn read_at_any(
    workload: &Workload<'_>,
    nodes: &[NodeId],
    reads: &[Op],
) -> anyhow::Result<()> {
    try_join_all(workload.clients.shares(reads).map(|share| read_share(workload, nodes, share)))
        .await
        .map(drop)
}

/// Sends the reads from one client. Gives up if no read succeeds for as long as the `serving` gate
/// allows.
async fn read_share(workload: &Workload<'_>, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
    let mut client = connect(&workload.cluster, &workload.clients, nodes).await?;
    let mut pending: VecDeque<&Op> = reads.iter().collect();
    let limit =
        settle_timeout(&workload.target).max(workload.plan.liveness.unwrap_or_default().duration());
    let began = workload.clock.now();
    let mut last_success = Instant::now();

    while let Some(read) = pending.pop_front() {
        if try_read(&mut client, read).await {
            last_success = Instant::now();
        } else if last_success.elapsed() < extended(&workload.events, limit, began) {
            pending.push_back(read);
            sleep(RETRY_PAUSE).await;
        } else {
            break;
        }
    }
    Ok(())
}

/// Tries a read on each node in turn, and returns whether any node served it.
async fn try_read(client: &mut Connections, read: &Op) -> bool {
    for node in client.nodes_for(read) {
        if is_answer(&client.at(node).final_read(read).await) {
            return true;
        }
    }
    false
}
