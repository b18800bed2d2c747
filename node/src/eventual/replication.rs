//! Decides what the change feeds carry. Implements the switches `feeds`, `anti-entropy`,
//! `hinted-handoff` and `tombstone-grace`.
//!
//! The same mechanism replicates between leaders, fills an empty node, repairs replicas and
//! delivers hints. A merge that changes nothing isn't passed on, so replication settles in every
//! topology.
//!
//! For example, with `feeds=ring`, a write on n1 goes to n2, then to n3, then back to n1. Since n1
//! already has the record, it stops there.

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

/// The most changes that we examine per batch, or tombstones that we drop per tick. This bounds how
/// long clients have to wait.
const STEP_MAX: usize = 4096;

/// The part of a feed that travels in one message.
struct Batch {
    records: Vec<(Arc<str>, Arc<Record>)>,
    /// The total size of the keys and records.
    bytes: usize,
    /// The last change that the batch covers.
    upto: Sequence,
}

impl Engine {
    /// Whether this node has a feed to node `to`.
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

        // Don't echo a record back to the process that sent it, unless we are resending this part
        // of the feed.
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

    /// When the feed to a node may send its next batch; `None` if it is waiting for something other
    /// than time.
    pub(super) fn next_batch_at(&self, to: Place) -> Option<Now> {
        let outbound = &self.peers[to].outbound;
        let is_ready = self.up.contains(to) && self.feeds(to);
        (is_ready && outbound.wants_to_send(self.store.sequence())).then_some(outbound.paused_until)
    }

    /// Sends one batch, if one is due. The batch may include changes that aren't on our disk yet.
    /// That is safe, because neither writer IDs nor positions survive a crash.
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

    /// Collects one batch of the changes after `after` that belong in the feed to node `to`.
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

    /// Merges a batch from another node's feed, and confirms it once it is on disk.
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

    /// Drops the hints for `replica` in this range of changes, along with any records that we kept
    /// only for that replica.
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

    /// Whether the record is a tombstone that has outlived the grace period.
    pub(super) fn has_expired(&self, record: &Record) -> bool {
        let limit = self.settings.tombstone_grace.map(|grace| self.clock.ago(grace));
        limit.is_some_and(|limit| record.deleted_at().is_some_and(|time| time < limit))
    }

    pub(super) fn drop_expired_tombstones(&mut self) {
        let Some(grace) = self.settings.tombstone_grace else { return };
        for _ in 0..STEP_MAX {
            let key = self.store.deleted_before(self.clock.ago(grace));
            let Some(entry) = key.and_then(|key| self.remove(&key)) else { return };

            // A peer that missed the delete now differs from us in a way that no feed would reveal.
            // A real store finds that by comparing Merkle trees; we ask for the peer's whole feed
            // again.
            for peer in &mut self.peers {
                if peer.outbound.confirmed() < entry.sequence {
                    peer.inbound = Inbound::default();
                }
            }
        }
    }
}
