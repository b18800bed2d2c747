//! Extracts the proof of an anomaly of siblings or of a counter without sums.
//!
//! Such a proof also rests on operations that do not exist: no write had seen this value, no more
//! adds were sent. The excerpt therefore has every operation that could refute it, selected here
//! without the help of the checker.

use std::collections::BTreeSet;

use crate::history::{History, Kind, Operation, OperationId, Operations};
use crate::operation::{Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind};

/// Returns the operations that the brute-force checker needs to confirm an anomaly of siblings or of a
/// counter without sums. Returns `None` for other histories, and for a divergence, which two reads prove.
pub(crate) fn excerpt(history: &History, anomaly: &Anomaly) -> Option<History> {
    let of_key = history.operations.iter().filter(|operation| *operation.op.key() == anomaly.key);
    let of_key: Vec<&Operation> = of_key.collect();

    let needs_final_state =
        [AnomalyKind::LostWrite, AnomalyKind::Resurrected].contains(&anomaly.kind);
    let is_in_proof = |operation: &Operation| {
        anomaly.operations.contains(&operation.id) || (needs_final_state && operation.is_final)
    };

    let mut operations: Vec<Operation> = match history.header.kind {
        _ if anomaly.kind == AnomalyKind::Divergence => return None,
        Kind::CounterWithoutSums => {
            // Every add can affect the total, so only reads are omitted.
            let is_kept =
                |operation: &&Operation| !operation.op.is_read() || is_in_proof(operation);
            of_key.into_iter().filter(is_kept).cloned().collect()
        }
        Kind::Siblings => select_siblings(&of_key, anomaly, is_in_proof),
        _ => return None,
    };

    for (operation, id) in operations.iter_mut().zip(0..) {
        operation.id = OperationId(id);
    }
    let operations = Operations::in_order(operations);
    Some(History { header: history.header.clone(), operations, complete: true })
}

/// Returns the operations of the proof, and for a lost write all writes that had seen it, directly or not.
/// The values that each of them saw are reduced to those of the returned writes, and, in the proof of a
/// phantom, those that no client wrote.
fn select_siblings(
    of_key: &[&Operation],
    anomaly: &Anomaly,
    is_in_proof: impl Fn(&Operation) -> bool,
) -> Vec<Operation> {
    let mut operations: Vec<Operation> = Vec::new();
    // The values of the selected writes, and of all writes.
    let mut kept = BTreeSet::new();
    let mut written = BTreeSet::new();

    for operation in of_key.iter().copied() {
        let mut is_needed = is_in_proof(operation);
        if let Op::WriteSiblings { value, seen, .. } = &operation.op {
            is_needed |= anomaly.kind == AnomalyKind::LostWrite && !seen.values.is_disjoint(&kept);
            written.insert(*value);
            if is_needed {
                kept.insert(*value);
            }
        }
        if is_needed {
            operations.push(operation.clone());
        }
    }

    let is_kept = |value: &Value| {
        kept.contains(value) || (anomaly.kind == AnomalyKind::Phantom && !written.contains(value))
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
