//! The final reads: what the healed cluster holds.
//!
//! Each linearizable read is sent until one node has answered it, the leader first. Then every node
//! gets each local read. Both parts have a time limit, so a silent store does not hold up the run. The
//! evidence requires an answer to each read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_reports::record::{Event, Settling};
use splitbrain_workloads::operation::{NodeId, Op, Outcome};
use tokio::time::Instant;

use super::{Run, SETTLE_BOUND};
use crate::store::GroupId;

/// How long a client waits after every node has refused a question. A store may refuse at once for as long
/// as it elects.
const PAUSE: Duration = Duration::from_millis(250);

/// How many clients share the linearizable questions.
const CLIENTS: usize = 4;

/// How long a part may take beside the time-out of an operation: a healed cluster may have to elect,
/// an old leader takes three seconds to give way, and all of that takes several times as long on a busy
/// machine. Only a store that answers nobody makes a run wait for so long.
const BOUND: Duration = Duration::from_secs(20);

/// How much longer it may take for each question. An answer takes a millisecond or two.
const BOUND_EACH: Duration = Duration::from_millis(10);

/// How long nodes may differ although their positions say that they have applied everything: a
/// store may count an entry as applied just before a read can see it.
const VISIBLE_WITHIN: Duration = Duration::from_secs(2);

/// Reads that have no answer yet and that no client is sending, by their index.
type Open = Mutex<VecDeque<usize>>;

/// What one client got, by the index of the read.
type Answers = BTreeMap<usize, Outcome>;

impl Run<'_> {
    /// Sends all final reads, as far as there is time. `settling` is how the cluster came to rest.
    pub(super) async fn final_reads(&self, settling: &Settling) -> anyhow::Result<()> {
        let nodes = NodeId::first(self.target.nodes());
        let mut nodes: Vec<NodeId> = nodes.filter(|node| !self.cluster.has_ended(*node)).collect();
        // A primary that was replaced and still runs answers too, but the data of its successor counts.
        let leader = self.cluster.status().borrow().leader(GroupId::DEFAULT);
        nodes.sort_by_key(|node| Some(*node) != leader);

        if !nodes.is_empty() {
            let reads = self.plan.workload.final_operations();
            let open = Mutex::new((0..reads.len()).collect());
            let asking = (0..CLIENTS).map(|_| self.ask(&nodes, &reads, &open));
            self.within_bound(reads.len(), try_join_all(asking)).await?;
        }
        if self.target.reads_locally() {
            self.compare(nodes, settling).await?;
        }
        Ok(())
    }

    /// Reads what each node holds, and reads again where they differ. A write whose client gave up
    /// can take effect at any time, and without positions only the data shows that replication is done.
    async fn compare(&self, mut nodes: Vec<NodeId>, settling: &Settling) -> anyhow::Result<()> {
        let patience = match settling {
            Settling::After(_) => VISIBLE_WITHIN,
            Settling::NoPositions => SETTLE_BOUND,
            Settling::Never { behind, .. } => {
                // They break the gate `settled`. That they lack data is no divergence.
                nodes.retain(|node| !behind.contains(node));
                Duration::ZERO
            }
        };
        let mut different = self.different(&nodes, self.plan.workload.local_operations()).await?;
        if !different.is_empty()
            && matches!(settling, Settling::After(_))
            && let again @ Settling::Never { .. } = self.settle().await
        {
            self.events.emit(Event::Settling(again));
        }
        let deadline = Instant::now() + patience;
        let mut pause = PAUSE;
        while !different.is_empty() && Instant::now() < deadline {
            tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
            different = self.different(&nodes, different).await?;
            pause *= 2;
        }
        Ok(())
    }

    /// Sends local reads to every node, and returns those with different answers.
    async fn different(&self, nodes: &[NodeId], reads: Vec<Op>) -> anyhow::Result<Vec<Op>> {
        // A node that does not answer must not keep the others from being asked.
        let asking = nodes.chunks(1).map(|node| {
            let (reads, open) = (&reads, Mutex::new((0..reads.len()).collect()));
            async move { self.ask(node, reads, &open).await }
        });
        let answers = self.within_bound(reads.len(), try_join_all(asking)).await?;
        let differs =
            |index| answers.windows(2).any(|two| two[0].get(&index) != two[1].get(&index));
        let reads = reads.iter().enumerate().filter(|(index, _)| differs(*index));
        Ok(reads.map(|(_, read)| read.clone()).collect())
    }

    /// The answers of all clients; none if the time ran out.
    async fn within_bound(
        &self,
        reads: usize,
        asking: impl Future<Output = anyhow::Result<Vec<Answers>>>,
    ) -> anyhow::Result<Vec<Answers>> {
        let bound = self.plan.timeout.duration() + BOUND + BOUND_EACH * reads as u32;
        tokio::time::timeout(bound, asking).await.unwrap_or(Ok(Vec::new()))
    }

    /// Takes open reads until none is left, and sends each to these nodes until one has answered. A
    /// read that all of them refused comes again after the others. Each attempt is a new operation in
    /// the history.
    async fn ask(&self, nodes: &[NodeId], reads: &[Op], open: &Open) -> anyhow::Result<Answers> {
        let mut by_node = Vec::new();
        for node in nodes {
            by_node.push(self.caller(*node).await?);
        }
        let open = || open.lock().expect("no holder of this lock panics");
        let mut answers = Answers::new();
        'reads: while let Some(index) = { open().pop_front() } {
            for _ in nodes {
                let outcome = by_node[0].read_finally(&reads[index]).await;
                // After an invalid answer the run cannot pass, so there is nothing to wait for.
                if matches!(outcome, Outcome::Ok(_)) || outcome.as_invalid().is_some() {
                    answers.insert(index, outcome);
                    continue 'reads;
                }
                // The node that answered last is asked first.
                by_node.rotate_left(1);
            }
            open().push_back(index);
            tokio::time::sleep(PAUSE).await;
        }
        Ok(answers)
    }
}
