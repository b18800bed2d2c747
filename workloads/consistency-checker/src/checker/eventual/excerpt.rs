//! Extracts the history that proves a violation of `eventual` or `regular`, for the second checker.
//!
//! It has the anomaly's operations, and a write for each value that they returned. Without those
//! writes, the second checker would confirm any anomaly as a phantom.

use std::collections::BTreeMap;

use super::collections::elements;
use super::{is_rejected, observed, written};
use crate::checker::support::elements::multiset_difference;
use crate::history::{History, Operation, OperationId, Operations};
use crate::operation::{Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind};

/// Returns the excerpt of `history` that shows `anomaly`.
pub(crate) fn of(history: &History, anomaly: &Anomaly) -> History {
    let proof: Vec<&Operation> =
        anomaly.operations.iter().map(|id| history.operation(*id)).collect();
    let culprit = history.operation(anomaly.culprit);
    let is_same_object = |write: &&Operation| {
        let is_element = |read: &&Operation| matches!(&read.op, Op::List { prefix, .. } if write.op.key().as_str().starts_with(prefix.as_str()));
        write.op.key() == culprit.op.key() || proof.iter().any(is_element)
    };
    let mut writers: BTreeMap<Value, &Operation> = BTreeMap::new();
    for write in
        history.operations.iter().filter(is_same_object).filter(|write| !is_rejected(write))
    {
        if let Some(value) = written(write).flatten() {
            writers.entry(value).or_insert(write);
        }
    }
    let lists: Vec<&[Value]> = proof.iter().filter_map(|read| elements(read)).collect();
    let mut values = match (anomaly.kind, &lists[..]) {
        (AnomalyKind::Divergence, [one, other]) => difference(one, other),
        (AnomalyKind::Phantom, [list]) => {
            let is_sent = |element: &Value| {
                let mut adds = history.operations.iter().filter(is_same_object);
                writers.contains_key(element)
                    || adds.any(|add| written(add) == Some(Some(*element)))
            };
            list.iter().copied().find(|element| !is_sent(element)).into_iter().collect()
        }
        _ => proof.iter().filter_map(|read| observed(read)?).collect(),
    };
    let mut operations: BTreeMap<OperationId, Operation> =
        proof.iter().map(|operation| (operation.id, (*operation).clone())).collect();
    let has_writer = |value: &Value| {
        proof.iter().any(|write| !is_rejected(write) && written(write) == Some(Some(*value)))
    };
    for writer in
        values.iter().filter(|value| !has_writer(value)).filter_map(|value| writers.get(value))
    {
        operations.entry(writer.id).or_insert_with(|| unconditional(writer));
    }
    values.extend(proof.iter().filter_map(|add| written(add)?));
    let operations = operations.into_values().zip(0..).map(|(mut operation, id)| {
        if let Outcome::Ok(Reply::Listed(elements)) = &mut operation.outcome {
            elements.retain(|element| values.contains(element));
        }
        Operation { id: OperationId(id), ..operation }
    });
    let operations = Operations::in_order(operations.collect());
    History { header: history.header.clone(), operations, complete: true }
}

/// Returns an element that one list has more often, or else the first two that differ in order.
fn difference(one: &[Value], other: &[Value]) -> Vec<Value> {
    let lacking =
        multiset_difference(one, other).into_iter().chain(multiset_difference(other, one)).next();
    let reordered = || {
        one.iter()
            .zip(other)
            .find(|(one, other)| one != other)
            .map(|(one, other)| vec![*one, *other])
    };
    lacking.map(|element| vec![element]).or_else(reordered).unwrap_or_default()
}

/// Turns a compare-and-set into a write, so that its expected value needs no write of its own.
fn unconditional(write: &Operation) -> Operation {
    let mut write = write.clone();
    if let Op::CompareAndSet { key, value, .. } = write.op {
        write.op = Op::Write { key, value };
        if let Outcome::Ok(reply) = &mut write.outcome {
            *reply = Reply::Written;
        }
    }
    write
}
