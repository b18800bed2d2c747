//! A link's counters. They measure the store's own traffic, and serve as evidence that a network
//! fault took effect.

use std::time::Instant;

use derive_more::{Add, AddAssign, Sub};
use serde::{Deserialize, Serialize};

use super::link_profile::DueTime;

/// The counters for one directed link. They only grow, so the evidence for a period is the
/// difference between two snapshots.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Add, AddAssign, Sub, Serialize, Deserialize,
)]
pub struct LinkEvidence {
    /// Payload bytes that were forwarded to the receiver.
    pub passed: u64,
    /// How many packets (or proxy writes) carried the forwarded bytes. Empty packets don't count.
    pub messages: u64,
    /// How many of the `messages` were datagrams instead of TCP segments.
    pub datagrams: u64,
    /// Bytes that were held until a heal.
    pub held: u64,
    /// Packets that were dropped because the link was cut or their connection was half open.
    pub dropped: u64,
    /// Connection attempts that a cut refused.
    pub refused: u64,
    /// Proxy ports that were in use until a cut closed them. We count these because the kernel
    /// refuses connection attempts on a closed port without counting them.
    pub ports_closed: u64,
    /// Connections that a fault reset, whichever end opened them.
    pub connections_reset: u64,
    /// Connections that a fault left half open, whichever end opened them.
    pub connections_half_open: u64,
    /// Statistics on the traffic that a fault delayed.
    pub slowed: DelayStats,
    /// The TCP packets that were sent under a packet fault.
    pub tcp_packets: PacketStats,
    /// The UDP datagrams that were sent under a packet fault.
    pub udp_packets: PacketStats,
    /// Chunks that crossed a link between regions.
    pub far: u64,
    /// The total latency of those cross-region chunks in microseconds, excluding delays from
    /// faults.
    pub far_took: u64,
}

impl LinkEvidence {
    /// Counts a forwarded payload. An empty payload, such as an acknowledgment, doesn't count as a
    /// message.
    pub(super) fn count_passed(&mut self, bytes: usize) {
        self.passed += bytes as u64;
        self.messages += u64::from(bytes > 0);
    }
}

/// Statistics on the chunks that a fault delayed. A chunk is one frame's payload, or one read by a
/// proxy. Its delay is the time from reading it to writing it, minus the link's permanent latency.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Add, AddAssign, Sub, Serialize, Deserialize,
)]
pub struct DelayStats {
    /// The number of chunks.
    pub chunks: u64,
    /// The chunks' total size.
    pub bytes: u64,
    /// The chunks' total measured delay, in microseconds.
    pub late: u64,
    /// The chunks' total planned delay, in microseconds.
    pub asked: u64,
    /// The chunks that waited for a bandwidth limit.
    pub waited: u64,
    /// The chunks that were forwarded before their due time. Anything but zero is a bug.
    pub early: u64,
}

/// Counts one protocol's packets on a link during a packet fault.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Add, AddAssign, Sub, Serialize, Deserialize,
)]
pub struct PacketStats {
    /// All packets.
    pub sent: u64,
    /// Packets that were dropped.
    pub dropped: u64,
    /// Packets that were delivered more than once.
    pub duplicated: u64,
    /// Packets that were overtaken by a later packet on the link.
    pub reordered: u64,
}

impl LinkEvidence {
    /// Returns how much the counters have grown since an earlier snapshot of the same link.
    pub fn since(self, earlier: LinkEvidence) -> LinkEvidence {
        self - earlier
    }

    /// Counts a chunk that was just forwarded over a slow link.
    pub(super) fn count_slowed(&mut self, bytes: usize, read: Instant, due: DueTime) {
        let now = Instant::now();
        if due.has_fault {
            let without_fault = read + due.distance;
            self.slowed += DelayStats {
                chunks: 1,
                bytes: bytes as u64,
                late: now.saturating_duration_since(without_fault).as_micros() as u64,
                asked: due.at.saturating_duration_since(without_fault).as_micros() as u64,
                waited: u64::from(due.waited),
                early: u64::from(now < due.at),
            };
        }

        if !due.distance.is_zero() {
            let took = due.distance + now.saturating_duration_since(due.at);
            self.far += 1;
            self.far_took += took.as_micros() as u64;
        }
    }
}
