//! Sends a sample of the final reads to every node in a single-leader store. A follower can hold
//! the right data and still respond incorrectly. For example, it may serve an old key from a stale
//! cache, which the load wouldn't notice because it no longer reads retired keys.

use crate::run::phases::audit::connections::RETRY_PAUSE;
use crate::run::phases::audit::rewrite::attempts_at;
use crate::run::phases::audit::rewrite::sample_size;
use crate::run::shared::clients::ClientPool;
use crate::run::shared::clients::Worker;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::nodes::running_nodes;
use crate::run::shared::replicas::is_answer;
use crate::run::shared::workload::Workload;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use splitbrain_history::operation::{NodeId, Op, OpKind};
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::events::EventLog;
use tokio::time::sleep;

/// After this many failed reads in a row, we assume that the node doesn't serve reads. Many
/// followers don't, by design.
const FAILURES_MAX: usize = 8;

/// Sends an evenly spaced sample of `reads` to each node.
pub(super) async fn read_at_followers(workload: &Workload<'_>, reads: &[Op]) -> anyhow::Result<()> {
    if !has_one_leader(&workload.target) {
        return Ok(());
    }

    // A node may serve only some groups, or only some kinds of read.
    let status = workload.cluster.status().borrow().clone();
    let sample = reads
        .iter()
        .step_by(reads.len().div_ceil(sample_size(workload.plan, &workload.clients)).max(1));
    let mut batches = BTreeMap::<_, Vec<&Op>>::new();
    for read in sample.filter(|read| read.kind() != OpKind::Watch) {
        batches.entry((status.owner(read.key()), read.kind())).or_default().push(read);
    }

    let nodes = running_nodes(workload.plan, &workload.target, &workload.cluster).await;
    for batch in batches.values() {
        try_join_all(nodes.iter().map(|node| {
            read_batch(&workload.clients, &workload.events, workload.clock, *node, batch)
        }))
        .await?;
    }
    Ok(())
}

/// Sends reads to a node, unless it won't serve any. We use a single client, because at weak
/// consistency levels only the order within a session can expose a wrong response.
pub(super) async fn read_batch(
    clients: &Arc<ClientPool>,
    events: &EventLog,
    clock: Clock,
    node: NodeId,
    reads: &[&Op],
) -> anyhow::Result<()> {
    let mut client = clients.auditor(node).await?;
    let Some(served) = first_served(&mut client, reads).await else { return Ok(()) };

    for read in reads.iter().filter(|read| **read != served) {
        let mut attempts = attempts_at(events, clock, read);
        while !is_answer(&client.final_read(read).await) {
            // The node may have lost its role, so we only blame this key while the node still
            // serves another key.
            sleep(RETRY_PAUSE).await;
            if first_served(&mut client, &[served]).await.is_none() || !attempts.try_again() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Tries each read twice, and returns the first that succeeds.
async fn first_served<'r>(client: &mut Worker, reads: &[&'r Op]) -> Option<&'r Op> {
    for read in reads.iter().flat_map(|read| [read, read]).cycle().take(FAILURES_MAX) {
        if is_answer(&client.final_read(read).await) {
            return Some(read);
        }
    }
    None
}
