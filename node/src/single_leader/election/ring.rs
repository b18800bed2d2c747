//! `election=ring`: a token visits the live nodes in numerical order, and its origin nominates the
//! best one (Le Lann, 1977; Chang and Roberts, 1979).
//!
//! We skip a successor that doesn't acknowledge the token. For example, if n3 is down, n1's token
//! goes to n2, which times out on n3 and passes it back to n1. Then n1 nominates itself or n2.
//!
//! A node whose own token is circulating drops tokens from lower nodes, so the message count is
//! linear.

use std::collections::BTreeMap;

use super::Candidate;
use super::poll::Poll;
use crate::single_leader::message::{Message, RingToken};
use crate::single_leader::{Core, Role};
use crate::types::{NodeId, Now};

/// The unacknowledged tokens, by origin.
#[derive(Debug, Default)]
pub(crate) struct Ring(BTreeMap<NodeId, SentToken>);

#[derive(Debug)]
struct SentToken {
    token: RingToken,
    to: NodeId,
    /// When we give up on the receiver and skip it.
    deadline: Now,
}

impl Ring {
    pub(crate) fn on_ack(&mut self, origin: NodeId, poll: u64) {
        if self.0.get(&origin).is_some_and(|sent| sent.token.poll == poll) {
            self.0.remove(&origin);
        }
    }

    pub(crate) fn next_timer(&self) -> Option<Now> {
        self.0.values().map(|sent| sent.deadline).min()
    }
}

impl Core {
    pub(super) fn start_ring(&mut self) {
        let cx = &mut self.cx;
        let poll = Poll::new(cx, 0);
        let token =
            RingToken { origin: cx.me, poll: poll.id, seen: Vec::new(), epoch: 0, alive: None };
        self.role = Role::Candidate(Candidate::Polling(poll));
        // This is long enough to skip all other nodes.
        self.timer.deadline = cx.now + cx.settings.ask_window * cx.membership.voters() as u32;
        self.join_and_pass(token);
    }

    fn join_and_pass(&mut self, mut token: RingToken) {
        if self.cx.may_campaign() {
            token.seen.push((self.cx.me, self.cx.log.last()));
        }
        token.epoch = token.epoch.max(self.cx.hard.epoch());
        token.alive = token.alive.max(self.recently_heard_leader());
        self.pass_token(self.ring_successor(self.cx.me), token);
    }

    fn pass_token(&mut self, to: NodeId, token: RingToken) {
        if to == self.cx.me {
            return self.finish_ring(&token);
        }
        self.cx.send_for_election(to, Message::RingToken(token.clone()));
        let deadline = self.cx.now + self.cx.settings.ask_window / 2;
        self.ring.0.insert(token.origin, SentToken { token, to, deadline });
    }

    /// The next higher node after `node`, wrapping around to the lowest.
    fn ring_successor(&self, node: NodeId) -> NodeId {
        let ring = self.cx.other_voters().into_iter().chain([self.cx.me]);
        ring.min_by_key(|other| (*other <= node, *other)).unwrap_or(self.cx.me)
    }

    pub(crate) fn on_ring_token(&mut self, from: NodeId, token: RingToken) {
        let me = self.cx.me;
        let origin = token.origin;
        if origin != me && self.ring_successor(me) == me {
            // We don't know the members yet. We send no acknowledgement, so the sender will skip
            // us.
            return;
        }

        self.cx.send_for_election(from, Message::RingAck { origin, poll: token.poll });
        if origin == me {
            return self.finish_ring(&token);
        }

        let has_own_token = matches!(self.role, Role::Candidate(Candidate::Polling(_)));
        let is_outranked = has_own_token && origin < me;
        let has_joined = token.seen.iter().any(|(node, _)| *node == me);
        if !is_outranked && !has_joined {
            self.join_and_pass(token);
        }
    }

    /// Skips successors that timed out. Drops a token if its origin isn't responding.
    pub(crate) fn tick_ring(&mut self) {
        let me = self.cx.me;
        let now = self.cx.now;
        let due: Vec<_> = self.ring.0.extract_if(.., |_, sent| sent.deadline <= now).collect();

        for (origin, SentToken { token, to: silent, .. }) in due {
            let next = self.ring_successor(silent);
            let has_missed_origin = silent == origin || (next == me && origin != me);
            if !has_missed_origin {
                self.pass_token(next, token);
            }
        }
    }

    /// Handles our own token's return: nominates the best node in it, unless a leader is alive.
    fn finish_ring(&mut self, token: &RingToken) {
        if !matches!(&self.role, Role::Candidate(Candidate::Polling(poll)) if poll.id == token.poll)
        {
            return;
        }
        if token.alive.is_some_and(|leader| leader >= self.cx.hard.leader_id()) {
            return self.become_idle("a leader is alive");
        }

        let ranks = token.seen.iter().map(|(node, last)| self.cx.rank(*node, *last, 0));
        let best = ranks.max().map_or(self.cx.me, |rank| rank.node);
        self.nominate(best, token.epoch);
    }
}
