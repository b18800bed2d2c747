//! What the feeds carry: `feeds`, `anti-entropy`, `hinted-handoff` and `tombstone-grace`.
//!
//! One mechanism replicates between leaders, fills an empty node, repairs replicas and delivers
//! hints. A merge that changes nothing is no new change, so every topology comes to rest.

use std::sync::Arc;

use super::Engine;
use super::disk::AfterSync;
use super::feed::Inbound;
use super::message::{BATCH_BYTES, Message};
use super::placement::{NodeSet, Place};
use super::record::Record;
use super::store::{Entry, Sequence};
use crate::settings::Bug;
use crate::settings::eventual::{Feeds, Leaders};
use crate::types::Now;

/// The most changes that one batch examines, or tombstones that one tick drops. It bounds the time
/// for which clients wait.
const STEP_MAX: usize = 4096;

/// The part of a feed that travels in one message.
struct Batch {
    records: Vec<(Arc<str>, Arc<Record>)>,
    /// The size of these keys and records.
    bytes: usize,
    /// The last change that it covers.
    upto: Sequence,
}

impl Engine {
    /// Whether this node has a feed to another.
    pub(super) fn feeds(&self, to: Place) -> bool {
        if to == self.me {
            return false;
        }
        match self.settings.leaders {
            Leaders::Many(multi_leader) => match multi_leader.feeds {
                Feeds::All => true,
                Feeds::Star => self.me == 0 || to == 0,
                Feeds::Ring => to == (self.me + 1) % self.peers.len(),
            },
            Leaders::None(leaderless) => leaderless.anti_entropy || leaderless.hinted_handoff,
        }
    }

    fn belongs_in_feed(&self, to: Place, key: &str, entry: &Entry) -> bool {
        if entry.hints.contains(to) {
            return true;
        }

        // A record does not go back to the process that it came from, unless the feed is repeated.
        let peer = &self.peers[to];
        let is_echo = entry.source == Some(peer.boot) && peer.outbound.is_new(entry.sequence);
        if is_echo {
            return false;
        }

        match self.settings.leaders {
            Leaders::Many(_) => true,
            Leaders::None(leaderless) => {
                let replicas = self.placement.replicas(key);
                leaderless.anti_entropy && replicas.contains(to) && replicas.contains(self.me)
            }
        }
    }

    /// When the feed to a node sends its next batch; `None` while it waits for something else.
    pub(super) fn next_batch_at(&self, to: Place) -> Option<Now> {
        let outbound = &self.peers[to].outbound;
        let is_ready = self.up.contains(to) && self.feeds(to);
        (is_ready && outbound.wants_to_send(self.store.sequence())).then_some(outbound.paused_until)
    }

    /// Sends one batch, if one is due. It can hold changes that are not on this node's disk yet,
    /// because no writer id or position survives a crash.
    pub(super) fn send_changes(&mut self, to: Place) {
        if self.next_batch_at(to).is_none_or(|time| time > self.now) {
            return;
        }

        let after = self.peers[to].outbound.sent();
        let Batch { records, bytes, upto } = self.collect_batch(to, after);

        let outbound = &mut self.peers[to].outbound;
        outbound.on_sent(self.now, upto, bytes);
        if upto == self.store.sequence() {
            outbound.paused_until = self.now + self.settings.feed_interval;
        }

        self.send(to, Message::Changes { after, upto, records });
        if self.settings.bugs.has(Bug::DropHintEarly) {
            self.drop_hints(to, after, upto);
        }
    }

    /// The changes after `after` that belong in the feed to a node, up to the limits of one batch.
    fn collect_batch(&self, to: Place, after: Sequence) -> Batch {
        let mut batch = Batch { records: Vec::new(), bytes: 0, upto: self.store.sequence() };
        for (count, (key, entry)) in self.store.changed_after(after).enumerate() {
            if self.belongs_in_feed(to, key, entry) {
                batch.bytes += key.len() + entry.record.bytes();
                batch.records.push((Arc::clone(key), Arc::clone(&entry.record)));
            }
            if batch.bytes >= BATCH_BYTES || count >= STEP_MAX {
                batch.upto = entry.sequence;
                break;
            }
        }
        batch
    }

    /// Merges a batch of another node's feed, and confirms it once it is on disk.
    pub(super) fn on_changes(
        &mut self,
        from: Place,
        after: Sequence,
        upto: Sequence,
        records: Vec<(Arc<str>, Arc<Record>)>,
    ) {
        let boot = self.peers[from].boot;
        for (key, record) in records {
            if self.merge(key, &record, NodeSet::EMPTY, Some(boot)).is_none() {
                return;
            }
        }

        let position = self.peers[from].inbound.receive(after, upto, self.settings.bugs);
        self.after_sync(self.store.sequence(), AfterSync::Confirm(from, boot, position));
    }

    pub(super) fn on_position(&mut self, from: Place, position: Sequence) {
        if position <= self.store.sequence() {
            let before = self.peers[from].outbound.confirmed();
            self.peers[from].outbound.on_position(self.now, position);
            self.drop_hints(from, before, position);
        }
    }

    /// Drops the hints for a replica among these changes, and the records that were kept only for it.
    fn drop_hints(&mut self, replica: Place, after: Sequence, upto: Sequence) {
        for key in self.store.hinted_between(after, upto) {
            let remaining = self.store.remove_hints(&key, NodeSet::single(replica));
            if remaining.is_empty() && !self.is_replica(&key) {
                self.remove(&key);
            }
        }
    }

    fn remove(&mut self, key: &Arc<str>) -> Option<Entry> {
        if !self.is_replica(key) {
            self.writer.on_dropped_foreign_key();
        }
        self.store.remove(key)
    }

    /// Whether the record is a tombstone that is older than the grace time.
    pub(super) fn has_expired(&self, record: &Record) -> bool {
        let limit = self.settings.tombstone_grace.map(|grace| self.clock.ago(grace));
        limit.is_some_and(|limit| record.deleted_at().is_some_and(|time| time < limit))
    }

    pub(super) fn drop_expired_tombstones(&mut self) {
        let Some(grace) = self.settings.tombstone_grace else { return };
        for _ in 0..STEP_MAX {
            let key = self.store.deleted_before(self.clock.ago(grace));
            let Some(entry) = key.and_then(|key| self.remove(&key)) else { return };

            // A node that may have missed the delete now differs in a way that no feed shows. A
            // comparison of Merkle trees would find that, and so does asking for its feed again.
            for peer in &mut self.peers {
                if peer.outbound.confirmed() < entry.sequence {
                    peer.inbound = Inbound::default();
                }
            }
        }
    }
}
