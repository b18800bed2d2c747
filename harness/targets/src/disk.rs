//! The protocol for controlling a node's disk fault layer: two JSON files in a control directory
//! (node/internals.md).
//!
//! We write a `DiskControl` to give orders, and read a `DiskReport` to see their effect. For
//! example, we order syncs to fail, and later find that `failed_syncs` went up.
//!
//! The built-in store has its own layer. We start any other store on splitbrain's FUSE file system,
//! which uses the same protocol.

use std::io;
use std::path::Path;

use nix::fcntl::{Flock, FlockArg};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_file_layer::{JOURNAL_FILE, KEPT_DIRECTORY};
pub use splitbrain_file_layer::{SOCKET_FILE, belongs_to_layer};

use splitbrain_results::nofollow::{Access, Dir};

/// Waits for a killed node's layer to exit, and marks all its data as synced. Call this before
/// another process changes the files, which would invalidate the undo log.
pub fn settle(data: &Path) -> io::Result<()> {
    let opened = Dir::open(data).and_then(|dir| Ok((dir.file(JOURNAL_FILE, Access::Update)?, dir)));
    let (undo_log, dir) = match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };

    // The layer holds this lock while it runs.
    let locked = Flock::lock(undo_log, FlockArg::LockExclusive).map_err(|(_, error)| error)?;
    locked.set_len(0)?;
    dir.remove(KEPT_DIRECTORY)
}

/// The faults that the layer should inject, starting with the next file system call. The default is
/// none.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct DiskControl {
    /// The format version, 1.
    pub version: u32,
    /// A power failure: unsynced changes are undone at the next start.
    pub power_failure: Option<PowerFailure>,
    /// The writes that fail with `ENOSPC`.
    pub full: Option<FullDiskMode>,
    /// The calls that fail with `EIO`.
    pub fail: Option<FailingCall>,
    /// How long to delay every sync, in milliseconds.
    pub sync_delay_ms: u64,
    /// Whether syncs block.
    pub stall_syncs: bool,
    /// Makes all earlier changes durable, like sync(1). This takes effect only once for each node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sync_all: bool,
}

/// An order to simulate a power failure.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PowerFailure {
    /// This power failure's sequence number: [`DiskReport::power_failures`] plus one.
    pub number: u64,
    /// For a torn write, the seed that selects which unsynced sectors survive.
    pub torn: Option<u64>,
    /// For a torn write, whether all file names and lengths survive.
    #[serde(rename = "only-contents", skip_serializing_if = "std::ops::Not::not")]
    pub only_contents: bool,
}

/// The writes that fail on a full disk.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FullDiskMode {
    /// Writes that need new space, as on file systems that overwrite in place, such as ext4 and
    /// XFS.
    #[default]
    Growth,
    /// All writes, as on copy-on-write file systems such as Btrfs and ZFS.
    Writes,
}

/// The kind of call that fails with an I/O error.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FailingCall {
    /// Writes fail.
    Writes,
    /// Syncs fail.
    Syncs,
}

impl Default for DiskControl {
    fn default() -> DiskControl {
        DiskControl {
            version: 1,
            power_failure: None,
            full: None,
            fail: None,
            sync_delay_ms: 0,
            stall_syncs: false,
            sync_all: false,
        }
    }
}

/// Counts the faults that a layer has injected, across all restarts of its node.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(default, rename_all = "kebab-case")]
pub struct DiskReport {
    /// Power failures that were simulated.
    pub power_failures: u64,
    /// Bytes that power failures reverted.
    pub lost_bytes: u64,
    /// The files that lost bytes or their name in the last power failure, relative to the data
    /// directory.
    pub lost_files: Vec<String>,
    /// File creations, renames and removals that power failures reverted.
    pub lost_names: u64,
    /// Unsynced sectors that survived a torn write.
    pub kept_sectors: u64,
    /// Calls that failed with `ENOSPC`.
    pub refused: u64,
    /// Writes that failed.
    pub failed_writes: u64,
    /// Syncs that failed.
    pub failed_syncs: u64,
    /// Syncs that were delayed.
    pub late_syncs: u64,
    /// The total delay added to syncs, in milliseconds.
    pub late_ms: u64,
}
