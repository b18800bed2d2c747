//! Decides which leader a node recognizes, and changes its role to match. Implements the switches
//! `fencing` and `demote`.
//!
//! Under any settings, a follower follows the highest [`LeaderId`] that it has heard of, so a split
//! brain ends as soon as the two leaders can communicate. Fencing makes this safe: once a node
//! enters an epoch, it refuses all leaders from earlier epochs, and it has that epoch on disk
//! before it confirms anything.
//!
//! For example, n1 leads epoch 4 and is paused, and n3 votes for n2 in epoch 5. When n1 wakes up
//! and sends an entry, n3 refuses it, and n1 steps down. Without fencing, n3 might still confirm
//! the entry, and n2 would later erase it.

use super::action::Event;
use super::election::Candidate;
use super::follower::Follower;
use super::leader::Leader;
use super::message::Message;
use super::{Core, Role};
use crate::settings::{Bug, Demote};
use crate::types::LeaderId;

impl Core {
    /// Decides whether to follow a leader that sent us a message, and becomes its follower if
    /// necessary. Returns false if we must ignore the message.
    pub(crate) fn recognize_leader(&mut self, leader_id: LeaderId) -> bool {
        let cx = &mut self.cx;
        // We know a different leader for the same epoch, although the settings guarantee only one.
        if cx.rejects_second_leader(leader_id) {
            return false;
        }

        let epoch = cx.hard.epoch();
        let known = cx.hard.leader_id();
        // A leader ranked below the one we know is always outdated. With fencing, so is any leader
        // from an earlier epoch, even if we don't know our own epoch's leader yet.
        let is_fenced = cx.settings.fencing && leader_id.epoch < epoch;
        let is_outdated = is_fenced || leader_id < known;
        // With the seeded bug, we follow an outdated leader too.
        if is_outdated && !cx.has_bug(Bug::AcceptLowerEpoch) {
            if cx.settings.fencing {
                cx.send(leader_id.node, Message::Refused { epoch, leader_id: known });
            }
            return false;
        }

        let keeps_role = match &mut self.role {
            Role::Follower(follower) if follower.leader_id == leader_id => return true,
            // The `demote` switch can keep a leader in office even after it hears from a later one.
            Role::Leader(leader) => leader.defies(cx, leader_id),
            // This node will lead as soon as its epoch is on disk. With `resume`, it goes ahead
            // anyway, unless `demote` would make it step down immediately.
            Role::Candidate(Candidate::Persisting(_)) => {
                cx.settings.resume && cx.settings.demote != Demote::OnContact
            }
            _ => false,
        };
        if keeps_role {
            return false;
        }

        self.become_follower(leader_id);
        true
    }

    /// Handles an epoch that a message mentions. Without fencing, a leader ignores it.
    pub(crate) fn observe_epoch(&mut self, epoch: u64) {
        if epoch > self.cx.hard.epoch() && (self.cx.settings.fencing || !self.is_leader()) {
            self.enter_epoch(epoch);
        }
    }

    /// Enters a later epoch in which no leader is known yet.
    pub(crate) fn enter_epoch(&mut self, epoch: u64) {
        self.cx.write_hard(self.cx.hard.enter(epoch));
        if self.cx.settings.fencing || matches!(self.role, Role::Candidate(_)) {
            self.become_idle("a later epoch");
        }
    }

    pub(crate) fn on_refused(&mut self, epoch: u64, leader_id: LeaderId) {
        self.observe_epoch(epoch);
        let is_outdated = matches!(&self.role, Role::Leader(leader) if leader_id > leader.id);
        if is_outdated && self.cx.settings.fencing {
            self.become_idle("its followers refuse it");
        }
    }

    pub(crate) fn become_idle(&mut self, why: &'static str) {
        self.leave_role(why);
        self.reset_timer();
    }

    fn become_follower(&mut self, leader_id: LeaderId) {
        let known = self.cx.hard.leader_id();
        if leader_id != known {
            if leader_id.epoch == known.epoch {
                self.cx.report(Event::SharedEpoch(known, leader_id));
            }
            self.timer.forget_heartbeats();
        }

        self.leave_role("a later leader");
        self.role = Role::Follower(Follower::new(&mut self.cx, leader_id));
        self.fail_forwards(None);
    }

    /// Takes over as leader. The votes for this node must already be on disk, or, if there was no
    /// vote, its new epoch.
    pub(crate) fn become_leader(&mut self, id: LeaderId) {
        let mut leader = Box::new(Leader::new(&mut self.cx, id));
        self.timer.has_met_leader = true;
        self.fail_forwards(None);
        leader.start(&mut self.cx);
        self.role = Role::Leader(leader);
    }

    fn leave_role(&mut self, why: &'static str) {
        self.release_lock();
        if let Role::Leader(leader) = std::mem::replace(&mut self.role, Role::Idle) {
            leader.step_down(&mut self.cx, why);
        }
    }
}
