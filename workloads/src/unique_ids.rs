//! The `unique-ids` workload: clients take IDs from one counter. No ID may be issued twice; their
//! order does not matter.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{Capability, ClientId, Key, Op, OpKind};
use splitbrain_history::seed::Seed;

use super::{Generator, Workload};

/// The counter's key.
const KEY: &str = "ids";

/// The `unique-ids` workload has no parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct UniqueIdsSpec {}

impl Workload for UniqueIdsSpec {
    fn describe(&self) -> String {
        "unique-ids".to_string()
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Increment]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Increment]
    }

    fn generator(&self, _seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(UniqueIdsGenerator)
    }
}

struct UniqueIdsGenerator;

impl Generator for UniqueIdsGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        Some(Op::Increment { key: Key::new(KEY), by: 1 })
    }
}
