//! Writers that wait for shared locks.
//!
//! A conflicting request is refused and comes again. Shared locks can overlap without end, so a
//! writer might never find its key free. A group therefore remembers the keys of such writers, and
//! grants readers no new lock on them. Its leader ends the wait of a writer that does not return.

use std::sync::Arc;

use super::{Scope, Shard};

/// The most keys that are remembered.
const WAITING_MAX: usize = 1024;

impl Shard {
    /// The index at which a writer was last refused, if any waits.
    pub(crate) fn last_waiting_writer(&self) -> Option<u64> {
        self.waiting.values().copied().max()
    }

    /// Notes that the entry at `index` was refused, for those of its keys that have a shared lock.
    pub(super) fn start_waiting<'a>(
        &mut self,
        index: u64,
        keys: impl IntoIterator<Item = &'a Arc<str>>,
    ) {
        for key in keys {
            let has_room = self.waiting.len() < WAITING_MAX || self.waiting.contains_key(key);
            if has_room && self.has_shared_lock(key) {
                self.waiting.insert(Arc::clone(key), index);
            }
        }
    }

    pub(super) fn stop_waiting<'a>(&mut self, keys: impl IntoIterator<Item = &'a Arc<str>>) {
        for key in keys {
            self.waiting.remove(key);
        }
    }

    /// Whether a request for locks must let a waiting writer go first. One that writes never does,
    /// because two of them could wait for each other.
    pub(super) fn must_yield(&self, scope: &Scope) -> bool {
        scope.writes.is_empty() && self.waiting.keys().any(|key| scope.is_read(key))
    }
}
