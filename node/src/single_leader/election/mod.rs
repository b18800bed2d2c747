//! Starts an election when the leader stops responding. Implements the switches `election`,
//! `majority` and `unclean-election`.
//!
//! The election method only selects the candidate. With `majority`, that candidate then needs votes
//! as in Raft, so each epoch has at most one leader. Without `majority`, the candidate simply
//! starts the next epoch.
//!
//! For example, with `election=most-recent`, n2 times out, polls the others, and nominates n3,
//! whose log is the most recent. With `majority=on`, n3 must then win a vote. With `majority=off`,
//! n3 leads immediately, even if another leader is active across a partition.

mod candidate;
mod lock;
mod paxos;
mod poll;
mod raft;
mod ring;
mod timer;

pub(crate) use candidate::{Candidate, Promise};
pub(crate) use lock::LeaderLock;
pub(crate) use ring::Ring;
pub(crate) use timer::ElectionTimer;

use super::action::Event;
use super::barrier::AfterSync;
use super::context::Context;
use super::message::Message;
use super::routing::Caller;
use super::{Core, Role};
use crate::request::{Failure, FailureKind, Outcome};
use crate::settings::{Bug, Election};
use crate::state::Answer;
use crate::types::{LeaderId, NodeId};

impl Core {
    pub(crate) fn on_election_timeout(&mut self) {
        let Context { now, ref settings, .. } = self.cx;
        if now - self.timer.deadline > 2 * settings.heartbeat {
            // This process was paused, so the leader's messages may still be waiting in our
            // sockets.
            self.timer.deadline = now + settings.heartbeat;
        } else if std::mem::take(&mut self.timer.forces_election) {
            self.cx.counters.elections_started += 1;
            self.force_election();
        } else if !matches!(self.role, Role::Candidate(Candidate::Polling(_))) {
            self.start_election();
        } else if settings.election == Election::Ring {
            self.become_idle("its message did not come back around the ring");
        } else {
            self.finish_poll();
        }
    }

    fn start_election(&mut self) {
        let suspected = self.followed();
        self.release_lock();
        self.timer.on_suspicion(suspected);
        self.cx.counters.elections_started += 1;
        self.cx.report(Event::Suspects(suspected));

        match self.cx.settings.election {
            Election::Raft | Election::Paxos => self.start_pre_vote(),
            Election::Lease => self.run_for_leader(0),
            Election::MostRecent | Election::Seniority | Election::Bully => self.start_poll(),
            Election::Ring => self.start_ring(),
            Election::Manual => self.wait_for_operator(),
        }
    }

    /// With `election=manual`, a node leads without being promoted in only two cases: it was the
    /// last leader and has restarted, or it is the lowest-numbered node in a new cluster.
    fn wait_for_operator(&mut self) {
        let cx = &self.cx;
        let starts_cluster = cx.hard.leader_id() == LeaderId::NONE
            && cx.log.last_index() == 0
            && cx.membership.peers().iter().all(|peer| *peer > cx.me);
        if starts_cluster || cx.hard.leader_id().node == cx.me {
            self.run_for_leader(0);
        } else {
            self.become_idle("waits for an operator");
        }
    }

    /// Nominates the node that the election method selected. `epoch` is the highest epoch that any
    /// node mentioned.
    fn nominate(&mut self, best: NodeId, epoch: u64) {
        if best == self.cx.me {
            return self.run_for_leader(epoch);
        }
        self.cx.send_for_election(best, Message::Nominate { epoch });
        self.become_idle("a better node should lead");
    }

    pub(crate) fn on_nominate(&mut self, epoch: u64) {
        let is_needed = match &self.role {
            // The sender has already followed a later leader, so it can only follow us in a new
            // epoch.
            Role::Leader(leader) => epoch >= leader.id.epoch && !leader.is_outranked(),
            _ => self.recently_heard_leader().is_none(),
        };
        if is_needed && self.cx.may_campaign() {
            self.become_idle("is a candidate in a later epoch");
            self.run_for_leader(epoch);
        }
    }

    fn run_for_leader(&mut self, known_epoch: u64) {
        if self.cx.settings.majority {
            return self.start_pre_vote();
        }
        // With `resume`, the previous leader can come back in the next epoch. We skip that epoch,
        // so that it can't outrank us.
        let step = 1 + u64::from(self.cx.settings.resume);
        self.lead_without_votes(self.cx.hard.epoch().max(known_epoch) + step);
    }

    fn lead_without_votes(&mut self, epoch: u64) {
        if self.needs_lock() { self.request_lock() } else { self.start_own_epoch(epoch) }
    }

    /// With `resume`, a restarted leader takes over again before it can learn of a successor.
    pub(crate) fn resume_leadership(&mut self) {
        let cx = &self.cx;
        if cx.settings.resume && cx.hard.leader_id().node == cx.me && cx.may_campaign() {
            self.lead_without_votes(cx.hard.epoch() + 1);
        }
    }

    /// Persists the new epoch, then leads in it. Reusing an epoch after a crash would give two
    /// entries the same ID.
    fn start_own_epoch(&mut self, epoch: u64) {
        let leader_id = LeaderId { epoch, node: self.cx.me };
        self.cx.write_hard(self.cx.hard.recognize(leader_id));
        self.become_candidate(Candidate::Persisting(leader_id));
        self.after_sync(AfterSync::Lead(leader_id));
    }

    pub(crate) fn on_own_epoch_durable(&mut self, leader_id: LeaderId) {
        if matches!(self.role, Role::Candidate(Candidate::Persisting(own)) if own == leader_id) {
            self.become_leader(leader_id);
        }
    }

    fn become_candidate(&mut self, candidate: Candidate) {
        self.role = Role::Candidate(candidate);
        self.reset_timer();
    }

    /// Campaigns without a pre-vote, even if a leader is alive.
    fn force_election(&mut self) {
        self.become_idle("is a candidate against another leader");
        if let Some(end) = self.read_lease_end() {
            // Refuse the leader from now on, so that its lease is not renewed.
            self.observe_epoch(self.cx.hard.epoch() + 1);
            self.timer.force_election_at(end);
        } else if self.cx.settings.majority {
            self.campaign(true);
        } else {
            self.run_for_leader(0);
        }
    }

    /// Handles an operator's request to promote this node. Success only means that the election has
    /// started.
    pub(crate) fn promote(&mut self, caller: Caller) {
        if !self.cx.may_campaign() {
            let message = "it is no voter: it is new, has lost its disk, or has been removed";
            return self.cx.fail(caller, Failure::definite(FailureKind::Learner, message));
        }
        if !self.is_leader() {
            self.cx.counters.elections_started += 1;
            self.force_election();
        }

        let source = self.source(self.cx.log.last_index());
        self.cx.reply(caller, Outcome::Done { answer: Answer::Written, source });
    }

    pub(crate) fn on_timeout_now(&mut self, from: NodeId, leader_id: LeaderId) {
        if self.follows(from) && self.cx.hard.leader_id() == leader_id && self.cx.may_campaign() {
            self.cx.counters.elections_started += 1;
            self.force_election();
        }
    }

    /// Runs an action that depends on a vote, a promise or an acceptance.
    fn after_vote_is_durable(&mut self, action: AfterSync) {
        if self.cx.settings.durable_vote { self.after_sync(action) } else { self.on_synced(action) }
    }

    /// Sends a request to all other voters, once this node's own vote is on disk.
    fn request_votes(&mut self, message: &Message) {
        for voter in self.cx.other_voters() {
            self.cx.counters.election_messages += 1;
            self.after_vote_is_durable(AfterSync::Send(voter, message.clone()));
        }
    }
}

impl Context {
    /// The number of votes needed to win, including the candidate's own. A clean election with an
    /// in-sync set needs enough votes to intersect every set that could acknowledge a write
    /// (Howard, Malkhi and Spiegelman, "Flexible Paxos", 2016): `votes + min-in-sync > voters`.
    fn votes_needed(&self) -> usize {
        let voters = self.membership.voters();
        let majority = self.membership.majority();

        if self.has_bug(Bug::ElectByHalf) {
            voters / 2
        } else if self.settings.has_in_sync_set() && !self.settings.unclean_election {
            majority.max(voters.saturating_sub(self.settings.min_in_sync.into()) + 1)
        } else {
            majority
        }
    }

    fn other_voters(&self) -> Vec<NodeId> {
        self.membership.configuration().voters().filter(|node| *node != self.me).collect()
    }

    fn send_to_voters(&mut self, message: &Message) {
        for voter in self.other_voters() {
            self.send_for_election(voter, message.clone());
        }
    }
}
