//! A candidate's phases, and how each phase counts responses.
//!
//! Each method ignores responses that belong to another phase, and returns a result once its phase
//! is complete. For example, a candidate in `Vote` for epoch 5 ignores late pre-votes and votes for
//! epoch 4, and wins when a quorum has voted in epoch 5. If the election timer fires first, the
//! phase ends.

use std::collections::{BTreeMap, BTreeSet};

use super::poll::Poll;
use crate::single_leader::context::Context;
use crate::single_leader::hard_state::Ballot;
use crate::types::{EntryId, LeaderId, NodeId};

/// What an acceptor reports in phase 1 of Paxos.
#[derive(Debug)]
pub(crate) struct Promise {
    /// The acceptor's last log entry.
    pub(crate) last: EntryId,
    /// The highest ballot that the acceptor has accepted, and the leader proposed in that ballot.
    pub(crate) accepted: Option<(Ballot, NodeId)>,
}

/// A candidate's current phase. It counts its own vote, promise or acceptance only once that is on
/// disk.
#[derive(Debug)]
pub(crate) enum Candidate {
    PreVote {
        epoch: u64,
        granted: BTreeSet<NodeId>,
    },
    Vote {
        epoch: u64,
        granted: BTreeSet<NodeId>,
    },
    /// Collecting other nodes' log positions, directly or around the ring.
    Polling(Poll),
    /// Paxos, phase 1. With `forced`, we try the next epoch if this one is already decided.
    Preparing {
        ballot: Ballot,
        promises: BTreeMap<NodeId, Promise>,
        forced: bool,
    },
    /// Paxos, phase 2.
    Proposing {
        ballot: Ballot,
        leader: NodeId,
        accepted: BTreeSet<NodeId>,
    },
    /// Waiting for the lock service.
    Locking,
    /// Elected, and waiting for the new epoch to reach the disk.
    Persisting(LeaderId),
}

impl Candidate {
    /// Counts a pre-vote. Returns whether we won the pre-vote.
    pub(crate) fn on_pre_vote(&mut self, cx: &Context, from: NodeId, asked: u64) -> bool {
        match self {
            Candidate::PreVote { epoch, granted } if *epoch == asked => count(cx, granted, from),
            _ => false,
        }
    }

    /// Counts a vote. Returns whether we won the election.
    pub(crate) fn on_vote(&mut self, cx: &Context, from: NodeId, voted_in: u64) -> bool {
        match self {
            Candidate::Vote { epoch, granted } if *epoch == voted_in => count(cx, granted, from),
            _ => false,
        }
    }

    /// Counts a promise in phase 1 of Paxos. Returns the leader to propose, once a quorum has promised.
    pub(crate) fn on_promise(
        &mut self,
        cx: &Context,
        from: NodeId,
        promised: Ballot,
        promise: Promise,
    ) -> Option<NodeId> {
        let Candidate::Preparing { ballot, promises, .. } = self else { return None };
        if *ballot != promised || !cx.membership.is_voter(from) {
            return None;
        }
        promises.insert(from, promise);
        if promises.len() < cx.votes_needed() {
            return None;
        }

        // The leader accepted with the highest ballot may already have been chosen, so we must
        // propose it again.
        let accepted = promises.values().filter_map(|promise| promise.accepted).max();
        if let Some((_, leader)) = accepted {
            return Some(leader);
        }

        // Otherwise the switch `completeness` selects the node with the most up-to-date log, as in
        // Viewstamped Replication (Liskov and Cowling, 2012, section 4.2). This node wins a tie.
        let best = promises.iter().max_by_key(|(node, promise)| (promise.last, **node == cx.me));
        match best {
            Some((node, _)) if cx.settings.completeness => Some(*node),
            _ => Some(cx.me),
        }
    }

    /// Returns the leader once it is chosen.
    pub(crate) fn on_accepted(
        &mut self,
        cx: &Context,
        from: NodeId,
        accepted_ballot: Ballot,
    ) -> Option<NodeId> {
        let Candidate::Proposing { ballot, leader, accepted } = self else { return None };
        if *ballot != accepted_ballot || !cx.membership.is_voter(from) {
            return None;
        }
        let is_chosen = count(cx, accepted, from);
        is_chosen.then_some(*leader)
    }
}

/// Adds a node to the set, and returns whether the set's voters form a quorum.
fn count(cx: &Context, nodes: &mut BTreeSet<NodeId>, from: NodeId) -> bool {
    nodes.insert(from);
    nodes.iter().filter(|node| cx.membership.is_voter(**node)).count() >= cx.votes_needed()
}
