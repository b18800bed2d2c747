//! Extracts the few operations that prove an anomaly as a history of their own.
//!
//! The result is a valid history in which the same checker finds the same anomaly, and which is
//! small enough for [`super::brute_force`]. The harness saves it with the counterexample.
//!
//! Reads of sets, lists and queues are restricted to the elements whose adds are in the proof. That
//! is sound: removing an element from the adds and the reads of a legal order leaves a legal order.

use std::collections::BTreeSet;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::checker::search::Budget;
use crate::checker::support::elements::multiset_difference;
use crate::checker::{Checker, run};
use crate::history::{History, Operation, OperationId, Operations};
use crate::operation::{Condition, Key, Op, Outcome, Reply, Step, StepReply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Verdict};

/// Returns the minimal history of an anomaly that `checker` found in `history`.
///
/// Removes, one at a time, each operation other than a swap without which the checker still finds
/// an anomaly of the same kind. Sequence numbers, times, clients and nodes stay the same, so that
/// the result can be compared with the history. Operation IDs change.
///
/// # Panics
///
/// If the anomaly names operations that the history does not have.
pub fn minimal(history: &History, anomaly: &Anomaly, checker: &Checker) -> History {
    let mut ids: BTreeSet<OperationId> = anomaly.operations.iter().copied().collect();
    ids.extend(&anomaly.swaps);
    let disputed = disputed(history, anomaly);
    // The search keeps every enqueue that a read of a queue may contain, so its reads stay
    // complete.
    let is_whole = anomaly.kind == AnomalyKind::NonLinearizable;
    let part = |ids: &BTreeSet<OperationId>| restrict(history, ids, &disputed, is_whole);
    let shows = |part: &History| {
        let judgement = run(checker, part, Budget::default());
        // The proof of a flip-flop keeps only the first alternation, which is a stale read.
        let same = |kind| kind == anomaly.kind || anomaly.kind == AnomalyKind::FlipFlop;
        judgement.verdict == Verdict::Fail && judgement.found.keys().any(|kind| same(*kind))
    };
    // The general search has minimized its counterexample already.
    if anomaly.kind == AnomalyKind::NonLinearizable || !shows(&part(&ids)) {
        // If the checker does not find its own anomaly again, let the brute force judge the
        // operations that it named.
        return part(&ids);
    }
    for id in &anomaly.operations {
        ids.remove(id);
        // Without its write, a value would be a phantom and prove something else.
        if *id == anomaly.culprit || ids.is_empty() || !shows(&part(&ids)) {
            ids.insert(*id);
        }
    }
    part(&ids)
}

/// Returns the history of only the operations that an anomaly names.
pub(crate) fn part(history: &History, anomaly: &Anomaly) -> History {
    let ids = anomaly.operations.iter().chain(&anomaly.swaps).copied().collect();
    restrict(history, &ids, &disputed(history, anomaly), false)
}

/// Returns the history that shows a violation of a consistency level: the anomaly's operations, and
/// the writers of the values that they read. Omits steps on keys that only one of them uses, and
/// the reads of the added writers. Neither omission can create a violation.
pub(crate) fn of_level(history: &History, anomaly: &Anomaly) -> History {
    let proof: BTreeSet<OperationId> =
        anomaly.operations.iter().chain(&anomaly.swaps).copied().collect();
    let mut users: FxHashMap<&Key, BTreeSet<OperationId>> = FxHashMap::default();
    for id in &proof {
        for (key, _) in accesses(history.operation(*id)) {
            users.entry(key).or_default().insert(*id);
        }
    }
    let is_shared =
        |key: &Key| *key == anomaly.key || users.get(key).is_some_and(|ids| ids.len() > 1);
    let mut read: FxHashSet<(&Key, Access)> = FxHashSet::default();
    for operation in proof.iter().map(|id| history.operation(*id)) {
        let is_single = !matches!(operation.op, Op::Transaction(_));
        read.extend(accesses(operation).into_iter().filter(|(key, _)| is_single || is_shared(key)));
    }
    let is_read = |key: &Key, value: Option<Value>| {
        read.contains(&(key, Access::Read(value))) || read.contains(&(key, Access::ReadAny))
    };
    let is_writer = |operation: &&Operation| {
        let mut accesses = accesses(operation).into_iter();
        accesses.any(|(key, access)| matches!(access, Access::Write(value) if is_read(key, value)))
    };
    let writers = history.operations.iter().filter(is_writer).map(|operation| operation.id);
    let ids: BTreeSet<OperationId> = writers.chain(proof.iter().copied()).collect();
    let part = restrict(history, &ids, &disputed(history, anomaly), false);
    let mut operations = part.operations.into_vec();
    for (operation, id) in operations.iter_mut().zip(&ids) {
        match proof.contains(id) {
            true => retain_steps(operation, |step| is_shared(step.key())),
            false => keep_writes(operation, is_read),
        }
    }
    History { operations: Operations::in_order(operations), ..part }
}

/// An access to a key, as far as [`of_level`] needs it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Access {
    Read(Option<Value>),
    /// A compare-and-set that failed without saying what it saw.
    ReadAny,
    Write(Option<Value>),
    Other,
}

fn accesses(operation: &Operation) -> Vec<(&Key, Access)> {
    match (&operation.op, operation.reply()) {
        (Op::Write { key, value }, _) => vec![(key, Access::Write(Some(*value)))],
        (Op::Delete { key }, _) => vec![(key, Access::Write(None))],
        (Op::Read { key, .. }, Some(Reply::Read(seen))) => vec![(key, Access::Read(*seen))],
        (Op::CompareAndSet { key, .. }, Some(Reply::Compared { swapped: false, observed })) => {
            vec![(key, Access::Read(*observed))]
        }
        (Op::CompareAndSet { key, expect, value }, reply) => {
            let read = match (reply, &operation.outcome) {
                (Some(Reply::Compared { observed, .. }), _) => Access::Read(*observed),
                (_, Outcome::Fail(_)) => Access::ReadAny,
                _ => Access::Read(*expect),
            };
            vec![(key, read), (key, Access::Write(Some(*value)))]
        }
        (Op::Transaction(transaction), reply) => {
            let (succeeded, results) = match reply {
                Some(Reply::Transacted { succeeded, results }) => (*succeeded, &results[..]),
                _ => (true, &[][..]),
            };
            let steps = transaction.side(succeeded).iter().enumerate().map(|(at, step)| {
                let access = match (step, results.get(at)) {
                    (Step::Write(_, value), _) => Access::Write(Some(*value)),
                    (Step::Delete(_), _) => Access::Write(None),
                    (_, Some(StepReply::Read(seen))) => Access::Read(*seen),
                    _ => Access::Other,
                };
                (step.key(), access)
            });
            let conditions = transaction.conditions.iter().filter(|_| succeeded);
            conditions.map(|Condition(key, held)| (key, Access::Read(*held))).chain(steps).collect()
        }
        (op, _) => vec![(op.key(), Access::Other)],
    }
}

/// Removes all reads of an operation, and the writes that `is_kept` rejects.
fn keep_writes(operation: &mut Operation, is_kept: impl Fn(&Key, Option<Value>) -> bool) {
    if let Op::CompareAndSet { key, value, .. } = &operation.op {
        operation.op = Op::Write { key: key.clone(), value: *value };
        if let Outcome::Ok(reply) = &mut operation.outcome {
            *reply = Reply::Written;
        }
    }
    retain_steps(operation, |step| match step {
        Step::Write(key, value) => is_kept(key, Some(*value)),
        Step::Delete(key) => is_kept(key, None),
        _ => false,
    });
}

/// Removes the steps of a transaction that `is_kept` rejects. Conditions count as reads.
fn retain_steps(operation: &mut Operation, is_kept: impl Fn(&Step) -> bool) {
    let Op::Transaction(transaction) = &mut operation.op else { return };
    transaction.conditions.retain(|Condition(key, _)| is_kept(&Step::Read(key.clone())));
    if let Outcome::Ok(Reply::Transacted { succeeded, results }) = &mut operation.outcome {
        let mut steps = transaction.side(*succeeded).iter();
        results.retain(|_| steps.next().is_some_and(&is_kept));
    }
    transaction.then.retain(&is_kept);
    transaction.otherwise.retain(&is_kept);
}

/// Returns the history of only these operations, with reads restricted to the elements that they
/// add and to `disputed`.
fn restrict(
    history: &History,
    ids: &BTreeSet<OperationId>,
    disputed: &[Value],
    are_queues_whole: bool,
) -> History {
    let mut kept: FxHashSet<Value> =
        ids.iter().flat_map(|id| added(&history.operation(*id).op)).collect();
    kept.extend(disputed);
    let operations = ids
        .iter()
        .enumerate()
        .map(|(index, id)| {
            let mut operation: Operation = history.operation(*id).clone();
            operation.id = OperationId(index as u32);
            if are_queues_whole && matches!(operation.op, Op::ReadQueue { .. }) {
                return operation;
            }
            for values in listed_mut(&mut operation.outcome) {
                values.retain(|value| kept.contains(value));
            }
            operation
        })
        .collect();
    let operations = Operations::in_order(operations);
    History { header: history.header.clone(), operations, complete: true }
}

/// Returns the elements that an operation may add to a set, list or queue.
fn added(op: &Op) -> Vec<Value> {
    match op {
        Op::Write { value, .. } | Op::Append { value, .. } | Op::Enqueue { value, .. } => {
            vec![*value]
        }
        Op::Once { op, .. } => added(op),
        Op::Transaction(transaction) => {
            let steps = transaction.then.iter().chain(&transaction.otherwise);
            let appended = |step: &Step| match step {
                Step::Append(_, value) => Some(*value),
                _ => None,
            };
            steps.filter_map(appended).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the lists of elements in a reply.
fn listed_mut(outcome: &mut Outcome) -> Vec<&mut Vec<Value>> {
    match outcome {
        Outcome::Ok(Reply::Listed(values)) => vec![values],
        Outcome::Ok(Reply::Transacted { results, .. }) => {
            let listed = results.iter_mut().filter_map(|result| match result {
                StepReply::Listed(values) => Some(values),
                _ => None,
            });
            listed.collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the elements that reads must keep although the proof has no add for them: a phantom, an
/// element that one of two nodes lacks, or the first two that the nodes order differently.
fn disputed(history: &History, anomaly: &Anomaly) -> Vec<Value> {
    let listed = |id: &OperationId| match history.operation(*id).reply() {
        Some(Reply::Listed(values)) => vec![values.as_slice()],
        Some(Reply::Transacted { results, .. }) => {
            let listed = results.iter().filter_map(|result| match result {
                StepReply::Listed(values) => Some(values.as_slice()),
                _ => None,
            });
            listed.collect()
        }
        _ => Vec::new(),
    };
    let mut lists = anomaly.operations.iter().flat_map(listed);
    match anomaly.kind {
        AnomalyKind::Divergence => {
            let (Some(one), Some(other)) = (lists.next(), lists.next()) else { return Vec::new() };
            if let Some(lacking) =
                multiset_difference(one, other).first().or(multiset_difference(other, one).first())
            {
                return vec![*lacking];
            }
            let turned = one.iter().zip(other).find(|(one, other)| one != other);
            turned.map_or_else(Vec::new, |(one, other)| vec![*one, *other])
        }
        AnomalyKind::Phantom => {
            let operations = history.operations.iter();
            let added: FxHashSet<Value> =
                operations.flat_map(|operation| added(&operation.op)).collect();
            lists.flatten().find(|value| !added.contains(value)).copied().into_iter().collect()
        }
        _ => Vec::new(),
    }
}
