//! What a node must remember, as records of one append-only log.
//!
//! Entries, hard state and truncations share one order on disk. A truncation is a record too,
//! never a physical cut: recovery replays the records, so a crash between a truncation and the
//! entries after it has one meaning. The write-ahead log (`crate::storage::wal`) does not know what is
//! inside its records; this file does, and the runtime carries the bytes between the two.

use std::sync::Arc;

use anyhow::Context;
use thiserror::Error;

use super::{Entry, Log, Snapshot};
use crate::replica::Startup;
use crate::single_leader::hard_state::HardState;
use crate::single_leader::membership::DiskIdentity;
use crate::storage::wal::Record;
use crate::types::{EntryId, LeaderId};

/// The version byte of every record's payload.
pub(crate) const RECORD_VERSION: u8 = 8;

/// One thing written down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WalRecord {
    /// The next entry of the log.
    Entry(Entry),
    /// The hard state from here on.
    Hard(HardState),
    /// Every entry after this index is no longer part of the log.
    Truncate(u64),
    /// No entry so far is part of the log any more; it begins anew behind this one, up to which a
    /// snapshot is on disk.
    Reset(EntryId),
    /// The node's place in the cluster from here on.
    Disk(DiskIdentity),
}

/// A snapshot as it was found on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Saved {
    /// What it holds; before the first entry if there was none.
    pub(crate) snapshot: Arc<Snapshot>,
    /// Whether it came from another node, so that the log may know nothing of it yet.
    pub(crate) received: bool,
}

/// A record that cannot be understood. The write-ahead log has verified its checksum, so this is
/// another version's log or a bug, and the node must not start.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum ReplayError {
    /// The version byte is not [`RECORD_VERSION`].
    #[error(
        "record {at}: expected version {RECORD_VERSION}, got {found}; \
         help: start the version of splitbrain that wrote this data directory"
    )]
    Version {
        /// Which record, from zero.
        at: usize,
        /// Its version byte.
        found: u8,
    },
    /// The kind is none that this version writes.
    #[error("record {at}: expected kind 1 to 5, got {found}")]
    Kind {
        /// Which record, from zero.
        at: usize,
        /// Its kind.
        found: u8,
    },
    /// The payload does not decode.
    #[error("record {at}: expected the payload of a record of kind {kind}, got other bytes")]
    Payload {
        /// Which record, from zero.
        at: usize,
        /// Its kind.
        kind: u8,
    },
    /// An entry does not follow the one before it.
    #[error("record {at}: expected entry {expected}, got entry {found}")]
    Hole {
        /// Which record, from zero.
        at: usize,
        /// The index that must come.
        expected: u64,
        /// The index that came.
        found: u64,
    },
    /// Snapshot and log do not meet.
    #[error(
        "the log holds the entries {first} to {last}, but the snapshot ends with {snapshot}: \
         expected an entry of the log; help: one of the two is missing or was replaced; restore \
         both from the same copy, or remove both and let the node join as a new one"
    )]
    Apart {
        /// The first index in the log.
        first: u64,
        /// The last one.
        last: u64,
        /// The end of the snapshot.
        snapshot: EntryId,
    },
}

const KIND_ENTRY: u8 = 1;
const KIND_HARD: u8 = 2;
const KIND_TRUNCATE: u8 = 3;
const KIND_RESET: u8 = 4;
const KIND_DISK: u8 = 5;

impl WalRecord {
    /// The kind and payload under which the write-ahead log keeps it.
    ///
    /// # Panics
    /// Never: encoding into memory cannot fail.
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

    /// The inverse of [`WalRecord::encode`]; `at` is the record's number, for the error.
    ///
    /// # Errors
    /// When version, kind or payload are none that this version writes.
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

/// What a node knows when it starts: the meaning of its snapshot and its records.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecoveredState {
    pub(crate) hard: HardState,
    pub(crate) disk: DiskIdentity,
    pub(crate) snapshot: Arc<Snapshot>,
    /// The entries behind the snapshot.
    pub(crate) log: Log,
    /// Whether the log on disk does not lead to the snapshot, so that it must begin anew behind it
    /// before anything is added.
    pub(crate) needs_reset: bool,
}

impl RecoveredState {
    /// Decodes and replays what was found on disk. `visit` sees every record in order.
    pub(crate) fn decode(startup: &Startup, visit: impl FnMut(&WalRecord)) -> anyhow::Result<Self> {
        let snapshot = startup.snapshot.as_deref().map(Snapshot::decode).transpose();
        let snapshot =
            Arc::new(snapshot.context("cannot read the file snapshot")?.unwrap_or_default());
        let saved = Saved { snapshot, received: startup.snapshot_stands_alone };
        let records = startup.records.iter().enumerate();
        let records: Result<Vec<_>, _> =
            records.map(|(at, one)| WalRecord::decode(at, one.kind, &one.payload)).collect();
        let records = records.inspect(|records| records.iter().for_each(visit));
        records
            .and_then(|records| Self::replay(saved, startup.purged, records))
            .context("cannot replay the log")
    }

    /// Replays records in the order in which they were written. `purged` says that records before
    /// them were let go, so that the first entry may be any that the snapshot meets.
    ///
    /// # Errors
    /// When an entry does not follow the one before it, or the snapshot's last one is not there.
    pub(crate) fn replay(
        saved: Saved,
        purged: bool,
        records: impl IntoIterator<Item = WalRecord>,
    ) -> Result<Self, ReplayError> {
        let (mut hard, mut disk) = (HardState::default(), DiskIdentity::default());
        let mut log = (!purged).then(Log::default);
        for (at, record) in records.into_iter().enumerate() {
            match record {
                WalRecord::Hard(now) => hard = now,
                WalRecord::Disk(now) => disk = now,
                WalRecord::Reset(base) => log = Some(Log::starting_after(base)),
                WalRecord::Truncate(after) => match &mut log {
                    Some(log) if log.base().index <= after => {
                        drop(log.truncate_after(after));
                    }
                    // What stood there was let go.
                    log => *log = Some(Log::starting_after(unknown(after))),
                },
                WalRecord::Entry(entry) => {
                    let found = entry.id.index;
                    let first = || Log::starting_after(unknown(found.saturating_sub(1)));
                    let log = log.get_or_insert_with(first);
                    let expected = log.last_index() + 1;
                    if found != expected {
                        return Err(ReplayError::Hole { at, expected, found });
                    }
                    log.push(entry);
                }
            }
        }
        let Saved { snapshot, received } = saved;
        let last = snapshot.last;
        let mut log = log.unwrap_or_else(|| Log::starting_after(last));
        let base = log.base();
        let mut needs_reset = false;
        let nameless = base.index == last.index && base == unknown(base.index);
        if nameless || log.contains(last) {
            log.compact(last);
        } else if received {
            // It was saved, and the log was to begin anew behind it.
            log = Log::starting_after(last);
            needs_reset = true;
        } else {
            let (first, end) = (base.index + 1, log.last_index());
            return Err(ReplayError::Apart { first, last: end, snapshot: last });
        }
        // Without fsync the record of the epoch can be lost while the snapshot survives. An epoch
        // must not be started twice.
        hard = hard.enter(log.last().leader_id.epoch);
        log.restore_epochs(&snapshot.epochs);
        Ok(RecoveredState { hard, disk, snapshot, log, needs_reset })
    }

    /// Of a founder whose log is still empty.
    #[cfg(test)]
    pub(crate) fn bootstrapped() -> Self {
        RecoveredState { disk: DiskIdentity::bootstrapped(), ..RecoveredState::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hard == HardState::default() && self.log.last_index() == 0
    }
}

/// An entry that was let go and is known by its place alone.
fn unknown(index: u64) -> EntryId {
    EntryId { leader_id: LeaderId::NONE, index }
}

#[cfg(test)]
mod tests {
    use super::super::{Encoded, EpochCache};
    use super::*;
    use crate::state::{Command, State};
    use crate::types::{NodeId, WallTime};

    fn id(index: u64, epoch: u64) -> EntryId {
        EntryId { leader_id: LeaderId { epoch, node: NodeId(1) }, index }
    }

    fn entry(index: u64, epoch: u64) -> WalRecord {
        let change = Encoded::new(&Command::Noop.into());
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
    fn a_snapshot_stands_for_what_is_before_it_wherever_the_log_begins() {
        let log: Vec<WalRecord> = (4..=9).map(|index| entry(index, 1)).collect();
        for index in 3..=9 {
            assert_eq!(replay(saved(index, 1, false), true, &log), Ok((index, 9)));
        }
    }

    #[test]
    fn a_log_that_does_not_meet_its_own_snapshot_is_refused() {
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
    fn a_received_snapshot_counts_until_the_log_begins_anew_behind_it() {
        let mut log: Vec<WalRecord> = (1..=3).map(|index| entry(index, 1)).collect();
        assert_eq!(replay(saved(7, 2, true), false, &log), Ok((7, 7)));
        log.push(WalRecord::Reset(id(7, 2)));
        log.push(entry(8, 2));
        assert_eq!(replay(saved(7, 2, true), false, &log), Ok((7, 8)));
    }

    #[test]
    fn a_cut_below_what_was_let_go_leaves_what_came_after_it() {
        let log = [entry(8, 1), entry(9, 1), WalRecord::Truncate(6), entry(7, 2), entry(8, 2)];
        assert_eq!(replay(saved(8, 2, false), true, &log), Ok((8, 8)));
        assert_eq!(replay(saved(6, 1, false), true, &log), Ok((6, 8)));
        assert!(replay(saved(8, 1, false), true, &log).is_err());
    }
}
