//! Names a node's files by their purpose rather than their path, and describes damage as data.

use std::fmt;
use std::path::PathBuf;
use std::time::SystemTime;

use splitbrain_targets::description::FilePattern;

/// How many bytes of a node's standard output and standard error have been read.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogPosition(pub(crate) [u64; 2]);

/// One of a node's files.
#[derive(Clone, Copy, Debug)]
pub enum NodeFile<'a> {
    /// The standard output log.
    Stdout,
    /// The standard error log.
    Stderr,
    /// One of the target's `files`.
    Config(&'a str),
    /// A configuration file that contains a secret, so only its owner may read it.
    PrivateConfig(&'a str),
    /// Our orders to the file layer.
    DiskControl,
    /// The file layer's counters.
    DiskReport,
    /// A file in a data directory.
    Data(DataDir, &'a FileName),
}

/// A node's data directory, or one of its copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDir {
    /// The directory that the node uses.
    Live,
    /// The copy from just before a fault damaged the data.
    Undamaged,
    /// The copy that a rollback restores.
    Older,
    /// The copy taken when the run was stopped early.
    Frozen,
}

/// A file name, relative to its data directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileName(pub(crate) PathBuf);

impl FileName {
    /// Returns whether the name matches a pattern. `None` matches all names.
    pub fn matches(&self, pattern: Option<&FilePattern>) -> bool {
        pattern.is_none_or(|pattern| pattern.matches(&self.0))
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

/// A data directory's contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The directory's inode and creation time. They change if the directory is deleted and
    /// recreated.
    pub identity: (u64, Option<SystemTime>),
    /// The total size of all files.
    pub bytes: u64,
    /// The latest modification time among `files`.
    pub modified: Option<SystemTime>,
    /// The store's regular files, sorted. The file layer's own files are left out.
    pub files: Vec<FileName>,
    /// The symbolic links that point outside the directory, each with its target for display.
    pub outside_links: Vec<(FileName, String)>,
}

/// A change to a node's data directory or its copies. Symbolic links are never followed.
#[derive(Clone, Debug)]
pub enum DataChange {
    /// Copy the live data to this directory, which must not exist yet.
    Copy(DataDir),
    /// Delete a directory, if it exists.
    Delete(DataDir),
    /// Overwrite the byte at this offset in a live file.
    WriteByte(FileName, u64, u8),
    /// Truncate a live file to this length.
    Truncate(FileName, u64),
    /// Replace the matching live files with their versions from [`DataDir::Older`]. `None` matches
    /// all files.
    Rollback(Option<FilePattern>),
    /// Replace the live data with [`DataDir::Undamaged`], if that copy exists.
    RestoreUndamaged,
}

impl DataChange {
    /// Returns whether the change is allowed only while the node has no process.
    pub fn needs_node_down(&self) -> bool {
        match self {
            DataChange::Copy(to) => *to == DataDir::Undamaged,
            DataChange::Delete(dir) => *dir == DataDir::Live,
            _ => true,
        }
    }
}
