//! The final write: a healed cluster must accept a write again, and a sharded one in every group.
//!
//! It comes after the final reads, because a write can repair the damage that they are to find, and it is not
//! part of the history. The workload chooses the operations, so the store gets only keys and requests
//! of a kind that it has served before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use splitbrain_reports::record::{FinalWrite, Leaders};
use splitbrain_workloads::operation::{Key, NodeId, Op, OpKind, Outcome, Value};
use tokio::time::Instant;

use super::{Run, SETTLE_BOUND};
use crate::store::GroupId;
use crate::testbed::clock::micros;

/// The pause after an attempt that wrote nothing.
pub(super) const PAUSE: Duration = Duration::from_millis(20);

/// The number of accepted writes for each group after which the remaining groups are taken to get none.
/// If writes are spread evenly, one of 16 groups is missed once in 10^7 runs.
const WRITES_PER_GROUP: usize = 20;

/// The number of reads in a row after which a workload is taken to have no write left.
const READS_MAX: usize = 30;

/// The number of plain writes that a sharded store must accept besides. If one key in eight is frozen,
/// they miss that once in 200 runs.
const SAMPLED_WRITES: usize = 40;

impl Run<'_> {
    /// Tries a write: at every node if each promises to accept writes on its own, and else at any.
    pub(super) async fn final_write(&self) -> FinalWrite {
        let leader = self.cluster.status().borrow().leader(GroupId::DEFAULT);
        let mut nodes = self.target.client_nodes();
        nodes.sort_by_key(|node| Some(*node) != leader);
        let at_each =
            self.target.description().leaders == Leaders::Many && self.target.promises_progress();
        let mut slowest = None;
        for group in nodes.chunks(if at_each { 1 } else { nodes.len() }) {
            match self.write_at_any(group).await {
                FinalWrite::Accepted { node, after } => slowest = slowest.max(Some((after, node))),
                other => return other,
            }
        }
        let (after, node) = slowest.expect("a cluster has a node");
        self.refused_in_sample(&nodes).await.unwrap_or(FinalWrite::Accepted { node, after })
    }

    /// Sends the workload's next plain writes to a sharded store, each until it is accepted. A group
    /// can accept writes although one of its ranges has stayed frozen after a move.
    async fn refused_in_sample(&self, nodes: &[NodeId]) -> Option<FinalWrite> {
        let status = self.cluster.status();
        status.borrow().owners()?;
        let generator = || self.generator.lock().expect("a generator does not panic");
        let bound = self.plan.liveness.map_or(SETTLE_BOUND, |bound| bound.duration());
        // Each has its own client, so the workload expects no outcome of the others.
        let generated =
            (0..10 * SAMPLED_WRITES).filter_map(|_| generator().next(self.clients.next_id()));
        let writes: Vec<Op> =
            generated.filter(|op| op.kind() == OpKind::Write).take(SAMPLED_WRITES).collect();
        for op in writes {
            let began = Instant::now();
            let leader = status.borrow().leader_of(op.key());
            let first = nodes.iter().position(|node| Some(*node) == leader).unwrap_or(0);
            for (attempt, node) in nodes.iter().cycle().skip(first).enumerate() {
                let (Outcome::Fail(reason) | Outcome::Info(reason)) =
                    self.clients.direct(*node).call(&op).await
                else {
                    break;
                };
                if began.elapsed() >= bound && attempt >= nodes.len() {
                    let last = format!("`{op}` at {node}: {reason}");
                    return Some(FinalWrite::Refused { tried_for: micros(began.elapsed()), last });
                }
                // Until every node was asked, a refusal may only mean that another one is in charge.
                if attempt >= nodes.len() {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        None
    }

    /// Returns a write for a workload that has no operation left, such as a full set.
    /// `accepted` varies the key, so that the writes reach all groups.
    fn spare_write(&self, accepted: usize) -> Option<Op> {
        let suffix = if accepted == 0 { String::new() } else { format!("-{accepted}") };
        let write = Op::Write { key: Key::new(format!("final-write{suffix}")), value: Value(1) };
        self.plan.workload.kinds().contains(&OpKind::Write).then_some(write)
    }

    /// Sends the next operations of the workload, to one node after the other, until a write takes
    /// effect in every group that owns a key. It gives up after the run's `liveness`, or
    /// [`SETTLE_BOUND`], but not before every node was tried.
    async fn write_at_any(&self, nodes: &[NodeId]) -> FinalWrite {
        let generator = || self.generator.lock().expect("a generator does not panic");
        let bound = self.plan.liveness.map_or(SETTLE_BOUND, |bound| bound.duration());
        let began = Instant::now();
        let mut id = self.clients.next_id();
        let status = self.cluster.status();
        let owners = status.borrow().owners();
        let mut pending =
            owners.as_ref().map_or([GroupId::DEFAULT].into(), |owners| owners.groups());
        let mut writes_left = WRITES_PER_GROUP * pending.len().max(1);
        let mut refusals: Vec<(BTreeSet<GroupId>, String)> = Vec::new();
        // Reads that time out can use up the bound, so after any failure every node gets a write.
        let is_over = |has_failed: bool, refusals: usize| {
            began.elapsed() >= bound && (!has_failed || refusals >= nodes.len())
                || began.elapsed() >= bound + SETTLE_BOUND
        };
        let mut failures = BTreeMap::<Option<GroupId>, usize>::new();
        let (mut accepted, mut reads) = (0, 0);
        while !is_over(!failures.is_empty(), refusals.len())
            && (writes_left > 0 || !refusals.is_empty())
        {
            // A full set that is read key by key goes on with reads.
            let only_reads =
                owners.is_some() && reads >= READS_MAX && self.spare_write(0).is_some();
            let generated = if only_reads { None } else { generator().next(id) };
            let Some(op) = generated.clone().or_else(|| self.spare_write(accepted)) else {
                return FinalWrite::Skipped("the workload has no operation left".to_string());
            };
            // A watch could use up the bound.
            if !op.wait().is_zero() {
                continue;
            }
            if op.keys().iter().any(|key| status.borrow().owner(key).is_none()) {
                self.refresh_owners(std::slice::from_ref(&op)).await;
            }
            let groups: BTreeSet<GroupId> = match &owners {
                Some(owners) => op.keys().into_iter().filter_map(|key| owners.of(key)).collect(),
                None => pending.clone(),
            };
            // `nodes` begins with the leader, unless that depends on the key.
            let leader = owners.as_ref().and_then(|_| status.borrow().leader_of(op.key()));
            let first = nodes.iter().position(|node| Some(*node) == leader).unwrap_or(0);
            let group = groups.first().copied();
            let node = nodes[(first + failures.get(&group).unwrap_or(&0)) % nodes.len()];
            let mut client = self.clients.direct(node);
            let outcome = client.call(&op).await;
            if generated.is_some() {
                generator().completed(id, &op, &outcome);
            }
            if let Some((_, text)) = outcome.as_invalid() {
                return FinalWrite::NotUnderstood(format!("{node} answered `{op}` with {text}"));
            }
            reads = if only_reads || op.is_read() { reads + 1 } else { 0 };
            let is_write = !op.is_read() && !outcome.is_unmet_condition();
            match &outcome {
                Outcome::Ok(_) if is_write => {
                    pending = &pending - &groups;
                    if pending.is_empty() {
                        let node = client.redirected_to().unwrap_or(node);
                        return FinalWrite::Accepted { node, after: micros(began.elapsed()) };
                    }
                    refusals.retain(|(groups, _)| !groups.is_disjoint(&pending));
                    (accepted, writes_left) = (accepted + 1, writes_left.saturating_sub(1));
                }
                Outcome::Ok(_) => {}
                Outcome::Fail(reason) | Outcome::Info(reason) => {
                    if let Some(group) = groups.intersection(&pending).next().filter(|_| is_write) {
                        let refusal = format!("`{op}`{} at {node}: {reason}", group.suffix());
                        refusals.push((groups.clone(), refusal));
                    }
                    *failures.entry(group).or_default() += 1;
                    id = self.clients.next_id();
                }
            }
            if owners.is_none() || !refusals.is_empty() {
                tokio::time::sleep(PAUSE).await;
            }
        }
        let place = pending.first().map_or(String::new(), |group| group.suffix());
        match refusals.pop() {
            Some((_, last)) => FinalWrite::Refused { tried_for: micros(began.elapsed()), last },
            None => FinalWrite::Skipped(format!("the workload came to no write{place} in time")),
        }
    }
}
