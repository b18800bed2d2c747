//! Passes, delays or drops each frame, depending on its link's faults.
//!
//! ```text
//! port -> held reply? -> cut? -> packet faults -> queue -> cut? -> stall, reset -> port
//! ```
//!
//! For example, with a 100 ms delay on `n1->n2`, a frame from n1 waits in that link's queue for 100
//! ms. We check for a cut again when it leaves the queue, since one may have started in the
//! meantime.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use splitbrain_record::Link;

use super::connection::{Connection, Outbox, Outcome};
use super::link::SwitchLink;
use super::packet::{Kind, Packet, Segment};
use super::ports::{Ports, Route, SWITCH_MAC};
use super::replies::{Arrival, Replies};
use crate::network::{CutAction, LinkChange, LinkEvidence, ReplyBreakpoints};

/// The most connections we track. Connections that die without a final segment, as during a cut,
/// would otherwise pile up.
const CONNECTIONS_MAX: usize = 1 << 16;

/// How long we wait for released bytes to be acknowledged before we send them again.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);

/// How often we check whether a held reply may go on.
const RELEASE_INTERVAL: Duration = Duration::from_millis(1);

pub(super) struct Forwarder {
    ports: Ports,
    links: BTreeMap<Link, SwitchLink>,
    /// The TCP connections, keyed by their two addresses in sorted order.
    connections: BTreeMap<(SocketAddr, SocketAddr), Connection>,
    outbox: Outbox,
    next_retransmission: Option<Instant>,
    /// `None` until a trigger waits for a request.
    replies: Option<Replies>,
}

impl Forwarder {
    pub(super) fn new(ports: Ports) -> Forwarder {
        Forwarder {
            ports,
            links: BTreeMap::new(),
            connections: BTreeMap::new(),
            outbox: Outbox::new(),
            next_retransmission: None,
            replies: None,
        }
    }

    pub(super) fn watch_requests(&mut self, breakpoints: &Arc<ReplyBreakpoints>) {
        self.replies.get_or_insert_with(|| Replies::new(breakpoints.clone()));
    }

    pub(super) fn traffic(&self, link: Link) -> LinkEvidence {
        self.links.get(&link).map(|link| link.counters).unwrap_or_default()
    }

    /// Returns the number of frames that were dropped for lack of room.
    pub(super) fn lost(&mut self) -> nix::Result<u64> {
        Ok(self.ports.lost()? + self.links.values().map(|link| link.lost).sum::<u64>())
    }

    /// Handles a frame that arrived at a port.
    pub(super) fn receive(&mut self, port: usize, frame: &[u8]) {
        let Some(packet) = Packet::parse(frame) else { return };

        for route in self.ports.routes(port, &packet) {
            let has_arrived = self.ports.is_bridged(route) && packet.destination_mac != SWITCH_MAC;
            let link = self.link(route);
            if has_arrived {
                // We can't stop a multicast between containers, so count it as passed, even if that
                // disproves a cut.
                link.counters.count_passed(packet.payload());
            } else if let Kind::Discovery = packet.kind {
                self.ports.send(route, frame);
            } else if !self.holds_reply(route, &packet) {
                self.admit(route, &packet);
            }
        }
    }

    /// Returns whether a frame belongs to a reply that a trigger holds.
    fn holds_reply(&mut self, route: Route, packet: &Packet<'_>) -> bool {
        let (Some(replies), Kind::Tcp(segment)) = (&mut self.replies, &packet.kind) else {
            return false;
        };
        let Some(connection) = self.connections.get_mut(&key_of(segment)) else { return false };

        let sender = self.ports.node(route.from);
        let receiver = self.ports.node(route.to);
        let arrival = Arrival { route, sender, receiver, packet, segment };
        let is_held = replies.intercept(&arrival, connection, &mut self.outbox);
        self.flush();
        is_held
    }

    /// Puts a frame on its link.
    fn admit(&mut self, route: Route, packet: &Packet<'_>) {
        let link = self.link(route);
        if link.can_skip_queue() || link.cuts.drops_packets() {
            self.deliver(route, packet);
        } else {
            link.enqueue(route, packet);
        }
    }

    /// Lets the released replies go on, and returns when to look at the others again.
    fn release_replies(&mut self) -> Option<Instant> {
        for held in self.replies.as_mut()?.take_released() {
            for packet in held.frames.iter().filter_map(|frame| Packet::parse(frame)) {
                self.admit(held.route, &packet);
            }
        }
        self.replies.as_ref()?.is_holding().then(|| Instant::now() + RELEASE_INTERVAL)
    }

    /// Sends the frames that are due, and returns when the next ones will be.
    pub(super) fn tick(&mut self) -> Option<Instant> {
        let next_release = self.release_replies();

        let now = Instant::now();
        while let Some(queued) = self.links.values_mut().find_map(|link| link.dequeue(now)) {
            let packet = queued.packet();
            self.deliver(queued.route, &packet);
            if queued.decision.is_duplicated {
                self.deliver(queued.route, &packet);
            }
        }

        if self.next_retransmission.is_some_and(|due| due <= now) {
            self.release_held();
        }
        let queued = self.links.values().filter_map(SwitchLink::next_due);
        queued.chain(self.next_retransmission).chain(next_release).min()
    }

    pub(super) fn change(&mut self, links: &[Link], change: LinkChange) {
        for &name in links.iter().filter(|link| link.is_between_nodes()) {
            let link = self.links.entry(name).or_default();
            match change {
                LinkChange::Cut(action) => link.cuts.add(action),
                LinkChange::Heal(action) => link.cuts.remove(action),
                LinkChange::SetDistance(profile) => link.shaper.set_distance(profile),
                LinkChange::AddProfile(profile) => link.shaper.add(profile),
                LinkChange::RemoveProfile(profile) => link.remove_profile(profile),
                LinkChange::AddPacketProfile(profile) => link.packet_faults.add(name, profile),
                LinkChange::RemovePacketProfile(profile) => link.packet_faults.remove(profile),
                LinkChange::Reset | LinkChange::HalfOpen | LinkChange::EndHalfOpen => {
                    self.disconnect(name, change)
                }
            }
        }

        if let LinkChange::Heal(_) = change {
            self.release_held();
        }
    }

    /// Sends a frame to its receiver now, unless a fault prevents that.
    fn deliver(&mut self, route: Route, packet: &Packet<'_>) {
        let outcome = match (self.link(route).cuts.action(), &packet.kind) {
            (None, Kind::Tcp(segment)) => self.track(route, segment, false),
            (None, _) => Outcome::Forward,
            (Some(CutAction::Stall), Kind::Tcp(segment)) => self.track(route, segment, true),
            (Some(CutAction::Reject), _) => self.reject(route, packet),
            (Some(CutAction::Stall | CutAction::Drop), _) => Outcome::Dropped,
        };

        let counters = &mut self.link(route).counters;
        match outcome {
            Outcome::Forward => {
                counters.count_passed(packet.payload());
                let is_datagram = packet.payload() > 0 && !matches!(packet.kind, Kind::Tcp(_));
                counters.datagrams += u64::from(is_datagram);
                self.ports.send(route, packet.frame);
            }
            Outcome::Held(bytes) => counters.held += bytes as u64,
            Outcome::Dropped => counters.dropped += 1,
            Outcome::Reset => {}
        }
        self.flush();
    }

    /// Responds to a packet as a closed port would.
    fn reject(&mut self, route: Route, packet: &Packet<'_>) -> Outcome {
        let Some(refusal) = packet.refusal() else { return Outcome::Dropped };
        self.outbox.push((route.reverse(), refusal));

        let Kind::Tcp(_) = packet.kind else { return Outcome::Dropped };
        self.link(route).counters.refused += 1;
        Outcome::Reset
    }

    /// Lets a segment's connection decide what to do with it. A SYN starts a new connection.
    fn track(&mut self, route: Route, segment: &Segment<'_>, is_stalled: bool) -> Outcome {
        let key = key_of(segment);
        let is_repeated = |known: &Connection| known.initial_sequence == segment.sequence;
        if segment.opens() && !self.connections.get(&key).is_some_and(is_repeated) {
            self.make_room();
            self.connections.insert(key, Connection::new(route, segment));
        }

        let Some(connection) = self.connections.get_mut(&key) else {
            // We can't hold bytes for a connection that we aren't tracking.
            let must_wait = is_stalled && segment.has_content();
            return if must_wait { Outcome::Dropped } else { Outcome::Forward };
        };

        connection.last_used = Instant::now();
        let outcome = connection.along(route).receive(segment, is_stalled, &mut self.outbox);
        if connection.is_closed() {
            self.connections.remove(&key);
        }
        outcome
    }

    /// If there are too many connections, forgets the least recently used half.
    fn make_room(&mut self) {
        if self.connections.len() < CONNECTIONS_MAX {
            return;
        }

        let mut uses: Vec<Instant> =
            self.connections.values().map(|connection| connection.last_used).collect();
        let (_, median, _) = uses.select_nth_unstable(CONNECTIONS_MAX / 2);
        self.connections
            .retain(|_, connection| connection.last_used > *median || connection.awaits_heal());
    }

    /// Sends the held bytes on all links that are open.
    fn release_held(&mut self) {
        self.next_retransmission = None;

        let waiting = self.connections.values_mut().filter(|connection| connection.awaits_heal());
        for connection in waiting {
            for route in connection.routes() {
                let link = self.links.entry(self.ports.link(route)).or_default();
                let is_open = link.cuts.action().is_none();
                if is_open && let Some(bytes) = connection.along(route).release(&mut self.outbox) {
                    link.counters.count_passed(bytes);
                    self.next_retransmission = Some(Instant::now() + RETRANSMISSION_TIMEOUT);
                }
            }
        }

        self.flush();
    }

    /// Applies a change to the TCP connections that use a link. `Reset` resets both ends.
    /// `HalfOpen` only resets the end at `link.from`.
    fn disconnect(&mut self, link: Link, change: LinkChange) {
        let mut counted = LinkEvidence::default();
        for connection in self.connections.values_mut() {
            // A connection has one route for each direction. `along` takes the one on this link.
            let mut routes = connection.routes().into_iter();
            let Some(route) = routes.find(|route| self.ports.link(*route) == link) else {
                continue;
            };

            match change {
                LinkChange::Reset if connection.is_established() => {
                    connection.along(route).reset(&mut self.outbox);
                    counted.connections_reset += 1;
                }
                LinkChange::HalfOpen if connection.is_established() => {
                    connection.along(route).leave_half_open(&mut self.outbox);
                    counted.connections_half_open += 1;
                }
                LinkChange::EndHalfOpen => connection.along(route).end_half_open(),
                _ => {}
            }
        }

        // A connection uses both directions, so it counts as evidence for both.
        for link in [link, link.reverse()] {
            self.links.entry(link).or_default().counters += counted;
        }
        self.flush();
    }

    fn link(&mut self, route: Route) -> &mut SwitchLink {
        self.links.entry(self.ports.link(route)).or_default()
    }

    fn flush(&mut self) {
        for (route, frame) in self.outbox.drain(..) {
            self.ports.send(route, &frame);
        }
    }
}

/// Returns the key of a segment's connection in [`Forwarder::connections`].
fn key_of(segment: &Segment<'_>) -> (SocketAddr, SocketAddr) {
    (segment.source.min(segment.destination), segment.source.max(segment.destination))
}
