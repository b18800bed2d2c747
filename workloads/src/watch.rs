//! The `watch` workload: clients write and delete the keys `w/N`, and watch all of them.
//!
//! A watcher is just a position in the revision history. Any free client can continue it, so it
//! reconnects to different nodes. For example, if a watch on n1 ends after revision 41, a client on
//! n3 may resume it from 42, and no event may be skipped or repeated. Half of the watchers always
//! resume like this. The others start each watch at a random revision, which may be compacted or in
//! the future.
//!
//! The runner also keeps a *standing watch* open at each node, which needs none of these clients.
//!
//! Every value is written once and every key is deleted at most once, so an event identifies its
//! write.

use std::collections::BTreeSet;

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Reply, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::keys::Keys;
use super::{Generator, Workload};
use crate::OutOfRange;

/// The `watch` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct WatchSpec {
    /// The number of watches that can be open at once, from 1 to 1000. Each occupies a client.
    pub watchers: u32,
    /// The maximum time that a watch stays open, in milliseconds, from 10 to 60000. It then reconnects.
    pub wait_ms: u32,
    /// The percentage of changes that delete a key, up to 50.
    pub deletes: u8,
}

impl Default for WatchSpec {
    fn default() -> Self {
        WatchSpec { watchers: 4, wait_ms: 300, deletes: 20 }
    }
}

/// How many keys we write at a time. With few keys, the store often overwrites changes that it
/// hasn't delivered yet.
const KEYS: usize = 4;

/// The percentage of operations that continue a watcher, if one is idle.
const WATCHES: u8 = 20;

/// How far a random starting revision may be from the newest revision.
const JUMP_MAX: u64 = 1_000;

/// How long a final watch waits for events at first. The audit waits longer if any are missing.
const FINAL_WAIT_MS: u32 = 300;

impl WatchSpec {
    /// Returns the first standing watch at a node.
    pub fn standing_watch(&self, wait_ms: u32) -> Op {
        watch(1, wait_ms)
    }
}

impl Workload for WatchSpec {
    fn describe(&self) -> String {
        let watchers = counted(self.watchers.into(), "watcher");
        format!("watch, {watchers} for up to {} ms", self.wait_ms)
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("watchers", self.watchers, 1, 1_000, "each occupies a client"),
            ("wait-ms", self.wait_ms, 10, 60_000, "a run waits for its last watches"),
            ("deletes", u32::from(self.deletes), 0, 50, "a key is written before it is deleted"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        if self.deletes > 0 {
            vec![Capability::Watch, Capability::Delete]
        } else {
            vec![Capability::Watch]
        }
    }

    fn kinds(&self) -> Vec<OpKind> {
        if self.deletes > 0 {
            vec![OpKind::Write, OpKind::Delete, OpKind::Watch]
        } else {
            vec![OpKind::Write, OpKind::Watch]
        }
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        let watcher = |index| Watcher { next: (index % 2 == 0).then_some(1), client: None };
        Box::new(WatchGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            watchers: (0..self.watchers).map(watcher).collect(),
            keys: (0..KEYS).map(key).collect(),
            next_value: 1,
            newest: 0,
        })
    }

    /// We also read the keys, so that the checker can compare the events with the data.
    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        let mut reads: Vec<Op> =
            written.iter().map(|key| Op::Read { key: key.clone(), consistency }).collect();
        if consistency != Consistency::Local {
            reads.push(watch(1, self.wait_ms.min(FINAL_WAIT_MS)));
        }
        reads
    }
}

fn key(number: usize) -> Key {
    Key::new(format!("w/{number}"))
}

fn watch(from: u64, wait_ms: u32) -> Op {
    Op::Watch { prefix: Key::new("w/"), from, wait_ms }
}

struct Watcher {
    /// The revision that its next watch starts at, or `None` for a random one.
    next: Option<u64>,
    /// The client that is currently running this watcher, if any.
    client: Option<ClientId>,
}

struct WatchGenerator {
    spec: WatchSpec,
    random: Stream,
    /// Watchers with an even index always resume after their last event.
    watchers: Vec<Watcher>,
    keys: Keys,
    next_value: i64,
    /// The highest revision that we've seen in an event.
    newest: u64,
}

impl WatchGenerator {
    /// Gives the client the first idle watcher, searching from index `first` and wrapping around.
    /// Returns that watcher's next watch, or `None` if all watchers are busy.
    fn continue_watcher(&mut self, client: ClientId, first: usize) -> Option<Op> {
        let (before, after) = self.watchers.split_at_mut(first);
        let watcher = after.iter_mut().chain(before).find(|watcher| watcher.client.is_none())?;
        watcher.client = Some(client);

        let around =
            self.newest.saturating_sub(JUMP_MAX).max(1)..=self.newest.saturating_add(JUMP_MAX);
        let from = watcher.next.unwrap_or_else(|| self.random.random_range(around));
        Some(watch(from, self.spec.wait_ms))
    }
}

impl Generator for WatchGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        let first = self.random.random_range(0..self.watchers.len());
        if self.random.random_range(0..100) < WATCHES
            && let Some(op) = self.continue_watcher(client, first)
        {
            return Some(op);
        }

        // Only delete a key that exists, since deleting an absent key isn't a change.
        let slot = self.random.random_range(0..KEYS);
        if self.keys.is_written(slot) && self.random.random_range(0..100) < self.spec.deletes {
            return Some(Op::Delete { key: self.keys.retire(slot) });
        }

        let value = Value(self.next_value);
        self.next_value += 1;
        Some(Op::Write { key: self.keys.for_write(slot), value })
    }

    fn retire_keys(&mut self) {
        self.keys.retire_recent();
    }

    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        self.keys.completed(op, outcome);

        let mut watchers = self.watchers.iter_mut().enumerate();
        let Some((index, watcher)) = watchers.find(|(_, watcher)| watcher.client == Some(client))
        else {
            return;
        };
        watcher.client = None;

        let Outcome::Ok(reply @ Reply::Watched(watched)) = outcome else { return };
        self.newest = watched.events.iter().map(|event| event.revision).fold(self.newest, u64::max);

        // A watcher with an odd index continues at a random revision, unless it ran into a
        // compaction.
        if index % 2 == 1 && watched.compacted.is_none() {
            watcher.next = None;
        } else if let Some(Op::Watch { from, .. }) = op.continuation(reply) {
            watcher.next = Some(from);
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::Reason;
    use splitbrain_history::operation::stream::{Event, Watched};

    use super::*;

    #[test]
    fn a_watcher_resumes_after_its_last_event_or_at_the_compacted_revision() {
        let mut generator = WatchSpec { watchers: 1, ..Default::default() }.generator(Seed(1));
        let mut answer = |outcome: Outcome| loop {
            if let Some(op @ Op::Watch { from, .. }) = generator.next(ClientId(0)) {
                generator.completed(ClientId(0), &op, &outcome);
                return from;
            }
        };
        let ok = |events, compacted| {
            Outcome::Ok(Reply::Watched(Box::new(Watched { events, compacted })))
        };
        assert_eq!(answer(ok(vec![Event { revision: 7, key: key(0), value: None }], None)), 1);
        assert_eq!(answer(Outcome::Info(Reason::new("timeout"))), 8);
        assert_eq!(answer(ok(Vec::new(), Some(20))), 8);
        assert_eq!(answer(ok(Vec::new(), None)), 20);
        assert_eq!(answer(ok(Vec::new(), None)), 20);
    }

    #[test]
    fn a_key_is_deleted_once_and_only_after_an_acknowledged_write() {
        let mut generator = WatchSpec::default().generator(Seed(1));
        let (mut written, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        for turn in 0..1000 {
            let op = generator.next(ClientId(turn)).unwrap();
            match &op {
                Op::Write { key, .. } if turn % 2 == 0 => {
                    written.insert(key.clone());
                    generator.completed(ClientId(turn), &op, &Outcome::Ok(Reply::Written));
                }
                Op::Delete { key } => assert!(written.contains(key) && deleted.insert(key.clone())),
                _ => {}
            }
        }
        assert!(deleted.len() > 50, "{}", deleted.len());
    }
}
