//! The bytes that a stall holds back from their receiver.
//!
//! The switch acknowledges these bytes, so that the sender's TCP notices nothing. The sender then
//! forgets them, so we must keep them until the receiver has acknowledged them too. For example, if
//! we hold bytes 100 to 199 and the receiver acknowledges 150 after the heal, we drop the first 50
//! and keep the rest.

use super::packet::{Control, Segment, is_before};

/// The most bytes we hold per connection and direction. Beyond this, the sender must wait.
pub(super) const HELD_MAX: usize = 1 << 20;

/// A contiguous range of bytes from a TCP stream.
pub(super) struct Held {
    /// The first byte's sequence number.
    pub(super) start: u32,
    pub(super) bytes: Vec<u8>,
    /// If the sender has closed the connection, the flag that we send at the heal.
    pub(super) close: Option<Control>,
}

impl Held {
    pub(super) fn new(start: u32) -> Held {
        Held { start, bytes: Vec::new(), close: None }
    }

    /// Returns the sequence number that follows the last byte.
    pub(super) fn end(&self) -> u32 {
        self.start.wrapping_add(self.bytes.len() as u32)
    }

    /// Appends any new bytes from a segment, and returns how many there were.
    pub(super) fn append(&mut self, segment: &Segment<'_>) -> usize {
        if segment.control == Some(Control::Rst) {
            self.close = Some(Control::Rst);
        }

        // We don't acknowledge a segment that comes after a gap, so the sender will retransmit it.
        let known = self.end().wrapping_sub(segment.sequence) as usize;
        let Some(new) = segment.payload.get(known..) else { return 0 };
        if self.close.is_some() || self.bytes.len() >= HELD_MAX {
            return 0;
        }
        self.bytes.extend_from_slice(new);

        // As with the proxies, held bytes never arrive if their sender closes or dies.
        if segment.control == Some(Control::Fin) {
            self.close = Some(if self.bytes.is_empty() { Control::Fin } else { Control::Rst });
        }
        new.len()
    }

    /// Forgets the bytes before `ack`. Returns whether anything is left to deliver.
    pub(super) fn acknowledge(&mut self, ack: u32) -> bool {
        let is_beyond = is_before(self.end(), ack);
        if is_before(self.start, ack) {
            let count = (ack.wrapping_sub(self.start) as usize).min(self.bytes.len());
            self.bytes.drain(..count);
            self.start = ack;
        }

        match self.close {
            None => !self.bytes.is_empty(),
            Some(Control::Fin) => !is_beyond,
            Some(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(sequence: u32, payload: &[u8]) -> Segment<'_> {
        let address = "10.0.0.1:1".parse().unwrap();
        Segment {
            source: address,
            destination: address,
            control: None,
            sequence,
            ack: None,
            window: 0,
            payload,
        }
    }

    #[test]
    fn repetitions_and_gaps_add_nothing_even_where_the_numbers_wrap() {
        let mut held = Held::new(u32::MAX);
        assert_eq!(held.append(&segment(u32::MAX, b"abc")), 3);
        assert_eq!(held.append(&segment(u32::MAX, b"ab")), 0);
        assert_eq!(held.append(&segment(3, b"e")), 0);
        assert_eq!(held.append(&segment(1, b"cd")), 1);

        assert!(held.acknowledge(1));
        assert_eq!(held.bytes, b"cd");
        assert!(!held.acknowledge(3));
    }
}
