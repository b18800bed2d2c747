//! Tasks: procedures that call several groups in turn, written as `async` functions.
//!
//! There is no async runtime. We poll a task when a group responds to it or its timer is due, in an
//! order that depends only on the inputs, so the replica stays deterministic.
//!
//! For example, `task.call(g2, request, deadline).await` hands the request to g2 and suspends the
//! task. When g2 replies, perhaps many batches later, we mark the task as ready and poll it again.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use rand_xoshiro::Xoshiro256PlusPlus;

use super::forward::{Forward, Forwards};
use super::groups::Groups;
use crate::replica::Input;
use crate::request::{Failure, FailureKind, Outcome, Request, RequestId};
use crate::settings::sharded::ShardedSettings;
use crate::state::{Answer, Command, GroupId, ShardCommand, ShardMap, TransactionId};
use crate::types::{NodeId, Now};

/// How long a background task waits for a group to respond.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a task pauses before retrying a failed step.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Identifies a task. At most one task with each ID runs at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TaskId {
    Client(RequestId),
    /// A call from another node's router, identified by that node and its call number.
    Forwarded(NodeId, u64),
    Migration(GroupId),
    Delivery(TransactionId),
    InDoubt(GroupId),
    WaitingWriters(GroupId),
    Housekeeping,
}

/// The state that a node's tasks share.
pub(super) struct Host {
    pub(super) now: Now,
    /// All nodes in the cluster, in ascending order.
    pub(super) nodes: Vec<NodeId>,
    pub(super) groups: Groups,
    pub(super) forwards: Forwards,
    /// The number of cross-group lists in progress.
    pub(super) lists: usize,
    /// The router's cached shard map.
    pub(super) map: ShardMap,
    pub(super) random: Xoshiro256PlusPlus,
    pub(super) last_transaction: TransactionId,
    pub(super) waits: Waits,
}

/// The calls and timers that tasks are waiting for.
#[derive(Default)]
pub(super) struct Waits {
    calls: BTreeMap<RequestId, PendingCall>,
    next_call: RequestId,
    timers: BTreeSet<(Now, TaskId)>,
    ready: VecDeque<TaskId>,
}

/// A request to a group that hasn't responded yet.
struct PendingCall {
    task: TaskId,
    deadline: Now,
    outcome: Rc<Cell<Option<Outcome>>>,
}

impl Waits {
    pub(super) fn on_reply(&mut self, id: RequestId, outcome: Outcome) {
        if let Some(call) = self.calls.remove(&id) {
            call.outcome.set(Some(outcome));
            self.ready.push_back(call.task);
        }
    }

    /// Fails the calls that are past their deadline, since a group drops such requests without
    /// replying.
    pub(super) fn expire_calls(&mut self, now: Now) {
        let expired = self.calls.iter().filter(|(_, call)| call.deadline <= now);
        for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.on_reply(id, unknown("a group did not respond in time"));
        }
    }

    pub(super) fn on_tick(&mut self, now: Now) {
        while self.next_timer().is_some_and(|due| due <= now) {
            self.ready.extend(self.timers.pop_first().map(|(_, task)| task));
        }
    }

    pub(super) fn next_timer(&self) -> Option<Now> {
        self.timers.first().map(|(due, _)| *due)
    }
}

/// Builds the failure for a request that may have taken effect.
pub(super) fn unknown(message: &str) -> Outcome {
    let failure = Failure::definite(FailureKind::ForwardLost, message);
    Outcome::Failed(Failure { definite: false, ..failure })
}

/// A task's access to its node.
pub(super) struct Task {
    id: TaskId,
    host: Rc<RefCell<Host>>,
    pub(super) settings: Rc<ShardedSettings>,
}

impl Task {
    /// Borrows the shared state. The borrow must be dropped before the next `await`.
    pub(super) fn host(&self) -> RefMut<'_, Host> {
        self.host.borrow_mut()
    }

    pub(super) fn now(&self) -> Now {
        self.host().now
    }

    /// Sends a request to one of a group's replicas, which forwards it to the leader. The request
    /// is sent immediately, so several calls can run in parallel, and the caller doesn't have to
    /// await the result.
    pub(super) fn call(&self, group: GroupId, request: Request, deadline: Now) -> Reply {
        let host = &mut *self.host();
        let outcome = Rc::new(Cell::new(None));
        let id = host.waits.next_call;
        host.waits.next_call += 1;
        let call = PendingCall { task: self.id, deadline, outcome: Rc::clone(&outcome) };
        host.waits.calls.insert(id, call);

        if host.groups.replica(group).is_some() {
            host.groups.step_one(host.now, group, Input::Request { id, request, deadline });
        } else {
            host.forward(Forward { call: id, group, request, deadline, asked: Vec::new() });
        }
        Reply(outcome)
    }

    /// Appends a command to a group's log, like [`Task::call`].
    pub(super) fn propose(&self, group: GroupId, command: ShardCommand) -> Reply {
        let request = Request::Write(Command::Shard(Box::new(command)).into());
        self.call(group, request, self.now() + CALL_TIMEOUT)
    }

    pub(super) async fn sleep(&self, pause: Duration) {
        let due = self.now() + pause;
        self.host().waits.timers.insert((due, self.id));
        poll_fn(|_| if self.now() >= due { Poll::Ready(()) } else { Poll::Pending }).await;
    }
}

/// A future that yields a call's outcome.
pub(super) struct Reply(Rc<Cell<Option<Outcome>>>);

impl Future for Reply {
    type Output = Outcome;

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Outcome> {
        self.0.take().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Outcome {
    /// Returns the response, or `None` for a failure.
    pub(super) fn answer(&self) -> Option<&Answer> {
        match self {
            Outcome::Done { answer, .. } | Outcome::Answered(answer) => Some(answer),
            Outcome::Failed(_) => None,
        }
    }

    pub(super) fn is_written(&self) -> bool {
        self.answer() == Some(&Answer::Written)
    }
}

/// A node's running tasks.
pub(super) struct Tasks {
    pub(super) host: Rc<RefCell<Host>>,
    settings: Rc<ShardedSettings>,
    running: BTreeMap<TaskId, Pin<Box<dyn Future<Output = ()>>>>,
}

impl Tasks {
    pub(super) fn new(host: Host, settings: ShardedSettings) -> Self {
        Tasks {
            host: Rc::new(RefCell::new(host)),
            settings: Rc::new(settings),
            running: BTreeMap::new(),
        }
    }

    /// Starts a task, unless one with this id is running.
    pub(super) fn spawn<F>(&mut self, id: TaskId, body: impl FnOnce(Task) -> F)
    where
        F: Future<Output = ()> + 'static,
    {
        if let Entry::Vacant(slot) = self.running.entry(id) {
            self.host.borrow_mut().waits.ready.push_back(id);
            let task =
                Task { id, host: Rc::clone(&self.host), settings: Rc::clone(&self.settings) };
            slot.insert(Box::pin(body(task)));
        }
    }

    /// Runs the tasks until all of them are blocked.
    pub(super) fn run(&mut self) {
        loop {
            let Some(id) = self.host.borrow_mut().waits.ready.pop_front() else { return };
            let Some(task) = self.running.get_mut(&id) else { continue };
            if task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                self.running.remove(&id);
            }
        }
    }
}
