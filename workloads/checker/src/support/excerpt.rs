//! Extracts the few operations that prove an anomaly, as a separate history.
//!
//! We restrict set, list and queue reads to the elements whose adds are in the proof. For example,
//! if the proof only includes `append 3`, a read of `[1 2 3]` becomes `[3]`. This is sound, because
//! removing an element from both the adds and the reads in a legal order leaves a legal order.

use std::collections::BTreeSet;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{
    Condition, Key, Op, Outcome, Reply, Step, StepReply, Transaction, Value,
};
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation, OperationId, Operations};

use crate::support::elements::multiset_difference;

pub(crate) fn named_operations(anomaly: &Anomaly) -> BTreeSet<OperationId> {
    anomaly.operations.iter().chain(&anomaly.swaps).copied().collect()
}

/// Returns a history with only the operations that an anomaly names.
pub(crate) fn part(history: &History, anomaly: &Anomaly) -> History {
    restrict(history, &named_operations(anomaly), &disputed_elements(history, anomaly), false)
}

/// Returns a small history that shows a consistency level violation. It has the operations that the
/// anomaly names (the proof), plus the writers of the values that they read.
///
/// Transactions in the proof only keep their steps on the anomaly's key, and on keys that several
/// proof operations use. The added writers only keep the writes that the proof reads. Neither
/// omission can create a violation.
pub(crate) fn for_level(history: &History, anomaly: &Anomaly) -> History {
    let proof = named_operations(anomaly);
    let mut shared_keys = keys_used_by_several(history, &proof);
    shared_keys.insert(&anomaly.key);

    // Collect the accesses that remain in the proof, to know which values it reads.
    let mut remaining: FxHashSet<(&Key, Access)> = FxHashSet::default();
    for operation in proof.iter().map(|id| history.operation(*id)) {
        let is_single = !matches!(operation.op, Op::Transaction(_));
        let all = accesses(operation).into_iter();
        remaining.extend(all.filter(|(key, _)| is_single || shared_keys.contains(*key)));
    }
    // `ReadAny` is a compare-and-set that failed without saying what it saw.
    let is_read_by_proof = |key: &Key, value: Option<Value>| {
        remaining.contains(&(key, Access::Read(value)))
            || remaining.contains(&(key, Access::ReadAny))
    };

    // Add the writers of the values that the proof reads.
    let mut ids = proof.clone();
    for operation in &history.operations {
        if has_write(operation, is_read_by_proof) {
            ids.insert(operation.id);
        }
    }

    // Omit the steps that the proof does not need. `part` has new IDs, but is in the same order as
    // `ids`.
    let part = restrict(history, &ids, &disputed_elements(history, anomaly), false);
    let mut operations = part.operations.into_vec();
    for (operation, id) in operations.iter_mut().zip(&ids) {
        if proof.contains(id) {
            retain_steps(operation, |step| shared_keys.contains(step.key()));
        } else {
            keep_writes(operation, is_read_by_proof);
        }
    }
    History { operations: Operations::in_order(operations), ..part }
}

/// Returns whether an operation has a write whose key and value `is_wanted` accepts.
fn has_write(operation: &Operation, is_wanted: impl Fn(&Key, Option<Value>) -> bool) -> bool {
    let mut all = accesses(operation).into_iter();
    all.any(|(key, access)| matches!(access, Access::Write(value) if is_wanted(key, value)))
}

/// Returns the keys that more than one of these operations access.
fn keys_used_by_several<'h>(
    history: &'h History,
    ids: &BTreeSet<OperationId>,
) -> FxHashSet<&'h Key> {
    let mut first_users: FxHashMap<&Key, OperationId> = FxHashMap::default();
    let mut shared = FxHashSet::default();
    for id in ids {
        for (key, _) in accesses(history.operation(*id)) {
            if *first_users.entry(key).or_insert(*id) != *id {
                shared.insert(key);
            }
        }
    }
    shared
}

/// An access to a key, with just the detail that [`for_level`] needs.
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
        (Op::Transaction(transaction), reply) => accesses_of_transaction(transaction, reply),
        (op, _) => vec![(op.key(), Access::Other)],
    }
}

/// Returns the conditions that held, as reads, followed by the steps in the branch that ran. A
/// transaction without a reply counts as successful.
fn accesses_of_transaction<'t>(
    transaction: &'t Transaction,
    reply: Option<&Reply>,
) -> Vec<(&'t Key, Access)> {
    let (succeeded, results) = match reply {
        Some(Reply::Transacted { succeeded, results }) => (*succeeded, &results[..]),
        _ => (true, &[][..]),
    };

    let mut accesses = Vec::new();
    if succeeded {
        for Condition(key, held) in &transaction.conditions {
            accesses.push((key, Access::Read(*held)));
        }
    }

    for (index, step) in transaction.side(succeeded).iter().enumerate() {
        let access = match (step, results.get(index)) {
            (Step::Write(_, value), _) => Access::Write(Some(*value)),
            (Step::Delete(_), _) => Access::Write(None),
            (_, Some(StepReply::Read(seen))) => Access::Read(*seen),
            _ => Access::Other,
        };
        accesses.push((step.key(), access));
    }
    accesses
}

/// Removes all reads from an operation, and any writes that `is_kept` rejects.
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

/// Removes the transaction steps that `is_kept` rejects. Conditions count as reads.
fn retain_steps(operation: &mut Operation, is_kept: impl Fn(&Step) -> bool) {
    let Op::Transaction(transaction) = &mut operation.op else { return };
    transaction.conditions.retain(|Condition(key, _)| is_kept(&Step::Read(key.clone())));

    // Filter the results first, while they still line up with the steps.
    if let Outcome::Ok(Reply::Transacted { succeeded, results }) = &mut operation.outcome {
        let mut steps = transaction.side(*succeeded).iter();
        results.retain(|_| steps.next().is_some_and(&is_kept));
    }
    transaction.then.retain(&is_kept);
    transaction.otherwise.retain(&is_kept);
}

/// Returns a history with only the operations in `ids`, renumbered. Set, list and queue reads only
/// keep the elements that these operations add, because any other element would look like a
/// phantom. They also keep the `disputed` elements, which the anomaly is about. If
/// `are_queues_whole` is set, queue reads keep all their elements.
pub(crate) fn restrict(
    history: &History,
    ids: &BTreeSet<OperationId>,
    disputed: &[Value],
    are_queues_whole: bool,
) -> History {
    let selected = ids.iter().map(|id| history.operation(*id));
    let adds = selected.flat_map(|operation| added(&operation.op, operation.reply()));
    let mut kept: FxHashSet<Value> = adds.map(|(_, value)| value).collect();
    kept.extend(disputed);

    let mut operations = Vec::with_capacity(ids.len());
    for (new_id, id) in (0..).zip(ids) {
        let mut operation: Operation = history.operation(*id).clone();
        operation.id = OperationId(new_id);

        let stays_whole = are_queues_whole && matches!(operation.op, Op::ReadQueue { .. });
        if !stays_whole {
            for values in listed_mut(&mut operation.outcome) {
                values.retain(|value| kept.contains(value));
            }
        }
        operations.push(operation);
    }

    let operations = Operations::in_order(operations);
    History { header: history.header.clone(), operations, complete: true }
}

/// Returns the elements that an operation with this reply may add to a set, list or queue, each with
/// the key that it writes.
fn added<'o>(op: &'o Op, reply: Option<&Reply>) -> Vec<(&'o Key, Value)> {
    match op {
        Op::Write { value, .. } | Op::Append { value, .. } | Op::Enqueue { value, .. } => {
            vec![(op.key(), *value)]
        }
        Op::Once { op, .. } => added(op, reply),
        Op::Transaction(transaction) => {
            let appended = transaction.possible_steps(reply).filter_map(|step| match step {
                Step::Append(key, value) => Some((key, *value)),
                _ => None,
            });
            appended.collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the element lists in an operation's reply.
fn listed(operation: &Operation) -> Vec<&[Value]> {
    match operation.reply() {
        Some(Reply::Listed(values)) => vec![values.as_slice()],
        Some(Reply::Transacted { results, .. }) => {
            let listed = results.iter().filter_map(|result| match result {
                StepReply::Listed(values) => Some(values.as_slice()),
                _ => None,
            });
            listed.collect()
        }
        _ => Vec::new(),
    }
}

/// Like [`listed`], but mutable.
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

/// Returns the elements that reads must keep even though the proof has no add for them: a phantom,
/// an element that only one of two nodes has, or the first two elements that the nodes order
/// differently.
pub(crate) fn disputed_elements(history: &History, anomaly: &Anomaly) -> Vec<Value> {
    let mut lists = anomaly.operations.iter().flat_map(|id| listed(history.operation(*id)));
    match anomaly.kind {
        AnomalyKind::Divergence => match (lists.next(), lists.next()) {
            (Some(left), Some(right)) => first_disagreement(left, right),
            _ => Vec::new(),
        },
        AnomalyKind::Phantom => {
            let mut reads = anomaly.operations.iter().map(|id| history.operation(*id));
            let phantom = reads.find_map(|read| first_phantom(history, &read.op, read.reply()?));
            phantom.into_iter().collect::<Vec<_>>()
        }
        _ => Vec::new(),
    }
}

/// Returns the first element in a reply that no operation adds to the set, list or queue that it
/// was read from. Adding the same value under another key does not explain it.
fn first_phantom(history: &History, op: &Op, reply: &Reply) -> Option<Value> {
    match (op, reply) {
        (Op::Once { op, .. }, _) => first_phantom(history, op, reply),
        (Op::List { prefix, .. }, Reply::Listed(values)) => {
            first_not_added(history, values, |key| key.as_str().starts_with(prefix.as_str()))
        }
        (_, Reply::Listed(values)) => first_not_added(history, values, |key| key == op.key()),
        (Op::Transaction(transaction), Reply::Transacted { succeeded, results }) => {
            let mut steps = transaction.side(*succeeded).iter().zip(results);
            steps.find_map(|(step, result)| match result {
                StepReply::Listed(list) => first_not_added(history, list, |key| key == step.key()),
                _ => None,
            })
        }
        _ => None,
    }
}

/// Returns the first of `values` that no operation adds under a key that `is_read` accepts.
fn first_not_added(
    history: &History,
    values: &[Value],
    is_read: impl Fn(&Key) -> bool,
) -> Option<Value> {
    let operations = history.operations.iter();
    let adds = operations.flat_map(|operation| added(&operation.op, operation.reply()));
    let elements: FxHashSet<Value> =
        adds.filter(|(key, _)| is_read(key)).map(|(_, value)| value).collect();
    values.iter().copied().find(|value| !elements.contains(value))
}

/// Returns an element that is missing from one of two lists, or else the first two elements that
/// they order differently.
fn first_disagreement(left: &[Value], right: &[Value]) -> Vec<Value> {
    let only_left = multiset_difference(left, right);
    let only_right = multiset_difference(right, left);
    if let Some(lacking) = only_left.first().or(only_right.first()) {
        return vec![*lacking];
    }

    match left.iter().zip(right).find(|(left, right)| left != right) {
        Some((left, right)) => vec![*left, *right],
        None => Vec::new(),
    }
}
