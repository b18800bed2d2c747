//! `election=paxos`: each epoch is one instance of single-decree Paxos, and the chosen value is the
//! leader (Lamport, "Paxos made simple", 2001).
//!
//! Every node is an acceptor, and a node that wins a pre-vote becomes a proposer. For example, n1
//! prepares a ballot in epoch 5, and n2 promises, reporting a more recent log than n1's. So n1
//! proposes n2. Once a majority accepts, n1 tells n2 that it leads epoch 5.
//!
//! A promise fences off all leaders from earlier epochs, so the logs that the proposer compares
//! can't gain any more committed entries.

use std::collections::{BTreeMap, BTreeSet};

use super::candidate::{Candidate, Promise};
use crate::single_leader::barrier::AfterSync;
use crate::single_leader::hard_state::Ballot;
use crate::single_leader::message::Message;
use crate::single_leader::{Core, Role};
use crate::types::{EntryId, LeaderId, NodeId};

impl Core {
    /// The current epoch, or the next one if its leader is known.
    pub(super) fn undecided_epoch(&self) -> u64 {
        self.cx.hard.epoch().max(self.cx.hard.leader_id().epoch + 1)
    }

    /// Phase 1a. We persist the ballot before sending it, so that it is never used twice.
    pub(super) fn prepare(&mut self, forced: bool) {
        let undecided = self.undecided_epoch();
        let promised = self.cx.hard.acceptor(undecided).promised;
        let (epoch, number) = match promised.number.checked_add(1) {
            Some(number) => (undecided, number),
            // Only a forged ballot could exhaust an epoch's ballot numbers. The next epoch starts
            // afresh.
            None => (undecided + 1, 1),
        };
        let ballot = Ballot { number, proposer: self.cx.me };

        self.become_candidate(Candidate::Preparing { ballot, promises: BTreeMap::new(), forced });
        self.cx.write_hard(self.cx.hard.promise(epoch, ballot));

        let configuration = self.cx.membership.id();
        self.request_votes(&Message::Prepare { epoch, ballot, configuration });
        self.after_vote_is_durable(AfterSync::OwnPromise(epoch, ballot));
    }

    /// Phase 1b. We ignore a proposer with an outdated configuration, because its majority may not
    /// be a majority in the current one. We check for a read lease only here: by phase 2, the
    /// promises have already ended it.
    pub(crate) fn on_prepare(
        &mut self,
        from: NodeId,
        epoch: u64,
        ballot: Ballot,
        configuration: EntryId,
    ) {
        if configuration >= self.cx.membership.id()
            && !self.backs_read_lease()
            && self.admits_ballot(from, epoch, ballot)
        {
            self.cx.write_hard(self.cx.hard.promise(epoch, ballot));
            let Promise { last, accepted } = self.own_promise(epoch);
            let promise = Message::Promise { epoch, ballot, last, accepted };
            self.after_vote_is_durable(AfterSync::Send(from, promise));
        }
    }

    fn own_promise(&self, epoch: u64) -> Promise {
        Promise { last: self.cx.log.last(), accepted: self.cx.hard.acceptor(epoch).accepted }
    }

    /// Returns whether a ballot is current. If not, sends the proposer the reason.
    fn admits_ballot(&mut self, from: NodeId, epoch: u64, ballot: Ballot) -> bool {
        self.cx.counters.election_messages += 1;
        self.observe_epoch(epoch);

        let leader_id = self.cx.hard.leader_id();
        if epoch <= leader_id.epoch {
            self.cx.send(from, Message::Chosen { leader_id });
            return false;
        }

        let own_epoch = self.cx.hard.epoch();
        let promised = self.cx.hard.acceptor(own_epoch).promised;
        if (epoch, ballot) < (own_epoch, promised) {
            self.cx.send(from, Message::Nack { epoch: own_epoch, ballot: promised });
            return false;
        }

        if matches!(self.role, Role::Candidate(_)) {
            self.become_idle("a later ballot");
        }
        self.reset_timer();
        true
    }

    /// Adopts the higher ballot, so that our next attempt exceeds it.
    pub(crate) fn on_nack(&mut self, epoch: u64, ballot: Ballot) {
        self.observe_epoch(epoch);
        if epoch == self.cx.hard.epoch() && ballot > self.cx.hard.acceptor(epoch).promised {
            self.cx.write_hard(self.cx.hard.promise(epoch, ballot));
            if matches!(self.role, Role::Candidate(_)) {
                self.become_idle("a later ballot");
            }
        }
    }

    pub(crate) fn count_own_promise(&mut self, epoch: u64, ballot: Ballot) {
        self.on_promise(self.cx.me, epoch, ballot, self.own_promise(epoch));
    }

    /// Phase 2a, once a quorum has promised.
    pub(crate) fn on_promise(
        &mut self,
        from: NodeId,
        epoch: u64,
        ballot: Ballot,
        promise: Promise,
    ) {
        if let Role::Candidate(candidate) = &mut self.role
            && epoch == self.cx.hard.epoch()
            && let Some(leader) = candidate.on_promise(&self.cx, from, ballot, promise)
        {
            *candidate = Candidate::Proposing { ballot, leader, accepted: BTreeSet::new() };
            self.cx.send_to_voters(&Message::Accept { epoch, ballot, leader });
            self.cx.write_hard(self.cx.hard.accept(epoch, ballot, leader));
            self.after_vote_is_durable(AfterSync::OwnAcceptance(epoch, ballot));
        }
    }

    /// Phase 2b.
    pub(crate) fn on_accept(&mut self, from: NodeId, epoch: u64, ballot: Ballot, leader: NodeId) {
        if self.admits_ballot(from, epoch, ballot) {
            self.cx.write_hard(self.cx.hard.accept(epoch, ballot, leader));
            self.after_vote_is_durable(AfterSync::Send(from, Message::Accepted { epoch, ballot }));
        }
    }

    pub(crate) fn on_accepted(&mut self, from: NodeId, epoch: u64, ballot: Ballot) {
        if let Role::Candidate(candidate) = &mut self.role
            && epoch == self.cx.hard.epoch()
            && let Some(node) = candidate.on_accepted(&self.cx, from, ballot)
        {
            let leader_id = LeaderId { epoch, node };
            if node != self.cx.me {
                self.cx.send_for_election(node, Message::Chosen { leader_id });
            }
            self.on_chosen(leader_id);
        }
    }

    pub(crate) fn on_chosen(&mut self, leader_id: LeaderId) {
        // A restarted leader must not lead the same epoch again: it may have lost entries, and
        // would reuse their IDs.
        if leader_id.epoch < self.cx.hard.epoch() || leader_id <= self.cx.hard.leader_id() {
            return;
        }

        let forced =
            matches!(self.role, Role::Candidate(Candidate::Preparing { forced: true, .. }));
        if leader_id.node == self.cx.me {
            self.become_idle("is chosen to lead a later epoch");
            self.start_own_epoch(leader_id.epoch);
        } else if self.recognize_leader(leader_id) {
            self.reset_timer();
            if forced {
                self.timer.force_election_at(self.cx.now);
            }
        }
    }
}
