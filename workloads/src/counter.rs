//! The `counter` workload: clients increment a few counters by one, and read them.
//!
//! Each increment returns the new sum, which reveals the increments' order. For example, if two
//! increments both return 7, one of them was lost. With `sums: false`, increments return nothing,
//! as in a CRDT, and we can only compare totals.

use rand::RngExt;
use rustc_hash::FxHashSet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Capability, ClientId, Consistency, Key, Op, OpKind, Outcome};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::{Generator, Workload};
use crate::OutOfRange;

/// The `counter` workload's parameters.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct CounterSpec {
    /// The number of counters in use at a time, from 1 to 10000: by default 4, or 32 without sums.
    /// They are initially named `num0`, `num1` and so on.
    pub keys: Option<u32>,
    /// The percentage of operations that are reads, up to 99.
    pub reads: u8,
    /// Whether clients send `increment`, which returns the sum. With `false` they send `add`, which
    /// does not.
    pub sums: bool,
}

impl CounterSpec {
    /// Returns the number of counters. Without sums, an indeterminate add can hide a lost add on
    /// the same counter. We then use more counters, so that most have no indeterminate adds.
    fn keys(&self) -> u32 {
        self.keys.unwrap_or(if self.sums { 4 } else { 32 })
    }
}

impl Default for CounterSpec {
    fn default() -> Self {
        CounterSpec { keys: None, reads: 30, sums: true }
    }
}

/// The maximum number of counters. We read each one on every node at the end, which takes time.
const KEYS_MAX: u32 = 10_000;

impl Workload for CounterSpec {
    fn describe(&self) -> String {
        let name = if self.sums { "counter" } else { "counter without sums" };
        format!("{name}, {}", counted(self.keys().into(), "key"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("keys", self.keys(), 1, KEYS_MAX, "each is read at the end"),
            ("reads", u32::from(self.reads), 0, 99, "a run that adds nothing proves nothing"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![if self.sums { Capability::Increment } else { Capability::Add }]
    }

    fn kinds(&self) -> Vec<OpKind> {
        let update = if self.sums { OpKind::Increment } else { OpKind::Add };
        match self.reads {
            0 => vec![update],
            _ => vec![update, OpKind::Read],
        }
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(CounterGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            keys: (0..self.keys()).map(key).collect(),
            served: FxHashSet::default(),
        })
    }

    fn supports(&self, level: Level) -> bool {
        !self.sums && (level.is_convergent() || level.is_strongest())
    }
}

fn key(counter: u32) -> Key {
    Key::new(format!("num{counter}"))
}

struct CounterGenerator {
    spec: CounterSpec,
    random: Stream,
    keys: Keys,
    /// The clients that have had an add acknowledged. A client gets a new ID after an unknown
    /// outcome, so any other client is either new or talking to a node that isn't responding.
    served: FxHashSet<ClientId>,
}

impl Generator for CounterGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let slot = self.random.random_range(0..self.keys.len());
        Some(if self.random.random_range(0..100) < self.spec.reads {
            Op::Read {
                key: self.keys.for_read_among_many(slot),
                consistency: Consistency::Linearizable,
            }
        } else if self.spec.sums {
            Op::Increment { key: self.keys.for_write(slot), by: 1 }
        } else if self.served.contains(&client) {
            Op::Add { key: self.keys.for_write(slot), by: 1 }
        } else {
            // This add is likely to time out. Send all such adds to one counter, to keep the other
            // totals exact.
            Op::Add { key: self.keys.current(0), by: 1 }
        })
    }

    fn retire_keys(&mut self) {
        self.keys.retire_recent();
    }

    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        self.keys.completed(op, outcome);
        if matches!(op, Op::Add { .. }) && matches!(outcome, Outcome::Ok(_)) {
            self.served.insert(client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_reads_matches_the_parameter() {
        let mut generator = CounterSpec::default().generator(Seed(1));
        let ops: Vec<Op> = (0..2000).filter_map(|_| generator.next(ClientId(0))).collect();
        let reads = ops.iter().filter(|op| op.is_read()).count();
        assert!((500..700).contains(&reads), "{reads}");
    }

    #[test]
    fn a_client_adds_to_the_first_counter_until_an_add_is_acknowledged() {
        let mut generator = CounterSpec { keys: None, reads: 0, sums: false }.generator(Seed(1));
        let add = generator.next(ClientId(1)).unwrap();
        generator.completed(
            ClientId(1),
            &add,
            &Outcome::Ok(splitbrain_history::operation::Reply::Written),
        );
        let mut keys_of = |client| {
            let keys = (0..200).map(|_| generator.next(ClientId(client)).unwrap().key().clone());
            keys.collect::<FxHashSet<Key>>()
        };
        assert_eq!(keys_of(2), FxHashSet::from_iter([key(0)]));
        assert!(keys_of(1).len() > 25);
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        let error =
            CounterSpec { reads: 100, ..Default::default() }.validate().unwrap_err().to_string();
        insta::assert_snapshot!(
            error,
            @"reads: expected 0 to 99 (a run that adds nothing proves nothing), got 100"
        );
    }
}
