//! Limits on the protocol's memory use, and what a node refuses when it hits each limit.
//!
//! For example, if a leader's followers stop responding, its uncommitted entries pile up. At 64 MiB
//! it refuses new writes as overloaded, rather than run out of memory.
//!
//! The state machine has its own quota (`state::QUOTA_BYTES`), as do the client and peer ports.

use super::context::Context;

/// The maximum number of reads or forwarded requests in one queue. A read holds a key of at most 4
/// KiB.
pub(crate) const WAITING_MAX: usize = 16_384;

/// The most bytes of list results that we build in one input batch.
pub(crate) const LISTED_BYTES_MAX: usize = 64 << 20;

/// The limits that tests can lower. An entry's size includes its in-memory overhead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The most bytes that may wait for the disk, for followers (etcd: `MaxUncommittedEntriesSize`)
    /// or for their acknowledgement. The limit applies to each queue separately.
    pub(crate) backlog_bytes: u64,
    /// The most entry bytes after the newest snapshot. Entries pile up when we can't save
    /// snapshots.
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

    /// Whether the node must drop messages until its disk catches up. The limit is twice the limit
    /// for writes, so a leader that is refusing writes still hears from its followers.
    pub(crate) fn is_disk_backlog_full(&self) -> bool {
        self.barrier.unflushed_bytes() >= 2 * self.limits.backlog_bytes
    }

    /// Whether a follower must refuse entries until it saves a snapshot. The limit is twice the
    /// leader's, so a follower always has room for the leader's uncommitted entries.
    pub(crate) fn is_log_full(&self) -> bool {
        self.log_memory() >= 2 * self.limits.log_bytes
    }

    /// Whether we should take a snapshot now, to keep the log from reaching its limit.
    pub(crate) fn is_log_nearly_full(&self) -> bool {
        self.log_memory() >= self.limits.log_bytes / 4 * 3
    }

    fn log_memory(&self) -> u64 {
        self.log.memory_after(self.snapshots.newest.last.index)
    }
}
