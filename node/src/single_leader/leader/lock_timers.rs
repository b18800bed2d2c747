//! When the locks of clients (`state/lock.rs`) expire.
//!
//! Only the leader measures time, from the moment at which it applied a grant or renewal. It
//! proposes an expiry as an ordinary entry. A lock can therefore expire late, but never early.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::state::{Answer, Lock, LockCommand, State};
use crate::types::Now;

#[derive(Debug, Default)]
pub(crate) struct LockTimers {
    /// For each lock, the index of its last renewal and its expiry.
    by_name: BTreeMap<Arc<str>, (u64, Now)>,
    /// The locks whose expiry is not yet proposed.
    by_expiry: BTreeSet<(Now, Arc<str>)>,
}

impl LockTimers {
    /// A new leader gives every lock its full time to live again.
    pub(crate) fn restarted(state: &State, now: Now) -> Self {
        let mut timers = LockTimers::default();
        state.locks().for_each(|(name, lock)| timers.update(name, Some(lock), now));
        timers
    }

    /// Restarts the timer of a lock that was renewed, or removes that of a free lock.
    pub(crate) fn update(&mut self, name: &Arc<str>, lock: Option<&Lock>, now: Now) {
        if self.by_name.get(name).map(|(renewed, _)| *renewed) == lock.map(|lock| lock.renewed) {
            return;
        }
        if let Some((_, expiry)) = self.by_name.remove(name) {
            self.by_expiry.remove(&(expiry, Arc::clone(name)));
        }
        if let Some(lock) = lock {
            self.by_name.insert(Arc::clone(name), (lock.renewed, now + lock.ttl()));
            self.by_expiry.insert((now + lock.ttl(), Arc::clone(name)));
        }
    }

    pub(crate) fn next_expiry(&self) -> Option<Now> {
        self.by_expiry.first().map(|(expiry, _)| *expiry)
    }

    /// Returns the command that ends an expired lock, once for each.
    pub(crate) fn take_expired(&mut self, now: Now) -> Option<LockCommand> {
        self.next_expiry().filter(|expiry| *expiry <= now)?;
        let (_, name) = self.by_expiry.pop_first()?;
        let (renewed, _) = *self.by_name.get(&name)?;
        Some(LockCommand::Expire { name, renewed })
    }

    pub(crate) fn add_time_left(&self, name: &str, answer: &mut Answer, now: Now) {
        if let Answer::Lock { held: Some(view), .. } = answer
            && let Some((renewed, expiry)) = self.by_name.get(name)
            && *renewed == view.lock.renewed
        {
            let left = expiry.saturating_sub(now).as_millis();
            view.left_ms = Some(u32::try_from(left).unwrap_or(u32::MAX));
        }
    }
}
