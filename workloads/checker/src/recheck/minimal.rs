//! Shrinks a counterexample until it is small enough for [`super::brute_force`].
//!
//! For example, a stale read's explanation may name an extra read that makes the story easier to
//! follow. If the checker still finds a stale read without it, we drop it.

use std::collections::BTreeSet;

use splitbrain_history::verdict::{Anomaly, AnomalyKind, Verdict};
use splitbrain_history::{History, OperationId};

use crate::check::run;
use crate::check::table::Checker;
use crate::search::Budget;
use crate::support::excerpt::{disputed_elements, named_operations, restrict};

/// Returns the minimal history of an anomaly that `checker` found in `history`.
///
/// We start with the operations that the anomaly names, and try removing them one at a time. An
/// operation stays out if the checker still finds the same kind of anomaly without it. We always
/// keep the culprit and the anomaly's `swaps` (the compare-and-sets that link two of its values).
///
/// Sequence numbers, times, clients and nodes stay the same, so that the result can be compared
/// with the original history. Operation IDs change.
///
/// # Panics
///
/// Panics if the anomaly names operations that are not in the history.
pub fn minimal(history: &History, anomaly: &Anomaly, checker: &Checker) -> History {
    let mut ids = named_operations(anomaly);
    // `restrict` removes elements from reads unless an operation in `ids` adds them. It keeps the
    // disputed elements, because they are the anomaly itself: for example, an element that no
    // client ever added.
    let disputed = disputed_elements(history, anomaly);

    // This kind comes from the general search, which already minimized its counterexample. The
    // counterexample includes every enqueue that a queue read may contain, so those reads keep all
    // their elements.
    if anomaly.kind == AnomalyKind::NonLinearizable {
        let are_queues_whole = true;
        return restrict(history, &ids, &disputed, are_queues_whole);
    }

    let are_queues_whole = false;
    let part = |ids: &BTreeSet<OperationId>| restrict(history, ids, &disputed, are_queues_whole);

    // If the checker doesn't find its own anomaly again, let the brute-force checker judge the
    // operations that it named.
    if !shows(&part(&ids), anomaly.kind, checker) {
        return part(&ids);
    }

    for id in &anomaly.operations {
        ids.remove(id);
        // Put the operation back if it is needed. The anomaly kind must stay the same: without its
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
    // A flip-flop's proof only keeps the first alternation, which is a stale read.
    let is_same = |found: &AnomalyKind| *found == kind || kind == AnomalyKind::FlipFlop;
    judgement.verdict == Verdict::Fail && judgement.found.keys().any(is_same)
}
