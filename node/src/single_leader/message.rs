//! The messages between nodes.
//!
//! A message can be lost, delayed, reordered or duplicated. The exception is [`Message::Forward`],
//! which relies on the transport never sending a frame twice. The order of the variants and fields
//! is the wire format.

use serde::{Deserialize, Serialize};

use super::disk_identity::Incarnation;
use super::hard_state::Ballot;
use super::log::{Entry, SharedBytes};
use crate::request::{Outcome, Request, RequestId};
use crate::types::{EntryId, LeaderId, NodeId};

/// The most entries in one `Append`. `APPEND_BYTES_MAX` limits their size, though a single entry
/// may exceed it. A frame that large crosses a loopback link in about a millisecond, so it doesn't
/// delay heartbeats.
pub(crate) const APPEND_ENTRIES_MAX: usize = 4096;
pub(crate) const APPEND_BYTES_MAX: u64 = 1 << 20;

/// A message between nodes. In all variants, `last` is the sender's last entry, and `leader_id` is
/// the leader that sends or receives the message. A `round` numbers a leader's heartbeats, and
/// responses echo it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Asks whether the receiver would vote in `epoch`. It changes no state, so a node that cannot
    /// win does not disturb the leader (Raft thesis, section 9.6).
    PreVote {
        epoch: u64,
        last: EntryId,
    },
    /// The response to `PreVote`. `asked` is the requested epoch, and `epoch` is the sender's own.
    PreVoteReply {
        asked: u64,
        epoch: u64,
        granted: bool,
    },
    /// Raft's `RequestVote`.
    Vote {
        epoch: u64,
        last: EntryId,
    },
    VoteReply {
        epoch: u64,
        granted: bool,
    },
    /// Asks for a [`Position`]. `poll` is a random number that the response echoes.
    PositionRequest {
        poll: u64,
        last: EntryId,
    },
    Position(Position),
    RingToken(RingToken),
    /// Acknowledges a token to the previous node in the ring.
    RingAck {
        origin: NodeId,
        poll: u64,
    },
    /// Asks the receiver to campaign. `epoch` is the highest epoch that the sender has heard of.
    Nominate {
        epoch: u64,
    },
    /// Raft's `AppendEntries`, or a heartbeat if `entries` is empty. `confirmed` is a round that
    /// the receiver responded to before a majority confirmed the leader again
    /// (`follower/freshness.rs`).
    Append {
        leader_id: LeaderId,
        round: u64,
        prev: EntryId,
        entries: Vec<Entry>,
        committed: u64,
        confirmed: RoundId,
    },
    /// A heartbeat response that confirms no entries.
    Alive {
        leader_id: LeaderId,
        round: u64,
        boot_id: u64,
    },
    /// The sender's log on disk matches the leader's up to an entry.
    Matched {
        leader_id: LeaderId,
        round: u64,
        boot_id: u64,
        upto: EntryId,
    },
    /// The sender's in-memory log matches the leader's up to an entry. Sent with `level=received`.
    Received {
        leader_id: LeaderId,
        upto: EntryId,
    },
    /// The sender has applied the leader's log up to an entry. Sent with `level=applied`.
    Applied {
        leader_id: LeaderId,
        upto: EntryId,
    },
    /// The sender lacks the entry at index `prev`. `hint` is its last entry that the leader may
    /// have too. A hint at or after `prev` means that the sender has compacted all earlier entries.
    Mismatch {
        leader_id: LeaderId,
        round: u64,
        prev: u64,
        hint: EntryId,
    },
    Snapshot(SnapshotChunk),
    /// The sender has the first `upto` bytes of the snapshot that ends with `last`.
    SnapshotAck {
        leader_id: LeaderId,
        round: u64,
        last: EntryId,
        upto: u64,
    },
    /// Fences an outdated leader. Carries the sender's epoch and the last leader that it
    /// recognized.
    Refused {
        epoch: u64,
        leader_id: LeaderId,
    },
    /// A client's request, which is forwarded at most once.
    Forward {
        id: RequestId,
        request: Request,
        timeout_ms: u64,
    },
    Forwarded {
        id: RequestId,
        outcome: Outcome,
    },
    /// Paxos, phase 1a. `configuration` is the entry whose members the proposer counts.
    Prepare {
        epoch: u64,
        ballot: Ballot,
        configuration: EntryId,
    },
    /// Paxos, phase 1b.
    Promise {
        epoch: u64,
        ballot: Ballot,
        last: EntryId,
        accepted: Option<(Ballot, NodeId)>,
    },
    /// Paxos, phase 2a.
    Accept {
        epoch: u64,
        ballot: Ballot,
        leader: NodeId,
    },
    /// Paxos, phase 2b.
    Accepted {
        epoch: u64,
        ballot: Ballot,
    },
    /// Refuses a ballot. Carries the sender's epoch, and the ballot that it promised in that epoch.
    Nack {
        epoch: u64,
        ballot: Ballot,
    },
    /// A majority has accepted this leader.
    Chosen {
        leader_id: LeaderId,
    },
    /// The sender started with an empty disk, and so did the nodes in `heard`. With `asks`, it
    /// wants a `Bootstrap` in return.
    Bootstrap {
        incarnation: Incarnation,
        heard: Vec<(NodeId, Incarnation)>,
        asks: bool,
    },
    /// A response to the leader from a disk that did not take part in the bootstrap. `votes` says
    /// whether some leader has admitted the disk.
    WithIncarnation {
        incarnation: Incarnation,
        votes: bool,
        response: SharedBytes,
    },
    /// Tells the receiver that the leader counts its disk from now on.
    Admitted {
        leader_id: LeaderId,
        incarnation: Incarnation,
    },
    /// A removed leader asks the receiver to campaign immediately (Raft thesis, section 3.10).
    TimeoutNow {
        leader_id: LeaderId,
    },
    /// The receiver isn't in the committed configuration at this index.
    Removed {
        index: u64,
    },
    /// With `topology=chain`: which node the receiver gets entries from, and which node it relays
    /// them to, along with that node's last known entry.
    ChainPosition {
        leader_id: LeaderId,
        upstream: NodeId,
        downstream: Option<(NodeId, EntryId)>,
    },
    /// The leader's entries, relayed by a follower. They don't prove that the leader is alive.
    Relayed {
        leader_id: LeaderId,
        prev: EntryId,
        entries: Vec<Entry>,
        committed: u64,
    },
}

/// A node's response to a poll, which says how well it qualifies as leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) poll: u64,
    pub(crate) epoch: u64,
    pub(crate) last: EntryId,
    pub(crate) uptime_ms: u64,
    /// The leader that the node currently hears from, or the node itself if it leads.
    pub(crate) alive: Option<LeaderId>,
}

/// Travels around the ring and collects the nodes that can lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RingToken {
    pub(crate) origin: NodeId,
    pub(crate) poll: u64,
    /// The nodes visited so far, each with its last entry.
    pub(crate) seen: Vec<(NodeId, EntryId)>,
    /// The highest epoch among the visited nodes.
    pub(crate) epoch: u64,
    /// A live leader that some visited node hears from.
    pub(crate) alive: Option<LeaderId>,
}

/// Raft's `InstallSnapshot`; a heartbeat if the chunk is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    pub(crate) leader_id: LeaderId,
    pub(crate) round: u64,
    /// The last entry in the snapshot.
    pub(crate) last: EntryId,
    /// An entry that the receiver has committed and the leader never had.
    pub(crate) replaces: Option<EntryId>,
    /// The whole image's length; 0 while the leader is still encoding it.
    pub(crate) size: u64,
    pub(crate) offset: u64,
    pub(crate) chunk: SharedBytes,
}

/// Identifies a heartbeat round and the follower process that responded to it. Round 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoundId {
    pub(crate) boot_id: u64,
    pub(crate) round: u64,
}

impl Message {
    /// The leader to which a follower's response is addressed; `None` for other messages.
    pub(crate) fn responds_to(&self) -> Option<LeaderId> {
        match self {
            Message::Alive { leader_id, .. }
            | Message::Matched { leader_id, .. }
            | Message::Received { leader_id, .. }
            | Message::Applied { leader_id, .. }
            | Message::Mismatch { leader_id, .. }
            | Message::SnapshotAck { leader_id, .. } => Some(*leader_id),
            _ => None,
        }
    }

    /// Whether a node should handle this message even if its disk may not vote.
    pub(crate) fn concerns_non_voters(&self) -> bool {
        matches!(
            self,
            Message::Append { .. }
                | Message::Removed { .. }
                | Message::Snapshot(_)
                | Message::Admitted { .. }
                | Message::ChainPosition { .. }
                | Message::Relayed { .. }
                | Message::Bootstrap { .. }
                | Message::Forward { .. }
                | Message::Forwarded { .. }
                | Message::RingToken(_)
                | Message::RingAck { .. }
        )
    }
}
