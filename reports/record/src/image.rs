//! A crash image: the nodes' data as a crash at one moment of a recorded run would have left it.

use std::fmt;

use crate::FaultKind;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// What happens to all nodes at the moment of an image, from the mildest to the hardest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Crash {
    /// SIGKILL. The files keep every change.
    Kill,
    /// A power failure on ext4 or XFS, which loses all that was not synced.
    PowerFailure,
    /// A power failure that loses only some of the unsynced sectors.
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

/// Describes a crash image, and how to start the cluster on it. Times are those of the recorded run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CrashImage {
    /// The kind of crash.
    pub crash: Crash,
    /// Its time.
    pub at: Micros,
    /// The node that was about to change its files.
    pub node: NodeId,
    /// That change, such as `rename of db.tmp to db`.
    pub operation: String,
    /// The node's last few file operations before it, oldest first.
    pub preceding: Vec<String>,
    /// What the node had not synced, such as `412 bytes of wal/0.wal`.
    pub unsynced: Vec<String>,
    /// Whether the node was running one of the target's tasks.
    pub is_in_task: bool,

    /// The start of the load, or `at` if it had not begun.
    pub load_began: Micros,
    /// The nodes that had been started.
    pub started: Vec<NodeId>,
    /// The node that restarts only once the others have a leader, and the longest time that it waits for that.
    pub late: Option<(NodeId, Micros)>,
    /// Selects the sectors that survive a torn write.
    pub seed: u64,
}

impl fmt::Display for CrashImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} just before {}'s {}", self.crash, self.node, self.operation)
    }
}
