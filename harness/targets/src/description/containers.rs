//! The target keys for containers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

/// The keys for nodes that Docker Compose starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Containers {
    /// The Docker Compose file that starts the nodes; see docs/guides/compose.md.
    pub compose: Option<String>,
    /// The services in the Compose file that are the nodes `n1`, `n2` and so on.
    #[serde(rename = "containers")]
    pub nodes: Vec<String>,
    /// The store's usual port for clients, such as 5432. Nodes keep it for commands and applications with fixed
    /// addresses. With `compose` it is the port inside the container, unless the service has only one.
    /// If the nodes have different ports, list one for each.
    pub client_port: Option<ClientPort>,
    /// Other services in the Compose file that faults can hit. They are numbered after the nodes.
    pub dependencies: Vec<String>,
}

/// One port for all nodes, or a list with one for each node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a port, or a list with one port for each node")]
pub enum ClientPort {
    /// All nodes listen on this port.
    Shared(u16),
    /// The ports of `n1`, `n2` and so on.
    PerNode(Vec<u16>),
}

impl Containers {
    /// Returns a node's `client-port`, if the target gives one.
    pub fn client_port(&self, node: NodeId) -> Option<u16> {
        match self.client_port.as_ref()? {
            ClientPort::Shared(port) => Some(*port),
            ClientPort::PerNode(ports) => ports.get(usize::from(node.0) - 1).copied(),
        }
    }
}
