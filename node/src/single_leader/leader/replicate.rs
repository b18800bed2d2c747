//! Replication: sends entries and snapshots to the followers, and handles their responses.
//!
//! We pipeline entries up to a window. For example, if a follower stops responding, we keep sending
//! until 4 MiB or 16,384 entries are unconfirmed, and from then on send only empty heartbeats. A
//! follower whose position is unknown also gets only empty probes. So an unreachable follower costs
//! little memory, and isn't flooded with outdated data later.

use std::sync::Arc;

use super::progress::{Disk, LostEntries, MatchOutcome};
use super::{Leader, Progress};
use crate::single_leader::action::{Computed, Event};
use crate::single_leader::context::Context;
use crate::single_leader::log::{Log, SharedBytes};
use crate::single_leader::message::{APPEND_BYTES_MAX, APPEND_ENTRIES_MAX, Message, SnapshotChunk};
use crate::types::{EntryId, NodeId};

/// The most snapshot bytes in one message.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// The limits on data sent to a follower but not yet confirmed.
const WINDOW_ENTRIES_MAX: u64 = 16_384;
const WINDOW_BYTES_MAX: u64 = 4 << 20;

impl Leader {
    /// Starts a round: every follower gets a message, with entries if it needs any.
    pub(super) fn heartbeat(&mut self, cx: &mut Context) {
        self.round += 1;
        self.announced_commit = cx.committed;
        self.heartbeat_at = cx.now + cx.settings.heartbeat;
        self.on_round_started(cx);
        self.arrange_chain(cx);

        for at in 0..cx.membership.peers().len() {
            self.send_append(cx, cx.membership.peers()[at], true);
        }
        self.confirm_rounds(cx);
    }

    pub(super) fn replicate(&mut self, cx: &mut Context) {
        for at in 0..cx.membership.peers().len() {
            while self.send_append(cx, cx.membership.peers()[at], false) {}
        }
    }

    /// Sends one message if there are entries to send, or if it is a heartbeat. Returns whether
    /// more entries may follow at once.
    fn send_append(&mut self, cx: &mut Context, to: NodeId, is_heartbeat: bool) -> bool {
        let progress = self.progress(to);
        if progress.transfer().is_some() {
            if is_heartbeat {
                self.send_chunk(cx, to, 0);
            }
            return false;
        }
        if progress.next() <= cx.log.base().index {
            // We already compacted the next entry.
            self.start_transfer(cx, to, None);
            return false;
        }

        if may_send_entries(&cx.log, progress) {
            self.send_entries(cx, to, APPEND_ENTRIES_MAX);
            return self.progress(to).next() <= cx.log.last_index();
        }
        if is_heartbeat {
            self.send_entries(cx, to, 0);
        }
        false
    }

    /// Sends an `Append` with at most `count_max` of the follower's next entries.
    fn send_entries(&mut self, cx: &mut Context, to: NodeId, count_max: usize) {
        let leader_id = self.id;
        let round = self.round;
        let progress = self.progress(to);

        let sent = progress.next() - 1;
        let Some(prev) = cx.log.id_at(sent) else {
            cx.stop_for_missing_entry(sent, "this leader has sent it");
        };
        let entries = cx.log.slice(sent + 1, count_max, APPEND_BYTES_MAX);
        progress.on_sent(entries.len() as u64);

        let committed = cx.committed;
        let confirmed = progress.confirmed_round();
        cx.send(to, Message::Append { leader_id, round, prev, entries, committed, confirmed });
    }

    /// Handles a follower's response. It identifies the follower's disk, and may also acknowledge a
    /// heartbeat round and report a log position.
    pub(crate) fn on_response(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        let Some((disk, response)) = untag(message) else { return };
        // Ignore responses to what this node sent as leader in an earlier epoch.
        if response.responds_to() != Some(self.id) || !self.followers.contains_key(&from) {
            return;
        }
        self.on_disk_seen(cx, from, disk);

        if let Some((round, boot_id)) = answered_round(&response) {
            if round > self.round {
                return cx.reject(from, "the response is to a round that was never started");
            }
            self.progress(from).on_round_answered(cx.now, round, boot_id);
            self.confirm_rounds(cx);
        }

        self.on_reported_position(cx, from, response);
    }

    /// Handles what a response says about the follower's log or snapshot progress. The follower has
    /// the entries up to `upto` on disk (`Matched`), in memory (`Received`) or in its state
    /// (`Applied`). We only count that if our log contains `upto` too.
    fn on_reported_position(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        let progress = self.progress(from);
        match message {
            Message::Matched { upto, .. } => self.on_matched(cx, from, upto),
            // Ignored while the leader searches for the last shared entry, or sends a snapshot.
            Message::Received { upto, .. }
                if cx.log.contains(upto) && progress.is_replicating() =>
            {
                progress.on_received(upto.index);
                self.on_follower_progress(cx, from);
            }
            Message::Applied { upto, .. } if cx.log.contains(upto) => {
                progress.on_applied(upto.index);
                self.on_follower_progress(cx, from);
            }
            Message::Mismatch { round, prev, hint, .. } => {
                self.on_mismatch(cx, from, round, prev, hint)
            }
            Message::SnapshotAck { round, last, upto, .. } => {
                let wants_more = progress.on_snapshot_ack(round, last, upto);
                if wants_more {
                    self.send_chunk(cx, from, CHUNK_BYTES);
                }
            }
            _ => {}
        }
    }

    fn on_matched(&mut self, cx: &mut Context, from: NodeId, upto: EntryId) {
        let progress = self.progress(from);
        match progress.on_matched(&cx.log, upto) {
            MatchOutcome::Ignored => return,
            MatchOutcome::StillInTransfer => return self.on_progress(cx),
            MatchOutcome::Advanced => {}
            MatchOutcome::Resumed(transfer) => {
                if let Some(transfer) = transfer {
                    cx.free(transfer);
                }
                let gtids = cx.log.epochs().gtids(progress.matched(), cx.log.last_index());
                if !gtids.is_empty() {
                    cx.report(Event::CatchesUp { node: from, gtids });
                }
            }
        }

        self.on_follower_progress(cx, from);
    }

    fn on_follower_progress(&mut self, cx: &mut Context, from: NodeId) {
        self.maybe_join_in_sync_set(cx, from);
        self.on_progress(cx);
    }

    fn on_mismatch(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        round: u64,
        prev: u64,
        hint: EntryId,
    ) {
        let Some(rewind) = self.progress(from).on_mismatch(&cx.log, round, prev, hint) else {
            return;
        };
        if let Some(LostEntries { confirmed, left }) = rewind.lost {
            cx.report(Event::LostEntries { node: from, confirmed, left });
        }

        if rewind.needs_snapshot {
            self.start_transfer(cx, from, rewind.diverged);
        } else {
            self.send_append(cx, from, true);
        }
    }

    fn start_transfer(&mut self, cx: &mut Context, to: NodeId, replaces: Option<EntryId>) {
        let Some(snapshot) = cx.snapshot_to_send() else { return };
        let last = snapshot.last;

        // Encode the image only once for all followers that get this snapshot.
        let mut others = self.followers.values().filter_map(|other| other.transfer());
        let shared = others.find(|other| other.last == last).map(|other| other.image.clone());
        let is_shared = shared.is_some();
        self.progress(to).start_transfer(last, replaces, shared.unwrap_or_default());
        cx.counters.snapshots_sent += 1;

        if is_shared {
            self.send_first_chunk(cx, to);
        } else {
            cx.compute(move || Computed::Image(last, SharedBytes(snapshot.encode().into())));
        }
    }

    pub(crate) fn on_encoded(&mut self, cx: &mut Context, last: EntryId, image: &SharedBytes) {
        for node in cx.membership.peers().to_vec() {
            if self.progress(node).on_encoded(last, image) {
                self.send_first_chunk(cx, node);
            }
        }
    }

    fn send_first_chunk(&mut self, cx: &mut Context, to: NodeId) {
        if let Some(transfer) = self.progress(to).transfer()
            && !transfer.image.0.is_empty()
        {
            let last = transfer.last;
            let bytes = transfer.image.0.len() as u64;
            cx.report(Event::SendsSnapshot { last, to, bytes });
            self.send_chunk(cx, to, CHUNK_BYTES);
        }
    }

    /// Sends at most `bytes_max` bytes. An empty chunk only asks for the follower's position.
    fn send_chunk(&mut self, cx: &mut Context, to: NodeId, bytes_max: usize) {
        let leader_id = self.id;
        let round = self.round;
        let progress = self.progress(to);
        let Some(transfer) = progress.transfer() else { return };

        let rest = &transfer.image.0[transfer.acked as usize..];
        let chunk = SnapshotChunk {
            leader_id,
            round,
            last: transfer.last,
            replaces: transfer.replaces,
            size: transfer.image.0.len() as u64,
            offset: transfer.acked,
            chunk: SharedBytes(Arc::from(&rest[..rest.len().min(bytes_max)])),
        };

        if bytes_max > 0 {
            progress.on_chunk_sent(round);
        }
        cx.send(to, Message::Snapshot(chunk));
    }
}

/// Whether a follower lacks entries, gets them from the leader itself, and has room in its window.
fn may_send_entries(log: &Log, progress: &Progress) -> bool {
    let sent = progress.next() - 1;
    let matched = progress.matched();
    sent < log.last_index()
        && progress.is_replicating()
        && progress.parent().is_none()
        && sent - matched < WINDOW_ENTRIES_MAX
        && log.bytes_upto(sent) - log.bytes_upto(matched) < WINDOW_BYTES_MAX
}

/// Splits a response into the sender's disk and the inner message. A disk that took part in the
/// bootstrap doesn't tag its responses. Returns `None` if the inner message is malformed.
fn untag(message: Message) -> Option<(Disk, Message)> {
    match message {
        Message::WithIncarnation { incarnation, votes, response } => {
            Some((Disk { incarnation: Some(incarnation), votes }, response.message()?))
        }
        message => Some((Disk { incarnation: None, votes: true }, message)),
    }
}

/// The heartbeat round that a response refers to, and the follower's boot ID if the response
/// includes it.
fn answered_round(response: &Message) -> Option<(u64, Option<u64>)> {
    match response {
        Message::Alive { round, boot_id, .. } | Message::Matched { round, boot_id, .. } => {
            Some((*round, Some(*boot_id)))
        }
        Message::Mismatch { round, .. } | Message::SnapshotAck { round, .. } => {
            Some((*round, None))
        }
        _ => None,
    }
}
