//! Expiry timers for client locks (`state/lock.rs`).
//!
//! Only the leader measures time, starting when it applies a grant or renewal. It proposes the
//! expiry as an ordinary log entry. A lock can therefore expire late, but never early. For example,
//! if the leader crashes 4 s into a 5 s lock, the new leader starts over with the full 5 s.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::state::{Answer, Lock, LockCommand, State};
use crate::types::Now;

#[derive(Debug, Default)]
pub(crate) struct LockTimers {
    by_name: BTreeMap<Arc<str>, LockTimer>,
    /// The locks whose expiry we haven't proposed yet.
    by_expiry: BTreeSet<(Now, Arc<str>)>,
}

#[derive(Debug)]
struct LockTimer {
    /// The log index where the lock was last renewed.
    renewed: u64,
    expiry: Now,
}

impl LockTimers {
    /// A new leader gives every lock its full time to live again.
    pub(crate) fn restarted(state: &State, now: Now) -> Self {
        let mut timers = LockTimers::default();
        state.locks().for_each(|(name, lock)| timers.update(name, Some(lock), now));
        timers
    }

    /// Restarts a lock's timer if the lock was renewed, or removes the timer if the lock is free.
    pub(crate) fn update(&mut self, name: &Arc<str>, lock: Option<&Lock>, now: Now) {
        let known_renewal = self.by_name.get(name).map(|timer| timer.renewed);
        if known_renewal == lock.map(|lock| lock.renewed) {
            return;
        }

        if let Some(old) = self.by_name.remove(name) {
            self.by_expiry.remove(&(old.expiry, Arc::clone(name)));
        }
        if let Some(lock) = lock {
            let expiry = now + lock.ttl();
            self.by_name.insert(Arc::clone(name), LockTimer { renewed: lock.renewed, expiry });
            self.by_expiry.insert((expiry, Arc::clone(name)));
        }
    }

    pub(crate) fn next_expiry(&self) -> Option<Now> {
        self.by_expiry.first().map(|(expiry, _)| *expiry)
    }

    /// Returns the `Expire` command for the next expired lock. Each lock is returned only once.
    pub(crate) fn take_expired(&mut self, now: Now) -> Option<LockCommand> {
        if self.next_expiry()? > now {
            return None;
        }
        let (_, name) = self.by_expiry.pop_first()?;
        let renewed = self.by_name.get(&name)?.renewed;
        Some(LockCommand::Expire { name, renewed })
    }

    pub(crate) fn add_time_left(&self, name: &str, answer: &mut Answer, now: Now) {
        if let Answer::Lock { held: Some(view), .. } = answer
            && let Some(LockTimer { renewed, expiry }) = self.by_name.get(name)
            && *renewed == view.lock.renewed
        {
            let left = expiry.saturating_sub(now).as_millis();
            view.left_ms = Some(u32::try_from(left).unwrap_or(u32::MAX));
        }
    }
}
