//! The keys of a workload that overwrites its data.
//!
//! A later write repairs a key that a fault has damaged, so the final reads would find nothing. Keys are
//! therefore *retired*: they are never written again, and keep their last value until the end.
//!
//! - When a fault begins or ends, the most recently written keys are retired and get successors. The
//!   other keys stay in use, because some bugs need a key that lives through the fault.
//! - Some writes go to a new key that is retired at once. They show damage at any other time.
//! - While a node recovers, far more writes do. The harness learns of a catch-up or an election only from
//!   the next status, when a key in use may already have been overwritten.
//!
//! A new key is named after a first one, such as `r3-17` after `r3`, so that both lie in the same range
//! of a sharded store.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Op, Outcome};

use super::Preserve;

/// The most keys that are retired together.
const RETIRED_MAX: usize = 16;

/// At first, one of this many writes goes to a key of its own.
const FIRST_INTERVAL: u64 = 8;

/// That interval grows by one for this many new keys. The number of final reads then grows only with the
/// square root of the number of writes.
const KEYS_PER_STEP: u64 = 16;

/// The number of writes that are preserved after the first step of a recovery.
const PRESERVED_AT_FIRST: u64 = 32;

/// That number has halved when this many writes were preserved, so that their total grows only with the
/// square root of the number of faults.
const PRESERVED_UNTIL_HALVED: u64 = 64;

/// The keys in use. Each has a *slot*, an index that its successor inherits.
#[derive(Default)]
pub(super) struct Keys {
    slots: Vec<Slot>,
    slots_by_key: FxHashMap<Key, usize>,
    /// The number of keys that were created besides the first ones.
    created: u64,
    /// The number of writes since the last one to a key of its own.
    writes: u64,
    acknowledged: u64,
    /// The value of `acknowledged` when keys were last retired together.
    acknowledged_at_retirement: u64,
    /// The slot of the last acknowledged write.
    last_written: Option<usize>,
    /// For each of the next writes, whether it goes to a key of its own because a node is recovering.
    to_preserve: Vec<bool>,
    /// The number of writes that did.
    preserved: u64,
    /// The keys of those that have not completed, with their slots.
    being_preserved: FxHashMap<Key, usize>,
    reads: u64,
}

struct Slot {
    first: Key,
    current: Key,
    /// The retired key, until a write of `current` is acknowledged.
    predecessor: Option<Key>,
    reads: u64,
    /// The number of the last acknowledged write of `current`, among those of all keys.
    last_write: Option<u64>,
    is_pinned: bool,
}

impl FromIterator<Key> for Keys {
    fn from_iter<I: IntoIterator<Item = Key>>(first_keys: I) -> Keys {
        let mut keys = Keys::default();
        first_keys.into_iter().for_each(|key| keys.push(key));
        keys
    }
}

impl Keys {
    /// Adds a slot after the others.
    pub(super) fn push(&mut self, key: Key) {
        self.slots_by_key.insert(key.clone(), self.slots.len());
        self.slots.push(Slot {
            first: key.clone(),
            current: key,
            predecessor: None,
            reads: 0,
            last_write: None,
            is_pinned: false,
        });
    }

    /// Exempts a slot from retirement.
    pub(super) fn pin(&mut self, slot: usize) {
        self.slots[slot].is_pinned = true;
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the slot of a key; `None` if the key is retired.
    pub(super) fn slot_of(&self, key: &Key) -> Option<usize> {
        self.slots_by_key.get(key).copied()
    }

    pub(super) fn current(&self, slot: usize) -> Key {
        self.slots[slot].current.clone()
    }

    /// Returns whether a write of the slot's current key was acknowledged.
    pub(super) fn is_written(&self, slot: usize) -> bool {
        self.slots[slot].last_write.is_some()
    }

    /// Returns the key for a read. A key without a value cannot be stale, so until a successor has one,
    /// every second read goes to the retired key.
    pub(super) fn for_read(&mut self, slot: usize) -> Key {
        let slot = &mut self.slots[slot];
        slot.reads += 1;

        match &slot.predecessor {
            Some(retired) if slot.reads % 2 == 1 => retired.clone(),
            _ => slot.current.clone(),
        }
    }

    /// Like [`Keys::for_read`], but every second read goes to the key that was written last. Among many
    /// keys, a random one has rarely changed recently enough to be stale.
    pub(super) fn for_read_among_many(&mut self, slot: usize) -> Key {
        self.reads += 1;
        let recent = if self.reads % 2 == 1 { self.last_written } else { None };
        self.for_read(recent.unwrap_or(slot))
    }

    /// Returns the key for a write that does not depend on the old value.
    pub(super) fn for_write(&mut self, slot: usize) -> Key {
        if self.to_preserve.pop() == Some(true) && !self.slots[slot].is_pinned {
            self.preserved += 1;
            let key = self.create(slot);
            self.being_preserved.insert(key.clone(), slot);
            return key;
        }

        self.writes += 1;
        let interval = FIRST_INTERVAL + self.created / KEYS_PER_STEP;
        if self.writes < interval || self.slots[slot].is_pinned {
            return self.current(slot);
        }

        self.writes = 0;
        self.create(slot)
    }

    /// Sends the next writes to keys of their own. The keys in use live on.
    pub(super) fn preserve_next_writes(&mut self, share: Preserve) {
        let writes = (PRESERVED_AT_FIRST * PRESERVED_UNTIL_HALVED)
            .div_ceil(PRESERVED_UNTIL_HALVED + self.preserved);
        self.to_preserve =
            (0..writes).map(|write| share == Preserve::All || write % 2 == 0).collect();
    }

    /// Records the outcome of any operation.
    pub(super) fn completed(&mut self, op: &Op, outcome: &Outcome) {
        // Reads must follow the preserved writes, or none could be stale during a recovery.
        if let Some((key, slot)) = self.being_preserved.remove_entry(op.key())
            && op.is_acknowledged_write(outcome)
        {
            self.last_written = Some(slot);
            self.slots[slot].predecessor = Some(key);
        }

        if op.is_acknowledged_write(outcome)
            && let Some(slot) = self.slot_of(op.key())
        {
            self.acknowledged += 1;
            self.last_written = Some(slot);
            self.slots[slot].last_write = Some(self.acknowledged);
            self.slots[slot].predecessor = None;
        }
    }

    /// Retires the most recently written keys, at most half of all. Returns their slots.
    ///
    /// Only writes since the previous call count. Otherwise the two calls of a fault that stops all writes
    /// would retire one half each, and no key would live through it.
    pub(super) fn retire_recent(&mut self) -> Vec<usize> {
        let since = std::mem::replace(&mut self.acknowledged_at_retirement, self.acknowledged);
        let can_retire = |slot: &usize| {
            let slot = &self.slots[*slot];
            slot.last_write.is_some_and(|write| write > since) && !slot.is_pinned
        };

        let mut recent: Vec<usize> = (0..self.len()).filter(can_retire).collect();
        recent.sort_unstable_by_key(|slot| Reverse(self.slots[*slot].last_write));
        recent.truncate(self.len().div_ceil(2).min(RETIRED_MAX));

        for slot in &recent {
            self.retire(*slot);
        }
        recent
    }

    /// Gives a slot a new key, and returns the retired one.
    pub(super) fn retire(&mut self, slot: usize) -> Key {
        let successor = self.create(slot);
        self.slots_by_key.insert(successor.clone(), slot);

        let slot = &mut self.slots[slot];
        let retired = std::mem::replace(&mut slot.current, successor);
        slot.predecessor = Some(retired.clone());
        slot.last_write = None;
        self.slots_by_key.remove(&retired);
        retired
    }

    fn create(&mut self, slot: usize) -> Key {
        self.created += 1;
        Key::new(format!("{}-{}", self.slots[slot].first, self.created))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use splitbrain_history::operation::{Reply, Value};

    use super::*;

    fn four_keys() -> Keys {
        ["a", "b", "c", "d"].into_iter().map(Key::new).collect()
    }

    fn acknowledge(keys: &mut Keys, slot: usize) {
        let write = Op::Write { key: keys.current(slot), value: Value(1) };
        keys.completed(&write, &Outcome::Ok(Reply::Written));
    }

    #[test]
    fn the_most_recently_written_half_is_retired() {
        let mut keys = four_keys();
        [0, 3, 1, 2, 3].into_iter().for_each(|slot| acknowledge(&mut keys, slot));

        assert_eq!(keys.retire_recent(), [3, 2]);
        assert_eq!(
            [0, 1, 2, 3].map(|slot| keys.current(slot).to_string()),
            ["a", "b", "c-2", "d-1"]
        );
    }

    #[test]
    fn half_of_the_keys_live_through_a_fault_that_stops_all_writes() {
        let mut keys = four_keys();
        (0..4).for_each(|slot| acknowledge(&mut keys, slot));

        assert_eq!(keys.retire_recent(), [3, 2]);
        assert!(keys.retire_recent().is_empty());
    }

    #[test]
    fn a_retired_key_is_read_until_its_successor_has_a_value() {
        let mut keys = four_keys();
        keys.retire(0);
        assert_eq!([0, 0].map(|slot| keys.for_read(slot).to_string()), ["a", "a-1"]);

        acknowledge(&mut keys, 0);
        assert_eq!([0, 0].map(|slot| keys.for_read(slot).to_string()), ["a-1", "a-1"]);
    }

    #[test]
    fn among_many_keys_every_second_read_goes_to_the_last_write() {
        let mut keys = four_keys();
        acknowledge(&mut keys, 2);

        assert_eq!([0, 0].map(|slot| keys.for_read_among_many(slot).to_string()), ["c", "a"]);
    }

    #[test]
    fn a_long_run_creates_few_keys() {
        let mut keys = four_keys();
        let written: BTreeSet<Key> = (0..100_000).map(|_| keys.for_write(0)).collect();
        assert!((1_000..2_000).contains(&written.len()), "{}", written.len());
    }

    #[test]
    fn writes_during_a_recovery_are_read_but_never_overwritten() {
        let mut keys = four_keys();
        keys.preserve_next_writes(Preserve::All);

        let written: BTreeSet<Key> = (0..32).map(|_| keys.for_write(0)).collect();
        assert_eq!(written.len(), 32);
        keys.completed(
            &Op::Write { key: Key::new("a-7"), value: Value(1) },
            &Outcome::Ok(Reply::Written),
        );
        assert_eq!(keys.for_read(0).as_str(), "a-7");
        assert_eq!(keys.for_write(0).as_str(), "a");

        keys.preserve_next_writes(Preserve::Half);
        assert_eq!((0..8).filter(|_| keys.for_write(0).as_str() == "a").count(), 4);
    }

    #[test]
    fn a_thousand_recoveries_create_few_keys() {
        let mut keys = four_keys();
        let mut written = BTreeSet::new();
        for _ in 0..1_000 {
            keys.preserve_next_writes(Preserve::All);
            written.extend((0..100).map(|_| keys.for_write(0)));
        }
        assert!(written.len() < 4_000, "{}", written.len());
    }
}
