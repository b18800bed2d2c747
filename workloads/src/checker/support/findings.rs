//! Collects anomalies while a checker works: at most one per kind and culprit, the clearest first.
//!
//! A broken store gives an anomaly for every operation, and each has a proof that may hold a long
//! chain. So a checker hands in small candidates, and only those that are listed are told in full.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use crate::history::OperationId;
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

/// How many swaps all listed anomalies of a judgement may have together, but for those of the first of
/// each kind. A chain over a whole run belongs to each of its anomalies, and a report is no place for a
/// hundred copies of it.
const SWAPS_MAX: usize = 10_000;

/// What is small enough to be kept for every anomaly.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<P> {
    pub(crate) kind: AnomalyKind,
    pub(crate) culprit: OperationId,
    pub(crate) rank: Rank,
    /// What the checker needs to tell it in full.
    pub(crate) proof: P,
}

impl<P> Candidate<P> {
    /// The same with another proof.
    fn with<Q>(&self, proof: Q) -> Candidate<Q> {
        let Candidate { kind, culprit, rank, .. } = *self;
        Candidate { kind, culprit, rank, proof }
    }
}

/// How clear an anomaly is; the smallest is the clearest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// How many operations the proof has, swaps included, about.
    pub(crate) operations: u64,
    /// How many events the proof spans.
    pub(crate) span: u64,
}

/// All anomalies of one checker, as far as it has come.
#[derive(Clone, Debug)]
pub(crate) struct Findings<P> {
    best: FxHashMap<(AnomalyKind, OperationId), Candidate<P>>,
}

impl<P: Copy> Findings<P> {
    pub(crate) fn new() -> Self {
        Findings { best: FxHashMap::default() }
    }

    /// Takes an anomaly in; of two with the same kind and culprit the clearer one stays.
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

    /// Keeps only some anomalies.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Candidate<P>) -> bool) {
        self.best.retain(|_, candidate| is_kept(candidate));
    }

    /// All anomalies, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Candidate<P>> {
        self.best.values()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.best.is_empty()
    }

    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        self.best.len()
    }

    /// The clearest of all, for whoever tells no more than one.
    pub(crate) fn clearest(self) -> Option<Candidate<P>> {
        self.best.into_values().min_by_key(|it| (it.rank, it.culprit, it.kind))
    }

    /// The judgement: counts of all, and the clearest told in full. `summary` is used when there
    /// is no anomaly.
    pub(crate) fn judge(
        self,
        checker: &str,
        verdict_without: Verdict,
        summary: String,
        mut tell: impl FnMut(&Candidate<P>) -> Anomaly,
    ) -> Judgement {
        let best = self.best.into_values().enumerate();
        let (proofs, candidates): (Vec<P>, Vec<_>) =
            best.map(|(place, it)| (it.proof, it.with(place))).unzip();
        judge(checker, verdict_without, summary, candidates, &mut |it| {
            tell(&it.with(proofs[it.proof]))
        })
    }
}

/// [`Findings::judge`] with the places of the proofs: not generic, so that it is compiled once and not for
/// every checker.
fn judge(
    checker: &str,
    verdict_without: Verdict,
    summary: String,
    mut candidates: Vec<Candidate<usize>>,
    tell: &mut dyn FnMut(&Candidate<usize>) -> Anomaly,
) -> Judgement {
    let mut judgement = Judgement::unknown(checker, summary);
    candidates.sort_unstable_by_key(|candidate| candidate.culprit);
    for candidate in &candidates {
        judgement.count(candidate.kind, candidate.culprit);
    }
    // The culprit and the kind make the order total, whatever the order of the hash map. Of
    // lost writes the first comes first: every proof ends with the same read at the end, and
    // the explanation of a loss begins where the losing began.
    let span = |candidate: &Candidate<usize>| match candidate.kind {
        AnomalyKind::LostWrite => 0,
        _ => candidate.rank.span,
    };
    candidates.sort_by_key(|candidate| {
        (candidate.rank.operations, span(candidate), candidate.culprit, candidate.kind)
    });
    list(&mut candidates, |candidate| candidate.kind);
    let mut anomalies: Vec<Anomaly> = candidates.iter().map(tell).collect();
    let size = |anomaly: &Anomaly| anomaly.operations.len() + anomaly.swaps.len();
    // The rank knows nothing of swaps; the sort is stable, so it decides among equals.
    anomalies.sort_by_key(size);
    let (mut swaps, mut kinds) = (0, BTreeSet::new());
    anomalies.retain(|anomaly| {
        swaps += anomaly.swaps.len();
        kinds.insert(anomaly.kind) || swaps <= SWAPS_MAX
    });
    judgement.verdict = verdict_without;
    if !anomalies.is_empty() {
        judgement.verdict = Verdict::Fail;
        judgement.summary = counted(&judgement.found);
    }
    judgement.anomalies = anomalies;
    judgement
}

/// Keeps as many as a judgement lists: the first of each kind, and of the others the first.
fn list<T>(found: &mut Vec<T>, kind: impl Fn(&T) -> AnomalyKind) {
    let mut kinds: BTreeSet<AnomalyKind> = found.iter().map(&kind).collect();
    let mut room = Judgement::ANOMALIES_MAX - kinds.len();
    found.retain(|one| {
        let is_first = kinds.remove(&kind(one));
        let is_listed = is_first || room > 0;
        room -= usize::from(is_listed && !is_first);
        is_listed
    });
}

/// "2 stale-read, 1 phantom".
pub(crate) fn counted(found: &BTreeMap<AnomalyKind, u64>) -> String {
    let parts: Vec<String> = found.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    parts.join(", ")
}

/// Adds what the search found to what was found without.
pub(crate) fn with_searched(mut judgement: Judgement, searched: Vec<Anomaly>) -> Judgement {
    if searched.is_empty() {
        return judgement;
    }
    for anomaly in searched {
        judgement.count(anomaly.kind, anomaly.culprit);
        judgement.anomalies.push(anomaly);
    }
    list(&mut judgement.anomalies, |anomaly| anomaly.kind);
    judgement.verdict = Verdict::Fail;
    judgement.summary = counted(&judgement.found);
    judgement
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::Key;

    #[test]
    fn of_every_kind_the_clearest_is_listed_however_many_are_found_of_another() {
        let mut findings = Findings::new();
        let mut push = |kind, culprit, operations| {
            let rank = Rank { operations, span: 1 };
            findings.push(Candidate { kind, culprit: OperationId(culprit), rank, proof: () });
        };
        for culprit in 0..500 {
            push(AnomalyKind::LostWrite, culprit, 2);
        }
        push(AnomalyKind::StaleRead, 500, 6);
        push(AnomalyKind::StaleRead, 501, 5);
        let judgement = findings.judge("", Verdict::Pass, String::new(), |candidate| Anomaly {
            kind: candidate.kind,
            key: Key::new("s"),
            culprit: candidate.culprit,
            operations: vec![candidate.culprit; candidate.rank.operations as usize],
            swaps: Vec::new(),
            explanation: Vec::new(),
        });
        assert_eq!(judgement.anomalies.len(), Judgement::ANOMALIES_MAX);
        assert_eq!(judgement.anomalies[0].culprit, OperationId(0));
        let stale = judgement.anomalies.iter().filter(|it| it.kind == AnomalyKind::StaleRead);
        assert_eq!(stale.map(|it| it.culprit).collect::<Vec<_>>(), [OperationId(501)]);
    }
}
