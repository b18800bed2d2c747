//! The usual consequences of a failure: what else we observe when the same flaw strikes.
//!
//! For example, a store that loses a write also serves reads without it, and a node that doesn't come
//! back doesn't catch up either. Nothing implies a crash, a phantom, a future read, a malformed response
//! or reading a failed write.

use splitbrain_history::verdict::AnomalyKind::{self, *};
use splitbrain_record::{CheckName, Finding, Metric, Outage, Symptom};

/// The gates that a node breaks when it is down. Each usually brings the later ones with it.
const STALLS: [CheckName; 5] = [
    CheckName::NoCrash,
    CheckName::CameBack,
    CheckName::Serving,
    CheckName::Settled,
    CheckName::Progress,
];

/// Anomalies that show a client read old state, across all workloads.
const OLD_STATE: &[AnomalyKind] = &[
    StaleRead,
    FlipFlop,
    ChainOrder,
    SpuriousMismatch,
    NonLinearizable,
    Resurrected,
    ReadYourWrites,
    MonotonicReads,
    MonotonicWrites,
    G0Process,
    G0RealTime,
    G1cProcess,
    G1cRealTime,
    GSingleProcess,
    GSingleRealTime,
    GNonadjacentProcess,
    GNonadjacentRealTime,
    G2Process,
    G2RealTime,
];

/// Anomalies that show the store dropped or forked part of its log, and continued from an older
/// state.
const FORKED_LOG: &[AnomalyKind] =
    &[LostWrite, Divergence, LostUpdate, IncompatibleOrder, InconsistentOffsets];

/// Anomalies that show a position in a stream or sequence was used twice, or skipped.
const WRONG_POSITION: &[AnomalyKind] = &[Duplicate, OutOfOrder, PollSkip, NonmonotonicPoll];

/// Anomalies that show two clients held a lock at once.
const BROKEN_LOCK: &[AnomalyKind] =
    &[TwoHolders, LockLost, TokenOrder, StaleToken, SpuriousMismatch];

/// The isolation anomalies. A store that allows one of them usually allows all later ones (Adya, 1999).
const ISOLATION: &[AnomalyKind] =
    &[G0, G1a, G1b, G1c, WrongTotal, TornBatch, GSingle, Internal, GNonadjacent, G2, Overdraft];

/// Returns whether one finding explains another in the same run.
pub(crate) fn explains(cause: &Finding, effect: &Finding) -> bool {
    let Some(kind) = cause.symptom.anomaly() else { return takes_down(cause, effect) };

    if effect.is_lost_delete {
        return kind == LostWrite;
    }

    // A loss is a failure of its own, or a divergence would hide a store that never syncs. So is the
    // same anomaly after other faults.
    effect.symptom != Symptom::Anomaly(LostWrite)
        && effect.symptom != cause.symptom
        && follows(kind, &effect.symptom)
}

/// Returns whether a canary for `kind` may also show `symptom`. A canary's flaw is there on purpose, so
/// it may do more damage than we would put down to a known bug.
pub(crate) fn follows_from_canary(kind: AnomalyKind, symptom: &Symptom) -> bool {
    match symptom {
        // A check script looks at the same data as the checkers.
        Symptom::Check(CheckName::User(_)) => true,
        Symptom::Check(CheckName::Serving | CheckName::Settled | CheckName::Progress) => {
            forks_the_log(kind)
        }
        _ => follows(kind, symptom),
    }
}

fn follows(kind: AnomalyKind, symptom: &Symptom) -> bool {
    match symptom {
        Symptom::Anomaly(other) => implied_by(kind).contains(other),
        Symptom::Check(CheckName::Invariant(_) | CheckName::Gate(Metric::Convergence)) => {
            forks_the_log(kind)
        }
        _ => false,
    }
}

/// Returns whether a crash or a stall explains another stall. It only does within its own outage: one
/// locked key doesn't explain a dead store, and one dead node doesn't explain another.
fn takes_down(cause: &Finding, effect: &Finding) -> bool {
    let ranks = stall_rank(&cause.symptom).zip(stall_rank(&effect.symptom));
    let (Some((earlier, later)), Some(outage)) = (ranks, cause.outage) else { return false };

    match (&effect.symptom, outage) {
        // A store that serves other keys is not down.
        _ if !effect.keys.is_empty() => false,
        // With one node down, a fault on another leaves no majority.
        (Symptom::Check(CheckName::Progress), _) => true,
        (Symptom::Check(CheckName::Serving), Outage::Cluster) => earlier <= later,
        (_, Outage::Cluster) => earlier < later,
        (_, Outage::Nodes) => {
            earlier < later && !effect.nodes.is_empty() && effect.nodes.is_subset(&cause.nodes)
        }
        (_, Outage::Temporary) => false,
    }
}

/// Returns a symptom's position in [`STALLS`].
pub(super) fn stall_rank(symptom: &Symptom) -> Option<usize> {
    STALLS.iter().position(|gate| matches!(symptom, Symptom::Check(name) if name == gate))
}

/// Returns the other anomalies that the flaw behind `kind` usually causes.
fn implied_by(kind: AnomalyKind) -> Vec<AnomalyKind> {
    if forks_the_log(kind) {
        return [FORKED_LOG, OLD_STATE, WRONG_POSITION, BROKEN_LOCK, isolation_from(WrongTotal)]
            .concat();
    }
    if ISOLATION.contains(&kind) {
        return [isolation_from(kind), OLD_STATE].concat();
    }

    let mut families = [OLD_STATE, WRONG_POSITION, BROKEN_LOCK].into_iter();
    families.find(|family| family.contains(&kind)).unwrap_or_default().to_vec()
}

/// Returns whether this anomaly means that nodes have different logs, which can stop replication for good.
pub(super) fn forks_the_log(kind: AnomalyKind) -> bool {
    FORKED_LOG.contains(&kind)
}

fn isolation_from(worst: AnomalyKind) -> &'static [AnomalyKind] {
    &ISOLATION[ISOLATION.iter().take_while(|kind| **kind != worst).count()..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loss_explains_a_delete_that_is_gone_for_good() {
        let finding = |kind| Finding::new(Symptom::Anomaly(kind), "");
        let lost_delete = Finding { is_lost_delete: true, ..finding(Resurrected) };

        assert!(explains(&finding(StaleRead), &finding(Resurrected)));
        assert!(!explains(&finding(StaleRead), &lost_delete));
        assert!(explains(&finding(LostWrite), &lost_delete));
    }
}
