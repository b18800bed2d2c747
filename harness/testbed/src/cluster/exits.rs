//! Records node exits as events, and detects unexpected ones.
//!
//! For example, if we kill n1, its exit is recorded as requested. If n2 then dies of SIGSEGV,
//! nothing explains that, so we record a crash and wake anyone who is waiting for an unexpected
//! exit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, ExitCause, ProcessChange, TargetFailure, WorkerExit};
use splitbrain_targets::{AllowedExit, ExitWatch};
use tokio::sync::watch;

use super::Cluster;
use super::expected_exits::ExpectedExits;
use super::free_space::FreeSpace;
use crate::events::EventLog;
use crate::host::ExitStatus;
use crate::host::exit_kind::ExitKind;
use crate::host::log_tail::LogTail;
use crate::process::handle::{Exit, Purpose};

/// How long it can take from a process closing its sockets to its exit being reported.
const REPORT_DELAY: Duration = Duration::from_millis(50);

/// Records the exits in one cluster.
pub(super) struct ExitLog {
    events: Arc<EventLog>,
    expected: Mutex<ExpectedExits>,
    /// The first exit that neither a signal from the harness nor a fault explains.
    unexpected: watch::Sender<Option<(NodeId, ExitStatus)>>,
    shutdowns: Mutex<Shutdowns>,
    /// For each process that we killed or stopped, when it was started again; `None` while it is
    /// still down.
    ended: Mutex<BTreeMap<NodeId, Option<Instant>>>,
    /// The processes that may exit at any time: the commands in the user's workload, and former members.
    may_exit: Mutex<BTreeSet<NodeId>>,
    pub(super) space: FreeSpace,
}

/// Tracks when processes last exited, for any reason.
#[derive(Default)]
struct Shutdowns {
    in_progress: u32,
    latest: Option<Instant>,
}

/// A guard that marks a kill or stop as in progress until it is dropped.
pub(super) struct Shutdown<'a>(&'a ExitLog);

impl Drop for Shutdown<'_> {
    fn drop(&mut self) {
        self.0.expected().end_fault(Instant::now());

        let mut shutdowns = self.0.shutdowns.lock();
        shutdowns.in_progress -= 1;
        shutdowns.latest = Some(Instant::now());
    }
}

#[async_trait]
impl ExitWatch for ExitLog {
    async fn has_exit_since(&self, since: Instant) -> bool {
        // We know about our own kills in advance, but only learn of a node's own exit afterwards.
        if self.expected().allows_any() {
            tokio::time::sleep(REPORT_DELAY).await;
        }

        let shutdowns = self.shutdowns.lock();
        shutdowns.in_progress > 0 || shutdowns.latest.is_some_and(|latest| latest >= since)
    }
}

impl ExitLog {
    pub(super) fn new(
        events: Arc<EventLog>,
        by_design: Vec<AllowedExit>,
        directory: &Path,
    ) -> ExitLog {
        let expected = Mutex::new(ExpectedExits::new(by_design));
        let space = FreeSpace::new(directory, events.clone());
        ExitLog {
            events,
            expected,
            unexpected: watch::Sender::default(),
            shutdowns: Mutex::default(),
            ended: Mutex::default(),
            may_exit: Mutex::default(),
            space,
        }
    }

    /// Notes that we are about to shut down a process. The other nodes experience this as a fault,
    /// even during the audit.
    pub(super) fn begin_shutdown(&self) -> Shutdown<'_> {
        self.expected().begin_fault();
        self.shutdowns.lock().in_progress += 1;
        Shutdown(self)
    }

    /// Notes that we are about to kill or stop a process.
    pub(super) fn keep_down(&self, process: NodeId) {
        self.expected().keep_down(process);
        self.ended.lock().insert(process, None);
    }

    /// Notes that a main process has started.
    pub(super) fn started(&self, process: NodeId, pid: u32) {
        self.expected().started(process, pid);
        self.ended.lock().entry(process).and_modify(|until| *until = Some(Instant::now()));
    }

    pub(super) fn is_kept_down(&self, process: NodeId) -> bool {
        self.ended.lock().get(&process) == Some(&None)
    }

    /// Returns whether we kept a process down at any time after `since`.
    pub(super) fn was_ended_since(&self, process: NodeId, since: Instant) -> bool {
        self.ended
            .lock()
            .get(&process)
            .is_some_and(|until| until.is_none_or(|until| until >= since))
    }

    pub(super) fn allow_exits(&self, process: NodeId) {
        self.may_exit.lock().insert(process);
    }

    pub(super) fn forbid_exits(&self, process: NodeId) {
        self.may_exit.lock().remove(&process);
    }

    pub(super) fn expected(&self) -> MutexGuard<'_, ExpectedExits> {
        self.expected.lock()
    }

    /// Classifies an exit and emits an event for it. We skip commands, since only their caller
    /// cares how they exit.
    pub(super) fn record(&self, exit: Exit) {
        if exit.purpose == Purpose::Command {
            return;
        }
        self.shutdowns.lock().latest = Some(Instant::now());

        let mut exit = self.expected().classify(exit);
        if exit.cause == ExitCause::Crash && self.space.check().is_err() {
            exit.cause = ExitCause::Environment;
        }

        if matches!(exit.purpose, Purpose::Node(node) if self.may_exit.lock().contains(&node)) {
            exit.cause = ExitCause::Requested;
        }

        match exit.purpose {
            Purpose::Node(node) => self.record_main(node, &exit),
            Purpose::Worker(node) if exit.cause == ExitCause::Crash => {
                self.record_worker(node, &exit)
            }
            Purpose::Worker(_) | Purpose::Command => {}
        }
    }

    /// Implements [`NodeChange::Spared`](crate::NodeChange::Spared). An exit that we had put down to the
    /// fault is recorded again, as the crash that it was.
    pub(super) fn spare(&self, node: NodeId) {
        let Some((pid, status)) = self.expected().spare(node) else { return };
        let change = ProcessChange::Exited { status: status.to_string(), cause: ExitCause::Crash };
        self.events.emit(Event::Process { node, pid, change });
    }

    fn record_worker(&self, node: NodeId, &Exit { pid, status, .. }: &Exit) {
        let exit = match status.kind() {
            ExitKind::Clean => return,
            ExitKind::Crash => WorkerExit::Crashed(status.to_string()),
            ExitKind::Error | ExitKind::Signaled(_) => WorkerExit::Failed(status.to_string()),
        };
        self.events.emit(Event::WorkerExited { node, pid, exit });
    }

    fn record_main(&self, node: NodeId, exit: &Exit) {
        let change = ProcessChange::Exited { status: exit.status.to_string(), cause: exit.cause };
        self.events.emit(Event::Process { node, pid: exit.pid, change });
        if !matches!(exit.cause, ExitCause::Requested | ExitCause::Fault) {
            self.unexpected.send_modify(|first| *first = first.or(Some((node, exit.status))));
        }
    }
}

impl Cluster {
    /// Returns the log tail from a node's latest process.
    pub(super) async fn latest_output(&self, node: NodeId) -> LogTail {
        self.shared.files.log_tail(node, self.topology.nodes[&node].log_offsets()).await
    }

    /// Returns the members that are known to be down. After the last heal, nothing starts them again.
    pub async fn exited_nodes(&self) -> Vec<NodeId> {
        let mut exited = Vec::new();
        for node in self.current_members() {
            if self.host.owns_nodes()
                && self.host.main_process(node).await.is_none()
                && !self.restart_if_allowed(node).await.unwrap_or(false)
            {
                exited.push(node);
            }
        }
        exited
    }

    /// Waits for an unexpected exit while the cluster is starting, and returns an error message for
    /// it.
    pub async fn exit_before_ready(&self) -> String {
        let (node, status) = self.unexpected_exit().await;
        let mut failure = self.describe_exit(node, status, "before it was ready").await;
        if node != self.topology.first() && super::seed::is_unawaited(self.target.description()) {
            failure.details += "\n  = help: if this node needs a running seed, add `one-by-one: first-start` to the target";
        }
        if self.target.description().dials_own_client_address() {
            failure.details += "\n  = help: the target has no `{peer}`, so a node's own entry in `{all.dial}` is its client address. If the node listens there for its peers, write `{all.peer}` instead";
        }
        failure.to_string()
    }

    /// Waits for the first exit that neither the harness nor a fault explains.
    pub(super) async fn unexpected_exit(&self) -> (NodeId, ExitStatus) {
        let mut exits = self.exits.unexpected.subscribe();
        let first = exits.wait_for(Option::is_some).await.ok().and_then(|first| *first);
        first.expect("the cluster owns the sender")
    }

    /// Describes an unexpected exit, including the node's program and log tail.
    pub(super) async fn describe_exit(
        &self,
        node: NodeId,
        status: ExitStatus,
        when: &str,
    ) -> TargetFailure {
        let program = self.describe_program(node);
        let summary = format!("{node} crashed {when} ({status}) while running {program}");
        self.latest_output(node).await.failure(summary, "")
    }

    /// Says what a process runs: a Compose service, a sidecar, a script or a program's path.
    fn describe_program(&self, node: NodeId) -> String {
        let description = self.target.description();
        if let Some(service) = description.containers.nodes.get(usize::from(node.0) - 1) {
            return format!("the service {service}");
        }
        if description.containers.compose.is_some() {
            return "a dependency".to_string();
        }
        if let Some(sidecar) = self.topology.sidecars.get(&node) {
            return format!("`{sidecar}`");
        }

        let target = self.target_of(node).unwrap_or_else(|_| self.target.clone());
        if splitbrain_targets::description::program_name::is_launcher(target.program()) {
            return target.name().to_string();
        }
        target.program().display().to_string()
    }
}
