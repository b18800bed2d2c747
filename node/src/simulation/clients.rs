//! The simulated clients: they send the operations of a real workload, and record a history.

use std::collections::BTreeSet;
use std::sync::Arc;

use splitbrain_workloads::history::{
    Header, History, Micros, Operation, OperationId, Operations, Timestamp,
};
use splitbrain_workloads::operation::{
    ClientId, Condition, Key, NodeId, Op, Outcome, Reason, Reply, Siblings, Step, StepReply, Value,
};
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::workload::{Generator, written_keys};

use super::workload::Setup;
use crate::request::{self, FailureKind, MergeableRequest, Request, RequestId};
use crate::state::{self, Answer, Command, Comparison, Query, Relation};
use crate::types::{self, Now};

/// Each client stays at one node.
const CLIENTS_PER_NODE: usize = 2;

pub(super) struct Clients {
    header: Header,
    generator: Box<dyn Generator + Send>,
    /// The index of an operation is the id of its request.
    operations: Vec<Operation>,
    waiting: BTreeSet<RequestId>,
    events: u64,
    /// Whether a damaged frame can turn an answer into one of another kind.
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

    fn record(
        &mut self,
        client: usize,
        node: types::NodeId,
        op: Op,
        is_final: bool,
        now: Now,
    ) -> RequestId {
        let (id, invoked) = (self.operations.len() as u32, self.stamp(now));
        self.operations.push(Operation {
            id: OperationId(id),
            client: ClientId(client as u32),
            node: Some(NodeId(node.0)),
            op,
            is_final,
            via: None,
            waited: Micros(0),
            invoked,
            completed: None,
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
        let op = &self.operations[id as usize].op;
        if let Op::Transaction(transaction) = op {
            let compare = transaction.conditions.iter().map(|Condition(key, value)| Comparison {
                key: Arc::clone(&key.0),
                op: Relation::Equal,
                value: value.as_ref().map(text),
            });
            let transaction = state::Transaction {
                compare: compare.collect(),
                success: transaction.then.iter().map(step).collect(),
                failure: transaction.otherwise.iter().map(step).collect(),
            };
            return Request::Write(Command::Transaction(transaction).into());
        }
        let (key, local) = (Arc::clone(&op.key().0), op.is_local());
        let read = if local { Request::ReadLocal } else { Request::Read };
        match op {
            Op::Read { .. } | Op::ReadList { .. } => read(Query::Get { key }),
            Op::List { .. } => read(Query::List { prefix: key }),
            Op::CompareAndSet { expect, value, .. } => {
                let (expect, value) = (expect.as_ref().map(text), text(value));
                Request::Write(Command::CompareAndSet { key, expect, value }.into())
            }
            Op::Write { value, .. } => {
                Request::Write(Command::Put { key, value: text(value) }.into())
            }
            Op::Delete { .. } => Request::Write(Command::Delete { key }.into()),
            Op::Increment { by, .. } => Request::Write(Command::Increment { key, by: *by }.into()),
            Op::Add { by, .. } => Request::Mergeable(MergeableRequest::Add { key, by: *by }),
            Op::ReadSiblings { .. } => {
                Request::Mergeable(MergeableRequest::ReadSiblings { key, local })
            }
            Op::WriteSiblings { value, seen, .. } => {
                let (value, context) = (text(value), seen.context.as_str().into());
                Request::Mergeable(MergeableRequest::WriteSiblings { key, value, context })
            }
            other => panic!("no simulated workload sends {other}"),
        }
    }

    /// Fails a request to a node that is down. Returns its client.
    pub(super) fn refuse(&mut self, id: RequestId, now: Now) -> usize {
        self.end(id, Outcome::Fail(Reason::new("refused")), now).expect("it was just sent")
    }

    /// Records an outcome, or `None` if none came. Returns the client, if it was still waiting.
    pub(super) fn complete(
        &mut self,
        id: RequestId,
        outcome: Option<request::Outcome>,
        now: Now,
    ) -> Option<usize> {
        let op = &self.operations[id as usize].op;
        let outcome = outcome.map(|outcome| match outcome {
            request::Outcome::Done { answer, .. } => request::Outcome::Answered(answer),
            outcome => outcome,
        });
        let outcome = match outcome {
            Some(request::Outcome::Answered(Answer::Refused(_))) => {
                Outcome::Fail(Reason::new("refused"))
            }
            Some(request::Outcome::Answered(answer)) => match reply(op, answer) {
                Ok(reply) => Outcome::Ok(reply),
                Err(_) if self.expects_damage => Outcome::Info(Reason::new("damaged")),
                Err(answer) => panic!("{answer:?} is no answer to {op}"),
            },
            Some(request::Outcome::Failed(failure)) if failure.kind == FailureKind::NoReplica => {
                Outcome::Fail(Reason::new(Reason::NO_REPLICA))
            }
            Some(request::Outcome::Failed(failure)) if failure.definite => {
                Outcome::Fail(Reason::new("failed"))
            }
            _ => Outcome::Info(Reason::new("unknown")),
        };
        self.end(id, outcome, now)
    }

    fn end(&mut self, id: RequestId, outcome: Outcome, now: Now) -> Option<usize> {
        self.waiting.take(&id)?;
        let completed = Some(self.stamp(now));
        let operation = &mut self.operations[id as usize];
        if !operation.is_final {
            self.generator.completed(operation.client, &operation.op, &outcome);
        }
        (operation.completed, operation.outcome) = (completed, outcome);
        Some(operation.client.0 as usize)
    }

    pub(super) fn into_history(self) -> History {
        let operations = Operations::new(self.operations).expect("events are numbered in order");
        History { header: self.header, operations, complete: true }
    }
}

fn text(value: &Value) -> Arc<str> {
    value.0.to_string().into()
}

/// A damaged frame can change a value to any text.
fn value(text: &Arc<str>) -> Value {
    Value(text.parse().unwrap_or(-1))
}

fn list(text: Option<Arc<str>>) -> Vec<Value> {
    let parse = |text: Arc<str>| serde_json::from_str::<Vec<Arc<str>>>(&text).expect("a list");
    text.map(parse).unwrap_or_default().iter().map(value).collect()
}

fn step(step: &Step) -> state::Operation {
    let key = Arc::clone(&step.key().0);
    match step {
        Step::Read(_) | Step::ReadList(_) => state::Operation::Get { key },
        Step::Write(_, value) => state::Operation::Put { key, value: text(value) },
        Step::Delete(_) => state::Operation::Delete { key },
        Step::Increment(_, by) => state::Operation::Increment { key, by: *by },
        Step::Append(_, value) => state::Operation::Append { key, value: text(value) },
    }
}

/// Returns the answer as the error if it does not fit the operation.
fn reply(op: &Op, answer: Answer) -> Result<Reply, Answer> {
    Ok(match (op, answer) {
        (Op::Transaction(transaction), Answer::Transacted { succeeded, results }) => {
            let results = transaction.side(succeeded).iter().zip(results).map(|pair| match pair {
                (Step::Read(_), Answer::Value(text)) => StepReply::Read(text.as_ref().map(value)),
                (Step::ReadList(_), Answer::Value(text)) => StepReply::Listed(list(text)),
                _ => StepReply::Done,
            });
            Reply::Transacted { succeeded, results: results.collect() }
        }
        (Op::ReadList { .. }, Answer::Value(text)) => Reply::Listed(list(text)),
        (_, Answer::Entries(entries)) => {
            Reply::Listed(entries.iter().map(|(_, text)| value(text)).collect())
        }
        (_, Answer::Compared { swapped, observed }) => {
            Reply::Compared { swapped, observed: observed.as_ref().map(value) }
        }
        (Op::Delete { .. }, Answer::Written | Answer::Deleted { .. }) => Reply::Deleted,
        (_, Answer::Written) => Reply::Written,
        (Op::Increment { .. }, Answer::Value(Some(sum))) => Reply::Incremented(value(&sum)),
        (_, Answer::Value(text)) => Reply::Read(text.as_ref().map(value)),
        (_, Answer::Siblings { values, context }) => {
            let (values, context) = (values.iter().map(value).collect(), context.to_string());
            Reply::Siblings(Box::new(Siblings { values, context }))
        }
        (_, answer) => return Err(answer),
    })
}
