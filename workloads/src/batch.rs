//! The `batch` workload: clients write several new keys in one request, and read single keys. A
//! batch must take effect entirely or not at all.
//!
//! For example, batch 7 writes `b7-0`, `b7-1` and `b7-2`. No other batch touches those keys, so if
//! a crash keeps only `b7-0`, the final reads still show that. The store needs neither conditions
//! nor reads in its transactions.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::level::Level;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Step, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::{Generator, Workload};
use crate::OutOfRange;

/// The `batch` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct BatchSpec {
    /// The maximum number of keys in a batch, from 2 to 64.
    pub keys: u32,
}

impl Default for BatchSpec {
    fn default() -> Self {
        BatchSpec { keys: 8 }
    }
}

/// The largest batch. The built-in store and etcd allow 128 steps.
const KEYS_MAX: u32 = 64;

/// The percentage of operations that are reads.
const READS: u32 = 50;

impl Workload for BatchSpec {
    fn describe(&self) -> String {
        format!("batch, up to {} keys", self.keys)
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[("keys", self.keys, 2, KEYS_MAX, "a batch is one request")])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Batch]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Read, OpKind::Transaction]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(BatchGenerator {
            keys_max: self.keys,
            random: seed.stream("workload"),
            batches: 0,
            newest: Vec::new(),
        })
    }

    /// Under a weaker level, two single reads may see different states.
    fn supports(&self, level: Level) -> bool {
        level.is_strongest()
    }
}

struct BatchGenerator {
    keys_max: u32,
    random: Stream,
    batches: u32,
    /// The keys of the newest batch. It may still be in flight, so reads can find a part of it.
    newest: Vec<Key>,
}

impl Generator for BatchGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        if !self.newest.is_empty() && self.random.random_ratio(READS, 100) {
            let key = self.newest[self.random.random_range(0..self.newest.len())].clone();
            return Some(Op::Read { key, consistency: Consistency::Linearizable });
        }

        self.batches += 1;
        let batch = self.batches;
        let size = self.random.random_range(2..=self.keys_max);
        self.newest = (0..size).map(|row| Key::new(format!("b{batch}-{row}"))).collect();

        // Each key gets its own value, so that we notice if the store mixes up a batch's rows.
        let values = (i64::from(batch) * i64::from(KEYS_MAX)..).map(Value);
        let rows = self.newest.iter().cloned().zip(values);
        Some(Op::transaction(rows.map(|(key, value)| Step::Write(key, value)).collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn batches_write_new_keys_and_reads_ask_for_those() {
        let mut generator = BatchSpec { keys: 3 }.generator(Seed(1));
        let mut written = BTreeSet::new();
        let mut sizes = BTreeSet::new();
        for op in (0..200).map(|_| generator.next(ClientId(0)).unwrap()) {
            if op.is_read() {
                assert!(written.contains(op.key()), "{op}");
            } else {
                assert!(op.keys().into_iter().all(|key| written.insert(key.clone())), "{op}");
                sizes.insert(op.keys().len());
            }
        }
        assert_eq!(sizes, BTreeSet::from([2, 3]));
    }
}
