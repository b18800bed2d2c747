//! Chooses a run's main anomaly. This is the anomaly that reports draw, the second checker
//! confirms, and `replay` and `shrink` look for.
//!
//! We prefer the expected kind, and then the most informative kind. For example, if a run has both
//! a lost write and a non-linearizable history, we choose the lost write.

use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};

/// A run's main anomaly, and the judgement that contains it.
#[derive(Clone, Copy, Debug)]
pub struct MainAnomaly<'a> {
    /// The judgement from the checker that found the anomaly.
    pub judgement: &'a Judgement,
    /// The first anomaly of its kind.
    pub anomaly: &'a Anomaly,
}

/// Returns the main anomaly, or `None` if the checkers found none.
pub fn main_anomaly(
    judgements: &[Judgement],
    expected: Option<AnomalyKind>,
) -> Option<MainAnomaly<'_>> {
    all_anomalies(judgements).min_by_key(|MainAnomaly { anomaly, judgement }| {
        (
            Some(anomaly.kind) != expected,
            is_part_of_resurrection(anomaly, judgement),
            rank(anomaly.kind),
        )
    })
}

/// Returns whether this is a lost write to a register whose deleted value came back. In that case
/// the old value also replaces all writes before the delete, so the loss is just a side effect.
pub(crate) fn is_part_of_resurrection(anomaly: &Anomaly, judgement: &Judgement) -> bool {
    let is_set = anomaly.key.as_str().ends_with('/');
    anomaly.kind == AnomalyKind::LostWrite
        && !is_set
        && judgement
            .anomalies
            .iter()
            .any(|other| other.kind == AnomalyKind::Resurrected && other.key == anomaly.key)
}

/// Ranks anomalies from most to least informative. The lowest-ranked kinds are side effects of many
/// different flaws.
pub fn rank(kind: AnomalyKind) -> u8 {
    match kind {
        AnomalyKind::LostWrite => 0,
        // The cycles that a torn batch causes say the same in Adya's terms.
        AnomalyKind::TornBatch => 1,
        AnomalyKind::SpuriousMismatch | AnomalyKind::OutOfOrder | AnomalyKind::NonLinearizable => 3,
        _ => 2,
    }
}

/// Returns each listed anomaly with its judgement, in checker order.
fn all_anomalies(judgements: &[Judgement]) -> impl Iterator<Item = MainAnomaly<'_>> {
    judgements.iter().flat_map(|judgement| {
        judgement.anomalies.iter().map(move |anomaly| MainAnomaly { judgement, anomaly })
    })
}

/// Returns all listed anomalies, starting with the main anomaly's kind.
pub fn listed(judgements: &[Judgement], expected: Option<AnomalyKind>) -> Vec<&Anomaly> {
    let mut listed: Vec<&Anomaly> =
        judgements.iter().flat_map(|judgement| &judgement.anomalies).collect();
    if let Some(shown) = main_anomaly(judgements, expected) {
        listed.sort_by_key(|anomaly| anomaly.kind != shown.anomaly.kind);
    }
    listed
}

#[cfg(test)]
mod tests {
    use splitbrain_history::OperationId;
    use splitbrain_history::verdict::Verdict;
    use splitbrain_record::testing::{judgement, lost_write};

    use super::*;

    #[test]
    fn a_torn_batch_comes_before_the_cycle_that_it_causes() {
        let found = |checker, kind| {
            judgement(checker, Verdict::Fail, "", &[Anomaly { kind, ..lost_write(1, "x") }])
        };
        let judgements = [
            found("transactions", AnomalyKind::GSingleRealTime),
            found("atomicity", AnomalyKind::TornBatch),
        ];

        assert_eq!(main_anomaly(&judgements, None).unwrap().anomaly.kind, AnomalyKind::TornBatch);
    }

    #[test]
    fn the_expected_kind_comes_first_and_then_a_lost_write() {
        let stale = Anomaly { kind: AnomalyKind::StaleRead, ..lost_write(1, "x") };
        let fork = Anomaly { kind: AnomalyKind::FlipFlop, ..lost_write(2, "x") };
        let judgements = [
            judgement("linearizable", Verdict::Fail, "", &[fork, stale]),
            judgement("lost-write", Verdict::Fail, "", &[lost_write(3, "x")]),
        ];
        let culprit = |judgements: &[Judgement], expected| {
            main_anomaly(judgements, expected).map(|shown| shown.anomaly.culprit)
        };
        assert_eq!(culprit(&judgements, Some(AnomalyKind::StaleRead)), Some(OperationId(1)));
        assert_eq!(culprit(&judgements, Some(AnomalyKind::Phantom)), Some(OperationId(3)));
        assert_eq!(culprit(&judgements, None), Some(OperationId(3)));
        assert_eq!(culprit(&judgements[..1], None), Some(OperationId(2)));
        assert_eq!(culprit(&[], None), None);
        assert_eq!(listed(&judgements, None)[0].culprit, OperationId(3));
    }
}
