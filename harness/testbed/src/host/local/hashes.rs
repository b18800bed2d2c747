//! Identifies the executable that a process is actually running.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_results::hash::hash;

use crate::host::Program;

/// A cache of executable hashes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hashes(Arc<Mutex<BTreeMap<FileIdentity, String>>>);

/// A file's device, inode and change time (seconds and nanoseconds).
type FileIdentity = (u64, u64, i64, i64);

impl Hashes {
    /// Returns a process's executable. We read it through `/proc/<pid>/exe`, which points to the
    /// running file even if another file has replaced it.
    pub(crate) fn program(&self, pid: u32) -> Option<Program> {
        let link = PathBuf::from(format!("/proc/{pid}/exe"));
        let path = std::fs::read_link(&link).ok()?.display().to_string();
        let file = std::fs::metadata(&link).ok()?;
        let key = (file.dev(), file.ino(), file.ctime(), file.ctime_nsec());

        // The lock is held while hashing, so that concurrent callers do not hash the same file.
        let mut cache = self.0.lock();
        let sha256 = match cache.get(&key) {
            Some(sha256) => sha256.clone(),
            None => hash(&link).ok()?,
        };
        cache.insert(key, sha256.clone());
        Some(Program { path, sha256 })
    }
}
