//! Computes an upper bound on how stale a follower's state is, for `consistency=bounded` and
//! `lag_ms`.
//!
//! ```text
//!   follower  receives round 7 at its own time t, and responds
//!   leader    gets the response and starts round 8, and a majority responds
//!   leader    sends: round 7 is confirmed, the commit index is c
//!   follower  has applied c, so it has every write that was acknowledged before t
//! ```
//!
//! Round 8 started after t, and no other leader existed then, so c covers every write acknowledged
//! before t. We use only the follower's own clock, and a delayed message can only make the bound
//! larger. A restarted process may receive a round that its predecessor responded to long ago, so
//! each confirmation names the responding process's boot ID.

use std::collections::VecDeque;
use std::time::Duration;

use crate::types::{LeaderId, Now};

/// The most rounds that we remember. Beyond that, we drop every second round, which only makes the
/// bound coarser.
const ROUNDS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Freshness {
    leader_id: Option<LeaderId>,
    /// When each round from the current leader first arrived, oldest first.
    rounds: VecDeque<(u64, Now)>,
    /// The pair (c, t) from the module comment, until we have applied c.
    pending: Option<(u64, Now)>,
    /// Every write acknowledged before this time is applied.
    complete: Option<Now>,
    pub(crate) leader_committed: u64,
}

impl Freshness {
    pub(crate) fn on_leader(&mut self, leader_id: LeaderId) {
        if self.leader_id != Some(leader_id) {
            *self = Freshness { leader_id: Some(leader_id), ..Freshness::default() };
        }
    }

    pub(crate) fn on_heartbeat(&mut self, round: u64, committed: u64, now: Now) {
        self.leader_committed = committed;
        if self.rounds.back().is_some_and(|(last, _)| *last >= round) {
            return;
        }

        if self.rounds.len() >= ROUNDS_MAX {
            self.rounds = self.rounds.iter().copied().step_by(2).collect();
        }
        self.rounds.push_back((round, now));
    }

    /// Handles the leader's confirmation for `round`. Our log must match the leader's up to
    /// `committed`.
    pub(crate) fn on_confirmed(&mut self, round: u64, committed: u64) {
        let known = self.rounds.partition_point(|(received, _)| *received <= round);
        let Some(last) = known.checked_sub(1) else { return };
        self.rounds.drain(..last);

        let (_, arrived) = self.rounds[0];
        self.pending.get_or_insert((committed, arrived));
    }

    pub(crate) fn on_applied(&mut self, index: u64) {
        if let Some((_, at)) = self.pending.take_if(|(committed, _)| *committed <= index) {
            self.complete = self.complete.max(Some(at));
        }
    }

    pub(crate) fn staleness(&self, now: Now) -> Option<Duration> {
        self.complete.map(|at| now.saturating_sub(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Now {
        Duration::from_millis(millis)
    }

    #[test]
    fn the_bound_is_the_arrival_of_the_confirmed_round_once_its_commit_index_is_applied() {
        let mut freshness = Freshness::default();
        for round in 1..5 {
            freshness.on_heartbeat(round, 0, at(10 * round));
            freshness.on_heartbeat(round, 0, at(10 * round + 5));
        }
        freshness.on_confirmed(0, 7);
        assert_eq!(freshness.pending, None);
        freshness.on_confirmed(2, 7);
        freshness.on_applied(6);
        assert_eq!(freshness.complete, None);
        freshness.on_confirmed(3, 9);
        freshness.on_applied(7);
        assert_eq!(freshness.complete, Some(at(20)));
        freshness.on_confirmed(4, 9);
        freshness.on_applied(9);
        assert_eq!(freshness.complete, Some(at(40)));
    }

    #[test]
    fn too_many_rounds_make_the_bound_coarser_but_never_too_small() {
        let mut freshness = Freshness::default();
        for round in 1..=1000 {
            freshness.on_heartbeat(round, 0, at(round));
            assert!(freshness.rounds.len() <= ROUNDS_MAX);
        }
        freshness.on_confirmed(500, 1);
        freshness.on_applied(1);
        let complete = freshness.complete.expect("an older round is remembered");
        assert!(complete <= at(500) && complete > at(0), "{complete:?}");
    }
}
