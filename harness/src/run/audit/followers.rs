//! Sends the final reads to the followers of a store with one leader. A follower can hold the right data
//! and still answer its clients wrongly, and the load no longer reads the keys that it has retired.

use async_trait::async_trait;
use futures_util::future::try_join_all;
use splitbrain_reports::record::Purpose;
use splitbrain_workloads::operation::{NodeId, Op, OpKind};

use super::compare::is_answer;
use super::final_reads::CLIENTS;
use super::requirements::{Baseline, Refusals};
use super::retry::{self, Attempt};
use crate::run::Run;
use crate::run::clients::Worker;

/// How many reads a follower gets to show that it serves them, if the load has not shown that.
const TRIAL_READS: usize = 3;

/// A read, and the refusals after which it is not repeated.
type Request<'a> = (&'a Op, Refusals);

impl Run<'_> {
    /// Sends these reads to each follower that serves reads, until they are answered or time is up.
    pub(super) async fn read_at_followers(&self, reads: &[Op]) -> anyhow::Result<()> {
        if self.plan.purpose != Purpose::Test || !self.target.description().leaders.is_one() {
            return Ok(());
        }

        let baseline =
            Baseline::before(&self.history_so_far().await?, self.time_of_faults_or_now().from);
        let status = self.cluster.status().borrow().clone();

        let reading = self.running_nodes().await.into_iter().map(|node| {
            let reads = reads.iter().filter(|read| {
                read.kind() != OpKind::Watch && status.leader_of(read.key()) != Some(node)
            });
            self.read_at_follower(node, reads.collect(), &baseline)
        });
        try_join_all(reading).await.map(drop)
    }

    async fn read_at_follower(
        &self,
        node: NodeId,
        reads: Vec<&Op>,
        baseline: &Baseline,
    ) -> anyhow::Result<()> {
        let is_known_to_serve =
            reads.iter().any(|read| baseline.serves_as_follower(node, read.kind()));
        if !is_known_to_serve && !self.answers_any(node, &reads).await? {
            return Ok(());
        }

        let mut clients = Vec::new();
        for _ in 0..CLIENTS.min(reads.len()) {
            clients.push(self.clients.auditor(node).await?);
        }

        let requests =
            reads.into_iter().map(|read| (read, baseline.requirement(node, read).refusals));
        let began = self.clock.now();
        let timeout = || self.extended(self.settle_timeout(), began);
        retry::until_done(&mut clients, requests.collect(), timeout).await;
        Ok(())
    }

    async fn answers_any(&self, node: NodeId, reads: &[&Op]) -> anyhow::Result<bool> {
        let mut client = self.clients.auditor(node).await?;
        for read in reads.iter().take(TRIAL_READS) {
            if is_answer(&client.final_read(read).await) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[async_trait]
impl<'a> Attempt<Request<'a>> for Worker {
    type Failure = ();

    async fn attempt(&mut self, (read, refusals): &Request<'a>) -> Result<(), ()> {
        let outcome = self.final_read(read).await;
        if is_answer(&outcome) || refusals.allow(&outcome) { Ok(()) } else { Err(()) }
    }
}
