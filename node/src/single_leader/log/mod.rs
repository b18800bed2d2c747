//! The in-memory replicated log, with its snapshots and write-ahead log records.
//!
//! Entries covered by a snapshot can be compacted away. The log remembers only the last compacted
//! entry's ID, called the *base*. For example, after compacting up to entry 100, `get(100)` returns
//! `None`, but `id_at(100)` still works, so a follower can check that entry 101 fits its log.

mod apply;
mod compaction;
mod entry;
mod epoch_cache;
mod record;
mod snapshot;

use std::collections::VecDeque;

pub(crate) use apply::{AppliedEntry, DelayedApply};
pub(crate) use compaction::{ImageId, IncomingSnapshot, Received, Snapshots};
pub(crate) use entry::{Entry, SharedBytes};
pub(crate) use epoch_cache::EpochCache;
#[cfg(test)]
pub(crate) use record::Saved;
pub(crate) use record::{RecoveredState, WalRecord};
pub(crate) use snapshot::{IMAGE_BYTES_MAX, Snapshot};

use crate::types::{EntryId, LeaderId};

/// The entries after the base, without gaps.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    /// The last compacted entry, or [`EntryId::ORIGIN`].
    base: EntryId,
    /// The base entry's [`StoredEntry::end`].
    base_end: u64,
    epochs: EpochCache,
    /// The stored entries. The first `compacted` slots are compacted but not yet freed.
    slots: VecDeque<StoredEntry>,
    compacted: usize,
}

/// The bytes of memory charged per entry, in addition to its command.
pub(crate) const ENTRY_OVERHEAD: u64 = 128;

/// The most entries that we free in one batch. That takes less than a millisecond.
const FREED_MAX: usize = 4096;

#[derive(Clone, Debug)]
struct StoredEntry {
    entry: Entry,
    /// The running total of command bytes, including this entry.
    end: u64,
}

impl Default for Log {
    fn default() -> Self {
        Log::starting_after(EntryId::ORIGIN)
    }
}

impl Log {
    pub(crate) fn starting_after(base: EntryId) -> Self {
        Log {
            base,
            base_end: 0,
            epochs: EpochCache::default(),
            slots: VecDeque::new(),
            compacted: 0,
        }
    }

    /// Restores the epochs up to the base from a snapshot.
    pub(crate) fn restore_epochs(&mut self, epochs: &EpochCache) {
        self.epochs = epochs.upto(self.base.index);
        for slot in self.slots.range(self.compacted..) {
            self.epochs.push(slot.entry.id);
        }
    }

    pub(crate) fn epochs(&self) -> &EpochCache {
        &self.epochs
    }

    pub(crate) fn base(&self) -> EntryId {
        self.base
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.base.index + (self.slots.len() - self.compacted) as u64
    }

    /// The last entry, or the base if there is none.
    pub(crate) fn last(&self) -> EntryId {
        self.get(self.last_index()).map_or(self.base, |entry| entry.id)
    }

    /// The entry ID at `index`; `None` before the base or past the end.
    pub(crate) fn id_at(&self, index: u64) -> Option<EntryId> {
        if index == self.base.index {
            return Some(self.base);
        }
        self.get(index).map(|entry| entry.id)
    }

    /// Whether the log contains this entry, or has it as its base.
    pub(crate) fn contains(&self, id: EntryId) -> bool {
        self.id_at(id.index) == Some(id)
    }

    pub(crate) fn get(&self, index: u64) -> Option<&Entry> {
        let at = usize::try_from(index.checked_sub(self.base.index + 1)?).ok()?;
        self.slots.get(self.compacted + at).map(|slot| &slot.entry)
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        assert_eq!(entry.id.index, self.last_index() + 1, "a log has no holes");
        self.epochs.push(entry.id);
        let end = self.bytes_upto(self.last_index()) + entry.change.0.len() as u64;
        self.slots.push_back(StoredEntry { entry, end });
    }

    /// Removes and returns the entries after `index`.
    pub(crate) fn truncate_after(&mut self, index: u64) -> Vec<Entry> {
        let keep = self.end_of(index);
        self.epochs.truncate_after(index.max(self.base.index));
        self.slots.split_off(keep).into_iter().map(|slot| slot.entry).collect()
    }

    /// Makes an entry the base. The memory is freed later, by [`Log::free_some`].
    pub(crate) fn compact(&mut self, base: EntryId) {
        let compacted = self.end_of(base.index);
        self.base_end = self.bytes_upto(base.index);
        self.base = base;
        self.compacted = compacted;
    }

    pub(crate) fn free_some(&mut self) {
        let freed = self.compacted.min(FREED_MAX);
        self.slots.drain(..freed);
        self.compacted -= freed;
    }

    /// The running total of command bytes at an index.
    pub(crate) fn bytes_upto(&self, index: u64) -> u64 {
        match self.end_of(index) {
            end if end == self.compacted => self.base_end,
            end => self.slots[end - 1].end,
        }
    }

    /// The approximate memory used by the entries after `index`.
    pub(crate) fn memory_after(&self, index: u64) -> u64 {
        let count = (self.slots.len() - self.end_of(index)) as u64;
        self.bytes_upto(self.last_index()) - self.bytes_upto(index) + count * ENTRY_OVERHEAD
    }

    /// Returns up to `count_max` entries, starting at index `from`. Their commands total at most
    /// `bytes_max` bytes, except that the first entry is always included.
    pub(crate) fn slice(&self, from: u64, count_max: usize, bytes_max: u64) -> Vec<Entry> {
        let before = self.bytes_upto(from.saturating_sub(1));
        self.slots
            .range(self.end_of(from.saturating_sub(1))..)
            .take(count_max)
            .enumerate()
            .take_while(|(i, slot)| *i == 0 || slot.end - before <= bytes_max)
            .map(|(_, slot)| slot.entry.clone())
            .collect()
    }

    /// The last entry up to `index` whose leader isn't later than `leader_id`, or else the base. If
    /// another log has an entry from that leader at `index`, it can't match ours beyond the
    /// returned entry.
    pub(crate) fn last_not_after(&self, index: u64, leader_id: LeaderId) -> EntryId {
        let older = self.slots.partition_point(|slot| slot.entry.id.leader_id <= leader_id);
        match older.min(self.end_of(index)) {
            end if end <= self.compacted => self.base,
            end => self.slots[end - 1].entry.id,
        }
    }

    pub(crate) fn after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.slots.range(self.end_of(index)..).map(|slot| &slot.entry)
    }

    /// The number of slots up to and including an index.
    fn end_of(&self, index: u64) -> usize {
        let offset = usize::try_from(index.saturating_sub(self.base.index)).unwrap_or(usize::MAX);
        self.compacted.saturating_add(offset).min(self.slots.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Command;
    use crate::types::{NodeId, WallTime};

    fn id(index: u64) -> EntryId {
        EntryId { leader_id: LeaderId { epoch: 1 + index / 4, node: NodeId(1) }, index }
    }

    #[test]
    fn compaction_keeps_the_later_entries_and_the_id_of_the_base() {
        let mut whole = Log::default();
        for index in 1..=10 {
            let change =
                SharedBytes::new(&Command::Delete { key: index.to_string().into() }.into());
            whole.push(Entry { id: id(index), written: WallTime(index), change });
        }
        let mut rest = whole.clone();
        rest.compact(id(6));
        assert_eq!((rest.base(), rest.last(), rest.last_index()), (id(6), id(10), 10));
        assert_eq!((rest.id_at(5), rest.id_at(6), rest.get(6)), (None, Some(id(6)), None));
        for index in 6..=10 {
            assert_eq!(rest.bytes_upto(index), whole.bytes_upto(index));
            assert_eq!(rest.id_at(index), whole.id_at(index));
            assert_eq!(rest.slice(index + 1, 2, 9), whole.slice(index + 1, 2, 9));
        }
        assert_eq!(rest.last_not_after(9, id(8).leader_id), id(9));
        assert_eq!(rest.last_not_after(9, id(1).leader_id), id(6), "no lower than the base");
        assert_eq!(rest.truncate_after(8).len(), 2);
        rest.compact(id(8));
        assert_eq!((rest.last(), rest.after(0).count()), (id(8), 0));
    }

    #[test]
    fn a_long_log_is_compacted_at_once_and_freed_in_steps() {
        let mut entries = Log::default();
        let change = SharedBytes::new(&Command::Noop.into());
        let count = 2 * FREED_MAX as u64 + 1;
        for index in 1..=count {
            let change = change.clone();
            entries.push(Entry { id: id(index), written: WallTime(index), change });
        }
        entries.compact(id(count - 1));
        assert_eq!((entries.base(), entries.after(0).count()), (id(count - 1), 1));
        for held in [FREED_MAX + 1, 1, 1] {
            entries.free_some();
            assert_eq!(entries.slots.len(), held);
            assert_eq!((entries.last(), entries.id_at(count - 2)), (id(count), None));
        }
    }
}
