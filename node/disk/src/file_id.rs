//! The identity of a file, which does not depend on its names.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// An inode number and a creation time. File systems reuse the number as soon as a file is deleted.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct FileId {
    inode: u64,
    /// Since the epoch; `None` if the file system does not record it.
    created: Option<Duration>,
}

impl From<&Metadata> for FileId {
    fn from(metadata: &Metadata) -> FileId {
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        FileId { inode: metadata.ino(), created }
    }
}
