//! Builds and parses frames. A frame is what we write in one call; [`super`] documents its layout.

use super::{MAX_FRAME_BODY, Record};

pub(super) const FRAME_HEADER: usize = 16;
pub(super) const RECORD_HEADER: usize = 5;
/// The smallest possible frame, with one empty record.
const MIN_FRAME_BYTES: usize = FRAME_HEADER + RECORD_HEADER;

/// The bit in the length field that marks a frame as written before all earlier frames were synced.
const LOOSE: u32 = 1 << 31;
const _: () = assert!(MAX_FRAME_BODY < LOOSE as usize);

/// A frame's position in the log. The checksum covers it, so a frame is invalid anywhere else.
#[derive(Clone, Copy, Debug)]
pub(super) struct FramePosition {
    pub(super) segment: u64,
    pub(super) offset: u64,
}

#[derive(Debug)]
pub(super) struct Frame<'a> {
    pub(super) sequence: u64,
    /// Whether earlier frames may be missing although this one is intact.
    pub(super) is_loose: bool,
    pub(super) body: &'a [u8],
}

/// Why there is no frame at a position.
#[derive(Debug)]
pub(super) enum FrameDefect {
    /// The length is zero. If only zeros follow, this is where the log ends.
    End,
    /// The length exceeds the limit or the segment.
    Length(u32),
    Checksum {
        stored: u32,
        computed: u32,
    },
    /// An intact frame with an unexpected sequence number.
    Gap {
        expected: u64,
        got: u64,
    },
}

impl std::fmt::Display for FrameDefect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FrameDefect::End => write!(f, "a length of 0"),
            FrameDefect::Length(length) => write!(f, "a length of {length} bytes"),
            FrameDefect::Checksum { stored, computed } => {
                write!(f, "checksum {stored:08x} over bytes that sum to {computed:08x}")
            }
            FrameDefect::Gap { got, .. } => write!(f, "frame {got}; those between are gone"),
        }
    }
}

/// Clears the buffer and reserves room for the header.
pub(super) fn begin(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.resize(FRAME_HEADER, 0);
}

/// Appends a record to the frame. The caller must have checked the payload's length.
pub(super) fn push(buffer: &mut Vec<u8>, record: &Record) {
    buffer.extend_from_slice(&(record.payload.len() as u32).to_le_bytes());
    buffer.push(record.kind);
    buffer.extend_from_slice(&record.payload);
}

/// Fills in the header.
pub(super) fn seal(buffer: &mut [u8], place: FramePosition, sequence: u64, is_loose: bool) {
    let length = (buffer.len() - FRAME_HEADER) as u32;
    let length_field = if is_loose { length | LOOSE } else { length };
    buffer[4..8].copy_from_slice(&length_field.to_le_bytes());
    buffer[8..16].copy_from_slice(&sequence.to_le_bytes());

    let sum = checksum(&buffer[4..], place);
    buffer[..4].copy_from_slice(&sum.to_le_bytes());
}

/// Parses the frame at the start of `bytes`, which must extend to the segment's end.
pub(super) fn parse(bytes: &[u8], place: FramePosition) -> Result<Frame<'_>, FrameDefect> {
    let Some((header, rest)) = bytes.split_first_chunk::<FRAME_HEADER>() else {
        return Err(FrameDefect::End);
    };

    let (length, is_loose) = split_length_field(u32_at(header, 4));
    if length == 0 {
        return Err(FrameDefect::End);
    }
    let size = length as usize;
    if size > MAX_FRAME_BODY || size > rest.len() {
        return Err(FrameDefect::Length(length));
    }

    let stored = u32_at(header, 0);
    let computed = checksum(&bytes[4..FRAME_HEADER + size], place);
    if stored != computed {
        return Err(FrameDefect::Checksum { stored, computed });
    }
    Ok(Frame { sequence: u64_at(header, 8), is_loose, body: &rest[..size] })
}

/// Splits the length field into the length and the [`LOOSE`] bit.
fn split_length_field(field: u32) -> (u32, bool) {
    (field & !LOOSE, field & LOOSE != 0)
}

/// For seeded bugs: accepts a frame whose checksum is wrong.
pub(super) fn parse_unchecked(bytes: &[u8]) -> Frame<'_> {
    let (length, is_loose) = split_length_field(u32_at(bytes, 4));
    let end = FRAME_HEADER + length as usize;
    Frame { sequence: u64_at(bytes, 8), is_loose, body: &bytes[FRAME_HEADER..end] }
}

/// The range of sequence numbers that a frame can plausibly have, when we search for one.
#[derive(Clone, Copy)]
pub(super) struct SequenceWindow {
    /// The last known sequence number.
    pub(super) last: u64,
    /// The number of segment bytes between the last known frame and where the search starts.
    pub(super) gap: u64,
}

impl SequenceWindow {
    /// Whether a frame that starts `at` bytes into the search can have this number.
    fn allows(self, sequence: u64, at: u64) -> bool {
        let frames_between = (self.gap + at) / MIN_FRAME_BYTES as u64;
        sequence > self.last && sequence <= self.last.saturating_add(1 + frames_between)
    }
}

/// Searches for an intact frame that starts before byte `used`, and whose loose flag equals
/// `is_loose`. Returns its offset in `bytes`, which runs from `place` to the segment's end.
///
/// Sequence numbers are consecutive and a frame has at least 21 bytes, so only a few numbers are
/// possible at each offset. Checking that first keeps the search linear and rules out accidental
/// matches.
pub(super) fn find_intact(
    bytes: &[u8],
    used: usize,
    place: FramePosition,
    window: SequenceWindow,
    is_loose: bool,
) -> Option<usize> {
    // Stop once there is no room left for even the smallest frame.
    let end = used.min(bytes.len().saturating_sub(MIN_FRAME_BYTES - 1));
    for at in 0..end {
        let candidate = &bytes[at..];
        if !window.allows(u64_at(candidate, 8), at as u64) {
            continue;
        }

        let position = FramePosition { offset: place.offset + at as u64, ..place };
        if parse(candidate, position).is_ok_and(|frame| frame.is_loose == is_loose) {
            return Some(at);
        }
    }
    None
}

/// Decodes a frame's body, and appends its records. Returns `None` if the body is malformed.
pub(super) fn decode(mut body: &[u8], records: &mut Vec<Record>) -> Option<()> {
    while !body.is_empty() {
        let (header, rest) = body.split_first_chunk::<RECORD_HEADER>()?;
        let (payload, rest) = rest.split_at_checked(u32_at(header, 0) as usize)?;
        records.push(Record { kind: header[4], payload: payload.to_vec() });
        body = rest;
    }
    Some(())
}

/// The CRC32C over the segment number, the offset, and the frame after its checksum field.
fn checksum(behind: &[u8], place: FramePosition) -> u32 {
    let mut seed = [0; 16];
    seed[..8].copy_from_slice(&place.segment.to_le_bytes());
    seed[8..].copy_from_slice(&place.offset.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&seed), behind)
}

/// Reads a little-endian `u32`. The caller must have checked the length.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: FramePosition = FramePosition { segment: 3, offset: 4096 };

    fn sealed(place: FramePosition, sequence: u64, payloads: &[&[u8]]) -> Vec<u8> {
        let mut buffer = Vec::new();
        begin(&mut buffer);
        for payload in payloads {
            push(&mut buffer, &Record { kind: 7, payload: payload.to_vec() });
        }
        seal(&mut buffer, place, sequence, false);
        buffer
    }

    #[test]
    fn the_layout_is_the_documented_one() {
        let frame = sealed(PLACE, 9, &[b"abc"]);
        let mut sum = crc32c::crc32c(&3u64.to_le_bytes());
        sum = crc32c::crc32c_append(sum, &4096u64.to_le_bytes());
        sum = crc32c::crc32c_append(sum, b"\x08\0\0\0\x09\0\0\0\0\0\0\0\x03\0\0\0\x07abc");
        assert_eq!(frame[..4], sum.to_le_bytes());
        assert_eq!(&frame[4..], b"\x08\0\0\0\x09\0\0\0\0\0\0\0\x03\0\0\0\x07abc");
    }

    #[test]
    fn a_frame_is_valid_only_in_its_own_segment_and_at_its_own_offset() {
        let frame = sealed(PLACE, 9, &[b"abc", b""]);
        let mut records = Vec::new();
        decode(parse(&frame, PLACE).unwrap().body, &mut records).unwrap();
        assert_eq!(records.len(), 2);
        for other in
            [FramePosition { segment: 4, ..PLACE }, FramePosition { offset: 4097, ..PLACE }]
        {
            assert!(matches!(parse(&frame, other), Err(FrameDefect::Checksum { .. })));
        }
    }

    #[test]
    fn an_intact_frame_is_found_at_any_later_byte_and_a_stale_one_is_not() {
        for gap in 1..64 {
            let there = FramePosition { offset: PLACE.offset + gap as u64, ..PLACE };
            let mut bytes = vec![0xA5; gap];
            bytes.extend(sealed(there, 6, &[b"x"]));
            let after = |last| SequenceWindow { last, gap: 0 };
            assert_eq!(find_intact(&bytes, bytes.len(), PLACE, after(5), false), Some(gap));
            let older = find_intact(&bytes, bytes.len(), PLACE, after(6), false);
            assert_eq!(older, None, "an older sequence does not count");
        }
    }

    #[test]
    fn a_malformed_body_is_rejected() {
        assert!(decode(&[9, 0, 0, 0, 1, 2], &mut Vec::new()).is_none());
        assert!(decode(&[0, 0], &mut Vec::new()).is_none());
    }
}
