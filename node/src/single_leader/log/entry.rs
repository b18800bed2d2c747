//! A log entry, with its command as shared bytes.

use std::fmt;
use std::sync::Arc;

use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::single_leader::message::Message;
use crate::state::Change;
use crate::types::{EntryId, WallTime};

/// A log entry. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: EntryId,
    /// When the entry was written, by the leader's wall clock. It can be earlier than the previous
    /// entry's time.
    pub(crate) written: WallTime,
    /// The encoded change. The leader encodes it once; the log and the frames copy the bytes.
    pub(crate) change: SharedBytes,
}

/// Shared bytes that are serialized as one block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SharedBytes(pub Arc<[u8]>);

impl SharedBytes {
    pub(crate) fn new(change: &Change) -> Self {
        SharedBytes(Arc::from(crate::codec::encode(change)))
    }

    pub(crate) fn is_configuration(&self) -> bool {
        Change::is_configuration(&self.0)
    }

    /// Decodes the change, and panics if the bytes are malformed. That can't normally happen: we
    /// validate entries from the network before storing them, and entries on disk have a checksum.
    pub(crate) fn decode(&self) -> Change {
        postcard::from_bytes(&self.0).expect("an entry of this version holds a change")
    }

    /// Encodes a message that is nested in another.
    pub(crate) fn from_message(message: &Message) -> Self {
        SharedBytes(Arc::from(crate::codec::encode(message)))
    }

    /// Decodes a nested message. Returns `None` if the bytes are malformed.
    pub(crate) fn message(&self) -> Option<Message> {
        crate::codec::decode(&self.0)
    }
}

impl Serialize for SharedBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for SharedBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Bytes;
        impl Visitor<'_> for Bytes {
            type Value = SharedBytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<SharedBytes, E> {
                Ok(SharedBytes(Arc::from(bytes)))
            }
        }
        deserializer.deserialize_bytes(Bytes)
    }
}
