//! A recording: every change that a program has made to its directory, in order and with the bytes.
//!
//! ```text
//! layer --> Recorder --> file --> Reader --> replay --> the directory at any moment, after any kind of crash
//! ```
//!
//! The method is that of ALICE (Pillai et al., OSDI 2014). A change is timed after it has been made and before its
//! system call returns, by a clock that all processes share. So cutting the recordings of several programs at
//! one time never keeps an effect without its cause.

mod file;
mod recorder;
mod replay;
#[cfg(test)]
mod tests;
mod verify;

use std::ffi::OsString;
use std::ops::Range;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

pub use self::file::Reader;
pub(crate) use self::recorder::Recorder;
pub use self::replay::{Loss, replay};
pub use self::verify::verify;

/// Returns the time by `CLOCK_MONOTONIC`, the clock of all recordings.
pub fn now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).expect("Linux has this clock").into()
}

/// A file's inode number. A new file can reuse that of a deleted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Inode(pub u64);

/// A change with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The time by [`now`].
    pub at: Duration,
    /// The change.
    pub change: Change,
}

/// One step of a recording. Paths are relative to the directory, whose own path is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are the arguments of the system calls")]
pub enum Change {
    /// The program starts. The changes before its first start recreate the files that it found.
    Start,
    /// Creates a file of any type. `target` is that of a symbolic link, and an `O_TMPFILE` has no `path`.
    Create { file: Inode, path: Option<OsString>, owner: Owner, target: Option<OsString> },
    /// Gives a file a further name.
    Link { file: Inode, path: OsString },
    /// Removes a name.
    Remove { path: OsString },
    /// Renames a file or a directory.
    Rename { from: OsString, to: OsString },
    /// Swaps two names.
    Exchange { from: OsString, to: OsString },

    /// Writes bytes, which follow the entry. If it `is_mapped`, the program made the change in shared memory at
    /// some earlier time, and the kernel is only now passing it on.
    Write { file: Inode, at: u64, length: u32, is_mapped: bool },
    /// Truncates or extends a file, also at an open with `O_TRUNC`.
    SetLength { file: Inode, length: u64 },
    /// fallocate(2).
    Allocate { file: Inode, mode: u32, range: Range<u64> },
    /// chown(2) or chmod(2).
    SetOwner { file: Inode, owner: Owner },
    /// Sets or removes an extended attribute.
    SetAttribute { file: Inode, name: OsString, value: Option<Vec<u8>> },

    /// Syncs a file or a directory.
    Sync { file: Inode },
    /// syncfs(2) or sync(2).
    SyncAll,
    /// The kernel's periodic writeback.
    WriteBack,
    /// The recording has reached its size limit, and lacks all later changes.
    Overflow,
}

/// A file's type, permissions and owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// `st_mode` of inode(7).
    pub mode: u32,
    /// The user ID.
    pub user: u32,
    /// The group ID.
    pub group: u32,
}

impl Owner {
    /// Returns whether the file is a directory.
    pub fn is_directory(self) -> bool {
        rustix::fs::FileType::from_raw_mode(self.mode).is_dir()
    }
}
