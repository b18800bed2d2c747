//! The hard state: a node's epoch, vote and Paxos promises, which must survive a crash. It changes
//! only through the transitions in this file.
//!
//! No transition lowers the epoch, and a vote is cleared only when the epoch grows (Raft paper,
//! figure 2; etcd's `raft.reset`). For example, a node that voted for n2 in epoch 5 keeps that vote
//! until it enters a later epoch, so it can't also vote for n3 in epoch 5.

use serde::{Deserialize, Serialize};

use crate::types::{LeaderId, NodeId};

/// A node's persistent state, apart from its log. Each transition returns the next state, which the
/// caller must write to the log.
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
    /// Keeps different proposers' ballots distinct.
    pub(crate) proposer: NodeId,
}

/// A Paxos acceptor's state in one epoch. We refuse earlier epochs, so we only need the latest.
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

    /// The node's vote in the current epoch.
    pub(crate) fn voted_for(&self) -> Option<NodeId> {
        self.voted_for
    }

    /// The last leader that the node recognized, which may be itself.
    pub(crate) fn leader_id(&self) -> LeaderId {
        self.leader_id
    }

    /// The node's promise and acceptance in an epoch; empty if it made neither.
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
