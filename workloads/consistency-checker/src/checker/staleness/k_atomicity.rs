//! k-atomicity: measures how many writes, and how much time, each read lags behind.
//!
//! A read that returned `v` certainly missed a write `w` if `v` was visible before `w` was sent,
//! and `w` was visible before the read began:
//!
//! ```text
//! v  |--write--|
//! w              |--write--|
//! r                           |--read v--|       missed one write, since the end of w
//! ```
//!
//! A version is visible once its write is acknowledged or a read of it has ended. A store is
//! k-atomic if, in some order, each read returns one of the last k writes (A. Aiyer, L. Alvisi and
//! R. Bazzi, "On the availability of non-strict quorum systems", 2005). A read that missed k writes
//! proves a violation. The converse does not hold, because the order of concurrent writes may
//! matter, and no fast algorithm is known for k above two. So a history passes only if it is
//! linearizable, or if one particular order works: each write as late and each read as early as
//! possible. Otherwise it is undecided.
//!
//! Written values must be unique. A successful compare-and-set counts as a write, and a refused one
//! that reports the value as a read. That can prove a violation but no pass, because it ignores the
//! expected values, so a history with compare-and-sets passes only if it is linearizable. Apart from
//! that, the check takes O(n log n) time.

use crate::checker::linearizable;
use crate::checker::search::Budget;
use crate::checker::support::explanation;
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::checker::support::time::{LogicalTime, NEVER, begin, end};
use crate::checker::support::versions::{
    ABSENT, InvalidObservation, VersionId, Versions, beyond_registers, by_key,
};
use crate::history::{History, Micros, Operation, OperationId};
use crate::operation::{Op, Reply};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(crate) const NAME: &str = "k-atomicity";

/// The number of missed writes that a counterexample names, to keep it within six operations.
const SHOWN_MAX: usize = 3;

/// Judges whether each read returned one of the last `versions_allowed` writes. A read that missed that
/// many writes or more is a violation. The counts of the judgement include the stale reads that are allowed.
pub(crate) fn check(history: &History, versions_allowed: u32, budget: Budget<'_>) -> Judgement {
    if let Some(why) = beyond_registers(history) {
        return Judgement::unknown(NAME, why);
    }

    // The writes and reads of each key. They can be matched only if its values are unique.
    let mut keys = Vec::new();
    let mut undecided = None;
    for (key, operations) in by_key(history) {
        match Versions::build(history, key.clone(), &operations) {
            Ok(versions) => keys.push(versions),
            Err(why) => {
                undecided.get_or_insert(format!("{key} cannot be checked: {why}"));
            }
        }
    }

    let mut findings = Findings::new();
    let mut statistics = LagStatistics::default();
    for (index, versions) in keys.iter().enumerate() {
        report_invalid_reads(versions, index, &mut findings);
        for lag in read_lags(versions) {
            statistics.record(lag);
            if lag.missed >= u64::from(versions_allowed) {
                // The proof is a read, its write and a later one. Those that missed least are listed first.
                let rank = Rank { operations: 3, span: lag.missed };
                let proof = KeyedLag { key: index, lag: Some(lag) };
                findings.add(AnomalyKind::StaleRead, lag.id, rank, proof);
            }
        }
    }

    // A pass takes more than the absence of stale reads: `decide_pass` looks for an order that proves it.
    let (verdict, summary) = match undecided {
        Some(why) => (Verdict::Unknown, why),
        None => decide_pass(history, &keys, &statistics, versions_allowed, budget),
    };
    findings
        .judge(NAME, verdict, summary, |candidate| explain(&keys[candidate.proof.key], candidate))
        .with_counts(&[
            ("reads", statistics.reads),
            ("stale-reads", statistics.stale),
            ("writes-behind-max", statistics.writes),
            ("ms-behind-max", statistics.longest.0 / 1000),
        ])
}

/// Looks for an order that proves a pass. Returns the verdict and the summary for the case that there
/// is no anomaly.
fn decide_pass(
    history: &History,
    keys: &[Versions<'_>],
    statistics: &LagStatistics,
    versions_allowed: u32,
    budget: Budget<'_>,
) -> (Verdict, String) {
    if statistics.reads == 0 {
        return (Verdict::Unknown, "nothing was read, so nothing can be checked".to_string());
    }

    // `is_within` ignores what a compare-and-set expected, so its order proves nothing about one.
    let has_compare_and_set = history.operations.iter().any(is_compare_and_set);
    let has_simple_order =
        !has_compare_and_set && keys.iter().all(|versions| is_within(versions, versions_allowed));
    if has_simple_order || linearizable::check_registers(history, budget).verdict == Verdict::Pass {
        let summary = format!("each read returned one of the last {versions_allowed} writes");
        return (Verdict::Pass, summary);
    }

    if has_compare_and_set {
        let why = "a history with compare-and-sets passes this level only if it is linearizable, \
                   and this one is not proven to be";
        return (Verdict::Unknown, why.to_string());
    }

    let why = format!(
        "no read is proven to have missed more than {} writes, but no order of the concurrent \
         writes was found in which each read returns one of the last {versions_allowed}",
        statistics.writes
    );
    (Verdict::Unknown, why)
}

fn is_compare_and_set(operation: &Operation) -> bool {
    matches!(operation.op, Op::CompareAndSet { .. })
}

/// Returns whether every read returns one of the last `k` writes, if each write takes effect when
/// it becomes visible, and each read when it begins or right after its write.
fn is_within(versions: &Versions<'_>, k: u32) -> bool {
    let mut times: Vec<LogicalTime> =
        (0..versions.versions.len()).map(|version| visible_by(versions, version)).collect();
    times.sort_unstable();
    let before = |time: LogicalTime| times.partition_point(|other| *other < time);

    read_lags(versions).iter().all(|read| {
        let written = visible_by(versions, read.version);
        let is_sent = read.version == ABSENT || versions.versions[read.version].begin < written;
        is_sent && before(begin(versions.operation(read.id))) <= before(written) + k as usize
    })
}

/// Returns the staleness of each read: the time since the first write that it missed became
/// visible. Covers only registers with unique values.
pub fn ages(history: &History) -> Vec<(OperationId, Micros)> {
    if beyond_registers(history).is_some() {
        return Vec::new();
    }
    let keys = by_key(history).into_iter();
    let versions =
        keys.filter_map(|(key, operations)| Versions::build(history, key, &operations).ok());
    versions.flat_map(|versions| read_lags(&versions)).map(|read| (read.id, read.since)).collect()
}

#[derive(Default)]
struct LagStatistics {
    reads: u64,
    stale: u64,
    /// The greatest number of writes that a read missed.
    writes: u64,
    /// The greatest time by which a read lagged behind.
    longest: Micros,
}

impl LagStatistics {
    fn record(&mut self, read: ReadLag) {
        self.reads += 1;
        self.stale += u64::from(read.missed > 0);
        self.writes = self.writes.max(read.missed);
        self.longest = self.longest.max(read.since);
    }
}

/// A read and how far it lags behind.
#[derive(Clone, Copy, Debug)]
struct ReadLag {
    id: OperationId,
    version: VersionId,
    missed: u64,
    /// The time from when the first missed write became visible to the read's invocation.
    since: Micros,
}

/// The proof of an anomaly.
#[derive(Clone, Copy, Debug)]
struct KeyedLag {
    /// The index of the key.
    key: usize,
    /// The lag of a stale read; `None` if the value itself is invalid.
    lag: Option<ReadLag>,
}

/// Returns the time by which a version was certainly visible.
fn visible_by(versions: &Versions<'_>, version: VersionId) -> LogicalTime {
    match version {
        ABSENT => 0,
        _ => versions.versions[version].end.min(versions.versions[version].first_read_end.0),
    }
}

/// Returns the clock time of [`visible_by`].
fn visible_by_clock(versions: &Versions<'_>, version: VersionId) -> Micros {
    let visible = &versions.versions[version];
    let by = if visible.end <= visible.first_read_end.0 {
        visible.writer
    } else {
        visible.first_read_end.1
    };
    let stamp = by.and_then(|id| versions.operation(id).completed);
    stamp.map_or(Micros(0), |stamp| stamp.at)
}

/// Returns the version that a read or a refused compare-and-set observed, if it was written.
fn observed_version(versions: &Versions<'_>, operation: &Operation) -> Option<VersionId> {
    match operation.reply()? {
        Reply::Read(seen) | Reply::Compared { swapped: false, observed: seen } => {
            versions.version_of(*seen)
        }
        _ => None,
    }
}

/// Returns, for every read of a known version, how many newer writes it missed, and for how long the first
/// of them had been visible.
///
/// A version, the value of one write, is *visible* once the write is acknowledged or a read of it has
/// ended. A read of `v` missed each write that was sent after `v` was visible, and was itself visible
/// before the read began.
fn read_lags(versions: &Versions<'_>) -> Vec<ReadLag> {
    // The indices below are positions in `by_sending`.
    let by_sending = visible_versions_by_sending(versions);
    let first_visible_from = first_visible_by_suffix(versions, &by_sending);
    let by_visibility = order_by_visibility(versions, &by_sending);

    // Go through the reads in order, and keep the indices that are visible before each in a set that
    // can count its members from any index on.
    let mut reads = reads_by_invocation(versions);
    let mut visible = FenwickTree(vec![0; by_sending.len() + 1]);
    let mut not_yet_visible = by_visibility.iter().peekable();
    for read in &mut reads {
        let operation = versions.operation(read.id);
        while let Some((_, index)) = not_yet_visible.next_if(|(time, _)| *time < begin(operation)) {
            visible.add(*index);
        }

        // The writes from `first_newer` on were sent after the version of the read was visible.
        let visible_at = visible_by(versions, read.version);
        let first_newer =
            by_sending.partition_point(|version| versions.versions[*version].begin <= visible_at);
        read.missed = visible.count_from(first_newer);
        if read.missed > 0 {
            let stale_from = visible_by_clock(versions, first_visible_from[first_newer]);
            read.since = operation.invoked.at.saturating_sub(stale_from);
        }
    }
    reads
}

/// Returns the written versions that ever become visible, by the invocation of their writes.
fn visible_versions_by_sending(versions: &Versions<'_>) -> Vec<VersionId> {
    // Version 0 is the initial absence, which has no write.
    let mut written: Vec<VersionId> = (1..versions.versions.len())
        .filter(|version| visible_by(versions, *version) != NEVER)
        .collect();
    written.sort_unstable_by_key(|version| versions.versions[*version].begin);
    written
}

/// Returns the indices into `written`, each with the time at which its version becomes visible, in order
/// of that time.
fn order_by_visibility(
    versions: &Versions<'_>,
    written: &[VersionId],
) -> Vec<(LogicalTime, usize)> {
    let mut by_time: Vec<(LogicalTime, usize)> = written
        .iter()
        .enumerate()
        .map(|(index, version)| (visible_by(versions, *version), index))
        .collect();
    by_time.sort_unstable();
    by_time
}

/// Returns, for each suffix of `written`, the version that became visible first.
fn first_visible_by_suffix(versions: &Versions<'_>, written: &[VersionId]) -> Vec<VersionId> {
    let mut earliest = written.to_vec();
    for index in (0..earliest.len().saturating_sub(1)).rev() {
        if visible_by(versions, earliest[index + 1]) < visible_by(versions, earliest[index]) {
            earliest[index] = earliest[index + 1];
        }
    }
    earliest
}

/// Returns the reads of written values in order of invocation, each with a lag of zero.
fn reads_by_invocation(versions: &Versions<'_>) -> Vec<ReadLag> {
    let mut reads: Vec<ReadLag> = Vec::new();
    for id in &versions.operations {
        if let Some(version) = observed_version(versions, versions.operation(*id)) {
            reads.push(ReadLag { id: *id, version, missed: 0, since: Micros(0) });
        }
    }

    reads.sort_by_key(|read| begin(versions.operation(read.id)));
    reads
}

/// A counter per index, with suffix sums (P. Fenwick, "A new data structure for cumulative
/// frequency tables", 1994).
struct FenwickTree(Vec<u64>);

impl FenwickTree {
    fn add(&mut self, index: usize) {
        let mut at = self.0.len() - 1 - index;
        while at < self.0.len() {
            self.0[at] += 1;
            at += at & at.wrapping_neg();
        }
    }

    fn count_from(&self, index: usize) -> u64 {
        let mut at = self.0.len() - 1 - index;
        let mut sum = 0;
        while at > 0 {
            sum += self.0[at];
            at &= at - 1;
        }
        sum
    }
}

/// Reports reads of values that were never written, or not yet. No k allows them.
fn report_invalid_reads(versions: &Versions<'_>, key: usize, findings: &mut Findings<KeyedLag>) {
    let proof = KeyedLag { key, lag: None };
    let mut report = |kind, culprit| findings.add(kind, culprit, Rank::operations(1), proof);

    for invalid in &versions.invalid_observations {
        match *invalid {
            InvalidObservation::Unwritten { seen_by, failed: None } => {
                report(AnomalyKind::Phantom, seen_by)
            }
            InvalidObservation::Unwritten { seen_by, failed: Some(_) } => {
                report(AnomalyKind::AbortedRead, seen_by);
            }
            // Inconsistent replies to compare-and-sets are not a question of staleness.
            _ => {}
        }
    }

    for id in &versions.operations {
        let operation = versions.operation(*id);
        let seen = observed_version(versions, operation);
        if seen.is_some_and(|seen| end(operation) < versions.versions[seen].begin) {
            report(AnomalyKind::FutureRead, *id);
        }
    }
}

fn explain(versions: &Versions<'_>, candidate: &Candidate<KeyedLag>) -> Anomaly {
    let (operations, sentence) = match candidate.proof.lag {
        None => explain_invalid(versions, versions.operation(candidate.culprit)),
        Some(read) => explain_stale(versions, read),
    };
    candidate.anomaly(&versions.key, operations, vec![sentence])
}

/// Returns the operations and the sentence that explain a read of a value that was never written, or
/// not yet.
fn explain_invalid(versions: &Versions<'_>, read: &Operation) -> (Vec<OperationId>, String) {
    let saw = explanation::saw(read);
    let writer = observed_version(versions, read).and_then(|seen| versions.versions[seen].writer);
    if let Some(writer) = writer {
        let write = explanation::later(versions.operation(writer));
        return (vec![writer], format!("{saw}; only then {write}."));
    }

    let failed = versions.invalid_observations.iter().find_map(|invalid| match *invalid {
        InvalidObservation::Unwritten { seen_by, failed } if seen_by == read.id => failed,
        _ => None,
    });
    match failed {
        Some(failed) => {
            let write = explanation::changed(versions.operation(failed));
            (vec![failed], format!("{write}; {saw}, which no other client sent."))
        }
        None => (Vec::new(), format!("{saw}, which no client sent.")),
    }
}

/// Returns the operations and the sentence that explain a stale read. They name the first few writes that
/// it missed. A write is *visible* once it is acknowledged or a read of its value has ended.
fn explain_stale(versions: &Versions<'_>, read: ReadLag) -> (Vec<OperationId>, String) {
    let operation = versions.operation(read.id);
    let visible_at = visible_by(versions, read.version);
    let began = begin(operation);
    // A missed write was sent after the read's version was visible, and was visible before the read began.
    let is_missed = |version: &VersionId| {
        versions.versions[*version].begin > visible_at && visible_by(versions, *version) < began
    };
    let mut missed: Vec<VersionId> = (1..versions.versions.len()).filter(is_missed).collect();
    missed.sort_unstable_by_key(|version| visible_by(versions, *version));
    missed.truncate(SHOWN_MAX);

    let mut operations = vec![read.id];
    operations.extend(versions.versions[read.version].writer);
    let mut named = Vec::new();
    for version in missed {
        let Some(writer) = versions.versions[version].writer else { continue };
        operations.push(writer);
        named.push(explanation::changed(versions.operation(writer)));
    }
    let unnamed = read.missed.saturating_sub(named.len() as u64);
    if unnamed > 0 {
        named.push(format!("and {unnamed} more"));
    }

    let count = read.missed;
    let sentence = format!(
        "{}, and missed at least {count} writes, the first of them made {:.3} s before: {}.",
        explanation::saw(operation),
        read.since.as_secs_f64(),
        named.join("; ")
    );
    (operations, sentence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::consistency;
    use crate::checker::testing::{self, Model, file};
    use crate::operation::{Outcome, Value};
    use crate::seed::Seed;

    #[test]
    fn every_verdict_agrees_with_a_search_of_all_orders() {
        let mut stream = Seed(20_261_121).stream("k-atomicity");
        let (mut proven, mut missed) = (0, 0);
        for _ in 0..3000 {
            let history = testing::random(&mut stream, Model::Registers { keys: 1 });
            for versions in [2, 3] {
                let level = format!("k-atomicity={versions}").parse().unwrap();
                let verdict = consistency::judge(&history, level, Default::default()).verdict;
                let is_broken = verdict == Verdict::Fail;
                let mut is_done = vec![false; history.operations.len()];
                let is_possible =
                    any_order(&history, versions as usize, &mut is_done, &mut vec![None]);
                assert!(!(is_broken && is_possible), "{versions}: {}", file(&history));
                assert!(is_possible || verdict != Verdict::Pass, "{versions}: {}", file(&history));
                proven += usize::from(is_broken);
                missed += usize::from(!is_broken && !is_possible);
            }
        }
        assert!(proven > 300, "only {proven} proven, and {missed} missed");
    }

    /// Returns whether some order lets each read see one of the last `versions` writes, and each
    /// compare-and-set the last one.
    fn any_order(
        history: &History,
        versions: usize,
        is_done: &mut [bool],
        written: &mut Vec<Option<Value>>,
    ) -> bool {
        let open = |index: &usize| !is_done[*index];
        let all = 0..is_done.len();
        let must = |index: &usize| matches!(history.operations[*index].outcome, Outcome::Ok(_));
        if !all.clone().filter(open).any(|index| must(&index)) {
            return true;
        }
        let ends = all
            .clone()
            .filter(open)
            .filter(must)
            .filter_map(|index| history.operations[index].ended());
        let first_end = ends.min().unwrap_or(u64::MAX);
        for index in all {
            let operation = &history.operations[index];
            if is_done[index] || operation.invoked.seq > first_end {
                continue;
            }
            let recent = |seen: Option<Value>| {
                written.iter().rev().take(versions).any(|value| *value == seen)
            };
            let last = written.last().copied().flatten();
            let next = match (&operation.op, &operation.outcome) {
                (Op::Read { .. }, Outcome::Ok(Reply::Read(seen))) => recent(*seen).then_some(None),
                (Op::Write { value, .. }, Outcome::Ok(_) | Outcome::Info(_)) => Some(Some(*value)),
                (
                    Op::CompareAndSet { expect, .. },
                    Outcome::Ok(Reply::Compared { swapped: false, observed }),
                ) => (observed != expect && recent(*observed)).then_some(None),
                (
                    Op::CompareAndSet { expect, value, .. },
                    Outcome::Ok(Reply::Compared { observed, .. }),
                ) => (observed == expect && *expect == last).then_some(Some(*value)),
                (Op::CompareAndSet { expect, value, .. }, Outcome::Info(_)) => {
                    (*expect == last).then_some(Some(*value))
                }
                _ => None,
            };
            let Some(next) = next else { continue };
            is_done[index] = true;
            written.extend(next.map(Some));
            let found = any_order(history, versions, is_done, written);
            written.truncate(written.len() - usize::from(next.is_some()));
            is_done[index] = false;
            if found {
                return true;
            }
        }
        false
    }
}
