//! The entry: what replication moves, compares and cuts, and how it is named.
//!
//! An entry's identity is (epoch, leader, index). With majority elections an epoch has one leader
//! and the leader's name adds nothing; without them two leaders can share an epoch, and then their
//! entries at one index are different entries. Every comparison in the core is between identities.

use std::fmt;
use std::sync::Arc;

use serde::de::{Deserializer, Error, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::single_leader::message::Message;
use crate::state::Change;
use crate::types::{EntryId, WallTime};

/// One entry of the replicated log. Cheap to clone: the change is shared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// Its identity.
    pub(crate) id: EntryId,
    /// When its leader appended it, by the leader's wall clock. Clocks differ and step, so it may
    /// be earlier than that of the entry before it.
    pub(crate) written: WallTime,
    /// The change, encoded once by the leader; log, frames and followers copy the bytes.
    pub(crate) change: Encoded,
}

/// Bytes shared between the log in memory, the log on disk and the frames on their way.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Encoded(pub Arc<[u8]>);

impl Encoded {
    /// Encodes a change.
    ///
    /// # Panics
    /// Never: encoding plain data into memory cannot fail.
    pub(crate) fn new(change: &Change) -> Self {
        Encoded(Arc::from(crate::codec::encode(change)))
    }

    /// Whether it names the members of the cluster, without decoding it.
    pub(crate) fn is_configuration(&self) -> bool {
        Change::is_configuration(&self.0)
    }

    /// The change.
    ///
    /// # Panics
    /// When the bytes are no change. They were written by this version (frames and records carry
    /// it) and have passed a checksum, so there is no state that other nodes would agree with.
    pub(crate) fn decode(&self) -> Change {
        postcard::from_bytes(&self.0).expect("an entry of this version holds a change")
    }

    /// Encodes a message that is a part of another.
    pub(crate) fn of(message: &Message) -> Self {
        Encoded(Arc::from(crate::codec::encode(message)))
    }

    /// The message. `None` when the bytes are none.
    pub(crate) fn message(&self) -> Option<Message> {
        crate::codec::decode(&self.0)
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Bytes;
        impl Visitor<'_> for Bytes {
            type Value = Encoded;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Encoded, E> {
                Ok(Encoded(Arc::from(bytes)))
            }
        }
        deserializer.deserialize_bytes(Bytes)
    }
}
