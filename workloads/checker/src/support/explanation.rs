//! Renders an operation as a clause in an explanation, with its client, node and times.
//!
//! For example: "c3 wrote r1=17 at n1, acknowledged at 4.112 s".

use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Key, Op, Outcome, Reply, Siblings, Step, StepReply, Transaction, Value,
};
use splitbrain_history::{Micros, Operation};

/// Formats a time since the run started.
pub(crate) fn at(time: Micros) -> String {
    format!("{:.3} s", time.as_secs_f64())
}

/// Formats a value, or "absent".
pub(crate) fn value(value: Option<Value>) -> String {
    value.map_or_else(|| "absent".to_string(), |value| value.to_string())
}

/// Describes any operation.
pub(crate) fn operation(operation: &Operation) -> String {
    match (&operation.op, &operation.outcome) {
        (op, _) if op.is_read() => saw(operation),
        (_, Outcome::Ok(Reply::Compared { swapped: false, .. })) => saw(operation),
        _ => changed(operation),
    }
}

/// Describes what a read, transaction or compare-and-set observed, as a clause with its client,
/// node and times. For any other operation, or one with no response, it only says what was sent.
pub(crate) fn saw(operation: &Operation) -> String {
    let client = operation.client;
    let node_suffix = node_suffix(operation);
    let when = interval(operation);
    let key = operation.op.key();

    match (&operation.op, operation.reply()) {
        (Op::Read { .. } | Op::ReadGuarded { .. }, Some(Reply::Read(None))) => {
            format!("{client} found {key} absent{node_suffix} {when}")
        }
        (Op::Read { .. } | Op::ReadGuarded { .. }, Some(Reply::Read(Some(seen)))) => {
            format!("{client} read {key}={seen}{node_suffix} {when}")
        }
        (_, Some(Reply::Siblings(siblings))) => {
            format!("{client} read {key}={siblings}{node_suffix} {when}")
        }
        // `List` reads a set: all keys with a prefix. `ReadList` below reads the list in a single key.
        (Op::List { .. }, Some(Reply::Listed(values))) => {
            let elements = counted(values.len() as u64, "element");
            format!("{client} listed {}{node_suffix} {when}: {elements}", set(key))
        }
        (Op::ReadList { .. } | Op::ReadQueue { .. }, Some(Reply::Listed(values))) => {
            format!("{client} read {key}={}{node_suffix} {when}", list(values))
        }
        (Op::Transaction(transaction), Some(Reply::Transacted { succeeded, results })) => {
            let did = describe_steps(transaction, *succeeded, results);
            format!("{client} {did}{node_suffix} {when}")
        }
        (Op::CompareAndSet { expect, .. }, Some(Reply::Compared { swapped, observed })) => format!(
            "{client}'s compare-and-set of {key}{node_suffix} expected {}, saw {} and {}, {when}",
            value(*expect),
            value(*observed),
            if *swapped { "swapped" } else { "was refused" },
        ),
        _ => format!(
            "{client} sent \"{}\"{node_suffix} at {}",
            operation.op,
            at(operation.invoked.at)
        ),
    }
}

/// Describes an operation together with its invocation time, to show that it followed another one.
pub(crate) fn later(operation: &Operation) -> String {
    if operation.op.is_read() { saw(operation) } else { describe_update(operation, Times::Both) }
}

/// Describes an update and its outcome.
pub(crate) fn changed(operation: &Operation) -> String {
    describe_update(operation, Times::End)
}

/// Returns the name of the set whose elements have this key prefix: "s" for "s/".
pub(crate) fn set(prefix: &Key) -> &str {
    match prefix.as_str().trim_end_matches('/') {
        "" => "the set",
        name => name,
    }
}

/// Names the register, set or list that a read accesses.
pub(crate) fn object_name(read: &Operation) -> Key {
    match &read.op {
        Op::List { prefix, .. } => Key::new(set(prefix)),
        other => other.key().clone(),
    }
}

/// Describes a write as an add to the set with this prefix.
pub(crate) fn added(operation: &Operation, prefix: &Key, times: Times) -> String {
    let Op::Write { value, .. } = &operation.op else { return describe_update(operation, times) };
    let set = set(prefix);
    let happened = format!("added {value} to {set}");
    let sent = format!("sent an add of {value} to {set}");
    with_outcome(operation, &happened, &sent, times)
}

/// Which times to include when describing an acknowledged update.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Times {
    /// Only the completion.
    End,
    /// The invocation and the completion.
    Both,
}

fn describe_update(operation: &Operation, times: Times) -> String {
    if let Op::Once { request, op } = &operation.op {
        let inner = describe_update(&Operation { op: (**op).clone(), ..operation.clone() }, times);
        return format!("{inner} (request {request})");
    }

    match describe_request(&operation.op) {
        Some(sent) => with_outcome(operation, &describe_effect(operation), &sent, times),
        None => saw(operation),
    }
}

/// Says what an update asked for: "sent r1=17". Returns `None` for a read.
fn describe_request(op: &Op) -> Option<String> {
    Some(match op {
        Op::Write { key, value } => format!("sent {key}={value}"),
        Op::CompareAndSet { key, expect, value } => {
            let from = self::value(*expect);
            format!("sent a compare-and-set of {key} from {from} to {value}")
        }
        Op::Delete { key } => format!("sent a delete of {key}"),
        // Both add to a counter. An increment returns the new sum, and an add does not.
        Op::Increment { key, by } => format!("sent an increment of {key} by {by}"),
        Op::Add { key, by } => format!("sent an add of {by} to {key}"),
        // `over` names the values that the write replaces, which are the values that its client had
        // read.
        Op::WriteSiblings { key, value, seen } => format!("sent {key}={value}{}", over(seen)),
        Op::Append { key, value } => format!("sent an append of {value} to {key}"),
        Op::Send { log, value } => format!("sent {value} to {log}"),
        Op::Enqueue { queue, value, .. } => format!("sent an enqueue of {value} to {queue}"),
        Op::Dequeue { queue, .. } => format!("sent a dequeue of {queue}"),
        Op::Transaction(transaction) => format!("sent \"{transaction}\""),
        // This wraps `op` with an idempotency key.
        Op::Once { op, .. } => return describe_request(op),
        Op::Acquire { lock, ttl_ms, .. } => format!("asked for {lock} for {ttl_ms} ms"),
        Op::Renew { lock, token, .. } => format!("asked to renew {lock} under token {token}"),
        Op::Release { lock, token, .. } => format!("sent a release of {lock} under token {token}"),
        Op::WriteGuarded { resource, value, token } => {
            format!("sent {resource}={value} under token {token}")
        }
        Op::Read { .. }
        | Op::List { .. }
        | Op::ReadSiblings { .. }
        | Op::ReadList { .. }
        | Op::ReadQueue { .. }
        | Op::Watch { .. }
        | Op::Poll { .. }
        | Op::ReadGuarded { .. } => return None,
    })
}

/// Says what an update did: "wrote r1=17". The text is wrong or empty if the update failed or got
/// no response, or is a rejected compare-and-set, enqueue or dequeue. `with_outcome` does not use
/// it in those cases.
fn describe_effect(operation: &Operation) -> String {
    match (&operation.op, operation.reply()) {
        // Registers and counters. An increment returns the new sum, and an add does not. `over`
        // names the values that a sibling write replaces.
        (Op::Write { key, value }, _) => format!("wrote {key}={value}"),
        (Op::CompareAndSet { key, expect, value }, _) => {
            let from = self::value(*expect);
            format!("swapped {key} from {from} to {value}")
        }
        (Op::Delete { key }, _) => format!("deleted {key}"),
        (Op::WriteSiblings { key, value, seen }, _) => format!("wrote {key}={value}{}", over(seen)),
        (Op::Increment { key, by }, Some(Reply::Incremented(sum))) => {
            format!("incremented {key} by {by} to {sum}")
        }
        (Op::Increment { key, by }, _) => format!("raised {key} by {by}"),
        (Op::Add { key, by }, _) => format!("added {by} to {key}"),

        // Lists, logs and queues.
        (Op::Append { key, value }, _) => format!("appended {value} to {key}"),
        (Op::Send { log, value }, _) => format!("sent {value} to {log}"),
        (Op::Enqueue { queue, value, .. }, _) => format!("enqueued {value} to {queue}"),
        (Op::Dequeue { queue, .. }, Some(Reply::Dequeued(Some(value)))) => {
            format!("dequeued {value} from {queue}")
        }
        (Op::Dequeue { queue, .. }, _) => format!("found {queue} empty"),

        // Locks and the resources that they guard.
        (Op::Acquire { lock, .. }, Some(Reply::Granted { token })) => {
            format!("acquired {lock} under token {token}")
        }
        (Op::Acquire { lock, .. }, Some(Reply::Denied { holder, token })) => {
            format!("was denied {lock}, which {holder} held under token {token},")
        }
        (Op::Renew { lock, token, .. }, Some(Reply::WasHeld(true))) => {
            format!("renewed {lock} under token {token}")
        }
        (Op::Release { lock, token, .. }, Some(Reply::WasHeld(true))) => {
            format!("released {lock} under token {token}")
        }
        (Op::Renew { lock, token, .. } | Op::Release { lock, token, .. }, _) => {
            format!("found {lock} no longer held under token {token}")
        }
        (Op::WriteGuarded { resource, value, token }, Some(Reply::StaleToken)) => {
            format!("was denied a write of {resource}={value} under token {token}")
        }
        (Op::WriteGuarded { resource, value, token }, _) => {
            format!("wrote {resource}={value} under token {token}")
        }

        (Op::Transaction(transaction), Some(Reply::Transacted { succeeded, results })) => {
            describe_steps(transaction, *succeeded, results)
        }
        _ => String::new(),
    }
}

/// Names the siblings that a write replaces, if there are any.
fn over(seen: &Siblings) -> String {
    if seen.values.is_empty() { String::new() } else { format!(" over {seen}") }
}

/// Describes an update with its client, node and times. `happened` says what it did ("wrote
/// r1=17"). `sent` says what it asked for ("sent r1=17"), and is used if the update was rejected,
/// failed or got no response.
fn with_outcome(operation: &Operation, happened: &str, sent: &str, times: Times) -> String {
    let client = operation.client;
    let node_suffix = node_suffix(operation);
    let invoked = at(operation.invoked.at);

    match (&operation.outcome, operation.completed) {
        // `Missed` rejects an enqueue or dequeue whose queue position was outdated.
        (Outcome::Ok(Reply::Compared { swapped: false, .. } | Reply::Missed { .. }), _) => {
            format!("{client} {sent}{node_suffix} at {invoked}, which was refused")
        }
        // The reply reveals what state the update found, as with a dequeue or a denied lock. We
        // show its whole interval, as we do for a read.
        (Outcome::Ok(reply), Some(_)) if is_observation(reply) => {
            format!("{client} {happened}{node_suffix} {}", interval(operation))
        }
        (Outcome::Ok(_), Some(completed)) => {
            let at = at(completed.at);
            match times {
                Times::Both => format!(
                    "{client} {happened}{node_suffix}, sent at {invoked} and acknowledged at {at}"
                ),
                Times::End => format!("{client} {happened}{node_suffix}, acknowledged at {at}"),
            }
        }
        (Outcome::Fail(reason), _) => {
            format!(
                "{client} {sent}{node_suffix} at {invoked} and was told that it failed ({reason})"
            )
        }
        _ => format!("{client} {sent}{node_suffix} at {invoked} and got no response"),
    }
}

/// Returns whether an update's reply reveals what state it found. We describe these updates with
/// their whole interval, like reads.
fn is_observation(reply: &Reply) -> bool {
    matches!(
        reply,
        Reply::Denied { .. } | Reply::WasHeld(false) | Reply::StaleToken | Reply::Dequeued(_)
    )
}

/// Formats a list, showing only the end if it is long: `[1 2 3]`, `[.. 98 99]`.
pub(crate) fn list(values: &[Value]) -> String {
    const SHOWN_MAX: usize = 8;
    let from = values.len().saturating_sub(SHOWN_MAX);
    let shown = values[from..].iter().map(Value::to_string).collect::<Vec<_>>().join(" ");
    if from == 0 { format!("[{shown}]") } else { format!("[.. {shown}]") }
}

/// Describes a transaction step by step.
fn describe_steps(transaction: &Transaction, succeeded: bool, results: &[StepReply]) -> String {
    let executed = transaction.side(succeeded).iter().zip(results);
    let steps: Vec<String> = executed.map(|(step, result)| describe_step(step, result)).collect();

    let did = if steps.is_empty() { "did nothing".to_string() } else { steps.join(", ") };
    if succeeded { did } else { format!("found its condition false and {did}") }
}

fn describe_step(step: &Step, result: &StepReply) -> String {
    match (step, result) {
        (Step::Read(key), StepReply::Read(seen)) => format!("read {key}={}", value(*seen)),
        (Step::ReadList(key), StepReply::Listed(seen)) => format!("read {key}={}", list(seen)),
        (Step::Write(key, value), _) => format!("wrote {key}={value}"),
        (Step::Append(key, value), _) => format!("appended {value} to {key}"),
        (Step::Increment(key, by), StepReply::Incremented(sum)) => {
            format!("incremented {key} by {by} to {sum}")
        }
        (Step::Delete(key), _) => format!("deleted {key}"),
        (other, _) => other.to_string(),
    }
}

/// Returns " at n1", or nothing if the node is unknown.
fn node_suffix(operation: &Operation) -> String {
    operation.node.map_or_else(String::new, |node| format!(" at {node}"))
}

fn interval(operation: &Operation) -> String {
    let from = at(operation.invoked.at);
    match operation.completed {
        Some(completed) => format!("from {from} to {}", at(completed.at)),
        None => format!("from {from} on"),
    }
}
