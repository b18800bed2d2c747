//! The identity of a disk, which the write-ahead log stores. `membership/disk.rs` explains its use.

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

pub(crate) type Incarnation = u64;

/// The incarnation of a disk, and whether its node may vote.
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
    /// With the disks of the other initial members, which may still ask for them.
    Bootstrapped(Vec<(NodeId, Incarnation)>),
    Admitted,
}

impl DiskIdentity {
    /// A disk that was restored to a point in time. It votes, because all nodes are restored.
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
