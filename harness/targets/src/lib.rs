//! The system under test: how to start it, probe it and send it operations.
//!
//! A [`Description`](description::Description) is a parsed target file, which describes a store as
//! data. A [`TargetSpec`](loading::spec::TargetSpec) is a suite's choice of a description and its
//! settings. [`open`] turns the spec into a [`Target`], which expands command lines, probes nodes
//! and creates [`Client`]s. The testbed starts the nodes, and gives the target their [`Topology`].
//!
//! For example, `target: { etcd: { nodes: 5 } }` is a spec for the embedded etcd description.
//! Opening it finds the etcd program and asks for its version. The testbed then assigns addresses,
//! asks the target for each node's command line, and starts the five nodes.
//!
//! - [`description`] defines the keys in a target file.
//! - [`loading`] finds, resolves and validates descriptions.
//! - `template` defines the placeholder syntax, and `names` supplies the values for one node.
//! - [`installed`] finds what `splitbrain install` unpacked, and `programs` finds a target's
//!   programs.
//! - [`client`] sends a workload's operations, over HTTP or through a driver.
//! - [`value_size`] pads the values that clients write.
//! - `direct` sends the harness's own requests, and `status_probe` interprets a node's status.
//! - [`disk`] is the protocol for a node's disk fault layer.

pub mod client;
mod commands;
pub mod description;
mod direct;
pub mod disk;
pub mod embedded;
pub mod installed;
mod launcher;
pub mod loading;
mod members;
mod names;
pub mod no_proxy;
mod processes;
pub mod program;
pub mod programs;
mod replaced;
pub mod resolved;
pub mod role;
pub mod script;
mod status;
mod status_probe;
pub mod template;
mod topology;
pub mod value_size;

use async_trait::async_trait;
pub use replaced::OWN_PROGRAM;
use splitbrain_history::operation::{NodeId, Op, Outcome};
use splitbrain_record::Exchange;
pub use splitbrain_record::GroupId;

pub use client::prefix::KeyPrefix;
pub use commands::{COMMAND_HOST, COMMANDS};
pub use description::exits::AllowedExit;
pub use description::node_kinds::NodeKind;
pub use description::timeouts::{Timeouts, TimeoutsSpec};
pub use launcher::{Child, Launcher};
pub use loading::catalog::{kinds, kinds_of, open};
pub use loading::known_targets::KnownTargets;
pub use members::{MemberChange, Members};
pub use processes::{Membership, Process, ProcessList, ProcessRole, Settings};
pub use resolved::{Occasion, Target};
pub use status::{NodeStatus, Position, Replica};
pub use topology::{Endpoints, LOGS, PASSWORD_VARIABLE, Port, Routes, Sidecar, Topology, ipv6_of};

/// Why a probe or an administrative request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// A retry may succeed.
    #[error("{0}")]
    Transient(String),
    /// A retry cannot succeed, for example because the program does not exist.
    #[error("{0}")]
    Permanent(String),
}

impl RequestError {
    /// Creates the error for a request that the target does not describe.
    fn not_described(key: &str) -> RequestError {
        RequestError::Permanent(format!("the target has no `{key}`"))
    }
}

/// Tells clients when the store's processes exit.
#[async_trait]
pub trait ExitWatch: Send + Sync {
    /// Returns whether any process has exited, or was being killed or stopped, since this time.
    async fn has_exit_since(&self, since: std::time::Instant) -> bool;
}

/// One logical client's connection to one node.
#[async_trait]
pub trait Client: Send {
    /// Executes one operation, without retries. Every uncertain result is [`Outcome::Info`].
    async fn call(&mut self, op: &Op) -> Outcome;

    /// Executes a final read. Final reads decide what was lost, so this returns the newest value
    /// even if the target is configured for stale reads.
    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.call(op).await
    }

    /// Returns the node that the last operation ended up at, if the client followed a redirect.
    /// This is one of the `routes` passed to [`Target::client`].
    fn redirected_to(&self) -> Option<NodeId> {
        None
    }

    /// Returns the store's last response, for error messages.
    fn last_answer(&self) -> String {
        "no text".to_string()
    }

    /// Returns the last operation's requests and responses, once.
    fn take_exchanges(&mut self) -> Vec<Exchange> {
        Vec::new()
    }

    /// Returns whether the last operation was a listing whose keys changed between its pages.
    fn is_torn(&self) -> bool {
        false
    }

    /// Returns a `curl` command that sends the same request, if the store uses HTTP.
    fn as_curl(&self, _op: &Op) -> Option<String> {
        None
    }

    /// Returns this client's session position, in the store's own format.
    fn session_position(&self) -> Option<String> {
        None
    }

    /// Resumes a session at this position.
    fn resume_session(&mut self, _position: Option<String>) {}
}
