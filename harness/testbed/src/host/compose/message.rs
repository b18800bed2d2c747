//! The calls that the harness sends to an agent in a container.

use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use super::wiring::Interface;
use crate::ProcessSample;
use crate::host::ProcessInfo;
use crate::network::remote::LinksCall;

/// A call to an agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ComposeCall {
    /// Returns the container's network interfaces.
    Interfaces,
    /// Send all packets for these interfaces to the switch.
    Divert(Vec<Interface>),
    /// Returns the addresses that the container has gained since `Divert`.
    AddedAddresses,
    /// Returns the other ends of the container's TCP connections.
    Partners,
    /// Run the switch between these interfaces.
    StartSwitch(Vec<(NodeId, Interface)>),
    /// Give the node's next start a new assertion file.
    RotateAssertions,
    /// Returns the next new bytes of an assertion file, if there are any.
    ReadAssertions,
    /// Returns the executable files in this directory and its subdirectories, inside the node's
    /// container.
    Programs(std::path::PathBuf),
    /// A call to the switch.
    Links(LinksCall),
    /// Returns the longest retransmission delay among the node's connections.
    Backoff,
    /// Returns the [`NodeProcesses`] as they were when the call arrived.
    Processes(ProcessCall),
}

impl From<LinksCall> for ComposeCall {
    fn from(call: LinksCall) -> ComposeCall {
        ComposeCall::Links(call)
    }
}

/// A call that acts on a node's processes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ProcessCall {
    /// Treat the container that was just started as the node.
    Adopt,
    /// Change nothing.
    Observe,
    /// Send this signal number to all of the node's processes.
    SignalAll(i32),
    /// Send this signal number to the main process only.
    SignalMain(i32),
    /// Send this signal number to the processes with this `NAME=VALUE` in their environment.
    SignalMarked(i32, String),
    /// Send SIGSTOP to some processes.
    PauseSome(ProcessSample),
    /// Forbid or allow file writes by the main process.
    ForbidWrites(bool),
}

/// A node's live processes, with their PIDs inside the container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NodeProcesses {
    pub(super) main: Option<ProcessInfo>,
    pub(super) all: Vec<ProcessInfo>,
}
