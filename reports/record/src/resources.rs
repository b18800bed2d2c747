//! The resources that a store was seen to use. A fault can't affect a store through a resource that
//! it never uses. For example, there are no connections to reset between nodes that only speak UDP.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the nodes used during a run's load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Resources {
    /// The links between nodes, not counting links to services.
    pub peer_links: Use,
    /// TCP connections, between nodes or to services.
    pub connections: Use,
    /// The data directories.
    pub disks: Use,
    /// The time of day.
    pub wall_clock: Use,
    /// Writable shared mappings of the files in the data directories.
    pub mapped_files: Use,
}

impl Resources {
    /// What we know before any run.
    pub const UNKNOWN: Resources = Resources {
        peer_links: Use::Unknown,
        connections: Use::Unknown,
        disks: Use::Unknown,
        wall_clock: Use::Unknown,
        mapped_files: Use::Unknown,
    };
}

/// Whether a resource was used. To combine several observations, take the greatest.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Use {
    /// We would have seen any use, and saw none.
    Unused,
    /// We could not observe the resource.
    #[default]
    Unknown,
    /// We saw it in use.
    Used,
}

impl Use {
    /// Converts an observation that is known to be complete.
    pub fn observed(is_used: bool) -> Use {
        if is_used { Use::Used } else { Use::Unused }
    }
}
