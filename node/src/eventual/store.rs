//! A node's records, indexed by key and by when they last changed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::message::BootId;
use super::placement::NodeSet;
use super::record::Record;
use super::timestamp::Timestamp;
use crate::state::{HeapSize, Pages};

/// Numbers a process's changes, starting at 1. A restarted node renumbers its records.
pub(super) type Sequence = u64;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) record: Arc<Record>,
    /// The replicas that this node must deliver the record to.
    pub(super) hints: NodeSet,
    /// The sequence number of the entry's last change.
    #[serde(skip)]
    pub(super) sequence: Sequence,
    /// The process whose feed gave us exactly this record. We don't need to send the record back
    /// there.
    #[serde(skip)]
    pub(super) source: Option<BootId>,
}

impl HeapSize for Entry {
    fn heap_size(&self) -> usize {
        self.record.bytes()
    }
}

/// A clone is cheap, and serves as a snapshot.
pub(super) type Entries = Pages<Arc<str>, Entry>;

#[derive(Debug, Default)]
pub(super) struct Store {
    entries: Entries,
    /// The feed. A key appears only under its last change.
    changes: BTreeMap<Sequence, Arc<str>>,
    tombstones: BTreeSet<(Timestamp, Arc<str>)>,
    /// The changes whose entries have hints.
    hinted: BTreeSet<Sequence>,
    sequence: Sequence,
}

impl Store {
    pub(super) fn entries(&self) -> &Entries {
        &self.entries
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// The number of the last change.
    pub(super) fn sequence(&self) -> Sequence {
        self.sequence
    }

    pub(super) fn tombstones(&self) -> usize {
        self.tombstones.len()
    }

    pub(super) fn hints(&self) -> usize {
        self.hinted.len()
    }

    /// Replaces a key's entry, and records that as a new change.
    pub(super) fn insert(&mut self, key: Arc<str>, mut entry: Entry) {
        self.sequence += 1;
        entry.sequence = self.sequence;
        if !entry.hints.is_empty() {
            self.hinted.insert(entry.sequence);
        }

        // Unindex the old entry first, because its tombstone may have the same timestamp as the new
        // one.
        let deleted_at = entry.record.deleted_at();
        if let Some(old) = self.entries.insert(Arc::clone(&key), entry) {
            self.unindex(&key, &old);
        }
        if let Some(time) = deleted_at {
            self.tombstones.insert((time, Arc::clone(&key)));
        }
        self.changes.insert(self.sequence, key);
    }

    pub(super) fn remove(&mut self, key: &Arc<str>) -> Option<Entry> {
        self.entries.remove(key).inspect(|old| self.unindex(key, old))
    }

    fn unindex(&mut self, key: &Arc<str>, old: &Entry) {
        self.changes.remove(&old.sequence);
        self.hinted.remove(&old.sequence);
        if let Some(time) = old.record.deleted_at() {
            self.tombstones.remove(&(time, Arc::clone(key)));
        }
    }

    /// The entries that changed after `sequence`, in change order.
    pub(super) fn changed_after(
        &self,
        sequence: Sequence,
    ) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        let keys = self.changes.range((Excluded(sequence), Unbounded));
        keys.filter_map(|(_, key)| Some((key, self.entries.get(key)?)))
    }

    /// The keys with hints whose last change is after `after` and at most `upto`.
    pub(super) fn hinted_between(&self, after: Sequence, upto: Sequence) -> Vec<Arc<str>> {
        let changes = self.hinted.range((Excluded(after), Unbounded));
        let between = changes.take_while(|sequence| **sequence <= upto);
        between.filter_map(|sequence| self.changes.get(sequence).cloned()).collect()
    }

    /// Removes delivered hints from a key, and returns the remaining hints. This doesn't count as a
    /// change for the feed.
    pub(super) fn remove_hints(&mut self, key: &Arc<str>, delivered: NodeSet) -> NodeSet {
        let Some(entry) = self.entries.get(key) else { return NodeSet::EMPTY };
        let hints = entry.hints.minus(delivered);
        if hints.is_empty() {
            self.hinted.remove(&entry.sequence);
        }
        self.entries.insert(Arc::clone(key), Entry { hints, ..entry.clone() });
        hints
    }

    /// Returns a key that was deleted before `limit`, if any.
    pub(super) fn deleted_before(&self, limit: Timestamp) -> Option<Arc<str>> {
        self.tombstones.first().filter(|(time, _)| *time < limit).map(|(_, key)| Arc::clone(key))
    }
}
