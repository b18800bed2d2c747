//! Tracks the sender's and receiver's positions in a change feed, as in CouchDB's replication
//! protocol.
//!
//! The sender pushes batches, and the receiver confirms how much it has on disk. For example, n1
//! sends changes 1-5 and then 6-8. If the first batch is lost, n2 keeps confirming position 0, so
//! n1 eventually rewinds and resends from change 1.
//!
//! Positions live only in memory. When either node restarts, the feed starts again from 0. That is
//! safe, because merging a record a second time changes nothing.

use std::collections::VecDeque;

use super::store::Sequence;
use crate::settings::{Bug, Bugs};
use crate::types::Now;

/// The most unconfirmed bytes that may be in flight.
const WINDOW_BYTES: usize = 2 << 20;

/// The sending end.
#[derive(Debug, Default)]
pub(super) struct Outbound {
    confirmed: Sequence,
    sent: Sequence,
    /// The highest value that `sent` ever reached.
    sent_once: Sequence,
    in_flight: VecDeque<UnconfirmedBatch>,
    /// When `confirmed` last advanced, or the first unconfirmed batch was sent.
    progressed: Now,
    /// No batch is sent before this time.
    pub(super) paused_until: Now,
}

#[derive(Debug)]
struct UnconfirmedBatch {
    /// The batch's last change.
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

    /// Whether there are unsent changes up to `last`, and the window has room for them.
    pub(super) fn wants_to_send(&self, last: Sequence) -> bool {
        self.sent < last
            && self.in_flight.iter().map(|batch| batch.bytes).sum::<usize>() < WINDOW_BYTES
    }

    pub(super) fn on_sent(&mut self, now: Now, upto: Sequence, bytes: usize) {
        if self.in_flight.is_empty() {
            self.progressed = now;
        }

        // Small batches share one queue entry, to keep the queue short.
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

    /// Handles a confirmation. The position moves backwards if the receiver wants everything again.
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

    /// Whether batches are in flight, and the receiver has confirmed nothing new since `time`.
    pub(super) fn is_stuck_since(&self, time: Now) -> bool {
        !self.in_flight.is_empty() && self.progressed < time
    }

    /// Rewinds the feed, so that all unconfirmed changes are sent again.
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

    /// Records that a batch was merged, and returns the position to confirm after the next sync.
    pub(super) fn receive(&mut self, after: Sequence, upto: Sequence, bugs: Bugs) -> Sequence {
        if after <= self.received || bugs.has(Bug::FeedSkipsGap) {
            self.received = self.received.max(upto);
        }
        self.received
    }

    pub(super) fn on_synced(&mut self, position: Sequence) {
        // The feed may have restarted in the meantime.
        self.durable = self.durable.max(position.min(self.received));
    }
}
