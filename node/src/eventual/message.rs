//! The messages between nodes. A batch's messages for the same node travel together in one frame.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::placement::NodeSet;
use super::record::{RECORD_BYTES_MAX, Record, VersionVector};
use super::store::Sequence;
use super::timestamp::Timestamp;
use super::writer::{Update, WRITTEN_BYTES_MAX};
use crate::codec;
use crate::settings::eventual::EventualSettings;
use crate::state::{Refusal, check_key, check_value};

/// A frame's first byte. No single-leader message starts with this byte.
const FORMAT: u8 = 0xe1;

/// We close a frame or a feed batch once it reaches this size.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// The limit for `codec::decode_within`. Tags, numbers and lengths make up less than half of a
/// record.
const STRUCTURE_MAX: usize = BATCH_BYTES + RECORD_BYTES_MAX / 2;

/// A message's estimated size, not counting its key and record.
const MESSAGE_BYTES: usize = 64;

/// Identifies one process of a node. The node picks a new random number each time it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BootId(pub(super) u64);

/// Identifies one request phase at the coordinator.
pub(super) type Round = u64;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Frame {
    pub(super) from: BootId,
    /// The receiver's boot ID, as last heard by the sender. If the receiver has restarted since, it
    /// ignores the messages.
    pub(super) to: BootId,
    /// The sender's hybrid logical clock.
    pub(super) clock: Timestamp,
    pub(super) messages: Vec<Message>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// The sender has the receiver's feed on disk up to here. This is also the heartbeat.
    Position(Sequence),
    /// All records for the receiver that changed after `after` and up to `upto`.
    Changes { after: Sequence, upto: Sequence, records: Vec<(Arc<str>, Arc<Record>)> },
    /// Asks for a key's record.
    Read { round: Round, key: Arc<str> },
    /// The response to `Read`. The record is already on the sender's disk.
    Found { round: Round, record: Option<Arc<Record>> },
    /// Asks a replica to be the writer of an update; see `Engine::write` for `read`.
    Write { round: Round, key: Arc<str>, update: Update, read: Option<Arc<Record>>, hints: NodeSet },
    /// The response to `Write`: the resulting record, which may not be on the sender's disk yet. A
    /// replica also uses this message to refuse a `Store`.
    Written { round: Round, result: Result<Arc<Record>, Refusal> },
    /// Asks the receiver to merge a record and later deliver it to the nodes in `hints`. Without a
    /// round, no response is sent.
    Store { round: Option<Round>, key: Arc<str>, record: Arc<Record>, hints: NodeSet },
    /// The response to `Store`: the record is on the sender's disk.
    Stored { round: Round },
}

impl Frame {
    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![FORMAT]).expect("encoding into memory cannot fail")
    }

    /// Decodes a frame. Returns `None` if no node with these settings could have sent it.
    pub(super) fn decode(bytes: &[u8], settings: &EventualSettings) -> Option<Frame> {
        let frame: Frame = codec::decode_within(bytes.strip_prefix(&[FORMAT])?, STRUCTURE_MAX)?;
        frame.messages.iter().all(|message| message.is_valid(settings)).then_some(frame)
    }
}

impl Message {
    fn is_valid(&self, settings: &EventualSettings) -> bool {
        let is_key = |key: &str| check_key(key).is_ok();
        let is_record =
            |record: &Record| record.fits(settings) && record.bytes() <= RECORD_BYTES_MAX;

        match self {
            Message::Position(_) | Message::Stored { .. } => true,
            Message::Changes { records, .. } => {
                records.iter().all(|(key, record)| is_key(key) && is_record(record))
            }
            Message::Read { key, .. } => is_key(key),
            Message::Found { record, .. } => record.as_deref().is_none_or(is_record),
            Message::Write { key, update, read, .. } => {
                is_key(key) && update.is_valid() && read.as_deref().is_none_or(is_record)
            }
            Message::Written { result, .. } => result.as_deref().ok().is_none_or(is_record),
            Message::Store { key, record, .. } => is_key(key) && is_record(record),
        }
    }

    /// An upper bound on the encoded size.
    pub(super) fn bytes(&self) -> usize {
        let optional = |record: Option<&Record>| record.map_or(0, Record::bytes);
        let contents: usize = match self {
            Message::Position(_) | Message::Stored { .. } => 0,
            Message::Changes { records, .. } => {
                records.iter().map(|(key, record)| key.len() + record.bytes()).sum()
            }
            Message::Read { key, .. } => key.len(),
            Message::Found { record, .. } => optional(record.as_deref()),
            Message::Write { key, update, read, .. } => {
                key.len() + update.bytes() + optional(read.as_deref())
            }
            Message::Written { result, .. } => optional(result.as_deref().ok()),
            Message::Store { key, record, .. } => key.len() + record.bytes(),
        };
        MESSAGE_BYTES + contents
    }
}

impl Update {
    pub(super) fn is_valid(&self) -> bool {
        let value = if let Update::Put { value, .. } = self { value.as_deref() } else { None };
        value.is_none_or(|value| check_value(value).is_ok()) && self.bytes() <= WRITTEN_BYTES_MAX
    }

    fn bytes(&self) -> usize {
        let Update::Put { value, context } = self else { return 0 };
        value.as_deref().map_or(0, str::len) + context.as_ref().map_or(0, VersionVector::bytes)
    }
}
