//! Turns a client's write into a record. Implements the switches `conflicts`, `counters` and
//! `auto-increment-offset`.
//!
//! Version vectors and counters assume that a writer knows all its earlier writes to a key. For
//! example, suppose n1 adds 5 to a counter, replicates that, and loses its disk. If it then added 1
//! under the same writer ID, a merge would keep only one of the two additions.
//!
//! A node therefore picks a new random ID whenever it may have forgotten writes, which includes
//! every start. It writes other replicas' keys under a second ID, and replaces that ID whenever it
//! drops such a key.

use std::sync::Arc;

use rand::Rng;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};

use super::Engine;
use super::record::{Dot, Record, Share, Version, VersionVector, WriterId};
use super::timestamp::Timestamp;
use crate::settings::eventual::{Conflicts, Counters, Leaders};
use crate::settings::{Bug, Bugs};
use crate::state::{Refusal, VALUE_BYTES_MAX};
use crate::types::NodeId;

/// The largest record that a write may produce. Merges can produce larger ones.
pub(super) const WRITTEN_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Update {
    /// Writes a value, or deletes the key if `value` is `None`. Replaces the siblings in `context`,
    /// or, without a context, all siblings that the writer knows.
    Put {
        value: Option<Arc<str>>,
        context: Option<VersionVector>,
    },
    Add(i64),
    Increment(i64),
}

#[derive(Debug)]
pub(super) struct Writer {
    /// The writer ID for keys that this node is a replica of.
    own: WriterId,
    /// The writer ID for keys that this node only holds for other nodes.
    fallback: WriterId,
    /// Counts writes across all IDs, so that a dot is new even if the key's tombstone was dropped.
    writes: u64,
    me: NodeId,
    bugs: Bugs,
    random: Xoshiro256PlusPlus,
}

impl Writer {
    pub(super) fn new(me: NodeId, bugs: Bugs, random: Xoshiro256PlusPlus) -> Self {
        let none = WriterId(0);
        let mut writer = Writer { own: none, fallback: none, writes: 0, me, bugs, random };
        writer.own = writer.new_id();
        writer.fallback = writer.new_id();
        writer
    }

    fn new_id(&mut self) -> WriterId {
        if self.bugs.has(Bug::ReuseWriterId) {
            WriterId(self.me.0.into())
        } else {
            WriterId(self.random.next_u64())
        }
    }

    pub(super) fn on_dropped_foreign_key(&mut self) {
        self.fallback = self.new_id();
    }
}

impl Engine {
    /// Applies an update at this node, and returns the resulting record for the caller to store.
    ///
    /// If the write had a read phase, `read` is the record that the quorum held. The update builds
    /// on both `read` and this node's own record, and a new value gets a later timestamp than
    /// `read`.
    pub(super) fn write(
        &mut self,
        key: &str,
        update: &Update,
        read: Option<&Arc<Record>>,
    ) -> Result<Arc<Record>, Refusal> {
        let own = self.store.get(key).map(|entry| &entry.record);
        let merged = Record::merge_optional(own, read, self.settings.bugs);
        let base = merged.as_deref();

        // A writer must know all its earlier writes to a key. This node may drop keys that it holds
        // only for other nodes, so it writes them under a second ID, and replaces that ID whenever
        // it drops one.
        let id = if self.is_replica(key) { self.writer.own } else { self.writer.fallback };
        let min_timestamp = read.map(|record| record.timestamp().next()).unwrap_or_default();

        let record = match update {
            Update::Put { value, context } => {
                self.put(id, base, value.clone(), context.as_ref(), min_timestamp)?
            }
            // `Add` changes a counter. As a CRDT, it has one share per writer, and its value is their
            // sum, so concurrent additions all count.
            Update::Add(by) if self.settings.counters == Counters::Crdt => {
                add_to_share(id, base, *by)?
            }
            // Otherwise the counter is a plain value, and concurrent additions conflict like any puts.
            Update::Add(by) => {
                let sum = add_to_value(base, *by)?;
                self.put(id, base, Some(sum.to_string().into()), None, min_timestamp)?
            }
            // `Increment` generates the next number in a sequence, like SQL's auto-increment. The
            // record is just the highest number so far, and a merge keeps the greater one, so it
            // needs no writer or timestamp. If two nodes both go from 5 to 6, the merge is 6; a
            // CRDT counter would be 7.
            Update::Increment(by) => self.increment(base, *by)?,
        };

        if record.bytes() > WRITTEN_BYTES_MAX {
            return Err(Refusal::TooManySiblings);
        }
        Ok(Arc::new(record))
    }

    /// Builds the record for a new value or a delete on top of `base`, with a timestamp no earlier
    /// than `least`.
    fn put(
        &mut self,
        writer: WriterId,
        base: Option<&Record>,
        value: Option<Arc<str>>,
        context: Option<&VersionVector>,
        least: Timestamp,
    ) -> Result<Record, Refusal> {
        if base.is_some_and(Record::is_number) {
            return Err(Refusal::WrongType);
        }

        self.writer.writes += 1;
        let dot = Dot { writer, counter: self.writer.writes };
        let timestamp = self.clock.issue(self.settings.timestamps, least);
        let version = Version { dot, timestamp, value };

        Ok(match self.settings.conflicts {
            Conflicts::LastWriterWins => Record::Register(version),
            Conflicts::Arrival => Record::Arrivals(vec![version]),
            Conflicts::Siblings => replace_siblings(base, version, context),
        })
    }

    /// With offsets, node `i` of `k` generates only the numbers `i`, `i + k`, `i + 2k`, ...
    fn increment(&self, base: Option<&Record>, by: i64) -> Result<Record, Refusal> {
        let highest = match base {
            Some(Record::Sequence(highest)) => *highest,
            Some(other) if other.deleted_at().is_none() => return Err(Refusal::WrongType),
            _ => 0,
        };

        let mut next = i128::from(highest) + i128::from(by);
        if matches!(self.settings.leaders, Leaders::Many(own) if own.auto_increment_offset) {
            next += (self.me as i128 + 1 - next).rem_euclid(self.peers.len() as i128);
        }
        i64::try_from(next).map(Record::Sequence).map_err(|_| Refusal::Overflow)
    }
}

/// Adds a version to the siblings (concurrent versions) in `base`. The new version replaces the
/// siblings that the client has read, as given by `context`. Without a context, it replaces all
/// siblings.
fn replace_siblings(
    base: Option<&Record>,
    mut version: Version,
    context: Option<&VersionVector>,
) -> Record {
    let (mut versions, mut seen) = match base {
        Some(Record::Siblings { versions, seen }) => (versions.clone(), seen.clone()),
        _ => (Vec::new(), VersionVector::default()),
    };

    if let Some(context) = context {
        versions.retain(|old| !context.covers(old.dot));
        seen.merge(context);
    } else {
        versions.clear();
    }

    // A version is identified by its dot: a writer and a counter. `seen` holds each writer's
    // highest counter. The new counter must exceed it, even if a client made up a context with a
    // higher counter than we ever issued.
    let first_unseen = seen.get(version.dot.writer).saturating_add(1);
    version.dot.counter = version.dot.counter.max(first_unseen);
    seen.add(version.dot);

    versions.push(version);
    versions.sort_by_key(|version| version.dot);
    Record::Siblings { versions, seen }
}

/// Adds `by` to a plain value. A key without a value counts as 0.
fn add_to_value(base: Option<&Record>, by: i64) -> Result<i64, Refusal> {
    let total = match base.and_then(Record::value) {
        Some(text) => text.parse::<i64>().map_err(|_| Refusal::NotANumber)?,
        None => 0,
    };
    total.checked_add(by).ok_or(Refusal::Overflow)
}

/// Adds to a writer's share of a counter, with `counters=crdt`.
fn add_to_share(writer: WriterId, base: Option<&Record>, by: i64) -> Result<Record, Refusal> {
    let mut shares = match base {
        Some(Record::Counter(shares)) => shares.clone(),
        Some(other) if other.deleted_at().is_none() => return Err(Refusal::WrongType),
        _ => Default::default(),
    };

    let Share { additions, total } = shares.entry(writer).or_default();
    *additions = additions.saturating_add(1);
    *total = total.checked_add(by).ok_or(Refusal::Overflow)?;
    Ok(Record::Counter(shares))
}
