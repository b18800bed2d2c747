//! The write-ahead log's records, and how a node recovers its state from them.
//!
//! Entries, hard state and truncations all go into one log, in order. Since a truncation is a
//! record too, a crash right after it leaves no ambiguity. For example, the records `Entry 1`,
//! `Entry 2`, `Truncate(1)`, `Entry 2'` replay to the log `1, 2'`. If we crash before the last
//! record, they replay to just `1`.

use std::sync::Arc;

use anyhow::Context;
use thiserror::Error;

use super::{Entry, Log, Snapshot};
use crate::replica::Startup;
use crate::single_leader::disk_identity::DiskIdentity;
use crate::single_leader::hard_state::HardState;
use crate::storage::wal::Record;
use crate::types::{EntryId, LeaderId};

/// The version byte that starts every record's payload.
pub(crate) const RECORD_VERSION: u8 = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WalRecord {
    Entry(Entry),
    Hard(HardState),
    /// Removes all entries after this index.
    Truncate(u64),
    /// Removes all entries. The log continues after the given entry, which is the last entry in a
    /// saved snapshot.
    Reset(EntryId),
    Disk(DiskIdentity),
}

/// The snapshot on disk, or an empty one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Saved {
    pub(crate) snapshot: Arc<Snapshot>,
    /// Whether the snapshot is valid even if the log ends before it.
    pub(crate) received: bool,
}

/// Why the log can't be replayed. The checksums were correct, so the cause is a different version
/// or a bug. `at` is the record number, counting from 0.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum ReplayError {
    #[error(
        "record {at}: expected version {RECORD_VERSION}, got {found}; \
         help: start the version of splitbrain that wrote this data directory"
    )]
    Version { at: usize, found: u8 },
    #[error("record {at}: expected kind 1 to 5, got {found}")]
    Kind { at: usize, found: u8 },
    #[error("record {at}: expected the payload of a record of kind {kind}, got other bytes")]
    Payload { at: usize, kind: u8 },
    #[error("record {at}: expected entry {expected}, got entry {found}")]
    Hole { at: usize, expected: u64, found: u64 },
    #[error(
        "the log holds the entries {first} to {last}, but the snapshot ends with {snapshot}: \
         expected an entry of the log; help: one of the two is missing or was replaced; restore \
         both from the same copy, or remove both and let the node join as a new one"
    )]
    Apart { first: u64, last: u64, snapshot: EntryId },
}

const KIND_ENTRY: u8 = 1;
const KIND_HARD: u8 = 2;
const KIND_TRUNCATE: u8 = 3;
const KIND_RESET: u8 = 4;
const KIND_DISK: u8 = 5;

impl WalRecord {
    pub(crate) fn encode(&self) -> Record {
        let payload = vec![RECORD_VERSION];
        let encoded = match self {
            WalRecord::Entry(entry) => postcard::to_extend(entry, payload),
            WalRecord::Hard(hard) => postcard::to_extend(hard, payload),
            WalRecord::Truncate(after) => postcard::to_extend(after, payload),
            WalRecord::Reset(base) => postcard::to_extend(base, payload),
            WalRecord::Disk(disk) => postcard::to_extend(disk, payload),
        };
        let kind = match self {
            WalRecord::Entry(_) => KIND_ENTRY,
            WalRecord::Hard(_) => KIND_HARD,
            WalRecord::Truncate(_) => KIND_TRUNCATE,
            WalRecord::Reset(_) => KIND_RESET,
            WalRecord::Disk(_) => KIND_DISK,
        };
        Record { kind, payload: encoded.expect("encoding into memory cannot fail") }
    }

    pub(crate) fn decode(at: usize, kind: u8, payload: &[u8]) -> Result<WalRecord, ReplayError> {
        let (&version, body) = payload.split_first().ok_or(ReplayError::Payload { at, kind })?;
        if version != RECORD_VERSION {
            return Err(ReplayError::Version { at, found: version });
        }

        let record = match kind {
            KIND_ENTRY => postcard::from_bytes(body).map(WalRecord::Entry),
            KIND_HARD => postcard::from_bytes(body).map(WalRecord::Hard),
            KIND_TRUNCATE => postcard::from_bytes(body).map(WalRecord::Truncate),
            KIND_RESET => postcard::from_bytes(body).map(WalRecord::Reset),
            KIND_DISK => postcard::from_bytes(body).map(WalRecord::Disk),
            found => return Err(ReplayError::Kind { at, found }),
        };
        record.map_err(|_| ReplayError::Payload { at, kind })
    }
}

/// The state that a node finds on its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecoveredState {
    pub(crate) hard: HardState,
    pub(crate) disk: DiskIdentity,
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) log: Log,
    /// Whether the on-disk log ends before the snapshot, so that we must write [`WalRecord::Reset`]
    /// first.
    pub(crate) needs_reset: bool,
}

impl RecoveredState {
    /// Decodes and replays what was found on disk. `visit` sees every record in order.
    pub(crate) fn decode(startup: &Startup, visit: impl FnMut(&WalRecord)) -> anyhow::Result<Self> {
        const CANNOT_REPLAY: &str = "cannot replay the log";

        let snapshot = match &startup.snapshot {
            Some(image) => Snapshot::decode(image).context("cannot read the file snapshot")?,
            None => Snapshot::default(),
        };
        let saved = Saved { snapshot: Arc::new(snapshot), received: startup.snapshot_stands_alone };

        let mut records = Vec::new();
        for (at, Record { kind, payload }) in startup.records.iter().enumerate() {
            records.push(WalRecord::decode(at, *kind, payload).context(CANNOT_REPLAY)?);
        }
        records.iter().for_each(visit);

        Self::replay(saved, startup.purged, records).context(CANNOT_REPLAY)
    }

    /// Rebuilds a node's state from its snapshot and log records. With `purged`, earlier records
    /// were deleted, so the first entry can have any index. Fails on a gap between entries. Also
    /// fails if the log lacks the snapshot's last entry, unless `saved.received` allows that.
    pub(crate) fn replay(
        saved: Saved,
        purged: bool,
        records: impl IntoIterator<Item = WalRecord>,
    ) -> Result<Self, ReplayError> {
        let ReplayedRecords { hard, disk, log } = ReplayedRecords::replay(purged, records)?;
        let Saved { snapshot, received } = saved;
        let last = snapshot.last;
        let mut log = log.unwrap_or_else(|| Log::starting_after(last));

        // A log's base is the entry before its first. If that entry was purged, we only know its
        // index.
        let follows_snapshot = log.base() == purged_id(last.index);

        // Make the log continue right after the snapshot.
        let mut needs_reset = false;
        if log.contains(last) || follows_snapshot {
            log.compact(last);
        } else if received {
            // The node crashed between saving its leader's snapshot and resetting the log, or it
            // lost an unsynced log tail.
            log = Log::starting_after(last);
            needs_reset = true;
        } else {
            let first = log.base().index + 1;
            return Err(ReplayError::Apart { first, last: log.last_index(), snapshot: last });
        }
        log.restore_epochs(&snapshot.epochs);

        // Without fsync, the epoch's record can be lost while the snapshot survives. We must not
        // start the same epoch twice.
        let hard = hard.enter(log.last().leader_id.epoch);
        Ok(RecoveredState { hard, disk, snapshot, log, needs_reset })
    }

    /// An initial member with an empty log.
    #[cfg(test)]
    pub(crate) fn bootstrapped() -> Self {
        RecoveredState { disk: DiskIdentity::bootstrapped(), ..RecoveredState::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hard == HardState::default() && self.log.last_index() == 0
    }
}

/// The state that we get from the records alone, without the snapshot.
struct ReplayedRecords {
    hard: HardState,
    disk: DiskIdentity,
    /// The replayed log; `None` if earlier records were purged, and no remaining record shows where
    /// it starts.
    log: Option<Log>,
}

impl ReplayedRecords {
    /// Fails on a gap between entries.
    fn replay(
        purged: bool,
        records: impl IntoIterator<Item = WalRecord>,
    ) -> Result<Self, ReplayError> {
        let mut replayed = ReplayedRecords {
            hard: HardState::default(),
            disk: DiskIdentity::default(),
            log: if purged { None } else { Some(Log::default()) },
        };

        for (at, record) in records.into_iter().enumerate() {
            match record {
                WalRecord::Hard(hard) => replayed.hard = hard,
                WalRecord::Disk(disk) => replayed.disk = disk,
                WalRecord::Reset(base) => replayed.log = Some(Log::starting_after(base)),
                WalRecord::Truncate(after) => replayed.truncate_after(after),
                WalRecord::Entry(entry) => replayed.append(at, entry)?,
            }
        }
        Ok(replayed)
    }

    fn truncate_after(&mut self, index: u64) {
        if let Some(log) = &mut self.log
            && log.base().index <= index
        {
            log.truncate_after(index);
        } else {
            // The truncation refers to purged entries.
            self.log = Some(Log::starting_after(purged_id(index)));
        }
    }

    /// Appends the entry from record number `at`. After a purge, the first entry that we see starts
    /// the log.
    fn append(&mut self, at: usize, entry: Entry) -> Result<(), ReplayError> {
        let found = entry.id.index;
        let previous = purged_id(found.saturating_sub(1));
        let log = self.log.get_or_insert_with(|| Log::starting_after(previous));

        let expected = log.last_index() + 1;
        if found != expected {
            return Err(ReplayError::Hole { at, expected, found });
        }
        log.push(entry);
        Ok(())
    }
}

/// A placeholder ID for a purged entry, when we only know its index.
fn purged_id(index: u64) -> EntryId {
    EntryId { leader_id: LeaderId::NONE, index }
}

#[cfg(test)]
mod tests {
    use super::super::{EpochCache, SharedBytes};
    use super::*;
    use crate::state::{Command, State};
    use crate::types::{NodeId, WallTime};

    fn id(index: u64, epoch: u64) -> EntryId {
        EntryId { leader_id: LeaderId { epoch, node: NodeId(1) }, index }
    }

    fn entry(index: u64, epoch: u64) -> WalRecord {
        let change = SharedBytes::new(&Command::Noop.into());
        WalRecord::Entry(Entry { id: id(index, epoch), written: WallTime(index), change })
    }

    fn saved(index: u64, epoch: u64, received: bool) -> Saved {
        let mut state = State::default();
        (1..=index).for_each(|index| drop(state.apply(index, Command::Noop.into())));
        let last = id(index, epoch);
        let mut epochs = EpochCache::default();
        (1..=index).for_each(|index| epochs.push(id(index, epoch)));
        Saved {
            snapshot: Arc::new(Snapshot { last, written: WallTime(index), epochs, state }),
            received,
        }
    }

    fn replay(
        saved: Saved,
        purged: bool,
        records: &[WalRecord],
    ) -> Result<(u64, u64), ReplayError> {
        let recovered = RecoveredState::replay(saved, purged, records.iter().cloned())?;
        Ok((recovered.log.base().index, recovered.log.last_index()))
    }

    #[test]
    fn a_snapshot_replaces_the_entries_before_it_wherever_the_log_starts() {
        let log: Vec<WalRecord> = (4..=9).map(|index| entry(index, 1)).collect();
        for index in 3..=9 {
            assert_eq!(replay(saved(index, 1, false), true, &log), Ok((index, 9)));
        }
    }

    #[test]
    fn a_log_that_does_not_reach_its_own_snapshot_is_refused() {
        let log: Vec<WalRecord> = (4..=9).map(|index| entry(index, 1)).collect();
        let apart = |index, epoch| {
            let snapshot = id(index, epoch);
            Err(ReplayError::Apart { first: 4, last: 9, snapshot })
        };
        for (index, epoch) in [(2, 1), (10, 1), (5, 2)] {
            assert_eq!(replay(saved(index, epoch, false), true, &log), apart(index, epoch));
        }
        let none = ReplayError::Apart { first: 4, last: 9, snapshot: EntryId::ORIGIN };
        assert_eq!(replay(Saved::default(), true, &log), Err(none));
        let hole = ReplayError::Hole { at: 0, expected: 1, found: 4 };
        assert_eq!(replay(saved(5, 1, false), false, &log), Err(hole), "nothing was let go");
    }

    #[test]
    fn a_received_snapshot_counts_until_the_log_is_reset() {
        let mut log: Vec<WalRecord> = (1..=3).map(|index| entry(index, 1)).collect();
        assert_eq!(replay(saved(7, 2, true), false, &log), Ok((7, 7)));
        log.push(WalRecord::Reset(id(7, 2)));
        log.push(entry(8, 2));
        assert_eq!(replay(saved(7, 2, true), false, &log), Ok((7, 8)));
    }

    #[test]
    fn a_truncation_into_purged_entries_keeps_the_entries_after_it() {
        let log = [entry(8, 1), entry(9, 1), WalRecord::Truncate(6), entry(7, 2), entry(8, 2)];
        assert_eq!(replay(saved(8, 2, false), true, &log), Ok((8, 8)));
        assert_eq!(replay(saved(6, 1, false), true, &log), Ok((6, 8)));
        assert!(replay(saved(8, 1, false), true, &log).is_err());
    }
}
