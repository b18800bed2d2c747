//! The simulated clients: they send the operations of a real workload, and record a history.

use std::collections::BTreeSet;
use std::sync::Arc;

use splitbrain_workloads::history::{
    Header, History, Micros, Operation, OperationId, Operations, Timestamp,
};
use splitbrain_workloads::operation::{
    ClientId, NodeId, Op, Outcome, Reason, Reply, Siblings, Value,
};
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::workload::{Generator, WorkloadSpec};

use crate::request::{self, FailureKind, MergeableRequest, Request, RequestId};
use crate::state::{Answer, Command, Query};
use crate::types::Now;

/// Each client stays at one node.
const CLIENTS_PER_NODE: usize = 2;

pub(super) struct Clients {
    header: Header,
    generator: Box<dyn Generator + Send>,
    /// The index of an operation is the id of its request.
    operations: Vec<Operation>,
    waiting: BTreeSet<RequestId>,
    events: u64,
}

impl Clients {
    pub(super) fn new(workload: &WorkloadSpec, nodes: u16, seed: Seed) -> Self {
        Clients {
            header: Header::new(workload.kind(), nodes),
            generator: workload.generator(seed),
            operations: Vec::new(),
            waiting: BTreeSet::new(),
            events: 0,
        }
    }

    pub(super) fn count(&self) -> usize {
        CLIENTS_PER_NODE * usize::from(self.header.nodes)
    }

    fn stamp(&mut self, now: Now) -> Timestamp {
        self.events += 1;
        Timestamp { seq: self.events - 1, at: Micros(now.as_micros() as u64) }
    }

    /// Starts a client's next operation. Returns its node and request.
    pub(super) fn invoke(&mut self, client: usize, now: Now) -> Option<(usize, RequestId)> {
        let (node, op) = (client / CLIENTS_PER_NODE, self.generator.next(ClientId(client as u32))?);
        Some((node, self.record(client, node, op, false, now)))
    }

    pub(super) fn invoke_final(&mut self, node: usize, op: Op, now: Now) -> RequestId {
        self.record(self.count(), node, op, true, now)
    }

    fn record(
        &mut self,
        client: usize,
        node: usize,
        op: Op,
        is_final: bool,
        now: Now,
    ) -> RequestId {
        let (id, invoked) = (self.operations.len() as u32, self.stamp(now));
        self.operations.push(Operation {
            id: OperationId(id),
            client: ClientId(client as u32),
            node: Some(NodeId(node as u16 + 1)),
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

    pub(super) fn waiting_at(&self, node: usize) -> Vec<RequestId> {
        let is_there =
            |id: &RequestId| self.operations[*id as usize].node == Some(NodeId(node as u16 + 1));
        self.waiting.iter().copied().filter(is_there).collect()
    }

    pub(super) fn request(&self, id: RequestId) -> Request {
        let op = &self.operations[id as usize].op;
        let (key, local) = (Arc::clone(&op.key().0), op.is_local());
        let text = |value: &Value| value.0.to_string().into();
        match op {
            Op::Read { .. } if local => Request::ReadLocal(Query::Get { key }),
            Op::Read { .. } => Request::Read(Query::Get { key }),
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
        let outcome = match outcome {
            Some(request::Outcome::Answered(Answer::Refused(_))) => {
                Outcome::Fail(Reason::new("refused"))
            }
            Some(request::Outcome::Answered(answer)) => Outcome::Ok(reply(op, answer)),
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

fn reply(op: &Op, answer: Answer) -> Reply {
    // A damaged frame can change a value to any text.
    let value = |text: &Arc<str>| Value(text.parse().unwrap_or(-1));
    match (op, answer) {
        (Op::Delete { .. }, Answer::Written) => Reply::Deleted,
        (_, Answer::Written) => Reply::Written,
        (Op::Increment { .. }, Answer::Value(Some(sum))) => Reply::Incremented(value(&sum)),
        (_, Answer::Value(text)) => Reply::Read(text.as_ref().map(value)),
        (_, Answer::Siblings { values, context }) => {
            let (values, context) = (values.iter().map(value).collect(), context.to_string());
            Reply::Siblings(Box::new(Siblings { values, context }))
        }
        (_, answer) => panic!("{answer:?} is no answer to {op}"),
    }
}
