//! Identifies a file independently of its names.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// An inode number and a creation time. The inode number alone isn't enough, because file systems
/// reuse it as soon as the file is deleted.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct FileId {
    inode: u64,
    /// The creation time since the Unix epoch; `None` if the file system doesn't record it.
    created: Option<Duration>,
}

impl FileId {
    /// Returns the ID of a file in memory, whose number is never reused.
    pub(super) fn numbered(inode: u64) -> FileId {
        FileId { inode, created: None }
    }
}

impl From<&Metadata> for FileId {
    fn from(metadata: &Metadata) -> FileId {
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        FileId { inode: metadata.ino(), created }
    }
}
