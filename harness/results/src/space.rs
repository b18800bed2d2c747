//! Checks for free space in the results directory.
//!
//! On a full disk, nodes crash and writes fail, and the store isn't to blame. So we don't start a
//! run without enough space, and we abort it before the disk fills up.

use std::path::Path;
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use splitbrain_record::{Diagnostic, units};

/// The free bytes needed to start: this much for the run, plus this much per node, since stores
/// preallocate their logs.
const BYTES_AT_START: u64 = 64 << 20;

/// We abort a run if free space drops below this.
const BYTES_MIN: u64 = 24 << 20;

/// The minimum number of free inodes.
const INODES_MIN: u64 = 16;

/// We assume that the nodes write no more bytes per second than this.
const FILL_RATE_MAX: f64 = 4e9;

/// Returns an error if there is too little space to start a run with `nodes` nodes.
pub fn require_for_start(folder: &Path, nodes: u16) -> anyhow::Result<()> {
    require(folder, BYTES_AT_START * (u64::from(nodes) + 1))
}

/// Returns an error if the disk is nearly out of blocks or inodes.
pub fn require_to_continue(folder: &Path) -> anyhow::Result<()> {
    require(folder, BYTES_MIN)
}

/// Returns the shortest time in which writes could use up the space that a run needs to continue.
pub fn time_to_fill(folder: &Path) -> Duration {
    let Ok(stats) = statvfs(folder) else { return Duration::MAX };
    let spare_bytes = (stats.blocks_available() * stats.fragment_size()).saturating_sub(BYTES_MIN);

    // Count a new file as one block, so that a shortage of inodes shortens the time too.
    let for_inodes = stats.files_available().saturating_mul(stats.fragment_size());
    let spare = if stats.files() > 0 { spare_bytes.min(for_inodes) } else { spare_bytes };
    Duration::from_secs_f64(spare as f64 / FILL_RATE_MAX)
}

fn require(folder: &Path, needed: u64) -> anyhow::Result<()> {
    // Continue if the file system does not report its free space.
    let Ok(stats) = statvfs(folder) else { return Ok(()) };
    let free = stats.blocks_available() * stats.fragment_size();
    // File systems that allocate inodes on demand, such as Btrfs, report a total of 0.
    let lacks_inodes = stats.files() > 0 && stats.files_available() < INODES_MIN;

    let shortage = if free < needed {
        format!("{} are free, and a run needs {}", units::bytes(free), units::bytes(needed))
    } else if lacks_inodes {
        format!("fewer than {INODES_MIN} inodes are free")
    } else {
        return Ok(());
    };

    let message = format!("the disk holding {} is full: {shortage}", folder.display());
    let help =
        "remove old results with `splitbrain prune`, or give --out a directory on another disk";
    anyhow::bail!(Diagnostic::new(message, help))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_directory_and_both_sizes() {
        let folder = tempfile::tempdir().unwrap();
        assert!(require(folder.path(), 0).is_ok());
        let error = require(folder.path(), u64::MAX).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("the disk holding {}", folder.path().display())),
            "{error}"
        );
        assert!(error.contains(" are free, and a run needs "), "{error}");
    }
}
