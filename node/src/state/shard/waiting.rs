//! Keeps readers from starving writers.
//!
//! We refuse a conflicting request, and its sender retries. But shared locks can overlap endlessly,
//! so a writer might never find its key free. For example, if one list always starts before the
//! previous one ends, a put to a listed key would be refused forever.
//!
//! A group therefore remembers the keys that refused writers wanted, and grants readers no new
//! locks on them. If a writer never retries, the leader eventually ends its wait.

use std::sync::Arc;

use super::{Scope, Shard};

/// The most keys that we remember.
const WAITING_MAX: usize = 1024;

impl Shard {
    /// The log index where a writer was last refused, if any writer is waiting.
    pub(crate) fn last_waiting_writer(&self) -> Option<u64> {
        self.waiting.values().copied().max()
    }

    /// Records that the write at `index` was refused, for each of its keys that has a shared lock.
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

    /// Whether a lock request must let a waiting writer go first. A request that writes never
    /// yields, because two writers could then wait for each other.
    pub(super) fn must_yield(&self, scope: &Scope) -> bool {
        scope.writes.is_empty() && self.waiting.keys().any(|key| scope.is_read(key))
    }
}
