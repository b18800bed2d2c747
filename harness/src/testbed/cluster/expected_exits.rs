//! Tracks which exits a fault explains.
//!
//! A node whose disk fails, or whose data was damaged, is right to exit with an error, and in some stores a
//! member that is removed or cut off exits too. Any other exit of its own is a crash. Expectations are
//! kept per process, because exits are reported after they happen.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_reports::record::ExitCause;
use splitbrain_workloads::operation::NodeId;

use crate::store::ExitsByDesign;
use crate::testbed::host::ExitStatus;
use crate::testbed::host::exit_kind::ExitKind;
use crate::testbed::local::process::{Exit, Purpose};

/// The C library's messages for the errors of a failing disk (strerror(3)).
const DISK_ERRORS: [&str; 3] = ["No space left on device", "Input/output error", "File too large"];

/// The nodes and processes that may exit with an error.
#[derive(Debug, Default)]
pub(super) struct ExpectedExits {
    nodes: BTreeSet<NodeId>,
    /// With the node, because processes in different containers or on different hosts can have the same ID.
    pids: BTreeSet<(NodeId, u32)>,
    /// The nodes that were under a disk fault at any time.
    ever: BTreeSet<NodeId>,
    /// The latest main process of each node.
    latest: BTreeMap<NodeId, u32>,
    /// The processes whose removal from the cluster was requested, with each exit code that they may have.
    removed: BTreeSet<(NodeId, u32, i32)>,
    /// The number of active partitions of which each node is a victim.
    partitions: BTreeMap<NodeId, u32>,
    /// The nodes that are down because they were cut off.
    fenced: BTreeSet<NodeId>,
    by_design: ExitsByDesign,
}

impl ExpectedExits {
    pub(super) fn new(by_design: ExitsByDesign) -> ExpectedExits {
        ExpectedExits { by_design, ..ExpectedExits::default() }
    }

    /// Allows a node's live process to exit, and all that are started until [`ExpectedExits::end`].
    pub(super) fn begin(&mut self, node: NodeId, pid: Option<u32>) {
        self.nodes.insert(node);
        self.ever.insert(node);
        self.pids.extend(pid.map(|pid| (node, pid)));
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

    /// Notes the start of a node's main process.
    pub(super) fn started(&mut self, node: NodeId, pid: u32) {
        self.latest.insert(node, pid);
        self.fenced.remove(&node);
        if self.nodes.contains(&node) {
            self.pids.insert((node, pid));
        }
    }

    /// Withdraws the permission from a node and its latest process, which has survived the fault.
    pub(super) fn end(&mut self, node: NodeId) {
        self.nodes.remove(&node);
        self.pids.retain(|(of, pid)| *of != node || self.latest.get(&node) != Some(pid));
    }

    /// Returns the text that shows a crash in a node's log if a disk fault excuses its exit code. A Go
    /// program exits with 2 both after a nil dereference and after a deliberate panic.
    pub(super) fn hidden_crash_marker(&self, node: NodeId) -> Option<&'static str> {
        let is_allowed = ExitStatus::Code(2).is_among(&self.by_design.disk_error);
        (self.ever.contains(&node) && !is_allowed).then_some("panic: runtime error")
    }

    /// Returns whether a log line reports a disk error that a fault explains.
    pub(super) fn excuses(&self, node: NodeId, line: &str) -> bool {
        self.ever.contains(&node) && DISK_ERRORS.iter().any(|error| line.contains(error))
    }

    /// Notes that a partition has made a node its victim.
    pub(super) fn cut_off(&mut self, node: NodeId) {
        *self.partitions.entry(node).or_default() += 1;
    }

    /// Notes the end of a partition. Returns whether the node must be started again, because this was
    /// its last one and it has exited by design.
    pub(super) fn reconnected(&mut self, node: NodeId) -> bool {
        let partitions = self.partitions.entry(node).or_default();
        *partitions = partitions.saturating_sub(1);
        *partitions == 0 && self.fenced.remove(&node)
    }

    /// Attributes an expected exit to the fault.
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
        let is_cut_off = self.partitions.get(&node).is_some_and(|count| *count > 0);
        let is_fenced = is_cut_off && status.is_among(&self.by_design.cut_off);
        if is_fenced && exit.purpose == Purpose::Node(node) {
            self.fenced.insert(node);
        }

        let reports_error =
            status.kind() == ExitKind::Error || status.is_among(&self.by_design.disk_error);
        let is_expected =
            is_fenced || (has_disk_fault && reports_error) || self.has_left(node, &exit);
        if is_expected { Exit { cause: ExitCause::Fault, ..exit } } else { exit }
    }

    /// Returns whether this is an allowed exit of a node whose removal was requested.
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

    #[test]
    fn only_disk_errors_of_a_victim_are_excused_in_logs() {
        let mut expected = ExpectedExits::default();
        expected.begin(NodeId(1), Some(7));
        expected.end(NodeId(1));
        let full = "PANIC: could not write to log file: No space left on device";
        assert!(expected.excuses(NodeId(1), full));
        assert!(!expected.excuses(NodeId(2), full), "it had no disk fault");
        assert!(!expected.excuses(NodeId(1), "TRAP: FailedAssertion"));
    }

    #[test]
    fn a_panic_a_clean_exit_and_a_signal_remain_crashes() {
        let mut expected = ExpectedExits::default();
        expected.begin(NodeId(1), Some(7));
        let abort = ExitStatus::Signal(Signal::SIGABRT as i32);
        for status in [ExitStatus::Code(0), ExitStatus::Code(101), ExitStatus::Code(139), abort] {
            assert_eq!(cause(&mut expected, 7, status), ExitCause::Crash);
        }
        let too_large = ExitStatus::Signal(Signal::SIGXFSZ as i32);
        assert_eq!(cause(&mut expected, 7, too_large), ExitCause::Fault);
    }

    fn by_design(exits: &str) -> ExpectedExits {
        let text = format!("exits-by-design: {exits}");
        let description = crate::store::description::Description::parse(&text).unwrap();
        ExpectedExits::new(description.launch.exits_by_design)
    }

    #[test]
    fn an_abort_by_design_is_allowed_under_a_disk_fault_also_behind_a_shell() {
        let mut expected = by_design("{ disk-error: [SIGABRT] }");
        assert_eq!(cause(&mut expected, 7, ExitStatus::Signal(6)), ExitCause::Crash);

        expected.begin(NodeId(1), Some(7));
        assert_eq!(cause(&mut expected, 7, ExitStatus::Signal(6)), ExitCause::Fault);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(134)), ExitCause::Fault);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(139)), ExitCause::Crash);
    }

    #[test]
    fn a_node_that_exits_when_cut_off_is_started_after_its_last_partition() {
        let mut expected = by_design("{ cut-off: [3] }");
        expected.cut_off(NodeId(1));
        expected.cut_off(NodeId(1));
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(1)), ExitCause::Crash);
        assert_eq!(cause(&mut expected, 7, ExitStatus::Code(3)), ExitCause::Fault);

        assert!(!expected.reconnected(NodeId(1)));
        assert!(expected.reconnected(NodeId(1)));
        assert_eq!(cause(&mut expected, 8, ExitStatus::Code(3)), ExitCause::Crash);
    }
}
