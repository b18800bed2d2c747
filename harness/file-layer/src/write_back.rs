//! Simulates the kernel's periodic writeback, which makes old changes durable even if nobody syncs
//! them.
//!
//! For example, an unsynced write survives a power failure a minute later, as it would on a real
//! machine. It doesn't survive one that comes 10 s later.

use std::collections::VecDeque;
use std::time::Duration;

/// How often the kernel looks for old changes (`vm.dirty_writeback_centisecs`).
pub(crate) const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The age at which the kernel writes back unsynced data (`vm.dirty_expire_centisecs`). XFS may
/// take as long to commit its log (`fs.xfs.xfssyncd_centisecs`).
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);

/// For each recent commit, oldest first, the sequence number of the first change after it.
#[derive(Clone)]
pub(crate) struct WriteBack(VecDeque<u64>);

impl Default for WriteBack {
    fn default() -> WriteBack {
        WriteBack([0; (DIRTY_EXPIRY.as_secs() / COMMIT_INTERVAL.as_secs()) as usize].into())
    }
}

impl WriteBack {
    /// Calls a disk's `write_back` for the expired changes. Call this once per [`COMMIT_INTERVAL`].
    pub(crate) fn commit(&mut self, write_back: impl FnOnce(u64) -> u64) {
        let old = self.0.pop_front().unwrap_or(0);
        self.0.push_back(write_back(old));
    }
}
