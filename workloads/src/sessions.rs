//! The `sessions` workload: each client is a session that alternately writes its own two keys, and
//! reads its own and other sessions' keys. A client with a new ID is a new session.
//!
//! Each key has one writer, so we know its version order and can check the session guarantees
//! exactly. For example, session 0 writes `p0.a` = 1 and then `p0.b` = 2. If it then reads `p0.a`
//! and doesn't see 1, that violates read-your-writes.

use rand::RngExt;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::{Generator, Preserve, Workload};
use crate::OutOfRange;

/// The `sessions` workload's parameters.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct SessionsSpec {
    /// The number of sessions that may write, from 1 to 5000; no limit by default. Further clients only
    /// read. A client whose operation had an unknown outcome continues as a new session, and counts
    /// again.
    pub sessions: Option<u32>,
    /// The percentage of operations that are reads, from 1 to 99.
    pub reads: u8,
    /// The consistency that reads request.
    pub consistency: Reads,
}

/// The consistency level for a session's reads. Bounded staleness has its own workload.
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
        SessionsSpec { sessions: None, reads: 70, consistency: Reads::Linearizable }
    }
}

/// The maximum number of sessions. We read each session's keys on every node at the end, which
/// takes time.
const SESSIONS_MAX: u32 = 5_000;

impl Workload for SessionsSpec {
    fn describe(&self) -> String {
        let reads = match self.consistency {
            Reads::Linearizable => "",
            Reads::Session => ", session reads",
            Reads::Local => ", local reads",
        };
        let limit = self.sessions.map_or(String::new(), |limit| format!(", up to {limit}"));
        format!("sessions{limit}{reads}")
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            (
                "sessions",
                self.sessions.unwrap_or(1),
                1,
                SESSIONS_MAX,
                "each client's keys are read at the end",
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
            keys: Keys::default(),
            next_value: 1,
        })
    }
}

/// When a session reads another session's keys, it picks among this many newest sessions.
const NEWEST: usize = 20;

/// A client that may write.
struct Session {
    number: usize,
    writes: usize,
}

struct SessionsGenerator {
    spec: SessionsSpec,
    random: Stream,
    /// Two slots for each session that may write.
    keys: Keys,
    sessions: FxHashMap<ClientId, Session>,
    /// Unique across keys, so that a value identifies one operation.
    next_value: i64,
}

impl SessionsGenerator {
    /// Gives a new client its keys, unless the limit on sessions is reached.
    fn begin_session(&mut self, client: ClientId) {
        let number = self.sessions.len();
        let has_room = self.spec.sessions.is_none_or(|limit| number < limit as usize);
        if has_room && !self.sessions.contains_key(&client) {
            self.sessions.insert(client, Session { number, writes: 0 });
            self.keys.push(Key::new(format!("p{number}.a")));
            self.keys.push(Key::new(format!("p{number}.b")));
        }
    }
}

impl Generator for SessionsGenerator {
    /// Returns either a write to one of the client's own two keys, or a read. A client beyond the
    /// session limit has no keys, so it only reads.
    fn next(&mut self, client: ClientId) -> Option<Op> {
        self.begin_session(client);

        let is_write = self.random.random_range(0..100) >= self.spec.reads;
        if is_write && let Some(session) = self.sessions.get_mut(&client) {
            // Session `n` owns the key slots `2n` and `2n + 1`, and writes them in turn.
            // `self.keys` occasionally gives a slot a new key, so that later writes don't hide a
            // fault's damage.
            let key = self.keys.for_write(2 * session.number + session.writes % 2);
            let value = Value(self.next_value);
            session.writes += 1;
            self.next_value += 1;
            return Some(Op::Write { key, value });
        }

        // Half of the reads go to the session's own keys, and the rest to the newest sessions'
        // keys.
        let count = self.sessions.len();
        let owner = match self.sessions.get(&client) {
            Some(own) if self.random.random_ratio(1, 2) => own.number,
            _ => self.random.random_range(count.saturating_sub(NEWEST)..count),
        };
        let key = self.keys.for_read(2 * owner + self.random.random_range(0..2));
        let consistency = match self.spec.consistency {
            Reads::Linearizable => Consistency::Linearizable,
            Reads::Session => Consistency::Session,
            Reads::Local => Consistency::Local,
        };
        Some(Op::Read { key, consistency })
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
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn each_key_has_one_writer_that_alternates_between_two_keys() {
        let mut generator =
            SessionsSpec { sessions: Some(5), ..Default::default() }.generator(Seed(1));
        let mut writers: HashMap<Key, ClientId> = HashMap::new();
        let mut last: HashMap<ClientId, Key> = HashMap::new();
        for turn in 0..2000 {
            let client = ClientId(turn % 8);
            if let Some(Op::Write { key, .. }) = generator.next(client) {
                assert_eq!(*writers.entry(key.clone()).or_insert(client), client);
                assert_ne!(last.insert(client, key.clone()), Some(key));
            }
        }
        assert_eq!(last.len(), 5);
    }
}
