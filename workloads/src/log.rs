//! The `log` workload: producers send unique messages to a few logs, and consumers poll them.
//!
//! Each client consumes every log. It tracks its own offsets and passes one in each poll, so the
//! store doesn't need consumer groups. For example, if a poll of `p000` returns offsets 4 and 5,
//! that client's next poll of `p000` starts at 6.

use std::collections::BTreeSet;

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::{Generator, Workload};
use crate::OutOfRange;

/// The share of operations that are polls. The rest are sends.
const POLL_PERCENT: u8 = 30;

/// The `log` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct LogSpec {
    /// The number of logs, from 1 to 1000, named `p000`, `p001` and so on.
    pub logs: u32,
    /// Whether a message may be stored more than once, as with a producer that retries after a lost
    /// response. The report counts such messages.
    pub duplicates: bool,
}

impl Default for LogSpec {
    fn default() -> Self {
        LogSpec { logs: 4, duplicates: false }
    }
}

impl Workload for LogSpec {
    fn describe(&self) -> String {
        let duplicates = if self.duplicates { ", duplicates allowed" } else { "" };
        format!("log, {}{duplicates}", counted(self.logs.into(), "log"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[("logs", self.logs, 1, 1_000, "each is read at the end")])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Log]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Send, OpKind::Poll]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(LogGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            next_value: 1,
            offsets: FxHashMap::default(),
            last_polled: FxHashMap::default(),
        })
    }

    /// There are no local final reads, because a poll can't ask for one replica's data.
    fn final_reads(&self, _written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        match consistency {
            Consistency::Local => Vec::new(),
            _ => (0..self.logs).map(|log| Op::Poll { log: key(log), from: 0 }).collect(),
        }
    }
}

/// Returns a log's name. It's zero-padded so that no name is a prefix of another, which lets a
/// target implement a poll as a prefix watch.
fn key(log: u32) -> Key {
    Key::new(format!("p{log:03}"))
}

struct LogGenerator {
    spec: LogSpec,
    random: Stream,
    next_value: i64,
    /// Each consumer's next offset in each log.
    offsets: FxHashMap<(ClientId, Key), u64>,
    /// The offset at which each log's last poll started. A new consumer starts there, as if it
    /// resumed from a committed offset.
    last_polled: FxHashMap<Key, u64>,
}

impl Generator for LogGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let log = key(self.random.random_range(0..self.spec.logs));
        if self.random.random_range(0..100) < POLL_PERCENT {
            let own = self.offsets.get(&(client, log.clone()));
            let from = own.or(self.last_polled.get(&log)).copied().unwrap_or(0);
            return Some(Op::Poll { log, from });
        }

        let value = Value(self.next_value);
        self.next_value += 1;
        Some(Op::Send { log, value })
    }

    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        if let Op::Poll { from: began, .. } = op
            && let Outcome::Ok(reply) = outcome
            && let Some(Op::Poll { log, from }) = op.continuation(reply)
        {
            self.last_polled.insert(log.clone(), *began);
            self.offsets.insert((client, log), from);
        }
    }
}
