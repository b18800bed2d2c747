//! The boundary between a cluster and the place where its nodes run.
//!
//! A [`Host`] starts, signals and lists processes, runs commands, and gives access to files. No path,
//! `/proc` entry or closure crosses it, and every call is async, so a host may be remote.
//!
//! This directory has the trait, the hosts, and the types that they share.

pub(crate) mod breakpoints;
pub mod compose;
pub(crate) mod container;
pub(crate) mod detached;
pub(crate) mod exit_kind;
pub(crate) mod external;
pub(crate) mod files;
pub mod kubernetes;
pub mod local;
pub mod log_tail;
mod sample;
pub mod ssh;

pub use self::files::{NodeFile, NodeFiles};
pub use self::local::files::LocalFiles;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_tracer::TraceCall;

use crate::process::command_host::Invocation;
pub use sample::ProcessSample;
use splitbrain_results::secret;
use splitbrain_targets::{Target, Topology};

/// The time between two checks while waiting for a node to change its state.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the nodes to which a load balancer now sends new connections.
pub type Balancer = Box<dyn Fn() -> Vec<NodeId> + Send + Sync>;

/// The machines that run a cluster. Here a "node" is anything that the description starts: a member, a
/// spare, a sidecar or a service.
#[async_trait]
pub trait Host: Send + Sync {
    /// Returns whether the nodes are the run's own: started by it, watched for exits, and killed at its end.
    fn owns_nodes(&self) -> bool;

    /// Returns whether the nodes run on a file layer that injects disk faults.
    fn has_file_layer(&self) -> bool;

    /// Starts a node, with the target's own program unless a replacement is given.
    async fn start(&self, node: NodeId, program: Option<&Replacement>) -> anyhow::Result<()>;

    /// Signals all processes of a node, and waits a bounded time for the effect.
    ///
    /// # Errors
    ///
    /// [`TargetFailure`](splitbrain_record::TargetFailure) if a node that has exited is paused or resumed.
    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()>;

    /// Forbids or allows all file writes by a node's main process, if there is one.
    async fn forbid_writes(&self, node: NodeId, forbid: bool) -> anyhow::Result<()>;

    /// Returns a node's main process, if it is alive and visible.
    async fn main_process(&self, node: NodeId) -> Option<ProcessInfo>;

    /// Returns all live processes of a node.
    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo>;

    /// Returns the exit status of a node's latest main process, waiting at most `timeout` for it.
    async fn exit_status(&self, node: NodeId, timeout: Duration) -> Option<ExitStatus>;

    /// Returns the executable that a node's main process runs.
    async fn program(&self, node: NodeId) -> Option<Program>;

    /// Passes a call to the tracer of a node, and returns its result as JSON. The node must have
    /// [`Instrument::Tracer`].
    async fn trace(&self, node: NodeId, _call: TraceCall) -> anyhow::Result<serde_json::Value> {
        anyhow::bail!("{node} cannot be traced")
    }

    /// Runs a command that concerns a node, and returns its exit code and output.
    async fn run(
        &self,
        node: NodeId,
        argv: &[String],
        timeout: Duration,
    ) -> anyhow::Result<(u16, String)>;

    /// Sets or removes a command line that runs for a node when the run ends, even by SIGKILL of the
    /// harness or a lost connection. Replaces the node's previous command.
    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()>;

    /// Returns the breakpoints on system calls, if this host can intercept them.
    fn breakpoints(&self) -> Option<&breakpoints::Breakpoints> {
        None
    }

    /// Returns the containers of the nodes, if commands can run in them.
    fn containers(&self) -> Option<&dyn Containers> {
        None
    }

    /// Returns the files of the nodes.
    fn files(&self) -> &dyn NodeFiles;

    /// Returns the load balancer that clients follow, if there is one.
    fn balancer(&self) -> Option<Balancer> {
        None
    }

    /// Kills the nodes that the host owns, and reports their exits.
    ///
    /// # Errors
    ///
    /// If the host lost control of its nodes, so that the run says nothing about the store.
    async fn shutdown(&self) -> anyhow::Result<()>;

    /// Releases the machines after [`Host::shutdown`], once no connection leads to them any more.
    async fn disconnect(&self) {}

    /// Waits until a machine with nodes or an instrument is gone or unusable, and returns the error to report.
    async fn fails(&self) -> anyhow::Error {
        std::future::pending().await
    }
}

/// Containers that hold the user's commands.
#[async_trait]
pub trait Containers: Send + Sync {
    /// Returns the executable files in a directory of a running container and in its subdirectories.
    async fn programs(&self, process: NodeId, directory: &Path) -> anyhow::Result<Vec<PathBuf>>;

    /// Changes execution `number` of a command so that it runs in a container.
    fn wrap(&self, process: NodeId, number: u32, invocation: &mut Invocation);

    /// Signals the processes of an execution, or all processes in the container for `None`.
    async fn signal(
        &self,
        process: NodeId,
        execution: Option<u32>,
        signal: nix::sys::signal::Signal,
    ) -> anyhow::Result<()>;
}

/// Expands the placeholders in a user's command line, including `{pid}`, and runs it. Secrets in the output
/// are masked.
pub(super) async fn run_line(
    host: &dyn Host,
    target: &Target,
    topology: &Topology,
    node: NodeId,
    line: &str,
) -> anyhow::Result<(u16, String)> {
    let line = with_pid(host, node, line).await;
    let timeout = target.description().timeouts().command;
    let (code, output) = run_template(host, target, topology, node, &line, timeout).await?;
    Ok((code, secret::masked(&output)))
}

/// Replaces `{pid}` in a command line with the ID of a node's main process.
pub(super) async fn with_pid(host: &dyn Host, node: NodeId, line: &str) -> String {
    let pid = host.main_process(node).await.map_or(0, |process| process.pid);
    line.replace("{pid}", &pid.to_string())
}

/// Expands a command line for a node and runs it, both on the node's machine.
pub(super) async fn run_template(
    host: &dyn Host,
    target: &Target,
    topology: &Topology,
    node: NodeId,
    line: &str,
    timeout: Duration,
) -> anyhow::Result<(u16, String)> {
    match &topology.remote {
        Some(remote) => remote.run(node, line, timeout).await,
        None => host.run(node, &target.argv(line, node, topology)?, timeout).await,
    }
}

/// A signal to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// SIGKILL.
    Kill,
    /// The description's stop signal, SIGTERM by default. It is not an error if the node keeps running.
    Terminate,
    /// SIGSTOP.
    Pause,
    /// SIGSTOP to some of its processes, without waiting for them. The node does not count as paused.
    PauseSome(ProcessSample),
    /// SIGCONT.
    Resume,
}

/// Instrumentation that a node must be started with, so that a fault can reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Instrument {
    /// A file layer that injects disk faults.
    Disk,
    /// A file layer that records all changes, for crash images.
    Recording,
    /// A tracer, which gives it false clocks and can set breakpoints in it.
    Tracer,
    /// A filter that stops these system calls at breakpoints.
    Calls(breakpoints::FileCall),
}

/// A live process, as the kernel of its host reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessInfo {
    /// The process ID on its host.
    pub pid: u32,
    /// The start time in the host's own unit. It tells apart processes that had the same ID.
    pub started: u64,
    /// Whether the process is stopped.
    pub is_stopped: bool,
    /// Whether its file size limit allows any write.
    pub may_write_files: bool,
}

impl ProcessInfo {
    /// Returns whether a user's command reported the process, and no kernel. Then `pid` is 0, and
    /// `started` is a hash of the command's output.
    pub fn is_from_command(&self) -> bool {
        self.pid == 0
    }
}

/// A program that a node runs instead of the target's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    /// A copy of the target's own program, in the run directory.
    Copy,
    /// The executable that the suite names.
    File(PathBuf),
}

impl Replacement {
    /// The value of `to` that means a copy of the target's own program.
    pub const COPY: &str = "copy";
}

impl fmt::Display for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Replacement::Copy => f.write_str(Self::COPY),
            Replacement::File(path) => path.display().fmt(f),
        }
    }
}

/// The executable of a running process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// Its path on the host, for display.
    pub path: String,
    /// The SHA-256 of its contents, in hexadecimal.
    pub sha256: String,
}

/// The way in which a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitStatus {
    /// It returned this exit code.
    Code(i32),
    /// It died from the signal with this number.
    Signal(i32),
}

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            ExitStatus::Code(code) => write!(f, "exit code {code}"),
            ExitStatus::Signal(number) => match nix::sys::signal::Signal::try_from(number) {
                Ok(signal) => write!(f, "signal {}", signal.as_str()),
                Err(_) => write!(f, "signal {number}"),
            },
        }
    }
}
