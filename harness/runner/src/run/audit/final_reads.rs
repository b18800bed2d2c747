//! The final reads, which show whether the acknowledged writes are still there.
//!
//! With one leader, each read is sent until some node has responded; [`super::followers`] asks the
//! others. Otherwise each node responds in its own way, so every node gets every read.

use std::collections::VecDeque;

use futures_util::future::try_join_all;
use splitbrain_history::operation::{NodeId, Op};
use tokio::time::{Instant, sleep};

use super::RETRY_PAUSE;
use super::compare::is_answer;
use super::connections::{Connections, shares};
use crate::run::ActiveRun;

impl ActiveRun<'_> {
    /// Sends these reads, each until it succeeds or time is up.
    pub(super) async fn send_final_reads(&self, reads: &[Op]) -> anyhow::Result<()> {
        let nodes = self.running_nodes().await;
        let (watches, reads): (Vec<Op>, Vec<Op>) =
            reads.iter().cloned().partition(|read| matches!(read, Op::Watch { .. }));

        if self.has_one_leader() && !nodes.is_empty() {
            self.read_at_any(&nodes, &reads).await?;
        } else {
            try_join_all(nodes.chunks(1).map(|node| self.read_at_any(node, &reads))).await?;
        }

        // Each node serves watches from its own events. They come last, to show all that the reads saw.
        try_join_all(nodes.chunks(1).map(|node| self.read_at_any(node, &watches))).await?;
        Ok(())
    }

    async fn read_at_any(&self, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
        try_join_all(shares(reads).map(|share| self.read_share(nodes, share))).await.map(drop)
    }

    /// Sends the reads from one client, which gives up when none has succeeded for as long as the gate
    /// `serving` allows.
    async fn read_share(&self, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
        let mut client = self.connect(nodes).await?;
        let mut pending: VecDeque<&Op> = reads.iter().collect();
        let limit = self.settle_timeout().max(self.plan.liveness.unwrap_or_default().duration());
        let began = self.clock.now();
        let mut last_success = Instant::now();

        while let Some(read) = pending.pop_front() {
            if try_read(&mut client, read).await {
                last_success = Instant::now();
            } else if last_success.elapsed() < self.extended(limit, began) {
                pending.push_back(read);
                sleep(RETRY_PAUSE).await;
            } else {
                break;
            }
        }
        Ok(())
    }
}

/// Sends a read to one node after the other, and returns whether one of them has served it.
async fn try_read(client: &mut Connections, read: &Op) -> bool {
    for node in client.nodes_for(read) {
        if is_answer(&client.at(node).final_read(read).await) {
            return true;
        }
    }
    false
}
