//! `election=most-recent|seniority|bully`: a node polls the others for a limited time, and
//! nominates the best of those that respond. A response promises nothing.
//!
//! A bully polls only higher nodes, each of which takes the election over, so the number of
//! messages is quadratic (Garcia-Molina, "Elections in a distributed computing system", 1982).

use std::collections::BTreeMap;

use rand::RngExt;

use super::Candidate;
use crate::settings::Election;
use crate::single_leader::context::Context;
use crate::single_leader::message::{Message, Position};
use crate::single_leader::{Core, Role};
use crate::types::{EntryId, NodeId, millis};

/// Last entry, uptime and node number, as far as the method uses them. The highest wins.
type Rank = (EntryId, u64, NodeId);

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

    /// Returns whether all nodes have responded.
    fn on_position(&mut self, from: NodeId, position: Position) -> bool {
        self.positions.insert(from, position);
        self.positions.len() == self.asked
    }

    /// The node to nominate and the highest epoch.
    fn result(&self, cx: &Context) -> (NodeId, u64) {
        let ranks =
            self.positions.iter().map(|(node, one)| cx.rank(*node, one.last, one.uptime_ms));
        let (.., best) = ranks.fold(self.own_rank, Ord::max);
        // A node that hears a leader ignores a nomination. That leader is outdated for this node,
        // or the poll would have ended, so it must start a new epoch itself.
        let its_leader = self.positions.get(&best).and_then(|position| position.alive);
        let nominee = its_leader.map(|leader| leader.node).filter(|node| *node != cx.me);
        (nominee.unwrap_or(best), self.positions.values().map(|one| one.epoch).max().unwrap_or(0))
    }
}

impl Context {
    pub(super) fn rank(&self, node: NodeId, last: EntryId, uptime_ms: u64) -> Rank {
        let by_log = self.settings.completeness || self.settings.election == Election::MostRecent;
        let by_uptime = self.settings.election == Election::Seniority;
        (if by_log { last } else { EntryId::ORIGIN }, if by_uptime { uptime_ms } else { 0 }, node)
    }

    fn own_rank(&self) -> Rank {
        self.rank(self.me, self.log.last(), self.uptime_ms())
    }

    fn uptime_ms(&self) -> u64 {
        millis(self.now.saturating_sub(self.started_at))
    }

    /// Whether the node with the highest number takes over, whatever its log lacks.
    pub(super) fn highest_number_wins(&self) -> bool {
        self.settings.election == Election::Bully && !self.settings.completeness
    }
}

impl Core {
    pub(super) fn start_poll(&mut self) {
        let cx = &mut self.cx;
        let mut asked = cx.other_voters();
        asked.retain(|node| !cx.highest_number_wins() || *node > cx.me);
        let poll = Poll::new(cx, asked.len());
        for node in &asked {
            cx.send_for_election(
                *node,
                Message::PositionRequest { poll: poll.id, last: cx.log.last() },
            );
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
        let (alive, cx) = (self.recently_heard_leader(), &mut self.cx);
        let (epoch, last, uptime_ms) = (cx.hard.epoch(), cx.log.last(), cx.uptime_ms());
        cx.send_for_election(
            from,
            Message::Position(Position { poll, epoch, last, uptime_ms, alive }),
        );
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
            // That leader does not know that its epoch is too old for this node.
            Some(outdated) if is_outranked => self.nominate(outdated.node, cx.hard.epoch()),
            None if is_outranked => self.become_idle("a higher node answered"),
            _ => {
                if poll.on_position(from, position) {
                    self.finish_poll();
                }
            }
        }
    }

    pub(super) fn finish_poll(&mut self) {
        if let Role::Candidate(Candidate::Polling(poll)) = &self.role {
            let (best, epoch) = poll.result(&self.cx);
            self.nominate(best, epoch);
        }
    }
}
