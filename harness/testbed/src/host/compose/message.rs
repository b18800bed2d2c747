//! The calls on the channel between the harness and an agent in a container.

use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use super::wiring::Interface;
use crate::ProcessSample;
use crate::host::ProcessInfo;
use crate::network::remote::LinksCall;

/// A call to an agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ComposeCall {
    /// Returns the interfaces of the container.
    Interfaces,
    /// Send all packets for these interfaces to the switch.
    Divert(Vec<Interface>),
    /// Returns the addresses that the container has got since `Divert`.
    AddedAddresses,
    /// Run the switch between these interfaces.
    StartSwitch(Vec<(NodeId, Interface)>),
    /// Give the node's next start a new assertion file.
    RotateAssertions,
    /// Returns the next new bytes of an assertion file, if there are any.
    ReadAssertions,
    /// Returns the executable files in this directory of the node's container, and in its subdirectories.
    Programs(std::path::PathBuf),
    /// A call to the switch.
    Links(LinksCall),
    /// Returns the longest time until a connection of the node retransmits.
    Backoff,
    /// Returns the [`NodeProcesses`] as they were when the call arrived.
    Processes(ProcessCall),
}

impl From<LinksCall> for ComposeCall {
    fn from(call: LinksCall) -> ComposeCall {
        ComposeCall::Links(call)
    }
}

/// A call that concerns the processes of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ProcessCall {
    /// Take the container that was just started as the node.
    Adopt,
    /// Change nothing.
    Observe,
    /// Send the signal with this number to all processes of the node.
    SignalAll(i32),
    /// Send it to the main process only.
    SignalMain(i32),
    /// Send it to the processes that have this `NAME=VALUE` in their environment.
    SignalMarked(i32, String),
    /// Send SIGSTOP to some processes.
    PauseSome(ProcessSample),
    /// Forbid or allow file writes by the main process.
    ForbidWrites(bool),
}

/// The live processes of a node, with the IDs that they have in its container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NodeProcesses {
    pub(super) main: Option<ProcessInfo>,
    pub(super) all: Vec<ProcessInfo>,
}
