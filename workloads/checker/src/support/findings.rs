//! Collects a checker's anomalies, at most one per kind and culprit, and builds its judgement.
//!
//! A broken store can produce an anomaly for every operation, and explaining one can be expensive.
//! So checkers record small candidates, and we only explain the ones that the judgement lists. For
//! example, if there are 10,000 stale reads, we count them all, but only explain those with the
//! smallest proofs.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;
use splitbrain_history::OperationId;
use splitbrain_history::operation::Key;
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

/// The limit on [`Anomaly::swaps`] over all listed anomalies, except the first of each kind.
/// Otherwise, a chain that spans a whole run would be copied into a hundred anomalies.
const SWAPS_MAX: usize = 10_000;

/// An anomaly that has not been explained yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<P> {
    pub(crate) kind: AnomalyKind,
    pub(crate) culprit: OperationId,
    pub(crate) rank: Rank,
    /// The data that the checker needs to explain the anomaly.
    pub(crate) proof: P,
}

impl<P> Candidate<P> {
    /// Builds the full anomaly. `operations` may be in any order, and need not include the culprit.
    pub(crate) fn anomaly(
        &self,
        key: &Key,
        operations: impl IntoIterator<Item = OperationId>,
        explanation: Vec<String>,
    ) -> Anomaly {
        let Candidate { kind, culprit, .. } = *self;
        let mut operations: Vec<_> = operations.into_iter().chain([culprit]).collect();
        operations.sort_unstable();
        operations.dedup();
        Anomaly { kind, key: key.clone(), culprit, operations, swaps: Vec::new(), explanation }
    }

    fn with_proof<Q>(&self, proof: Q) -> Candidate<Q> {
        let Candidate { kind, culprit, rank, .. } = *self;
        Candidate { kind, culprit, rank, proof }
    }
}

/// A counterexample's size. Smaller counterexamples are easier to read, so we list them first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Roughly how many operations the counterexample has, including swaps.
    pub(crate) operations: u64,
    /// How many events the counterexample spans.
    pub(crate) span: u64,
}

impl Rank {
    /// Returns the rank of a counterexample with this many operations, ignoring its span.
    pub(crate) fn operations(operations: u64) -> Rank {
        Rank { operations, span: 0 }
    }
}

impl From<(u64, u64)> for Rank {
    fn from((operations, span): (u64, u64)) -> Rank {
        Rank { operations, span }
    }
}

/// The anomalies that one checker has found so far.
#[derive(Clone, Debug)]
pub(crate) struct Findings<P> {
    best: FxHashMap<(AnomalyKind, OperationId), Candidate<P>>,
}

impl<P: Copy> Findings<P> {
    pub(crate) fn new() -> Self {
        Findings { best: FxHashMap::default() }
    }

    /// Records an anomaly. If two have the same kind and culprit, keeps the one with the lower
    /// rank.
    pub(crate) fn push(&mut self, candidate: Candidate<P>) {
        self.best
            .entry((candidate.kind, candidate.culprit))
            .and_modify(|kept| {
                if candidate.rank < kept.rank {
                    *kept = candidate;
                }
            })
            .or_insert(candidate);
    }

    /// Like [`Findings::push`], but takes the candidate's fields separately.
    pub(crate) fn add(
        &mut self,
        kind: AnomalyKind,
        culprit: OperationId,
        rank: impl Into<Rank>,
        proof: P,
    ) {
        self.push(Candidate { kind, culprit, rank: rank.into(), proof });
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Candidate<P>) -> bool) {
        self.best.retain(|_, candidate| is_kept(candidate));
    }

    /// Iterates over the anomalies in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Candidate<P>> {
        self.best.values()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.best.is_empty()
    }

    pub(crate) fn count(&self) -> usize {
        self.best.len()
    }

    /// Returns the lowest-ranked anomaly.
    pub(crate) fn clearest(self) -> Option<Candidate<P>> {
        self.best.into_values().min_by_key(|found| (found.rank, found.culprit, found.kind))
    }

    /// Builds the judgement, which counts all anomalies and explains the lowest-ranked ones.
    /// `clean_verdict` and `summary` apply if there is no anomaly.
    pub(crate) fn judge(
        self,
        checker: &str,
        clean_verdict: Verdict,
        summary: String,
        mut explain: impl FnMut(&Candidate<P>) -> Anomaly,
    ) -> Judgement {
        let best = self.best.into_values().enumerate();
        let (proofs, candidates): (Vec<P>, Vec<_>) =
            best.map(|(index, found)| (found.proof, found.with_proof(index))).unzip();
        judge(checker, clean_verdict, summary, candidates, &mut |found| {
            explain(&found.with_proof(proofs[found.proof]))
        })
    }
}

/// Counts all candidates, and explains the simplest ones. If there are none, `clean_verdict` and
/// `summary` apply.
///
/// This is the body of [`Findings::judge`], with indices in place of proofs so that it is compiled
/// only once.
fn judge(
    checker: &str,
    clean_verdict: Verdict,
    summary: String,
    mut candidates: Vec<Candidate<usize>>,
    explain: &mut dyn FnMut(&Candidate<usize>) -> Anomaly,
) -> Judgement {
    let mut judgement = Judgement::unknown(checker, summary);
    // With the candidates in this order, `count` only has to append to its sorted lists.
    candidates.sort_unstable_by_key(|candidate| candidate.culprit);
    for candidate in &candidates {
        judgement.count(candidate.kind, candidate.culprit);
    }

    // We only list a limited number: the lowest-ranked candidates, and at least one of each kind.
    candidates.sort_by_key(listing_order);
    truncate_keeping_each_kind(&mut candidates, |candidate| candidate.kind);
    let mut anomalies: Vec<Anomaly> = candidates.iter().map(explain).collect();

    // Sort again by the real size: the rank only estimated how many compare-and-sets (`swaps`) a proof
    // needs. The sort is stable, so the rank still breaks ties.
    anomalies.sort_by_key(|anomaly| anomaly.operations.len() + anomaly.swaps.len());
    // Drop further anomalies once the listed proofs have too many compare-and-sets in total.
    limit_swaps(&mut anomalies);

    if anomalies.is_empty() {
        judgement.verdict = clean_verdict;
    } else {
        judgement.verdict = Verdict::Fail;
        judgement.summary = summarize(&judgement.found);
    }
    judgement.anomalies = anomalies;
    judgement
}

/// Returns a candidate's sort key. Including the culprit and kind makes the order independent of
/// hashing.
fn listing_order(candidate: &Candidate<usize>) -> (Rank, OperationId, AnomalyKind) {
    // List lost writes in invocation order: all their proofs end with the same final read, and the
    // reader wants to see where the loss began.
    let rank = match candidate.kind {
        AnomalyKind::LostWrite => Rank::operations(candidate.rank.operations),
        _ => candidate.rank,
    };
    (rank, candidate.culprit, candidate.kind)
}

/// Keeps the first anomaly of each kind, and further anomalies until the swaps exceed
/// [`SWAPS_MAX`].
fn limit_swaps(anomalies: &mut Vec<Anomaly>) {
    let mut swaps = 0;
    let mut kinds = BTreeSet::new();
    anomalies.retain(|anomaly| {
        swaps += anomaly.swaps.len();
        let is_first = kinds.insert(anomaly.kind);
        is_first || swaps <= SWAPS_MAX
    });
}

/// Keeps the first anomaly of each kind, and then fills up to [`Judgement::ANOMALIES_MAX`] with the
/// rest, in order.
fn truncate_keeping_each_kind<T>(found: &mut Vec<T>, kind: impl Fn(&T) -> AnomalyKind) {
    let mut kinds: BTreeSet<AnomalyKind> = found.iter().map(&kind).collect();
    let mut room = Judgement::ANOMALIES_MAX - kinds.len();
    found.retain(|anomaly| {
        let is_first = kinds.remove(&kind(anomaly));
        let is_listed = is_first || room > 0;
        room -= usize::from(is_listed && !is_first);
        is_listed
    });
}

/// Formats counts as "2 stale-read, 1 phantom".
pub(crate) fn summarize(found: &BTreeMap<AnomalyKind, u64>) -> String {
    let parts: Vec<String> = found.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    parts.join(", ")
}

/// Adds anomalies that are already explained, such as anomalies from the general search.
pub(crate) fn with_anomalies(mut judgement: Judgement, anomalies: Vec<Anomaly>) -> Judgement {
    if anomalies.is_empty() {
        return judgement;
    }
    for anomaly in anomalies {
        judgement.count(anomaly.kind, anomaly.culprit);
        judgement.anomalies.push(anomaly);
    }
    truncate_keeping_each_kind(&mut judgement.anomalies, |anomaly| anomaly.kind);
    judgement.verdict = Verdict::Fail;
    judgement.summary = summarize(&judgement.found);
    judgement
}

/// Translates an anomaly in a derived history back to the original: operation `n` becomes
/// `original[n]`.
pub(crate) fn restore_anomaly_ids(anomaly: &mut Anomaly, original: &[OperationId]) {
    let ids = anomaly.operations.iter_mut().chain(&mut anomaly.swaps).chain([&mut anomaly.culprit]);
    ids.for_each(|id| *id = original[id.0 as usize]);
    anomaly.operations.sort_unstable();
}

/// Applies [`restore_anomaly_ids`] to a whole judgement.
pub(crate) fn restore_ids(mut judgement: Judgement, original: &[OperationId]) -> Judgement {
    for culprits in judgement.culprits.values_mut() {
        culprits.iter_mut().for_each(|id| *id = original[id.0 as usize]);
        culprits.sort_unstable();
    }
    judgement.anomalies.iter_mut().for_each(|anomaly| restore_anomaly_ids(anomaly, original));
    judgement
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_anomaly_of_each_kind_is_listed_however_many_others_there_are() {
        let mut findings = Findings::new();
        let mut push = |kind, culprit, operations| {
            findings.add(kind, OperationId(culprit), (operations, 1), ())
        };
        for culprit in 0..500 {
            push(AnomalyKind::LostWrite, culprit, 2);
        }
        push(AnomalyKind::StaleRead, 500, 6);
        push(AnomalyKind::StaleRead, 501, 5);
        let judgement = findings.judge("", Verdict::Pass, String::new(), |candidate| {
            candidate.anomaly(
                &Key::new("s"),
                (1..candidate.rank.operations).map(|id| OperationId(1000 + id as u32)),
                Vec::new(),
            )
        });
        assert_eq!(judgement.anomalies.len(), Judgement::ANOMALIES_MAX);
        assert_eq!(judgement.anomalies[0].culprit, OperationId(0));
        let stale =
            judgement.anomalies.iter().filter(|anomaly| anomaly.kind == AnomalyKind::StaleRead);
        assert_eq!(stale.map(|anomaly| anomaly.culprit).collect::<Vec<_>>(), [OperationId(501)]);
    }
}
