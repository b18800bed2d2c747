//! The `counter` workload: increments by one of a few counters, and reads. Each increment returns
//! the new sum, which reveals the order of the increments.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Generator, Workload};
use crate::names::counted;
use crate::operation::{Capability, ClientId, Consistency, Key, Op, OpKind};
use crate::seed::{Seed, Stream};

/// Parameters of the `counter` workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct CounterSpec {
    /// The number of counters, named from `n0`.
    pub keys: u32,
    /// The percentage of operations that are reads.
    pub reads: u8,
}

impl Default for CounterSpec {
    fn default() -> Self {
        CounterSpec { keys: 4, reads: 30 }
    }
}

/// The maximum number of counters. Limited because each is read at the end, at every node.
const KEYS_MAX: u32 = 10_000;

impl Workload for CounterSpec {
    fn describe(&self) -> String {
        format!("counter, {}", counted(self.keys.into(), "key"))
    }

    fn validate(&self) -> Result<(), String> {
        super::in_ranges(&[
            ("keys", self.keys, 1, KEYS_MAX, "each is read at the end"),
            ("reads", u32::from(self.reads), 0, 99, "a run that adds nothing proves nothing"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Increment]
    }

    fn kinds(&self) -> Vec<OpKind> {
        match self.reads {
            0 => vec![OpKind::Increment],
            _ => vec![OpKind::Increment, OpKind::Read],
        }
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(CounterGenerator { spec: self.clone(), random: seed.stream("workload") })
    }

    fn read_everything(&self, consistency: Consistency) -> Vec<Op> {
        (0..self.keys).map(|counter| Op::Read { key: key(counter), consistency }).collect()
    }
}

fn key(counter: u32) -> Key {
    Key::new(format!("n{counter}"))
}

struct CounterGenerator {
    spec: CounterSpec,
    random: Stream,
}

impl Generator for CounterGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        let key = key(self.random.random_range(0..self.spec.keys));
        Some(if self.random.random_range(0..100) < self.spec.reads {
            Op::Read { key, consistency: Consistency::Linearizable }
        } else {
            Op::Increment { key, by: 1 }
        })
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
    fn invalid_parameters_are_rejected() {
        let error = CounterSpec { reads: 100, ..Default::default() }.validate().unwrap_err();
        insta::assert_snapshot!(
            error,
            @"reads: expected 0 to 99 (a run that adds nothing proves nothing), got 100"
        );
    }
}
