//! Pre-votes and votes (Raft paper, sections 5.2 and 5.4.1; Raft thesis, section 9.6).
//!
//! For example, when n2 times out in epoch 4, it first asks whether the others would vote for it in
//! epoch 5. They agree only if they no longer hear from a leader, and n2's log is at least as up to
//! date as theirs. Only with a majority does n2 enter epoch 5 and request real votes, so a node
//! that was merely cut off can't depose a healthy leader.

use std::collections::BTreeSet;

use super::Candidate;
use crate::settings::{Bug, Election};
use crate::single_leader::barrier::AfterSync;
use crate::single_leader::message::Message;
use crate::single_leader::{Core, Role};
use crate::types::{EntryId, LeaderId, NodeId};

impl Core {
    pub(super) fn start_pre_vote(&mut self) {
        let epoch = self.next_election_epoch();
        self.become_candidate(Candidate::PreVote { epoch, granted: BTreeSet::new() });
        self.cx.send_to_voters(&Message::PreVote { epoch, last: self.cx.log.last() });
        self.count_pre_vote(self.cx.me, epoch);
    }

    fn next_election_epoch(&self) -> u64 {
        match self.cx.settings.election {
            Election::Paxos => self.undecided_epoch(),
            _ => self.cx.hard.epoch() + 1,
        }
    }

    pub(crate) fn on_pre_vote(&mut self, from: NodeId, asked: u64, last: EntryId) {
        let granted = asked >= self.next_election_epoch()
            && !self.hears_leader()
            && self.read_lease_end().is_none()
            // Under Paxos, a proposer with an incomplete log is fine: it will propose another node.
            && (self.cx.settings.election == Election::Paxos || self.is_up_to_date(last));
        let epoch = self.cx.hard.epoch();
        self.cx.send_for_election(from, Message::PreVoteReply { asked, epoch, granted });
    }

    pub(crate) fn on_pre_vote_reply(
        &mut self,
        from: NodeId,
        asked: u64,
        epoch: u64,
        granted: bool,
    ) {
        if granted { self.count_pre_vote(from, asked) } else { self.observe_epoch(epoch) }
    }

    fn count_pre_vote(&mut self, from: NodeId, epoch: u64) {
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.on_pre_vote(&self.cx, from, epoch)
        {
            self.campaign(false);
        }
    }

    pub(super) fn campaign(&mut self, forced: bool) {
        if let Some(end) = self.read_lease_end() {
            // While it backs a read lease, a node may not vote even for itself.
            self.become_idle("has promised its vote to a leader");
            self.timer.deadline = end;
            return;
        }

        match self.cx.settings.election {
            Election::Paxos => self.prepare(forced),
            Election::Lease => self.request_lock(),
            _ => self.start_vote(self.cx.hard.epoch() + 1),
        }
    }

    pub(super) fn start_vote(&mut self, epoch: u64) {
        self.cx.write_hard(self.cx.hard.vote(epoch, self.cx.me));
        self.become_candidate(Candidate::Vote { epoch, granted: BTreeSet::new() });
        self.request_votes(&Message::Vote { epoch, last: self.cx.log.last() });
        self.after_vote_is_durable(AfterSync::OwnVote(epoch));
    }

    pub(crate) fn on_vote(&mut self, from: NodeId, epoch: u64, last: EntryId) {
        self.cx.counters.election_messages += 1;
        if self.backs_read_lease() {
            return self.refuse_vote(from);
        }
        self.observe_epoch(epoch);

        let hard = self.cx.hard;
        let may_repeat = |voted: NodeId| voted == from || self.cx.has_bug(Bug::VoteTwice);
        let has_vote_left = epoch > hard.epoch()
            || (epoch == hard.epoch() && hard.voted_for().is_none_or(may_repeat));
        if !has_vote_left || !self.is_up_to_date(last) {
            return self.refuse_vote(from);
        }

        self.cx.write_hard(hard.vote(epoch, from));
        self.reset_timer();
        let reply = Message::VoteReply { epoch, granted: true };
        self.after_vote_is_durable(AfterSync::Send(from, reply));
    }

    fn refuse_vote(&mut self, candidate: NodeId) {
        let epoch = self.cx.hard.epoch();
        self.cx.send(candidate, Message::VoteReply { epoch, granted: false });
    }

    /// Raft's election restriction. With `completeness=off`, every log passes.
    fn is_up_to_date(&self, last: EntryId) -> bool {
        if self.cx.has_bug(Bug::LongerLogWins) {
            return last.index >= self.cx.log.last_index();
        }
        !self.cx.settings.completeness || last >= self.cx.log.last()
    }

    pub(crate) fn on_vote_reply(&mut self, from: NodeId, epoch: u64, granted: bool) {
        self.observe_epoch(epoch);
        if granted {
            self.count_vote(from, epoch);
        }
    }

    pub(crate) fn count_vote(&mut self, from: NodeId, epoch: u64) {
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.on_vote(&self.cx, from, epoch)
        {
            self.become_leader(LeaderId { epoch, node: self.cx.me });
        }
    }
}
