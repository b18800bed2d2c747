//! The `bounded-reads` workload: clients write registers, and read them from any node with a
//! staleness bound. For example, with a 500 ms bound, a read may miss a write that was acknowledged
//! 200 ms earlier, but not one from 600 ms earlier.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Op, OpKind, Outcome, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::register::key;
use super::{Generator, Preserve, Workload};
use crate::OutOfRange;

/// The `bounded-reads` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct BoundedReadsSpec {
    /// The number of registers in use at a time, from 1 to 10000, initially named `r0`, `r1` and so
    /// on.
    pub keys: u32,
    /// The percentage of operations that are reads, from 1 to 99.
    pub reads: u8,
    /// How stale a read may be, in milliseconds, from 1 to 3600000.
    pub within_ms: u32,
}

impl Default for BoundedReadsSpec {
    fn default() -> Self {
        BoundedReadsSpec { keys: 4, reads: 80, within_ms: 500 }
    }
}

/// The maximum number of keys. We read each one on every node at the end, which takes time.
const KEYS_MAX: u32 = 10_000;

/// One hour: a bound longer than any run would constrain nothing.
const WITHIN_MAX: u32 = 3_600_000;

impl Workload for BoundedReadsSpec {
    fn describe(&self) -> String {
        let keys = counted(self.keys.into(), "key");
        format!("bounded-reads, {keys}, at most {} ms old", self.within_ms)
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("keys", self.keys, 1, KEYS_MAX, "each is read at the end"),
            ("reads", u32::from(self.reads), 1, 99, "both reads and writes are needed"),
            ("within-ms", self.within_ms, 1, WITHIN_MAX, "0 ms would be linearizability"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::BoundedRead]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Read, OpKind::Write]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(BoundedReadsGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            keys: (0..self.keys).map(key).collect(),
            next_value: 1,
        })
    }
}

struct BoundedReadsGenerator {
    spec: BoundedReadsSpec,
    random: Stream,
    keys: Keys,
    /// Unique across keys, so that a value identifies one operation.
    next_value: i64,
}

impl Generator for BoundedReadsGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        let slot = self.random.random_range(0..self.keys.len());
        if self.random.random_range(0..100) < self.spec.reads {
            let key = self.keys.for_read(slot);
            return Some(Op::Read { key, consistency: Consistency::Bounded(self.spec.within_ms) });
        }

        let value = Value(self.next_value);
        self.next_value += 1;
        Some(Op::Write { key: self.keys.for_write(slot), value })
    }

    fn completed(&mut self, _client: ClientId, op: &Op, outcome: &Outcome) {
        self.keys.completed(op, outcome);
    }

    fn preserve_next_writes(&mut self, share: Preserve) {
        self.keys.preserve_next_writes(share);
    }

    fn retire_keys(&mut self) {
        self.keys.retire_recent();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_carry_the_bound_and_written_values_are_unique() {
        let spec = BoundedReadsSpec { within_ms: 70, ..Default::default() };
        let mut generator = spec.generator(Seed(1));
        let (mut reads, mut last) = (0, 0);
        for turn in 0..2000 {
            match generator.next(ClientId(turn % 8)) {
                Some(Op::Read { consistency, .. }) => {
                    reads += 1;
                    assert_eq!(consistency, Consistency::Bounded(70));
                }
                Some(Op::Write { value, .. }) => {
                    assert_eq!(value, Value(last + 1));
                    last += 1;
                }
                other => panic!("expected a read or a write, got {other:?}"),
            }
        }
        assert!((1500..1700).contains(&reads), "{reads}");
    }
}
