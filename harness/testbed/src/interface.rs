//! The cluster as faults see it: a few methods that change it, and methods that observe it.
//!
//! A fault proves its effect only with the observing methods. The result of a change proves nothing: the
//! tests also run every fault on a testbed that ignores all changes, where it must report "no effect".

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Leaders;
use splitbrain_targets::description::{FilePattern, FileRole, Request, Task};
use splitbrain_targets::disk::{DiskControl, DiskReport};
use splitbrain_targets::{MemberChange, Members, RequestError, Timeouts};
use splitbrain_tracer::{ClocksRead, FunctionPattern, Skew, Stall};
use tokio::sync::watch;

use super::host::breakpoints::Breakpoints;
use super::host::files::{DataChange, DataDir, FileName, Listing, LogPosition};
use super::host::{ExitStatus, ProcessInfo, ProcessSample, Program, Replacement};
use super::network::Links;
use super::status::ClusterStatus;

/// A change to one node. Signals and starts include the node's sidecars.
#[derive(Clone, Debug)]
pub enum NodeChange {
    /// Kill all processes, and wait until they are gone.
    Kill,
    /// Send the stop signal, and wait a bounded time for the exit. A timeout is not an error.
    Terminate,
    /// Stop all processes, and wait until the kernel reports them stopped.
    Pause,
    /// Stop some processes, without waiting for them.
    PauseSome(ProcessSample),
    /// Continue all processes.
    Resume,
    /// Start the node without waiting for it.
    Start,
    /// Wait until the node is ready after a [`NodeChange::Start`].
    AwaitReady,
    /// Start the node, and wait until it is ready.
    Restart,
    /// Get a node that is not a member ready to be added: start a spare, and restart a removed member
    /// without its data if the store requires that.
    Join,
    /// Blame the fault if the node exits with an error from now on, instead of counting a crash.
    ExpectExit,
    /// End [`NodeChange::ExpectExit`], start the node if it has exited, and wait until it is ready.
    Revive,
    /// Use another program from the next start on; `None` restores the target's own.
    Install(Option<Replacement>),
    /// Change or copy the data directory.
    Data(DataChange),
    /// Replace the orders of the file layer.
    Disk(DiskControl),
    /// Forbid (`true`) or allow all file writes by the main process, if there is one.
    ForbidWrites(bool),
    /// Make the clocks wrong, or right again.
    Clocks(Skew),
    /// Wait at most this long until a thread enters the function. Then stop it, and the rest of its process.
    Stall(FunctionPattern, Duration),
    /// Resume the rest of that process, and after this time the thread.
    EndStall(Duration),
}

/// A running cluster. A [`TargetFailure`](splitbrain_record::TargetFailure) error is a finding
/// about the store; any other error is a problem of the machine or of a user's command.
#[async_trait]
pub trait Testbed: Send + Sync {
    // Changes.

    /// Changes one node.
    async fn change(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()>;

    /// Returns the links, to change and to observe.
    fn links(&self) -> &dyn Links;

    /// Allows the exits that the description declares, because a fault begins.
    fn begin_fault(&self) {}

    /// Ends [`Testbed::begin_fault`]. TCP may hold back the nodes' messages for another `backoff`.
    fn end_fault(&self, _backoff: Duration) {}

    /// Asks a node to become the leader. Returns the store's refusal, if any; a failing command is an error.
    async fn promote(&self, node: NodeId) -> anyhow::Result<Option<String>>;

    /// Asks a node for a membership change. Returns the store's refusal, if any; a failing command is an
    /// error. Neither proves that nothing has changed, because an answer can be lost.
    async fn change_members(
        &self,
        via: NodeId,
        change: MemberChange,
    ) -> anyhow::Result<Option<String>>;

    /// Asks a node for the members of the cluster. The error quotes its answer.
    async fn members(&self, node: NodeId) -> Result<Members, String>;

    /// Runs a user's command for a node, and returns its exit code and output.
    async fn run(&self, node: NodeId, line: &str) -> anyhow::Result<(u16, String)>;

    /// Sets or removes a user's command that runs for a node when the run ends, even by SIGKILL of the
    /// harness. Replaces the node's previous command.
    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()>;

    /// Tries one request of a task for a node, and returns its answer.
    async fn try_request(&self, _node: NodeId, _request: &Request) -> Result<String, RequestError> {
        Err(RequestError::Permanent("this testbed has no tasks".to_string()))
    }

    // Observations.

    /// Runs a user's command that changes nothing, and returns its exit code.
    async fn probe(&self, node: NodeId, line: &str) -> anyhow::Result<u16>;

    /// Returns a status in which no sample is older than this call.
    async fn fresh_status(&self) -> ClusterStatus;

    /// Waits until the other nodes have a stable leader and have all applied what is committed.
    async fn replicated_without(&self, node: NodeId) -> anyhow::Result<()>;

    /// Returns whether a node passes its readiness check now.
    async fn is_ready(&self, node: NodeId) -> bool;

    /// Returns the error of a node's clocks, and the clocks that its server has read since that was set.
    async fn clocks_read(&self, _node: NodeId) -> anyhow::Result<ClocksRead> {
        Ok(ClocksRead::default())
    }

    /// Returns the thread of a node that is stalled now, if there is one.
    async fn stall(&self, _node: NodeId) -> anyhow::Result<Option<Stall>> {
        Ok(None)
    }

    /// Returns a node's main process, if it is alive.
    async fn process(&self, node: NodeId) -> Option<ProcessInfo>;

    /// Returns all live processes of a node and its sidecars.
    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo>;

    /// Returns the exit status of a node's latest main process; `None` while it runs.
    async fn exit(&self, node: NodeId) -> Option<ExitStatus>;

    /// Returns the executable that a node's main process runs.
    async fn program(&self, node: NodeId) -> Option<Program>;

    /// Lists a node's data directory or a copy of it; `None` if it does not exist.
    async fn list_data(&self, node: NodeId, dir: DataDir) -> anyhow::Result<Option<Listing>>;

    /// Reads a file in a node's data directory or in a copy of it; `None` if it does not exist.
    async fn read_data(
        &self,
        node: NodeId,
        dir: DataDir,
        file: &FileName,
    ) -> anyhow::Result<Option<Vec<u8>>>;

    /// Returns the counters of a node's file layer; `None` if the node has none.
    async fn disk_report(&self, node: NodeId) -> Option<DiskReport>;

    /// Returns the complete lines that a node has printed since `position`, and advances that.
    async fn new_log_lines(&self, _node: NodeId, _position: &mut LogPosition) -> String {
        String::new()
    }

    /// Returns the breakpoints on the system calls of the nodes, if they can be intercepted.
    fn breakpoints(&self) -> Option<&Breakpoints> {
        None
    }

    // The layout of the cluster.

    /// Returns the limits for waits on the store.
    fn timeouts(&self) -> Timeouts {
        Timeouts::default()
    }

    /// Returns how many leaders the store has.
    fn leaders(&self) -> Leaders {
        Leaders::One
    }

    /// Returns the nodes that can be added to the cluster later.
    fn spares(&self) -> Vec<NodeId>;

    /// Returns the processes that all nodes share, such as a lock service.
    fn services(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Returns a service that is a cluster of its own, with its status. The user's commands are one.
    fn service(&self, _name: &str) -> Option<(Arc<dyn Testbed>, watch::Receiver<ClusterStatus>)> {
        None
    }

    /// Returns the processes that each name stands for, such as a service or a kind of node.
    fn named_processes(&self) -> BTreeMap<String, Vec<NodeId>> {
        BTreeMap::new()
    }

    /// Returns every process that has a log.
    fn all_processes(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// For a service, returns the processes outside it with which it communicates.
    fn neighbors(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Returns the time until which the workload has asked for no faults, if it can ask.
    fn quiet_until(&self) -> Option<watch::Receiver<Instant>> {
        None
    }

    /// Returns the node of a sidecar, and any other process itself.
    fn parent(&self, process: NodeId) -> NodeId {
        process
    }

    /// Returns a task of the description.
    fn task(&self, _name: &str) -> Option<Task> {
        None
    }

    /// Returns the files that have this role, if the description names them.
    fn files_with(&self, _role: FileRole) -> Option<FilePattern> {
        None
    }
}
