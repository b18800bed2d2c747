//! The final reads, which show whether the acknowledged writes are durable.
//!
//! With one leader, each read is sent until some node has answered it, and followers that serve reads get
//! a sample. Otherwise each node answers in its own way, so every node gets every read. The judge finds
//! unanswered reads in the history.

use async_trait::async_trait;
use futures_util::future::try_join_all;
use splitbrain_reports::record::Purpose;
use splitbrain_workloads::operation::{NodeId, Op};

use super::compare::is_answer;
use super::connections::Connections;
use super::requirements;
use super::retry::{self, Attempt};
use crate::run::Run;

/// The number of clients that share the reads.
const CLIENTS: usize = 4;

/// The number of reads of one kind that each follower gets.
const SAMPLE: usize = 32;

impl Run<'_> {
    /// Sends some of these reads to each node of a store with one leader. The load no longer reads the
    /// keys that it has retired. A failure ends the sample, and the probes repeat that read.
    pub(super) async fn sample_followers(&self, reads: &[Op]) -> anyhow::Result<()> {
        if self.plan.purpose != Purpose::Test || !self.target.description().leaders.is_one() {
            return Ok(());
        }
        let Some(faults) = self.time_of_faults() else { return Ok(()) };

        let kinds = reads.iter().map(Op::kind).collect();
        let readers = requirements::readers(&self.history_so_far().await?, faults, &kinds);
        let sample = async |(node, kind)| {
            let of_kind: Vec<&Op> = reads.iter().filter(|read| read.kind() == kind).collect();
            let mut client = self.clients.auditor(node).await?;
            for read in of_kind.iter().step_by(of_kind.len().div_ceil(SAMPLE)) {
                if !is_answer(&client.final_read(read).await) {
                    break;
                }
            }
            anyhow::Ok(())
        };
        try_join_all(readers.into_iter().map(sample)).await.map(drop)
    }

    /// Sends these reads, each until it is answered or time is up.
    pub(super) async fn final_reads(&self, reads: &[Op]) -> anyhow::Result<()> {
        let nodes = self.running_nodes().await;
        let (watches, reads): (Vec<Op>, Vec<Op>) =
            reads.iter().cloned().partition(|read| matches!(read, Op::Watch { .. }));

        if self.target.description().leaders.is_one() {
            self.read_at_any(&nodes, &reads).await?;
        } else {
            self.read_at_each(&nodes, &reads).await?;
        }

        // Each node serves watches from its own events. They come last, to show all that the reads saw.
        self.read_at_each(&nodes, &watches).await
    }

    async fn read_at_each(&self, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
        try_join_all(nodes.chunks(1).map(|node| self.read_at_any(node, reads))).await.map(drop)
    }

    async fn read_at_any(&self, nodes: &[NodeId], reads: &[Op]) -> anyhow::Result<()> {
        if !nodes.is_empty() && !reads.is_empty() {
            let mut clients = self.connect(CLIENTS.min(reads.len()), nodes).await?;
            let began = self.clock.now();
            let timeout = || self.extended(self.settle_timeout(), began);
            retry::until_done(&mut clients, reads.to_vec(), timeout).await;
        }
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
