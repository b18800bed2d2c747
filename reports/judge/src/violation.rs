//! Summarizes a violation: how many anomalies there are, when their operations were sent, during
//! which fault, and which node was the leader.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use consistency_checker::types::counter::sums;
use splitbrain_history::operation::{NodeId, Op, Reply, Value};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Micros, Operation, OperationId};
use splitbrain_record::{Convergence, EventRecord, FaultRecord, Leaders, RunRecord, units};

use super::wording;
use crate::checks::shards;
use crate::measure::Window;
use crate::measure::cluster::ClusterHistory;
use crate::measure::convergence::rounds;
use crate::measure::loss::{self, Blame};
use crate::measure::main_anomaly::main_anomaly;

/// The number of faults that a summary lists.
const FAULTS_MAX: usize = 2;

/// Describes the anomalies in one sentence, such as "255 of 1 930 acknowledged writes lost and 1
/// stale read, sent at 2.786 – 4.102 s, during fault 2 (partition of the leader n3)". Empty if
/// there are none.
pub fn describe(
    history: &History,
    judgements: &[Judgement],
    expected: Option<AnomalyKind>,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> String {
    let counts = found(judgements);
    let Some(times) = AnomalyTimes::collect(history, judgements, expected) else { return counts };
    let cluster = ClusterHistory::reconstruct(history.header.nodes, events, faults);

    let text = match &shards::by_group(&times.sorted, &cluster)[..] {
        [] => counts,
        [(group, _)] => counts + &group.suffix(),
        several => format!("{counts} in {} groups", several.len()),
    };

    let lost_by_checker =
        judgements.iter().filter_map(|judgement| judgement.culprits.get(&AnomalyKind::LostWrite));
    let lost: Vec<OperationId> = lost_by_checker.flatten().copied().collect();
    let held = wording::still_held(&loss::still_held(history, &lost));

    format!("{text}, sent at {}, {}{held}", times.when(), times.attribution(faults, &cluster))
}

/// Describes the violation for the head of a report, as pairs of a label and a text: `what`, `when` and
/// `fault`, and further ones where they apply. Returns `None` if no anomalous operation is known.
pub fn answers(
    run: &RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Option<Vec<(&'static str, String)>> {
    let times = AnomalyTimes::collect(history, &run.judgements, run.main_kind())?;
    let cluster = ClusterHistory::reconstruct(history.header.nodes, events, &run.faults);

    let mut answers = vec![
        ("what", found(&run.judgements)),
        ("when", answer_when(&times, run, history)),
        ("fault", answer_fault(&times, &run.faults, &cluster)),
    ];
    if let Some(groups) = answer_group(&times, &cluster) {
        answers.push(("group", groups));
    }
    if let Some(leaders) = answer_leader(&times, history, &run.faults, &cluster) {
        answers.push(("leader", leaders));
    }
    if let Some(convergence) = &run.convergence {
        answers.push(("nodes", answer_nodes(&times, convergence, events)));
    }
    if run.leaders == Leaders::Many && history.header.consistency.is_none() {
        let note = "the suite expects linearizability; if the store promises less, write `consistency: eventual`";
        answers.push(("note", note.to_string()));
    }
    Some(answers)
}

/// Says when the anomalous operations were sent. If `times` has only the lost writes, any other anomalies
/// get a line of their own:
///
/// ```text
/// lost writes: sent at 2.996 s of the run, which was 09:51:52.100 by the clock
/// other anomalies: from 3.871 s
/// ```
fn answer_when(times: &AnomalyTimes<'_>, run: &RunRecord, history: &History) -> String {
    let sent = sent_at(times, run);
    let mut text = if times.are_lost
        && let Some(first_other) = first_of_others(history, &run.judgements)
    {
        format!("lost writes: {sent}\nother anomalies: from {}", units::moment(first_other))
    } else if times.are_unreplicated {
        format!("the writes on which the nodes differ were {sent}")
    } else {
        sent
    };

    if let Some(end) = end_of_watches(history, &run.judgements) {
        let end = units::moment(end);
        text.push_str(&format!("\nwatches: open until {end}, so a later fault can be the cause"));
    }
    text
}

/// Formats the times of the operations: `sent at 2.996 s of the run, which was 09:51:52.100 by the clock`.
/// The wall clock is left out if the start of the run is unknown.
fn sent_at(times: &AnomalyTimes<'_>, run: &RunRecord) -> String {
    let mut text = format!("sent at {} of the run", times.when());
    if let Some(first) = units::time_of_day(&run.began, times.first())
        && let Some(last) = units::time_of_day(&run.began, times.last())
    {
        let span = if first == last { first } else { format!("{first} – {last}") };
        text.push_str(&format!(", which was {span} by the clock"));
    }
    text
}

/// Names the faults behind the anomalies. If one fault explains them all, also says when it was active.
fn answer_fault(
    times: &AnomalyTimes<'_>,
    faults: &[FaultRecord],
    cluster: &ClusterHistory,
) -> String {
    let blamed = times.blamed(faults, cluster);
    if let [blame] = &blamed[..]
        && times.unexplained(faults, cluster) == 0
        && let Some(fault) = faults.iter().find(|fault| fault.id == blame.fault)
    {
        // The label of the line already says "fault".
        let name = wording::fault(fault).replacen("fault ", "", 1);
        let active = match (fault.began(), fault.healed) {
            (Some(from), Some(to)) => format!(", active at {}", units::stretch(from, to)),
            (Some(from), None) => format!(", active from {}", units::moment(from)),
            (None, _) => String::new(),
        };
        return format!("{name}{active}; sent {}", relative_time(blame, None));
    }
    times.attribution(faults, cluster)
}

/// Names the groups of the anomalous operations, and the moves of their keys.
fn answer_group(times: &AnomalyTimes<'_>, cluster: &ClusterHistory) -> Option<String> {
    let mut text = shards::counts(&times.sorted, cluster)?;
    if let Some(moves) = shards::moves(&times.sorted, cluster) {
        text.push_str(&format!("\n{moves}"));
    }
    Some(text)
}

/// Names the leaders around the anomalies; in a sharded store, those of the most affected groups.
fn answer_leader(
    times: &AnomalyTimes<'_>,
    history: &History,
    faults: &[FaultRecord],
    cluster: &ClusterHistory,
) -> Option<String> {
    let invocations = history.operations.iter().map(|operation| operation.invoked.at);
    let end = invocations.max().unwrap_or_default();
    if !cluster.groups.is_sharded() {
        return times.leaders(faults, cluster, end);
    }

    let mut lines = Vec::new();
    let by_group = shards::by_group(&times.sorted, cluster);
    for (group, sorted) in by_group.into_iter().take(shards::NAMED_MAX) {
        let group_times = AnomalyTimes { sorted, ..*times };
        if let Some(leaders) = group_times.leaders(faults, cluster, end) {
            lines.push(format!("in {group}: {leaders}"));
        }
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// Says whether and when the nodes came to hold the same data. If the anomalies are lost writes
/// (`times.are_lost`), it adds how long the nodes were compared, since the writes might only be late.
fn answer_nodes(
    times: &AnomalyTimes<'_>,
    convergence: &Convergence,
    events: &[EventRecord],
) -> String {
    match convergence {
        Convergence::After { from, at_most, .. } if times.are_lost => {
            let last_compared = rounds(events).last().map_or(*from, |round| round.began);
            let agreed = units::duration(*at_most);
            let waited = units::duration(last_compared - *from);
            format!(
                "held the same data {agreed} after the heal, and still lacked these writes after {waited}"
            )
        }
        Convergence::After { at_most, .. } => {
            format!("held the same data {} after the heal", units::duration(*at_most))
        }
        Convergence::Never { at_least, differing, of, .. } => {
            let waited = units::duration(*at_least);
            let difference = wording::difference(*differing, *of);
            format!(
                "did not converge: {waited} after the heal, {difference}\nif the store is only slow, raise `timeouts.settle` in its description"
            )
        }
        // Names the nodes that did not answer. The second argument matters only for `None`.
        Convergence::Unknown { .. } => wording::convergence(Some(convergence), true),
    }
}

/// Returns the time of the first anomalous operation that is not a lost write.
fn first_of_others(history: &History, judgements: &[Judgement]) -> Option<Micros> {
    let culprits = judgements.iter().flat_map(|judgement| &judgement.culprits);
    let others = culprits.filter(|(kind, _)| **kind != AnomalyKind::LostWrite);
    let operations = others.flat_map(|(_, ids)| ids);
    operations.filter_map(|id| Some(history.operations.get(id.0 as usize)?.invoked.at)).min()
}

/// Returns the time at which the last anomalous watch ended.
fn end_of_watches(history: &History, judgements: &[Judgement]) -> Option<Micros> {
    let ids = judgements.iter().flat_map(|judgement| judgement.culprits.values().flatten());
    let culprits = ids.filter_map(|id| history.operations.get(id.0 as usize));
    let watches = culprits.filter(|culprit| !culprit.op.wait().is_zero());
    watches.filter_map(|watch| Some(watch.completed?.at)).max()
}

/// Returns the fault to which most of the anomalous operations are attributed.
pub fn fault<'r>(
    run: &'r RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Option<&'r FaultRecord> {
    let times = AnomalyTimes::collect(history, &run.judgements, run.main_kind())?;
    let cluster = ClusterHistory::reconstruct(history.header.nodes, events, &run.faults);
    let most = times.blamed(&run.faults, &cluster).into_iter().max_by_key(|blame| blame.count)?;
    run.faults.iter().find(|fault| fault.id == most.fault)
}

/// Lists the counts, lost writes first and then by size: `57 of 1 204 acknowledged writes lost and
/// 3 stale reads`.
fn found(judgements: &[Judgement]) -> String {
    let mut counts: Vec<_> = wording::found(judgements).into_iter().collect();
    counts.retain(|(_, number)| *number > 0);
    counts.sort_by_key(|(kind, number)| (*kind != AnomalyKind::LostWrite, Reverse(*number)));

    let phrases = counts.into_iter().map(|(kind, number)| match kind {
        AnomalyKind::LostWrite => describe_lost_writes(number, judgements),
        _ => wording::anomalies(number, kind),
    });
    wording::row(&phrases.collect::<Vec<_>>())
}

/// Formats a number of `lost-write` anomalies, in relation to the acknowledged writes if a checker counted
/// those: `57 of 1 204 acknowledged writes lost`, or else `57 lost writes`.
fn describe_lost_writes(number: u64, judgements: &[Judgement]) -> String {
    // In a workload of counters, `number` counts the counters that lack adds, which needs other words.
    if let Some(text) = describe_lost_adds(number, judgements) {
        return text;
    }

    // Only the checker `lost-write` knows which lost writes were acknowledged, and only if it could
    // decide. Other checkers also find lost writes that were merely read.
    let lost_write = judgements.iter().find(|judgement| {
        judgement.checker == AnomalyKind::LostWrite.name() && judgement.verdict != Verdict::Unknown
    });
    if let Some(judgement) = lost_write
        && let Some(&acknowledged) = judgement.counts.get("acknowledged")
    {
        // This checker found no acknowledged write missing, so all lost ones were found by others.
        if judgement.found.is_empty() {
            let writes = units::counted(number, "unacknowledged write");
            return format!("{writes} read and then lost");
        }
        // `number` may include writes that were merely read, and "60 of 57" would make no sense.
        if acknowledged >= number {
            let writes = units::counted(acknowledged, "acknowledged write");
            return format!("{} of {writes} lost", units::count(number));
        }
    }

    wording::anomalies(number, AnomalyKind::LostWrite)
}

/// Formats the losses of counters: `at least 7 of 300 acknowledged adds lost in 2 counters`. The checker of
/// sums reports one anomaly for each of these `counters`, however many adds it lacks. Returns `None` unless
/// that checker failed and counted the adds.
fn describe_lost_adds(counters: u64, judgements: &[Judgement]) -> Option<String> {
    let judgement = judgements
        .iter()
        .find(|judgement| judgement.checker == sums::NAME && judgement.verdict == Verdict::Fail)?;
    let lost = *judgement.counts.get("lost")?;
    let acknowledged = *judgement.counts.get("acknowledged")?;

    let all = units::counted(acknowledged, "acknowledged add");
    let counters = units::counted(counters, "counter");
    Some(format!("at least {} of {all} lost in {counters}", units::count(lost)))
}

/// The anomalous operations; only the lost writes, if the counterexample
/// is a lost write.
struct AnomalyTimes<'h> {
    /// Whether the operations are lost writes.
    are_lost: bool,
    /// Whether the times are those of the writes behind divergences, instead of the final reads.
    are_unreplicated: bool,
    /// Ordered by invocation, and never empty.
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
        // A total does not show which adds are lost, and so not when they were sent.
        if main.judgement.checker == sums::NAME {
            return None;
        }
        let kind = main.anomaly.kind;
        let are_lost = kind == AnomalyKind::LostWrite;

        let is_eventual =
            history.header.consistency.is_some_and(|level| level.conflicts().is_some());
        if kind == AnomalyKind::Divergence && is_eventual {
            let sorted = unreplicated_writes(history, judgements);
            if !sorted.is_empty() {
                return Some(AnomalyTimes { are_lost, are_unreplicated: true, sorted });
            }
        }

        let sorted = sorted_culprits(history, judgements, are_lost);
        (!sorted.is_empty()).then_some(AnomalyTimes { are_lost, are_unreplicated: false, sorted })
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
        loss::blamed(&self.sorted, faults, cluster, self.are_lost)
    }

    /// Counts the operations that began before any fault that could explain them.
    fn unexplained(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> usize {
        loss::unexplained(&self.sorted, faults, cluster, self.are_lost)
    }

    /// Says when the anomalous operations were sent relative to the faults, beginning with the fault to
    /// which most are attributed: `2 of 3 before any fault; during fault 1 (partition of the leader n3)`.
    fn attribution(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> String {
        let mut blamed = self.blamed(faults, cluster);
        blamed.sort_by_key(|blame| Reverse(blame.count));

        let mut phrases = Vec::new();
        for blame in blamed.iter().take(FAULTS_MAX) {
            if let Some(fault) = faults.iter().find(|fault| fault.id == blame.fault) {
                phrases.push(relative_time(blame, Some(&wording::fault(fault))));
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

    /// Lists the leaders from the first anomaly until its faults were healed, with the times at which they
    /// changed: `n1 until 3.004 s, n2 from 3.410 s`. Returns `None` if no node led.
    ///
    /// `end` is the time of the run's last invocation. All operations must be in one group.
    fn leaders(
        &self,
        faults: &[FaultRecord],
        cluster: &ClusterHistory,
        end: Micros,
    ) -> Option<String> {
        let terms = self.terms(faults, cluster);
        if terms.is_empty() {
            return None;
        }

        let mut phrases = Vec::new();
        for (node, led) in &terms {
            let mut text = node.to_string();
            let began_after_anomaly = led.from > self.first();
            let lasted_to_end = led.to >= end;
            // Among several leaders, each is shown with a time. One that lasted has only its start.
            let needs_start = lasted_to_end && terms.len() > 1;
            if began_after_anomaly || needs_start {
                text.push_str(&format!(" from {}", units::moment(led.from)));
            }
            if !lasted_to_end {
                text.push_str(&format!(" until {}", units::moment(led.to)));
            }
            phrases.push(text);
        }

        let mut text = phrases.join(", ");
        let intervals: Vec<Window> = terms.iter().map(|(_, led)| *led).collect();
        if intervals.windows(2).any(|pair| pair[1].from < pair[0].to) {
            text.push_str("; two nodes led at once");
        }
        Some(text)
    }

    /// Returns the leaders' terms from the first anomaly until its faults were healed, ordered by start.
    /// If no node led at the first anomaly, they begin with the last term before it.
    fn terms(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> Vec<(NodeId, Window)> {
        let blamed = self.blamed(faults, cluster);
        let is_blamed = |fault: &&FaultRecord| blamed.iter().any(|blame| blame.fault == fault.id);
        let heals = faults.iter().filter(is_blamed).filter_map(|fault| fault.healed);
        let to = heals.fold(self.last(), Micros::max);

        let roles = cluster.of_group(cluster.group_of(self.sorted[0]));
        let during = roles.terms().into_iter().filter(|(_, led)| led.touches(self.first(), to));
        roles.last_leader(self.first()).into_iter().chain(during).collect()
    }
}

/// Returns the operations that the checkers blame for anomalies, ordered by invocation.
fn sorted_culprits<'h>(
    history: &'h History,
    judgements: &[Judgement],
    only_lost_writes: bool,
) -> Vec<&'h Operation> {
    // Only this checker knows which lost writes were acknowledged.
    let lost_write = judgements.iter().find(|judgement| {
        judgement.checker == AnomalyKind::LostWrite.name() && !judgement.culprits.is_empty()
    });
    let relevant = match lost_write {
        Some(judgement) if only_lost_writes => std::slice::from_ref(judgement),
        _ => judgements,
    };

    let mut culprits: Vec<&Operation> = Vec::new();
    for (kind, ids) in relevant.iter().flat_map(|judgement| &judgement.culprits) {
        if !only_lost_writes || *kind == AnomalyKind::LostWrite {
            culprits.extend(ids.iter().filter_map(|id| history.operations.get(id.0 as usize)));
        }
    }
    culprits.sort_by_key(|operation| operation.invoked.at);
    culprits
}

/// Returns the writes whose values only one side of a divergence holds.
fn unreplicated_writes<'h>(history: &'h History, judgements: &[Judgement]) -> Vec<&'h Operation> {
    let mut differing: BTreeSet<Value> = BTreeSet::new();
    let anomalies = judgements.iter().flat_map(|judgement| &judgement.anomalies);
    for anomaly in anomalies.filter(|anomaly| anomaly.kind == AnomalyKind::Divergence) {
        let sides: Vec<_> =
            anomaly.operations.iter().filter_map(|read| values_read(history, *read)).collect();
        if let [left, right] = &sides[..] {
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
    let mut writes: Vec<&Operation> = writes.collect();
    writes.sort_by_key(|write| write.invoked.at);
    writes
}

/// Returns the values in the reply of a successful read.
fn values_read(history: &History, read: OperationId) -> Option<BTreeSet<Value>> {
    match history.operations.get(read.0 as usize)?.reply()? {
        Reply::Read(value) => Some(value.iter().copied().collect()),
        Reply::Listed(values) => Some(values.iter().copied().collect()),
        Reply::Siblings(siblings) => Some(siblings.values.clone()),
        _ => None,
    }
}

/// Places operations relative to a fault: `during fault 1 (kill of n1) and up to 1.49 s after its
/// heal`. Without `name` the fault is called "it".
fn relative_time(blame: &Blame, name: Option<&str>) -> String {
    let fault = name.unwrap_or("it");
    let up_to = if blame.count > 1 { "up to " } else { "" };
    let before = |time: Micros| format!("{up_to}{} before", units::duration(time));
    let after = |time: Micros| format!("{up_to}{} after", units::duration(time));

    match (blame.before, blame.after) {
        (Some(earliest), Some(latest)) => {
            let earliest = units::duration(earliest);
            let latest = units::duration(latest);
            format!("from {earliest} before {fault} to {latest} after its heal")
        }
        (None, None) if blame.during => format!("during {fault}"),
        (Some(time), None) if blame.during => format!("during {fault} and {} it", before(time)),
        (None, Some(time)) if blame.during => {
            format!("during {fault} and {} its heal", after(time))
        }
        (Some(time), None) => format!("{} {fault}", before(time)),
        (None, time) => {
            let heal = name.map_or("its heal".to_string(), |name| format!("the heal of {name}"));
            format!("{} {heal}", time.map(after).unwrap_or_default())
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::verdict::Anomaly;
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
            @"1 lost write, sent at 2.786 s, 1.00 s after the heal of fault 1 (kill of the leader n1)"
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
    fn the_time_is_omitted_if_no_operation_is_known() {
        assert_eq!(described(&[], &[]), "");
        assert_eq!(described(&[], &[7]), "1 lost write", "no such operation");
    }
}
