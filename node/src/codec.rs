//! Decodes bytes from the network with bounded memory and stack use.
//!
//! Limiting the input length is not enough. One byte of postcard can decode to a 70-byte enum
//! value, and a recursive type can be nested until the stack overflows.

use std::cell::Cell;

use postcard::de_flavors::{Flavor, Slice};
use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// The most tag, number and length bytes in one message; see [`decode_within`]. The largest valid
/// message is a list of 100,000 keys and values, whose lengths take about 270,000 bytes.
const MESSAGE_STRUCTURE_MAX: usize = 400_000;

/// The nesting limit. The deepest valid value is a replayed response that holds a transaction's
/// results.
const DEPTH_MAX: u8 = 2;

/// Encodes a value as postcard.
pub(crate) fn encode(value: &impl serde::Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("encoding into memory cannot fail")
}

/// Prefixes a payload with its length and CRC32C, each as a little-endian `u32`.
pub(crate) fn frame(payload: &[u8]) -> Vec<u8> {
    let length = payload.len() as u32;
    let checksum = crc32c::crc32c(payload);
    [&length.to_le_bytes(), &checksum.to_le_bytes(), payload].concat()
}

/// Decodes one message. Returns `None` if the bytes are malformed or exceed the limits.
pub(crate) fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Option<T> {
    decode_within(bytes, MESSAGE_STRUCTURE_MAX)
}

/// Decodes a value that takes up all of `bytes`. At most `structure_max` bytes may be tags, numbers
/// and lengths; string contents don't count. Every collection element needs at least one such byte,
/// so this bounds the number of allocations.
pub(crate) fn decode_within<'de, T: Deserialize<'de>>(
    bytes: &'de [u8],
    structure_max: usize,
) -> Option<T> {
    let input = BoundedInput { bytes: Slice::new(bytes), left: structure_max };
    let mut deserializer = postcard::Deserializer::from_flavor(input);
    let value = T::deserialize(&mut deserializer).ok()?;

    let unread = deserializer.finalize().ok()?;
    unread.is_empty().then_some(value)
}

/// For `#[serde(deserialize_with)]` on the recursive fields of a type: limits their depth.
pub(crate) fn nested<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    thread_local!(static DEPTH: Cell<u8> = const { Cell::new(0) });
    let depth = DEPTH.get();
    if depth >= DEPTH_MAX {
        return Err(D::Error::custom("nested too deeply"));
    }

    DEPTH.set(depth + 1);
    let value = T::deserialize(deserializer);
    DEPTH.set(depth);
    value
}

/// An input that fails after a number of single-byte reads.
struct BoundedInput<'de> {
    bytes: Slice<'de>,
    left: usize,
}

impl<'de> Flavor<'de> for BoundedInput<'de> {
    type Remainder = &'de [u8];
    type Source = &'de [u8];

    fn pop(&mut self) -> postcard::Result<u8> {
        self.left = self.left.checked_sub(1).ok_or(postcard::Error::DeserializeBadEncoding)?;
        self.bytes.pop()
    }

    fn size_hint(&self) -> Option<usize> {
        self.bytes.size_hint()
    }

    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'de [u8]> {
        self.bytes.try_take_n(count)
    }

    fn finalize(self) -> postcard::Result<&'de [u8]> {
        self.bytes.finalize()
    }
}
