//! `election=most-recent|seniority|bully`: a node polls the others for a limited time, and
//! nominates the best node that responds. Unlike a vote, a response doesn't commit its sender to
//! anything.
//!
//! For example, with `most-recent`, n2's log ends at index 7, n3 reports index 9 in the same epoch,
//! and n1 doesn't respond. When the poll times out, n2 nominates n3, even though n1 may have had
//! more.
//!
//! A bully polls only higher nodes, and each of them takes over the election, so the message count
//! is quadratic (Garcia-Molina, "Elections in a distributed computing system", 1982).

use std::collections::BTreeMap;

use rand::RngExt;

use super::Candidate;
use crate::settings::Election;
use crate::single_leader::context::Context;
use crate::single_leader::message::{Message, Position};
use crate::single_leader::{Core, Role};
use crate::types::{EntryId, NodeId, millis};

/// A node's claim to lead. We compare the fields in this order, and the highest rank wins. Fields
/// that the election method doesn't use are the same for all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    last: EntryId,
    uptime_ms: u64,
    pub(super) node: NodeId,
}

#[derive(Debug)]
pub(crate) struct Poll {
    pub(crate) id: u64,
    /// The number of nodes that were asked.
    asked: usize,
    own_rank: Rank,
    positions: BTreeMap<NodeId, Position>,
}

impl Poll {
    pub(crate) fn new(cx: &mut Context, asked: usize) -> Self {
        let id = cx.rng.random_range(0..u64::MAX);
        Poll { id, asked, own_rank: cx.own_rank(), positions: BTreeMap::new() }
    }

    /// Records a response, and returns whether all nodes have responded.
    fn on_position(&mut self, from: NodeId, position: Position) -> bool {
        self.positions.insert(from, position);
        self.positions.len() == self.asked
    }

    /// The node to nominate.
    fn nominee(&self, cx: &Context) -> NodeId {
        let mut best = self.own_rank;
        for (node, position) in &self.positions {
            best = best.max(cx.rank(*node, position.last, position.uptime_ms));
        }

        // If the best node still hears from a leader, it would ignore our nomination. That leader's
        // epoch is too old for us, or the poll would have ended already. So we nominate that leader
        // instead, to make it start a new epoch.
        let its_leader = self.positions.get(&best.node).and_then(|position| position.alive);
        match its_leader {
            Some(leader) if leader.node != cx.me => leader.node,
            _ => best.node,
        }
    }

    /// The highest epoch in any response.
    fn highest_epoch(&self) -> u64 {
        self.positions.values().map(|position| position.epoch).max().unwrap_or(0)
    }
}

impl Context {
    pub(super) fn rank(&self, node: NodeId, last: EntryId, uptime_ms: u64) -> Rank {
        let by_log = self.settings.completeness || self.settings.election == Election::MostRecent;
        let by_uptime = self.settings.election == Election::Seniority;
        Rank {
            last: if by_log { last } else { EntryId::ORIGIN },
            uptime_ms: if by_uptime { uptime_ms } else { 0 },
            node,
        }
    }

    fn own_rank(&self) -> Rank {
        self.rank(self.me, self.log.last(), self.uptime_ms())
    }

    fn uptime_ms(&self) -> u64 {
        millis(self.now.saturating_sub(self.started_at))
    }

    /// Whether the highest-numbered node takes over, even if its log is missing entries.
    pub(super) fn highest_number_wins(&self) -> bool {
        self.settings.election == Election::Bully && !self.settings.completeness
    }
}

impl Core {
    /// Asks the other voters for their positions, and waits for them for a limited time.
    pub(super) fn start_poll(&mut self) {
        let cx = &mut self.cx;
        let mut asked = cx.other_voters();
        if cx.highest_number_wins() {
            asked.retain(|node| *node > cx.me);
        }

        let poll = Poll::new(cx, asked.len());
        let last = cx.log.last();
        for node in &asked {
            cx.send_for_election(*node, Message::PositionRequest { poll: poll.id, last });
        }

        let window = if self.timer.has_met_leader {
            cx.settings.ask_window
        } else {
            cx.settings.start_grace
        };
        self.timer.deadline = cx.now + window;
        self.role = Role::Candidate(Candidate::Polling(poll));

        if asked.is_empty() {
            self.finish_poll();
        }
    }

    pub(crate) fn on_position_request(&mut self, from: NodeId, poll: u64, their_last: EntryId) {
        let alive = self.recently_heard_leader();
        let cx = &mut self.cx;
        let position = Position {
            poll,
            epoch: cx.hard.epoch(),
            last: cx.log.last(),
            uptime_ms: cx.uptime_ms(),
            alive,
        };
        cx.send_for_election(from, Message::Position(position));

        // A bully takes over the election from a lower node.
        if cx.settings.election == Election::Bully
            && cx.own_rank() > cx.rank(from, their_last, 0)
            && alive.is_none()
            && matches!(self.role, Role::Idle | Role::Follower(_))
        {
            self.start_election();
        }
    }

    pub(crate) fn on_position(&mut self, from: NodeId, position: Position) {
        let Role::Candidate(Candidate::Polling(poll)) = &mut self.role else { return };
        if poll.id != position.poll {
            return;
        }

        let cx = &self.cx;
        let is_outranked = cx.settings.election == Election::Bully
            && cx.rank(from, position.last, position.uptime_ms) > poll.own_rank;
        match position.alive {
            Some(leader) if leader >= cx.hard.leader_id() => self.become_idle("a leader is alive"),
            // That leader doesn't know that its epoch is too old for us, so we tell it by
            // nominating it.
            Some(outdated) if is_outranked => self.nominate(outdated.node, cx.hard.epoch()),
            None if is_outranked => self.become_idle("a higher node answered"),
            _ => {
                let is_complete = poll.on_position(from, position);
                if is_complete {
                    self.finish_poll();
                }
            }
        }
    }

    pub(super) fn finish_poll(&mut self) {
        if let Role::Candidate(Candidate::Polling(poll)) = &self.role {
            let nominee = poll.nominee(&self.cx);
            let epoch = poll.highest_epoch();
            self.nominate(nominee, epoch);
        }
    }
}
