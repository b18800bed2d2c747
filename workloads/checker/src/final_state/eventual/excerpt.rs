//! Extracts a small history that proves an `eventual` or `regular` violation, for the second
//! checker to confirm.
//!
//! The excerpt has the anomaly's operations, plus a write for each value that they returned. For
//! example, if one node ends with `x=1` and another with `x=2`, we include both reads and both
//! writes. Without the writes, the second checker would confirm any anomaly as a phantom.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{Key, Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation, OperationId, Operations};

use super::collections::elements;
use super::possible::possible_writes;
use super::{expected, is_rejected, observed, written};
use crate::final_state::unanswered::UnansweredUpdates;
use crate::support::elements::multiset_difference;
use crate::support::time::{begin, end};

/// Returns a small history in which the second checker can confirm `anomaly`: the operations in its
/// proof, and a write for each value that it depends on. Without those writes, any read would look
/// like a phantom.
pub(crate) fn extract(history: &History, anomaly: &Anomaly) -> History {
    let proof: Vec<&Operation> =
        anomaly.operations.iter().map(|id| history.operation(*id)).collect();
    let culprit = history.operation(anomaly.culprit);
    let key = culprit.op.key();
    let related: Vec<&Operation> = history
        .operations
        .iter()
        .filter(|operation| is_on_same_object(operation, key, &proof))
        .collect();

    let mut values = values_to_explain(history, anomaly.kind, &proof, &related);
    let mut operations = with_writes_of(&values, &proof, &related);
    if anomaly.kind == AnomalyKind::Phantom {
        let candidates = candidate_writes(culprit, &related);
        operations.extend(candidates.into_iter().map(|write| (write.id, write.clone())));
    }

    // Trim each list read down to these values and the values that the proof writes (`written`
    // gives none for a read or a delete). Other elements have no write in the excerpt.
    values.extend(proof.iter().filter_map(|add| written(add)?));
    let mut excerpt = Vec::new();
    for (mut operation, id) in operations.into_values().zip(0..) {
        if let Outcome::Ok(Reply::Listed(elements)) = &mut operation.outcome {
            elements.retain(|element| values.contains(element));
        }
        excerpt.push(Operation { id: OperationId(id), ..operation });
    }

    let operations = Operations::in_order(excerpt);
    History { header: history.header.clone(), operations, complete: true }
}

/// Returns the operations in `proof`, by ID. For each of `values` that they do not write, also adds
/// its first write from `related`, if there is one.
fn with_writes_of(
    values: &[Value],
    proof: &[&Operation],
    related: &[&Operation],
) -> BTreeMap<OperationId, Operation> {
    let writers = first_writers(related);
    let written_by_proof: BTreeSet<Value> = proof
        .iter()
        .filter(|write| !is_rejected(write))
        .filter_map(|write| written(write)?)
        .collect();

    let mut operations: BTreeMap<OperationId, Operation> =
        proof.iter().map(|operation| (operation.id, (*operation).clone())).collect();
    for value in values.iter().filter(|value| !written_by_proof.contains(value)) {
        if let Some(writer) = writers.get(value) {
            operations.entry(writer.id).or_insert_with(|| unconditional(writer));
        }
    }
    operations
}

/// Returns the writes that were sent early enough to explain what `read` returned from a register.
/// These are the writes of that value and, recursively, of the values that those writes expect. The
/// second checker decides whether any of them really explains the read.
fn candidate_writes<'h>(read: &Operation, related: &[&'h Operation]) -> Vec<&'h Operation> {
    let mut by_value: BTreeMap<Value, Vec<&Operation>> = BTreeMap::new();
    for &write in related.iter().filter(|write| !is_rejected(write) && begin(write) < end(read)) {
        if let Some(value) = written(write).flatten() {
            by_value.entry(value).or_default().push(write);
        }
    }

    let mut candidates = Vec::new();
    let mut needed: Vec<_> = observed(read).flatten().into_iter().collect();
    while let Some(value) = needed.pop() {
        for write in by_value.remove(&value).unwrap_or_default() {
            needed.extend(expected(write));
            candidates.push(write);
        }
    }
    candidates
}

/// Returns whether an operation is on `key`, or on an element in a set that `proof` reads.
fn is_on_same_object(operation: &Operation, key: &Key, proof: &[&Operation]) -> bool {
    let own_key = operation.op.key();
    let reads_its_set = |read: &&Operation| match &read.op {
        Op::List { prefix, .. } => own_key.as_str().starts_with(prefix.as_str()),
        _ => false,
    };
    own_key == key || proof.iter().any(reads_its_set)
}

/// Maps each value to the write that could have produced it first.
fn first_writers<'h>(operations: &[&'h Operation]) -> BTreeMap<Value, &'h Operation> {
    let mut writers = BTreeMap::new();
    for possible in possible_writes(operations) {
        if let Some(value) = possible.value {
            writers.entry(value).or_insert(possible.write);
        }
    }
    writers
}

/// Returns the values that an anomaly depends on, among those that its `proof` returned or
/// expected. `related` holds all operations on the anomaly's object.
fn values_to_explain(
    history: &History,
    kind: AnomalyKind,
    proof: &[&Operation],
    related: &[&Operation],
) -> Vec<Value> {
    let lists: Vec<&[Value]> = proof.iter().filter_map(|read| elements(read)).collect();
    match (kind, &lists[..]) {
        (AnomalyKind::Divergence, [_, _]) => {
            // An element that may have been added between the two reads would prove nothing.
            let unanswered = UnansweredUpdates::new(history);
            let first = unanswered.comparable_elements(proof[0], proof[1]);
            let second = unanswered.comparable_elements(proof[1], proof[0]);
            difference(&first, &second)
        }
        (AnomalyKind::Phantom, [list]) => {
            let sent: BTreeSet<Value> = related.iter().filter_map(|add| written(add)?).collect();
            let phantom = list.iter().copied().find(|element| !sent.contains(element));
            phantom.into_iter().collect()
        }
        // For a phantom in a register, we include all its `candidate_writes` instead.
        (AnomalyKind::Phantom, _) => Vec::new(),
        _ => proof.iter().filter_map(|operation| value_needed(operation)).collect(),
    }
}

/// Returns the value that an operation returned. For a compare-and-set with no response, returns
/// the value that it expected.
fn value_needed(operation: &Operation) -> Option<Value> {
    observed(operation).unwrap_or_else(|| expected(operation))
}

/// Returns an element that occurs more often in one list, or else the first pair of elements whose
/// order differs.
fn difference(first: &[Value], second: &[Value]) -> Vec<Value> {
    let only_in_first = multiset_difference(first, second);
    let only_in_second = multiset_difference(second, first);
    if let Some(element) = only_in_first.first().or(only_in_second.first()) {
        return vec![*element];
    }

    match first.iter().zip(second).find(|(left, right)| left != right) {
        Some((left, right)) => vec![*left, *right],
        None => Vec::new(),
    }
}

/// Turns a compare-and-set into a write, so that its expected value needs no write of its own.
pub(crate) fn unconditional(write: &Operation) -> Operation {
    let mut write = write.clone();
    if let Op::CompareAndSet { key, value, .. } = write.op {
        write.op = Op::Write { key, value };
        if let Outcome::Ok(reply) = &mut write.outcome {
            *reply = Reply::Written;
        }
    }
    write
}
