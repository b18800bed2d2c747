//! The positions at the two ends of a feed of changes, as in CouchDB's replication protocol.
//!
//! The sender pushes batches, and the receiver confirms how far it has them on disk. Positions are
//! kept only in memory. When either node restarts, the feed starts from 0; a record that the
//! receiver already has changes nothing.

use std::collections::VecDeque;

use super::store::Sequence;
use crate::settings::{Bug, Bugs};
use crate::types::Now;

/// The most bytes that are sent and not confirmed.
const WINDOW_BYTES: usize = 2 << 20;

/// The sending end.
#[derive(Debug, Default)]
pub(super) struct Outbound {
    confirmed: Sequence,
    sent: Sequence,
    /// The highest value that `sent` has had.
    sent_once: Sequence,
    in_flight: VecDeque<UnconfirmedBatch>,
    /// When `confirmed` last advanced, or the first unconfirmed batch was sent.
    progressed: Now,
    /// No batch is sent before this time.
    pub(super) paused_until: Now,
}

#[derive(Debug)]
struct UnconfirmedBatch {
    /// Its last change.
    upto: Sequence,
    bytes: usize,
}

impl Outbound {
    pub(super) fn confirmed(&self) -> Sequence {
        self.confirmed
    }

    pub(super) fn sent(&self) -> Sequence {
        self.sent
    }

    /// Whether no batch has covered this change yet.
    pub(super) fn is_new(&self, sequence: Sequence) -> bool {
        sequence > self.sent_once
    }

    /// Whether there are changes up to `last` to send, and room for them.
    pub(super) fn wants_to_send(&self, last: Sequence) -> bool {
        self.sent < last
            && self.in_flight.iter().map(|batch| batch.bytes).sum::<usize>() < WINDOW_BYTES
    }

    pub(super) fn on_sent(&mut self, now: Now, upto: Sequence, bytes: usize) {
        if self.in_flight.is_empty() {
            self.progressed = now;
        }

        // Small batches share an item, so that the queue stays short.
        match self.in_flight.back_mut() {
            Some(last) if last.bytes + bytes < WINDOW_BYTES / 16 => {
                last.upto = upto;
                last.bytes += bytes;
            }
            _ => self.in_flight.push_back(UnconfirmedBatch { upto, bytes }),
        }

        self.sent = upto;
        self.sent_once = self.sent_once.max(upto);
    }

    /// The position goes back if the receiver wants everything again.
    pub(super) fn on_position(&mut self, now: Now, position: Sequence) {
        let before = std::mem::replace(&mut self.confirmed, position);
        if position < before {
            self.rewind();
        } else if position > before {
            self.progressed = now;
            self.sent = self.sent.max(position);
            self.in_flight.retain(|batch| batch.upto > position);
        }
    }

    /// Whether a batch has been waiting for its confirmation since before this time.
    pub(super) fn is_stuck_since(&self, time: Now) -> bool {
        !self.in_flight.is_empty() && self.progressed < time
    }

    /// Sends everything again that is not confirmed.
    pub(super) fn rewind(&mut self) {
        self.sent = self.confirmed;
        self.in_flight.clear();
    }
}

/// The receiving end.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    /// All changes up to here are merged.
    received: Sequence,
    /// All changes up to here are on disk.
    durable: Sequence,
}

impl Inbound {
    pub(super) fn durable(&self) -> Sequence {
        self.durable
    }

    /// Notes a batch that was merged, and returns the position to confirm after the next sync.
    pub(super) fn receive(&mut self, after: Sequence, upto: Sequence, bugs: Bugs) -> Sequence {
        if after <= self.received || bugs.has(Bug::FeedSkipsGap) {
            self.received = self.received.max(upto);
        }
        self.received
    }

    pub(super) fn on_synced(&mut self, position: Sequence) {
        // The feed may have started again meanwhile.
        self.durable = self.durable.max(position.min(self.received));
    }
}
