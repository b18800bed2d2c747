//! Snapshots: what stands for the entries that are no longer in the log.
//!
//! A node saves its state machine now and then. When that is on disk, the entries up to the
//! snapshot *before* it are released, in memory and on disk: what lies between the two stays for
//! followers that are a little behind, and so that a diverged node can rebuild its state from the
//! older one. A follower that needs a released entry is sent the leader's newest snapshot instead,
//! in chunks, while writes go on; it saves it, begins its log anew behind it and goes on with
//! entries.
//!
//! A state may be large, and a node that does nothing else for a while is deposed. So the core never
//! takes a step for every key: a snapshot shares what it holds with the state ([`State`]), and to
//! encode it, to decode it and to free it are effects, which the runtime carries out beside
//! everything else.
//!
//! Which snapshot and which log fit together must be plain after any crash:
//!
//! - A node's own snapshot is taken of entries that are on its disk, so its log holds the last.
//! - One that was received is saved first and the log begins anew afterwards ([`Note::Base`]). In
//!   between the log may hold nothing of it; then the snapshot counts and the log does not.
//! - A cut behind the newest snapshot's back first saves the one that it still rests on.

use std::any::Any;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entry::{Claim, Encoded, EntryId, NodeId};
use super::leader::Transfer;
use super::{Bug, Core, Effect, Entries, Held, Lineage, Message, Note, Report, Role, WallTime};
use crate::codec;
use crate::state::{QUOTA_BYTES, State};

/// Bytes of a snapshot in one message: as with entries, heartbeats are not held up.
pub(super) const CHUNK_BYTES: usize = 1 << 20;

/// Largest snapshot that is accepted from another node. It is put together in memory.
pub(super) const IMAGE_BYTES_MAX: u64 = 1 << 30;

/// Limit on the structure of a snapshot (`codec::decode_within`). A key or resource counts at least
/// 64 bytes against the quota; the lengths of a small one take 2 bytes, a token up to 11 more.
const IMAGE_STRUCTURE_MAX: usize = QUOTA_BYTES / 4;

/// Fewest bytes of commands between two snapshots that are not due by their number.
const SNAPSHOT_BYTES: u64 = 8 << 20;

/// The version byte of an image.
const IMAGE_VERSION: u8 = 5;

/// The state machine after an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last entry that was applied.
    pub last: EntryId,
    /// When that was written.
    pub written: WallTime,
    /// Who appended what up to there.
    pub lineage: Lineage,
    /// The state, idempotency keys included.
    pub state: State,
}

/// What can be wrong with a snapshot's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    /// Another version's.
    #[error(
        "expected snapshot version {IMAGE_VERSION}, got {0}; \
         help: start the version of splitbrain that wrote it"
    )]
    Version(u8),
    /// The checksum does not match.
    #[error("expected an intact snapshot, got other bytes; help: restore it from a copy")]
    Damaged,
}

impl Default for Snapshot {
    /// Before the first entry.
    fn default() -> Self {
        Snapshot {
            last: EntryId::ORIGIN,
            written: WallTime::default(),
            lineage: Lineage::default(),
            state: State::default(),
        }
    }
}

impl Snapshot {
    /// Its bytes, for disk and wire: version, CRC32C of what follows, then postcard.
    ///
    /// # Panics
    /// Never: encoding plain data into memory cannot fail.
    pub fn encode(&self) -> Vec<u8> {
        let image = vec![IMAGE_VERSION, 0, 0, 0, 0];
        let mut image = postcard::to_extend(self, image).expect("plain data encodes into memory");
        let sum = crc32c::crc32c(&image[5..]);
        image[1..5].copy_from_slice(&sum.to_le_bytes());
        image
    }

    /// The inverse of [`Snapshot::encode`].
    ///
    /// # Errors
    /// When the version or the checksum is not the expected one.
    pub fn decode(image: &[u8]) -> Result<Self, ImageError> {
        let Some((&[version, ref sum @ ..], body)) = image.split_first_chunk::<5>() else {
            return Err(ImageError::Damaged);
        };
        if version != IMAGE_VERSION {
            return Err(ImageError::Version(version));
        }
        if crc32c::crc32c(body) != u32::from_le_bytes(*sum) {
            return Err(ImageError::Damaged);
        }
        let valid = |Snapshot { last, lineage, state, .. }: &Snapshot| {
            last.index == state.applied() && lineage.is_valid_upto(last.index) && state.is_valid()
        };
        codec::decode_within(body, IMAGE_STRUCTURE_MAX).filter(valid).ok_or(ImageError::Damaged)
    }
}

/// The snapshots of a node.
#[derive(Debug)]
pub(super) struct Snapshots {
    /// The entries in memory begin behind this one.
    pub(super) base: Arc<Snapshot>,
    /// The one on disk; the base, or a later one.
    pub(super) newest: Arc<Snapshot>,
    /// One that is on its way to disk.
    saving: Option<Saving>,
    /// The number of the last that was handed to the disk.
    number: u64,
    /// How many bytes the newest takes.
    bytes: u64,
    /// One that is being received.
    incoming: Option<Incoming>,
    /// Up to where the log on disk may be purged once the batch is written.
    purge: Option<u64>,
}

#[derive(Debug)]
struct Saving {
    number: u64,
    snapshot: Arc<Snapshot>,
    /// If it was received: what it may replace although that was committed here.
    received: Option<Option<EntryId>>,
}

#[derive(Debug)]
struct Incoming {
    claim: Claim,
    last: EntryId,
    size: u64,
    /// How many bytes have come.
    have: u64,
    /// The bytes, until all have come and are being decoded.
    chunks: Vec<Encoded>,
    /// What it may replace, once it is being decoded.
    decoding: Option<Option<EntryId>>,
}

impl Snapshots {
    pub(super) fn new(newest: Arc<Snapshot>) -> Self {
        Snapshots {
            base: Arc::clone(&newest),
            newest,
            saving: None,
            number: 0,
            bytes: 0,
            incoming: None,
            purge: None,
        }
    }
}

impl Core {
    /// Called at the end of every batch: saves the state machine when enough has happened since
    /// the last time: in proportion to its size, so that a large one is not saved all the time.
    pub(super) fn consider_snapshot(&mut self) {
        let applied = self.state.applied();
        let since = applied - self.snapshots.newest.last.index.min(applied);
        let busy = self.snapshots.saving.is_some() || self.is_decoding();
        // What is on disk decides what a restart finds, so nothing else may be in a snapshot.
        if busy || applied > self.durable || since == 0 {
            return;
        }
        let bytes = self.entries.bytes_upto(applied)
            - self.entries.bytes_upto(self.snapshots.newest.last.index);
        let many = since >= self.settings.snapshot_entries.max(self.state.len() as u64);
        let much = bytes >= SNAPSHOT_BYTES.max(2 * self.snapshots.bytes);
        if !many && !much && !self.is_log_nearly_full() {
            return;
        }
        let Some(mut snapshot) = self.snapshot() else { return };
        if self.has_bug(Bug::SnapshotWithoutKeys) {
            snapshot.state.forget_keys();
        }
        if self.has_bug(Bug::SnapshotWithoutLastEntry) {
            snapshot.state = self.state_without_last_entry();
        }
        self.save(Arc::new(snapshot), None);
    }

    /// The state as it is now. `None` when the log no longer holds the last entry that was applied.
    fn snapshot(&self) -> Option<Snapshot> {
        let applied = self.state.applied();
        let (last, written) = self.entries.get(applied).map(|entry| (entry.id, entry.written))?;
        let lineage = self.entries.lineage().upto(applied);
        Some(Snapshot { last, written, lineage, state: self.state.clone() })
    }

    /// Has memory freed beside everything else: for what may be as large as the state.
    pub(super) fn free(&mut self, memory: impl Any + Send + Sync) {
        self.effects.push(Effect::Free(Arc::new(memory)));
    }

    fn save(&mut self, snapshot: Arc<Snapshot>, received: Option<Option<EntryId>>) {
        self.snapshots.number += 1;
        let number = self.snapshots.number;
        self.effects.push(Effect::Save {
            number,
            snapshot: Arc::clone(&snapshot),
            received: received.is_some(),
            at_once: false,
        });
        self.snapshots.saving = Some(Saving { number, snapshot, received });
    }

    /// Puts the newest snapshot on disk in place of one that no longer fits the log.
    fn save_newest_again(&mut self) {
        // This overwrites a snapshot that is being saved, so that one must not be installed.
        if self.snapshots.saving.take().is_some_and(|saving| saving.received.is_some()) {
            self.snapshots.incoming = None;
        }
        self.snapshots.number += 1;
        self.effects.push(Effect::Save {
            number: self.snapshots.number,
            snapshot: Arc::clone(&self.snapshots.newest),
            received: false,
            at_once: true,
        });
    }

    /// A snapshot is on disk.
    pub(super) fn saved(&mut self, number: u64, bytes: u64) {
        let Some(Saving { snapshot, received, .. }) =
            self.snapshots.saving.take_if(|saving| saving.number == number)
        else {
            return;
        };
        self.snapshots.bytes = bytes;
        match received {
            Some(replaces) => self.install(snapshot, replaces),
            None => {
                self.report(Report::Saved(snapshot.last, bytes));
                let before = std::mem::replace(&mut self.snapshots.newest, snapshot);
                let before = std::mem::replace(&mut self.snapshots.base, before);
                self.free(before);
                let base = self.snapshots.base.last;
                if base.index > self.entries.base().index {
                    self.entries.release(base);
                    self.purge_upto(base.index);
                }
            }
        }
    }

    /// Lets the log on disk go up to an index. What it must not forget is written again first.
    fn purge_upto(&mut self, index: u64) {
        self.barrier.write(Note::Hard(self.durable_hard()));
        self.barrier.write(self.member_note());
        self.snapshots.purge = Some(index);
    }

    /// What the log may let go of, now that the batch that must survive it is on its way.
    pub(super) fn purge(&mut self) -> Option<u64> {
        self.snapshots.purge.take()
    }

    /// The log is about to be cut after an index: a snapshot of what is cut is none any more.
    pub(super) fn snapshots_cut_after(&mut self, index: u64) {
        let doomed =
            |saving: &mut Saving| saving.received.is_none() && saving.snapshot.last.index > index;
        let was_saving = self.snapshots.saving.take_if(doomed).is_some();
        let was_newest = self.snapshots.newest.last.index > index;
        if was_newest {
            self.snapshots.newest = Arc::clone(&self.snapshots.base);
        }
        if was_saving || was_newest {
            self.save_newest_again();
        }
    }

    // --- the leader's side ---

    /// Begins to send a follower the newest snapshot, since the log no longer has what it needs,
    /// or nothing in the log can follow `replaces`, before which the follower has nothing.
    pub(super) fn start_transfer(&mut self, to: NodeId, replaces: Option<EntryId>) {
        let newest = Arc::clone(&self.snapshots.newest);
        let fits = newest.last.index >= self.entries.base().index.max(1);
        let snapshot = if fits { Some(newest) } else { self.snapshot().map(Arc::new) };
        let (Some(snapshot), Role::Leader(leader)) = (snapshot, &mut self.role) else { return };
        let last = snapshot.last;
        let mut others = leader.followers.values().filter_map(|other| other.transfer.as_ref());
        let same = others.find(|other| other.last == last).map(|other| other.image.clone());
        let is_asked_for = same.is_some();
        let image = same.unwrap_or_else(|| Encoded(Arc::from([])));
        let Some(progress) = leader.followers.get_mut(&to) else { return };
        progress.probing = true;
        progress.transfer = Some(Transfer { last, replaces, image, acked: 0, sent_in: 0 });
        self.counters.snapshots_sent += 1;
        if is_asked_for {
            self.begin_chunks(to);
        } else {
            self.effects.push(Effect::Encode(snapshot));
        }
    }

    /// A snapshot is encoded: it can be sent to all that wait for it.
    pub(super) fn encoded(&mut self, last: EntryId, image: &Encoded) {
        let Role::Leader(leader) = &mut self.role else { return };
        let mut waiting = Vec::new();
        for (node, progress) in &mut leader.followers {
            if let Some(transfer) = &mut progress.transfer
                && transfer.last == last
                && transfer.image.0.is_empty()
            {
                transfer.image = image.clone();
                waiting.push(*node);
            }
        }
        for node in waiting {
            self.begin_chunks(node);
        }
    }

    fn begin_chunks(&mut self, to: NodeId) {
        let Role::Leader(leader) = &self.role else { return };
        let transfer = leader.followers.get(&to).and_then(|progress| progress.transfer.as_ref());
        let Some(Transfer { last, image, .. }) = transfer else { return };
        let (last, bytes) = (*last, image.0.len() as u64);
        if bytes == 0 {
            return;
        }
        self.report(Report::Sends { last, to, bytes });
        self.send_chunk(to, true);
    }

    /// Sends a follower the next chunk of its snapshot, or only asks how far it is.
    pub(super) fn send_chunk(&mut self, to: NodeId, with_bytes: bool) {
        let Role::Leader(leader) = &mut self.role else { return };
        let (claim, round) = (leader.claim, leader.round);
        let Some(progress) = leader.followers.get_mut(&to) else { return };
        let Some(transfer) = &mut progress.transfer else { return };
        let offset = transfer.acked;
        let rest = &transfer.image.0[offset as usize..];
        let chunk = if with_bytes { &rest[..rest.len().min(CHUNK_BYTES)] } else { &[] };
        if with_bytes {
            transfer.sent_in = round;
        }
        let message = Message::Snapshot {
            claim,
            round,
            last: transfer.last,
            replaces: transfer.replaces,
            size: transfer.image.0.len() as u64,
            offset,
            chunk: Encoded(Arc::from(chunk)),
        };
        self.send(to, message);
    }

    /// A follower holds the beginning of a snapshot.
    pub(super) fn on_snapshot_got(
        &mut self,
        from: NodeId,
        claim: Claim,
        round: u64,
        last: EntryId,
        upto: u64,
    ) {
        self.on_answer(from, claim, round);
        let Some(leader) = self.leads_as(claim) else { return };
        let Some(progress) = leader.followers.get_mut(&from) else { return };
        let Some(transfer) = progress.transfer.as_mut().filter(|t| t.last == last) else { return };
        let size = transfer.image.0.len() as u64;
        // An answer to a later round than the one in which bytes were sent: they were lost, or the
        // follower has forgotten them.
        let lost = upto <= transfer.acked && round > transfer.sent_in;
        let news = upto > transfer.acked;
        if (news || lost) && upto <= size {
            transfer.acked = upto;
            if upto < size {
                self.send_chunk(from, true);
            }
        }
    }

    // --- the follower's side ---

    /// A part of the leader's snapshot.
    #[expect(clippy::too_many_arguments, reason = "they are the fields of one message")]
    pub(super) fn on_snapshot(
        &mut self,
        claim: Claim,
        round: u64,
        last: EntryId,
        replaces: Option<EntryId>,
        size: u64,
        offset: u64,
        chunk: Encoded,
    ) {
        if !self.admit(claim) {
            return;
        }
        self.leader_heard(claim);
        if self.entries.contains(last) {
            self.snapshots.incoming = None;
            let life = self.life;
            self.answer_round(claim, round, Message::Alive { claim, round, life });
            let matched = Message::Matched { claim, round, life, upto: last };
            return self.once_durable(Held::Send(claim.leader, matched));
        }
        if !self.wants(last, replaces) {
            // What is committed here is later than that. The leader's log goes on from there, or it
            // has never had that entry, and says so.
            self.snapshots.incoming = None;
            let Some(hint) = self.entries.id_at(self.committed) else { return };
            let message = Message::Mismatch { claim, round, prev: last.index, hint };
            return self.answer_round(claim, round, message);
        }
        if self.rejects_cut_after(last_shared(last, replaces), claim) {
            return;
        }
        let upto = self.receive_chunk(claim, last, size, offset, chunk);
        self.answer_round(claim, round, Message::SnapshotGot { claim, round, last, upto });
        if upto == size && self.snapshots.saving.is_none() {
            self.decode_received(replaces);
        }
    }

    /// Whether a snapshot that is not in this log is to take the place of the log. What was
    /// committed here is given up only for a leader that says that it never had it.
    fn wants(&self, last: EntryId, replaces: Option<EntryId>) -> bool {
        let leads = matches!(self.role, Role::Leader(_));
        let diverged = replaces.is_some_and(|entry| self.entries.contains(entry));
        !leads && (last.index > self.committed || diverged)
    }

    /// Keeps a chunk if it is the next one. Returns how many bytes are there.
    fn receive_chunk(
        &mut self,
        claim: Claim,
        last: EntryId,
        size: u64,
        offset: u64,
        chunk: Encoded,
    ) -> u64 {
        let fresh = || Incoming { claim, last, size, have: 0, chunks: Vec::new(), decoding: None };
        let incoming = self.snapshots.incoming.get_or_insert_with(fresh);
        // Two leaders, or one at two times, may encode the same state differently.
        if (incoming.claim, incoming.last, incoming.size) != (claim, last, size) {
            *incoming = fresh();
        }
        let upto = incoming.have + chunk.0.len() as u64;
        if offset == incoming.have && upto > offset && upto <= size {
            incoming.chunks.push(chunk);
            incoming.have = upto;
        }
        incoming.have
    }

    /// All bytes of a snapshot have come. It is kept in mind until it is on disk, so that the leader
    /// does not send it again.
    fn decode_received(&mut self, replaces: Option<EntryId>) {
        let Some(incoming) = &mut self.snapshots.incoming else { return };
        if incoming.chunks.is_empty() {
            // The leader still encodes it, or this node decodes it.
            return;
        }
        incoming.decoding = Some(replaces);
        let (last, chunks) = (incoming.last, std::mem::take(&mut incoming.chunks));
        self.effects.push(Effect::Decode { last, chunks });
    }

    fn is_decoding(&self) -> bool {
        self.snapshots.incoming.as_ref().is_some_and(|incoming| incoming.decoding.is_some())
    }

    /// A snapshot that was received is decoded, or is damaged.
    pub(super) fn decoded(&mut self, last: EntryId, snapshot: Option<Arc<Snapshot>>) {
        let incoming = self.snapshots.incoming.as_mut().filter(|incoming| incoming.last == last);
        let replaces = incoming.and_then(|incoming| incoming.decoding.take());
        match (replaces, snapshot) {
            (Some(replaces), Some(snapshot)) => self.save(snapshot, Some(replaces)),
            (Some(_), None) => {
                // It begins again with the next message.
                self.snapshots.incoming = None;
                self.report(Report::Damaged(last));
            }
            // Another one is being received by now.
            (None, snapshot) => self.free(snapshot),
        }
    }

    /// A received snapshot is on disk: it takes the place of the log.
    fn install(&mut self, snapshot: Arc<Snapshot>, replaces: Option<EntryId>) {
        let last = snapshot.last;
        self.snapshots.incoming = None;
        if self.entries.contains(last) {
            // Its entries came by themselves meanwhile.
            if last.index <= self.committed {
                self.snapshots.newest = snapshot;
            } else {
                self.save_newest_again();
            }
            return;
        }
        let shared = last_shared(last, replaces);
        if !self.wants(last, replaces) || self.rejects_cut_after(shared, self.hard.claim()) {
            return self.save_newest_again();
        }
        self.archive_after(shared);
        self.barrier.write(Note::Base(last));
        let mut entries = Entries::behind(last);
        entries.descend_from(&snapshot.lineage);
        let entries = std::mem::replace(&mut self.entries, entries);
        let state = std::mem::replace(&mut self.state, snapshot.state.clone());
        self.committed = last.index;
        self.relay.cut_after(0);
        self.durable = 0;
        let base = std::mem::replace(&mut self.snapshots.base, Arc::clone(&snapshot));
        let newest = std::mem::replace(&mut self.snapshots.newest, snapshot);
        self.free((entries, state, base, newest));
        self.configure_by_log();
        self.counters.snapshots_installed += 1;
        self.report(Report::Installed(last));
        self.purge_upto(last.index);
        self.once_durable(Held::Durable(last));
        if let Role::Follower { upstream: Some(claim), round } = self.role {
            let life = self.life;
            let matched = Message::Matched { claim, round, life, upto: last };
            self.once_durable(Held::Send(claim.leader, matched));
        }
    }

    /// Archives what is proven to be no part of the leader's log, and is about to be dropped.
    fn archive_after(&mut self, index: u64) {
        let cut = self.entries.cut_after(index);
        let Some(first) = cut.first().map(|entry| entry.id.index) else { return };
        let upstream = self.hard.claim();
        let (committed, entries) = (self.committed, cut.len() as u64);
        self.counters.truncated += entries;
        let lost = committed.saturating_sub(first - 1).min(entries);
        self.report(Report::Truncated { after: first - 1, entries, committed: lost });
        self.effects.push(Effect::Archive { entries: cut, committed, upstream });
    }
}

/// The last index that a log can share with a leader whose snapshot it lacks.
fn last_shared(last: EntryId, replaces: Option<EntryId>) -> u64 {
    replaces.map_or(last.index, |entry| entry.index.min(last.index)).saturating_sub(1)
}
