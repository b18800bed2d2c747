//! Sends final reads to one node after another, until each read has been served.

use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_history::operation::Op;
use tokio::time::sleep;

use std::collections::VecDeque;
use std::time::Instant;

use crate::run::phases::audit::connections::Connections;
use crate::run::phases::audit::connections::RETRY_PAUSE;
use crate::run::phases::audit::connections::connect;
use crate::run::phases::audit::patience::patience;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::replicas::is_answer;
use crate::run::shared::waits::extended;
use crate::run::shared::workload::Workload;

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
    let limit = patience(workload, limit);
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
