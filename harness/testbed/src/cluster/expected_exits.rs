//! Decides whether a fault explains an exit, or whether the node crashed.
//!
//! A node is right to stop if its disk fails, and to exit with an error if its data is damaged. In
//! some stores a removed member exits too. The target can also declare exits that are allowed under
//! any fault. Any other exit is a crash.
//!
//! For example, if n1's syncs fail and n1 aborts, that is a *safe stop*. If n1 dies of SIGSEGV
//! instead, or n2 aborts, that is a crash.
//!
//! Exits are reported with a delay, so we track these expectations per process rather than per
//! node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use splitbrain_history::operation::NodeId;
use splitbrain_record::ExitCause;
use splitbrain_targets::AllowedExit;
use tokio::sync::watch;

use crate::host::ExitStatus;
use crate::host::exit_kind::ExitKind;
use crate::process::handle::{Exit, Purpose};

/// How long we still allow declared exits and safe stops after a heal. For example, a paused node
/// only notices that its lease has expired once it runs again, and an abort may take a while.
const AFTER_HEAL: Duration = Duration::from_secs(3);

/// The process that was running when its node's disk began to fail.
#[derive(Clone, Copy, Debug)]
struct Victim {
    pid: u32,
    /// When its time for a safe stop is over, or `None` while the disk is still failing.
    until: Option<Instant>,
}

impl Victim {
    fn may_stop(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() < until)
    }
}

/// The nodes and processes that may exit with an error.
#[derive(Debug, Default)]
pub(super) struct ExpectedExits {
    nodes: BTreeSet<NodeId>,
    /// Includes the node, because processes in different containers can have
    /// the same PID.
    pids: BTreeSet<(NodeId, u32)>,
    /// The victim of each node's latest disk fault.
    victims: BTreeMap<NodeId, Victim>,
    /// The nodes that are down after a safe stop, with their exits.
    safe_stops: BTreeMap<NodeId, ExitStatus>,
    /// Each node's latest main process.
    latest: BTreeMap<NodeId, u32>,
    /// The processes that we asked to remove from the cluster, with one entry per allowed exit
    /// code.
    removed: BTreeSet<(NodeId, u32, i32)>,
    /// The number of active faults on any node. A fault on the leader can also make a follower lose
    /// its lease.
    active_faults: u32,
    /// The time until which healed faults still allow declared exits.
    allowed_until: Option<Instant>,
    /// The nodes that are down after a declared exit, or after a safe stop that outlasted its fault.
    to_restart: watch::Sender<BTreeSet<NodeId>>,
    /// The nodes that the harness killed or stopped. The code that took them down also restarts
    /// them.
    kept_down: BTreeSet<NodeId>,
    by_design: Vec<AllowedExit>,
}

impl ExpectedExits {
    pub(super) fn new(by_design: Vec<AllowedExit>) -> ExpectedExits {
        ExpectedExits { by_design, ..ExpectedExits::default() }
    }

    /// Allows a node's current process to exit, as well as any process started before
    /// [`ExpectedExits::end`].
    pub(super) fn begin(&mut self, node: NodeId, pid: Option<u32>) {
        self.nodes.insert(node);
        if let Some(pid) = pid {
            self.pids.insert((node, pid));
            self.victims.insert(node, Victim { pid, until: None });
        }
    }

    /// Allows a node's latest process to exit with one of `codes`.
    pub(super) fn removes(&mut self, node: NodeId, codes: &[i32]) {
        if let Some(pid) = self.latest.get(&node) {
            self.removed.extend(codes.iter().map(|code| (node, *pid, *code)));
        }
    }

    /// Returns whether a node's latest process may exit because it was removed.
    pub(super) fn may_have_left(&self, node: NodeId) -> bool {
        self.removed.iter().any(|(of, pid, _)| *of == node && self.latest.get(&node) == Some(pid))
    }

    /// Notes that a node's main process has started.
    pub(super) fn started(&mut self, node: NodeId, pid: u32) {
        self.latest.insert(node, pid);
        self.to_restart.send_if_modified(|nodes| nodes.remove(&node));
        self.safe_stops.remove(&node);
        self.kept_down.remove(&node);
        if self.nodes.contains(&node) {
            self.pids.insert((node, pid));
        }
    }

    /// Stops allowing exits for a node and its latest process, which survived the fault.
    pub(super) fn end(&mut self, node: NodeId) {
        self.nodes.remove(&node);
        self.pids.retain(|(of, pid)| *of != node || self.latest.get(&node) != Some(pid));

        if let Some(victim) = self.victims.get_mut(&node) {
            victim.until.get_or_insert(Instant::now() + AFTER_HEAL);
        }
        if self.safe_stops.contains_key(&node) {
            self.to_restart.send_if_modified(|nodes| nodes.insert(node));
        }
    }

    /// Returns whether a node's latest process has met a failing disk, and may still stop for that.
    pub(super) fn may_stop_safely(&self, node: NodeId) -> bool {
        let victim = self.victims.get(&node);
        victim
            .is_some_and(|victim| victim.may_stop() && self.latest.get(&node) == Some(&victim.pid))
    }

    /// Notes that a disk fault never hit a node. If we took an exit for a safe stop, returns that exit.
    pub(super) fn spare(&mut self, node: NodeId) -> Option<(u32, ExitStatus)> {
        let victim = self.victims.remove(&node)?;
        self.pids.remove(&(node, victim.pid));
        Some((victim.pid, self.safe_stops.remove(&node)?))
    }

    /// Returns a node's exit, if it is down after a safe stop.
    pub(super) fn safe_stop(&self, node: NodeId) -> Option<ExitStatus> {
        self.safe_stops.get(&node).copied()
    }

    /// Returns whether an exit of this node could make [`ExpectedExits::needs_restart`] true.
    pub(super) fn may_need_restart(&self, node: NodeId) -> bool {
        !self.by_design.is_empty() || self.may_stop_safely(node) || self.needs_restart(node)
    }

    /// Allows the declared exits, until shortly after the matching [`ExpectedExits::end_fault`].
    pub(super) fn begin_fault(&mut self) {
        self.active_faults += 1;
    }

    /// Notes that a fault is over, but may affect the nodes until `end`.
    pub(super) fn end_fault(&mut self, end: Instant) {
        self.active_faults -= 1;
        self.allowed_until = self.allowed_until.max(Some(end + AFTER_HEAL));
    }

    pub(super) fn is_under_fault(&self) -> bool {
        self.active_faults > 0 || self.allowed_until.is_some_and(|until| Instant::now() < until)
    }

    /// Returns whether any node is currently allowed to exit on its own.
    pub(super) fn allows_any(&self) -> bool {
        let is_leaving = self.latest.keys().any(|node| self.may_have_left(*node));
        let has_reason = is_leaving || !self.by_design.is_empty();
        let may_stop = self.victims.keys().any(|node| self.may_stop_safely(*node));
        !self.nodes.is_empty() || may_stop || (has_reason && self.is_under_fault())
    }

    /// Prevents the automatic restart of a node that the harness is about to kill or stop.
    pub(super) fn keep_down(&mut self, node: NodeId) {
        self.kept_down.insert(node);
    }

    /// Returns whether a node is down after an allowed exit, and no fault will restart it.
    pub(super) fn needs_restart(&self, node: NodeId) -> bool {
        self.to_restart.borrow().contains(&node) && !self.kept_down.contains(&node)
    }

    /// Makes a node due for a restart, unless another process has already replaced `pid`.
    pub(super) fn restart_after_crash(&mut self, node: NodeId, pid: u32) -> bool {
        let is_main = self.latest.get(&node) == Some(&pid);
        if is_main {
            self.to_restart.send_if_modified(|nodes| nodes.insert(node));
        }
        is_main
    }

    /// Returns a receiver for the nodes that are down after an allowed exit.
    pub(super) fn watch_restarts(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.to_restart.subscribe()
    }

    /// Blames an exit on the fault if we expected it.
    pub(super) fn classify(&mut self, exit: Exit) -> Exit {
        let (node, has_disk_fault) = match exit.purpose {
            Purpose::Node(node) => (node, self.pids.contains(&(node, exit.pid))),
            Purpose::Worker(node) => (node, self.nodes.contains(&node)),
            Purpose::Command => return exit,
        };
        if exit.cause == ExitCause::Requested {
            return exit;
        }

        let status = exit.status;
        if status.is_deliberate() && self.is_of_victim(node, &exit) {
            if exit.purpose == Purpose::Node(node) {
                self.note_safe_stop(node, status);
            }
            return Exit { cause: ExitCause::Fault, ..exit };
        }
        if (has_disk_fault && status.kind() == ExitKind::Error) || self.has_left(node, &exit) {
            // Healing the fault will restart the node.
            return Exit { cause: ExitCause::Fault, ..exit };
        }

        if !self.is_under_fault() || !status.is_among(&self.by_design) {
            return exit;
        }
        if exit.purpose == Purpose::Node(node) {
            self.to_restart.send_if_modified(|nodes| nodes.insert(node));
        }
        Exit { cause: ExitCause::Fault, ..exit }
    }

    /// Returns whether the process that exited has met a failing disk, or is a worker of one that has.
    fn is_of_victim(&self, node: NodeId, exit: &Exit) -> bool {
        let Some(victim) = self.victims.get(&node) else { return false };
        victim.may_stop() && (exit.pid == victim.pid || exit.purpose == Purpose::Worker(node))
    }

    fn note_safe_stop(&mut self, node: NodeId, status: ExitStatus) {
        // An exit may be reported after the next process has started.
        if !self.may_stop_safely(node) {
            return;
        }

        self.safe_stops.insert(node, status);
        // As long as the disk is failing, the restart is left to the heal.
        if !self.nodes.contains(&node) {
            self.to_restart.send_if_modified(|nodes| nodes.insert(node));
        }
    }

    /// Returns whether the node exited with an allowed code after we asked to remove it.
    fn has_left(&self, node: NodeId, exit: &Exit) -> bool {
        let ExitStatus::Code(code) = exit.status else { return false };
        let main = match exit.purpose {
            Purpose::Worker(_) => self.latest.get(&node),
            Purpose::Node(_) | Purpose::Command => Some(&exit.pid),
        };
        main.is_some_and(|pid| self.removed.contains(&(node, *pid, code)))
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal;

    use super::*;

    fn cause(expected: &mut ExpectedExits, pid: u32, status: ExitStatus) -> ExitCause {
        let exit = Exit { purpose: Purpose::Node(NodeId(1)), pid, status, cause: ExitCause::Crash };
        expected.classify(exit).cause
    }

    #[test]
    fn a_node_may_exit_with_an_error_only_during_a_disk_fault() {
        let mut expected = ExpectedExits::default();
        let refused = ExitStatus::Code(74);
        expected.started(NodeId(1), 6);
        expected.begin(NodeId(1), Some(7));
        expected.started(NodeId(1), 8);
        expected.started(NodeId(2), 9);
        assert_eq!(
            cause(&mut expected, 6, refused),
            ExitCause::Crash,
            "it exited before the fault"
        );
        assert_eq!(cause(&mut expected, 9, refused), ExitCause::Crash, "another node");
        expected.begin(NodeId(2), Some(6));
        assert_eq!(
            cause(&mut expected, 6, refused),
            ExitCause::Crash,
            "the same ID at another node"
        );
        expected.end(NodeId(1));
        assert_eq!(cause(&mut expected, 7, refused), ExitCause::Fault, "reported late");
        assert_eq!(cause(&mut expected, 8, refused), ExitCause::Crash, "it had survived the fault");
    }

    #[test]
    fn a_removed_member_may_exit_only_with_a_listed_code() {
        let mut expected = ExpectedExits::default();
        expected.started(NodeId(1), 7);
        expected.removes(NodeId(1), &[0]);
        expected.started(NodeId(1), 8);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(0)), ExitCause::Fault);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(2)), ExitCause::Crash);
        assert_eq!(
            cause(&mut expected, 8, ExitStatus::Code(0)),
            ExitCause::Crash,
            "it has rejoined"
        );
    }

    const ABORT: ExitStatus = ExitStatus::Signal(Signal::SIGABRT as i32);

    /// Returns the expectations once the disk has begun to fail under n1's process 7.
    fn with_failing_disk() -> ExpectedExits {
        let mut expected = ExpectedExits::default();
        expected.started(NodeId(1), 7);
        expected.begin(NodeId(1), Some(7));
        expected
    }

    #[test]
    fn an_exit_a_panic_and_an_abort_are_safe_stops_but_a_segmentation_fault_is_not() {
        for status in [0, 1, 101, 134].map(ExitStatus::Code).into_iter().chain([ABORT]) {
            let mut expected = with_failing_disk();
            assert_eq!(cause(&mut expected, 7, status), ExitCause::Fault, "{status}");
            assert_eq!(expected.safe_stop(NodeId(1)), Some(status));
            assert!(!expected.needs_restart(NodeId(1)), "its disk is still failing");
        }

        for status in [ExitStatus::Code(139), ExitStatus::Signal(Signal::SIGSEGV as i32)] {
            assert_eq!(cause(&mut with_failing_disk(), 7, status), ExitCause::Crash, "{status}");
        }
    }

    #[test]
    fn an_abort_on_restart_is_a_crash() {
        let mut expected = with_failing_disk();
        expected.started(NodeId(1), 8);
        assert_eq!(cause(&mut expected, 8, ABORT), ExitCause::Crash);
    }

    #[test]
    fn a_safe_stop_may_end_shortly_after_the_heal() {
        let mut expected = with_failing_disk();
        expected.end(NodeId(1));
        assert_eq!(cause(&mut expected, 7, ABORT), ExitCause::Fault);
        assert!(expected.needs_restart(NodeId(1)));

        let mut later = with_failing_disk();
        later.end(NodeId(1));
        later.victims.get_mut(&NodeId(1)).unwrap().until = Some(Instant::now());
        assert_eq!(cause(&mut later, 7, ABORT), ExitCause::Crash);
    }

    #[test]
    fn a_declared_exit_is_allowed_from_the_start_of_any_fault_until_shortly_after_its_heal() {
        let mut expected = ExpectedExits::new(vec![AllowedExit::Code(3)]);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(3)), ExitCause::Crash);

        expected.begin_fault();
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(1)), ExitCause::Crash);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(3)), ExitCause::Fault);
        expected.end_fault(Instant::now() - AFTER_HEAL);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(3)), ExitCause::Crash);

        expected.begin_fault();
        expected.end_fault(Instant::now());
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(3)), ExitCause::Fault);
    }

    #[test]
    fn a_node_is_restarted_after_a_declared_exit_unless_a_fault_keeps_it_down() {
        let mut expected = ExpectedExits::new(vec![AllowedExit::Code(3)]);
        expected.begin_fault();

        for pid in [7, 8] {
            expected.started(NodeId(1), pid);
            assert!(!expected.needs_restart(NodeId(1)));
            cause(&mut expected, pid, ExitStatus::Code(3));
            assert!(expected.needs_restart(NodeId(1)));
            expected.keep_down(NodeId(1));
            assert!(!expected.needs_restart(NodeId(1)));
        }
    }
}
