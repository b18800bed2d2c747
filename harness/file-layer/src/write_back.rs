//! The kernel's periodic writeback, which makes old changes durable although nobody has synced them.

use std::collections::VecDeque;
use std::time::Duration;

use splitbrain_disk::FaultyDisk;

/// The interval between journal commits (`commit` in ext4(5)).
pub(crate) const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The age at which the kernel writes back unsynced data (`vm.dirty_expire_centisecs`).
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);

/// The number of the first change after each recent commit, oldest first.
pub(crate) struct WriteBack(VecDeque<u64>);

impl Default for WriteBack {
    fn default() -> WriteBack {
        WriteBack([0; (DIRTY_EXPIRY.as_secs() / COMMIT_INTERVAL.as_secs()) as usize].into())
    }
}

impl WriteBack {
    /// Commits the journal, and writes back the expired data. Call this once per [`COMMIT_INTERVAL`].
    pub(crate) fn commit(&mut self, disk: &FaultyDisk) {
        let old = self.0.pop_front().unwrap_or(0);
        // A disk that cannot be written fails the program's own calls, too.
        self.0.push_back(disk.write_back(old).unwrap_or(old));
    }
}
