//! The calls and reports on the channel between the harness and the reaper.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use super::output::Capture;
use super::stopping::StopRequest;
use crate::host::ExitStatus;
use crate::linux::process_table::Root;

/// A call to the reaper. Each returns `Result<u32, String>`: the process ID, or why it was refused.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ReaperCall {
    /// Fork a process that waits for [`ReaperCall::Run`].
    Prepare(ProcessSpec, Capture),
    /// Let a prepared process exec its program.
    Run { pid: u32 },
    /// Run a prepared process when the reaper shuts down.
    Defer { pid: u32 },
    /// Send a signal to a child and its whole family.
    Signal { pid: u32, signal: i32 },
    /// Ask a child's process group to shut down.
    Stop { pid: u32, stop: StopRequest },
}

/// A report from the reaper.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The process was forked. This comes before the call's response, and before any other report
    /// about the process.
    Forked { pid: u32, purpose: Purpose },
    /// The kernel reported the process stopped.
    Stopped { pid: u32 },
    /// The kernel reported the process continued.
    Continued { pid: u32 },
    /// The process has exited. `asked` is true if a signal from the reaper explains the status.
    Exited { pid: u32, status: ExitStatus, asked: bool },
    /// Another member of process group `pid` crashed after its parent had exited.
    Crashed { pid: u32, member: u32, status: ExitStatus },
    /// The process and its whole group have exited. After a kill, so have its daemons.
    Gone { pid: u32 },
    /// No children are left, and the reaper is exiting.
    Empty,
}

/// What a supervised process is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Purpose {
    /// A node, a sidecar or a service.
    Node(NodeId),
    /// A process that a node started itself.
    Worker(NodeId),
    /// A target's command, a check script or a driver.
    Command,
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Purpose::Node(node) => node.fmt(f),
            Purpose::Worker(node) => write!(f, "a worker of {node}"),
            Purpose::Command => f.write_str("a command"),
        }
    }
}

/// The parameters for starting a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessSpec {
    /// What the process is for.
    pub purpose: Purpose,
    /// The program: a path, or a name that is looked up on `PATH`.
    pub program: PathBuf,
    /// The arguments, without the program's name.
    pub args: Vec<String>,
    /// Variables added to the harness's environment.
    pub env: BTreeMap<String, String>,
    /// The working directory, which must exist. A node must not share it, because we assume that
    /// any orphan in that directory belongs to the node.
    pub cwd: PathBuf,
    /// The file that standard output is appended to. It is created if necessary.
    pub stdout: PathBuf,
    /// The file that standard error is appended to. It is created if necessary.
    pub stderr: PathBuf,
}

impl ProcessSpec {
    /// Returns the process's own directory, if it has one.
    pub(crate) fn directory(&self) -> Option<&Path> {
        match self.purpose {
            Purpose::Node(_) => Some(&self.cwd),
            Purpose::Worker(_) | Purpose::Command => None,
        }
    }

    /// Returns the data that identifies the process's descendants, once we know its `pid`.
    pub(crate) fn root(&self, pid: u32, reaper: u32) -> Root {
        match self.directory() {
            Some(directory) => Root { pid, directory: directory.into(), reaper: Some(reaper) },
            None => Root::alone(pid),
        }
    }
}
