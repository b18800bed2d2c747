//! The `siblings` workload, for stores that keep all concurrent writes to a key. A client reads a
//! key and then writes it with that read's context, which replaces the values that it saw. Some
//! writes are blind, and replace nothing.
//!
//! For example, c1 and c2 both read `{1}`, and then write 2 and 3 respectively. Neither saw the
//! other's write, so the key must end up as `{2 3}`.

use std::collections::BTreeSet;

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Reply, Siblings, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::{Generator, Workload};
use crate::OutOfRange;

/// The `siblings` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct SiblingsSpec {
    /// The number of keys in use at a time, from 1 to 10000, initially named `k0`, `k1` and so on.
    pub keys: u32,
    /// The percentage of writes that have no read before them, up to 80.
    pub blind: u8,
}

impl Default for SiblingsSpec {
    fn default() -> Self {
        SiblingsSpec { keys: 16, blind: 20 }
    }
}

/// The maximum number of keys. We read each one on every node at the end, which takes time.
const KEYS_MAX: u32 = 10_000;

/// We retire a key once a read returns more values than this. Otherwise, a store that never removes
/// siblings would make the history grow quadratically.
const SIBLINGS_MAX: usize = 100;

/// The percentage of reads whose context we hand to another client, which usually writes to a
/// different node.
const HANDED_OVER: u8 = 20;

impl Workload for SiblingsSpec {
    fn describe(&self) -> String {
        format!("siblings, {}", counted(self.keys.into(), "key"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("keys", self.keys, 1, KEYS_MAX, "each is read at the end"),
            ("blind", self.blind.into(), 0, 80, "only writes after a read remove siblings"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Siblings]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::ReadSiblings, OpKind::WriteSiblings]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(SiblingsGenerator {
            blind: self.blind,
            keys: (0..self.keys).map(key).collect(),
            random: seed.stream("workload"),
            next_value: 1,
            own_reads: FxHashMap::default(),
            shared_reads: Vec::new(),
        })
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        written.iter().map(|key| Op::ReadSiblings { key: key.clone(), consistency }).collect()
    }

    fn supports(&self, level: Level) -> bool {
        level.name() == Level::EVENTUAL.name()
    }
}

fn key(index: u32) -> Key {
    Key::new(format!("k{index}"))
}

struct SiblingsGenerator {
    blind: u8,
    keys: Keys,
    random: Stream,
    /// Unique across keys, so that a value identifies one write.
    next_value: i64,
    /// Each client's last read, which it will follow with a write.
    own_reads: FxHashMap<ClientId, (Key, Box<Siblings>)>,
    /// The reads that any client may follow with a write.
    shared_reads: Vec<(Key, Box<Siblings>)>,
}

impl Generator for SiblingsGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let (key, seen) = match self.own_reads.remove(&client).or_else(|| self.shared_reads.pop()) {
            Some(read) => read,
            None => {
                let slot = self.random.random_range(0..self.keys.len());
                if self.random.random_range(0..100) >= self.blind {
                    let key = self.keys.current(slot);
                    return Some(Op::ReadSiblings { key, consistency: Consistency::Linearizable });
                }
                (self.keys.for_write(slot), Box::default())
            }
        };

        let value = Value(self.next_value);
        self.next_value += 1;
        Some(Op::WriteSiblings { key, value, seen })
    }

    fn retire_keys(&mut self) {
        self.keys.retire_recent();
        self.own_reads.retain(|_, (key, _)| self.keys.slot_of(key).is_some());
        self.shared_reads.retain(|(key, _)| self.keys.slot_of(key).is_some());
    }

    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        self.keys.completed(op, outcome);

        let Outcome::Ok(Reply::Siblings(seen)) = outcome else { return };
        let Some(slot) = self.keys.slot_of(op.key()) else { return };
        let read = (op.key().clone(), seen.clone());
        if seen.values.len() > SIBLINGS_MAX {
            self.keys.retire(slot);
        } else if self.random.random_range(0..100) < HANDED_OVER {
            self.shared_reads.push(read);
        } else {
            self.own_reads.insert(client, read);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_retired_if_the_store_never_removes_a_sibling() {
        let mut generator = SiblingsSpec { keys: 1, blind: 20 }.generator(Seed(1));
        let mut store = FxHashMap::<Key, Siblings>::default();
        for _ in 0..10 * SIBLINGS_MAX {
            let op = generator.next(ClientId(0)).unwrap();
            let stored = store.entry(op.key().clone()).or_default();
            let reply = match &op {
                Op::WriteSiblings { value, seen, .. } => {
                    assert!(seen.values.is_empty() || **seen == *stored);
                    stored.values.insert(*value);
                    Reply::Written
                }
                _ => Reply::Siblings(Box::new(stored.clone())),
            };
            generator.completed(ClientId(0), &op, &Outcome::Ok(reply));
            assert!(stored.values.len() < 2 * SIBLINGS_MAX);
        }
    }
}
