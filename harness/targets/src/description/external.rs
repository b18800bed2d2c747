//! The target keys for an external cluster.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Kubernetes;

/// The keys for nodes that another program starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct External {
    /// The client addresses of an external cluster, which splitbrain does not start.
    pub addresses: Vec<SocketAddr>,
    /// Instead of `addresses`: a connection string for each node, to which the driver connects directly.
    pub urls: Vec<String>,
    /// Instead of `addresses`: pods that run on Kubernetes.
    pub kubernetes: Option<Kubernetes>,
    /// The command that starts an external node.
    pub start: Option<String>,
    /// The command that kills an external node.
    pub kill: Option<String>,
    /// The command that pauses an external node.
    pub pause: Option<String>,
    /// The command that resumes an external node.
    pub resume: Option<String>,
    /// The command that prints an ID for an external node's current process, such as a container
    /// ID, on its standard output. It prints nothing if the node has no process. A changed ID
    /// proves a kill.
    pub process: Option<String>,
    /// The command that succeeds only while an external node is paused.
    pub paused: Option<String>,
    /// The command that prints an external node's log.
    pub logs: Option<String>,
}
