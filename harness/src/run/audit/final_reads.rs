//! The final reads, which show whether the acknowledged writes are durable.
//!
//! With one leader, each read is sent until some node has answered it; [`super::followers`] asks the
//! others. Otherwise each node answers in its own way, so every node gets every read. The judge finds
//! unanswered reads in the history.

use async_trait::async_trait;
use futures_util::future::try_join_all;
use splitbrain_workloads::operation::{NodeId, Op};

use super::compare::is_answer;
use super::connections::Connections;
use super::retry::{self, Attempt};
use crate::run::ActiveRun;

/// The number of clients that share the reads.
const CLIENTS: usize = 4;

impl ActiveRun<'_> {
    /// Sends these reads, each until it is answered or time is up.
    pub(super) async fn send_final_reads(&self, reads: &[Op]) -> anyhow::Result<()> {
        let nodes = self.running_nodes().await;
        let (watches, reads): (Vec<Op>, Vec<Op>) =
            reads.iter().cloned().partition(|read| matches!(read, Op::Watch { .. }));

        if self.target.description().general.leaders.is_one() {
            self.read_at_any(&nodes, &reads).await?;
        } else {
            self.read_at_each(&nodes, &reads).await?;
        }

        // Each node serves watches from its own events. They come last, to show all that the reads saw.
        self.read_at_each(&nodes, &watches).await
    }

    /// Sends each read to every one of `nodes`.
    async fn read_at_each(&self, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
        try_join_all(nodes.chunks(1).map(|node| self.read_at_any(node, reads))).await.map(drop)
    }

    /// Sends each read until one of `nodes` has answered it, or time is up.
    pub(super) async fn read_at_any(&self, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
        if nodes.is_empty() || reads.is_empty() {
            return Ok(());
        }

        let mut clients = self.connect(CLIENTS.min(reads.len()), nodes).await?;
        let began = self.clock.now();
        let timeout = || self.extended(self.settle_timeout(), began);
        retry::until_done(&mut clients, reads.to_vec(), timeout).await;
        Ok(())
    }
}

#[async_trait]
impl Attempt<Op> for Connections {
    type Failure = ();

    async fn attempt(&mut self, read: &Op) -> Result<(), ()> {
        for node in self.nodes_for(read) {
            if is_answer(&self.at(node).final_read(read).await) {
                return Ok(());
            }
        }
        Err(())
    }
}
