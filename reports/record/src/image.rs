//! A crash image: the nodes' data as a crash would have left it at one moment in a recorded run.
//!
//! For example, an image may simulate a power failure just before n2 renames `db.tmp` to `db`. We
//! then start a cluster on that data, and check that it recovers.

use std::collections::BTreeSet;
use std::fmt;

use crate::{FaultKind, units};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// The kind of crash that an image simulates on all nodes, from mildest to most severe.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Crash {
    /// SIGKILL. The files keep every change.
    Kill,
    /// A power failure on ext4 or XFS, which loses unsynced names, or files' unsynced data.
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CrashImage {
    /// The kind of crash.
    pub crash: Crash,
    /// When the crash happens.
    pub at: Micros,
    /// The node that was about to change its files.
    pub node: NodeId,
    /// The change that the node was about to make, such as `rename of db.tmp to db`. `None` if it had
    /// made its last one.
    pub operation: Option<String>,
    /// The node's last few file operations before the crash, oldest first.
    pub preceding: Vec<String>,
    /// What the crash destroyed, such as "`queue/info` is empty, and had 75 bytes".
    pub damage: Vec<String>,
    /// What the disk must have done to leave this image, as a sentence. `None` for a kill.
    pub assumption: Option<String>,
    /// The crash from which the store was recovering, if any.
    pub earlier: Option<Box<CrashImage>>,
    /// Whether the node is a program without a server, so that its name means nothing to the user.
    pub is_embedded: bool,
    /// Whether the node was running one of the target's tasks.
    pub is_in_task: bool,

    /// When the load started, or `at` if it hadn't started yet.
    pub load_began: Micros,
    /// The nodes that had been started.
    pub started: Vec<NodeId>,
    /// A node that only restarts once the others have a leader, and the longest it waits for that.
    pub late: Option<(NodeId, Micros)>,
    /// What the run does with the image.
    pub examination: Examination,
}

/// What a run does with a crash image.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Examination {
    /// Only the crashed node starts. That says nothing about lost writes.
    LoneStart,
    /// The whole cluster starts, and we check its data.
    Audit,
    /// Like `Audit`, but we record the recovery and some new writes, so that we can crash those too.
    Recording,
}

impl fmt::Display for CrashImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whose = if self.is_embedded { "the".to_string() } else { format!("{}'s", self.node) };
        match &self.operation {
            Some(operation) => write!(f, "{} just before {whose} {operation}", self.crash)?,
            None => write!(f, "{} after {whose} last file operation", self.crash)?,
        }
        self.earlier
            .as_ref()
            .map_or(Ok(()), |earlier| write!(f, ", following a restart from a {earlier}"))
    }
}

/// How many of a search's crash images were tested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageCoverage {
    /// How many runs were recorded from their first start.
    pub recordings: usize,
    /// How many recoveries from a crash were recorded.
    pub recoveries: usize,
    /// How many groups of similar images the recordings have.
    pub classes: usize,
    /// How many images they have, not counting those that turned out to be duplicates.
    pub images: u64,
    /// How many images had their data checked, or showed a failure.
    pub tested: u64,
    /// How many of those failed.
    pub failed: u64,
    /// On how many images only the crashed node was started.
    pub lone_starts: u64,
    /// The kinds of crash that were tried.
    pub crashes: BTreeSet<Crash>,
    /// What the recordings lack, such as a snapshot transfer. Each is a sentence without a final period.
    pub gaps: BTreeSet<String>,
}

impl fmt::Display for ImageCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let images = units::counted(self.images, "crash image");
        match self.tested {
            tested if tested < self.images => write!(f, "{} of {images}", units::count(tested)),
            0 | 1 => f.write_str(&images),
            _ => write!(f, "all {images}"),
        }
    }
}
