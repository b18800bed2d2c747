//! The system under test: how to start it, probe it and send it operations.
//!
//! A [`Description`](description::Description) is a store as data. A
//! [`TargetSpec`](loading::spec::TargetSpec) is a suite's choice of a description and its settings.
//! [`open`] turns that into a [`Target`], which expands command lines, probes nodes and creates
//! [`Client`]s. Nodes are started by the testbed, which gives the target their [`Topology`].
//!
//! - [`description`] has the keys of a description.
//! - [`loading`] finds, resolves and validates descriptions.
//! - `template` has the syntax of their placeholders, and `names` the values for one node.
//! - [`installed`] finds what `splitbrain install` has unpacked, and `programs` a target's programs.
//! - [`client`] sends the operations of a workload, over HTTP or through a driver.
//! - `direct` sends the harness's own requests, and `status_probe` interprets a node's status.
//! - [`disk`] is the protocol of a node's disk fault layer.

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
pub mod program;
pub mod programs;
mod remote;
pub mod resolved;
pub mod role;
mod status;
mod status_probe;
pub mod template;
mod topology;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{NodeId, Op, Outcome};
pub use splitbrain_record::GroupId;

pub use client::prefix::KeyPrefix;
pub use commands::{COMMAND_HOST, COMMANDS};
pub use description::exits::{AllowedExit, ExitsByDesign};
pub use description::node_kinds::NodeKind;
pub use description::services::Services;
pub use description::timeouts::{Timeouts, TimeoutsSpec};
pub use launcher::{Child, Launcher};
pub use loading::catalog::{kinds, kinds_of, open};
pub use loading::known_targets::KnownTargets;
pub use members::{MemberChange, Members};
pub use remote::{Question, RemoteNodes};
pub use resolved::Target;
pub use status::{NodeStatus, Position, Replica};
pub use topology::{Endpoints, LOGS, PASSWORD_VARIABLE, Port, Routes, Sidecar, Topology, ipv6_of};

/// The failure of a probe or an administrative request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestError {
    /// A retry may succeed.
    Transient(String),
    /// A retry cannot succeed, for example because the program does not exist.
    Permanent(String),
}

impl From<RequestError> for String {
    fn from((RequestError::Transient(why) | RequestError::Permanent(why)): RequestError) -> String {
        why
    }
}

/// Tells clients when the store's processes end.
#[async_trait]
pub trait ExitWatch: Send + Sync {
    /// Returns whether any process has exited, or was being killed or stopped, since this time.
    async fn has_exit_since(&self, since: std::time::Instant) -> bool;
}

/// A connection of one logical client to one node.
#[async_trait]
pub trait Client: Send {
    /// Executes one operation, without retries. Every uncertain result is [`Outcome::Info`].
    async fn call(&mut self, op: &Op) -> Outcome;

    /// Executes a final read. Final reads decide what was lost, so this returns the newest value
    /// even if the target is configured for stale reads.
    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.call(op).await
    }

    /// Returns the node that the last operation was finally sent to, if the client followed a redirect.
    /// It is one of the `routes` of [`Target::client`].
    fn redirected_to(&self) -> Option<NodeId> {
        None
    }

    /// Returns the store's last answer, for messages.
    fn last_answer(&self) -> String {
        "no text".to_string()
    }

    /// Returns a `curl` command that sends the same request, if the store uses HTTP.
    fn as_curl(&self, _op: &Op) -> Option<String> {
        None
    }

    /// Returns the position of this client's session, in the store's own format.
    fn session_position(&self) -> Option<String> {
        None
    }

    /// Resumes a session at this position.
    fn resume_session(&mut self, _position: Option<String>) {}
}
