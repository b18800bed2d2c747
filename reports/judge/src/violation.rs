//! Summarizes a violation: how many anomalies there are, when their operations were sent, and
//! during which fault.
//!
//! The checkers tell us which operations are wrong, but not why, and one run can't tell us either.
//! For example, if 255 lost writes were all sent during a partition, the summary says just that. It
//! never calls the partition their cause.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use consistency_checker::types::counter::sums;
use splitbrain_history::operation::{NodeId, Op, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Micros, Operation, OperationId, Origin};
use splitbrain_record::{Convergence, EventRecord, FaultRecord, Leaders, RunRecord, units};

use super::wording;
use crate::checks::shards;
use crate::measure::cluster::ClusterHistory;
use crate::measure::convergence::rounds;
use crate::measure::final_restart;
use crate::measure::loss::{self, Blame};
use crate::measure::main_anomaly::main_anomaly;

/// The maximum number of faults to list in a summary.
const FAULTS_MAX: usize = 2;

/// Describes the anomalies in one sentence, such as "255 of 1,930 acknowledged writes lost and 1
/// stale read, sent at 2.786 – 4.102 s, during fault 2 (partition of the leader n3)". Returns an
/// empty string if there are none.
pub fn describe(
    history: &History,
    judgements: &[Judgement],
    expected: Option<AnomalyKind>,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> String {
    let counts = found(judgements);
    let Some(times) = AnomalyTimes::collect(history, judgements, expected) else { return counts };
    let counts = times.with_place(counts);
    let cluster = ClusterHistory::reconstruct(history.header.nodes, events, faults);

    let text = match &shards::by_group(&times.sorted, &cluster)[..] {
        [] => counts,
        [(group, _)] => counts + &group.suffix(),
        several => format!("{counts} in {} groups", several.len()),
    };

    let lost_by_checker =
        judgements.iter().filter_map(|judgement| judgement.culprits.get(&AnomalyKind::LostWrite));
    let lost: Vec<OperationId> = lost_by_checker.flatten().copied().collect();
    let held = wording::still_held(&loss::still_held(history, &lost, events));

    let context = if final_restart(events).is_some_and(|restart| restart < times.first()) {
        "after the final restart of all nodes".to_string()
    } else {
        times.attribution(faults, &cluster)
    };
    format!("{text}, sent at {}, {context}{held}", times.when())
}

/// A run's anomalies, as a report presents them.
#[derive(Debug)]
pub struct Violation<'h> {
    /// The anomaly counts: `3 stale reads and 1 duplicate`.
    pub summary: String,
    /// The operations that show the main kind of anomaly, in invocation order. Empty if none are
    /// known.
    pub operations: Vec<&'h Operation>,
    /// What the report calls each of these operations: `lost write`.
    pub label: String,
    /// Notes on the timing, shards, convergence and consistency level, where they apply.
    pub notes: Vec<String>,
    /// For lost writes, further notes on the nodes that did not return them. The screen has no room for
    /// these.
    pub absences: Vec<String>,
}

impl<'h> Violation<'h> {
    /// Returns `None` if the checkers found nothing.
    pub fn find(
        run: &RunRecord,
        history: &'h History,
        events: &[EventRecord],
    ) -> Option<Violation<'h>> {
        let kind = main_anomaly(&run.judgements, run.main_kind())?.anomaly.kind;
        let counts = found(&run.judgements);
        let label = wording::anomalies(1, kind).replacen("1 ", "", 1);
        let Some(times) = AnomalyTimes::collect(history, &run.judgements, run.main_kind()) else {
            return Some(Violation {
                summary: counts,
                operations: Vec::new(),
                label,
                notes: Vec::new(),
                absences: Vec::new(),
            });
        };

        let cluster = ClusterHistory::reconstruct(history.header.nodes, events, &run.faults);
        let mut notes = Vec::new();
        let first_fault = run.faults.iter().filter_map(|fault| fault.requested).min();
        let proven = first_proven(kind, &run.judgements, history);
        if proven.zip(first_fault).is_some_and(|(proven, fault)| proven < fault) {
            notes.push("This first happened before any fault.".to_string());
        }
        if times.are_lost {
            notes.extend(whereabouts(&times, run, history, events));
        }
        notes.extend(affected_groups(&times, &cluster));
        notes.extend(
            run.convergence
                .as_ref()
                .and_then(|convergence| convergence_note(&times, convergence, events)),
        );
        if run.leaders == Leaders::Many && history.header.consistency.is_none() {
            notes.push("The test expects linearizability. If the store guarantees less, add `consistency: eventual`.".into());
        }

        Some(Violation {
            summary: times.with_place(counts),
            absences: absences(&times, run, history, events),
            label: if times.are_unreplicated {
                "write that a final read missed".into()
            } else if times.are_lost {
                // The write may have been sent long before the fault that lost it.
                "write that was later lost".into()
            } else {
                label
            },
            operations: times.sorted,
            notes,
        })
    }
}

/// Returns the earliest time by which the history had proven an anomaly of this kind. No later fault
/// is needed for that anomaly.
pub fn first_proven(
    kind: AnomalyKind,
    judgements: &[Judgement],
    history: &History,
) -> Option<Micros> {
    let proven = |anomaly: &Anomaly| {
        let ids = anomaly.operations.iter().chain(&anomaly.swaps).chain([&anomaly.culprit]);
        let proof = in_order(history, ids.copied().collect());
        proof.iter().map(|operation| operation.completed.unwrap_or(operation.invoked).at).max()
    };
    let anomalies = judgements.iter().flat_map(|judgement| &judgement.anomalies);
    anomalies.filter(|anomaly| anomaly.kind == kind).filter_map(proven).min()
}

/// Says which nodes still have some of the lost writes, and which we could not ask.
fn whereabouts(
    lost: &AnomalyTimes<'_>,
    run: &RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Vec<String> {
    let unread = unread_nodes(run, history, events);

    let ids: Vec<OperationId> = lost.sorted.iter().map(|write| write.id).collect();
    let held = loss::still_held(history, &ids, events);

    let mut notes = Vec::new();
    if !held.is_empty() {
        notes.push(format!("Not every copy is gone{}.", wording::still_held(&held)));
    }
    let unread: Vec<String> = unread.iter().map(ToString::to_string).collect();
    if !unread.is_empty() {
        notes.push(format!(
            "{} served no final read, and may still have the data.",
            wording::row(&unread)
        ));
    }
    notes
}

/// Completes [`whereabouts`]: says which nodes have none of the lost writes, and for which nodes the
/// reads leave that open.
fn absences(
    lost: &AnomalyTimes<'_>,
    run: &RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Vec<String> {
    // With one node, the loss itself says it all.
    if !lost.are_lost || history.header.nodes == 1 {
        return Vec::new();
    }

    let ids: Vec<OperationId> = lost.sorted.iter().map(|write| write.id).collect();
    let held = loss::still_held(history, &ids, events);
    let lacking = loss::lacking_nodes(history, &ids, events);
    let unread = unread_nodes(run, history, events);
    let mut unknown: Vec<NodeId> = history.header.client_nodes().collect();
    unknown.retain(|node| {
        !held.contains_key(node) && !lacking.contains(node) && !unread.contains(node)
    });

    let row =
        |nodes: &[NodeId]| wording::row(&nodes.iter().map(ToString::to_string).collect::<Vec<_>>());
    let mut notes = Vec::new();
    if !lacking.is_empty() {
        notes.push(format!("Local reads on {} found none of the lost values.", row(&lacking)));
    }
    if !unknown.is_empty() {
        notes.push(format!("No local read shows whether the values survive on {}.", row(&unknown)));
    }
    notes
}

/// Returns the nodes that served none of the last final reads.
fn unread_nodes(run: &RunRecord, history: &History, events: &[EventRecord]) -> Vec<NodeId> {
    loss::unread_nodes(history, final_restart(events).unwrap_or(run.load_began + run.load))
}

/// Names the anomalous operations' groups, and any moves their keys made.
fn affected_groups(times: &AnomalyTimes<'_>, cluster: &ClusterHistory) -> Option<String> {
    let mut text = shards::counts(&times.sorted, cluster)?;
    if let Some(moves) = shards::moves(&times.sorted, cluster) {
        text.push_str(&format!("; {moves}"));
    }
    Some(format!("Shards: {text}."))
}

/// Says how long the audit waited for the nodes, since missing writes might only be late.
fn convergence_note(
    times: &AnomalyTimes<'_>,
    convergence: &Convergence,
    events: &[EventRecord],
) -> Option<String> {
    match convergence {
        Convergence::After { from, .. } if times.are_lost => {
            let waited = units::duration(rounds(events).last()?.began - *from);
            Some(format!(
                "The nodes converged, but still lacked these writes {waited} after the last fault."
            ))
        }
        Convergence::Never { at_least, differing, of, .. } => {
            let waited = units::duration(*at_least);
            let difference = wording::difference(*differing, *of);
            Some(format!(
                "{waited} after the last fault, {difference}. If the store is only slow, raise `timeouts.settle`."
            ))
        }
        _ => None,
    }
}

/// Returns the fault that is nearest in time to the most anomalous operations.
pub fn nearest_fault<'r>(
    run: &'r RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Option<&'r FaultRecord> {
    let times = AnomalyTimes::collect(history, &run.judgements, run.main_kind())?;
    let cluster = ClusterHistory::reconstruct(history.header.nodes, events, &run.faults);
    let most = times.blamed(&run.faults, &cluster).into_iter().max_by_key(|blame| blame.count)?;
    run.faults.iter().find(|fault| fault.id == most.fault)
}

/// Lists the anomaly counts, lost writes first and then by size: `57 of 1,204 acknowledged writes
/// lost and 3 stale reads`.
fn found(judgements: &[Judgement]) -> String {
    let phrases = wording::distinct(judgements).into_iter().map(|(kind, number)| match kind {
        AnomalyKind::LostWrite => describe_lost_writes(number, judgements),
        _ => wording::anomalies(number, kind),
    });
    wording::row(&phrases.collect::<Vec<_>>())
}

/// Formats a `lost-write` count. If a checker counted the acknowledged writes, we include that
/// total: `57 of 1,204 acknowledged writes lost`. Otherwise it's just `57 lost writes`.
fn describe_lost_writes(number: u64, judgements: &[Judgement]) -> String {
    // In a counter workload, `number` is how many counters are missing increments, which needs
    // different wording.
    if let Some(text) = describe_lost_adds(judgements) {
        return text;
    }

    // Only the `lost-write` checker knows which lost writes were acknowledged, and only if it
    // reached a verdict. Other checkers also find lost writes that were merely read.
    let lost_write = judgements.iter().find(|judgement| {
        judgement.checker == AnomalyKind::LostWrite.name() && judgement.verdict != Verdict::Unknown
    });
    if let Some(judgement) = lost_write
        && let Some(&acknowledged) = judgement.counts.get("acknowledged")
    {
        // This checker found no acknowledged write missing, so other checkers found all the lost
        // writes.
        if judgement.found.is_empty() {
            let writes = units::counted(number, "unacknowledged write");
            return format!("{writes} read and then lost");
        }

        // `number` may include writes that were merely read, and omits those that a resurrection hid.
        if let Some(&lost) = judgement.found.get(&AnomalyKind::LostWrite) {
            let at_least = if number != lost { "at least " } else { "" };
            let writes = units::counted(acknowledged, "acknowledged write");
            return format!("{at_least}{} of {writes} lost", units::count(lost.min(number)));
        }
    }

    wording::anomalies(number, AnomalyKind::LostWrite)
}

/// Formats lost increments: `at least 7 of 300 acknowledged increments lost in 2 counters`. The
/// sums checker reports one anomaly per affected counter, however many increments it is missing.
/// Returns `None` unless the sums checker failed and counted the
/// increments.
fn describe_lost_adds(judgements: &[Judgement]) -> Option<String> {
    let judgement = judgements
        .iter()
        .find(|judgement| judgement.checker == sums::NAME && judgement.verdict == Verdict::Fail)?;
    let counters = *judgement.found.get(&AnomalyKind::LostWrite)?;
    let lost = *judgement.counts.get("lost")?;
    let acknowledged = *judgement.counts.get("acknowledged")?;

    let all = units::counted(acknowledged, "acknowledged increment");
    let counters = units::counted(counters, "counter");
    Some(format!("at least {} of {all} lost in {counters}", units::count(lost)))
}

/// The operations that show the main kind of anomaly.
struct AnomalyTimes<'h> {
    /// Whether the operations are lost writes.
    are_lost: bool,
    /// Whether the operations are the writes behind a divergence, rather than the final reads that
    /// revealed it.
    are_unreplicated: bool,
    /// The operations, ordered by invocation. Never empty.
    sorted: Vec<&'h Operation>,
}

impl<'h> AnomalyTimes<'h> {
    /// Returns `None` if no anomalous operation is known.
    fn collect(
        history: &'h History,
        judgements: &[Judgement],
        expected: Option<AnomalyKind>,
    ) -> Option<AnomalyTimes<'h>> {
        let main = main_anomaly(judgements, expected)?;
        // A total doesn't show which increments were lost, so we can't tell when they were sent.
        if main.judgement.checker == sums::NAME {
            return None;
        }
        let kind = main.anomaly.kind;
        let are_lost = kind == AnomalyKind::LostWrite;

        // The final reads come long after the damage, so we date it by the writes that they missed.
        let sorted = match kind {
            AnomalyKind::Divergence => unreplicated_writes(history, judgements),
            AnomalyKind::StaleRead | AnomalyKind::Resurrected => {
                missed_by_final_reads(history, main.judgement, kind).unwrap_or_default()
            }
            _ => Vec::new(),
        };
        if !sorted.is_empty() {
            return Some(AnomalyTimes { are_lost, are_unreplicated: true, sorted });
        }

        let sorted = if are_lost {
            lost_writes(history, judgements)
        } else {
            witnesses(history, main.judgement, kind)
        };
        (!sorted.is_empty()).then_some(AnomalyTimes { are_lost, are_unreplicated: false, sorted })
    }

    /// Returns whether the operations are writes, which a later fault can still damage.
    fn are_writes(&self) -> bool {
        self.are_lost || self.are_unreplicated
    }

    /// Adds "in the restored backup" to the anomaly `counts`, if that is where they all are.
    fn with_place(&self, counts: String) -> String {
        let is_in_backup = self.sorted.iter().all(|read| read.origin == Origin::Backup);
        if is_in_backup { format!("{counts} in the restored backup") } else { counts }
    }

    fn first(&self) -> Micros {
        self.sorted[0].invoked.at
    }

    fn last(&self) -> Micros {
        self.sorted[self.sorted.len() - 1].invoked.at
    }

    fn when(&self) -> String {
        if self.first() == self.last() {
            units::moment(self.first())
        } else {
            units::stretch(self.first(), self.last())
        }
    }

    fn blamed(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> Vec<Blame> {
        loss::blamed(&self.sorted, faults, cluster, self.are_writes())
    }

    /// Counts the operations that began before any fault that could explain them.
    fn unexplained(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> usize {
        loss::unexplained(&self.sorted, faults, cluster, self.are_writes())
    }

    /// Says when the anomalous operations were sent relative to the faults, starting with the most
    /// blamed fault: `2 of 3 before any fault; during fault 1 (partition of the leader n3)`.
    fn attribution(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> String {
        let mut blamed = self.blamed(faults, cluster);
        blamed.sort_by_key(|blame| Reverse(blame.count));

        let mut phrases = Vec::new();
        for blame in blamed.iter().take(FAULTS_MAX) {
            if let Some(fault) = faults.iter().find(|fault| fault.id == blame.fault) {
                phrases.push(relative_time(blame, &wording::fault(fault)));
            }
        }
        if blamed.len() > FAULTS_MAX {
            phrases.push(units::counted((blamed.len() - FAULTS_MAX) as u64, "more fault"));
        }

        if phrases.is_empty() {
            let had_fault = faults.iter().any(|fault| fault.began().is_some());
            let text = if had_fault { "before any fault" } else { "without any fault" };
            return text.to_string();
        }

        let unexplained = self.unexplained(faults, cluster);
        if unexplained > 0 {
            phrases.insert(0, format!("{unexplained} of {} before any fault", self.sorted.len()));
        }
        phrases.join("; ")
    }
}

/// Returns the lost writes in invocation order.
fn lost_writes<'h>(history: &'h History, judgements: &[Judgement]) -> Vec<&'h Operation> {
    // Only the `lost-write` checker knows which lost writes were acknowledged.
    let acknowledged = loss::lost_writes(judgements).filter(|lost| !lost.is_empty());
    let all =
        judgements.iter().filter_map(|judgement| judgement.culprits.get(&AnomalyKind::LostWrite));
    let mut lost =
        in_order(history, acknowledged.unwrap_or_else(|| all.flatten().copied().collect()));

    // For a counter without sums, the culprit is the read that shows the loss.
    lost.retain(|write| !write.op.is_read());
    lost
}

/// Returns the operations where anomalies of this kind became visible. A checker may blame a much
/// earlier write, even though nothing was wrong yet when it was sent.
fn witnesses<'h>(
    history: &'h History,
    judgement: &Judgement,
    kind: AnomalyKind,
) -> Vec<&'h Operation> {
    let culprits = in_order(history, judgement.culprits.get(&kind).cloned().unwrap_or_default());
    if culprits.iter().all(|culprit| culprit.op.is_read() && !culprit.is_standing()) {
        return culprits;
    }

    let listed = judgement.anomalies.iter().filter(|anomaly| anomaly.kind == kind);
    in_order(history, listed.filter_map(|anomaly| witness(history, anomaly)).collect())
}

/// Returns the last operation in a proof. A standing watch may last the whole run, so only a write
/// can date its anomaly.
fn witness(history: &History, anomaly: &Anomaly) -> Option<OperationId> {
    let proof = anomaly.operations.iter().copied().chain([anomaly.culprit]);
    let culprit = history.operations.get(anomaly.culprit.0 as usize)?;
    if !culprit.is_standing() {
        return proof.max();
    }
    in_order(history, proof.collect())
        .iter()
        .rfind(|write| !write.op.is_read())
        .map(|write| write.id)
}

/// Returns the last write in each counterexample of this kind, if a final read missed every one of
/// them.
fn missed_by_final_reads<'h>(
    history: &'h History,
    judgement: &Judgement,
    kind: AnomalyKind,
) -> Option<Vec<&'h Operation>> {
    let mut ids = Vec::new();
    for anomaly in judgement.anomalies.iter().filter(|anomaly| anomaly.kind == kind) {
        let proof = in_order(history, anomaly.operations.clone());
        // A proof may end with a read that has the write again, after the culprit missed it.
        let culprit = proof.iter().find(|read| read.id == anomaly.culprit && read.op.is_read());
        culprit.or(proof.last()).filter(|read| read.is_final())?;
        ids.push(proof.iter().rfind(|write| !write.op.is_read())?.id);
    }
    Some(in_order(history, ids))
}

fn in_order(history: &History, ids: Vec<OperationId>) -> Vec<&Operation> {
    ids.into_iter()
        .collect::<BTreeSet<_>>()
        .into_iter()
        .filter_map(|id| history.operations.get(id.0 as usize))
        .collect()
}

/// A deleted value that a later read returned.
#[derive(Debug)]
pub struct Resurrection<'h> {
    /// The value.
    pub value: Value,
    /// The key's last acknowledged write before the read.
    pub delete: &'h Operation,
    /// The read.
    pub read: &'h Operation,
}

impl<'h> Resurrection<'h> {
    /// Looks for a resurrected value among a counterexample's final reads. The counterexample
    /// doesn't have to include the delete.
    pub fn behind(anomaly: &Anomaly, history: &'h History) -> Option<Resurrection<'h>> {
        let precedes = |first: &Operation, second: &Operation| {
            first.completed.is_some_and(|end| end.at < second.invoked.at)
        };

        let reads = in_order(history, anomaly.operations.clone());
        reads.into_iter().filter(|read| read.is_final()).find_map(|read| {
            let Reply::Read(Some(value)) = *read.reply()? else { return None };
            let on_same_key =
                || history.operations.iter().filter(|other| other.op.key() == read.op.key());
            let write =
                on_same_key().find(|write| write.op.written_value() == Some(Some(value)))?;

            // If the key was written again, the missing write is more informative than the delete.
            let acknowledged =
                on_same_key().filter(|other| other.op.is_acknowledged_write(&other.outcome));
            let delete = acknowledged.rev().find(|other| precedes(other, read))?;
            (matches!(delete.op, Op::Delete { .. }) && precedes(write, delete))
                .then_some(Resurrection { value, delete, read })
        })
    }
}

/// Returns the writes that only one side applied in a divergence.
fn unreplicated_writes<'h>(history: &'h History, judgements: &[Judgement]) -> Vec<&'h Operation> {
    let mut ids = Vec::new();
    let mut differing: BTreeSet<Value> = BTreeSet::new();
    let anomalies = judgements.iter().flat_map(|judgement| &judgement.anomalies);
    for anomaly in anomalies.filter(|anomaly| anomaly.kind == AnomalyKind::Divergence) {
        let sides: Vec<_> =
            anomaly.operations.iter().filter_map(|read| values_read(history, *read)).collect();
        if let Some(resurrection) = Resurrection::behind(anomaly, history) {
            ids.push(resurrection.delete.id);
        } else if let [left, right] = &sides[..] {
            differing.extend(left.symmetric_difference(right));
        }
    }

    // A workload writes each value once.
    let writes = history.operations.iter().filter(|write| match &write.op {
        Op::Write { value, .. }
        | Op::WriteSiblings { value, .. }
        | Op::CompareAndSet { value, .. } => differing.contains(value),
        _ => false,
    });
    ids.extend(writes.map(|write| write.id));
    in_order(history, ids)
}

/// Returns the values that a successful read returned.
fn values_read(history: &History, read: OperationId) -> Option<BTreeSet<Value>> {
    match history.operations.get(read.0 as usize)?.reply()? {
        Reply::Read(value) => Some(value.iter().copied().collect()),
        Reply::Listed(values) => Some(values.iter().copied().collect()),
        Reply::Siblings(siblings) => Some(siblings.values.clone()),
        _ => None,
    }
}

/// Places operations relative to a fault: `during fault 1 (kill of n1) and up to 1.49 s after it
/// ended`.
fn relative_time(blame: &Blame, fault: &str) -> String {
    let up_to = if blame.count > 1 { "up to " } else { "" };
    let before = |time: Micros| format!("{up_to}{} before", units::duration(time));
    let after = |time: Micros| format!("{up_to}{} after", units::duration(time));

    match (blame.before, blame.after) {
        (Some(earliest), Some(latest)) => {
            let earliest = units::duration(earliest);
            let latest = units::duration(latest);
            format!("from {earliest} before {fault} to {latest} after it ended")
        }
        (None, None) if blame.during => format!("during {fault}"),
        (Some(time), None) if blame.during => format!("during {fault} and {} it", before(time)),
        (None, Some(time)) if blame.during => {
            format!("during {fault} and {} it ended", after(time))
        }
        (Some(time), None) => format!("{} {fault}", before(time)),
        (None, time) => {
            format!("{} {fault} ended", time.map(after).unwrap_or_default())
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::{HistoryBuilder, fault, judgement, lost_write};

    use super::*;

    fn described(faults: &[FaultRecord], culprits: &[u32]) -> String {
        let mut builder = HistoryBuilder::new("set", 3);
        builder.write(2, 3, "s/1", 1, 2_786_000, 2_789_000);
        builder.write(2, 3, "s/2", 2, 2_795_000, 2_799_000);
        let lost: Vec<_> = culprits.iter().map(|culprit| lost_write(*culprit, "s/")).collect();
        let judgements = [judgement("lost-write", Verdict::Fail, "", &lost)];
        describe(&builder.history(), &judgements, None, &[], faults)
    }

    #[test]
    fn a_violation_is_described_with_its_time_and_the_nearest_fault() {
        let before = fault(1, "kill", &[1], 1_000_000, 1_786_000);
        let during = fault(2, "partition", &[3], 2_766_000, 3_000_000);
        let after = fault(3, "pause", &[2], 2_793_800, 4_000_000);
        insta::assert_snapshot!(
            described(&[before.clone(), during], &[0, 1]),
            @"2 lost writes, sent at 2.786 – 2.795 s, during fault 2 (partition of the leader n3)"
        );
        insta::assert_snapshot!(
            described(&[before.clone(), after], &[0]),
            @"1 lost write, sent at 2.786 s, 7.8 ms before fault 3 (pause of the leader n2)"
        );
        insta::assert_snapshot!(
            described(&[before], &[0]),
            @"1 lost write, sent at 2.786 s, 1.00 s after fault 1 (kill of the leader n1) ended"
        );
        insta::assert_snapshot!(
            described(&[], &[0]),
            @"1 lost write, sent at 2.786 s, without any fault"
        );
    }

    #[test]
    fn anomalies_before_any_fault_are_not_attributed_to_one() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.read(1, 2, "r0", Some(1), 1_000_000, 1_001_000);
        builder.read(1, 2, "r0", Some(1), 1_500_000, 1_501_000);
        builder.read(1, 2, "r0", Some(1), 2_800_000, 2_801_000);
        let stale = |culprit| Anomaly { kind: AnomalyKind::StaleRead, ..lost_write(culprit, "r0") };
        let reads = [0, 1, 2].map(stale);
        let judgements = [judgement("linearizable", Verdict::Fail, "", &reads)];
        let during = fault(1, "partition", &[3], 2_766_000, 3_000_000);
        insta::assert_snapshot!(
            describe(&builder.history(), &judgements, None, &[], &[during]),
            @"3 stale reads, sent at 1.000 – 2.800 s, 2 of 3 before any fault; during fault 1 (partition of the leader n3)"
        );
    }

    #[test]
    fn a_write_that_was_only_read_is_not_called_acknowledged() {
        let lost = [lost_write(0, "s/")];
        let mut own = judgement("lost-write", Verdict::Pass, "", &[]);
        own.counts.insert("acknowledged".to_string(), 329);
        let order = judgement("linearizable", Verdict::Fail, "", &lost);
        let undecided = Judgement { verdict: Verdict::Unknown, ..own.clone() };
        assert_eq!(found(&[order.clone(), own]), "1 unacknowledged write read and then lost");
        assert_eq!(found(&[order.clone(), undecided]), "1 lost write");
        let mut own = judgement("lost-write", Verdict::Fail, "", &lost);
        own.counts.insert("acknowledged".to_string(), 329);
        assert_eq!(found(&[order, own]), "1 of 329 acknowledged writes lost");
    }

    #[test]
    fn a_read_that_misses_a_lost_write_is_not_counted_again() {
        let stale = |write, read| Anomaly {
            kind: AnomalyKind::StaleRead,
            operations: vec![OperationId(write), OperationId(read)],
            ..lost_write(read, "r0")
        };
        let found_with = |reads: &[Anomaly]| {
            found(&[
                judgement("linearizable", Verdict::Fail, "", reads),
                judgement("lost-write", Verdict::Fail, "", &[lost_write(0, "r0")]),
            ])
        };
        assert_eq!(found_with(&[stale(0, 5)]), "1 lost write");
        assert_eq!(found_with(&[stale(0, 5), stale(1, 6)]), "1 lost write and 1 stale read");
    }

    #[test]
    fn the_time_is_omitted_if_no_operation_is_known() {
        assert_eq!(described(&[], &[]), "");
        assert_eq!(described(&[], &[7]), "1 lost write", "no such operation");
    }
}
