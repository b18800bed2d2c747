//! Data loss (RPO): the lost writes, the time that they span, and the faults around them.
//!
//! The lost-write checker decides which writes are lost. To measure a recovery point, we assign each
//! write to a fault by its time. That doesn't show that the fault caused the loss.
//!
//! - We blame the faults that were active when the write was invoked.
//! - If there were none, we blame the nearest fault in time, such as a kill just after the
//!   acknowledgement.
//! - A write during a split brain counts as invoked when the split brain began. Writes to a stale
//!   leader are lost because of the partition that made it stale.
//!
//! In a sharded store, only a split brain in the write's own group counts, and we ignore faults
//! aimed at another group's nodes.
//!
//! A fault's recovery point is the time from its first lost write to the fault, or to the last
//! acknowledgement if a stale leader kept going. For example, if killing the leader at 5 s loses
//! the writes sent since 4.8 s, the recovery point is 200 ms. Faults with overlapping intervals
//! count as one failure, such as a partition and the promotion that follows it. The worst failure
//! gives the run's recovery point.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{NodeId, Op, Reply, Value};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Micros, Operation, OperationId};
use splitbrain_record::{EventRecord, FaultId, FaultRecord, Window};

use super::cluster::ClusterHistory;
use crate::measure::final_restart;

/// Summarizes the acknowledged writes that were lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The number of lost writes.
    pub count: u64,
    /// When the first lost write was invoked.
    pub first_invoked: Micros,
    /// When the last lost write was acknowledged.
    pub last_acknowledged: Micros,
    /// The longest interval of acknowledged writes that one failure lost.
    pub recovery_point: Micros,
    /// The faults that the losses are attributed to, ordered by id.
    pub blamed: Vec<Blame>,
}

impl Loss {
    /// Returns the number of lost writes attributed to `fault`.
    pub fn by(&self, fault: FaultId) -> u64 {
        self.blamed.iter().find(|blame| blame.fault == fault).map_or(0, |blame| blame.count)
    }
}

/// The anomalous operations attributed to one fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Blame {
    /// The fault.
    pub fault: FaultId,
    /// The number of operations.
    pub count: u64,
    /// Whether any operation was invoked while the fault was active.
    pub during: bool,
    /// If the first operation was invoked before the fault, how long before.
    pub before: Option<Micros>,
    /// If the last operation was invoked after the heal, how long after.
    pub after: Option<Micros>,
}

impl Blame {
    /// Returns a blame with no operations yet.
    fn new(fault: FaultId) -> Blame {
        Blame { fault, count: 0, during: false, before: None, after: None }
    }

    /// Adds an operation that was invoked at `at`. `fault` is the blamed fault's record.
    fn add(&mut self, at: Micros, fault: &FaultRecord) {
        self.count += 1;
        // Use the time at which the fault took effect, as all reports do.
        match (fault.began(), fault.healed) {
            (Some(from), _) if from > at => self.before = self.before.max(Some(from - at)),
            (_, Some(to)) if to <= at => self.after = self.after.max(Some(at - to)),
            _ => self.during = true,
        }
    }
}

/// Returns all lost writes in invocation order. Returns `None` if we don't know them, because the
/// lost-write checker didn't run or was undecided.
pub fn lost_writes(judgements: &[Judgement]) -> Option<Vec<OperationId>> {
    let own =
        judgements.iter().find(|judgement| judgement.checker == AnomalyKind::LostWrite.name())?;
    let lost = own.culprits.get(&AnomalyKind::LostWrite).cloned().unwrap_or_default();
    (own.verdict != Verdict::Unknown).then_some(lost)
}

/// Counts the lost writes that each node still returns in its last final reads. They still count as
/// lost, since clients on other nodes don't see them.
pub fn still_held(
    history: &History,
    lost: &[OperationId],
    events: &[EventRecord],
) -> BTreeMap<NodeId, u64> {
    let lost_values = written_values(history, lost);

    let mut held: BTreeMap<NodeId, BTreeSet<Value>> = BTreeMap::new();
    for read in last_final_reads(history, final_restart(events).unwrap_or_default()) {
        let Some(node) = read.node else { continue };
        let values = match read.reply() {
            Some(Reply::Listed(values)) => &values[..],
            Some(Reply::Read(Some(value))) => std::slice::from_ref(value),
            _ => &[],
        };
        held.entry(node)
            .or_default()
            .extend(values.iter().filter(|value| lost_values.contains(value)));
    }

    let counted = held.into_iter().map(|(node, values)| (node, values.len() as u64));
    counted.filter(|(_, number)| *number > 0).collect()
}

/// Returns the nodes whose own copies have none of the `lost` writes. That takes a final local read of
/// every key that they wrote.
pub fn lacking_nodes(
    history: &History,
    lost: &[OperationId],
    events: &[EventRecord],
) -> Vec<NodeId> {
    let writes: Vec<&Op> =
        lost.iter().filter_map(|id| Some(&history.operations.get(id.0 as usize)?.op)).collect();
    // No read can show whether a node has a delete, for example.
    if writes.iter().any(|write| write.written_value().flatten().is_none()) {
        return Vec::new();
    }

    let held = still_held(history, lost, events);
    let mut reads = last_final_reads(history, final_restart(events).unwrap_or_default());
    reads.retain(|read| {
        read.op.is_local() && matches!(read.reply(), Some(Reply::Read(_) | Reply::Listed(_)))
    });

    let was_read = |node: &NodeId| {
        let own = reads.iter().filter(|read| read.node == Some(*node)).map(|read| &read.op);
        let (lists, others): (Vec<&Op>, Vec<&Op>) =
            own.partition(|op| matches!(op, Op::List { .. }));
        let keys: BTreeSet<_> = others.iter().map(|read| read.key()).collect();
        writes.iter().map(|write| write.key()).all(|key| {
            keys.contains(key)
                || lists.iter().any(|list| key.as_str().starts_with(list.key().as_str()))
        })
    };
    history.header.client_nodes().filter(|node| !held.contains_key(node)).filter(was_read).collect()
}

/// Returns the nodes that have not responded to any final read since `since`. We don't know what they
/// hold.
pub fn unread_nodes(history: &History, since: Micros) -> Vec<NodeId> {
    let reads =
        history.operations.iter().filter(|read| read.is_final() && read.invoked.at >= since);
    let responses = reads.filter(|read| read.reply().is_some() || read.outcome.is_no_replica());
    let responded: BTreeSet<NodeId> = responses.filter_map(|read| read.node).collect();
    history.header.client_nodes().filter(|node| !responded.contains(node)).collect()
}

/// Returns the values that these operations wrote or appended.
fn written_values(history: &History, ids: &[OperationId]) -> BTreeSet<Value> {
    ids.iter().filter_map(|id| history.operations.get(id.0 as usize)?.op.written_value()?).collect()
}

/// Returns each node's last response to each final read since `since`. The audit repeats its reads,
/// and a node can drop a write between two attempts. We prefer local reads, because a node may
/// forward the others.
fn last_final_reads(history: &History, since: Micros) -> Vec<&Operation> {
    let is_wanted =
        |read: &&Operation| read.is_final() && read.invoked.at >= since && read.reply().is_some();
    let reads = || history.operations.iter().filter(is_wanted);
    let has_local_reads = reads().any(|read| read.op.is_local());

    let mut last_reads = BTreeMap::new();
    for read in reads().filter(|read| read.op.is_local() == has_local_reads) {
        last_reads.insert((read.node, read.op.to_string()), read);
    }
    last_reads.into_values().collect()
}

/// Summarizes the `lost` writes. Returns `None` if there are none.
pub fn summarize(
    history: &History,
    lost: &[OperationId],
    faults: &[FaultRecord],
    cluster: &ClusterHistory,
) -> Option<Loss> {
    let writes: Vec<_> =
        lost.iter().filter_map(|id| history.operations.get(id.0 as usize)).collect();
    let first_invoked = writes.iter().map(|write| write.invoked.at).min()?;
    let last_acknowledged = writes.iter().copied().map(acknowledged_at).max()?;

    // If no fault explains the loss, all lost writes count as one failure.
    let whole = Window { from: first_invoked, to: last_acknowledged };
    let recovery_point = recovery_point(&writes, faults, cluster).unwrap_or(whole.length());

    Some(Loss {
        count: writes.len() as u64,
        first_invoked,
        last_acknowledged,
        recovery_point,
        blamed: blamed(&writes, faults, cluster, true),
    })
}

/// Returns when a write completed or, if it never did, when it was invoked.
fn acknowledged_at(write: &Operation) -> Micros {
    write.completed.map_or(write.invoked.at, |stamp| stamp.at)
}

/// Returns the longest interval of `writes` that one failure lost; `None` if no fault explains any.
fn recovery_point(
    writes: &[&Operation],
    faults: &[FaultRecord],
    cluster: &ClusterHistory,
) -> Option<Micros> {
    // The interval of lost writes for each fault.
    let mut spans: BTreeMap<FaultId, (Micros, Micros)> = BTreeMap::new();
    for write in writes {
        let acknowledged = acknowledged_at(write);
        for fault in blamed_faults(write, faults, cluster, true) {
            let struck = fault.in_force.unwrap_or(acknowledged);
            let (from, to) = spans.entry(fault.id).or_insert((write.invoked.at, struck));
            *from = write.invoked.at.min(*from);
            *to = acknowledged.max(*to);
        }
    }

    merged(spans.into_values()).map(|(from, to)| to - from).max()
}

/// Merges intervals that overlap or touch.
fn merged(spans: impl Iterator<Item = (Micros, Micros)>) -> impl Iterator<Item = (Micros, Micros)> {
    let mut spans: Vec<_> = spans.collect();
    spans.sort_unstable();

    let mut merged: Vec<(Micros, Micros)> = Vec::new();
    for (from, to) in spans {
        match merged.last_mut() {
            Some((_, end)) if from <= *end => *end = to.max(*end),
            _ => merged.push((from, to)),
        }
    }
    merged.into_iter()
}

/// Counts the anomalous operations that no fault explains.
pub fn unexplained(
    operations: &[&Operation],
    faults: &[FaultRecord],
    cluster: &ClusterHistory,
    is_loss: bool,
) -> usize {
    operations
        .iter()
        .filter(|operation| blamed_faults(operation, faults, cluster, is_loss).is_empty())
        .count()
}

/// Attributes anomalous operations to faults. Only a lost write
/// (`is_loss`) can be caused by a later fault.
pub fn blamed(
    operations: &[&Operation],
    faults: &[FaultRecord],
    cluster: &ClusterHistory,
    is_loss: bool,
) -> Vec<Blame> {
    let mut blamed: BTreeMap<FaultId, Blame> = BTreeMap::new();
    for operation in operations {
        for fault in blamed_faults(operation, faults, cluster, is_loss) {
            let blame = blamed.entry(fault.id).or_insert(Blame::new(fault.id));
            blame.add(operation.invoked.at, fault);
        }
    }
    blamed.into_values().collect()
}

/// Returns the faults to blame for an anomalous operation: the faults that were active when it was
/// invoked, or else the nearest fault in time. A later fault only counts for a lost write
/// (`is_loss`), since a fault can destroy data written before it.
fn blamed_faults<'a>(
    operation: &Operation,
    faults: &'a [FaultRecord],
    cluster: &ClusterHistory,
    is_loss: bool,
) -> Vec<&'a FaultRecord> {
    let group = cluster.group_of(operation);
    let group_history = cluster.in_group(group);

    // During a split brain, the cause is the fault that started it, even if that fault has since
    // been healed. So we treat the operation as invoked when the split brain began.
    let invoked = operation.invoked.at;
    let split_brain = group_history.split_brains().iter().find(|split| split.contains(invoked));
    let at = split_brain.map_or(invoked, |split| split.from);

    let mut candidates: Vec<(&FaultRecord, Window)> = Vec::new();
    for fault in faults {
        if group.is_some() && is_aimed_at_another_group(fault, group_history) {
            continue;
        }
        if let Some(window) = Window::from_fault(fault)
            && (is_loss || window.from <= at)
        {
            candidates.push((fault, window));
        }
    }

    let active = candidates.iter().filter(|(_, window)| window.contains(at));
    let during: Vec<_> = active.map(|(fault, _)| *fault).collect();
    if !during.is_empty() {
        return during;
    }

    let nearest = candidates.iter().min_by_key(|(_, window)| distance(*window, at));
    nearest.map(|(fault, _)| *fault).into_iter().collect()
}

/// Returns whether a fault chose its victims in some group, and none of them is a member of `group`.
fn is_aimed_at_another_group(fault: &FaultRecord, group: &ClusterHistory) -> bool {
    let hits_member = group.nodes().any(|node| fault.victims.contains(&node));
    // A task runs at one node, but may change any group.
    fault.group.is_some() && !hits_member && !fault.is_task()
}

/// Returns how long before or after `window` the time `at` is.
fn distance(window: Window, at: Micros) -> Micros {
    if window.from > at { window.from - at } else { at.saturating_sub(window.to) }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::{Consistency, Key, Outcome};
    use splitbrain_record::Role;
    use splitbrain_record::testing::{Events, HistoryBuilder, fault};

    use super::*;

    fn summarize(history: &History, lost: &[OperationId], faults: &[FaultRecord]) -> Option<Loss> {
        super::summarize(history, lost, faults, &ClusterHistory::reconstruct(3, &[], faults))
    }

    fn during(fault: u32, count: u64) -> Blame {
        Blame { fault: FaultId(fault), count, during: true, before: None, after: None }
    }

    fn builder() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new("set", 3);
        builder.write(0, 1, "s/1", 1, 1_000_000, 1_001_000);
        builder.write(0, 1, "s/2", 2, 2_100_000, 2_101_000);
        builder.write(0, 1, "s/3", 3, 2_200_000, 2_203_000);
        builder.write(0, 1, "s/4", 4, 5_000_000, 5_001_000);
        builder
    }

    #[test]
    fn the_window_spans_the_lost_writes_and_names_the_faults_over_it() {
        let history = builder().history();
        let faults = [
            fault(1, "partition", &[1], 2_000_000, 3_000_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let lost = [OperationId(1), OperationId(2)];
        let loss = summarize(&history, &lost, &faults).unwrap();
        assert_eq!(loss.count, 2);
        assert_eq!(loss.first_invoked, Micros(2_100_000));
        assert_eq!(loss.last_acknowledged, Micros(2_203_000));
        assert_eq!(loss.recovery_point, Micros(103_000), "the old leader went on until then");
        assert_eq!(loss.blamed, [during(1, 2)]);
        assert_eq!((loss.by(FaultId(1)), loss.by(FaultId(2))), (2, 0));
    }

    #[test]
    fn a_partition_and_the_promotion_that_follows_it_are_one_failure() {
        let spans = [(5, 9), (1, 4), (3, 5), (12, 13)];
        let spans = spans.map(|(from, to)| (Micros(from), Micros(to)));
        let together: Vec<_> = merged(spans.into_iter()).map(|(from, to)| (from.0, to.0)).collect();
        assert_eq!(together, [(1, 9), (12, 13)]);
    }

    #[test]
    fn a_write_just_before_a_fault_is_attributed_to_it() {
        let history = builder().history();
        let faults = [
            fault(1, "kill", &[1], 1_002_000, 1_500_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let lost = [OperationId(0)];
        let loss = summarize(&history, &lost, &faults).unwrap();
        let before = Blame { during: false, before: Some(Micros(2_000)), ..during(1, 1) };
        assert_eq!(loss.blamed, [before]);
        assert_eq!(loss.recovery_point, Micros(2_000), "from the write to the kill");
    }

    #[test]
    fn a_write_just_after_a_heal_is_attributed_to_the_healed_fault() {
        let history = builder().history();
        let faults = [
            fault(1, "partition", &[1], 1_500_000, 2_090_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let lost = [OperationId(1)];
        let after = Blame { during: false, after: Some(Micros(10_000)), ..during(1, 1) };
        assert_eq!(summarize(&history, &lost, &faults).unwrap().blamed, [after]);
    }

    #[test]
    fn writes_to_a_stale_leader_are_attributed_to_the_start_of_the_split_brain() {
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(2_150_000, 3, Role::Leader);
        let faults = [
            fault(1, "partition", &[1], 2_000_000, 3_000_000),
            fault(2, "kill", &[2], 4_900_000, 6_000_000),
        ];
        let cluster = ClusterHistory::reconstruct(3, &events.records(), &faults);
        let lost = [OperationId(2), OperationId(3)];
        let loss = super::summarize(&builder().history(), &lost, &faults, &cluster).unwrap();
        assert_eq!(loss.blamed, [Blame { after: Some(Micros(2_000_000)), ..during(1, 2) }]);
    }

    #[test]
    fn only_a_lost_write_is_attributed_to_a_later_fault() {
        let faults = [fault(1, "kill", &[1], 2_000_000, 3_000_000)];
        let cluster = ClusterHistory::reconstruct(3, &[], &faults);
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_900_000, 1_901_000);
        let history = builder.history();
        let early = [&history.operations[0]];
        assert_eq!(blamed(&early, &faults, &cluster, false), []);
        assert_eq!(blamed(&early, &faults, &cluster, true).len(), 1);
    }

    #[test]
    fn lost_writes_that_a_node_holds_in_its_last_read_are_counted() {
        let mut builder = builder();
        let list = |consistency| Op::List { prefix: Key::new("s/"), consistency };
        let listed = |values: &[i64]| {
            Outcome::Ok(Reply::Listed(values.iter().map(|value| Value(*value)).collect()))
        };
        let (one, all) = (Consistency::Local, Consistency::Linearizable);
        builder.push(1, 2, list(all), listed(&[1, 4]), true, 9_000_000, 9_001_000);
        builder.push(1, 2, list(one), listed(&[1, 2, 4]), true, 9_001_200, 9_001_800);
        builder.push(1, 1, list(one), listed(&[1, 2, 3]), true, 9_002_000, 9_003_000);
        builder.push(1, 2, list(one), listed(&[1, 4]), true, 9_004_000, 9_005_000);
        let lost = [OperationId(1), OperationId(2)];
        assert_eq!(still_held(&builder.history(), &lost, &[]), BTreeMap::from([(NodeId(1), 2)]));

        // n3 may have forwarded its read.
        builder.push(1, 3, list(all), listed(&[1, 4]), true, 9_006_000, 9_007_000);
        assert_eq!(lacking_nodes(&builder.history(), &lost, &[]), [NodeId(2)]);
    }

    #[test]
    fn the_recovery_point_is_that_of_the_worst_fault() {
        let history = builder().history();
        let faults = [
            fault(1, "partition", &[1], 2_000_000, 3_000_000),
            fault(2, "kill", &[2], 5_500_000, 6_000_000),
        ];
        let lost = [OperationId(1), OperationId(2), OperationId(3)];
        assert_eq!(summarize(&history, &lost, &faults).unwrap().recovery_point, Micros(500_000));
    }

    #[test]
    fn a_loss_needs_lost_writes_but_no_fault() {
        let history = builder().history();
        assert_eq!(summarize(&history, &[], &[]), None);
        let loss = summarize(&history, &[OperationId(1)], &[]).unwrap();
        assert!(loss.blamed.is_empty());
    }

    #[test]
    fn an_undecided_history_has_no_number_of_lost_writes() {
        let judgements = [Judgement::unknown("lost-write", "cut off")];
        assert_eq!(lost_writes(&judgements), None);
    }
}
