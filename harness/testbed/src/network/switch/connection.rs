//! One TCP connection as the switch sees it. This module does no I/O.
//!
//! We don't need any state to drop or delay frames. But to reset or stall a connection, the switch
//! must forge segments from its ends, and so must know their sequence numbers.
//!
//! For example, suppose n1 sends 100 bytes while `n1->n2` is stalled. We hold the bytes and
//! acknowledge them on n2's behalf, so n1 notices nothing. After the heal we deliver them, and keep
//! them until n2 has really acknowledged them.

use std::net::SocketAddr;
use std::time::Instant;

use super::held::{HELD_MAX, Held};
use super::packet::{Control, Segment, is_before};
use super::ports::Route;
use crate::network::requests::Conversation;

/// A payload size that fits in one segment on every network (RFC 8200, section 5).
const PAYLOAD_MAX: usize = 1220;

/// The frames that the switch must send.
pub(super) type Outbox = Vec<(Route, Vec<u8>)>;

/// What happens to a segment.
pub(super) enum Outcome {
    Forward,
    /// The segment isn't forwarded, and we hold this many of its bytes until the heal.
    Held(usize),
    /// The segment is dropped because the connection is half open.
    Dropped,
    /// We told the sender that the connection is gone.
    Reset,
}

pub(super) struct Connection {
    /// The end that opened the connection, followed by the end that accepted it.
    ends: [End; 2],
    /// The SYN's sequence number, which lets us tell a retransmitted SYN from a new connection.
    pub(super) initial_sequence: u32,
    pub(super) last_used: Instant,
    pub(super) conversation: Conversation,
}

struct End {
    address: SocketAddr,
    /// The route for segments that this end sends.
    route: Route,
    state: EndState,
    /// The next sequence number from this end, after everything that we have forwarded without a
    /// gap.
    next: u32,
    /// This end's highest acknowledgement; `None` until it has received the other end's SYN.
    ack: Option<u32>,
    /// How many bytes this end will accept after `ack`.
    window: u32,
    window_scale: u8,
    /// The bytes that this end sent during a stall.
    held: Option<Held>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EndState {
    Open,
    /// This end won't send any more bytes.
    Closed,
    /// The other end has forgotten the connection, so whatever this end sends gets a reset.
    Reset,
    /// A fault reset only the other end, and drops whatever this end sends.
    HalfOpen,
}

/// A connection, seen in one direction.
pub(super) struct Direction<'a> {
    sender: &'a mut End,
    receiver: &'a mut End,
}

impl Connection {
    /// Starts tracking the connection that a SYN opens.
    pub(super) fn new(route: Route, syn: &Segment<'_>) -> Connection {
        let ends = [End::new(syn.source, route), End::new(syn.destination, route.reverse())];
        Connection {
            ends,
            initial_sequence: syn.sequence,
            last_used: Instant::now(),
            conversation: Conversation::default(),
        }
    }

    pub(super) fn routes(&self) -> [Route; 2] {
        [self.ends[0].route, self.ends[1].route]
    }

    /// Returns whether the end that opened the connection sends on this route.
    pub(super) fn is_opened_along(&self, route: Route) -> bool {
        self.ends[0].route == route
    }

    pub(super) fn along(&mut self, route: Route) -> Direction<'_> {
        let [first, second] = &mut self.ends;
        if first.route == route {
            Direction { sender: first, receiver: second }
        } else {
            Direction { sender: second, receiver: first }
        }
    }

    pub(super) fn is_established(&self) -> bool {
        self.ends
            .iter()
            .all(|end| end.ack.is_some() && matches!(end.state, EndState::Open | EndState::Closed))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.ends.iter().all(|end| end.state == EndState::Closed && end.held.is_none())
    }

    /// Returns whether a heal has work to do on this connection.
    pub(super) fn awaits_heal(&self) -> bool {
        self.ends.iter().any(|end| end.held.is_some() || end.state == EndState::HalfOpen)
    }
}

impl End {
    fn new(address: SocketAddr, route: Route) -> End {
        End {
            address,
            route,
            state: EndState::Open,
            next: 0,
            ack: None,
            window: 0,
            window_scale: 0,
            held: None,
        }
    }

    /// Returns a segment that repeats this end's latest acknowledgement.
    fn acknowledgement(&self, to: &End) -> Segment<'static> {
        Segment {
            source: self.address,
            destination: to.address,
            control: None,
            sequence: self.next,
            ack: self.ack,
            window: (self.window >> self.window_scale) as u16,
            payload: &[],
        }
    }

    /// Acknowledges this end's held bytes on the receiver's behalf. The window we advertise never
    /// goes beyond the receiver's own, so that we can later deliver all the bytes at once.
    fn acknowledge_held(&self, receiver: &End, outbox: &mut Outbox) {
        // Wait until the receiver has everything before the held bytes. Our acknowledgement would
        // cover those earlier bytes too, and we couldn't retransmit them.
        let Some(held) = self.held.as_ref().filter(|held| receiver.ack == Some(held.start)) else {
            return;
        };

        let room = (receiver.window as usize).min(HELD_MAX).saturating_sub(held.bytes.len());
        let window = (room >> receiver.window_scale) as u16;
        let segment = Segment { ack: Some(held.end()), window, ..receiver.acknowledgement(self) };
        outbox.push((receiver.route, segment.frame()));
    }

    fn reset(&mut self, by: &End, outbox: &mut Outbox) {
        self.state = EndState::Reset;
        self.held = None;
        let segment = Segment { control: Some(Control::Rst), ..by.acknowledgement(self) };
        outbox.push((by.route, segment.frame()));
    }
}

impl Direction<'_> {
    /// Decides whether to forward a TCP segment from the sender, hold it until the heal, or discard
    /// it. Any segments that we forge in response go to `outbox`.
    ///
    /// On a stalled link, we hold the sender's bytes and acknowledge them on the receiver's behalf,
    /// so that the sender's TCP notices nothing.
    pub(super) fn receive(
        &mut self,
        segment: &Segment<'_>,
        is_stalled: bool,
        outbox: &mut Outbox,
    ) -> Outcome {
        // Nothing is forwarded once a fault has reset the sender (`Reset`) or only its peer (`HalfOpen`).
        match self.sender.state {
            EndState::HalfOpen => return Outcome::Dropped,
            EndState::Reset if segment.control == Some(Control::Rst) => return Outcome::Reset,
            // The sender may have survived a half-open connection. Or it ignored our reset, as TCP does
            // unless the sequence number is exact (RFC 5961). This segment gives us the exact number.
            EndState::Reset => {
                outbox.push((self.receiver.route, segment.reset().frame()));
                return Outcome::Reset;
            }
            EndState::Open | EndState::Closed => {}
        }

        // A reset from an end that hasn't acknowledged anything yet is a response to a SYN. It
        // refuses the connection, and gets through even on a stalled link.
        let is_refusal = self.sender.ack.is_none() && segment.control == Some(Control::Rst);
        self.note_acknowledgement(segment, outbox);
        if is_stalled && segment.has_content() && !is_refusal {
            return self.hold(segment, outbox);
        }

        // Keepalives and window probes repeat an old sequence number, and expect an
        // acknowledgement. While we hold bytes, only we can send an acknowledgement that covers
        // them.
        if let Some(held) = &self.sender.held
            && is_before(segment.sequence, held.end())
        {
            self.sender.acknowledge_held(self.receiver, outbox);
        }

        self.note_forwarded(segment);
        Outcome::Forward
    }

    /// Returns whether a segment has bytes that the receiver can still get, and hasn't got yet.
    pub(super) fn has_new_bytes(&self, segment: &Segment<'_>) -> bool {
        self.sender.state == EndState::Open
            && !segment.payload.is_empty()
            && is_before(self.sender.next, segment.end())
    }

    /// Passes on a segment's acknowledgement, without its bytes.
    pub(super) fn forward_acknowledgement(&mut self, segment: &Segment<'_>, outbox: &mut Outbox) {
        self.note_acknowledgement(segment, outbox);
        outbox.push((self.sender.route, self.sender.acknowledgement(self.receiver).frame()));
    }

    /// Records a TCP segment's acknowledgement and its sender's window. We need both to forge
    /// segments from that end. `next` is the sequence number that an end will send next.
    fn note_acknowledgement(&mut self, segment: &Segment<'_>, outbox: &mut Outbox) {
        let previous_ack = self.sender.ack;
        if let Some(Control::Syn { window_scale }) = segment.control {
            // A late retransmission of the SYN must not overwrite what we know. The window in a SYN
            // is never scaled.
            if previous_ack.is_none() {
                self.sender.next = segment.end();
                self.sender.ack = segment.ack;
                self.sender.window = segment.window.into();
                self.sender.window_scale = window_scale;
            }
            return;
        }

        let Some(ack) = segment.ack else { return };
        let is_outdated = previous_ack.is_some_and(|previous| is_before(ack, previous));
        if is_outdated {
            return;
        }

        self.sender.ack = Some(ack);
        self.sender.window = u32::from(segment.window) << self.sender.window_scale;
        // The other end must have sent everything that is being acknowledged.
        if is_before(self.receiver.next, ack) {
            self.receiver.next = ack;
        }

        let acknowledges_more = previous_ack != Some(ack);
        if acknowledges_more {
            self.trim_held_of_receiver(ack, outbox);
        }
    }

    /// Applies a new acknowledgement `ack` to the bytes that we hold in the other direction. We
    /// forget the bytes that have now arrived, and may acknowledge the rest to their sender.
    fn trim_held_of_receiver(&mut self, ack: u32, outbox: &mut Outbox) {
        if let Some(held) = &mut self.receiver.held {
            let is_anything_left = held.acknowledge(ack);
            if !is_anything_left {
                self.receiver.held = None;
            }
        }
        self.receiver.acknowledge_held(self.sender, outbox);
    }

    fn note_forwarded(&mut self, segment: &Segment<'_>) {
        let next = self.sender.next;
        let follows_gap = is_before(next, segment.sequence);
        if !follows_gap && is_before(next, segment.end()) {
            self.sender.next = segment.end();
        }

        match segment.control {
            Some(Control::Fin) => self.sender.state = EndState::Closed,
            Some(Control::Rst) => {
                for end in [&mut *self.sender, &mut *self.receiver] {
                    end.state = EndState::Closed;
                    end.held = None;
                }
            }
            Some(Control::Syn { .. }) | None => {}
        }
    }

    /// Holds a segment's bytes until the heal, and acknowledges them on the receiver's behalf.
    fn hold(&mut self, segment: &Segment<'_>, outbox: &mut Outbox) -> Outcome {
        let added = self.sender.held.get_or_insert(Held::new(self.sender.next)).append(segment);

        if segment.control != Some(Control::Rst) {
            self.sender.acknowledge_held(self.receiver, outbox);
            // Pass on this segment's acknowledgement, or the other direction would stall too.
            outbox.push((self.sender.route, self.sender.acknowledgement(self.receiver).frame()));
        }
        Outcome::Held(added)
    }

    /// Sends the held bytes to the receiver. Returns how many there are, or `None` if nothing is
    /// held.
    pub(super) fn release(&mut self, outbox: &mut Outbox) -> Option<usize> {
        self.sender.held.take_if(|held| held.bytes.is_empty() && held.close.is_none());
        let held = self.sender.held.as_ref()?;
        if held.close == Some(Control::Rst) {
            self.reset(outbox);
            return None;
        }

        let mut next =
            Segment { sequence: held.start, ..self.sender.acknowledgement(self.receiver) };
        for payload in held.bytes.chunks(PAYLOAD_MAX) {
            let segment = Segment { payload, ..next };
            outbox.push((self.sender.route, segment.frame()));
            next.sequence = segment.end();
        }

        if held.close.is_some() {
            outbox.push((self.sender.route, Segment { control: held.close, ..next }.frame()));
            self.sender.state = EndState::Closed;
        }
        Some(held.bytes.len())
    }

    /// Resets both ends.
    pub(super) fn reset(&mut self, outbox: &mut Outbox) {
        self.sender.reset(self.receiver, outbox);
        self.receiver.reset(self.sender, outbox);
    }

    /// Resets only the sender.
    pub(super) fn leave_half_open(&mut self, outbox: &mut Outbox) {
        // The sender may be delaying an acknowledgement, which it could as well have sent by now. Without
        // it, the survivor would repeat its last request after the heal, and be woken by the reset.
        if self.sender.state == EndState::Open && self.sender.ack.is_some() {
            let ack = Some(self.receiver.next);
            let segment = Segment { ack, ..self.sender.acknowledgement(self.receiver) };
            outbox.push((self.sender.route, segment.frame()));
        }

        self.sender.reset(self.receiver, outbox);
        self.receiver.state = EndState::HalfOpen;
        self.receiver.held = None;
    }

    /// Lets a receiver that survived [`Direction::leave_half_open`] reach the other host again. It gets
    /// a reset when it next sends something.
    pub(super) fn end_half_open(&mut self) {
        if self.receiver.state == EndState::HalfOpen {
            self.receiver.state = EndState::Reset;
        }
    }
}
