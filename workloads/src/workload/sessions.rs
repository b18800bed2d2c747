//! The `sessions` workload: each client is a session that alternately writes its own two keys, and
//! reads its own and other sessions' keys. Each key has one writer, so its version order is known
//! and the session guarantees can be checked exactly. A client with a new ID is a new session.

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Generator, Workload};
use crate::operation::{Capability, ClientId, Consistency, Key, Op, OpKind, Value};
use crate::seed::{Seed, Stream};

/// Parameters of the `sessions` workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct SessionsSpec {
    /// The number of sessions that may write. Further clients only read.
    pub sessions: u32,
    /// The percentage of operations that are reads.
    pub reads: u8,
    /// The consistency that reads request.
    pub consistency: Reads,
}

/// The consistency of a session's reads. Bounded staleness has its own workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Reads {
    /// The strongest read that the target offers.
    Linearizable,
    /// The contacted node's state, provided that it includes everything that the client has seen.
    Session,
    /// The contacted node's own state, however stale.
    Local,
}

impl Default for SessionsSpec {
    fn default() -> Self {
        SessionsSpec { sessions: 200, reads: 70, consistency: Reads::Linearizable }
    }
}

/// The keys of every session are read at the end, at every node.
const SESSIONS_MAX: u32 = 5_000;

impl Workload for SessionsSpec {
    fn describe(&self) -> String {
        let reads = match self.consistency {
            Reads::Linearizable => "",
            Reads::Session => ", session reads",
            Reads::Local => ", local reads",
        };
        format!("sessions, up to {}{reads}", self.sessions)
    }

    fn validate(&self) -> Result<(), String> {
        super::in_ranges(&[
            (
                "sessions",
                self.sessions,
                1,
                SESSIONS_MAX,
                "the keys of each client are read at the end",
            ),
            ("reads", u32::from(self.reads), 1, 99, "both reads and writes are needed"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        match self.consistency {
            Reads::Linearizable => Vec::new(),
            Reads::Session => vec![Capability::SessionRead],
            Reads::Local => vec![Capability::LocalRead],
        }
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Read, OpKind::Write]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        Box::new(SessionsGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            sessions: FxHashMap::default(),
            next_value: 1,
        })
    }

    fn read_everything(&self, consistency: Consistency) -> Vec<Op> {
        let keys = (0..self.sessions).flat_map(|session| [key(session, 0), key(session, 1)]);
        keys.map(|key| Op::Read { key, consistency }).collect()
    }
}

fn key(session: u32, which: u32) -> Key {
    Key::new(format!("p{session}.{}", if which == 0 { "a" } else { "b" }))
}

struct SessionsGenerator {
    spec: SessionsSpec,
    random: Stream,
    /// Each client's session number and number of writes.
    sessions: FxHashMap<ClientId, (u32, u32)>,
    /// Unique across keys, so that a value identifies one operation.
    next_value: i64,
}

impl Generator for SessionsGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let started = self.sessions.len() as u32;
        let (own, written) = self.sessions.entry(client).or_insert((started, 0));
        let is_write = self.random.random_range(0..100) >= self.spec.reads;
        if is_write && *own < self.spec.sessions {
            let key = key(*own, *written % 2);
            *written += 1;
            let value = Value(self.next_value);
            self.next_value += 1;
            return Some(Op::Write { key, value });
        }
        // Half of the reads go to the session's own keys, the rest to those of the newest sessions.
        let last = (started.max(*own + 1)).min(self.spec.sessions);
        let session = match self.random.random_range(0..2) {
            0 if *own < self.spec.sessions => *own,
            _ => self.random.random_range(last.saturating_sub(20)..last),
        };
        let key = key(session, self.random.random_range(0..2));
        let consistency = match self.spec.consistency {
            Reads::Linearizable => Consistency::Linearizable,
            Reads::Session => Consistency::Session,
            Reads::Local => Consistency::Local,
        };
        Some(Op::Read { key, consistency })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn each_key_has_one_writer_that_alternates_between_two_keys() {
        let mut generator = SessionsSpec { sessions: 5, ..Default::default() }.generator(Seed(1));
        let mut writers: HashMap<Key, ClientId> = HashMap::new();
        let mut last: HashMap<ClientId, Key> = HashMap::new();
        for turn in 0..2000 {
            let client = ClientId(turn % 8);
            if let Some(Op::Write { key, .. }) = generator.next(client) {
                assert_eq!(*writers.entry(key.clone()).or_insert(client), client);
                assert_ne!(last.insert(client, key.clone()), Some(key));
            }
        }
        assert_eq!(writers.len(), 10, "two keys of five sessions");
    }
}
