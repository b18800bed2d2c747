//! One directed link in the switch: its faults, its counters, and the frames that it is delaying.

use std::collections::BTreeMap;
use std::time::Instant;

use super::packet::{Kind, Packet};
use super::packet_faults::{Decision, PacketFaults};
use super::ports::Route;
use crate::network::cuts::Cuts;
use crate::network::link_profile::{DueTime, Shaper};
use crate::network::{LinkEvidence, LinkProfile, PacketStats};

/// The maximum queue size per link, in bytes. Any further frames are lost, as in a router.
const QUEUE_MAX: usize = 16 << 20;

#[derive(Default)]
pub(super) struct SwitchLink {
    pub(super) cuts: Cuts,
    pub(super) shaper: Shaper,
    pub(super) packet_faults: PacketFaults,
    pub(super) counters: LinkEvidence,
    /// How many frames didn't fit in the queue.
    pub(super) lost: u64,
    /// The delayed frames, keyed by departure time and arrival order.
    queue: BTreeMap<(Instant, u64), Queued>,
    queued_bytes: usize,
    /// The latest frame's due time. Jitter must not let the next frame overtake it.
    last_due: Option<Instant>,
    /// The number given to the latest frame that entered the queue, and the highest number that has
    /// left it.
    entered: u64,
    left: u64,
}

pub(super) struct Queued {
    pub(super) frame: Vec<u8>,
    pub(super) route: Route,
    pub(super) decision: Decision,
    read: Instant,
    due: DueTime,
}

impl Queued {
    pub(super) fn packet(&self) -> Packet<'_> {
        Packet::parse(&self.frame).expect("it was parsed before it was queued")
    }
}

impl SwitchLink {
    pub(super) fn can_skip_queue(&self) -> bool {
        self.queue.is_empty() && !self.shaper.is_slow() && !self.packet_faults.is_active()
    }

    /// Queues a frame until its due time, unless a packet fault drops it.
    pub(super) fn enqueue(&mut self, route: Route, packet: &Packet<'_>) {
        let decision = self.packet_faults.decide();
        if self.packet_faults.is_active() {
            let dropped = decision.is_dropped.into();
            self.count(packet, PacketStats { sent: 1, dropped, ..PacketStats::default() });
        }
        if decision.is_dropped {
            return;
        }
        if self.queued_bytes + packet.frame.len() > QUEUE_MAX {
            self.lost += 1;
            return;
        }

        let read = Instant::now();
        let due = self.schedule(packet.payload(), read);
        self.entered += 1;
        self.queued_bytes += packet.frame.len();
        let queued = Queued { frame: packet.frame.to_vec(), route, decision, read, due };
        self.queue.insert((due.at + decision.hold, self.entered), queued);
    }

    fn schedule(&mut self, payload: usize, read: Instant) -> DueTime {
        let mut due = self.shaper.due(payload, read);
        due.at = self.last_due.map_or(due.at, |last| last.max(due.at));
        self.last_due = Some(due.at);
        due
    }

    /// Removes a profile, and reschedules the queued frames without it. Otherwise they would block
    /// the healed link.
    pub(super) fn remove_profile(&mut self, profile: LinkProfile) {
        self.shaper.remove(profile);
        self.shaper.clear_backlog();
        self.last_due = None;

        for ((_, number), mut queued) in std::mem::take(&mut self.queue) {
            queued.due = self.schedule(queued.packet().payload(), queued.read);
            self.queue.insert((queued.due.at + queued.decision.hold, number), queued);
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.queue.keys().next().map(|(due, _)| *due)
    }

    /// Removes and counts the next frame that is due.
    pub(super) fn dequeue(&mut self, now: Instant) -> Option<Queued> {
        let first = self.queue.first_entry().filter(|first| first.key().0 <= now)?;
        let ((_, number), queued) = first.remove_entry();
        self.queued_bytes -= queued.frame.len();

        let packet = queued.packet();
        if packet.payload() > 0 {
            self.counters.count_slowed(packet.payload(), queued.read, queued.due);
        }

        let duplicated = queued.decision.is_duplicated.into();
        let reordered = (number < self.left).into();
        self.count(&packet, PacketStats { duplicated, reordered, ..PacketStats::default() });
        self.left = self.left.max(number);
        Some(queued)
    }

    fn count(&mut self, packet: &Packet<'_>, stats: PacketStats) {
        match packet.kind {
            Kind::Tcp(_) => self.counters.tcp_packets += stats,
            Kind::Udp(_) => self.counters.udp_packets += stats,
            Kind::Discovery | Kind::Other(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::packet::Segment;
    use super::*;

    #[test]
    fn a_full_queue_counts_its_losses_and_a_heal_empties_it() {
        let address = "10.0.0.1:1".parse().unwrap();
        let payload = &[0; 60_000];
        let frame = Segment {
            source: address,
            destination: address,
            control: None,
            sequence: 0,
            ack: None,
            window: 0,
            payload,
        }
        .frame();
        let profile = LinkProfile { delay: Duration::from_secs(3600), ..LinkProfile::default() };

        let mut link = SwitchLink::default();
        link.shaper.add(profile);
        for _ in 0..300 {
            link.enqueue(Route { from: 0, to: 1 }, &Packet::parse(&frame).unwrap());
        }
        assert!(link.dequeue(Instant::now()).is_none());

        link.remove_profile(profile);
        let delivered = std::iter::from_fn(|| link.dequeue(Instant::now())).count();
        assert_eq!(delivered, QUEUE_MAX / frame.len());
        assert_eq!(link.lost, 300 - delivered as u64);
        assert!(link.can_skip_queue());
    }
}
