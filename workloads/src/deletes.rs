//! The `deletes` workload: keys are written, deleted and written again. It finds deleted values
//! that come back because a snapshot or a replica missed the delete. For example, if `r0` is
//! deleted while n3 is down, n3 may still have the old value when it rejoins, and spread it to the
//! other nodes.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Op, OpKind, Outcome, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::register::key;
use super::{Generator, Preserve, Workload};
use crate::OutOfRange;

/// The `deletes` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct DeletesSpec {
    /// The number of keys in use at a time, from 1 to 10000, initially named `r0`, `r1` and so on.
    pub keys: u32,
    /// The percentage of operations that are reads, from 1 to 98.
    pub reads: u8,
    /// The percentage of operations that are deletes: at least 1, and at most 99 together with `reads`.
    /// The rest are writes.
    pub deletes: u8,
}

impl Default for DeletesSpec {
    fn default() -> Self {
        DeletesSpec { keys: 100, reads: 30, deletes: 35 }
    }
}

/// The maximum number of keys. We read each one on every node at the end, which takes time.
const KEYS_MAX: u32 = 10_000;

impl Workload for DeletesSpec {
    fn describe(&self) -> String {
        format!("deletes, {}", counted(self.keys.into(), "key"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        let rest = 99 - u32::from(self.reads).min(98);
        super::in_ranges(&[
            ("keys", self.keys, 1, KEYS_MAX, "each is read at the end"),
            ("reads", self.reads.into(), 1, 98, "reads, writes and deletes are needed"),
            ("deletes", self.deletes.into(), 1, rest, "reads, writes and deletes are needed"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Delete]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Read, OpKind::Write, OpKind::Delete]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(DeletesGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            keys: (0..self.keys).map(key).collect(),
            next_value: 1,
        })
    }

    fn supports(&self, _level: Level) -> bool {
        true
    }
}

struct DeletesGenerator {
    spec: DeletesSpec,
    random: Stream,
    keys: Keys,
    /// Unique across keys, so that a value identifies one operation.
    next_value: i64,
}

impl Generator for DeletesGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        let slot = self.random.random_range(0..self.keys.len());
        let kind = self.random.random_range(0..100);
        if kind < self.spec.reads {
            let key = self.keys.for_read_among_many(slot);
            return Some(Op::Read { key, consistency: Consistency::Linearizable });
        }
        if kind - self.spec.reads < self.spec.deletes {
            return Some(Op::Delete { key: self.keys.current(slot) });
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
    use splitbrain_history::testing;
    use splitbrain_history::verdict::Verdict;

    use super::*;

    #[test]
    fn reading_a_deleted_value_is_not_linearizable() {
        let deleted = "c1 n1 10-20 write r0=1\nc1 n1 30-40 delete r0";
        let judged = |read: &str| {
            let history = testing::history("deletes", &format!("{deleted}\n{read}"));
            consistency_checker::check::check_run(&history).judgements[0].verdict
        };
        assert_eq!(judged("c2 n2 50-60 read r0=absent"), Verdict::Pass);
        assert_eq!(judged("c2 n2 50-60 read r0=1"), Verdict::Fail);
    }

    #[test]
    fn percentages_that_leave_no_writes_are_rejected() {
        let spec = DeletesSpec { reads: 60, deletes: 40, ..Default::default() };
        assert!(spec.validate().unwrap_err().to_string().starts_with("deletes: expected 1 to 39"));
        assert_eq!(DeletesSpec::default().validate(), Ok(()));
    }
}
