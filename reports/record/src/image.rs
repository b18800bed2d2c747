//! A crash image: the nodes' data as a crash would have left it at one moment in a recorded run.
//!
//! For example, an image may simulate a power failure just before n2 renames `db.tmp` to `db`. We
//! then start a cluster on that data, and check that it recovers.

use std::fmt;

use crate::FaultKind;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// The kind of crash that an image simulates on all nodes, from mildest to most severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Crash {
    /// SIGKILL. The files keep every change.
    Kill,
    /// A power failure on ext4 or XFS, which loses all unsynced data.
    PowerFailure,
    /// A power failure that loses only some unsynced sectors.
    TornWrite,
    /// A power failure on a file system that guarantees no more than POSIX: a new name is lost unless its own
    /// directory was synced.
    PosixPowerFailure,
}

impl Crash {
    /// All crashes, the mildest first.
    pub const ALL: [Crash; 4] =
        [Crash::Kill, Crash::PowerFailure, Crash::TornWrite, Crash::PosixPowerFailure];

    /// Returns the kind of fault that does the same to a running cluster.
    pub fn fault(self) -> FaultKind {
        match self {
            Crash::Kill => FaultKind::Kill,
            Crash::PowerFailure | Crash::PosixPowerFailure => FaultKind::PowerFailure,
            Crash::TornWrite => FaultKind::DiskTorn,
        }
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Crash::Kill => "kill",
            Crash::PowerFailure => "power failure",
            Crash::TornWrite => "power failure with torn writes",
            Crash::PosixPowerFailure => "power failure under strict POSIX rules",
        })
    }
}

/// Describes a crash image, and how to start the cluster on it. Times refer to the recorded run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CrashImage {
    /// The kind of crash.
    pub crash: Crash,
    /// When the crash happens.
    pub at: Micros,
    /// The node that was about to change its files.
    pub node: NodeId,
    /// The change that the node was about to make, such as `rename of db.tmp to db`.
    pub operation: String,
    /// The node's last few file operations before the crash, oldest first.
    pub preceding: Vec<String>,
    /// What the node had not synced, such as `412 bytes of wal/0.wal`.
    pub unsynced: Vec<String>,
    /// Whether the node was running one of the target's tasks.
    pub is_in_task: bool,

    /// When the load started, or `at` if it hadn't started yet.
    pub load_began: Micros,
    /// The nodes that had been started.
    pub started: Vec<NodeId>,
    /// A node that only restarts once the others have a leader, and the longest it waits for that.
    pub late: Option<(NodeId, Micros)>,
    /// Selects the sectors that survive a torn write.
    pub seed: u64,
}

impl fmt::Display for CrashImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} just before {}'s {}", self.crash, self.node, self.operation)
    }
}
