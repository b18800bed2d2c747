//! The usual consequences of each anomaly: what else the checkers report when they see the same
//! flaw.
//!
//! For example, a canary that expects `lost-write` may also show stale reads and diverging
//! replicas, and shouldn't fail because of them. No anomaly implies a phantom, a future read, a
//! malformed response or reading a failed write.

use splitbrain_history::verdict::AnomalyKind::{self, *};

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
    &[G0, G1a, G1b, G1c, WrongTotal, GSingle, Internal, GNonadjacent, G2, Overdraft];

/// Returns the other anomalies that a canary for `kind` may show.
pub(crate) fn implied_by(kind: AnomalyKind) -> Vec<AnomalyKind> {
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
pub(crate) fn forks_the_log(kind: AnomalyKind) -> bool {
    FORKED_LOG.contains(&kind)
}

fn isolation_from(worst: AnomalyKind) -> &'static [AnomalyKind] {
    &ISOLATION[ISOLATION.iter().take_while(|kind| **kind != worst).count()..]
}
