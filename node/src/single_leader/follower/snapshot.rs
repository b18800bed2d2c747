//! A snapshot from the leader is received in chunks, decoded, saved, and then replaces the log.
//!
//! The last three steps are asynchronous, so the node may have another role when they finish.

use std::sync::Arc;

use super::Follower;
use crate::single_leader::action::{Computed, Event};
use crate::single_leader::context::Context;
use crate::single_leader::log::{IncomingSnapshot, Received, Snapshot};
use crate::single_leader::message::{Message, SnapshotChunk};
use crate::single_leader::{Core, Role};
use crate::types::EntryId;

impl Follower {
    pub(super) fn on_snapshot_chunk(&mut self, cx: &mut Context, message: SnapshotChunk) {
        let SnapshotChunk { leader_id, round, last, replaces, size, offset, chunk } = message;
        if cx.log.contains(last) {
            cx.snapshots.incoming = None;
            self.send_alive(cx, round);
            return self.send_matched(cx, round, last);
        }
        if !needs_snapshot(cx, last, replaces) {
            // The leader then either resumes after this node's commit index, or reports that it
            // never had that entry.
            cx.snapshots.incoming = None;
            let Some(hint) = cx.log.id_at(cx.committed) else { return };
            return self.send_mismatch(cx, round, last.index, hint);
        }
        if cx.rejects_truncation(last_shared(last, replaces), leader_id) {
            return;
        }
        // Two leaders, or the same leader at different times, may encode the same state
        // differently.
        let id = (leader_id, last, size);
        let known = cx.snapshots.incoming.take().filter(|incoming| incoming.id == id);
        let mut incoming =
            known.unwrap_or(IncomingSnapshot { id, bytes: 0, chunks: Vec::new(), decoding: None });
        if offset == incoming.bytes && !chunk.0.is_empty() {
            incoming.bytes += chunk.0.len() as u64;
            incoming.chunks.push(chunk);
        }
        self.round = self.round.max(round);
        self.respond(cx, Message::SnapshotAck { leader_id, round, last, upto: incoming.bytes });
        if incoming.bytes == size && !incoming.chunks.is_empty() && !cx.snapshots.is_saving() {
            incoming.decoding = Some(replaces);
            let chunks = std::mem::take(&mut incoming.chunks);
            cx.compute(move || {
                let image = chunks.iter().map(|chunk| &*chunk.0).collect::<Vec<_>>().concat();
                let snapshot = Snapshot::decode(&image).ok().filter(|found| found.last == last);
                Computed::Snapshot(last, snapshot.map(Arc::new))
            });
        }
        // Keep the snapshot until it is on disk, so that the leader does not send it again.
        cx.snapshots.incoming = Some(incoming);
    }
}

impl Context {
    pub(crate) fn on_decoded(&mut self, last: EntryId, snapshot: Option<Arc<Snapshot>>) {
        let incoming = self.snapshots.incoming.as_mut().filter(|incoming| incoming.id.1 == last);
        match (incoming.and_then(|incoming| incoming.decoding.take()), snapshot) {
            (Some(replaces), Some(snapshot)) => self.save_received(Received { snapshot, replaces }),
            (Some(_), None) => {
                // The transfer starts again with the leader's next message.
                self.snapshots.incoming = None;
                self.report(Event::SnapshotDamaged(last));
            }
            // Another snapshot is being received by now.
            (None, snapshot) => self.free(snapshot),
        }
    }
}

impl Core {
    /// Handles a received snapshot that has reached the disk. It replaces the log if it is still
    /// needed.
    pub(crate) fn install_snapshot(&mut self, Received { snapshot, replaces }: Received) {
        let (is_leader, cx, last) = (self.is_leader(), &mut self.cx, snapshot.last);
        cx.snapshots.incoming = None;
        if cx.log.contains(last) && last.index <= cx.committed {
            cx.snapshots.newest = snapshot;
            return;
        }
        let shared = last_shared(last, replaces);
        if is_leader
            || cx.log.contains(last)
            || !needs_snapshot(cx, last, replaces)
            || cx.rejects_truncation(shared, cx.hard.leader_id())
        {
            return cx.restore_newest_snapshot();
        }
        cx.reset_to(snapshot, shared);
        if let Role::Follower(follower) = &self.role {
            follower.send_matched(cx, follower.round, last);
        }
    }
}

/// Returns whether to install the snapshot. Committed entries are replaced only if the leader
/// reports that it never had them.
fn needs_snapshot(cx: &Context, last: EntryId, replaces: Option<EntryId>) -> bool {
    last.index > cx.committed || replaces.is_some_and(|entry| cx.log.contains(entry))
}

/// Returns the highest index at which this log can still match the leader's, given that it lacks
/// the snapshot's `last` entry.
fn last_shared(last: EntryId, replaces: Option<EntryId>) -> u64 {
    replaces.map_or(last.index, |entry| entry.index.min(last.index)).saturating_sub(1)
}
