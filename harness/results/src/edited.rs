//! Tells whether the user has changed a results directory, so that `prune` can leave it alone.
//!
//! When a harness has finished with a directory, it *seals* it by updating the time of the file that
//! claims it. For example, if the user adds `notes.txt` later, or shortens a log, that file is newer
//! than the seal.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};

use super::claim::{self, CLAIM};
use super::nofollow::{Access, Dir};
use super::tree::walk;

/// The files that show until when a harness was writing to a directory that it never sealed.
const LAST_WRITTEN: [&str; 6] = [
    "campaign.jsonl",
    "events.jsonl",
    "history.jsonl",
    "log-index.txt",
    "summary.json",
    "timeline.svg",
];

/// How long after those files the reports may follow, or the last output of a killed harness's nodes.
const AFTERMATH: Duration = Duration::from_secs(5);

/// Declares that everything in the directory so far is our own work.
pub(crate) fn seal(dir: &Dir) -> io::Result<()> {
    // The kernel's clock for files lags behind the one that we can read.
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let times = Timestamps { last_access: now, last_modification: now };
    Ok(futimens(dir.file(CLAIM, Access::Read)?, &times)?)
}

/// Returns whether anything was added, changed or removed after Splitbrain had finished. If we can't
/// tell, we say so too.
pub(crate) fn is_edited(dir: &Dir) -> bool {
    has_later_change(dir).unwrap_or(true)
}

fn has_later_change(dir: &Dir) -> io::Result<bool> {
    let mut last_change = modified(&dir.as_file().metadata()?);
    let mut last_written = Duration::ZERO;
    walk(dir, &mut |_, path, metadata| {
        if path != Path::new(CLAIM) {
            last_change = last_change.max(changed(metadata));
        }
        if LAST_WRITTEN.iter().any(|name| path.ends_with(name)) {
            last_written = last_written.max(changed(metadata));
        }
        Ok(true)
    })?;

    let sealed = modified(&dir.entry(CLAIM)?.metadata()?);
    let finished =
        if claim::expects_seal(dir) { sealed } else { sealed.max(last_written + AFTERMATH) };
    Ok(last_change > finished)
}

/// Unlike the modification time, this can't be set back, as `cp -p` does.
fn changed(metadata: &Metadata) -> Duration {
    Duration::new(metadata.ctime().max(0) as u64, metadata.ctime_nsec() as u32)
}

fn modified(metadata: &Metadata) -> Duration {
    Duration::new(metadata.mtime().max(0) as u64, metadata.mtime_nsec() as u32)
}
