//! The final reads, which record the state of the healed cluster.
//!
//! Each linearizable read is sent until one node has answered it, the leader first; with many leaders
//! or none, it is sent to every node. Then every node gets each local read, or in a sharded
//! store the nodes of the key's group.
//!
//! Both parts have a time limit, so a silent store does not hold up the run. The evidence
//! requires an answer to each read. If the run waited for convergence, the local reads are already
//! made.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_reports::record::{Event, Settling};
use splitbrain_workloads::operation::{NodeId, Op, Outcome};
use tokio::time::Instant;

use super::replicas::Answers;
use super::{Run, SETTLE_BOUND};
use crate::store::GroupId;

/// The pause after every node has refused a read. A store may refuse at once during a whole
/// election.
const PAUSE: Duration = Duration::from_millis(250);

/// The number of clients that share the linearizable reads.
const CLIENTS: usize = 4;

/// The time limit for each part, in addition to the timeout of an operation. A healed cluster may
/// need an election, an old leader takes three seconds to step down, and a busy machine multiplies
/// both.
const BOUND: Duration = Duration::from_secs(20);

/// The additional time for each read, which normally takes a millisecond or two, and a round
/// trip between regions.
const BOUND_EACH: Duration = Duration::from_millis(10);

/// The time for which nodes may differ although they report that they have applied everything. A
/// store may count an entry as applied just before a read can see it.
const VISIBLE_WITHIN: Duration = Duration::from_secs(2);

/// The indices of the reads that have no answer and that no client is sending.
type PendingReads = Mutex<VecDeque<usize>>;

/// Returns whether the replicas of a key gave the same answer to a local read.
fn agree<'a>(read: &Op, answers: impl Iterator<Item = Option<&'a Outcome>>) -> bool {
    let mut replicas = answers.filter(|answer| !answer.is_some_and(Outcome::is_no_replica));
    let Some(first) = replicas.next() else { return false };
    replicas.all(|other| match (first, other) {
        (Some(Outcome::Ok(first)), Some(Outcome::Ok(other))) => first.has_same_data(other, read),
        _ => first == other,
    })
}

impl Run<'_> {
    /// Sends all final reads, within their time limits.
    pub(super) async fn final_reads(&self, settling: &Settling) -> anyhow::Result<()> {
        let mut nodes = self.running_nodes().await;
        // A replaced primary may still answer, but the data of its successor counts.
        let leader = self.cluster.status().borrow().leader(GroupId::DEFAULT);
        nodes.sort_by_key(|node| Some(*node) != leader);

        if !nodes.is_empty() {
            let reads = self.plan.workload.final_operations();
            self.refresh_owners(&reads).await;
            // Each node serves watches from its own history, so each is asked.
            if reads.iter().all(|read| matches!(read, Op::Watch { .. })) {
                return self.read_at_each(&nodes, &reads).await.map(drop);
            }
            // Without one leader, each node answers in its own way, so each is asked.
            let size = if self.target.description().leaders.is_one() { nodes.len() } else { 1 };
            let all_reads = || Mutex::new((0..reads.len()).collect());
            let groups: Vec<_> = nodes.chunks(size).map(|group| (group, all_reads())).collect();
            let clients = groups.iter().flat_map(|group| std::iter::repeat_n(group, CLIENTS));
            let asking = clients.map(|(nodes, pending)| self.ask(nodes, &reads, pending));
            self.within_bound(reads.len(), try_join_all(asking)).await?;
        }
        if self.target.reads_locally() && !self.converges() {
            self.compare(nodes, settling).await?;
        }
        Ok(())
    }

    /// Returns the members that serve clients and whose processes have not exited.
    pub(super) async fn running_nodes(&self) -> Vec<NodeId> {
        let exited = self.cluster.exited_nodes().await;
        self.target.client_nodes().into_iter().filter(|node| !exited.contains(node)).collect()
    }

    /// Reads the local data of each node, and repeats the reads whose answers differ. A write that
    /// timed out can take effect at any time, and without positions only the data shows that
    /// replication is done.
    async fn compare(&self, mut nodes: Vec<NodeId>, settling: &Settling) -> anyhow::Result<()> {
        let grace = match settling {
            Settling::After(_) => VISIBLE_WITHIN,
            Settling::NoPositions => SETTLE_BOUND,
            Settling::Never { behind, .. } => {
                // They already break the gate `settled`, and their missing data is not a
                // divergence.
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
        let deadline = Instant::now() + grace;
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
        let answers = self.read_at_each(nodes, &reads).await?;
        let differs =
            |index: usize| !agree(&reads[index], answers.iter().map(|of_node| of_node.get(&index)));
        let reads = reads.iter().enumerate().filter(|(index, _)| differs(*index));
        Ok(reads.map(|(_, read)| read.clone()).collect())
    }

    /// Sends all reads to every node, and returns the answers in the order of `nodes`, or none if the
    /// time ran out.
    pub(super) async fn read_at_each(
        &self,
        nodes: &[NodeId],
        reads: &[Op],
    ) -> anyhow::Result<Vec<Answers>> {
        // One client per node, so that a silent node does not block the others.
        let asking = nodes.chunks(1).map(|node| {
            let pending = Mutex::new((0..reads.len()).collect());
            async move { self.ask(node, reads, &pending).await }
        });
        self.within_bound(reads.len(), try_join_all(asking)).await
    }

    /// Returns the answers of all clients, or none if the time ran out.
    async fn within_bound(
        &self,
        reads: usize,
        asking: impl Future<Output = anyhow::Result<Vec<Answers>>>,
    ) -> anyhow::Result<Vec<Answers>> {
        let round_trips = self.plan.regions.iter().flat_map(|regions| regions.round_trip.values());
        let round_trip = round_trips.map(|time| time.duration()).max().unwrap_or_default();
        let bound = self.plan.timeout.duration() + BOUND + (BOUND_EACH + round_trip) * reads as u32;
        tokio::time::timeout(bound, asking).await.unwrap_or(Ok(Vec::new()))
    }

    /// Takes reads from `pending` until none is left, and sends each to `nodes` in turn until one
    /// answers. A read that all refuse is queued again. Each attempt is a new operation in the
    /// history.
    async fn ask(
        &self,
        nodes: &[NodeId],
        reads: &[Op],
        pending: &PendingReads,
    ) -> anyhow::Result<Answers> {
        let mut by_node = Vec::new();
        for node in nodes {
            by_node.push(self.clients.worker(*node).await?);
        }
        let pending = || pending.lock().expect("no holder of this lock panics");
        let mut answers = Answers::new();
        'reads: while let Some(index) = { pending().pop_front() } {
            let read = &reads[index];
            let (leader, is_elsewhere) = {
                let status = self.cluster.status();
                let status = status.borrow();
                let key = read.keys().first().copied().filter(|_| status.owners().is_some());
                let is_elsewhere = key.is_some_and(|key| status.is_no_replica(nodes[0], key));
                (key.and_then(|key| status.leader_of(key)), is_elsewhere && read.is_local())
            };
            // In a sharded store, the leader depends on the key.
            let first = by_node.iter().position(|worker| Some(worker.node()) == leader);
            by_node.rotate_left(first.unwrap_or(0));
            for _ in nodes {
                let outcome = match is_elsewhere {
                    true => by_node[0].skip_final_read(read),
                    false => by_node[0].final_read(read).await,
                };
                // After an invalid answer the run cannot pass, so there is nothing to wait for.
                if matches!(outcome, Outcome::Ok(_))
                    || outcome.is_no_replica()
                    || outcome.as_invalid().is_some()
                {
                    answers.insert(index, outcome);
                    continue 'reads;
                }
                // The node that answered last is asked first.
                by_node.rotate_left(1);
            }
            pending().push_back(index);
            tokio::time::sleep(PAUSE).await;
        }
        Ok(answers)
    }
}
