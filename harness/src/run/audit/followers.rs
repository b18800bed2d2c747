//! Sends the final reads to the followers of a store with one leader. A follower can hold the right data
//! and still answer its clients wrongly, and the load no longer reads the keys that it has retired.
//!
//! Many followers serve no reads by design, so this module may give up on a node. The judge names every
//! node that left a read unanswered, whatever the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_reports::record::Purpose;
use splitbrain_workloads::operation::{NodeId, Op, OpKind};
use tokio::time::Instant;

use super::compare::is_answer;
use super::requirements;
use crate::run::ActiveRun;

/// A node that the load has not shown to serve reads gets at least this many attempts.
const ATTEMPTS_MIN: usize = 3;

/// A node that refuses gets no further reads once its refusals have taken this long.
const REFUSING_MAX: Duration = Duration::from_millis(500);

impl ActiveRun<'_> {
    /// Sends these reads to each node that serves reads, until they are answered or time is up. That
    /// includes the leader, which may be a follower by the time of [`ActiveRun::send_final_reads`].
    pub(super) async fn read_at_followers(&self, reads: &[Op]) -> anyhow::Result<()> {
        let description = self.target.description();
        let has_followers =
            description.general.leaders.is_one() && self.target.client_nodes().len() > 1;
        if self.plan.purpose != Purpose::Test || !has_followers {
            return Ok(());
        }

        // A node of a sharded store may have served only the groups that it led.
        let mut readers = BTreeSet::new();
        if !description.is_sharded() {
            let history = self.history_so_far().await?;
            readers = requirements::readers(&history, self.time_of_faults_or_end(&history));
        }

        let nodes = self.running_nodes().await;
        let reading = nodes.into_iter().map(|node| self.read_if_served(node, reads, &readers));
        try_join_all(reading).await.map(drop)
    }

    /// Sends to `node` the reads of each group and kind that it serves. `readers` are known to serve; any
    /// other node is tried first.
    async fn read_if_served(
        &self,
        node: NodeId,
        reads: &[Op],
        readers: &BTreeSet<(NodeId, OpKind)>,
    ) -> anyhow::Result<()> {
        let status = self.cluster.status().borrow().clone();
        let mut batches = BTreeMap::<_, Vec<Op>>::new();
        for read in reads.iter().filter(|read| read.kind() != OpKind::Watch) {
            let group = status.owner(read.key());
            batches.entry((group, read.kind())).or_default().push(read.clone());
        }

        let mut served = Vec::new();
        for ((_, kind), reads) in batches {
            if readers.contains(&(node, kind)) || self.answers_any(node, &reads).await? {
                served.extend(reads);
            }
        }
        self.read_at_any(&[node], &served).await
    }

    /// Tries the reads at `node` in turn, and returns whether it answers one before the attempts run out.
    async fn answers_any(&self, node: NodeId, reads: &[Op]) -> anyhow::Result<bool> {
        let mut client = self.clients.auditor(node).await?;
        let began = Instant::now();

        for (attempts, read) in reads.iter().cycle().enumerate() {
            let is_over = attempts >= reads.len() || began.elapsed() >= REFUSING_MAX;
            if is_over && attempts >= ATTEMPTS_MIN {
                break;
            }
            if is_answer(&client.final_read(read).await) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
