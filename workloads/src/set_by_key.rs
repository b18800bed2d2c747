//! Generates operations for a `set` that is read key by key, with or without removes.
//!
//! Each element is first added once. A client only removes an element after reading it on its own
//! node, because a node that hasn't seen the add may ignore the remove. After an acknowledged
//! remove, the next client sometimes adds the element again with a new value.
//!
//! For example, during a partition, c1 removes element 7 on n1, and c2 adds it again on n3, which
//! hasn't seen the remove. The two conflict, and an add-wins set must keep the element.

use rand::RngExt;
use rustc_hash::FxHashMap;
use splitbrain_history::operation::{ClientId, Consistency, Key, Op, Outcome, Reply, Value};
use splitbrain_history::seed::Stream;

use super::Generator;
use super::set::SetSpec;

/// An element that is added again gets a value above this, so that all values are unique.
const SECOND_VALUES: u32 = 100_000_000;

/// The number of reads for every 100 adds, not counting the read before each remove.
const READS: u32 = 25;

/// Reads pick among this many newest elements, which are the most likely to be missing.
const NEWEST: u32 = 16;

/// The mean number of operations between adding an element and removing it. This is long enough for
/// many elements to be added before a fault and removed during it.
const REMOVE_DELAY: usize = 200;

/// The percentage of removed elements that are added again.
const ADDED_AGAIN: u32 = 30;

pub(super) struct ByKeyGenerator {
    spec: SetSpec,
    random: Stream,
    added: u32,
    /// Acknowledged elements that we plan to remove.
    to_remove: Vec<Key>,
    /// The element that each client is about to remove, once it has read it.
    removing: FxHashMap<ClientId, Key>,
    to_add_again: Vec<Key>,
    added_again: u32,
}

impl ByKeyGenerator {
    pub(super) fn new(spec: &SetSpec, random: Stream) -> Self {
        ByKeyGenerator {
            spec: spec.clone(),
            random,
            added: 0,
            to_remove: Vec::new(),
            removing: FxHashMap::default(),
            to_add_again: Vec::new(),
            added_again: 0,
        }
    }
}

impl Generator for ByKeyGenerator {
    /// Returns the next operation. Each element is a key, so a write adds it and a delete removes
    /// it. Returns `None` once all elements are added, if the load has no reads.
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let read = |key| Some(Op::Read { key, consistency: Consistency::Linearizable });

        // First follow up on earlier operations: delete the element that this client just read, or
        // re-add a removed element. A re-added element's value is above `SECOND_VALUES`, so that
        // all values are unique.
        if let Some(key) = self.removing.remove(&client) {
            return Some(Op::Delete { key });
        }
        if let Some(key) = self.to_add_again.pop() {
            self.added_again += 1;
            let value = Value((SECOND_VALUES + self.added_again).into());
            return Some(Op::Write { key, value });
        }

        // Start a remove with a read, because a client only removes what it has seen. Each waiting
        // element has a 1 in `REMOVE_DELAY` chance of being picked.
        let index = self.random.random_range(0..REMOVE_DELAY);
        if index < self.to_remove.len() {
            let key = self.to_remove.swap_remove(index);
            self.removing.insert(client, key.clone());
            return read(key);
        }

        // Otherwise read one of the newest elements, `READS` times for every 100 adds, or add the next one.
        let is_full = Some(self.added) == self.spec.elements;
        let is_read_due =
            is_full || (self.added > 0 && self.random.random_ratio(READS, 100 + READS));
        if is_read_due && self.spec.is_read_during_load() {
            let age = self.random.random_range(0..self.added.min(NEWEST));
            return read(self.spec.key(self.added - age));
        }
        if is_full {
            return None;
        }

        self.added += 1;
        Some(Op::Write { key: self.spec.key(self.added), value: Value(self.added.into()) })
    }

    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        match (op, outcome) {
            (Op::Read { .. }, Outcome::Ok(Reply::Read(Some(_)))) => {}
            // The client has not seen the element, so it must not remove it.
            (Op::Read { .. }, _) => drop(self.removing.remove(&client)),
            (Op::Write { key, value }, Outcome::Ok(_))
                if value.0 <= SECOND_VALUES.into()
                    && self.random.random_ratio(self.spec.removes.into(), 100) =>
            {
                self.to_remove.push(key.clone());
            }
            (Op::Delete { key }, Outcome::Ok(_)) if self.random.random_ratio(ADDED_AGAIN, 100) => {
                self.to_add_again.push(key.clone());
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use splitbrain_history::seed::Seed;

    use super::*;
    use crate::Workload;

    #[test]
    fn an_element_is_removed_only_by_a_client_that_has_just_read_it() {
        let spec = SetSpec { removes: 30, ..SetSpec::default() };
        let mut generator = spec.generator(Seed(1));
        let (mut stored, mut values, mut last_seen) =
            (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        let (mut added, mut removed, mut added_again) = (0, 0, 0);
        for client in (0..5000).map(|turn| ClientId(turn % 3)) {
            let op = generator.next(client).unwrap();
            let seen = last_seen.remove(&client);
            let reply = match &op {
                Op::Write { key, value } => {
                    assert!(values.insert(*value) && stored.insert(key.clone(), *value).is_none());
                    *if value.0 > SECOND_VALUES.into() { &mut added_again } else { &mut added } +=
                        1;
                    Reply::Written
                }
                Op::Delete { key } => {
                    assert_eq!(seen.as_ref(), Some(key));
                    stored.remove(key);
                    removed += 1;
                    Reply::Deleted
                }
                // This client's node is cut off.
                _ if client == ClientId(2) => Reply::Read(None),
                read => {
                    last_seen.insert(client, read.key().clone());
                    Reply::Read(stored.get(read.key()).copied())
                }
            };
            generator.completed(client, &op, &Outcome::Ok(reply));
        }
        assert!((2400..3000).contains(&added), "{added}");
        assert!((400..700).contains(&removed) && (100..250).contains(&added_again));
    }
}
