//! The follower stores the leader's entries, confirms them, and applies them once they are
//! committed.
//!
//! We skip entries that are already in the log, so a delayed or duplicate message never truncates
//! anything. A different entry at the same index means that our log has diverged from there on.
//!
//! For example, suppose we hold entries 1-7 from epoch 1. Receiving entry 5 again changes nothing.
//! But if a new leader sends its own entry 6 from epoch 2, we truncate entries 6 and 7, and append
//! the leader's.

mod chain;
mod freshness;
mod snapshot;

pub(crate) use chain::{ChainPosition, chain_order};
pub(crate) use freshness::Freshness;

use super::action::Event;
use super::context::Context;
use super::log::Entry;
use super::message::{Message, RoundId};
use crate::settings::{Bug, Level};
use crate::types::{EntryId, LeaderId, NodeId};

#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) leader_id: LeaderId,
    /// The highest heartbeat round that we have responded to.
    pub(crate) round: u64,
}

impl Follower {
    pub(crate) fn new(cx: &mut Context, leader_id: LeaderId) -> Self {
        cx.disk.end_bootstrap();
        cx.write_hard(cx.hard.recognize(leader_id));
        cx.freshness.on_leader(leader_id);
        cx.report(Event::Follows(leader_id));
        Follower { leader_id, round: 0 }
    }

    /// Handles a message from our leader, sent directly or relayed.
    pub(crate) fn on_message(&mut self, cx: &mut Context, from: NodeId, message: Message) {
        match message {
            Message::Append { round, prev, entries, committed, confirmed, .. } => {
                self.on_append(cx, round, prev, entries, committed, confirmed);
            }
            Message::Relayed { prev, entries, committed, .. } => {
                self.on_relayed(cx, from, prev, entries, committed);
            }
            Message::ChainPosition { upstream, downstream, .. } if from == self.leader_id.node => {
                self.on_chain_position(cx, upstream, downstream);
            }
            Message::Snapshot(chunk) => self.on_snapshot_chunk(cx, chunk),
            _ => {}
        }
    }

    /// Raft's `AppendEntries`: stores the entries that follow `prev`, and responds. `round` numbers
    /// the leader's heartbeats, and `committed` is its commit index.
    ///
    /// `confirmed` is an earlier round: after we responded to it, a majority confirmed the leader.
    /// So `committed` covers every write that was acknowledged before that round arrived here.
    fn on_append(
        &mut self,
        cx: &mut Context,
        round: u64,
        prev: EntryId,
        entries: Vec<Entry>,
        committed: u64,
        confirmed: RoundId,
    ) {
        cx.freshness.on_heartbeat(round, committed, cx.now);
        if !matches_log(cx, prev) {
            // Our last entry that the leader may also have.
            let hint = cx.log.last_not_after(prev.index.saturating_sub(1), prev.leader_id);
            return self.send_mismatch(cx, round, prev.index, hint);
        }

        // We don't respond if the log is full, or if the entries would replace committed entries
        // that the settings guarantee to keep.
        let Some(matched) = self.store(cx, prev, entries) else { return };
        if !cx.barrier.is_flushed(cx.barrier.newest()) {
            // The entries wait for the disk, but the heartbeat response need not.
            self.send_alive(cx, round);
        }

        // The confirmation tells us how fresh our data is, but only if we have all committed
        // entries, and only if this process responded to that round, rather than one from before a
        // restart.
        if committed <= matched && confirmed.boot_id == cx.boot_id {
            cx.freshness.on_confirmed(confirmed.round, committed);
        }
        self.on_stored(cx, round, matched, committed);
    }

    /// Stores the entries that follow `prev`. Returns the index up to which our log is now known to
    /// match the leader's, or `None` if we refuse the entries.
    fn store(&self, cx: &mut Context, prev: EntryId, entries: Vec<Entry>) -> Option<u64> {
        if !entries.is_empty() && cx.is_log_full() {
            return None;
        }

        let last = prev.index + entries.len() as u64;
        for entry in entries {
            let before = entry.id.index - 1;
            match cx.log.id_at(entry.id.index) {
                Some(id) if id == entry.id && !cx.has_bug(Bug::TruncateWithoutConflict) => continue,
                // We have a different entry at this index, so our log has diverged from here on.
                Some(_) if cx.rejects_truncation(before, self.leader_id) => return None,
                Some(_) => cx.truncate_after(before, self.leader_id),
                None => {}
            }
            cx.append(entry);
        }
        Some(self.extend_match(cx, last))
    }

    /// Called once our log matches the leader's up to index `matched`. Confirms those entries,
    /// relays them to the next follower in a chain, and commits them up to `committed`, the
    /// leader's commit index.
    ///
    /// We tell the leader when the entries are on disk. Depending on the `level` switch, we also
    /// tell it when they are received or applied.
    fn on_stored(&self, cx: &mut Context, round: u64, matched: u64, committed: u64) {
        let leader_id = self.leader_id;
        if let Some(upto) = cx.log.id_at(matched) {
            if cx.settings.level == Level::Received {
                self.respond(cx, Message::Received { leader_id, upto });
            }
            // Both steps wait in the barrier for the next sync. If the barrier is full, we skip
            // them, and catch up on a later heartbeat.
            if !cx.barrier.is_full() {
                cx.mark_durable_after_sync(cx.log.last());
                self.send_matched(cx, round, upto);
            }
        }

        self.relay(cx);

        // With the seeded bug, we also commit entries that may differ from the leader's.
        if cx.has_bug(Bug::CommitUnmatched) {
            cx.commit_as_follower(committed.min(cx.log.last_index()));
        }
        cx.commit_as_follower(committed.min(matched));
        cx.freshness.on_applied(cx.state.applied());

        if cx.settings.level == Level::Applied
            && let Some(upto) = cx.log.id_at(cx.state.applied().min(matched))
        {
            self.respond(cx, Message::Applied { leader_id, upto });
        }
    }

    pub(crate) fn send_matched(&self, cx: &mut Context, round: u64, upto: EntryId) {
        let leader_id = self.leader_id;
        let boot_id = cx.boot_id;
        cx.send_after_sync(leader_id.node, Message::Matched { leader_id, round, boot_id, upto });
    }

    /// Responds to a heartbeat, at most once per round.
    fn send_alive(&mut self, cx: &mut Context, round: u64) {
        if round > self.round {
            self.round = round;
            self.respond(
                cx,
                Message::Alive { leader_id: self.leader_id, round, boot_id: cx.boot_id },
            );
        }
    }

    fn send_mismatch(&mut self, cx: &mut Context, round: u64, prev: u64, hint: EntryId) {
        self.round = self.round.max(round);
        self.respond(cx, Message::Mismatch { leader_id: self.leader_id, round, prev, hint });
    }

    /// Sends a response once the leader's epoch is on our disk, without waiting for any entries.
    fn respond(&self, cx: &mut Context, message: Message) {
        if cx.barrier.is_flushed(cx.hard_token) {
            cx.send(self.leader_id.node, message);
        } else {
            cx.send_after_sync(self.leader_id.node, message);
        }
    }
}

/// The consistency check: logs that share an entry share all earlier ones (Raft paper, section
/// 5.3). With `log-matching=off` any entry at that index passes.
fn matches_log(cx: &Context, prev: EntryId) -> bool {
    cx.log.id_at(prev.index).is_some_and(|id| id == prev || !cx.settings.log_matching)
}
