//! A state machine snapshot, and its image: the bytes that we save and send.

use serde::{Deserialize, Serialize};

use super::EpochCache;
use crate::codec;
use crate::state::{QUOTA_BYTES, Shard, State};
use crate::types::{EntryId, WallTime};

/// The largest image that we accept from another node, since we assemble it in memory.
pub(crate) const IMAGE_BYTES_MAX: u64 = 1 << 30;

/// A snapshot's structure limit (see `codec::decode_within`). Each key or resource counts at least
/// 64 bytes against the quota. A small one needs 2 bytes for its lengths, and up to 11 more for a
/// token.
const IMAGE_STRUCTURE_MAX: usize = QUOTA_BYTES / 4;

const IMAGE_VERSION: u8 = 5;

/// The image version for a group in a sharded store. Such an image ends with the group's [`Shard`].
const SHARD_IMAGE_VERSION: u8 = IMAGE_VERSION | 0x40;

/// The state machine after the entry `last`, which was written at `written`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) last: EntryId,
    pub(crate) written: WallTime,
    pub(crate) epochs: EpochCache,
    pub(crate) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ImageError {
    #[error(
        "expected snapshot version {IMAGE_VERSION}, got {0}; \
         help: start the version of splitbrain that wrote it"
    )]
    Version(u8),
    #[error("expected an intact snapshot, got other bytes; help: restore it from a copy")]
    Damaged,
}

impl Default for Snapshot {
    /// The state before the first entry.
    fn default() -> Self {
        Snapshot {
            last: EntryId::ORIGIN,
            written: WallTime::default(),
            epochs: EpochCache::default(),
            state: State::default(),
        }
    }
}

impl Snapshot {
    /// Encodes the image: a version byte, the body's CRC32C, and the body in postcard.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let image = vec![IMAGE_VERSION, 0, 0, 0, 0];
        let mut image = postcard::to_extend(self, image).expect("plain data encodes into memory");
        if let Some(shard) = self.state.shard() {
            image[0] = SHARD_IMAGE_VERSION;
            image.extend(codec::encode(shard));
        }

        let sum = crc32c::crc32c(&image[5..]);
        image[1..5].copy_from_slice(&sum.to_le_bytes());
        image
    }

    pub(crate) fn decode(image: &[u8]) -> Result<Self, ImageError> {
        let Some((&[version, ref sum @ ..], body)) = image.split_first_chunk::<5>() else {
            return Err(ImageError::Damaged);
        };
        if version != IMAGE_VERSION && version != SHARD_IMAGE_VERSION {
            return Err(ImageError::Version(version));
        }
        if crc32c::crc32c(body) != u32::from_le_bytes(*sum) {
            return Err(ImageError::Damaged);
        }

        let snapshot = match version {
            IMAGE_VERSION => codec::decode_within(body, IMAGE_STRUCTURE_MAX),
            _ => Snapshot::decode_with_shard(body),
        };
        snapshot.filter(Snapshot::is_valid).ok_or(ImageError::Damaged)
    }

    /// Decodes an image body in the [`SHARD_IMAGE_VERSION`] format.
    fn decode_with_shard(body: &[u8]) -> Option<Self> {
        let (mut snapshot, shard): (Snapshot, Shard) =
            codec::decode_within(body, IMAGE_STRUCTURE_MAX)?;
        snapshot.state.set_shard(shard);
        Some(snapshot)
    }

    /// Whether a decoded snapshot's parts are consistent with each other.
    fn is_valid(&self) -> bool {
        let index = self.last.index;
        index == self.state.applied() && self.epochs.is_valid_upto(index) && self.state.is_valid()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Change, Command};

    #[test]
    fn a_snapshot_is_decoded_with_its_idempotency_keys_unless_a_byte_is_changed_or_missing() {
        let mut snapshot = Snapshot::default();
        let command = Command::Increment { key: "n".into(), by: 1 };
        snapshot.state.apply(1, Change { command, key: Some("once".into()) });
        snapshot.last.index = 1;
        let image = snapshot.encode();
        assert_eq!(Snapshot::decode(&image), Ok(snapshot));
        for at in 0..image.len() {
            let mut changed = image.clone();
            changed[at] ^= 0x20;
            Snapshot::decode(&changed).unwrap_err();
            Snapshot::decode(&image[..at]).unwrap_err();
        }
    }
}
