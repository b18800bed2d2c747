//! Receives a snapshot from the leader in chunks, then decodes it, saves it, and replaces the log
//! with it.
//!
//! For example, suppose our log ends at entry 100, but the leader has compacted up to 5,000. It
//! sends us a snapshot, and we acknowledge each chunk. Once the snapshot is installed, we confirm
//! its last entry, and normal replication resumes from there.
//!
//! Decoding and saving are asynchronous, so the node may have changed roles by the time it can
//! install the snapshot.

use std::sync::Arc;

use super::Follower;
use crate::single_leader::action::{Computed, Event};
use crate::single_leader::context::Context;
use crate::single_leader::log::{ImageId, IncomingSnapshot, Received, SharedBytes, Snapshot};
use crate::single_leader::message::{Message, SnapshotChunk};
use crate::single_leader::{Core, Role};
use crate::types::EntryId;

impl Follower {
    /// Raft's `InstallSnapshot`: takes the chunk if this node needs the snapshot, and otherwise
    /// tells the leader where its log stands.
    pub(super) fn on_snapshot_chunk(&mut self, cx: &mut Context, message: SnapshotChunk) {
        let SnapshotChunk { leader_id, round, last, replaces, .. } = message;
        if cx.log.contains(last) {
            cx.snapshots.incoming = None;
            self.send_alive(cx, round);
            return self.send_matched(cx, round, last);
        }

        if !needs_snapshot(cx, last, replaces) {
            // The leader will then either resume after our commit index, or report that it never
            // had that entry.
            cx.snapshots.incoming = None;
            let Some(hint) = cx.log.id_at(cx.committed) else { return };
            return self.send_mismatch(cx, round, last.index, hint);
        }

        if !cx.rejects_truncation(last_shared(last, replaces), leader_id) {
            self.store_chunk(cx, message);
        }
    }

    /// Adds a chunk to the incoming snapshot and acknowledges it. Starts decoding once the snapshot
    /// is complete.
    fn store_chunk(&mut self, cx: &mut Context, message: SnapshotChunk) {
        let SnapshotChunk { leader_id, round, last, replaces, size, offset, chunk } = message;
        let id = ImageId { leader_id, last, size };
        let mut incoming = match cx.snapshots.incoming.take() {
            Some(incoming) if incoming.id == id => incoming,
            _ => IncomingSnapshot::new(id),
        };
        incoming.add_chunk(offset, chunk);

        self.round = self.round.max(round);
        self.respond(cx, Message::SnapshotAck { leader_id, round, last, upto: incoming.bytes });

        if incoming.is_ready_to_decode() && !cx.snapshots.is_saving() {
            incoming.decoding = Some(replaces);
            let chunks = std::mem::take(&mut incoming.chunks);
            cx.compute(move || Computed::Snapshot(last, decode_chunks(&chunks, last)));
        }

        // Keep the snapshot until it is on disk, so that the leader does not send it again.
        cx.snapshots.incoming = Some(incoming);
    }
}

/// Decodes a snapshot. Returns `None` if the chunks are damaged, or if the snapshot doesn't end at
/// `last`.
fn decode_chunks(chunks: &[SharedBytes], last: EntryId) -> Option<Arc<Snapshot>> {
    let image = chunks.iter().map(|chunk| &*chunk.0).collect::<Vec<_>>().concat();
    Snapshot::decode(&image).ok().filter(|snapshot| snapshot.last == last).map(Arc::new)
}

impl Context {
    /// Saves a received snapshot once a job has decoded it. `snapshot` is `None` if it was damaged.
    pub(crate) fn on_decoded(&mut self, last: EntryId, snapshot: Option<Arc<Snapshot>>) {
        let decoding = match &mut self.snapshots.incoming {
            Some(incoming) if incoming.id.last == last => incoming.decoding.take(),
            _ => None,
        };
        let Some(replaces) = decoding else {
            // We have since started receiving a different snapshot.
            return self.free(snapshot);
        };

        match snapshot {
            Some(snapshot) => self.save_received(Received { snapshot, replaces }),
            None => {
                // The transfer starts again with the leader's next message.
                self.snapshots.incoming = None;
                self.report(Event::SnapshotDamaged(last));
            }
        }
    }
}

impl Core {
    /// Handles a received snapshot once it is on disk: replaces the log with it, if we still need
    /// it.
    pub(crate) fn install_snapshot(&mut self, Received { snapshot, replaces }: Received) {
        let is_leader = self.is_leader();
        let cx = &mut self.cx;
        let last = snapshot.last;
        cx.snapshots.incoming = None;

        // If our log caught up in the meantime, we treat the snapshot like one of our own.
        if cx.log.contains(last) && last.index <= cx.committed {
            cx.snapshots.newest = snapshot;
            return;
        }

        // If we don't install the snapshot, we must overwrite it on disk, or recovery would use it
        // after a crash.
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
