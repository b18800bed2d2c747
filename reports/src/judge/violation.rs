//! Summarizes a violation: how many anomalies there are, when their operations were sent, during
//! which fault, and which node was the leader.

use std::collections::BTreeSet;

use splitbrain_workloads::checker::final_state::sums;
use splitbrain_workloads::history::{History, Micros, Operation, OperationId};
use splitbrain_workloads::operation::{Op, Reply, Value};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use super::{shards, wording};
use crate::measure::cluster::ClusterHistory;
use crate::measure::convergence::rounds;
use crate::measure::loss::{self, Blame};
use crate::measure::main_anomaly::main_anomaly;
use crate::record::{Convergence, EventRecord, FaultRecord, Leaders, RunRecord};
use crate::units;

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
    let text = found(judgements);
    let Some(times) = AnomalyTimes::of(history, judgements, expected) else { return text };
    let cluster = ClusterHistory::of(history.header.nodes, events, faults);
    let lost =
        judgements.iter().filter_map(|judgement| judgement.culprits.get(&AnomalyKind::LostWrite));
    let lost: Vec<OperationId> = lost.flatten().copied().collect();
    let held = wording::still_held(&loss::still_held(history, &lost));
    let text = match &shards::by_group(&times.sorted, &cluster)[..] {
        [] => text,
        [(group, _)] => text + &group.suffix(),
        several => format!("{text} in {} groups", several.len()),
    };
    format!("{text}, sent at {}, {}{held}", times.when(), times.attribution(faults, &cluster))
}

/// Describes the violation in labeled lines for the head of a report: what, when, fault and leader.
pub(crate) fn answers(
    run: &RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Option<Vec<(&'static str, String)>> {
    let times = AnomalyTimes::of(history, &run.judgements, run.expectation.anomaly())?;
    let cluster = ClusterHistory::of(history.header.nodes, events, &run.faults);
    let others = times.are_lost.then(|| first_of_others(history, &run.judgements)).flatten();
    let subject = match others {
        Some(_) => "lost writes: ",
        None if times.are_unreplicated => "the writes on which the nodes differ were ",
        None => "",
    };
    let mut when = format!("{subject}sent at {} of the run", times.when());
    let clock = |at| units::time_of_day(&run.began, at);
    if let (Some(first), Some(last)) = (clock(times.first()), clock(times.last())) {
        let span = if first == last { first } else { format!("{first} – {last}") };
        when.push_str(&format!(", which was {span} by the clock"));
    }
    when.extend(others.map(|first| format!("\nother anomalies: from {}", units::moment(first))));
    if let Some(end) = end_of_watches(history, &run.judgements) {
        let end = units::moment(end);
        when.push_str(&format!("\nwatches: open until {end}, so a later fault can be the cause"));
    }
    let blamed = times.blamed(&run.faults, &cluster);
    let only = match &blamed[..] {
        [blame] if times.unexplained(&run.faults, &cluster) == 0 => {
            run.faults.iter().find(|fault| fault.id == blame.fault).zip(blamed.first())
        }
        _ => None,
    };
    let fault = match only {
        Some((fault, blame)) => {
            let active = match (fault.in_force, fault.healed) {
                (Some(from), Some(to)) => format!(", active at {}", units::stretch(from, to)),
                (Some(from), None) => format!(", active from {}", units::moment(from)),
                (None, _) => String::new(),
            };
            let fault = wording::fault(fault);
            format!(
                "{}{active}; sent {}",
                fault.replacen("fault ", "", 1),
                relative_time(blame, None)
            )
        }
        None => times.attribution(&run.faults, &cluster),
    };
    let mut answers = vec![("what", found(&run.judgements)), ("when", when), ("fault", fault)];
    let end = history.operations.iter().map(|operation| operation.invoked.at).max();
    let end = end.unwrap_or_default();
    let (counts, moves) =
        (shards::counts(&times.sorted, &cluster), shards::moves(&times.sorted, &cluster));
    answers.extend(counts.map(|counts| {
        ("group", counts + &moves.map_or(String::new(), |moves| format!("\n{moves}")))
    }));
    let leaders: Vec<String> = match cluster.groups.is_sharded() {
        false => times.leaders(&run.faults, &cluster, end).into_iter().collect(),
        true => {
            let groups =
                shards::by_group(&times.sorted, &cluster).into_iter().take(shards::NAMED_MAX);
            let of_group = |(group, sorted)| {
                let leaders =
                    AnomalyTimes { sorted, ..times }.leaders(&run.faults, &cluster, end)?;
                Some(format!("in {group}: {leaders}"))
            };
            groups.filter_map(of_group).collect()
        }
    };
    answers.extend((!leaders.is_empty()).then(|| ("leader", leaders.join("\n"))));
    answers.extend(run.convergence.as_ref().map(|convergence| {
        let text = match convergence {
            Convergence::After { from, at_most, .. } if times.are_lost => {
                let last = rounds(events).last().map_or(*from, |round| round.began);
                let [agreed, waited] = [*at_most, Micros(last.0 - from.0)].map(units::duration);
                format!("held the same data {agreed} after the heal, and still lacked these writes after {waited}")
            }
            Convergence::After { at_most, .. } => {
                format!("held the same data {} after the heal", units::duration(*at_most))
            }
            Convergence::Never { at_least, differing, of, .. } => {
                let (waited, difference) = (units::duration(*at_least), wording::difference(*differing, *of));
                format!("did not converge: {waited} after the heal, {difference}\nif the store is only slow, raise `convergence-timeout` in its description")
            }
            Convergence::Unknown { .. } => wording::convergence(Some(convergence), true),
        };
        ("nodes", text)
    }));
    if run.leaders == Leaders::Many && history.header.consistency.is_none() {
        let note = "the suite expects linearizability; if the store promises less, write `consistency: eventual`";
        answers.push(("note", note.to_string()));
    }
    Some(answers)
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
    let culprits = judgements.iter().flat_map(|judgement| judgement.culprits.values().flatten());
    let culprits = culprits.filter_map(|id| history.operations.get(id.0 as usize));
    let watches = culprits.filter(|culprit| !culprit.op.wait().is_zero());
    watches.filter_map(|watch| Some(watch.completed?.at)).max()
}

/// Returns the fault to which most of the anomalous operations are attributed.
pub(crate) fn fault<'r>(
    run: &'r RunRecord,
    history: &History,
    events: &[EventRecord],
) -> Option<&'r FaultRecord> {
    let times = AnomalyTimes::of(history, &run.judgements, run.expectation.anomaly())?;
    let cluster = ClusterHistory::of(history.header.nodes, events, &run.faults);
    let most = times.blamed(&run.faults, &cluster).into_iter().max_by_key(|blame| blame.count)?;
    run.faults.iter().find(|fault| fault.id == most.fault)
}

/// Lists the counts, lost writes first and then by size: `57 of 1 204 acknowledged writes lost and
/// 3 stale reads`.
fn found(judgements: &[Judgement]) -> String {
    let mut found: Vec<_> = wording::found(judgements).into_iter().collect();
    found.retain(|(_, number)| *number > 0);
    found.sort_by_key(|(kind, number)| {
        (*kind != AnomalyKind::LostWrite, std::cmp::Reverse(*number))
    });
    // Only the checker `lost-write` knows which lost writes were acknowledged, and only if it could
    // decide. Other checkers also find lost writes that were merely read.
    let counter = judgements.iter().find(|judgement| {
        judgement.checker == AnomalyKind::LostWrite.name() && judgement.verdict != Verdict::Unknown
    });
    let acknowledged = counter.and_then(|judgement| judgement.counts.get("acknowledged")).copied();
    // This checker finds one anomaly for each counter, however many adds it lacks.
    let totals = judgements
        .iter()
        .find(|judgement| judgement.checker == sums::NAME && judgement.verdict == Verdict::Fail);
    let adds =
        totals.and_then(|totals| totals.counts.get("lost").zip(totals.counts.get("acknowledged")));
    let counts = found.into_iter().map(|(kind, number)| match (kind, acknowledged) {
        (AnomalyKind::LostWrite, _) if adds.is_some() => {
            let (lost, all) = adds.expect("the guard has checked it");
            let (all, counters) =
                (units::counted(*all, "acknowledged add"), units::counted(number, "counter"));
            format!("at least {} of {all} lost in {counters}", units::count(*lost))
        }
        (AnomalyKind::LostWrite, Some(_))
            if counter.is_some_and(|judgement| judgement.found.is_empty()) =>
        {
            let writes = units::counted(number, "unacknowledged write");
            format!("{writes} read and then lost")
        }
        (AnomalyKind::LostWrite, Some(all)) if all >= number => {
            let writes = units::counted(all, "acknowledged write");
            format!("{} of {writes} lost", units::count(number))
        }
        _ => wording::anomalies(number, kind),
    });
    wording::row(&counts.collect::<Vec<_>>())
}

/// The anomalous operations; only the lost writes, if the counterexample
/// is a lost write.
struct AnomalyTimes<'h> {
    are_lost: bool,
    /// Whether the times are those of the writes behind divergences, instead of the final reads.
    are_unreplicated: bool,
    /// Ordered by invocation, and never empty.
    sorted: Vec<&'h Operation>,
}

impl<'h> AnomalyTimes<'h> {
    fn of(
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
        // Only this checker knows which lost writes were acknowledged.
        let counter = |judgement: &&Judgement| judgement.checker == AnomalyKind::LostWrite.name();
        let counter = judgements
            .iter()
            .filter(counter)
            .find(|judgement| are_lost && !judgement.culprits.is_empty());
        let of = counter.map_or(judgements, std::slice::from_ref);
        let culprits = of.iter().flat_map(|judgement| &judgement.culprits);
        let culprits = culprits.filter(|(kind, _)| !are_lost || **kind == AnomalyKind::LostWrite);
        let operation = |id: &OperationId| history.operations.get(id.0 as usize);
        let mut sorted: Vec<_> = culprits.flat_map(|(_, ids)| ids).filter_map(operation).collect();
        sorted.sort_by_key(|operation| operation.invoked.at);
        (!sorted.is_empty()).then_some(AnomalyTimes { are_lost, are_unreplicated: false, sorted })
    }

    fn first(&self) -> Micros {
        self.sorted[0].invoked.at
    }

    fn last(&self) -> Micros {
        self.sorted[self.sorted.len() - 1].invoked.at
    }

    fn when(&self) -> String {
        match self.first() == self.last() {
            true => units::moment(self.first()),
            false => units::stretch(self.first(), self.last()),
        }
    }

    fn blamed(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> Vec<Blame> {
        loss::blamed(&self.sorted, faults, cluster, self.are_lost)
    }

    /// Counts the operations that began before any fault that could explain them.
    fn unexplained(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> usize {
        loss::unexplained(&self.sorted, faults, cluster, self.are_lost)
    }

    /// Names the faults, ordered by the number of operations that are attributed to each.
    fn attribution(&self, faults: &[FaultRecord], cluster: &ClusterHistory) -> String {
        let mut blamed = self.blamed(faults, cluster);
        blamed.sort_by_key(|blame| std::cmp::Reverse(blame.count));
        let named = blamed.iter().take(FAULTS_MAX).filter_map(|blame| {
            let fault = faults.iter().find(|fault| fault.id == blame.fault)?;
            Some(relative_time(blame, Some(&wording::fault(fault))))
        });
        let mut named: Vec<String> = named.collect();
        if blamed.len() > FAULTS_MAX {
            named.push(units::counted((blamed.len() - FAULTS_MAX) as u64, "more fault"));
        }
        let unexplained = self.unexplained(faults, cluster);
        if unexplained > 0 && !named.is_empty() {
            named.insert(0, format!("{unexplained} of {} before any fault", self.sorted.len()));
        }
        match (named.is_empty(), faults.iter().any(|fault| fault.in_force.is_some())) {
            (false, _) => named.join("; "),
            (true, true) => "before any fault".to_string(),
            (true, false) => "without any fault".to_string(),
        }
    }

    /// Lists the leaders from the first anomaly until its faults were healed. The end of a term at
    /// `end`, the end of the run, is omitted. All operations must be in one group.
    fn leaders(
        &self,
        faults: &[FaultRecord],
        cluster: &ClusterHistory,
        end: Micros,
    ) -> Option<String> {
        let blamed = self.blamed(faults, cluster);
        let healed =
            faults.iter().filter(|fault| blamed.iter().any(|blame| blame.fault == fault.id));
        let to = healed.filter_map(|fault| fault.healed).max().max(Some(self.last()))?;
        let cluster = cluster.of_group(cluster.group_of(self.sorted[0]));
        let terms = cluster.terms();
        let terms = terms.into_iter().filter(|(_, led)| led.touches(self.first(), to));
        let terms: Vec<_> = cluster.last_leader(self.first()).into_iter().chain(terms).collect();
        let phrases = terms.iter().map(|(node, led)| {
            let mut text = node.to_string();
            if led.from > self.first() || (led.to >= end && terms.len() > 1) {
                text.push_str(&format!(" from {}", units::moment(led.from)));
            }
            if led.to < end {
                text.push_str(&format!(" until {}", units::moment(led.to)));
            }
            text
        });
        let phrases: Vec<String> = phrases.collect();
        let two = terms.windows(2).any(|pair| pair[1].1.from < pair[0].1.to);
        let two = if two { "; two nodes led at once" } else { "" };
        (!phrases.is_empty()).then(|| format!("{}{two}", phrases.join(", ")))
    }
}

/// Returns the writes whose values only one side of a divergence holds.
fn unreplicated_writes<'h>(history: &'h History, judgements: &[Judgement]) -> Vec<&'h Operation> {
    let held = |read: &OperationId| -> Option<BTreeSet<Value>> {
        match history.operations.get(read.0 as usize)?.reply()? {
            Reply::Read(value) => Some(value.iter().copied().collect()),
            Reply::Listed(values) => Some(values.iter().copied().collect()),
            Reply::Siblings(siblings) => Some(siblings.values.clone()),
            _ => None,
        }
    };
    let mut differing = BTreeSet::new();
    let anomalies = judgements.iter().flat_map(|judgement| &judgement.anomalies);
    for anomaly in anomalies.filter(|anomaly| anomaly.kind == AnomalyKind::Divergence) {
        if let [one, other] = &anomaly.operations.iter().filter_map(held).collect::<Vec<_>>()[..] {
            differing.extend(one ^ other);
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

/// Places operations relative to a fault: `during fault 1 (kill of n1) and up to 1.49 s after its
/// heal`. Without `name` the fault is called "it".
fn relative_time(blame: &Blame, name: Option<&str>) -> String {
    let up_to = if blame.count > 1 { "up to " } else { "" };
    let before = blame.before.map(|time| format!("{up_to}{} before", units::duration(time)));
    let after = blame.after.map(|time| format!("{up_to}{} after", units::duration(time)));
    let fault = name.unwrap_or("it");
    match (blame.during, before, after) {
        (true, None, None) => format!("during {fault}"),
        (true, Some(before), None) => format!("during {fault} and {before} it"),
        (true, None, Some(after)) => format!("during {fault} and {after} its heal"),
        (_, Some(_), Some(_)) => {
            let [before, after] = [blame.before, blame.after].map(Option::unwrap_or_default);
            let (before, after) = (units::duration(before), units::duration(after));
            format!("from {before} before {fault} to {after} after its heal")
        }
        (false, Some(before), None) => format!("{before} {fault}"),
        (false, None, after) => {
            let heal = name.map_or("its heal".to_string(), |name| format!("the heal of {name}"));
            format!("{} {heal}", after.unwrap_or_default())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{HistoryBuilder, fault, judgement, lost_write};
    use splitbrain_workloads::verdict::Anomaly;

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
