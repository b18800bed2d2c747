//! The file `DIR/report`, which counts the faults that took effect, across node restarts.
//!
//! The harness uses the counts as evidence that a fault worked. We replace the file atomically
//! after each fault.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::json_file;
use super::nofollow::Dir;

const FILE: &str = "report";
const VERSION: u32 = 1;

#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Report {
    version: u32,
    pub(super) power_failures: u64,
    /// Bytes that power failures rolled back.
    pub(super) lost_bytes: u64,
    /// The files that lost bytes or their name in the last power failure, relative to the data directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) lost_files: Vec<String>,
    /// Creations, renames and removals that power failures undid.
    pub(super) lost_names: u64,
    /// Unsynced sectors that survived a torn power failure.
    pub(super) kept_sectors: u64,
    /// Calls that failed with `ENOSPC`.
    pub(super) refused: u64,
    pub(super) failed_writes: u64,
    pub(super) failed_syncs: u64,
    /// The number of delayed syncs. `late_ms` is their total delay.
    pub(super) late_syncs: u64,
    pub(super) late_ms: u64,
    pub(super) stalled_syncs: u64,
    /// How many bytes were unsynced when a sync last stalled.
    pub(super) unsynced_bytes: u64,
    /// Whether the order `sync-all` has been carried out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) synced_all: bool,
}

impl Default for Report {
    fn default() -> Self {
        Report {
            version: VERSION,
            power_failures: 0,
            lost_bytes: 0,
            lost_files: Vec::new(),
            lost_names: 0,
            kept_sectors: 0,
            refused: 0,
            failed_writes: 0,
            failed_syncs: 0,
            late_syncs: 0,
            late_ms: 0,
            stalled_syncs: 0,
            unsynced_bytes: 0,
            synced_all: false,
        }
    }
}

impl Report {
    /// Reads the report, or returns an empty one if there is no file. Fails with `InvalidData` if
    /// the file is malformed or has a different version.
    pub(super) fn read(dir: &Path) -> io::Result<Report> {
        let path = dir.join(FILE);
        let report: Report = json_file::read_or_default(&path)?;
        json_file::check_version(&path, VERSION, report.version)?;
        Ok(report)
    }

    pub(super) fn write(&self, dir: &Path) -> io::Result<()> {
        Dir::open(dir)?.write_private(FILE, &serde_json::to_vec(self)?)
    }
}
