//! Forwards calls to groups that this node doesn't host, as happens with `replicas-per-shard`.
//!
//! We send the call to a group member, preferably the leader. That node's router hands the call to
//! its replica and returns the outcome.
//!
//! We try a second member only if the call definitely didn't reach the first. For example, if our
//! frame to n4 is dropped before being sent, we try n5. If the connection to n4 breaks after we
//! sent the frame, the outcome is unknown, and we don't retry.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::tag::{ROUTER, tag};
use super::task::{Host, Task, unknown};
use crate::codec;
use crate::replica::Effect;
use crate::request::{Failure, FailureKind, Outcome, Request, RequestId, TIMEOUT_MAX};
use crate::settings::{Bug, Bugs};
use crate::state::GroupId;
use crate::types::{NodeId, Now, millis};

/// The most forwarded calls that may be waiting for a response.
const FORWARDS_MAX: usize = 65_536;

/// A message between routers.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    Call(ForwardedCall),
    Response { number: u64, outcome: Outcome },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ForwardedCall {
    pub(super) number: u64,
    group: GroupId,
    request: Request,
    timeout_ms: u64,
}

/// The forwarded calls that are waiting for a response, and which member to ask next in each group.
pub(super) struct Forwards {
    /// Each group's members, with the preferred member first.
    members: Vec<Vec<NodeId>>,
    pending: BTreeMap<u64, Forward>,
    next_number: u64,
    bugs: Bugs,
}

pub(super) struct Forward {
    pub(super) call: RequestId,
    pub(super) group: GroupId,
    pub(super) request: Request,
    pub(super) deadline: Now,
    /// The members that we have sent the call to, in order.
    pub(super) asked: Vec<NodeId>,
}

impl Forwards {
    /// `first_number` must be random, so that a response to an earlier process matches nothing.
    pub(super) fn new(members: Vec<Vec<NodeId>>, first_number: u64, bugs: Bugs) -> Self {
        Forwards { members, pending: BTreeMap::new(), next_number: first_number, bugs }
    }

    /// Steers later calls away from the member that failed this call.
    fn avoid_receiver(&mut self, forward: &Forward) {
        let members = &mut self.members[forward.group.index()];
        if members.first() == forward.asked.last() {
            members.rotate_left(1);
        }
    }

    fn prefer(&mut self, group: GroupId, leader: NodeId) {
        let members = &mut self.members[group.index()];
        if let Some(at) = members.iter().position(|member| *member == leader) {
            members.rotate_left(at);
        }
    }

    /// Removes the calls for which `has_failed` holds.
    fn take_failed(&mut self, has_failed: impl Fn(&Forward) -> bool) -> Vec<Forward> {
        let failed = self.pending.extract_if(.., |_, forward| has_failed(forward));
        let failed: Vec<Forward> = failed.map(|(_, forward)| forward).collect();

        failed.iter().for_each(|forward| self.avoid_receiver(forward));
        failed
    }

    /// Forgets calls that are past their deadline. `Waits::expire_calls` notifies their tasks.
    pub(super) fn expire(&mut self, now: Now) {
        self.take_failed(|forward| forward.deadline <= now);
    }
}

impl Host {
    /// Sends a call to a member that we haven't tried yet, or fails the call.
    pub(super) fn forward(&mut self, mut forward: Forward) {
        let Forward { call, group, deadline, .. } = forward;
        let Some(members) = self.forwards.members.get(group.index()) else {
            return self.refuse(call, FailureKind::BadRequest, format!("{group} does not exist"));
        };
        let Some(&to) = members.iter().find(|member| !forward.asked.contains(member)) else {
            let why = format!("no replica of {group} can be reached from this node");
            return self.refuse(call, FailureKind::NoLeader, why);
        };
        if self.forwards.pending.len() >= FORWARDS_MAX {
            let why = "too many requests wait for other nodes; help: try again later";
            return self.refuse(call, FailureKind::Overloaded, why.to_string());
        }

        let number = self.forwards.next_number;
        self.forwards.next_number = number.wrapping_add(1);
        let timeout_ms = millis(deadline.saturating_sub(self.now));
        let call = ForwardedCall { number, group, request: forward.request.clone(), timeout_ms };
        self.send(to, &Message::Call(call), Some(number));

        forward.asked.push(to);
        self.forwards.pending.insert(number, forward);
    }

    fn refuse(&mut self, call: RequestId, kind: FailureKind, why: String) {
        self.waits.on_reply(call, Outcome::Failed(Failure::definite(kind, why)));
    }

    fn send(&mut self, to: NodeId, message: &Message, receipt: Option<u64>) {
        let mut payload = codec::encode(message);
        tag(ROUTER, &mut payload);
        self.groups.effects.push(Effect::Send { to, payload, replaceable: false, receipt });
    }

    pub(super) fn on_response(&mut self, from: NodeId, number: u64, outcome: Outcome) {
        let is_awaited = |forward: &Forward| forward.asked.last() == Some(&from);
        if !self.forwards.pending.get(&number).is_some_and(is_awaited) {
            return;
        }
        let forward = self.forwards.pending.remove(&number).expect("it was just found");

        match &outcome {
            Outcome::Done { source, .. } => {
                self.forwards.prefer(forward.group, source.leader.unwrap_or(from));
            }
            Outcome::Failed(_) => self.forwards.avoid_receiver(&forward),
            Outcome::Answered(_) => {}
        }
        self.waits.on_reply(forward.call, outcome);
    }

    pub(super) fn on_unsent(&mut self, receipt: u64) {
        if let Some(forward) = self.forwards.pending.remove(&receipt) {
            self.forwards.avoid_receiver(&forward);
            self.forward(forward);
        }
    }

    pub(super) fn on_link_lost(&mut self, node: NodeId) {
        for forward in self.forwards.take_failed(|forward| forward.asked.last() == Some(&node)) {
            if self.forwards.bugs.has(Bug::ResendForwardedWrite) {
                self.forward(forward);
                continue;
            }

            let why = format!("the request was forwarded to {node}, and its response may be lost");
            self.waits.on_reply(forward.call, unknown(&why));
        }
    }
}

/// Runs on a group member: executes another node's call, and sends back the outcome.
pub(super) async fn serve(task: Task, from: NodeId, call: ForwardedCall) {
    let ForwardedCall { number, group, request, timeout_ms } = call;
    let deadline = task.now() + Duration::from_millis(timeout_ms).min(TIMEOUT_MAX);

    let has_replica = task.host().groups.replica(group).is_some();
    let outcome = if has_replica && is_valid(&request) {
        task.call(group, request, deadline).await
    } else {
        let why = format!("the request is not valid for this node and {group}");
        Outcome::Failed(Failure::definite(FailureKind::BadRequest, why))
    };

    task.host().send(from, &Message::Response { number, outcome }, None);
}

/// The peer port has no authentication, so the request may come from anywhere.
fn is_valid(request: &Request) -> bool {
    request.validate().is_ok() && !matches!(request, Request::Configure(_))
}
