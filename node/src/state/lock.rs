//! Locks with a time to live (TTL) and a fencing token.
//!
//! Replicas must agree, so they never look at their clocks. Only a log entry can end a lock: either
//! a release, or an expiry that the leader proposes (`single_leader/leader/lock_timers.rs`). An
//! expiry has no effect if a renewal got into the log first.
//!
//! A holder can be paused between checking its lock and writing. So each grant has a higher token
//! than all earlier ones, and a resource refuses lower tokens (`resource.rs`; Kleppmann, "How to do
//! distributed locking", 2016). For example, A gets token 12 and is paused until its lock expires.
//! B gets token 15 and writes. When A wakes up, the resource refuses its write.
//!
//! The token is the grant's log index, so it can repeat under settings that lose committed entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::command::{Answer, Refusal};

/// The maximum length for lock, holder and resource names.
pub(crate) const NAME_BYTES_MAX: usize = 256;

/// The maximum number of locks. A new leader starts a timer for each lock, which takes a few
/// milliseconds for this many.
pub(crate) const LOCKS_MAX: usize = 10_000;

/// The shortest TTL. A renewal takes a few round trips, so a shorter lock could expire even though
/// its holder is healthy.
pub(crate) const TTL_MIN: Duration = Duration::from_millis(100);

pub(crate) const TTL_MAX: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LockCommand {
    /// Acquires a lock. If the holder already has it, this renews it, keeping the old token and
    /// TTL.
    Acquire {
        name: Arc<str>,
        holder: Arc<str>,
        ttl_ms: u32,
    },
    Renew {
        name: Arc<str>,
        holder: Arc<str>,
        token: u64,
    },
    Release {
        name: Arc<str>,
        holder: Arc<str>,
        token: u64,
    },
    /// Expires a lock. Only a leader proposes this. `renewed` is the [`Lock::renewed`] value that
    /// timed out.
    Expire {
        name: Arc<str>,
        renewed: u64,
    },
}

impl LockCommand {
    pub(crate) fn name(&self) -> &Arc<str> {
        match self {
            LockCommand::Acquire { name, .. }
            | LockCommand::Renew { name, .. }
            | LockCommand::Release { name, .. }
            | LockCommand::Expire { name, .. } => name,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lock {
    pub(crate) holder: Arc<str>,
    /// The fencing token: the log index where the lock was granted.
    pub(crate) token: u64,
    pub(crate) ttl_ms: u32,
    /// The log index where the lock was last granted or renewed.
    pub(crate) renewed: u64,
}

impl Lock {
    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_millis(self.ttl_ms.into())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LockView {
    pub(crate) lock: Lock,
    /// The time until the lock expires. Only the leader knows this.
    pub(crate) left_ms: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LockAction {
    Acquire,
    Renew,
    /// A release or an expiry.
    Release,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Locks(BTreeMap<Arc<str>, Lock>);

impl Locks {
    /// Applies the lock command at log index `index`.
    pub(super) fn carry_out(&mut self, index: u64, command: LockCommand) -> Answer {
        let (action, succeeded) = match &command {
            LockCommand::Acquire { name, holder, ttl_ms } => {
                if !self.0.contains_key(name) && self.0.len() >= LOCKS_MAX {
                    return Answer::Refused(Refusal::TooManyLocks);
                }
                (LockAction::Acquire, self.acquire(index, name, holder, *ttl_ms))
            }
            LockCommand::Renew { name, holder, token } => {
                (LockAction::Renew, self.renew(index, name, holder, *token))
            }
            LockCommand::Release { name, holder, token } => {
                (LockAction::Release, self.release(name, holder, *token))
            }
            LockCommand::Expire { name, renewed } => {
                (LockAction::Release, self.expire(name, *renewed))
            }
        };
        Answer::Lock { done: Some((action, succeeded)), held: self.view(command.name()) }
    }

    /// Grants a free lock, or renews it if `holder` already has it. Returns whether `holder` has
    /// the lock now.
    fn acquire(&mut self, index: u64, name: &Arc<str>, holder: &Arc<str>, ttl_ms: u32) -> bool {
        let lock = self.0.entry(Arc::clone(name)).or_insert_with(|| Lock {
            holder: Arc::clone(holder),
            token: index,
            ttl_ms,
            renewed: index,
        });
        if lock.holder != *holder {
            return false;
        }

        // Keep the current TTL: a delayed request must not shorten a TTL that was granted in the
        // meantime.
        lock.renewed = index;
        true
    }

    /// Renews a lock. Returns whether the holder has it under this token.
    fn renew(&mut self, index: u64, name: &str, holder: &str, token: u64) -> bool {
        let Some(lock) = self.held(name, holder, token) else { return false };
        lock.renewed = index;
        true
    }

    /// Releases a lock. Returns whether the holder had it under this token.
    fn release(&mut self, name: &str, holder: &str, token: u64) -> bool {
        let is_held = self.held(name, holder, token).is_some();
        if is_held {
            self.0.remove(name);
        }
        is_held
    }

    /// Expires a lock, unless it was renewed after index `renewed`. Returns whether it expired.
    fn expire(&mut self, name: &str, renewed: u64) -> bool {
        let is_expired = self.0.get(name).is_some_and(|lock| lock.renewed == renewed);
        if is_expired {
            self.0.remove(name);
        }
        is_expired
    }

    fn held(&mut self, name: &str, holder: &str, token: u64) -> Option<&mut Lock> {
        self.0.get_mut(name).filter(|lock| &*lock.holder == holder && lock.token == token)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Lock> {
        self.0.get(name)
    }

    pub(super) fn view(&self, name: &str) -> Option<LockView> {
        self.0.get(name).map(|lock| LockView { lock: lock.clone(), left_ms: None })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Lock)> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Command, State};

    #[derive(Default)]
    struct LockFixture(State);

    impl LockFixture {
        /// Applies a command. Returns whether it succeeded, and the holder and token afterwards.
        fn tell(&mut self, command: LockCommand) -> (bool, Option<(String, u64)>) {
            let index = self.0.applied() + 1;
            let answer = self.0.apply(index, Command::Lock(command).into());
            let Answer::Lock { done: Some((_, done)), held } = answer else {
                panic!("expected the answer to a lock, got {answer:?}");
            };
            (done, held.map(|view| (view.lock.holder.to_string(), view.lock.token)))
        }

        fn acquire(&mut self, holder: &str) -> (bool, Option<(String, u64)>) {
            let (name, holder) = ("l".into(), holder.into());
            self.tell(LockCommand::Acquire { name, holder, ttl_ms: 1000 })
        }
    }

    fn held(holder: &str, token: u64) -> Option<(String, u64)> {
        Some((holder.to_string(), token))
    }

    fn renew(holder: &str, token: u64) -> LockCommand {
        LockCommand::Renew { name: "l".into(), holder: holder.into(), token }
    }

    fn release(holder: &str, token: u64) -> LockCommand {
        LockCommand::Release { name: "l".into(), holder: holder.into(), token }
    }

    fn expire(renewed: u64) -> LockCommand {
        LockCommand::Expire { name: "l".into(), renewed }
    }

    #[test]
    fn a_lock_has_one_holder_whose_second_acquire_keeps_the_token() {
        let mut fixture = LockFixture::default();
        assert_eq!(fixture.acquire("a"), (true, held("a", 1)));
        assert_eq!(fixture.acquire("b"), (false, held("a", 1)));
        assert_eq!(fixture.acquire("a"), (true, held("a", 1)));
    }

    #[test]
    fn every_grant_has_a_higher_token_after_a_release_or_an_expiry() {
        let mut fixture = LockFixture::default();
        fixture.acquire("a");
        assert_eq!(fixture.tell(release("a", 1)), (true, None));
        assert_eq!(fixture.acquire("a"), (true, held("a", 3)));
        assert_eq!(fixture.tell(expire(3)), (true, None));
        assert_eq!(fixture.acquire("b"), (true, held("b", 5)));
    }

    #[test]
    fn renewal_and_release_need_the_holder_and_its_token() {
        let mut fixture = LockFixture::default();
        fixture.acquire("a");
        for other in [renew("b", 1), release("b", 1), renew("a", 2), release("a", 2)] {
            assert_eq!(fixture.tell(other), (false, held("a", 1)));
        }
        assert_eq!(fixture.tell(renew("a", 1)), (true, held("a", 1)));
        assert_eq!(fixture.tell(release("a", 1)), (true, None));
        assert_eq!(fixture.tell(renew("a", 1)), (false, None));
    }

    #[test]
    fn an_expiry_after_a_renewal_does_nothing() {
        let mut fixture = LockFixture::default();
        fixture.acquire("a");
        fixture.tell(renew("a", 1));
        assert_eq!(fixture.tell(expire(1)), (false, held("a", 1)));
        assert_eq!(fixture.tell(expire(2)), (true, None));
    }

    #[test]
    fn a_lock_beyond_the_limit_is_refused_and_one_that_is_held_is_still_renewed() {
        let mut state = State::default();
        let acquire = |name: usize| LockCommand::Acquire {
            name: name.to_string().into(),
            holder: "a".into(),
            ttl_ms: 1000,
        };
        for name in 0..LOCKS_MAX {
            state.apply(name as u64 + 1, Command::Lock(acquire(name)).into());
        }
        let next = LOCKS_MAX as u64 + 1;
        let refused = state.apply(next, Command::Lock(acquire(LOCKS_MAX)).into());
        assert_eq!(refused, Answer::Refused(Refusal::TooManyLocks));
        let again = state.apply(next + 1, Command::Lock(acquire(7)).into());
        assert!(matches!(again, Answer::Lock { done: Some((_, true)), .. }), "{again:?}");
    }
}
