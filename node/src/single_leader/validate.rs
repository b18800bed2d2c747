//! The checks that a message must pass before the protocol acts on it.
//!
//! The peer port has no authentication, so any process that knows the cluster's name can send any
//! bytes while posing as any node. No message may crash the node or make it exceed its memory
//! limits. If no correct node could have sent a message, we reject, count and log it: for example,
//! an `Append` whose entries jump from index 5 to 7. Dropping a message is always safe, because the
//! network could lose it too.
//!
//! This is not Byzantine fault tolerance. We believe a forged message if a member could have sent
//! it, so it can change or destroy data.

use super::Core;
use super::action::Event;
use super::context::Context;
use super::leader::CHUNK_BYTES;
use super::log::{Entry, IMAGE_BYTES_MAX};
use super::message::{APPEND_ENTRIES_MAX, Message, Position, RingToken, SnapshotChunk};
use crate::codec;
use crate::state::{Change, InvalidRequest, MEMBERS_MAX};
use crate::types::{EntryId, LeaderId, NodeId};

/// The largest valid epoch or index. No real cluster gets this far, and adding two such numbers
/// can't overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// The most that one message can raise a node's epoch by. Without this limit, a single message
/// could use up all epochs, and no leader could ever be elected again. With it, that takes 2^38
/// messages.
pub(crate) const EPOCH_STEP_MAX: u64 = 1 << 24;

/// Why no correct node can have sent a message.
#[derive(Debug, thiserror::Error)]
enum InvalidMessage {
    #[error("the ring has too many nodes")]
    LargeRing,
    #[error("the incarnation is not attached to a response")]
    StrayIncarnation,
    #[error("the epoch is too large")]
    LargeEpoch,
    #[error("the index is too large")]
    LargeIndex,
    #[error("the message has too many entries")]
    TooManyEntries,
    #[error("the entries are not consecutive")]
    Gap,
    #[error("an entry is newer than its leader")]
    FutureEntry,
    #[error("an entry holds no command")]
    NoCommand,
    #[error("an entry is not encoded canonically")]
    PaddedEntry,
    #[error("the snapshot is newer than its leader")]
    FutureSnapshot,
    #[error("the snapshot is too large")]
    LargeSnapshot,
    #[error("the snapshot chunk has the wrong length")]
    ChunkLength,
    #[error("the sender is not the leader that it names")]
    WrongSender,
    #[error(transparent)]
    Request(#[from] InvalidRequest),
}

impl Message {
    /// Runs the stateless checks. Returns the highest epoch that the receiver may adopt from this
    /// message, or 0 if it adopts none.
    fn validate(&self, from: NodeId) -> Result<u64, InvalidMessage> {
        check_node(from)?;

        let epoch = match self {
            Message::PreVote { epoch, .. }
            | Message::PreVoteReply { epoch, .. }
            | Message::Vote { epoch, .. }
            | Message::VoteReply { epoch, .. }
            | Message::Position(Position { epoch, .. })
            | Message::Nominate { epoch }
            | Message::Refused { epoch, .. }
            | Message::Prepare { epoch, .. }
            | Message::Promise { epoch, .. }
            | Message::Accept { epoch, .. }
            | Message::Accepted { epoch, .. }
            | Message::Nack { epoch, .. } => *epoch,
            Message::RingToken(RingToken { epoch, seen, .. }) => {
                ensure(seen.len() <= 2 * MEMBERS_MAX, InvalidMessage::LargeRing)?;
                *epoch
            }
            Message::Chosen { leader_id } => {
                check_node(leader_id.node)?;
                leader_id.epoch
            }
            Message::Append { leader_id, prev, entries, .. } => {
                check_sender(*leader_id, from)?;
                check_entries(*leader_id, *prev, entries)?;
                leader_id.epoch
            }
            // A follower passes these entries on, so the sender is not the leader.
            Message::Relayed { leader_id, prev, entries, .. } => {
                check_entries(*leader_id, *prev, entries)?;
                leader_id.epoch
            }
            Message::Snapshot(chunk) => {
                check_sender(chunk.leader_id, from)?;
                check_snapshot_chunk(chunk)?;
                chunk.leader_id.epoch
            }
            Message::Forward { request, .. } => {
                request.validate()?;
                0
            }
            Message::WithIncarnation { response, .. } => {
                let valid = response.message().is_some_and(|inner| inner.responds_to().is_some());
                ensure(valid, InvalidMessage::StrayIncarnation)?;
                0
            }
            // These are only compared with what the receiver already knows.
            Message::PositionRequest { .. }
            | Message::RingAck { .. }
            | Message::Alive { .. }
            | Message::Matched { .. }
            | Message::Received { .. }
            | Message::Applied { .. }
            | Message::Mismatch { .. }
            | Message::SnapshotAck { .. }
            | Message::Forwarded { .. }
            | Message::Bootstrap { .. }
            | Message::Admitted { .. }
            | Message::TimeoutNow { .. }
            | Message::Removed { .. }
            | Message::ChainPosition { .. } => 0,
        };

        ensure(epoch <= NUMBER_MAX, InvalidMessage::LargeEpoch)?;
        Ok(epoch)
    }
}

impl Core {
    /// Whether the protocol may act on a message.
    pub(crate) fn accepts(&mut self, from: NodeId, message: &Message) -> bool {
        let epoch = match message.validate(from) {
            Ok(epoch) => epoch,
            Err(why) => {
                self.cx.reject(from, why.to_string());
                return false;
            }
        };
        if from == self.cx.me || self.cx.is_disk_backlog_full() || !self.listens_to(from, message) {
            return false;
        }

        let reachable = self.cx.hard.epoch() + EPOCH_STEP_MAX;
        if epoch > reachable {
            // A node that really is this far behind will catch up over the next messages.
            self.cx.reject(from, "the epoch is too far ahead");
            self.enter_epoch(reachable);
            return false;
        }

        self.cx.disk.votes() || message.concerns_non_voters()
    }

    /// Filters messages from nodes that aren't in our configuration.
    ///
    /// We drop their responses, as etcd's `RawNode.Step` does. Their requests may come from a newer
    /// configuration, so we only drop requests while we are hearing from a leader (Raft thesis,
    /// section 4.2.3).
    fn listens_to(&mut self, from: NodeId, message: &Message) -> bool {
        if self.cx.membership.contains(from) || self.follows(from) {
            return true;
        }

        match message {
            Message::PreVote { .. }
            | Message::Vote { .. }
            | Message::PositionRequest { .. }
            | Message::RingToken(_)
            | Message::Nominate { .. }
            | Message::Prepare { .. }
            | Message::Accept { .. } => self.cx.notify_removed(from),
            Message::Append { .. }
            | Message::Snapshot(_)
            | Message::Relayed { .. }
            | Message::Chosen { .. } => {}
            // Their handlers check the sender.
            Message::Forward { .. } | Message::Forwarded { .. } => return true,
            _ => return false,
        }
        !self.hears_leader()
    }
}

impl Context {
    /// Counts a message that no correct node sends. Logs the 1st, 2nd, 4th, 8th and so on, so that
    /// a flood cannot fill the disk.
    pub(crate) fn reject(&mut self, from: NodeId, why: impl Into<String>) {
        self.counters.messages_rejected += 1;
        let count = self.counters.messages_rejected;
        if count.is_power_of_two() {
            self.report(Event::Rejected { from, why: why.into(), count });
        }
    }
}

fn check_entries(
    leader_id: LeaderId,
    prev: EntryId,
    entries: &[Entry],
) -> Result<(), InvalidMessage> {
    ensure(prev.index <= NUMBER_MAX, InvalidMessage::LargeIndex)?;
    ensure(entries.len() <= APPEND_ENTRIES_MAX, InvalidMessage::TooManyEntries)?;

    for (index, entry) in (prev.index + 1..).zip(entries) {
        ensure(entry.id.index == index, InvalidMessage::Gap)?;
        ensure(entry.id.leader_id.epoch <= leader_id.epoch, InvalidMessage::FutureEntry)?;
        let change: Change = codec::decode(&entry.change.0).ok_or(InvalidMessage::NoCommand)?;
        change.validate()?;
        // Postcard accepts padded numbers, but we recognize configurations by their first byte.
        ensure(entry.change.0[0] < 0x80, InvalidMessage::PaddedEntry)?;
    }
    Ok(())
}

fn check_snapshot_chunk(message: &SnapshotChunk) -> Result<(), InvalidMessage> {
    let SnapshotChunk { leader_id, last, size, offset, chunk, .. } = message;
    let fits_leader = last.leader_id.epoch <= leader_id.epoch && last.index <= NUMBER_MAX;
    ensure(fits_leader, InvalidMessage::FutureSnapshot)?;
    ensure(*size <= IMAGE_BYTES_MAX, InvalidMessage::LargeSnapshot)?;

    // An empty chunk is a heartbeat. Otherwise, only the last chunk may be shorter than
    // `CHUNK_BYTES`.
    let expected = size.saturating_sub(*offset).min(CHUNK_BYTES as u64);
    let has_right_length = chunk.0.is_empty() || chunk.0.len() as u64 == expected;
    ensure(has_right_length, InvalidMessage::ChunkLength)
}

fn check_sender(leader_id: LeaderId, from: NodeId) -> Result<(), InvalidMessage> {
    ensure(leader_id.node == from, InvalidMessage::WrongSender)
}

fn check_node(node: NodeId) -> Result<(), InvalidMessage> {
    ensure(node.0 > 0, InvalidRequest::NodeZero.into())
}

fn ensure(holds: bool, error: InvalidMessage) -> Result<(), InvalidMessage> {
    if holds { Ok(()) } else { Err(error) }
}
