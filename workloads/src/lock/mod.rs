//! The `lock` workload: clients acquire locks, write to the protected resources, and release the
//! locks. Some holders sleep past their time to live and then write anyway, like a process that was
//! paused between checking its lease and writing.
//!
//! For example, c1 acquires `l0` for 400 ms with token 7, and sleeps for 800 ms. Meanwhile, c2
//! acquires `l0` with token 8 and writes to `g0`. When c1 wakes up and writes with token 7, the
//! store must reject it.
//!
//! These grants are short. One more lock is [`standing`]: its lease is renewed for the whole test.

mod standing;

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Reply, Token, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use self::standing::StandingLock;
use super::keys::Keys;
use super::{Generator, Workload};
use crate::OutOfRange;

/// The `lock` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct LockSpec {
    /// The number of locks, from 1 to 1000, named `l0`, `l1` and so on. Each protects one resource:
    /// `l0` protects `g0`. With two or more, clients also compete for one extra lock, whose lease they
    /// renew for the whole test.
    pub locks: u32,
    /// A lock's time to live in milliseconds, from 100 to 60000.
    pub ttl_ms: u32,
    /// Whether writes carry the fencing token. If not, a resource is a plain key, and no client
    /// sleeps, because nothing could reject a late write.
    pub fencing: bool,
    /// The percentage of holders that sleep for 1.5 to 3 times the time to live before their last
    /// write, up to 50. Unless it is 0, retired resources also get writes with outdated tokens.
    pub late: u8,
}

impl Default for LockSpec {
    fn default() -> Self {
        LockSpec { locks: 3, ttl_ms: 400, fencing: true, late: 20 }
    }
}

/// The maximum number of locks. We read each lock's resource at the end, which takes time.
const LOCKS_MAX: u32 = 1_000;

/// The maximum time to live. A late holder sleeps longer than its lease, and most runs last only
/// seconds.
const TTL_MS_MAX: u32 = 60_000;

/// The minimum time to live. Stores don't measure shorter leases reliably.
const TTL_MS_MIN: u32 = 100;

/// The maximum number of writes per grant. Many short grants test more than a few long ones.
const WRITES_MAX: u8 = 3;

const RESOURCE_PREFIX: char = 'g';

impl Workload for LockSpec {
    fn describe(&self) -> String {
        let fencing = if self.fencing { "with" } else { "without" };
        let locks = counted(self.locks.into(), "lock");
        format!("lock, {locks} of {} ms, {fencing} fencing tokens", self.ttl_ms)
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        let late = u32::from(self.late);
        super::in_ranges(&[
            ("locks", self.locks, 1, LOCKS_MAX, "each resource is read at the end"),
            (
                "ttl-ms",
                self.ttl_ms,
                TTL_MS_MIN,
                TTL_MS_MAX,
                "a store cannot measure a shorter time",
            ),
            ("late", late, 0, 50, "most writes must be on time"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        if self.fencing {
            vec![Capability::Lock, Capability::FencingToken]
        } else {
            vec![Capability::Lock]
        }
    }

    fn kinds(&self) -> Vec<OpKind> {
        let write = if self.fencing { OpKind::WriteGuarded } else { OpKind::Write };
        let read = if self.fencing { OpKind::ReadGuarded } else { OpKind::Read };
        vec![OpKind::Acquire, OpKind::Renew, OpKind::Release, write, read]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        // A store with a single lock has no room for another.
        let standing = StandingLock::new(lock_key(self.locks), self.ttl_ms);
        let standing = (self.locks > 1).then_some(standing);

        Box::new(LockGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            resources: (0..self.locks).map(resource).collect(),
            next_value: 1,
            holders: FxHashMap::default(),
            standing,
            first_tokens: FxHashMap::default(),
            fenced: BTreeSet::new(),
            retired: Vec::new(),
        })
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        let resources = written.iter().filter(|key| key.as_str().starts_with(RESOURCE_PREFIX));
        resources.map(|resource| self.read(resource.clone(), consistency)).collect()
    }
}

impl LockSpec {
    /// Turns off fencing for a lock without tokens, which doesn't promise it.
    pub(super) fn adapted(&self, capabilities: &[Capability]) -> LockSpec {
        let lacks_tokens = capabilities.contains(&Capability::Lock)
            && !capabilities.contains(&Capability::LockToken);
        LockSpec { fencing: self.fencing && !lacks_tokens, ..self.clone() }
    }

    fn read(&self, resource: Key, consistency: Consistency) -> Op {
        if self.fencing {
            Op::ReadGuarded { resource, consistency }
        } else {
            Op::Read { key: resource, consistency }
        }
    }
}

fn lock_key(lock: u32) -> Key {
    Key::new(format!("l{lock}"))
}

/// The inverse of [`lock_key`].
fn lock_number(key: &Key) -> u32 {
    key.as_str()[1..].parse().unwrap_or(0)
}

fn resource(lock: u32) -> Key {
    Key::new(format!("{RESOURCE_PREFIX}{lock}"))
}

/// The lock that a client believes it holds.
#[derive(Clone, Copy, Debug)]
struct Holder {
    lock: u32,
    token: Token,
    /// The number of remaining writes.
    writes: u8,
    /// Whether the client sleeps before its last write.
    is_late: bool,
}

struct LockGenerator {
    spec: LockSpec,
    random: Stream,
    /// The protected resources. Each one's slot is its lock's number.
    resources: Keys,
    next_value: i64,
    holders: FxHashMap<ClientId, Holder>,
    standing: Option<StandingLock>,
    /// The token from each resource's first acknowledged write.
    first_tokens: FxHashMap<Key, Token>,
    /// The resources that have accepted a higher token than their first, and so must now reject the
    /// first.
    fenced: BTreeSet<Key>,
    /// The fenced resources that we've since retired.
    retired: Vec<Key>,
}

impl LockGenerator {
    fn write(&mut self, lock: u32, token: Token) -> Op {
        let value = Value(self.next_value);
        self.next_value += 1;

        let resource = self.resources.for_write(lock as usize);
        if self.spec.fencing {
            Op::WriteGuarded { resource, value, token }
        } else {
            Op::Write { key: resource, value }
        }
    }

    /// Returns a write to a retired resource with an outdated token. This tests whether a fault
    /// erased the resource's highest token. A resource that's still in use wouldn't show that,
    /// because its next holder restores the token before any late write arrives.
    fn outdated_write(&mut self) -> Op {
        let value = Value(self.next_value);
        self.next_value += 1;

        let resource = self.retired[self.random.random_range(0..self.retired.len())].clone();
        Op::WriteGuarded { token: self.first_tokens[&resource], resource, value }
    }

    /// Returns the next operation for a client without a lock, usually an acquire.
    fn next_without_lock(&mut self, client: ClientId) -> Op {
        match self.percent() {
            0..15 => {
                let lock = self.random.random_range(0..self.spec.locks);
                let resource = self.resources.for_read(lock as usize);
                self.spec.read(resource, Consistency::Linearizable)
            }
            15..22 if self.spec.late > 0 && !self.retired.is_empty() => self.outdated_write(),
            _ => self.acquire(client),
        }
    }

    /// Returns an attempt to take a random lock, which may be the standing one.
    fn acquire(&mut self, client: ClientId) -> Op {
        let locks = self.spec.locks + u32::from(self.standing.is_some());
        let lock = lock_key(self.random.random_range(0..locks));
        match &self.standing {
            Some(standing) if standing.key == lock => standing.contend(client),
            _ => Op::Acquire { lock, holder: client, ttl_ms: self.spec.ttl_ms },
        }
    }

    /// Records an acknowledged write's token.
    fn record_token(&mut self, resource: &Key, token: Token) {
        let first = *self.first_tokens.entry(resource.clone()).or_insert(token);
        if token > first {
            self.fenced.insert(resource.clone());
        }
    }

    fn percent(&mut self) -> u8 {
        self.random.random_range(0..100)
    }
}

impl Generator for LockGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let holder = self.holders.get(&client).copied();
        if let Some(standing) = &mut self.standing
            && let Some(op) = standing.keep(client, holder.is_some())
        {
            return Some(op);
        }

        let Some(holder) = holder else {
            return Some(self.next_without_lock(client));
        };

        let Holder { lock, token, writes, .. } = holder;
        Some(match (writes, self.percent()) {
            (0, _) => Op::Release { lock: lock_key(lock), holder: client, token },
            (_, 0..25) => Op::Renew { lock: lock_key(lock), holder: client, token },
            _ => self.write(lock, token),
        })
    }

    fn pause(&mut self, client: ClientId, op: &Op) -> Option<Duration> {
        let holder = self.holders.get(&client)?;
        let is_last = holder.is_late && holder.writes == 1 && !matches!(op, Op::Renew { .. });
        if !is_last {
            return None;
        }

        // Sleep past the lock's expiry, long enough for another client to acquire it and write.
        let percent: u64 = self.random.random_range(150..300);
        Some(Duration::from_millis(u64::from(self.spec.ttl_ms) * percent / 100))
    }

    fn retire_keys(&mut self) {
        self.resources.retire_recent();

        let is_retired = |resource: &Key| self.resources.slot_of(resource).is_none();
        self.retired.extend(self.fenced.extract_if(.., is_retired));
    }

    /// Tracks which lock the client believes it holds. For each grant, we randomly pick how many
    /// writes precede the release, and whether the holder is *late*, i.e. sleeps past the time to
    /// live before its last write.
    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        // Record which resources were written, and with which tokens. Once a resource accepts a
        // higher token than its first, we can test that it rejects a write with the first token.
        self.resources.completed(op, outcome);
        if let Op::WriteGuarded { resource, token, .. } = op
            && matches!(outcome, Outcome::Ok(Reply::Written))
        {
            self.record_token(resource, *token);
        }

        // A response about the standing lock says nothing about the client's own lock.
        if let Some(standing) = &mut self.standing
            && standing.key == *op.key()
        {
            standing.completed(client, op, outcome);
            if matches!(outcome, Outcome::Ok(_)) {
                return;
            }
        }

        match (op, outcome) {
            (Op::Acquire { lock, .. }, Outcome::Ok(Reply::Granted { token })) => {
                let writes = self.random.random_range(1..=WRITES_MAX);
                let is_late = self.spec.fencing && self.percent() < self.spec.late;
                let lock = lock_number(lock);
                self.holders.insert(client, Holder { lock, token: *token, writes, is_late });
            }
            // The client released its lock, or learned that it lost it. After an unknown outcome,
            // it continues under a new ID, which doesn't hold the lock either.
            (Op::Release { .. }, Outcome::Ok(_))
            | (Op::Renew { .. }, Outcome::Ok(Reply::WasHeld(false)))
            | (Op::WriteGuarded { .. }, Outcome::Ok(Reply::StaleToken))
            | (_, Outcome::Info(_)) => {
                self.holders.remove(&client);
            }
            // One less write remains before the release. Without `spec.fencing`, it's a plain
            // `Write`.
            (Op::WriteGuarded { .. } | Op::Write { .. }, Outcome::Ok(_)) => {
                if let Some(holder) = self.holders.get_mut(&client) {
                    holder.writes = holder.writes.saturating_sub(1);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs five clients in turn against a correct lock service without expiry. Returns the number
    /// of sleeps and the operations.
    fn drive(spec: &LockSpec, turns: u32) -> (usize, Vec<Op>) {
        let mut generator = spec.generator(Seed(5));
        let mut held: FxHashMap<Key, (ClientId, Token)> = FxHashMap::default();
        let (mut slept, mut asked) = (0, Vec::new());
        for turn in 0..turns {
            let client = ClientId(turn % 5);
            let op = generator.next(client).unwrap();
            slept += usize::from(generator.pause(client, &op).is_some());
            let reply = match &op {
                Op::Acquire { lock, holder, .. } => match held.get(lock) {
                    Some((holder, token)) => Reply::Denied { holder: *holder, token: *token },
                    None => {
                        let token = Token(u64::from(turn));
                        held.insert(lock.clone(), (*holder, token));
                        Reply::Granted { token }
                    }
                },
                Op::Renew { lock, holder, token } => {
                    Reply::WasHeld(held.get(lock) == Some(&(*holder, *token)))
                }
                Op::Release { lock, .. } => Reply::WasHeld(held.remove(lock).is_some()),
                Op::WriteGuarded { .. } | Op::Write { .. } => Reply::Written,
                _ => Reply::Read(None),
            };
            assert!(op.is_answered_by(&reply), "{op}: {reply:?}");
            generator.completed(client, &op, &Outcome::Ok(reply));
            asked.push(op);
        }
        (slept, asked)
    }

    #[test]
    fn holders_write_with_their_token_and_some_sleep_first() {
        let (slept, asked) = drive(&LockSpec::default(), 2_000);
        let count = |kind| asked.iter().filter(|op| op.kind() == kind).count();
        for kind in LockSpec::default().kinds() {
            assert!(count(kind) > 50, "{kind}: {}", count(kind));
        }
        let tenures = count(OpKind::Release);
        assert!(slept * 10 > tenures && slept * 2 < tenures, "{slept} of {tenures} slept");
    }

    #[test]
    fn one_lease_is_renewed_to_the_end_while_others_try_to_take_its_lock() {
        let (_, mut asked) = drive(&LockSpec::default(), 2_000);
        asked.retain(|op| *op.key() == lock_key(3));
        let count = |kind| asked.iter().filter(|op| op.kind() == kind).count();

        assert!(count(OpKind::Renew) >= 499, "{}", count(OpKind::Renew));
        assert!(count(OpKind::Acquire) > 30, "{}", count(OpKind::Acquire));
        assert_eq!(count(OpKind::Release), 0);
    }

    #[test]
    fn a_single_lock_stays_the_only_one() {
        let (_, asked) = drive(&LockSpec { locks: 1, ..Default::default() }, 200);
        assert!(asked.iter().all(|op| *op.key() != lock_key(1)));
    }

    #[test]
    fn without_fencing_no_client_sleeps_and_resources_are_plain_keys() {
        let (slept, asked) = drive(&LockSpec { fencing: false, ..Default::default() }, 1_000);
        assert_eq!(slept, 0);
        assert!(!asked.iter().any(|op| matches!(op, Op::WriteGuarded { .. })));
    }

    #[test]
    fn a_client_with_a_stale_token_gives_up_its_lock() {
        let mut generator = LockSpec::default().generator(Seed(1));
        let client = ClientId(3);
        let acquire = Op::Acquire { lock: lock_key(1), holder: client, ttl_ms: 400 };
        let granted = Outcome::Ok(Reply::Granted { token: Token(9) });
        generator.completed(client, &acquire, &granted);
        let write = Op::WriteGuarded { resource: resource(1), value: Value(1), token: Token(9) };
        generator.completed(client, &write, &Outcome::Ok(Reply::StaleToken));
        let next = generator.next(client).unwrap();
        assert!(matches!(next, Op::Acquire { .. } | Op::ReadGuarded { .. }), "{next}");
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        insta::assert_snapshot!(
            LockSpec { ttl_ms: 5, ..Default::default() }.validate().unwrap_err().to_string(),
            @"ttl-ms: expected 100 to 60000 (a store cannot measure a shorter time), got 5"
        );
    }
}
