//! Simulated clients, which send a real workload's operations and record a history.

use std::collections::BTreeSet;
use std::sync::Arc;

use splitbrain_history::operation::{
    ClientId, Condition, Key, NodeId, Op, Outcome, Reason, Reply, Siblings, Step, StepReply,
    Transaction, Value,
};
use splitbrain_history::seed::Seed;
use splitbrain_history::{
    Header, History, Micros, Operation, OperationId, Operations, Origin, Timestamp,
};
use splitbrain_workloads::{Generator, written_keys};

use super::workload::Setup;
use crate::request::{self, FailureKind, MergeableRequest, Request, RequestId};
use crate::state::{self, Answer, Command, Comparison, Query, Relation};
use crate::types::{self, Now};

/// Each client always talks to the same node.
const CLIENTS_PER_NODE: usize = 2;

pub(super) struct Clients {
    header: Header,
    generator: Box<dyn Generator + Send>,
    /// All operations, indexed by request ID.
    operations: Vec<Operation>,
    waiting: BTreeSet<RequestId>,
    events: u64,
    /// Whether frames can be damaged, which can turn a response into a different kind.
    expects_damage: bool,
}

impl Clients {
    pub(super) fn new(setup: &Setup) -> Self {
        Clients {
            header: Header::new(setup.workload.kind(), setup.nodes),
            generator: setup.workload.generator(Seed(setup.seed)),
            expects_damage: setup.damages_frames,
            operations: Vec::new(),
            waiting: BTreeSet::new(),
            events: 0,
        }
    }

    pub(super) fn count(&self) -> usize {
        CLIENTS_PER_NODE * usize::from(self.header.nodes)
    }

    pub(super) fn written_keys(&self) -> BTreeSet<Key> {
        written_keys(&self.operations)
    }

    fn stamp(&mut self, now: Now) -> Timestamp {
        self.events += 1;
        Timestamp { seq: self.events - 1, at: Micros(now.as_micros() as u64) }
    }

    /// Starts a client's next operation. Returns its node and request.
    pub(super) fn invoke(&mut self, client: usize, now: Now) -> Option<(types::NodeId, RequestId)> {
        let node = types::NodeId((client / CLIENTS_PER_NODE) as u16 + 1);
        let op = self.generator.next(ClientId(client as u32))?;
        Some((node, self.record(client, node, op, false, now)))
    }

    pub(super) fn invoke_final(&mut self, node: types::NodeId, op: Op, now: Now) -> RequestId {
        self.record(self.count(), node, op, true, now)
    }

    /// Adds an operation's invocation to the history. Returns its request ID.
    fn record(
        &mut self,
        client: usize,
        node: types::NodeId,
        op: Op,
        is_final: bool,
        now: Now,
    ) -> RequestId {
        let id = self.operations.len() as u32;
        let invoked = self.stamp(now);

        self.operations.push(Operation {
            id: OperationId(id),
            client: ClientId(client as u32),
            node: Some(NodeId(node.0)),
            op,
            origin: Origin::final_if(is_final),
            via: None,
            invoked,
            completed: None,
            // The outcome stays unknown until a response arrives.
            outcome: Outcome::Info(Reason::new("unanswered")),
        });
        self.waiting.insert(id.into());
        id.into()
    }

    pub(super) fn is_waiting(&self, id: RequestId) -> bool {
        self.waiting.contains(&id)
    }

    pub(super) fn waiting_at(&self, node: types::NodeId) -> Vec<RequestId> {
        let is_there = |id: &RequestId| self.operations[*id as usize].node == Some(NodeId(node.0));
        self.waiting.iter().copied().filter(is_there).collect()
    }

    pub(super) fn request(&self, id: RequestId) -> Request {
        to_request(&self.operations[id as usize].op)
    }

    /// Fails a request to a node that is down. Returns its client.
    pub(super) fn refuse(&mut self, id: RequestId, now: Now) -> usize {
        self.end(id, Outcome::Fail(Reason::new("refused")), now).expect("it was just sent")
    }

    /// Records an outcome, where `None` means that no response came. Returns the client, if it was
    /// still waiting.
    pub(super) fn complete(
        &mut self,
        id: RequestId,
        outcome: Option<request::Outcome>,
        now: Now,
    ) -> Option<usize> {
        let op = &self.operations[id as usize].op;
        let recorded = match outcome {
            Some(request::Outcome::Done { answer, .. } | request::Outcome::Answered(answer)) => {
                self.judge_answer(op, answer)
            }
            Some(request::Outcome::Failed(failure)) if failure.kind == FailureKind::NoReplica => {
                Outcome::Fail(Reason::new(Reason::NO_REPLICA))
            }
            Some(request::Outcome::Failed(failure)) if failure.definite => {
                Outcome::Fail(Reason::new("failed"))
            }
            _ => Outcome::Info(Reason::new("unknown")),
        };
        self.end(id, recorded, now)
    }

    /// Converts a response to the outcome that the history records.
    fn judge_answer(&self, op: &Op, answer: Answer) -> Outcome {
        if matches!(answer, Answer::Refused(_)) {
            return Outcome::Fail(Reason::new("refused"));
        }
        match to_reply(op, answer) {
            Ok(reply) => Outcome::Ok(reply),
            Err(_) if self.expects_damage => Outcome::Info(Reason::new("damaged")),
            Err(answer) => panic!("{answer:?} is not a response to {op}"),
        }
    }

    /// Completes an operation in the history. Returns its client, unless it was already complete.
    fn end(&mut self, id: RequestId, outcome: Outcome, now: Now) -> Option<usize> {
        self.waiting.take(&id)?;
        let completed = Some(self.stamp(now));

        let operation = &mut self.operations[id as usize];
        if !operation.is_final() {
            self.generator.completed(operation.client, &operation.op, &outcome);
        }
        operation.completed = completed;
        operation.outcome = outcome;
        Some(operation.client.0 as usize)
    }

    pub(super) fn into_history(self) -> History {
        let operations = Operations::new(self.operations).expect("events are numbered in order");
        History { header: self.header, operations, complete: true }
    }
}

/// Converts a workload operation to the request that a client sends.
fn to_request(op: &Op) -> Request {
    if let Op::Transaction(transaction) = op {
        return Request::Write(Command::Transaction(to_transaction(transaction)).into());
    }

    let key = Arc::clone(&op.key().0);
    let local = op.is_local();
    let read = if local { Request::ReadLocal } else { Request::Read };
    let write = |command: Command| Request::Write(command.into());

    match op {
        Op::Read { .. } | Op::ReadList { .. } => read(Query::Get { key }),
        Op::List { .. } => read(Query::List { prefix: key }),
        Op::CompareAndSet { expect, value, .. } => {
            let expect = expect.as_ref().map(to_text);
            write(Command::CompareAndSet { key, expect, value: to_text(value) })
        }
        Op::Write { value, .. } => write(Command::Put { key, value: to_text(value) }),
        Op::Delete { .. } => write(Command::Delete { key }),
        Op::Increment { by, .. } => write(Command::Increment { key, by: *by }),
        Op::Add { by, .. } => Request::Mergeable(MergeableRequest::Add { key, by: *by }),
        Op::ReadSiblings { .. } => {
            Request::Mergeable(MergeableRequest::ReadSiblings { key, local })
        }
        Op::WriteSiblings { value, seen, .. } => {
            let value = to_text(value);
            let context = seen.context.as_str().into();
            Request::Mergeable(MergeableRequest::WriteSiblings { key, value, context })
        }
        other => panic!("no simulated workload sends {other}"),
    }
}

fn to_transaction(transaction: &Transaction) -> state::Transaction {
    state::Transaction {
        compare: transaction.conditions.iter().map(to_comparison).collect(),
        success: transaction.then.iter().map(to_operation).collect(),
        failure: transaction.otherwise.iter().map(to_operation).collect(),
    }
}

fn to_comparison(Condition(key, value): &Condition) -> Comparison {
    Comparison { key: Arc::clone(&key.0), op: Relation::Equal, value: value.as_ref().map(to_text) }
}

fn to_operation(step: &Step) -> state::Operation {
    let key = Arc::clone(&step.key().0);
    match step {
        Step::Read(_) | Step::ReadList(_) => state::Operation::Get { key },
        Step::Write(_, value) => state::Operation::Put { key, value: to_text(value) },
        Step::Delete(_) => state::Operation::Delete { key },
        Step::Increment(_, by) => state::Operation::Increment { key, by: *by },
        Step::Append(_, value) => state::Operation::Append { key, value: to_text(value) },
    }
}

fn to_text(value: &Value) -> Arc<str> {
    value.0.to_string().into()
}

/// Converts a response to a history reply. If the response doesn't fit the operation, returns it as
/// the error.
fn to_reply(op: &Op, answer: Answer) -> Result<Reply, Answer> {
    Ok(match (op, answer) {
        (Op::Transaction(transaction), Answer::Transacted { succeeded, results }) => {
            let steps = transaction.side(succeeded).iter();
            let replies = steps.zip(results).map(|(step, result)| to_step_reply(step, result));
            Reply::Transacted { succeeded, results: replies.collect() }
        }
        (Op::ReadList { .. }, Answer::Value(text)) => Reply::Listed(parse_list(text)),
        (_, Answer::Entries(entries)) => {
            Reply::Listed(entries.iter().map(|(_, text)| parse_value(text)).collect())
        }
        (_, Answer::Compared { swapped, observed }) => {
            Reply::Compared { swapped, observed: observed.as_ref().map(parse_value) }
        }
        (Op::Delete { .. }, Answer::Written | Answer::Deleted { .. }) => Reply::Deleted,
        (_, Answer::Written) => Reply::Written,
        (Op::Increment { .. }, Answer::Value(Some(sum))) => Reply::Incremented(parse_value(&sum)),
        (_, Answer::Value(text)) => Reply::Read(text.as_ref().map(parse_value)),
        (_, Answer::Siblings { values, context }) => {
            let values = values.iter().map(parse_value).collect();
            Reply::Siblings(Box::new(Siblings { values, context: context.to_string() }))
        }
        (_, answer) => return Err(answer),
    })
}

fn to_step_reply(step: &Step, result: Answer) -> StepReply {
    match (step, result) {
        (Step::Read(_), Answer::Value(text)) => StepReply::Read(text.as_ref().map(parse_value)),
        (Step::ReadList(_), Answer::Value(text)) => StepReply::Listed(parse_list(text)),
        _ => StepReply::Done,
    }
}

/// A damaged frame can change a value to any text.
fn parse_value(text: &Arc<str>) -> Value {
    Value(text.parse().unwrap_or(-1))
}

/// A list is stored as a JSON array of strings. A key without a value is an empty list.
fn parse_list(text: Option<Arc<str>>) -> Vec<Value> {
    let Some(text) = text else { return Vec::new() };
    let elements: Vec<Arc<str>> = serde_json::from_str(&text).expect("a list");
    elements.iter().map(parse_value).collect()
}
