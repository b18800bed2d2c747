//! Describes a queue violation in one sentence, with the operations that prove it.

use splitbrain_history::operation::{Op, Reply, Value};
use splitbrain_history::verdict::Anomaly;
use splitbrain_history::{History, Operation, OperationId};

use super::{Element, QueueHistory, QueueViolation};
use crate::support::explanation;
use crate::support::findings::Candidate;
use crate::support::time::LogicalTime;

/// Builds the anomaly, with the operations that prove it and a one-sentence explanation. For a lost
/// element, the *culprit* is its enqueue. Otherwise it is the dequeue or final read whose response
/// is wrong.
pub(super) fn explain(
    history: &History,
    queue: &QueueHistory,
    candidate: &Candidate<QueueViolation>,
) -> Anomaly {
    let describe = |id: OperationId| explanation::operation(history.operation(id));
    // This also says when the operation began, to show that it followed another operation.
    let describe_later = |id: OperationId| explanation::later(history.operation(id));
    let enqueue_of = |value| queue.element(value).map(|element| element.enqueue.by);
    let culprit_operation = history.operation(candidate.culprit);
    let culprit = describe(candidate.culprit);

    let (operations, sentence) = match candidate.proof {
        QueueViolation::Unwritten { value, failed: None } => {
            (Vec::new(), format!("{culprit}: no client ever added {value}."))
        }
        QueueViolation::Unwritten { failed: Some(failed), .. } => {
            (vec![failed], format!("{}; {culprit}.", describe(failed)))
        }
        QueueViolation::FutureRead { by } => {
            (vec![by], format!("{culprit}; only then {}.", describe_later(by)))
        }
        QueueViolation::Duplicate { value, first } => {
            let sentence = format!("{}; {culprit}: {value} was dequeued twice.", describe(first));
            ([first].into_iter().chain(enqueue_of(value)).collect(), sentence)
        }
        // The enqueue `first` preceded `second`, but the culprit returned `second`'s element before
        // `taken` returned `first`'s. If a final read or a drain listed both in the wrong order,
        // `taken` is itself the culprit.
        QueueViolation::Overtaken { first, second, taken } => {
            let enqueues = format!("{}; then {}", describe(first), describe_later(second));
            let sentence = if taken == candidate.culprit {
                format!("{enqueues}; but {culprit}.")
            } else {
                format!("{enqueues}; but {culprit}, and only then {}.", describe(taken))
            };
            (vec![first, second, taken], sentence)
        }
        // The culprit returned an element, but an earlier element, which `by` enqueued, was never
        // returned.
        QueueViolation::Skipped { by } => {
            let sentence = format!(
                "{}; {culprit}, which was added only after it, and no client got the first one.",
                describe(by)
            );
            let overtaking = dequeued_value(culprit_operation).and_then(enqueue_of);
            ([by].into_iter().chain(overtaking).collect(), sentence)
        }
        QueueViolation::NotEmpty { earliest } => {
            explain_occupied(history, queue, candidate.culprit, earliest)
        }
        QueueViolation::Lost { seen } => {
            (vec![seen], format!("{culprit}; no client got it, and {} without it.", describe(seen)))
        }
        QueueViolation::TooManyLost { missing, unknown, seen } => {
            let sentence = format!(
                "{culprit}; it is one of {missing} elements that no client got and that are not \
                 there at the end ({}), but dequeues without a response can have taken only \
                 {unknown}.",
                describe(seen)
            );
            (vec![seen], sentence)
        }
        QueueViolation::TooManySkipped { missing, unknown, by } => {
            let sentence = format!(
                "{}; {culprit}, which was added only after it. No client got {missing} such \
                 earlier elements, and dequeues without a response can have taken only {unknown}.",
                describe(by)
            );
            (vec![by, queue.unknown_dequeues[0].by], sentence)
        }
    };
    candidate.anomaly(culprit_operation.op.key(), operations, vec![sentence])
}

fn dequeued_value(operation: &Operation) -> Option<Value> {
    match operation.reply() {
        Some(Reply::Dequeued(value)) => *value,
        _ => None,
    }
}

/// Returns the operations and the sentence that explain why the dequeue `culprit` can't have found
/// the queue empty. The proof is a chain of elements, at least one of which was in the queue at
/// every moment during the dequeue.
///
/// If no client got an element, we assume that it stayed until `earliest`. That is when the first
/// dequeue with an unknown outcome was invoked, which may have taken it.
fn explain_occupied(
    history: &History,
    queue: &QueueHistory,
    culprit: OperationId,
    earliest: LogicalTime,
) -> (Vec<OperationId>, String) {
    const SHOWN_MAX: usize = 4;
    // The finding does not store the chain, so compute it again.
    let removed_at = |_element: usize| earliest;
    let found = queue.false_empties(removed_at).into_iter().find(|(empty, _)| empty.by == culprit);
    let (_, chain) = found.expect("what was found is found again");

    let mut operations = vec![culprit];
    let mut clauses = Vec::new();
    for (position, element) in chain.iter().map(|index| &queue.elements[*index]).enumerate() {
        operations.push(element.enqueue.by);
        operations.extend(element.dequeue.map(|dequeue| dequeue.by));
        if position < SHOWN_MAX {
            clauses.push(describe_presence(history, queue, element, earliest));
        }
    }
    if chain.len() > SHOWN_MAX {
        let more = chain.len() - SHOWN_MAX;
        clauses.push(format!("and {more} more"));
    }

    let empty = explanation::operation(history.operation(culprit));
    (operations, format!("{empty}, but it was never empty in that time: {}.", clauses.join("; ")))
}

/// Describes the period in which an element was certainly in the queue. The period ends when the
/// dequeue or final read that returned the element began. If there is none, it ends at `earliest`,
/// when the first dequeue with an unknown outcome was invoked, since that may have taken it.
/// Without such a dequeue, it never ends.
fn describe_presence(
    history: &History,
    queue: &QueueHistory,
    element: &Element,
    earliest: LogicalTime,
) -> String {
    let enqueue = history.operation(element.enqueue.by);
    let value = match &enqueue.op {
        Op::Enqueue { value, .. } => value.to_string(),
        other => other.to_string(),
    };
    let client = enqueue.client;
    let since = explanation::at(enqueue.completed.unwrap_or(enqueue.invoked).at);

    let until = match (element.dequeue, queue.unknown_dequeues.first()) {
        (Some(dequeue), _) => {
            let taker = history.operation(dequeue.by);
            let what =
                if taker.op.is_read() { "read of the remaining elements" } else { "dequeue of it" };
            let begun = explanation::at(taker.invoked.at);
            format!("to {begun}, when {}'s {what} began", taker.client)
        }
        (None, Some(unknown)) if unknown.begin == earliest => {
            let begun = explanation::at(history.operation(unknown.by).invoked.at);
            format!("to {begun}, when the first dequeue with an unknown outcome began")
        }
        (None, _) => "until the end, because no client took it".to_string(),
    };
    format!(
        "{value} was there from {since}, when its enqueue by {client} was acknowledged, {until}"
    )
}
