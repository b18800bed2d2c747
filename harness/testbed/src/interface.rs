//! The cluster as faults see it: a few methods that change it, and methods that observe it.
//!
//! A fault may only use the observing methods to prove its effect. For example, a kill fault calls
//! `change` with `NodeChange::Kill`, and then looks at `process` and `exit` to confirm that the
//! node is gone. An `Ok` from `change` proves nothing: our tests also run every fault on a testbed
//! that ignores all changes, where the fault must report "no effect".

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use splitbrain_history::operation::NodeId;
use splitbrain_results::damage::Losses;
use splitbrain_targets::RequestError;
use splitbrain_targets::description::Request;
use splitbrain_targets::disk::{DiskControl, DiskReport};
use splitbrain_targets::{MemberChange, Members};
use splitbrain_targets::{Membership, Settings};
use splitbrain_tracer::{ClocksRead, FunctionPattern, Skew, Stall};
use tokio::sync::watch;

use super::host::breakpoints::Breakpoints;
use super::host::files::{DataChange, DataDir, FileName, Listing, LogPosition};
use super::host::{ExitStatus, ProcessInfo, ProcessSample, Program};
use super::layout::Layout;
use super::network::Links;
use super::status::{ClusterStatus, QuickPolling};
use crate::linux::process_table::ProcessStat;
use crate::linux::process_table::ProcessTable;

/// A change to one node. Signals and starts include the node's sidecars.
#[derive(Clone, Debug)]
pub enum NodeChange {
    /// Kill all processes, and wait until they are gone.
    Kill,
    /// Send the stop signal, and wait a bounded time for the node to exit. A timeout is not an
    /// error.
    Terminate,
    /// Stop all processes, and wait until the kernel reports them stopped.
    Pause,
    /// Stop some processes, without waiting for them.
    PauseSome(ProcessSample),
    /// Resume all processes.
    Resume,
    /// Start the node without waiting for it.
    Start,
    /// Wait until the node is ready after a [`NodeChange::Start`].
    AwaitReady,
    /// Start the node, and wait until it is ready.
    Restart,
    /// Start a spare or a former member, so that it can be added to the cluster. A former member
    /// loses its data first, if the store requires that.
    Join,
    /// Start a former member on the data that it had. It may exit in any way, and [`NodeChange::Leave`] ends it.
    Return,
    /// Give a node that is down another IP address, under the same host name.
    Move,
    /// Treat a joining node as a member from now on.
    Admit,
    /// Kill the node for good. Until another `Join`, all other changes to it are ignored.
    Leave,
    /// From now on, blame the fault if the running process stops safely, or a later one exits with
    /// an error.
    ExpectExit,
    /// None of the node's calls has failed since [`NodeChange::ExpectExit`], so it had no reason to stop.
    Spared,
    /// End [`NodeChange::ExpectExit`], restart the node if it has exited or refuses requests, and
    /// wait until it is ready.
    Revive,
    /// Change these settings, for all of the node's later starts.
    Configure(Settings),
    /// Change or copy the data directory.
    Data(DataChange),
    /// Replace the file layer's orders.
    Disk(DiskControl),
    /// Forbid (`true`) or allow all file writes by the main process, if there is one.
    ForbidWrites(bool),
    /// Skew the node's clocks, or set them right again.
    Clocks(Skew),
    /// Wait at most this long for a thread to enter the function. Then stop that thread, and the
    /// rest of its process.
    Stall(FunctionPattern, Duration),
    /// Resume a stalled process's other threads now, and the stalled thread after this delay.
    EndStall(Duration),
}

/// The outcome of [`Testbed::restore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restoration {
    /// The backup failed for this reason, so the cluster is unchanged.
    NoBackup(String),
    /// The cluster now runs on the backup, which took this long to make.
    Done(Duration),
}

/// One running execution of a user's command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandProcess {
    /// The execution's number in the run.
    pub number: u32,
    /// The command's name.
    pub name: String,
    /// The ID of its first process, and of its process group.
    pub pid: u32,
}

impl CommandProcess {
    /// Returns the command's live processes.
    pub fn family(&self) -> Vec<ProcessStat> {
        let mut family = ProcessTable::read().family(self.pid);
        family.retain(|process| !process.is_dead());
        family
    }
}

/// What a node's settings amount to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// All settings that have a value.
    pub settings: Settings,
    /// The output of the target's `version` command; empty if it has none.
    pub version: String,
    /// The node's IP address, if it has its own.
    pub address: Option<std::net::Ipv4Addr>,
    /// The command lines, environment variables and files that the node and its sidecars start with.
    pub inputs: Vec<String>,
}

/// A running cluster. A [`TargetFailure`](splitbrain_record::TargetFailure) error is a finding
/// about the store. Any other error is a problem with the machine or with a user's command.
#[async_trait]
pub trait Testbed: Send + Sync {
    // Changes.

    /// Changes one node.
    async fn change(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()>;

    /// Returns the links, to change and to observe.
    fn links(&self) -> &dyn Links;

    /// Notes that a fault is starting, which allows the exits that the target declares.
    fn begin_fault(&self) {}

    /// Ends a [`Testbed::begin_fault`]. TCP may keep delaying the nodes' messages for another
    /// `backoff`.
    fn end_fault(&self, _backoff: Duration) {}

    /// Asks a node to become the leader. Returns the store's reason if it refuses. A failed command
    /// is an error.
    async fn promote(&self, node: NodeId) -> anyhow::Result<Option<String>>;

    /// Asks a node for a membership change. Returns the store's reason if it refuses. A failed
    /// command is an error. Neither proves that nothing changed, because a response can be lost.
    async fn change_members(
        &self,
        via: NodeId,
        change: MemberChange,
    ) -> anyhow::Result<Option<String>>;

    /// Asks a node for the cluster's members. The error quotes the node's response.
    async fn members(&self, node: NodeId) -> Result<Members, RequestError>;

    /// Runs a user's command for a node, and returns its exit code and output.
    async fn run(&self, node: NodeId, line: &str) -> anyhow::Result<(u16, String)>;

    /// Sets or removes a node's cleanup command, replacing any previous one. It runs when the run
    /// ends, even if the harness is killed with SIGKILL.
    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()>;

    /// Sends one of a task's requests for a node, without retrying, and returns the response.
    async fn try_request(&self, _node: NodeId, _request: &Request) -> Result<String, RequestError> {
        Err(RequestError::Permanent("this testbed has no tasks".to_string()))
    }

    /// Backs up a node, and rebuilds the cluster from that backup.
    async fn restore(&self, _node: NodeId) -> anyhow::Result<Restoration> {
        Ok(Restoration::NoBackup("this testbed has no backups".to_string()))
    }

    /// Signals one of the user's running commands, and its children.
    fn signal_command(&self, _command: &CommandProcess, _signal: nix::sys::signal::Signal) {}

    // Observations.

    /// Returns the user's commands that are running on this machine.
    fn running_commands(&self) -> Vec<CommandProcess> {
        Vec::new()
    }

    /// Returns what a node would start with now.
    fn configuration(&self, _node: NodeId) -> anyhow::Result<Configuration> {
        Ok(Configuration::default())
    }

    /// Returns a process's place in its cluster.
    fn membership(&self, process: NodeId) -> Membership {
        if self.spares().contains(&process) { Membership::Outside } else { Membership::Member }
    }

    /// Runs a user's command that changes nothing, and returns its exit code.
    async fn probe(&self, node: NodeId, line: &str) -> anyhow::Result<u16>;

    /// Returns a status in which no sample is older than this call.
    async fn fresh_status(&self) -> ClusterStatus;

    /// Polls the status more often until the result is dropped. Returns `None` if nothing polls it.
    fn poll_quickly(&self) -> Option<QuickPolling> {
        None
    }

    /// Waits until the other nodes have a stable leader, and have all applied everything that is
    /// committed.
    async fn replicated_without(&self, node: NodeId) -> anyhow::Result<()>;

    /// Returns whether a node passes its readiness check now.
    async fn is_ready(&self, node: NodeId) -> bool;

    /// Returns a node's clock skew, and which clocks its server has read since the skew was set.
    async fn clocks_read(&self, _node: NodeId) -> anyhow::Result<ClocksRead> {
        Ok(ClocksRead::default())
    }

    /// Returns a node's currently stalled thread, if there is one.
    async fn stall(&self, _node: NodeId) -> anyhow::Result<Option<Stall>> {
        Ok(None)
    }

    /// Returns a node's main process, if it is alive.
    async fn process(&self, node: NodeId) -> Option<ProcessInfo>;

    /// Returns all live processes that belong to a node or its sidecars.
    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo>;

    /// Returns the exit status for a node's latest main process, or `None` while it is running.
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

    /// Returns the counters from a node's file layer, or `None` if the node has no file layer.
    async fn disk_report(&self, node: NodeId) -> Option<DiskReport>;

    /// Records a fault's damage to a node's files, and keeps copies of them. `own` lists damage that
    /// the caller did while the node was down. Without it, we take the file layer's record of its last
    /// power failure.
    async fn record_damage(&self, _node: NodeId, _own: Option<Losses>) {}

    /// Returns the complete lines that a node has printed since `position`, and advances
    /// `position`.
    async fn new_log_lines(&self, _node: NodeId, _position: &mut LogPosition) -> String {
        String::new()
    }

    /// Returns the breakpoints on the nodes' system calls, if those can be intercepted.
    fn breakpoints(&self) -> Option<&Breakpoints> {
        None
    }

    // The cluster's layout.

    /// Returns what never changes about the cluster.
    fn layout(&self) -> &Layout {
        static PLAIN: LazyLock<Layout> = LazyLock::new(Layout::default);
        &PLAIN
    }

    /// Returns the nodes that can be added to the cluster: the unused spares, and then any former
    /// members.
    fn spares(&self) -> Vec<NodeId>;

    /// Returns a service that is its own cluster, along with its status. The user's commands count
    /// as such a service.
    fn service(&self, _name: &str) -> Option<(Arc<dyn Testbed>, watch::Receiver<ClusterStatus>)> {
        None
    }

    /// Returns the processes that each name stands for, such as a service or a kind of node.
    fn named_processes(&self) -> BTreeMap<String, Vec<NodeId>> {
        BTreeMap::new()
    }

    /// Returns the time until which the workload wants faults suspended, or `None` if it has no way
    /// to ask.
    fn quiet_until(&self) -> Option<watch::Receiver<Instant>> {
        None
    }
}
