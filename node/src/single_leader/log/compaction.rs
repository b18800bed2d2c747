//! Takes snapshots and compacts the log. Implements the `snapshot-entries` switch.
//!
//! Once a snapshot is on disk, we compact the log up to the *previous* snapshot. For example, after
//! snapshots at entries 1,000 and 2,000, the log starts at entry 1,001. The entries between the two
//! snapshots serve followers that are slightly behind, and let a diverged node rebuild its state.
//!
//! After any crash, the snapshot and the log on disk must fit together:
//!
//! - We only snapshot entries that are already on our disk.
//! - We save a received snapshot before writing [`WalRecord::Reset`]. If we crash in between,
//!   recovery uses the snapshot and discards the log.
//! - Before truncating entries that the newest snapshot contains, we save the previous snapshot
//!   again.

use std::sync::Arc;

use super::{DelayedApply, Log, SharedBytes, Snapshot, WalRecord};
use crate::settings::Bug;
use crate::single_leader::action::{Action, Event};
use crate::single_leader::context::Context;
use crate::types::{EntryId, LeaderId};

/// We take a snapshot after this many command bytes, or after twice the last snapshot's size if
/// that is more.
const SNAPSHOT_AFTER_BYTES: u64 = 8 << 20;

#[derive(Debug)]
pub(crate) struct Snapshots {
    /// The in-memory log starts right after this snapshot.
    pub(crate) base: Arc<Snapshot>,
    /// The snapshot on disk: the base or a later one.
    pub(crate) newest: Arc<Snapshot>,
    /// The last saved image's size; 0 after a restart.
    bytes: u64,
    /// The last [`Action::Save`]'s number.
    number: u64,
    saving: Option<Saving>,
    /// Whether the next snapshot is due regardless of the interval.
    is_requested: bool,
    pub(crate) incoming: Option<IncomingSnapshot>,
    /// The index up to which the log on disk may be purged after this batch.
    pub(crate) purge: Option<u64>,
}

/// Why a snapshot is written to disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SaveReason {
    /// This node took the snapshot itself.
    Own,
    /// The snapshot came from a leader, so it is valid even if our log ends before it.
    Received,
    /// The snapshot overwrites another that doesn't fit the log. Later records must wait for it.
    Restore,
}

/// The snapshot that is on its way to the disk.
#[derive(Debug)]
enum Saving {
    Own(Arc<Snapshot>),
    Received(Received),
}

#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) snapshot: Arc<Snapshot>,
    /// A committed entry that the snapshot may replace.
    pub(crate) replaces: Option<EntryId>,
}

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    pub(crate) id: ImageId,
    /// The number of bytes that have arrived.
    pub(crate) bytes: u64,
    /// The chunks received so far. The decoding job takes them when it starts.
    pub(crate) chunks: Vec<SharedBytes>,
    /// While the decoding job runs, the value for [`Received::replaces`].
    pub(crate) decoding: Option<Option<EntryId>>,
}

/// Identifies a snapshot image. The last entry alone isn't enough: two leaders, or the same leader
/// at different times, may encode the same state differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ImageId {
    /// The sender.
    pub(crate) leader_id: LeaderId,
    /// The last entry in the snapshot.
    pub(crate) last: EntryId,
    /// The image's length in bytes.
    pub(crate) size: u64,
}

impl IncomingSnapshot {
    pub(crate) fn new(id: ImageId) -> Self {
        IncomingSnapshot { id, bytes: 0, chunks: Vec::new(), decoding: None }
    }

    /// Appends a chunk, unless it is empty or doesn't start where the previous one ended.
    pub(crate) fn add_chunk(&mut self, offset: u64, chunk: SharedBytes) {
        if offset == self.bytes && !chunk.0.is_empty() {
            self.bytes += chunk.0.len() as u64;
            self.chunks.push(chunk);
        }
    }

    /// Whether all chunks have arrived, and no job has taken them yet.
    pub(crate) fn is_ready_to_decode(&self) -> bool {
        self.bytes == self.id.size && !self.chunks.is_empty()
    }
}

impl Snapshots {
    pub(crate) fn new(newest: Arc<Snapshot>) -> Self {
        let base = Arc::clone(&newest);
        Snapshots {
            base,
            newest,
            bytes: 0,
            number: 0,
            saving: None,
            is_requested: false,
            incoming: None,
            purge: None,
        }
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    fn is_decoding(&self) -> bool {
        self.incoming.as_ref().is_some_and(|incoming| incoming.decoding.is_some())
    }
}

impl Context {
    /// Takes a snapshot and starts to save it, if one is due or has been requested.
    pub(crate) fn maybe_snapshot(&mut self) {
        if !self.can_take_snapshot() {
            return;
        }
        if !self.is_snapshot_due() {
            if !self.snapshots.is_requested {
                return;
            }
            self.snapshots.is_requested = false;
        }

        let Some(mut snapshot) = self.take_snapshot() else { return };
        if self.has_bug(Bug::SnapshotWithoutKeys) {
            snapshot.state.forget_keys();
        }
        if self.has_bug(Bug::SnapshotWithoutLastEntry) {
            snapshot.state = self.state_without_last_entry();
        }
        self.save_own(Arc::new(snapshot));
    }

    /// Whether a snapshot would hold new entries, and could be saved now.
    fn can_take_snapshot(&self) -> bool {
        let applied = self.state.applied();
        let has_new_entries = applied > self.snapshots.newest.last.index;
        let is_busy = self.snapshots.is_saving() || self.snapshots.is_decoding();
        // A snapshot must not be ahead of the on-disk log, because recovery requires the log to
        // reach it.
        let is_durable = applied <= self.durable;
        has_new_entries && is_durable && !is_busy
    }

    /// Whether enough was applied since the newest snapshot to take the next one. Requires
    /// [`Self::can_take_snapshot`].
    fn is_snapshot_due(&self) -> bool {
        let applied = self.state.applied();
        let saved = self.snapshots.newest.last.index;

        // The interval grows with the state, so that we don't keep rewriting a large state.
        let entries_max = self.settings.snapshot_entries.max(self.state.len() as u64);
        let bytes_max = SNAPSHOT_AFTER_BYTES.max(2 * self.snapshots.bytes);
        let bytes = self.log.bytes_upto(applied) - self.log.bytes_upto(saved);
        applied - saved >= entries_max || bytes >= bytes_max || self.is_log_nearly_full()
    }

    /// Compacts the log up to the newest snapshot, as a restart does, and takes the next one soon.
    pub(crate) fn compact_early(&mut self) {
        if self.snapshots.is_saving() || self.snapshots.incoming.is_some() {
            return;
        }

        let newest = Arc::clone(&self.snapshots.newest);
        let last = newest.last;
        let obsolete = std::mem::replace(&mut self.snapshots.base, newest);
        self.free(obsolete);

        if last.index > self.log.base().index {
            self.log.compact(last);
        }
        self.purge_upto(last.index);
        self.snapshots.is_requested = true;
    }

    /// Snapshots the applied state. Returns `None` if the last applied entry is already compacted.
    fn take_snapshot(&self) -> Option<Snapshot> {
        let entry = self.log.get(self.state.applied())?;
        let epochs = self.log.epochs().upto(entry.id.index);
        Some(Snapshot { last: entry.id, written: entry.written, epochs, state: self.state.clone() })
    }

    /// Returns a snapshot for a follower, recent enough that our in-memory log can continue from
    /// it.
    pub(crate) fn snapshot_to_send(&self) -> Option<Arc<Snapshot>> {
        let newest = &self.snapshots.newest;
        let fits = newest.last.index >= self.log.base().index.max(1);
        if fits { Some(Arc::clone(newest)) } else { self.take_snapshot().map(Arc::new) }
    }

    fn save(&mut self, snapshot: Arc<Snapshot>, reason: SaveReason) {
        let received = reason == SaveReason::Received;
        let blocks_log = reason == SaveReason::Restore;

        self.snapshots.number += 1;
        let number = self.snapshots.number;
        self.actions.push(Action::Save { number, snapshot, received, blocks_log });
    }

    fn save_own(&mut self, snapshot: Arc<Snapshot>) {
        self.save(Arc::clone(&snapshot), SaveReason::Own);
        self.snapshots.saving = Some(Saving::Own(snapshot));
    }

    pub(crate) fn save_received(&mut self, received: Received) {
        self.save(Arc::clone(&received.snapshot), SaveReason::Received);
        self.snapshots.saving = Some(Saving::Received(received));
    }

    /// Saves our newest snapshot again, to overwrite one that doesn't fit the log and is on disk or
    /// being written.
    pub(crate) fn restore_newest_snapshot(&mut self) {
        if let Some(Saving::Received(_)) = self.snapshots.saving.take() {
            self.snapshots.incoming = None;
        }
        self.save(Arc::clone(&self.snapshots.newest), SaveReason::Restore);
    }

    /// Handles a completed save. For our own snapshot, compacts the log. For a received snapshot,
    /// returns it for the caller to install.
    pub(crate) fn on_saved(&mut self, number: u64, bytes: u64) -> Option<Received> {
        if number != self.snapshots.number {
            // A later save overwrites this one.
            return None;
        }
        let saved = self.snapshots.saving.take()?;
        self.snapshots.bytes = bytes;

        match saved {
            Saving::Own(snapshot) => {
                self.report(Event::SnapshotSaved { last: snapshot.last, bytes });
                self.rotate_snapshots(snapshot);
                None
            }
            Saving::Received(received) => Some(received),
        }
    }

    /// Makes `newest` the newest snapshot and its predecessor the base, and compacts the log up to
    /// that base.
    fn rotate_snapshots(&mut self, newest: Arc<Snapshot>) {
        let previous = std::mem::replace(&mut self.snapshots.newest, newest);
        let base = previous.last;
        let obsolete = std::mem::replace(&mut self.snapshots.base, previous);
        self.free(obsolete);

        if base.index > self.log.base().index {
            self.log.compact(base);
            self.purge_upto(base.index);
        }
    }

    /// Schedules a purge. The purged records may hold the hard state and the disk's identity, so we
    /// write both again.
    fn purge_upto(&mut self, index: u64) {
        self.barrier.write(WalRecord::Hard(self.durable_hard()));
        self.barrier.write(self.disk.record());
        self.snapshots.purge = Some(index);
    }

    /// Discards any snapshot that contains entries after `index`, before we truncate those entries.
    pub(super) fn drop_snapshots_after(&mut self, index: u64) {
        let snapshots = &mut self.snapshots;
        let hits_saving =
            matches!(&snapshots.saving, Some(Saving::Own(own)) if own.last.index > index);
        let hits_newest = snapshots.newest.last.index > index;
        if hits_newest {
            snapshots.newest = Arc::clone(&snapshots.base);
        }
        if hits_saving || hits_newest {
            self.restore_newest_snapshot();
        }
    }

    /// Replaces the log and state with a leader's snapshot, which must already be saved. The old
    /// log can match the leader's only up to index `shared`, so we archive its later entries in
    /// lost+found.
    pub(crate) fn reset_to(&mut self, snapshot: Arc<Snapshot>, shared: u64) {
        let last = snapshot.last;
        self.archive_after(shared, self.hard.leader_id());
        self.barrier.write(WalRecord::Reset(last));

        let mut log = Log::starting_after(last);
        log.restore_epochs(&snapshot.epochs);
        let obsolete = (
            std::mem::replace(&mut self.log, log),
            std::mem::replace(&mut self.state, snapshot.state.clone()),
            std::mem::replace(&mut self.snapshots.base, Arc::clone(&snapshot)),
            std::mem::replace(&mut self.snapshots.newest, snapshot),
        );
        // Dropping a large state is slow, so another thread does it.
        self.free(obsolete);

        self.committed = last.index;
        // Nothing counts as durable until the `Reset` record is on disk.
        self.durable = 0;
        self.delayed = DelayedApply::default();
        self.reload_configuration();

        self.counters.snapshots_installed += 1;
        self.report(Event::SnapshotInstalled(last));

        // The old entries are still on disk, but the saved snapshot makes them unnecessary.
        self.purge_upto(last.index);
        self.mark_durable_after_sync(last);
    }
}
