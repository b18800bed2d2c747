//! Decides whether a node executes, forwards or refuses a request. Implements the `routing` switch.
//!
//! We forward a request at most once. For example, follower n2 forwards a put to leader n1. If the
//! frame is never sent, the put fails definitely. If the connection breaks afterwards, n1 may have
//! executed it, so we tell the client that the outcome is unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use super::action::Action;
use super::backpressure::{LISTED_BYTES_MAX, WAITING_MAX};
use super::context::Context;
use super::message::Message;
use super::{Core, Role};
use crate::request::{
    Failure, FailureKind, Outcome, Request, RequestId, RoleName, Source, TIMEOUT_MAX,
};
use crate::settings::{Bug, Reads, Routing};
use crate::state::{Answer, LIST_BYTES_MAX, LIST_ENTRIES_MAX, Query};
use crate::types::{EntryId, Gtid, LeaderId, NodeId, Now, millis};

/// Who sent a request, and how long they will wait for its outcome.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    /// The node that forwarded the request; `None` if the client is talking to us directly.
    via: Option<NodeId>,
    id: RequestId,
    pub(crate) deadline: Now,
}

/// The requests that can be waiting at a node in any role.
#[derive(Debug)]
pub(crate) struct Requests {
    forwards: BTreeMap<RequestId, Forward>,
    next_forward: RequestId,
    /// Reads with `consistency=session` that wait until their entry's index is applied.
    session_reads: Vec<SessionRead>,
}

#[derive(Debug)]
struct SessionRead {
    caller: Caller,
    query: Query,
    /// The entry that the read must see.
    after: EntryId,
}

/// A request that was forwarded to the leader and awaits its response.
#[derive(Debug)]
struct Forward {
    caller: Caller,
    to: NodeId,
    is_write: bool,
}

impl Requests {
    /// `first_forward` must be random, so that a response to an earlier process matches nothing.
    pub(crate) fn new(first_forward: RequestId) -> Self {
        Requests {
            forwards: BTreeMap::new(),
            next_forward: first_forward,
            session_reads: Vec::new(),
        }
    }

    pub(crate) fn expire_forwards(&mut self, now: Now) {
        self.forwards.retain(|_, forward| forward.caller.deadline > now);
    }
}

impl Core {
    pub(crate) fn on_request(&mut self, id: RequestId, request: Request, deadline: Now) {
        let caller = Caller { via: None, id, deadline };
        self.execute(caller, request);
    }

    pub(crate) fn on_forward(
        &mut self,
        from: NodeId,
        id: RequestId,
        request: Request,
        timeout_ms: u64,
    ) {
        let deadline = self.cx.now + Duration::from_millis(timeout_ms).min(TIMEOUT_MAX);
        let caller = Caller { via: Some(from), id, deadline };

        if !self.cx.membership.contains(from) {
            self.cx.refuse(caller, FailureKind::NoLeader, format!("{from} is not a member"));
        } else if self.is_leader() {
            self.execute(caller, request);
        } else {
            let message = format!("{} was asked to lead but is not the leader", self.cx.me);
            self.cx.refuse(caller, FailureKind::NotLeader, message);
        }
    }

    /// Serves a request if any role can, and otherwise leaves it to the leader.
    fn execute(&mut self, caller: Caller, request: Request) {
        let reads_locally = self.cx.settings.reads == Reads::Any
            || (self.cx.has_bug(Bug::StaleFollowerRead) && !self.is_leader());

        match request {
            Request::Promote => self.promote(caller),
            Request::Mergeable(_) => {
                let message = "siblings and add exist only with leaders=many or none; help: use \
                               /kv and /increment";
                self.cx.refuse(caller, FailureKind::Unsupported, message);
            }
            Request::ReadAfter { query, after } => self.read_after(caller, query, after),
            Request::ReadLocal(query) => self.read_locally(caller, &query),
            Request::Read(query) if reads_locally => self.read_locally(caller, &query),
            Request::ReadBounded { query, max_staleness_ms } if self.is_fresh(max_staleness_ms) => {
                self.read_locally(caller, &query);
            }
            request => match &mut self.role {
                Role::Leader(leader) => leader.on_request(&mut self.cx, caller, request),
                _ => self.leave_to_leader(caller, request),
            },
        }
    }

    /// Redirects the caller to the leader, or forwards its request there.
    fn leave_to_leader(&mut self, caller: Caller, request: Request) {
        let Some(LeaderId { node: to, .. }) = self.followed() else {
            return self.cx.refuse(caller, FailureKind::NoLeader, "no leader is known here");
        };

        let cx = &mut self.cx;
        if cx.settings.routing == Routing::Redirect {
            cx.counters.redirected += 1;
            cx.counters.rejected += 1;
            let failure = Failure::definite(FailureKind::NotLeader, format!("{to} leads"));
            return cx.fail(caller, Failure { leader: Some(to), ..failure });
        }

        self.forward(caller, to, request);
    }

    /// Sends a request to the leader `to`, and remembers who is waiting for the response.
    fn forward(&mut self, caller: Caller, to: NodeId, request: Request) {
        let Core { cx, requests, .. } = self;
        if requests.forwards.len() >= WAITING_MAX {
            let message =
                "too many requests are waiting for the leader's response; help: try again later";
            return cx.refuse(caller, FailureKind::Overloaded, message);
        }

        let id = requests.next_forward;
        requests.next_forward = id.wrapping_add(1);
        requests.forwards.insert(id, Forward { caller, to, is_write: request.is_write() });

        cx.counters.forwarded += 1;
        let timeout_ms = millis(caller.deadline.saturating_sub(cx.now));
        cx.send(to, Message::Forward { id, request, timeout_ms });
    }

    pub(crate) fn on_forwarded(&mut self, from: NodeId, id: RequestId, outcome: Outcome) {
        if self.requests.forwards.get(&id).is_some_and(|forward| forward.to == from)
            && let Some(forward) = self.requests.forwards.remove(&id)
        {
            self.cx.reply(forward.caller, outcome);
        }
    }

    pub(crate) fn on_forward_unsent(&mut self, id: RequestId) {
        if let Some(Forward { caller, to, .. }) = self.requests.forwards.remove(&id) {
            let message = format!("{to} leads, but cannot be reached from this node");
            self.cx.refuse(caller, FailureKind::NoLeader, message);
        }
    }

    /// Fails the requests forwarded to node `to` (or to any node, if `None`), because their
    /// responses may be lost.
    pub(crate) fn fail_forwards(&mut self, to: Option<NodeId>) {
        let forwards = &mut self.requests.forwards;
        let lost = forwards.extract_if(.., |_, forward| to.is_none_or(|to| forward.to == to));
        for (_, Forward { caller, is_write, .. }) in lost {
            let message = "the request was forwarded to the leader, and its response may be lost";
            let failure = Failure::definite(FailureKind::ForwardLost, message);
            self.cx.fail(caller, Failure { definite: !is_write, ..failure });
        }
    }

    /// Read-your-writes at any node. Waits until the index in `after` is applied, and serves the
    /// read only if exactly that entry is there. Otherwise the write was lost, or never reached
    /// this log.
    fn read_after(&mut self, caller: Caller, query: Query, after: EntryId) {
        if after.index > self.cx.state.applied() {
            return self.queue_session_read(SessionRead { caller, query, after });
        }

        if self.cx.log.epochs().id_at(after.index) == Some(after) {
            self.read_locally(caller, &query);
        } else if caller.via.is_none() && !self.is_leader() {
            self.leave_to_leader(caller, Request::ReadAfter { query, after });
        } else {
            let message = format!(
                "another entry stands in the place of {}, so that write is not in this log; \
                 help: it is lost, or was never acknowledged",
                Gtid(after)
            );
            self.cx.refuse(caller, FailureKind::PositionLost, message);
        }
    }

    fn queue_session_read(&mut self, read: SessionRead) {
        if self.requests.session_reads.len() >= WAITING_MAX {
            let message = "too many reads wait for new entries; help: try again later";
            return self.cx.refuse(read.caller, FailureKind::Overloaded, message);
        }
        self.requests.session_reads.push(read);
    }

    /// Drops the session reads that timed out, and executes the ones whose index is now applied.
    pub(crate) fn serve_session_reads(&mut self) {
        let now = self.cx.now;
        let applied = self.cx.state.applied();
        let waiting = &mut self.requests.session_reads;
        waiting.retain(|read| read.caller.deadline > now);

        let due: Vec<_> = waiting.extract_if(.., |read| read.after.index <= applied).collect();
        for SessionRead { caller, query, after } in due {
            self.read_after(caller, query, after);
        }
    }

    fn read_locally(&mut self, caller: Caller, query: &Query) {
        if let Role::Leader(leader) = &self.role {
            leader.answer_read(&mut self.cx, caller, query);
        } else if let Some(answer) = self.cx.read_or_refuse(caller, query) {
            let source = self.source(self.cx.state.applied());
            self.cx.reply(caller, Outcome::Done { answer, source });
        }
    }

    /// An upper bound on how stale the applied state is, if known.
    fn staleness(&self) -> Option<Duration> {
        match &self.role {
            Role::Leader(leader) => leader.staleness(&self.cx),
            _ => self.cx.freshness.staleness(self.cx.now),
        }
    }

    /// Whether the applied state is known to be at most this old.
    fn is_fresh(&self, max_staleness_ms: u64) -> bool {
        self.staleness().is_some_and(|age| age <= Duration::from_millis(max_staleness_ms))
    }

    pub(crate) fn source(&self, index: u64) -> Source {
        if let Role::Leader(leader) = &self.role {
            return leader.source(&self.cx, index);
        }
        let lag = self.cx.freshness.leader_committed.saturating_sub(self.cx.state.applied());
        Source {
            leader: self.leader(),
            lag_entries: self.followed().map(|_| lag),
            ..self.cx.source(self.role_name(), self.epoch(), index, self.staleness())
        }
    }
}

impl Context {
    /// Builds a [`Source`], leaving out the fields that depend on a leader.
    pub(crate) fn source(
        &self,
        role: RoleName,
        epoch: u64,
        index: u64,
        age: Option<Duration>,
    ) -> Source {
        Source {
            node: self.me,
            role,
            epoch,
            index,
            gtid: self.log.id_at(index).filter(|id| id.leader_id != LeaderId::NONE),
            leader: None,
            lag_entries: None,
            lag_ms: age.map(millis),
            acknowledgement: None,
        }
    }

    /// Reads the applied state. If a list is too large, replies with an error and returns `None`.
    pub(crate) fn read_or_refuse(&mut self, caller: Caller, query: &Query) -> Option<Answer> {
        let is_list = match query {
            Query::Scope(scope) => scope.listing.is_some(),
            query => matches!(query, Query::List { .. }),
        };
        if is_list && self.listed >= LISTED_BYTES_MAX {
            let message = "too many large lists are read at once; help: try again later";
            self.refuse(caller, FailureKind::Overloaded, message);
            return None;
        }

        let Some(answer) = self.state.read(query) else {
            let message = format!(
                "the list has more than {LIST_ENTRIES_MAX} entries or {LIST_BYTES_MAX} bytes; \
                 help: use a longer prefix"
            );
            self.fail(caller, Failure::definite(FailureKind::TooLarge, message));
            return None;
        };

        if is_list {
            self.listed += answer.bytes();
        }
        Some(answer)
    }

    pub(crate) fn reply(&mut self, caller: Caller, outcome: Outcome) {
        match caller.via {
            None => self.actions.push(Action::Reply { id: caller.id, outcome }),
            Some(node) => self.send(node, Message::Forwarded { id: caller.id, outcome }),
        }
    }

    pub(crate) fn fail(&mut self, caller: Caller, failure: Failure) {
        self.reply(caller, Outcome::Failed(failure));
    }

    /// Fails a request that was not attempted, and counts it.
    pub(crate) fn refuse(&mut self, caller: Caller, kind: FailureKind, message: impl AsRef<str>) {
        self.counters.rejected += 1;
        self.fail(caller, Failure::definite(kind, message));
    }
}
