//! Requests and responses for the built-in data types. We convert the recorded calls to a history,
//! and check it at a consistency level.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::level::Level;
use splitbrain_history::operation::{
    ClientId, Consistency, Key, Op, Outcome, Reason, Reply, Step, StepReply, Value,
};
use splitbrain_history::verdict::{Anomaly, Judgement, Verdict};
use splitbrain_history::{
    Header, History, Kind, Micros, Operation, OperationId, Operations, Origin, Timestamp,
};

use super::invalid_calls::InvalidCalls;
use super::recorder::{Completion, RecordedCall};
use super::report::{Counterexample, ShownCall};
use super::{Recorder, Report, Specification};
use crate::check::{Options, check};
use crate::search::Budget;

/// A request on a built-in data type, to be checked at a [`Level`]. A history uses only one type:
/// registers, lists, sets or counters. Each object is named by a key, and starts out absent, empty
/// or 0.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Request {
    /// Reads a register. Returns [`Response::Value`].
    Read { key: String },
    /// Writes a register. Returns [`Response::Done`].
    Write { key: String, value: i64 },
    /// Writes a register if it holds `expect`. Returns the previous value, as [`Response::Value`].
    CompareAndSet { key: String, expect: Option<i64>, value: i64 },
    /// Deletes a register's value. Returns [`Response::Done`].
    Delete { key: String },
    /// Appends to a list. Returns [`Response::Done`].
    Append { key: String, value: i64 },
    /// Reads a whole list. Returns [`Response::Elements`].
    ReadList { key: String },
    /// Adds an element to a set. Returns [`Response::Done`].
    Insert { key: String, value: i64 },
    /// Reads a whole set. Returns [`Response::Elements`], in any order.
    ReadSet { key: String },
    /// Adds 1 to a counter, which [`Request::Read`] reads. Returns [`Response::Done`].
    Increment { key: String },
    /// Reads and writes registers, or reads and appends to lists, in one transaction. Returns
    /// [`Response::Transaction`].
    Transaction(Vec<Request>),
}

impl Request {
    /// Returns [`Request::Read`].
    pub fn read(key: impl Into<String>) -> Request {
        Request::Read { key: key.into() }
    }

    /// Returns [`Request::Write`].
    pub fn write(key: impl Into<String>, value: i64) -> Request {
        Request::Write { key: key.into(), value }
    }

    /// Returns [`Request::Append`].
    pub fn append(key: impl Into<String>, value: i64) -> Request {
        Request::Append { key: key.into(), value }
    }

    /// Returns [`Request::ReadList`].
    pub fn read_list(key: impl Into<String>) -> Request {
        Request::ReadList { key: key.into() }
    }
}

/// The response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The update took effect.
    Done,
    /// A register's or counter's value; `None` if it is absent.
    Value(Option<i64>),
    /// The elements of a list or a set.
    Elements(Vec<i64>),
    /// The response to each step in a committed transaction.
    Transaction(Vec<Response>),
}

/// Calls that leave their session get client numbers from here up, so that they stand out in a
/// report.
const FIRST_DETACHED: u32 = 1000;

type Recorded = RecordedCall<Request, Response>;

impl Specification<Request, Response> for Level {
    fn judge(&self, recorder: &Recorder<Request, Response>, budget: Budget<'_>) -> Report {
        let calls = recorder.calls();
        let history = match expect_decidable(&calls, *self).and_then(|()| history(&calls, *self)) {
            Ok(history) => history,
            Err(why) => return Report::undecided(why.to_string()),
        };

        let assessment =
            match check(&history, Some(*self), Options { budget, ..Options::default() }) {
                Ok(assessment) => assessment,
                Err(unsupported) => return Report::undecided(unsupported.to_string()),
            };
        let Judgement { verdict, summary, anomalies, .. } =
            assessment.decisive().expect("every level has a checker");

        match verdict {
            Verdict::Pass => Report::pass(format!("{self}: {summary}")),
            Verdict::Unknown => Report::undecided(format!("{self}: {summary}")),
            Verdict::Fail => {
                Report::fail(format!("not {self}: {summary}"), show(&calls, &anomalies[0]))
            }
        }
    }
}

/// Fails if the level needs timing or ordering information that the recorder doesn't have.
fn expect_decidable(calls: &[Recorded], level: Level) -> Result<(), InvalidCalls> {
    if level.needs_times() {
        return Err(InvalidCalls::NeedsTimes(level));
    }
    if !level.needs_sessions() {
        return Ok(());
    }

    let mut last_of_client: BTreeMap<u32, u64> = BTreeMap::new();
    for call in calls {
        let Some(ended) = call.ended() else { continue };
        if last_of_client.insert(call.client, ended) > Some(call.began) {
            return Err(InvalidCalls::ConcurrentClient {
                level,
                client: call.client,
                event: call.began,
            });
        }
    }
    Ok(())
}

fn history(calls: &[Recorded], level: Level) -> Result<History, InvalidCalls> {
    let kind = kind(calls)?;
    let translate = |call: &Recorded| match kind {
        Kind::RwRegister => to_operation(&as_transaction(call)),
        _ => to_operation(call),
    };
    let mut operations = calls.iter().map(translate).collect::<Result<Vec<_>, _>>()?;

    if level.needs_sessions() {
        detach_unknown_calls(&mut operations);
    }

    let mut header = Header::new(kind, 0);
    header.consistency = Some(level);
    let operations = Operations::new(operations)?;
    Ok(History { header, operations, complete: true })
}

/// Moves each call with an unknown outcome to a new client, unless it is its client's last call.
/// The call may take effect after its client's later calls, so it can't stay in the session.
fn detach_unknown_calls(operations: &mut [Operation]) {
    let used: BTreeSet<u32> = operations.iter().map(|operation| operation.client.0).collect();
    let mut unused = (FIRST_DETACHED..).filter(|number| !used.contains(number));

    let mut later_clients = BTreeSet::new();
    for operation in operations.iter_mut().rev() {
        let is_last_of_client = later_clients.insert(operation.client);
        if !is_last_of_client && operation.ended().is_none() {
            operation.client = ClientId(unused.next().expect("a number is unused"));
        }
    }
}

/// Returns the data type that all the calls share.
fn kind(calls: &[Recorded]) -> Result<Kind, InvalidCalls> {
    let mut requests: Vec<&Request> = Vec::new();
    let mut register_kind = Kind::Register;
    for call in calls {
        if let Request::Transaction(steps) = &call.input {
            requests.extend(steps);
            register_kind = Kind::RwRegister;
        } else {
            requests.push(&call.input);
        }
    }

    let has_counters = requests.iter().any(|request| matches!(request, Request::Increment { .. }));
    let kind_of = |request: &Request| request_kind(request, has_counters, &register_kind);

    let first = *requests.first().ok_or(InvalidCalls::Empty)?;
    match requests.into_iter().find(|other| kind_of(other) != kind_of(first)) {
        Some(other) => Err(InvalidCalls::MixedTypes(first.clone(), other.clone())),
        None => Ok(kind_of(first)),
    }
}

/// Returns one request's data type. A plain read counts as a counter read if the history has any
/// counters.
fn request_kind(request: &Request, has_counters: bool, register_kind: &Kind) -> Kind {
    match request {
        Request::Append { .. } | Request::ReadList { .. } => Kind::Append,
        Request::Insert { .. } | Request::ReadSet { .. } => Kind::Set,
        Request::Increment { .. } => Kind::CounterWithoutSums,
        Request::Read { .. } if has_counters => Kind::CounterWithoutSums,
        _ => register_kind.clone(),
    }
}

/// Turns a plain read, write or delete into a single-step transaction.
fn as_transaction(call: &Recorded) -> Recorded {
    let mut call = call.clone();
    if step(&call.input, call.began).is_ok() {
        call.input = Request::Transaction(vec![call.input]);
        if let Completion::Ok(ended, response) = call.completion {
            call.completion = Completion::Ok(ended, Response::Transaction(vec![response]));
        }
    }
    call
}

/// Converts a recorded call to a history operation, with a placeholder ID. Fails if the request
/// cannot be converted, or the response does not match it.
fn to_operation(call: &Recorded) -> Result<Operation, InvalidCalls> {
    let event = call.began;
    let op = to_op(&call.input, event)?;

    let outcome = match &call.completion {
        Completion::Ok(_, response) => {
            let Some(reply) = reply(&op, response) else {
                return Err(InvalidCalls::WrongResponse {
                    event,
                    request: call.input.clone(),
                    response: response.clone(),
                });
            };
            Outcome::Ok(reply)
        }
        Completion::Fail(_) => Outcome::Fail(Reason::new("failed")),
        Completion::Unknown => Outcome::Info(Reason::new("unknown")),
    };

    // A recorder has no clock, so each event counts as one millisecond.
    let stamp = |event: u64| Timestamp { seq: event, at: Micros(event * 1000) };
    Ok(Operation {
        id: OperationId(0),
        client: ClientId(call.client),
        node: None,
        via: None,
        op,
        origin: Origin::final_if(call.is_final),
        invoked: stamp(call.began),
        completed: call.ended().map(stamp),
        outcome,
    })
}

/// Converts a public API request to the operation type that the checkers use. Fails if a
/// transaction has a step other than a read, write, delete, append or list read.
fn to_op(request: &Request, event: u64) -> Result<Op, InvalidCalls> {
    let consistency = Consistency::Linearizable;
    // Each set element is stored as the key `SET/ELEMENT`. We escape slashes in the name, or else
    // the set `a` would contain the elements of set `a/b`.
    let prefix = |set: &str| format!("{}/", set.replace('%', "%25").replace('/', "%2F"));

    Ok(match request {
        Request::Read { key } => Op::Read { key: Key::new(key), consistency },
        Request::Write { key, value } => {
            Op::Write { key: Key::new(key), value: Value::number(*value) }
        }
        Request::CompareAndSet { key, expect, value } => Op::CompareAndSet {
            key: Key::new(key),
            expect: expect.map(Value::number),
            value: Value::number(*value),
        },
        Request::Delete { key } => Op::Delete { key: Key::new(key) },
        Request::Append { key, value } => {
            Op::Append { key: Key::new(key), value: Value::number(*value) }
        }
        Request::ReadList { key } => Op::ReadList { key: Key::new(key), consistency },
        Request::Insert { key, value } => Op::Write {
            key: Key::new(format!("{}{value}", prefix(key))),
            value: Value::number(*value),
        },
        Request::ReadSet { key } => Op::List { prefix: Key::new(prefix(key)), consistency },
        // We can't use `Op::Increment`, because its reply must include the new sum.
        Request::Increment { key } => Op::Add { key: Key::new(key), by: 1 },
        Request::Transaction(steps) => Op::transaction(
            steps.iter().map(|request| step(request, event)).collect::<Result<_, _>>()?,
        ),
    })
}

fn step(request: &Request, event: u64) -> Result<Step, InvalidCalls> {
    Ok(match request {
        Request::Read { key } => Step::Read(Key::new(key)),
        Request::Write { key, value } => Step::Write(Key::new(key), Value::number(*value)),
        Request::Delete { key } => Step::Delete(Key::new(key)),
        Request::Append { key, value } => Step::Append(Key::new(key), Value::number(*value)),
        Request::ReadList { key } => Step::ReadList(Key::new(key)),
        other => return Err(InvalidCalls::WrongStep { event, step: other.clone() }),
    })
}

/// Converts a response to a reply. Returns `None` if the response does not match the operation.
fn reply(op: &Op, response: &Response) -> Option<Reply> {
    let reply = match (op, response) {
        (Op::CompareAndSet { expect, .. }, Response::Value(held)) => {
            let observed = held.map(Value::number);
            Reply::Compared { swapped: observed == *expect, observed }
        }
        (Op::Delete { .. }, Response::Done) => Reply::Deleted,
        (Op::Append { .. }, Response::Done) => Reply::Appended,
        (_, Response::Done) => Reply::Written,
        (_, Response::Value(value)) => Reply::Read(value.map(Value::number)),
        (_, Response::Elements(elements)) => Reply::Listed(values(elements)),
        (_, Response::Transaction(responses)) => {
            let results = responses.iter().map(step_reply).collect::<Option<_>>()?;
            Reply::Transacted { succeeded: true, results }
        }
    };
    op.is_answered_by(&reply).then_some(reply)
}

fn step_reply(response: &Response) -> Option<StepReply> {
    match response {
        Response::Done => Some(StepReply::Done),
        Response::Value(value) => Some(StepReply::Read(value.map(Value::number))),
        Response::Elements(elements) => Some(StepReply::Listed(values(elements))),
        Response::Transaction(_) => None,
    }
}

fn values(numbers: &[i64]) -> Vec<Value> {
    numbers.iter().copied().map(Value::number).collect()
}

fn show(calls: &[Recorded], anomaly: &Anomaly) -> Counterexample {
    let mut shown = Vec::new();
    for id in &anomaly.operations {
        let call = &calls[id.0 as usize];
        let text = match &call.completion {
            Completion::Ok(_, response) => describe(&call.input, Some(response)),
            Completion::Fail(_) => describe(&call.input, None) + " (failed)",
            Completion::Unknown => describe(&call.input, None) + " (no response)",
        };
        shown.push(ShownCall::new(call, text, *id == anomaly.culprit));
    }

    let mut sentences = anomaly.explanation.clone();
    sentences.push("(Times stand for event numbers: event 12 is at 0.012 s.)".to_string());
    Counterexample { kind: anomaly.kind, calls: shown, sentences }
}

/// If a read returns more elements than this, we show only the last ones.
const ELEMENTS_SHOWN: usize = 8;

/// Describes a call: `read x -> 4`.
fn describe(request: &Request, response: Option<&Response>) -> String {
    let asked = match request {
        Request::Read { key } | Request::ReadList { key } | Request::ReadSet { key } => {
            format!("read {key}")
        }
        Request::Write { key, value } => format!("write {key}={value}"),
        Request::CompareAndSet { key, expect, value: new } => {
            format!("cas {key} {}->{new}", describe_value(*expect))
        }
        Request::Delete { key } => format!("delete {key}"),
        Request::Append { key, value } => format!("append {value} to {key}"),
        Request::Insert { key, value } => format!("add {value} to {key}"),
        Request::Increment { key } => format!("add 1 to {key}"),
        Request::Transaction(steps) => describe_steps(steps, response),
    };

    match response {
        Some(Response::Value(held)) => format!("{asked} -> {}", describe_value(*held)),
        Some(Response::Elements(all)) if all.len() > ELEMENTS_SHOWN => {
            let last = &all[all.len() - ELEMENTS_SHOWN..];
            format!("{asked} -> {} elements, the last {last:?}", all.len())
        }
        Some(Response::Elements(all)) => format!("{asked} -> {all:?}"),
        Some(Response::Done | Response::Transaction(_)) | None => asked,
    }
}

/// Describes a transaction's steps, each with its own response.
fn describe_steps(steps: &[Request], response: Option<&Response>) -> String {
    let responses = match response {
        Some(Response::Transaction(responses)) => &responses[..],
        _ => &[],
    };
    let described =
        steps.iter().enumerate().map(|(index, step)| describe(step, responses.get(index)));
    described.into_iter().collect::<Vec<_>>().join(", ")
}

fn describe_value(value: Option<i64>) -> String {
    value.map_or("absent".to_string(), |value| value.to_string())
}
