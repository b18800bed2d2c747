//! Extracts the proof of an anomaly in siblings, or in a counter without sums.
//!
//! These proofs also depend on operations that do not exist. For example, a total of 5 is only a
//! phantom if fewer than five adds were sent, and a sibling is only lost if no write had seen it.
//! So the excerpt includes every operation that could refute the proof, and we select those without
//! the checker's help.

use std::collections::BTreeSet;

use splitbrain_history::operation::{Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Kind, Operation, OperationId, Operations};

/// Returns the operations that the brute-force checker needs to confirm an anomaly in siblings
/// (concurrent values of one key) or in a counter without sums (its adds do not return the total).
/// Returns `None` for other histories, and for a divergence, which two reads are enough to prove.
pub(crate) fn excerpt(history: &History, anomaly: &Anomaly) -> Option<History> {
    let on_key = history.operations.iter().filter(|operation| *operation.op.key() == anomaly.key);
    let on_key: Vec<&Operation> = on_key.collect();

    let needs_final_state =
        [AnomalyKind::LostWrite, AnomalyKind::Resurrected].contains(&anomaly.kind);
    let is_in_proof = |operation: &Operation| {
        anomaly.operations.contains(&operation.id) || (needs_final_state && operation.is_final())
    };

    let mut operations: Vec<Operation> = match history.header.kind {
        _ if anomaly.kind == AnomalyKind::Divergence => return None,
        Kind::CounterWithoutSums => {
            // Every add can affect the total, so only reads are omitted.
            let is_kept =
                |operation: &&Operation| !operation.op.is_read() || is_in_proof(operation);
            on_key.into_iter().filter(is_kept).cloned().collect()
        }
        Kind::Siblings => select_siblings(&on_key, anomaly, is_in_proof),
        _ => return None,
    };

    for (operation, id) in operations.iter_mut().zip(0..) {
        operation.id = OperationId(id);
    }
    let operations = Operations::in_order(operations);
    Some(History { header: history.header.clone(), operations, complete: true })
}

/// Selects the operations in `anomaly`'s proof from the operations on one key with siblings. For a
/// lost write, also selects the writes that had seen it, directly or indirectly, because any of
/// them may have legally replaced it.
///
/// We remove the omitted writes' values from what the selected operations saw. We also remove
/// values that no client wrote, unless the anomaly is a phantom, where such a value is the proof.
fn select_siblings(
    on_key: &[&Operation],
    anomaly: &Anomaly,
    is_in_proof: impl Fn(&Operation) -> bool,
) -> Vec<Operation> {
    let mut operations: Vec<Operation> = Vec::new();
    let mut selected_values = BTreeSet::new();
    let mut written_values = BTreeSet::new();

    for operation in on_key.iter().copied() {
        let mut is_needed = is_in_proof(operation);
        if let Op::WriteSiblings { value, seen, .. } = &operation.op {
            let has_seen_selected = !seen.values.is_disjoint(&selected_values);
            is_needed |= anomaly.kind == AnomalyKind::LostWrite && has_seen_selected;
            written_values.insert(*value);
            if is_needed {
                selected_values.insert(*value);
            }
        }
        if is_needed {
            operations.push(operation.clone());
        }
    }

    let keeps_phantoms = anomaly.kind == AnomalyKind::Phantom;
    let is_kept = |value: &Value| {
        selected_values.contains(value) || (keeps_phantoms && !written_values.contains(value))
    };
    for operation in &mut operations {
        if let Op::WriteSiblings { seen, .. } = &mut operation.op {
            seen.values.retain(is_kept);
        } else if let Outcome::Ok(Reply::Siblings(siblings)) = &mut operation.outcome {
            siblings.values.retain(is_kept);
        }
    }
    operations
}
