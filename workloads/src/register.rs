//! The `register` workload: reads, writes and compare-and-sets on a few keys.
//!
//! Written values are unique, so we can use the exact near-linear checker. A compare-and-set
//! expects a value that was recently observed in its key. For example, after a client reads 7 from
//! `r0`, the next operation may be "set `r0` to 12 if it's 7".

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Reply, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::{Generator, Preserve, Workload};
use crate::OutOfRange;

/// The `register` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct RegisterSpec {
    /// The number of registers in use at a time, from 1 to 10000, initially named `r0`, `r1` and so
    /// on.
    pub keys: u32,
    /// The percentage of operations that are reads, up to 99.
    pub reads: u8,
    /// The percentage of operations that are compare-and-sets, at most 100 together with `reads`. The
    /// rest are writes.
    pub compare_and_sets: u8,
    /// The percentage of operations that go to `r0`. The rest are spread evenly over all keys,
    /// including `r0`.
    pub hot: u8,
}

impl Default for RegisterSpec {
    fn default() -> Self {
        RegisterSpec { keys: 8, reads: 40, compare_and_sets: 25, hot: 0 }
    }
}

/// The maximum number of keys. We read each one on every node at the end; with more keys, that
/// would take longer than the run.
const KEYS_MAX: u32 = 10_000;

/// The percentage of compare-and-sets that expect the second-to-last observed value, so that
/// mismatches also occur without contention.
const OUTDATED: u8 = 25;

impl Workload for RegisterSpec {
    fn describe(&self) -> String {
        let hot = if self.hot == 0 { String::new() } else { format!(", {} % on r0", self.hot) };
        format!("register, {}{hot}", counted(self.keys.into(), "key"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        let reads = u32::from(self.reads);
        let rest = 100u32.saturating_sub(reads);
        super::in_ranges(&[
            ("keys", self.keys, 1, KEYS_MAX, "each is read at the end"),
            ("reads", reads, 0, 99, "a run that writes nothing proves nothing"),
            ("compare-and-sets", self.compare_and_sets.into(), 0, rest, "reads take the rest"),
            ("hot", self.hot.into(), 0, 100, "this is a percentage"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        if self.compare_and_sets > 0 { vec![Capability::CompareAndSet] } else { Vec::new() }
    }

    fn kinds(&self) -> Vec<OpKind> {
        let writes = 100 - self.reads.saturating_add(self.compare_and_sets).min(100);
        let shares = [
            (OpKind::Read, self.reads),
            (OpKind::Write, writes),
            (OpKind::CompareAndSet, self.compare_and_sets),
        ];
        shares.into_iter().filter(|(_, share)| *share > 0).map(|(kind, _)| kind).collect()
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        let mut keys: Keys = (0..self.keys).map(key).collect();
        if self.hot > 0 {
            keys.pin(0);
        }

        Box::new(RegisterGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            registers: vec![Register::default(); keys.len()],
            keys,
            next_value: 1,
        })
    }

    fn supports(&self, _level: Level) -> bool {
        true
    }
}

/// Returns a register's key.
pub(super) fn key(index: u32) -> Key {
    Key::new(format!("r{index}"))
}

struct RegisterGenerator {
    spec: RegisterSpec,
    random: Stream,
    keys: Keys,
    /// The observed values, indexed by slot.
    registers: Vec<Register>,
    /// Unique across keys, so that a value identifies one operation.
    next_value: i64,
}

/// The last two values that any client observed in a register.
#[derive(Clone, Default)]
struct Register {
    last: Option<Value>,
    before: Option<Value>,
}

impl Generator for RegisterGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        let slot = if self.random.random_range(0..100) < self.spec.hot {
            0
        } else {
            self.random.random_range(0..self.registers.len())
        };

        let kind = self.random.random_range(0..100);
        if kind < self.spec.reads {
            let key = self.keys.for_read(slot);
            return Some(Op::Read { key, consistency: Consistency::Linearizable });
        }

        let value = Value(self.next_value);
        self.next_value += 1;
        if kind - self.spec.reads < self.spec.compare_and_sets {
            let register = &self.registers[slot];
            let outdated = self.random.random_range(0..100) < OUTDATED;
            let expect = if outdated { register.before } else { register.last };
            return Some(Op::CompareAndSet { key: self.keys.current(slot), expect, value });
        }
        Some(Op::Write { key: self.keys.for_write(slot), value })
    }

    fn preserve_next_writes(&mut self, share: Preserve) {
        self.keys.preserve_next_writes(share);
    }

    fn retire_keys(&mut self) {
        for slot in self.keys.retire_recent() {
            self.registers[slot] = Register::default();
        }
    }

    fn completed(&mut self, _client: ClientId, op: &Op, outcome: &Outcome) {
        self.keys.completed(op, outcome);

        let Outcome::Ok(reply) = outcome else { return };
        let seen = match (op, reply) {
            (Op::Read { .. }, Reply::Read(value)) => *value,
            (Op::Write { value, .. }, Reply::Written) => Some(*value),
            (Op::CompareAndSet { value, .. }, Reply::Compared { swapped: true, .. }) => {
                Some(*value)
            }
            (Op::CompareAndSet { .. }, Reply::Compared { swapped: false, observed }) => *observed,
            _ => return,
        };

        let Some(slot) = self.keys.slot_of(op.key()) else { return };
        let register = &mut self.registers[slot];
        if register.last != seen {
            register.before = register.last;
            register.last = seen;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashSet};

    use splitbrain_history::operation::OpKind;

    use super::*;

    /// Drives a generator against a map, one operation at a time.
    fn drive(spec: &RegisterSpec, count: usize) -> Vec<(Op, Reply)> {
        let mut generator = spec.generator(Seed(3));
        let mut store: BTreeMap<Key, Value> = BTreeMap::new();
        let mut done = Vec::new();
        for i in 0..count {
            let client = ClientId((i % 7) as u32);
            let op = generator.next(client).unwrap();
            let held = store.get(op.key()).copied();
            let reply = match &op {
                Op::Read { .. } => Reply::Read(held),
                Op::Write { key, value } => {
                    store.insert(key.clone(), *value);
                    Reply::Written
                }
                Op::CompareAndSet { key, expect, value } => {
                    let swapped = held == *expect;
                    if swapped {
                        store.insert(key.clone(), *value);
                    }
                    Reply::Compared { swapped, observed: held }
                }
                other => panic!("the register workload does not {other}"),
            };
            generator.completed(client, &op, &Outcome::Ok(reply.clone()));
            done.push((op, reply));
        }
        done
    }

    #[test]
    fn every_written_value_is_used_once() {
        let mut values = HashSet::new();
        for (op, _) in drive(&RegisterSpec::default(), 2000) {
            if let Op::Write { value, .. } | Op::CompareAndSet { value, .. } = op {
                assert!(values.insert(value));
            }
        }
    }

    #[test]
    fn compare_and_sets_both_succeed_and_mismatch_and_reads_have_their_share() {
        let done = drive(&RegisterSpec::default(), 4000);
        let swapped = |wanted| {
            let is = |reply: &Reply| matches!(reply, Reply::Compared { swapped, .. } if *swapped == wanted);
            done.iter().filter(|(_, reply)| is(reply)).count()
        };
        assert!(swapped(true) > 500, "{}", swapped(true));
        assert!(swapped(false) > 100, "{}", swapped(false));
        let reads = done.iter().filter(|(op, _)| op.kind() == OpKind::Read).count();
        assert!((1400..1800).contains(&reads), "{reads}");
    }

    #[test]
    fn the_hot_key_gets_its_extra_share() {
        let done = drive(&RegisterSpec { hot: 50, keys: 10, ..Default::default() }, 4000);
        let hot = done.iter().filter(|(op, _)| op.key().as_str() == "r0").count();
        assert!((2000..2400).contains(&hot), "expected about 55 %, got {hot} of 4000");
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        let error = |spec: RegisterSpec| spec.validate().unwrap_err().to_string();
        insta::assert_snapshot!(
            error(RegisterSpec { keys: 0, ..Default::default() }),
            @"keys: expected 1 to 10000 (each is read at the end), got 0"
        );
        insta::assert_snapshot!(
            error(RegisterSpec { reads: 80, compare_and_sets: 30, ..Default::default() }),
            @"compare-and-sets: expected 0 to 20 (reads take the rest), got 30"
        );
        assert!(error(RegisterSpec { hot: 101, ..Default::default() }).starts_with("hot: "));
        assert!(
            error(RegisterSpec { reads: 100, compare_and_sets: 0, ..Default::default() })
                .starts_with("reads: ")
        );
    }
}
