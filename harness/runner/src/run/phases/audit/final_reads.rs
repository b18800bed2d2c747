//! The final reads, which show whether acknowledged writes are still there.
//!
//! With a single leader, we send each read until some node responds. For example, we try the leader
//! n2 first, and fall back to n1 and n3 if that fails. [`super::followers`] checks the other nodes.
//! Without a single leader, each node may respond differently, so every node gets every read.

use crate::run::phases::audit::retries::read_at_any;
use crate::run::phases::audit::watches::send_final_watches;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::nodes::running_nodes;
use crate::run::shared::workload::Workload;

use futures_util::future::try_join_all;
use splitbrain_history::operation::Op;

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
