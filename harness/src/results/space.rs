//! Checks the free space of the results directory.
//!
//! On a full disk nodes crash and writes fail through no fault of the store. So a run does not
//! start without enough space, and is aborted before the disk is full.

use std::path::Path;
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use splitbrain_reports::{Diagnostic, units};

/// Bytes required at the start, once for the run and once for each node: stores preallocate their
/// logs.
const BYTES_AT_START: u64 = 64 << 20;

/// The minimum free space. A run is aborted below it.
const BYTES_MIN: u64 = 24 << 20;

const INTERVAL: Duration = Duration::from_millis(100);

/// Returns an error if there is too little space to start a run with `nodes` nodes.
pub(crate) fn require_for_start(folder: &Path, nodes: u16) -> anyhow::Result<()> {
    require(folder, BYTES_AT_START * (u64::from(nodes) + 1))
}

/// Waits until the disk is nearly full, and returns the error to report.
pub(crate) async fn runs_out(folder: &Path) -> anyhow::Error {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = require(folder, BYTES_MIN) {
            return error;
        }
    }
}

fn require(folder: &Path, needed: u64) -> anyhow::Result<()> {
    // Continue if the file system does not report its free space.
    let Ok(stats) = statvfs(folder) else { return Ok(()) };
    let free = stats.blocks_available() * stats.fragment_size();
    if free >= needed {
        return Ok(());
    }

    let message = format!(
        "the disk of {} is full: {} are free, and a run needs {}",
        folder.display(),
        units::bytes(free),
        units::bytes(needed)
    );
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
        assert!(error.starts_with(&format!("the disk of {}", folder.path().display())), "{error}");
        assert!(error.contains(" are free, and a run needs "), "{error}");
    }
}
