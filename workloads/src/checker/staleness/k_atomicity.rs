//! How stale reads were: in writes, and in milliseconds.
//!
//! A read that returned `v` missed a write `w` if `v` was in place before `w` was sent, and `w` before
//! the read began, whatever the order of the rest:
//!
//! ```text
//! v  |--write--|
//! w              |--write--|
//! r                           |--read v--|       missed one write, since the end of w
//! ```
//!
//! Something is in place when its write was acknowledged or a read of it ended. A store is k-atomic
//! if each read returns one of the last k writes of some order (A. Aiyer, L. Alvisi and R. Bazzi, "On
//! the availability of non-strict quorum systems", 2005). A read that missed k writes proves that it
//! is not. The reverse is not said: which of concurrent writes came first may matter, and no fast
//! algorithm is known for k above two. So a history passes only if it is linearizable, or if one particular
//! order works: each write as late and each read as early as possible. Otherwise it is undecided.
//!
//! Registers whose values are written once; compare-and-sets that swapped are writes, and refused
//! ones that say what they saw are reads. O(n log n). Called by `promise`.

use std::collections::BTreeMap;

use crate::checker::support::explanation;
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::checker::support::time::{LogicalTime, NEVER, begin, end};
use crate::checker::support::versions::{
    ABSENT, InvalidObservation, VersionId, Versions, beyond_registers, by_key,
};
use crate::history::{History, Micros, OperationId};
use crate::operation::{Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(crate) const NAME: &str = "k-atomicity";

/// Missed writes that a counterexample names; it has six operations at most.
const NAMED_MAX: usize = 3;

/// Looks for reads that missed so many writes or more.
pub(crate) fn check(history: &History, versions_allowed: u32) -> Judgement {
    if let Some(why) = beyond_registers(history) {
        return Judgement::unknown(NAME, why);
    }
    let mut keys = Vec::new();
    let mut undecided = None;
    for (key, operations) in by_key(history) {
        match Versions::of(history, key.clone(), &operations) {
            Ok(versions) => keys.push(versions),
            Err(why) => {
                undecided.get_or_insert(format!("{key} cannot be checked: {why:?}"));
            }
        }
    }
    let mut findings = Findings::new();
    let mut measured = Measured::default();
    for (key, versions) in keys.iter().enumerate() {
        odd(versions, key, &mut findings);
        for read in reads(versions) {
            measured.reads += 1;
            measured.stale += u64::from(read.missed > 0);
            measured.writes = measured.writes.max(read.missed);
            measured.longest = measured.longest.max(read.since);
            if read.missed >= u64::from(versions_allowed) {
                let rank = Rank { operations: 3, span: read.missed };
                let proof = (key, Some(read));
                findings.push(Candidate {
                    kind: AnomalyKind::StaleRead,
                    culprit: read.id,
                    rank,
                    proof,
                });
            }
        }
    }
    let (verdict, summary) = match undecided {
        Some(why) => (Verdict::Unknown, why),
        None if measured.reads == 0 => {
            (Verdict::Unknown, "nothing was read, so nothing can be checked".to_string())
        }
        None if keys.iter().all(|versions| is_within(versions, versions_allowed))
            || crate::checker::linearizable::check_registers(history).verdict == Verdict::Pass =>
        {
            let summary = format!("each read returned one of the last {versions_allowed} writes");
            (Verdict::Pass, summary)
        }
        None => (
            Verdict::Unknown,
            format!(
                "no read is proven to have missed more than {} writes, but no order of the concurrent \
                 writes was found in which each read returns one of the last {versions_allowed}",
                measured.writes
            ),
        ),
    };
    let mut judgement = findings
        .judge(NAME, verdict, summary, |candidate| tell(&keys[candidate.proof.0], candidate));
    judgement.counts = BTreeMap::from(
        [
            ("reads", measured.reads),
            ("stale-reads", measured.stale),
            ("writes-behind-max", measured.writes),
            ("ms-behind-max", measured.longest.0 / 1000),
        ]
        .map(|(name, count)| (name.to_string(), count)),
    );
    judgement
}

/// Whether every read returns one of the last `k` writes if each write takes effect when it is certainly in
/// place, and each read when it begins or right after its write.
fn is_within(versions: &Versions<'_>, k: u32) -> bool {
    let mut places: Vec<LogicalTime> =
        (0..versions.versions.len()).map(|version| in_place(versions, version)).collect();
    places.sort_unstable();
    let before = |place: LogicalTime| places.partition_point(|other| *other < place);
    reads(versions).iter().all(|read| {
        let written = in_place(versions, read.version);
        let is_sent = read.version == ABSENT || versions.versions[read.version].begin < written;
        is_sent && before(begin(versions.operation(read.id))) <= before(written) + k as usize
    })
}

/// How old what each read returned was: since when there was a newer value that it missed. Empty for
/// histories that are not of registers whose values differ.
pub fn ages(history: &History) -> Vec<(OperationId, Micros)> {
    if beyond_registers(history).is_some() {
        return Vec::new();
    }
    let keys = by_key(history).into_iter();
    let versions =
        keys.filter_map(|(key, operations)| Versions::of(history, key, &operations).ok());
    versions.flat_map(|versions| reads(&versions)).map(|read| (read.id, read.since)).collect()
}

#[derive(Default)]
struct Measured {
    reads: u64,
    stale: u64,
    writes: u64,
    longest: Micros,
}

/// A read and what it missed.
#[derive(Clone, Copy, Debug)]
struct Read {
    id: OperationId,
    version: VersionId,
    missed: u64,
    /// How long before it began the first write that it missed was in place.
    since: Micros,
}

/// The key, and the read that missed too much; without one, what is wrong needs no more words.
type Proof = (usize, Option<Read>);

/// When a version was certainly in place.
fn in_place(versions: &Versions<'_>, version: VersionId) -> LogicalTime {
    match version {
        ABSENT => 0,
        _ => versions.versions[version].end.min(versions.versions[version].first_read_end.0),
    }
}

/// The time of that.
fn in_place_at(versions: &Versions<'_>, version: VersionId) -> Micros {
    let it = &versions.versions[version];
    let by = if it.end <= it.first_read_end.0 { it.writer } else { it.first_read_end.1 };
    let stamp = by.and_then(|id| versions.operation(id).completed);
    stamp.map_or(Micros(0), |stamp| stamp.at)
}

/// The value that an operation looked at.
fn saw(reply: Option<&Reply>) -> Option<Option<Value>> {
    match reply {
        Some(Reply::Read(seen) | Reply::Compared { swapped: false, observed: seen }) => Some(*seen),
        _ => None,
    }
}

/// Every read of a value that was written, with what it missed.
fn reads(versions: &Versions<'_>) -> Vec<Read> {
    // Versions that are in place at some time, by the beginning of their writes.
    let mut written: Vec<VersionId> =
        (1..versions.versions.len()).filter(|it| in_place(versions, *it) != NEVER).collect();
    written.sort_unstable_by_key(|it| versions.versions[*it].begin);
    let begins: Vec<LogicalTime> = written.iter().map(|it| versions.versions[*it].begin).collect();
    // Of the versions from each on, the one that was in place first.
    let mut earliest: Vec<VersionId> = written.clone();
    for index in (0..earliest.len().saturating_sub(1)).rev() {
        if in_place(versions, earliest[index + 1]) < in_place(versions, earliest[index]) {
            earliest[index] = earliest[index + 1];
        }
    }
    let mut by_place: Vec<(LogicalTime, usize)> =
        written.iter().enumerate().map(|(index, it)| (in_place(versions, *it), index)).collect();
    by_place.sort_unstable();
    let mut reads: Vec<Read> = Vec::new();
    for id in &versions.operations {
        let Some(seen) = saw(versions.operation(*id).reply()) else { continue };
        let Some(version) = versions.version_of(seen) else { continue };
        reads.push(Read { id: *id, version, missed: 0, since: Micros(0) });
    }
    reads.sort_by_key(|read| begin(versions.operation(read.id)));
    let mut counted = Counted(vec![0; written.len() + 1]);
    let mut next = by_place.iter().peekable();
    for read in &mut reads {
        let operation = versions.operation(read.id);
        let began = begin(operation);
        while let Some((_, index)) = next.next_if(|(place, _)| *place < began) {
            counted.add(*index);
        }
        let since = in_place(versions, read.version);
        let later = begins.partition_point(|begin| *begin <= since);
        read.missed = counted.from(later);
        if read.missed > 0 {
            let first = in_place_at(versions, earliest[later]);
            read.since = Micros(operation.invoked.at.0.saturating_sub(first.0));
        }
    }
    reads
}

/// Counts by index, with sums of all from an index on (P. Fenwick, "A new data structure for
/// cumulative frequency tables", 1994).
struct Counted(Vec<u64>);

impl Counted {
    fn add(&mut self, index: usize) {
        let mut at = self.0.len() - 1 - index;
        while at < self.0.len() {
            self.0[at] += 1;
            at += at & at.wrapping_neg();
        }
    }

    fn from(&self, index: usize) -> u64 {
        let mut at = self.0.len() - 1 - index;
        let mut sum = 0;
        while at > 0 {
            sum += self.0[at];
            at &= at - 1;
        }
        sum
    }
}

/// Reads of what nobody wrote, or not yet: no number of writes explains them.
fn odd(versions: &Versions<'_>, key: usize, findings: &mut Findings<Proof>) {
    let mut push = |kind, culprit| {
        let rank = Rank { operations: 1, span: 0 };
        findings.push(Candidate { kind, culprit, rank, proof: (key, None) });
    };
    for oddity in &versions.invalid_observations {
        match *oddity {
            InvalidObservation::Unwritten { seen_by, failed: None } => {
                push(AnomalyKind::Phantom, seen_by)
            }
            InvalidObservation::Unwritten { seen_by, failed: Some(_) } => {
                push(AnomalyKind::AbortedRead, seen_by);
            }
            // Whatever else swaps and refusals say of themselves is no matter of old reads.
            _ => {}
        }
    }
    for id in &versions.operations {
        let operation = versions.operation(*id);
        let seen = saw(operation.reply()).and_then(|seen| versions.version_of(seen));
        if seen.is_some_and(|seen| end(operation) < versions.versions[seen].begin) {
            push(AnomalyKind::FutureRead, *id);
        }
    }
}

fn tell(versions: &Versions<'_>, candidate: &Candidate<Proof>) -> Anomaly {
    let culprit = versions.operation(candidate.culprit);
    let (mut operations, explanation) = match candidate.proof.1 {
        None => {
            let seen = saw(culprit.reply()).and_then(|seen| versions.version_of(seen));
            let writer = seen.and_then(|seen| versions.versions[seen].writer);
            let failed = versions.invalid_observations.iter().find_map(|oddity| match *oddity {
                InvalidObservation::Unwritten { seen_by, failed } if seen_by == culprit.id => {
                    failed
                }
                _ => None,
            });
            let saw = explanation::saw(culprit);
            let text = match (writer, failed) {
                (Some(by), _) => {
                    format!("{saw}; only then {}.", explanation::later(versions.operation(by)))
                }
                (None, Some(by)) => {
                    format!(
                        "{}; {saw}, which nobody else sent.",
                        explanation::changed(versions.operation(by))
                    )
                }
                (None, None) => format!("{saw}, which nobody sent."),
            };
            ([writer, failed].into_iter().flatten().chain([culprit.id]).collect(), vec![text])
        }
        Some(read) => told_stale(versions, read),
    };
    operations.sort_unstable();
    operations.dedup();
    Anomaly {
        kind: candidate.kind,
        key: versions.key.clone(),
        culprit: candidate.culprit,
        operations,
        swaps: Vec::new(),
        explanation,
    }
}

fn told_stale(versions: &Versions<'_>, read: Read) -> (Vec<OperationId>, Vec<String>) {
    let operation = versions.operation(read.id);
    let since = in_place(versions, read.version);
    let began = begin(operation);
    let is_missed =
        |it: &VersionId| versions.versions[*it].begin > since && in_place(versions, *it) < began;
    let mut missed: Vec<VersionId> = (1..versions.versions.len()).filter(is_missed).collect();
    missed.sort_unstable_by_key(|it| in_place(versions, *it));
    missed.truncate(NAMED_MAX);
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
    let text = format!(
        "{}, and missed at least {count} writes, the first of them made {:.3} s before: {}.",
        explanation::saw(operation),
        read.since.as_secs_f64(),
        named.join("; ")
    );
    (operations, vec![text])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::consistency;
    use crate::checker::testing::{self, Model, file};
    use crate::operation::{Op, Outcome};
    use crate::seed::Seed;

    #[test]
    fn a_proof_of_too_many_missed_writes_is_one_in_every_order() {
        let mut stream = Seed(20_261_121).stream("k-atomicity");
        let (mut proven, mut missed) = (0, 0);
        for _ in 0..3000 {
            let history = testing::random(&mut stream, Model::Registers { keys: 1 });
            for versions in [2, 3] {
                let is_broken = consistency::judge(
                    &history,
                    format!("k-atomicity={versions}").parse().unwrap(),
                )
                .verdict
                    == Verdict::Fail;
                let mut is_done = vec![false; history.operations.len()];
                let is_possible =
                    any_order(&history, versions as usize, &mut is_done, &mut vec![None]);
                assert!(!(is_broken && is_possible), "{versions}: {}", file(&history));
                proven += usize::from(is_broken);
                missed += usize::from(!is_broken && !is_possible);
            }
        }
        assert!(proven > 300, "only {proven} proven, and {missed} missed");
    }

    /// Whether some order lets each read see one of the last writes, and each swap the last one.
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
        let ends =
            all.clone().filter(open).filter(must).filter_map(|it| history.operations[it].ended());
        let first_end = ends.min().unwrap_or(u64::MAX);
        for index in all {
            let operation = &history.operations[index];
            if is_done[index] || operation.invoked.seq > first_end {
                continue;
            }
            let recent =
                |seen: Option<Value>| written.iter().rev().take(versions).any(|it| *it == seen);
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
