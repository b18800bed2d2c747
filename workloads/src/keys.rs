//! Manages the keys for workloads that overwrite their data.
//!
//! If a fault damages a key and a later write overwrites it, the final reads find nothing wrong. We
//! therefore *retire* keys: we never write them again, so they keep their last value until the end.
//!
//! - When a fault starts or ends, we retire the most recently written keys and give them
//!   successors. The other keys stay in use, because some bugs need a key that lives through the
//!   fault.
//! - Every so often, a write goes to a new key that we retire at once. These keys reveal damage at
//!   any other time.
//! - While a node recovers, we do that for far more writes. The harness only learns about a
//!   catch-up or an election from the next status, and by then a key in use may already have been
//!   overwritten.
//!
//! For example, if `r3` was just written when n1 is killed, later writes go to a successor such as
//! `r3-17`. If the kill lost the last write to `r3`, the final reads will show it. We name the
//! successor after the original key so that both fall in the same range in a sharded store.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Op, Outcome};

use super::Preserve;

/// The most keys that we retire at once.
const RETIRED_MAX: usize = 16;

/// Initially, one in this many writes goes to its own new key.
const FIRST_INTERVAL: u64 = 8;

/// The interval between writes that get their own key grows by one each time we've created this
/// many keys. The number of final reads then grows only with the square root of the write count.
const KEYS_PER_STEP: u64 = 16;

/// How many writes we preserve after the run's first recovery step.
const PRESERVED_AT_FIRST: u64 = 32;

/// Once we've preserved this many writes in total, each recovery step preserves only half as many.
/// The total then grows only with the square root of the fault count.
const PRESERVED_UNTIL_HALVED: u64 = 64;

/// The keys in use. Each has a *slot*, an index that its successor inherits.
#[derive(Default)]
pub(super) struct Keys {
    slots: Vec<Slot>,
    slots_by_key: FxHashMap<Key, usize>,
    /// How many keys we've created, not counting the original ones.
    created: u64,
    /// How many writes there have been since the last one that got its own key.
    writes: u64,
    acknowledged: u64,
    /// What `acknowledged` was at the last `retire_recent` call.
    acknowledged_at_retirement: u64,
    /// The slot that had the most recent acknowledged write.
    last_written: Option<usize>,
    /// For each upcoming write, whether it gets its own key because a node is recovering.
    to_preserve: Vec<bool>,
    /// How many writes got their own key because a node was recovering.
    preserved: u64,
    /// The keys for preserved writes that are still in flight, with their slots.
    being_preserved: FxHashMap<Key, usize>,
    reads: u64,
}

struct Slot {
    first: Key,
    current: Key,
    /// The retired key, until a write to `current` is acknowledged.
    predecessor: Option<Key>,
    reads: u64,
    /// The value of `Keys::acknowledged` at the last acknowledged write to `current`.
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

    /// Returns a key's slot, or `None` if the key is retired.
    pub(super) fn slot_of(&self, key: &Key) -> Option<usize> {
        self.slots_by_key.get(key).copied()
    }

    pub(super) fn current(&self, slot: usize) -> Key {
        self.slots[slot].current.clone()
    }

    /// Returns whether the slot's current key has an acknowledged write.
    pub(super) fn is_written(&self, slot: usize) -> bool {
        self.slots[slot].last_write.is_some()
    }

    /// Returns the key for a read. A key without a value can't be stale, so until a successor is
    /// written, every second read goes to the retired key.
    pub(super) fn for_read(&mut self, slot: usize) -> Key {
        let slot = &mut self.slots[slot];
        slot.reads += 1;

        match &slot.predecessor {
            Some(retired) if slot.reads % 2 == 1 => retired.clone(),
            _ => slot.current.clone(),
        }
    }

    /// Like [`Keys::for_read`], but every second read goes to the most recently written key. With
    /// many keys, a random key has rarely changed recently enough for the read to be stale.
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

    /// Sends the next few writes to their own new keys. The keys in use aren't retired.
    pub(super) fn preserve_next_writes(&mut self, share: Preserve) {
        let writes = (PRESERVED_AT_FIRST * PRESERVED_UNTIL_HALVED)
            .div_ceil(PRESERVED_UNTIL_HALVED + self.preserved);
        self.to_preserve =
            (0..writes).map(|write| share == Preserve::All || write % 2 == 0).collect();
    }

    /// Records an operation's outcome. Call this for every operation.
    pub(super) fn completed(&mut self, op: &Op, outcome: &Outcome) {
        // Direct reads to the preserved key, or we'd never catch a stale read during a recovery.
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

    /// Retires the most recently written keys, but at most half of all keys. Returns their slots.
    ///
    /// Only writes since the previous call count. Otherwise, if a fault stops all writes, the calls
    /// at its start and end would each retire half the keys, and none would live through the fault.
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
