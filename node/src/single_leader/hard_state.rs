//! The promises of a node that must survive a crash, and the only transitions that change them.
//!
//! No transition lowers the epoch, and a vote is cleared only when the epoch grows (Raft paper,
//! figure 2; etcd's `raft.reset`).

use serde::{Deserialize, Serialize};

use crate::types::{LeaderId, NodeId};

/// The persistent state of a node besides its log. Each transition returns the next state, which
/// the caller must write to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HardState {
    epoch: u64,
    voted_for: Option<NodeId>,
    leader_id: LeaderId,
    acceptor: Acceptor,
}

/// A Paxos proposal number, ordered by number and then by proposer.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct Ballot {
    /// Greater than every number that the proposer has seen in the epoch.
    pub(crate) number: u64,
    /// Makes the ballots of different proposers different.
    pub(crate) proposer: NodeId,
}

/// The state of a Paxos acceptor in one epoch. Earlier epochs are refused, so it needs no others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acceptor {
    /// The epoch whose leader is being chosen.
    pub(crate) epoch: u64,
    /// Lower ballots are refused.
    pub(crate) promised: Ballot,
    /// The highest accepted ballot and its proposed leader.
    pub(crate) accepted: Option<(Ballot, NodeId)>,
}

impl Default for HardState {
    fn default() -> Self {
        HardState {
            epoch: 0,
            voted_for: None,
            leader_id: LeaderId::NONE,
            acceptor: Acceptor::default(),
        }
    }
}

impl HardState {
    /// The highest epoch that the node has entered (Raft: `currentTerm`).
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The node's vote in that epoch.
    pub(crate) fn voted_for(&self) -> Option<NodeId> {
        self.voted_for
    }

    /// The last leader that the node has followed or been.
    pub(crate) fn leader_id(&self) -> LeaderId {
        self.leader_id
    }

    /// The node's promise and acceptance in an epoch; empty if it has made none there.
    pub(crate) fn acceptor(&self, epoch: u64) -> Acceptor {
        let empty = Acceptor { epoch, ..Acceptor::default() };
        if self.acceptor.epoch == epoch { self.acceptor } else { empty }
    }

    /// Enters an epoch if it is later than the current one.
    pub(crate) fn enter(self, epoch: u64) -> Self {
        if epoch > self.epoch { HardState { epoch, voted_for: None, ..self } } else { self }
    }

    /// Votes in the current epoch or a later one.
    pub(crate) fn vote(self, epoch: u64, candidate: NodeId) -> Self {
        assert!(epoch >= self.epoch, "a vote in epoch {epoch}, after epoch {}", self.epoch);
        HardState { voted_for: Some(candidate), ..self.enter(epoch) }
    }

    /// Follows a leader or becomes one. With `fencing=off` the leader's epoch can be earlier than
    /// the node's; the node then keeps its epoch and its vote.
    pub(crate) fn recognize(self, leader_id: LeaderId) -> Self {
        HardState { leader_id, ..self.enter(leader_id.epoch) }
    }

    /// Promises to refuse lower ballots in an epoch (Paxos, phase 1b).
    pub(crate) fn promise(self, epoch: u64, ballot: Ballot) -> Self {
        let acceptor = Acceptor { promised: ballot, ..self.acceptor(epoch) };
        HardState { acceptor, ..self.enter(epoch) }
    }

    /// Accepts a proposed leader for an epoch (Paxos, phase 2b).
    pub(crate) fn accept(self, epoch: u64, ballot: Ballot, leader: NodeId) -> Self {
        let acceptor = Acceptor { epoch, promised: ballot, accepted: Some((ballot, leader)) };
        HardState { acceptor, ..self.enter(epoch) }
    }

    /// The part that is written to disk with `durable-vote=off`.
    pub(crate) fn without_votes(self) -> Self {
        HardState { voted_for: None, acceptor: Acceptor::default(), ..self }
    }
}
