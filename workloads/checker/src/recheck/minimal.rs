//! Shrinks a counterexample until it is small enough for [`super::brute_force`].

use std::collections::BTreeSet;

use splitbrain_history::verdict::{Anomaly, AnomalyKind, Verdict};
use splitbrain_history::{History, OperationId};

use crate::check::run;
use crate::check::table::Checker;
use crate::search::Budget;
use crate::support::excerpt::{disputed_elements, named_operations, restrict};

/// Returns the minimal history of an anomaly that `checker` found in `history`.
///
/// Begins with the operations that the anomaly names. Removes, one at a time, each without which the
/// checker still finds an anomaly of the same kind. The culprit always stays, and the anomaly's `swaps`,
/// the compare-and-sets that link two of its values, are not tried.
///
/// Sequence numbers, times, clients and nodes stay the same, so that the result can be compared with the
/// history. Operation IDs change.
///
/// # Panics
///
/// If the anomaly names operations that the history does not have.
pub fn minimal(history: &History, anomaly: &Anomaly, checker: &Checker) -> History {
    let mut ids = named_operations(anomaly);
    // `restrict` removes from reads each element that no operation of `ids` adds, except for these, which
    // are the anomaly itself: for example, an element that no client ever added.
    let disputed = disputed_elements(history, anomaly);

    // This kind comes from the general search for an order, which has minimized its counterexample already.
    // That has every enqueue that a read of a queue may contain, so those reads keep all their elements.
    if anomaly.kind == AnomalyKind::NonLinearizable {
        let are_queues_whole = true;
        return restrict(history, &ids, &disputed, are_queues_whole);
    }

    let are_queues_whole = false;
    let part = |ids: &BTreeSet<OperationId>| restrict(history, ids, &disputed, are_queues_whole);

    // If the checker does not find its own anomaly again, let the brute force judge the
    // operations that it named.
    if !shows(&part(&ids), anomaly.kind, checker) {
        return part(&ids);
    }

    for id in &anomaly.operations {
        ids.remove(id);
        // Put the operation back if it is needed. The kind of anomaly must stay the same: without its
        // write, a value would be a phantom, which proves something else.
        let must_stay = *id == anomaly.culprit || ids.is_empty();
        if must_stay || !shows(&part(&ids), anomaly.kind, checker) {
            ids.insert(*id);
        }
    }
    part(&ids)
}

/// Returns whether `checker` finds an anomaly of this kind in a history.
fn shows(history: &History, kind: AnomalyKind, checker: &Checker) -> bool {
    let judgement = run(checker, history, Budget::default());
    // The proof of a flip-flop keeps only the first alternation, which is a stale read.
    let is_same = |found: &AnomalyKind| *found == kind || kind == AnomalyKind::FlipFlop;
    judgement.verdict == Verdict::Fail && judgement.found.keys().any(is_same)
}
