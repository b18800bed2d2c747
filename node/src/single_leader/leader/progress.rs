//! The leader's view of one follower. It changes only through the transitions in this file.
//!
//! As in etcd's `tracker.Progress`, a follower is in one of three modes. In *probe* mode, the
//! leader sends no entries, and looks for the last entry that both logs share. In *replicate* mode,
//! it sends entries without waiting for responses. In *transfer* mode, it sends a snapshot.
//!
//! For example, a follower rejects entry 21, and hints that its log ends at 15. We probe at 15, the
//! follower confirms a match, and we replicate from 16 on. Had we already compacted entry 16, we
//! would transfer a snapshot instead.

use std::time::Duration;

use crate::settings::Level;
use crate::single_leader::disk_identity::Incarnation;
use crate::single_leader::log::{Log, SharedBytes};
use crate::single_leader::message::RoundId;
use crate::types::{EntryId, NodeId, Now};

#[derive(Clone, Debug)]
pub(crate) struct Progress {
    mode: Mode,
    /// The next index to send.
    next: u64,
    /// The last index known to be on the follower's disk. `received` and `applied` are the last
    /// ones in its memory and in its state.
    matched: u64,
    received: u64,
    applied: u64,

    heard: Now,
    /// The highest round in any response.
    round: u64,
    /// The last round that the follower responded to without a mismatch.
    answered: RoundId,
    /// The value of `answered` when the currently unconfirmed round started.
    answered_before_round: RoundId,
    /// The value of `answered` when the last majority-confirmed round started.
    confirmed_round: RoundId,

    in_sync: bool,
    target: LagTarget,
    /// The follower has everything that the leader had at this time: the `set_at` of the last
    /// target that it reached.
    caught_up: Now,

    /// Whether the configuration gives the node a vote.
    voter: bool,
    /// The disk that the follower's last response came from.
    disk: Option<Disk>,
    /// Whether this leader has seen the follower's disk change. If so, the follower's claim to be a
    /// voter may be a delayed message from the old disk.
    disk_replaced: bool,
    /// Index of the marker entry. Set until we admit a follower that lost its disk.
    marker: Option<u64>,

    /// The follower that relays entries to this one; `None` if the leader sends them.
    parent: Option<NodeId>,
    /// `matched` when the chain was last arranged.
    matched_before: u64,
    /// Since when the follower has been missing entries without receiving any.
    stalled_since: Option<Now>,
    /// The follower stays out of the chain until this time.
    bypassed_until: Now,
}

/// The index that the follower must reach next to stay in sync: the leader's last index at time
/// `set_at`.
#[derive(Clone, Debug)]
struct LagTarget {
    index: u64,
    set_at: Now,
}

#[derive(Clone, Debug)]
enum Mode {
    Probe,
    Replicate,
    Transfer(Transfer),
}

/// A snapshot on its way to the follower.
#[derive(Clone, Debug)]
pub(crate) struct Transfer {
    pub(crate) last: EntryId,
    pub(crate) replaces: Option<EntryId>,
    /// The encoded snapshot; empty while it is still being encoded.
    pub(crate) image: SharedBytes,
    /// The number of bytes that the follower has.
    pub(crate) acked: u64,
    /// The round in which bytes were last sent.
    sent_in: u64,
}

/// How a follower's response identifies its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Disk {
    /// `None` for a disk that took part in the bootstrap.
    pub(crate) incarnation: Option<Incarnation>,
    pub(crate) votes: bool,
}

/// The result of [`Progress::on_disk_seen`].
pub(crate) enum DiskChange {
    None,
    /// The leader must append the marker.
    New,
    /// The disk was admitted, but the follower doesn't know that yet.
    UnawareOfAdmission,
}

/// The result of [`Progress::on_matched`].
pub(crate) enum MatchOutcome {
    Ignored,
    StillInTransfer,
    Advanced,
    /// The follower is back in replicate mode, after a probe or after the given transfer.
    Resumed(Option<Transfer>),
}

/// The result of [`Progress::on_mismatch`].
pub(crate) struct Rewind {
    pub(crate) lost: Option<LostEntries>,
    /// An entry that the follower has committed, but that this leader never had.
    pub(crate) diverged: Option<EntryId>,
    pub(crate) needs_snapshot: bool,
}

/// Reports that a follower lost entries that it had confirmed.
pub(crate) struct LostEntries {
    /// The last index that the follower had confirmed.
    pub(crate) confirmed: u64,
    /// The last index that the follower may still have.
    pub(crate) left: u64,
}

impl Progress {
    /// A follower that definitely lacks the entries from `next` on.
    pub(crate) fn probing(next: u64, now: Now, voter: bool) -> Self {
        Progress {
            mode: Mode::Probe,
            next,
            matched: 0,
            received: 0,
            applied: 0,
            heard: now,
            round: 0,
            answered: RoundId::default(),
            answered_before_round: RoundId::default(),
            confirmed_round: RoundId::default(),
            in_sync: false,
            target: LagTarget { index: next - 1, set_at: now },
            caught_up: now,
            voter,
            disk: None,
            disk_replaced: false,
            marker: None,
            parent: None,
            matched_before: 0,
            stalled_since: None,
            bypassed_until: Now::ZERO,
        }
    }

    /// A new leader assumes that its followers have its whole log.
    pub(crate) fn up_to_date(next: u64, now: Now, voter: bool) -> Self {
        Progress { mode: Mode::Replicate, in_sync: voter, ..Progress::probing(next, now, voter) }
    }

    // Replication

    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    pub(crate) fn matched(&self) -> u64 {
        self.matched
    }

    pub(crate) fn is_replicating(&self) -> bool {
        matches!(self.mode, Mode::Replicate)
    }

    /// The last index that the follower has confirmed at `level`; 0 if its confirmations don't
    /// count.
    pub(crate) fn confirmed(&self, level: Level) -> u64 {
        match level {
            _ if !self.counts() => 0,
            Level::Received => self.received.max(self.matched),
            Level::Durable => self.matched,
            Level::Applied => self.applied.min(self.matched),
        }
    }

    pub(crate) fn on_sent(&mut self, entries: u64) {
        self.next += entries;
    }

    /// Handles a follower's confirmation that it has our log on disk up to entry `upto`.
    pub(crate) fn on_matched(&mut self, log: &Log, upto: EntryId) -> MatchOutcome {
        let snapshot = self.transfer().map(|transfer| transfer.last);
        // Compare the whole ID: an index alone wouldn't show that the response is about our entry.
        if !log.contains(upto) && snapshot != Some(upto) {
            return MatchOutcome::Ignored;
        }
        self.matched = self.matched.max(upto.index);

        // The follower needs the snapshot until its log reaches either the snapshot's end or our
        // log's start.
        if snapshot.is_some_and(|last| upto.index < log.base().index.min(last.index)) {
            return MatchOutcome::StillInTransfer;
        }

        let transfer = match std::mem::replace(&mut self.mode, Mode::Replicate) {
            Mode::Replicate => {
                self.next = self.next.max(self.matched + 1);
                return MatchOutcome::Advanced;
            }
            Mode::Probe => None,
            Mode::Transfer(transfer) => Some(transfer),
        };
        self.next = self.matched + 1;
        MatchOutcome::Resumed(transfer)
    }

    pub(crate) fn on_received(&mut self, index: u64) {
        self.received = self.received.max(index);
    }

    pub(crate) fn on_applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
    }

    /// Handles a follower that refused entries because it lacks the preceding one, at index `prev`.
    /// Chooses where to retry from, and returns whether a snapshot is needed instead. Returns
    /// `None` if the response is outdated.
    ///
    /// `round` is the heartbeat that the follower is responding to. `hint` is the follower's last
    /// entry that we may also have. A hint at or after `prev` means that the follower has compacted
    /// all earlier entries.
    pub(crate) fn on_mismatch(
        &mut self,
        log: &Log,
        round: u64,
        prev: u64,
        hint: EntryId,
    ) -> Option<Rewind> {
        let follower_has_compacted = hint.index >= prev;
        if !self.expects_mismatch(prev, follower_has_compacted) {
            return None;
        }

        // A mismatch at an entry that has already matched is a delayed message, unless it is from a later
        // round than the last match.
        let is_later_round = round > self.answered.round;
        let was_matched = self.matched > 0 && prev <= self.matched;
        if was_matched && !is_later_round {
            return None;
        }

        // The last entry that both logs may share.
        let guess = if follower_has_compacted {
            hint
        } else {
            log.last_not_after(hint.index, hint.leader_id)
        };
        // The follower may have lost entries that it had confirmed, because its log wasn't synced
        // or its tail was damaged. In that case, we no longer know that anything matches.
        let mut lost = None;
        if is_later_round && guess.index < self.matched {
            lost = Some(LostEntries { confirmed: self.matched, left: guess.index });
            self.matched = 0;
            self.applied = 0;
        }
        self.received = self.matched;
        self.mode = Mode::Probe;

        // A compacted entry can't be replaced individually. If the follower has one that differs
        // from ours, it needs a snapshot.
        let leader_compacted_upto = log.base().index;
        let differs_from_leader = guess.index >= leader_compacted_upto && !log.contains(guess);
        if follower_has_compacted && differs_from_leader {
            return Some(Rewind { lost, diverged: Some(guess), needs_snapshot: true });
        }

        self.next = guess.index.max(self.matched) + 1;
        // The follower also needs a snapshot if it lacks an entry that we have compacted.
        let needs_snapshot = !follower_has_compacted && prev <= leader_compacted_upto;
        Some(Rewind { lost, diverged: None, needs_snapshot })
    }

    /// Whether a mismatch at `prev` could be a response to what we send in the current mode.
    fn expects_mismatch(&self, prev: u64, follower_has_compacted: bool) -> bool {
        match &self.mode {
            Mode::Transfer(transfer) => follower_has_compacted && prev == transfer.last.index,
            Mode::Probe => prev == self.next - 1,
            Mode::Replicate => true,
        }
    }

    // Snapshots

    pub(crate) fn transfer(&self) -> Option<&Transfer> {
        if let Mode::Transfer(transfer) = &self.mode { Some(transfer) } else { None }
    }

    fn transfer_of(&mut self, last: EntryId) -> Option<&mut Transfer> {
        match &mut self.mode {
            Mode::Transfer(transfer) if transfer.last == last => Some(transfer),
            _ => None,
        }
    }

    pub(crate) fn start_transfer(
        &mut self,
        last: EntryId,
        replaces: Option<EntryId>,
        image: SharedBytes,
    ) {
        self.mode = Mode::Transfer(Transfer { last, replaces, image, acked: 0, sent_in: 0 });
    }

    /// Returns whether the transfer was waiting for this image.
    pub(crate) fn on_encoded(&mut self, last: EntryId, image: &SharedBytes) -> bool {
        let Some(transfer) = self.transfer_of(last) else { return false };
        let is_waiting = transfer.image.0.is_empty();
        if is_waiting {
            transfer.image = image.clone();
        }
        is_waiting
    }

    pub(crate) fn on_chunk_sent(&mut self, round: u64) {
        if let Mode::Transfer(transfer) = &mut self.mode {
            transfer.sent_in = round;
        }
    }

    /// Records that the follower has `upto` bytes. Returns whether to send the chunk that starts
    /// there.
    pub(crate) fn on_snapshot_ack(&mut self, round: u64, last: EntryId, upto: u64) -> bool {
        let Some(transfer) = self.transfer_of(last) else { return false };
        let size = transfer.image.0.len() as u64;
        // If a round after the last chunk's round shows no progress, that chunk was lost.
        let is_current = (upto > transfer.acked || round > transfer.sent_in) && upto <= size;
        if is_current {
            transfer.acked = upto;
        }
        is_current && upto < size
    }

    // Heartbeat rounds

    pub(crate) fn heard(&self) -> Now {
        self.heard
    }

    pub(crate) fn round(&self) -> u64 {
        self.round
    }

    pub(crate) fn confirmed_round(&self) -> RoundId {
        self.confirmed_round
    }

    /// Records any response to a heartbeat round. A mismatch response has no `boot_id`.
    pub(crate) fn on_round_answered(&mut self, now: Now, round: u64, boot_id: Option<u64>) {
        self.heard = now;
        self.round = self.round.max(round);
        if let Some(boot_id) = boot_id
            && (boot_id != self.answered.boot_id || round > self.answered.round)
        {
            self.answered = RoundId { boot_id, round };
        }
    }

    pub(crate) fn on_round_started(&mut self) {
        self.answered_before_round = self.answered;
    }

    pub(crate) fn on_round_confirmed(&mut self) {
        self.confirmed_round = self.answered_before_round;
    }

    /// Pretends that the follower responded and caught up at these times, because the leader was
    /// paused.
    pub(crate) fn excuse_silence(&mut self, heard: Now, caught_up: Now) {
        self.heard = self.heard.max(heard);
        self.caught_up = self.caught_up.max(caught_up);
    }

    // The in-sync set

    pub(crate) fn is_in_sync(&self) -> bool {
        self.in_sync
    }

    /// Sets a new lag target if the follower has reached the current one. `last` is the leader's
    /// last index.
    pub(crate) fn track_lag(&mut self, level: Level, last: u64, now: Now) {
        if self.confirmed(level) >= self.target.index {
            self.caught_up = self.target.set_at;
            self.target = LagTarget { index: last, set_at: now };
        }
    }

    pub(crate) fn lag(&self, now: Now) -> Duration {
        now.saturating_sub(self.caught_up)
    }

    pub(crate) fn join_in_sync_set(&mut self) {
        self.in_sync = true;
    }

    pub(crate) fn leave_in_sync_set(&mut self) {
        self.in_sync = false;
    }

    // Membership

    pub(crate) fn is_voter(&self) -> bool {
        self.voter
    }

    /// Returns whether the follower's confirmations count: it is a voter, and its disk does not
    /// await admission.
    pub(crate) fn counts(&self) -> bool {
        self.voter && self.marker.is_none()
    }

    /// `None` until the follower has responded to this leader.
    pub(crate) fn disk(&self) -> Option<Disk> {
        self.disk
    }

    pub(crate) fn marker(&self) -> Option<u64> {
        self.marker
    }

    pub(crate) fn on_configured(&mut self, voter: bool) {
        self.voter = voter;
    }

    /// Records that a response came from `disk`. A new disk starts from scratch, with a marker at
    /// `next`.
    pub(crate) fn on_disk_seen(&mut self, disk: Disk, next: u64, now: Now) -> DiskChange {
        let before = self.disk.replace(disk);
        let is_replaced = before.is_some_and(|before| before.incarnation != disk.incarnation);
        let is_unknown_non_voter = before.is_none() && !disk.votes;
        if is_replaced || is_unknown_non_voter {
            *self = Progress {
                disk: Some(disk),
                disk_replaced: is_replaced,
                marker: Some(next),
                heard: self.heard,
                ..Progress::probing(next, now, self.voter)
            };
            return DiskChange::New;
        }

        if !disk.votes && self.marker.is_none() {
            return DiskChange::UnawareOfAdmission;
        }
        // A disk that already votes needs no admission, unless that claim could be a delayed
        // message from an old disk.
        if disk.votes && !self.disk_replaced {
            self.marker = None;
        }
        DiskChange::None
    }

    pub(crate) fn admit_disk(&mut self) {
        self.marker = None;
    }

    // The chain

    pub(crate) fn parent(&self) -> Option<NodeId> {
        self.parent
    }

    pub(crate) fn is_bypassed(&self, now: Now) -> bool {
        now < self.bypassed_until
    }

    /// Updates the stall tracking, and returns how long the follower has been missing entries
    /// without receiving any.
    pub(crate) fn track_stall(&mut self, last: u64, now: Now) -> Option<Duration> {
        let has_moved = self.matched > self.matched_before;
        self.matched_before = self.matched;

        if self.matched >= last {
            self.stalled_since = None;
        } else if has_moved || self.stalled_since.is_none() {
            self.stalled_since = Some(now);
        }
        self.stalled_since.map(|since| now - since)
    }

    pub(crate) fn reset_stall(&mut self) {
        self.stalled_since = None;
    }

    pub(crate) fn bypass_until(&mut self, time: Now) {
        self.bypassed_until = time;
    }

    pub(crate) fn set_parent(&mut self, parent: Option<NodeId>) {
        if parent != self.parent {
            self.reset_stall();
            if parent.is_some() {
                // Entries that we sent but that aren't confirmed may be lost, and a parent wouldn't
                // know.
                self.next = self.matched + 1;
            }
        }
        self.parent = parent;
    }
}
