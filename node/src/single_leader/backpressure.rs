//! The limits on the memory of the protocol, in bytes, and what a node refuses at each of them.
//!
//! The state machine has a quota of its own (`state::QUOTA_BYTES`), and so do the two ports.

use super::context::Context;

/// The maximum number of reads or forwarded requests in one queue. A read holds a key of at most 4
/// KiB.
pub(crate) const WAITING_MAX: usize = 16_384;

/// The maximum bytes of list results built in one batch of inputs.
pub(crate) const LISTED_BYTES_MAX: usize = 64 << 20;

/// The limits that tests lower. An entry counts with its overhead in memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Bytes that wait for the disk, for followers (etcd: `MaxUncommittedEntriesSize`) or for
    /// their acknowledgement. Each of the three is limited separately.
    pub(crate) backlog_bytes: u64,
    /// Bytes of entries after the newest snapshot. They pile up when snapshots cannot be saved.
    pub(crate) log_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { backlog_bytes: 64 << 20, log_bytes: 2 << 30 }
    }
}

impl Context {
    /// Returns the reason why the leader must refuse a write now, if any.
    pub(crate) fn overload(&self, unacknowledged: u64) -> Option<&'static str> {
        let Limits { backlog_bytes, log_bytes } = self.limits;
        if self.barrier.unflushed_bytes() >= backlog_bytes {
            Some("too many writes wait for the disk")
        } else if self.log.memory_after(self.committed).max(unacknowledged) >= backlog_bytes {
            Some("too many writes wait for other nodes")
        } else if self.log_memory() >= log_bytes {
            Some("too many writes wait for a snapshot")
        } else {
            None
        }
    }

    /// Whether the node must drop messages until its disk has caught up. The limit is twice that of
    /// a leader, so a leader that refuses writes still hears its followers.
    pub(crate) fn is_disk_backlog_full(&self) -> bool {
        self.barrier.unflushed_bytes() >= 2 * self.limits.backlog_bytes
    }

    /// Whether a follower must refuse entries until it has saved a snapshot. The limit is twice
    /// that of a leader, so a follower always has room for all that a leader has not committed.
    pub(crate) fn is_log_full(&self) -> bool {
        self.log_memory() >= 2 * self.limits.log_bytes
    }

    /// Whether a snapshot is due so that the log does not reach its limit.
    pub(crate) fn is_log_nearly_full(&self) -> bool {
        self.log_memory() >= self.limits.log_bytes / 4 * 3
    }

    fn log_memory(&self) -> u64 {
        self.log.memory_after(self.snapshots.newest.last.index)
    }
}
