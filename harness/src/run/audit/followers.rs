//! Sends the final reads to the followers of a store with one leader. A follower can hold the right data
//! and still answer its clients wrongly, and the load no longer reads the keys that it has retired.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use splitbrain_reports::record::Purpose;
use splitbrain_workloads::operation::{NodeId, Op, OpKind};

use super::compare::is_answer;
use super::requirements;
use crate::run::Run;

/// How many reads a follower gets to show that it serves them, if the load has not shown that.
const TRIAL_READS: usize = 3;

impl Run<'_> {
    /// Sends these reads to each follower that serves reads, until they are answered or time is up.
    pub(super) async fn read_at_followers(&self, reads: &[Op]) -> anyhow::Result<()> {
        let description = self.target.description();
        if self.plan.purpose != Purpose::Test || !description.leaders.is_one() {
            return Ok(());
        }

        let history = self.history_so_far().await?;
        let readers = requirements::readers(&history, self.time_of_faults_or_end(&history));

        let reading = self.running_nodes().await.into_iter().map(|node| {
            // A node of a sharded store may have served only the groups that it led.
            let is_reader = readers.contains(&node) && !description.is_sharded();
            self.read_at_follower(node, reads, is_reader)
        });
        try_join_all(reading).await.map(drop)
    }

    async fn read_at_follower(
        &self,
        node: NodeId,
        reads: &[Op],
        is_reader: bool,
    ) -> anyhow::Result<()> {
        let status = self.cluster.status().borrow().clone();
        let mut by_group = BTreeMap::<_, Vec<Op>>::new();
        for read in reads {
            if read.kind() != OpKind::Watch && status.leader_of(read.key()) != Some(node) {
                by_group.entry(status.owner(read.key())).or_default().push(read.clone());
            }
        }

        let mut served = Vec::new();
        for reads in by_group.into_values() {
            if is_reader || self.answers_any(node, &reads).await? {
                served.extend(reads);
            }
        }
        self.read_at_any(&[node], &served).await
    }

    async fn answers_any(&self, node: NodeId, reads: &[Op]) -> anyhow::Result<bool> {
        let mut client = self.clients.auditor(node).await?;
        for read in reads.iter().take(TRIAL_READS) {
            if is_answer(&client.final_read(read).await) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
