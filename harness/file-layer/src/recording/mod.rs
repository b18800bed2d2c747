//! A recording lists every change that a program made to its directory, in order and including the
//! data. From it we can rebuild the directory as a crash between any two changes would have left it.
//!
//! ```text
//! layer --> Recorder --> file --> Reader --> Replay --> the directory after a crash
//! ```
//!
//! The method comes from ALICE (Pillai et al., OSDI 2014). We timestamp each change after making it
//! but before its system call returns, using a clock that all processes share. So cutting several
//! programs' recordings at the same time never keeps an effect without its cause.
//!
//! For example, if n1 writes an entry and then sends it to n2, n1's write has an earlier timestamp
//! than n2's. No cut can include n2's write but not n1's.

mod file;
mod recorder;
mod replay;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::ops::Range;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use splitbrain_disk::SyncCall;
use splitbrain_disk::memory::Owner;

pub use self::file::{Reader, write};
pub(crate) use self::recorder::Recorder;
pub use self::replay::{Replay, State};

/// Returns the current `CLOCK_MONOTONIC` time. All recordings use this clock.
pub fn now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).expect("Linux has this clock").into()
}

/// A file's inode number. A new file can reuse a deleted file's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Inode(pub u64);

/// A timestamped change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// When the change was made, according to [`now`].
    pub at: Duration,
    /// The change.
    pub change: Change,
    /// The file's modification time afterwards, since the Unix epoch.
    pub modified: Option<Duration>,
}

/// One step in a recording. Paths are relative to the recorded directory, whose own path is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are the arguments of the system calls")]
pub enum Change {
    /// The program starts. Any changes before the first `Start` recreate the files that already
    /// existed.
    Start,
    /// Creates a file of any type. Only symbolic links have a `target`, and an `O_TMPFILE` has no
    /// `path`.
    Create { file: Inode, path: Option<OsString>, owner: Owner, target: Option<OsString> },
    /// Adds a hard link to a file.
    Link { file: Inode, path: OsString },
    /// Removes a name.
    Remove { path: OsString },
    /// Renames a file or a directory.
    Rename { from: OsString, to: OsString },
    /// Swaps two names.
    Exchange { from: OsString, to: OsString },

    /// Writes the bytes that follow the entry. If `is_mapped` is set, the program made the change
    /// earlier in mapped memory, and the kernel is only now passing it on.
    Write { file: Inode, at: u64, length: u32, is_mapped: bool },
    /// Truncates or extends a file. This includes opening it with `O_TRUNC`.
    SetLength { file: Inode, length: u64 },
    /// fallocate(2).
    Allocate { file: Inode, mode: u32, range: Range<u64> },
    /// chown(2) or chmod(2).
    SetOwner { file: Inode, owner: Owner },
    /// utimensat(2). The entry has the new time.
    SetTimes { file: Inode },
    /// Sets or removes an extended attribute.
    SetAttribute { file: Inode, name: OsString, value: Option<Vec<u8>> },

    /// Syncs a file or a directory.
    Sync { file: Inode, call: SyncCall },
    /// syncfs(2) or sync(2).
    SyncAll,
    /// The kernel's periodic writeback.
    WriteBack,
    /// The recording reached its size limit, so all later changes are missing.
    Overflow,
}

impl Change {
    /// Returns the file that this change names by its inode.
    pub fn file(&self) -> Option<Inode> {
        match self {
            Change::Create { file, .. }
            | Change::Link { file, .. }
            | Change::Write { file, .. }
            | Change::SetLength { file, .. }
            | Change::Allocate { file, .. }
            | Change::SetOwner { file, .. }
            | Change::SetTimes { file }
            | Change::SetAttribute { file, .. }
            | Change::Sync { file, .. } => Some(*file),
            _ => None,
        }
    }
}
