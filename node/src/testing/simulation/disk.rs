//! A simulated node's disk. As in the real log, one sync covers all waiting batches.
//!
//! Torn records are tested in `storage/wal/`.

use std::collections::VecDeque;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::replica::Input;
use crate::storage::wal::{Record, Token};

#[derive(Default)]
pub(crate) struct Disk {
    /// The records that survive a crash.
    pub(crate) log: Vec<Record>,
    pub(super) was_purged: bool,
    pub(super) snapshot: Option<Snapshot>,
    /// How many records were purged since the process started.
    purged: u64,
    /// The number of records in the log's last batch.
    last_batch: usize,
    unsynced: VecDeque<Batch>,
    /// How many `unsynced` batches the running sync covers; 0 if no sync is running.
    syncing: usize,
    /// The snapshots that are being written, with their numbers.
    unsaved: VecDeque<(u64, Snapshot)>,
}

struct Batch {
    records: Vec<Record>,
    token: Token,
    /// The purge to carry out after this batch.
    purge: Option<u64>,
}

#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) image: Vec<u8>,
    pub(super) stands_alone: bool,
}

impl Disk {
    pub(super) fn persist(&mut self, records: Vec<Record>, token: Token) {
        self.unsynced.push_back(Batch { records, token, purge: None });
    }

    /// Starts a sync if one is needed and none is running. Returns whether it did.
    pub(super) fn begin_sync(&mut self) -> bool {
        if self.syncing > 0 {
            return false;
        }
        self.syncing = self.unsynced.len();
        self.syncing > 0
    }

    /// Returns the inputs that report the sync to the replica.
    pub(super) fn end_sync(&mut self) -> Vec<Input> {
        let count = std::mem::take(&mut self.syncing);
        let batches: Vec<Batch> = self.unsynced.drain(..count).collect();

        let mut inputs = Vec::new();
        for Batch { records, token, purge } in batches {
            self.last_batch = records.len();
            self.log.extend(records);
            if let Some(records) = purge {
                self.purge_now(records);
            }
            inputs.push(Input::Flushed(token));
        }
        inputs
    }

    /// Like the real log, purges only after the earlier batches are written.
    pub(super) fn purge(&mut self, records: u64) {
        match self.unsynced.back_mut() {
            Some(batch) => batch.purge = Some(records),
            None => self.purge_now(records),
        }
    }

    /// The real log keeps its last segment, and so at least its last batch.
    fn purge_now(&mut self, records: u64) {
        let most = self.log.len().saturating_sub(self.last_batch);
        let count = most.min(records.saturating_sub(self.purged) as usize);

        self.log.drain(..count);
        self.purged += count as u64;
        self.was_purged |= count > 0;
    }

    pub(super) fn begin_save(&mut self, number: u64, snapshot: Snapshot, blocks_log: bool) {
        if blocks_log {
            // This snapshot reaches the disk before any later record, and replaces the earlier
            // snapshots.
            self.unsaved.iter_mut().for_each(|(_, earlier)| earlier.clone_from(&snapshot));
            self.snapshot = Some(snapshot.clone());
        }
        self.unsaved.push_back((number, snapshot));
    }

    /// The oldest unsaved snapshot reaches the disk.
    pub(super) fn end_save(&mut self) -> Input {
        let (number, snapshot) = self.unsaved.pop_front().expect("one event per snapshot");
        let bytes = snapshot.image.len() as u64;

        self.snapshot = Some(snapshot);
        Input::Saved { number, bytes }
    }

    /// Keeps a random prefix of the records that were not synced.
    pub(super) fn lose_power(&mut self, random: &mut Xoshiro256PlusPlus) {
        let mut records: Vec<Record> =
            self.unsynced.drain(..).flat_map(|batch| batch.records).collect();
        records.truncate(random.random_range(0..=records.len()));

        self.last_batch += records.len();
        self.log.extend(records);
        self.unsaved.clear();
        self.syncing = 0;
        self.purged = 0;
    }
}
