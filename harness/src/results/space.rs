//! The disk that a run writes to. When it is full, nodes end by themselves and writes fail, which says nothing
//! of the store; so a run does not begin without room, and ends before there is none.

use std::path::Path;
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use splitbrain_reports::units;

/// What a run needs at its start, beside as much for each node: stores make their logs in advance.
const AT_START: u64 = 64 << 20;

/// With less a run ends.
const LEAST: u64 = 24 << 20;

/// How often a run looks.
const EVERY: Duration = Duration::from_millis(100);

/// Refuses a run that would fill the disk.
///
/// # Errors
///
/// When there is too little space for so many nodes.
pub(crate) fn enough(folder: &Path, nodes: u16) -> anyhow::Result<()> {
    needs(folder, AT_START * (u64::from(nodes) + 1))
}

/// Waits until the disk is nearly full, and says so.
pub(crate) async fn runs_out(folder: &Path) -> anyhow::Error {
    loop {
        tokio::time::sleep(EVERY).await;
        if let Err(error) = needs(folder, LEAST) {
            return error;
        }
    }
}

fn needs(folder: &Path, needed: u64) -> anyhow::Result<()> {
    // A file system that does not tell is not known to be full.
    let Ok(told) = statvfs(folder) else { return Ok(()) };
    let free = told.blocks_available() * told.fragment_size();
    if free >= needed {
        return Ok(());
    }
    anyhow::bail!(
        "the disk of {} is full: {} are free, and a run needs {}\n  = help: remove old results with \
         `splitbrain prune`, or give --out a directory on another disk",
        folder.display(),
        units::bytes(free),
        units::bytes(needed)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_without_room_is_named_with_what_there_is_and_what_is_needed() {
        let folder = tempfile::tempdir().unwrap();
        assert!(needs(folder.path(), 0).is_ok());
        let error = needs(folder.path(), u64::MAX).unwrap_err().to_string();
        assert!(error.starts_with(&format!("the disk of {}", folder.path().display())), "{error}");
        assert!(error.contains(" are free, and a run needs "), "{error}");
    }
}
