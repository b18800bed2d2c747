//! A disk's identity, stored in the write-ahead log. `membership/disk.rs` explains what it is for.

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

pub(crate) type Incarnation = u64;

/// A disk's incarnation, and whether its node may vote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskIdentity {
    /// `None` until a node has started on the disk.
    pub(super) incarnation: Option<Incarnation>,
    pub(super) status: VoterStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum VoterStatus {
    #[default]
    NonVoter,
    /// The node helped to start the cluster. We keep the other initial members' incarnations,
    /// because those nodes may still ask for them.
    Bootstrapped(Vec<(NodeId, Incarnation)>),
    Admitted,
}

impl DiskIdentity {
    /// The identity for a disk restored to a point in time. It may vote, because all nodes are
    /// restored together.
    pub(crate) fn restored() -> Self {
        DiskIdentity { incarnation: None, status: VoterStatus::Admitted }
    }

    #[cfg(test)]
    pub(crate) fn bootstrapped() -> Self {
        DiskIdentity { incarnation: Some(1), status: VoterStatus::Bootstrapped(Vec::new()) }
    }

    pub(crate) fn votes(&self) -> bool {
        self.status != VoterStatus::NonVoter
    }
}
