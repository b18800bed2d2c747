//! The part of a description about containers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The keys for nodes that Docker Compose starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Containers {
    /// The Docker Compose file that starts the nodes; see docs/guides/compose.md.
    pub compose: Option<String>,
    /// The store's usual port for clients, such as 5432. Nodes keep it for commands and applications with fixed
    /// addresses. With `compose` it is the port inside the container, unless the service has only one.
    pub client_port: Option<u16>,
    /// The other services of the Compose file that faults can hit. They are numbered after the nodes.
    pub dependencies: Vec<String>,
}
