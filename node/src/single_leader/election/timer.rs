//! The election timer. Implements the switches `election-timeout` and `suspicion`.
//!
//! A follower suspects its leader after a random time between one and two times the *tolerated
//! silence*, which is normally `election-timeout`. For example, with a 300 ms timeout, a follower
//! that last heard from its leader at 1 s starts an election between 1.3 s and 1.6 s.
//!
//! With `suspicion=adaptive`, we estimate the tolerated silence from the gaps between the leader's
//! messages: their mean plus four mean deviations, as in TCP's retransmission timer (RFC 6298). It
//! is never below `election-timeout`, which read leases rely on, and never above `suspicion-max`.

use std::time::Duration;

use rand::RngExt;

use crate::settings::{Reads, Suspicion};
use crate::single_leader::{Core, Role};
use crate::types::{LeaderId, NodeId, Now};

/// After the leader's connection closes, the timer fires at a random time within this span. All
/// followers notice at once, and the spread keeps them from splitting the vote.
const FAST_FAILOVER: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(crate) struct ElectionTimer {
    pub(crate) deadline: Now,
    /// Whether this node has followed a leader, or been one, since it started.
    pub(crate) has_met_leader: bool,
    /// Whether the next election skips the pre-vote.
    pub(super) forces_election: bool,
    /// When we last heard from a leader.
    heard: Now,
    /// False if we have suspected the leader since `heard`, or its connection has closed.
    trusts_leader: bool,
    suspected: Option<LeaderId>,
    silences: HeartbeatGaps,
}

impl ElectionTimer {
    pub(crate) fn force_election_at(&mut self, time: Now) {
        self.forces_election = true;
        self.deadline = time;
    }

    pub(super) fn on_suspicion(&mut self, leader_id: Option<LeaderId>) {
        self.suspected = leader_id.or(self.suspected);
        self.trusts_leader = false;
    }

    pub(crate) fn forget_heartbeats(&mut self) {
        self.silences = HeartbeatGaps::default();
    }
}

impl Core {
    pub(crate) fn reset_timer(&mut self) {
        let shortest = self.tolerated_silence();
        let extra = shortest.mul_f64(self.cx.rng.random_range(0.0..1.0));
        self.timer.deadline = self.cx.now + shortest + extra;
    }

    fn tolerated_silence(&self) -> Duration {
        let settings = &self.cx.settings;
        let silences = &self.timer.silences;
        let shortest = settings.election_timeout;
        let adapts = settings.suspicion == Suspicion::Adaptive
            && self.followed().is_some()
            && silences.last.is_some();
        if !adapts {
            return shortest;
        }

        let longest = settings.suspicion_max;
        silences.threshold().unwrap_or(longest).clamp(shortest, longest)
    }

    pub(crate) fn on_leader_heard(&mut self, leader_id: LeaderId) {
        let Core { cx, timer, .. } = self;
        if timer.suspected.take() == Some(leader_id) {
            cx.counters.false_suspicions += 1;
        }

        // A restarted bully takes over from a lower leader at once.
        let bullies = cx.highest_number_wins() && !timer.has_met_leader && leader_id.node < cx.me;

        timer.heard = cx.now;
        timer.trusts_leader = true;
        timer.has_met_leader = true;
        cx.membership.was_told_removed = false;
        if cx.settings.suspicion == Suspicion::Adaptive {
            timer.silences.on_message(cx.now, cx.settings.heartbeat, cx.settings.suspicion_max);
        }

        self.reset_timer();
        if bullies || self.timer.forces_election {
            self.timer.force_election_at(self.cx.now);
        }
    }

    pub(crate) fn on_connection_closed(&mut self, peer: NodeId) {
        if self.follows(peer) {
            self.timer.trusts_leader = false;
            let earliest = self.read_lease_end().unwrap_or(self.cx.now);
            let soon = earliest + FAST_FAILOVER.mul_f64(self.cx.rng.random_range(0.1..1.0));
            self.timer.deadline = self.timer.deadline.min(soon);
        }
    }

    /// Whether this node is the leader, or heard from its leader within the tolerated silence.
    pub(crate) fn hears_leader(&self) -> bool {
        self.leader_heard_within(self.tolerated_silence()).is_some()
    }

    /// The leader that we report as alive, if any. We stop reporting it after half the tolerated
    /// silence, since we would soon suspect it ourselves.
    pub(super) fn recently_heard_leader(&self) -> Option<LeaderId> {
        self.leader_heard_within(self.tolerated_silence() / 2)
    }

    fn leader_heard_within(&self, silence: Duration) -> Option<LeaderId> {
        let is_heard = self.timer.trusts_leader && self.cx.now - self.timer.heard < silence;
        if is_heard || self.is_leader() { self.leader_id() } else { None }
    }

    /// With `reads=lease`, when this node may vote again; `None` if it already may (see
    /// `leader/reads.rs`).
    pub(super) fn read_lease_end(&self) -> Option<Now> {
        let end = self.timer.heard.max(self.cx.started_at) + self.cx.settings.election_timeout;
        (self.cx.settings.reads == Reads::Lease && self.cx.now < end).then_some(end)
    }

    /// Whether a read lease keeps this node from voting. A leader may always vote for another node,
    /// because that ends its own lease.
    pub(super) fn backs_read_lease(&self) -> bool {
        self.read_lease_end().is_some() && !matches!(self.role, Role::Leader(_))
    }
}

/// Tracks the gaps between the current leader's messages. We sample only the longest gap per
/// heartbeat interval, because under load most gaps are much shorter than that.
#[derive(Debug, Default)]
struct HeartbeatGaps {
    last: Option<Now>,
    sample_start: Now,
    longest: Duration,
    estimate: Option<GapEstimate>,
}

/// Moving averages for the samples and their deviation, weighted as in RFC 6298.
#[derive(Clone, Copy, Debug)]
struct GapEstimate {
    mean: Duration,
    deviation: Duration,
}

impl GapEstimate {
    fn from_first_sample(sample: Duration) -> Self {
        GapEstimate { mean: sample, deviation: sample / 2 }
    }

    fn with_sample(self, sample: Duration) -> Self {
        GapEstimate {
            mean: (7 * self.mean + sample) / 8,
            deviation: (3 * self.deviation + self.mean.abs_diff(sample)) / 4,
        }
    }
}

impl HeartbeatGaps {
    fn on_message(&mut self, now: Now, heartbeat: Duration, cap: Duration) {
        let Some(last) = self.last.replace(now) else {
            self.sample_start = now;
            return;
        };
        self.longest = self.longest.max(now.saturating_sub(last)).min(cap);

        if now.saturating_sub(self.sample_start) >= heartbeat {
            self.sample_start = now;
            let sample = std::mem::take(&mut self.longest);
            self.estimate = Some(match self.estimate {
                Some(estimate) => estimate.with_sample(sample),
                None => GapEstimate::from_first_sample(sample),
            });
        }
    }

    fn threshold(&self) -> Option<Duration> {
        self.estimate.map(|GapEstimate { mean, deviation }| mean + 4 * deviation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The threshold after these silences, all in milliseconds.
    fn threshold(millis: &[u64]) -> u128 {
        let (mut silences, mut now) = (HeartbeatGaps::default(), Duration::from_secs(1));
        for silence in [0].iter().chain(millis) {
            now += Duration::from_millis(*silence);
            silences.on_message(now, Duration::from_millis(50), Duration::from_secs(2));
        }
        silences.threshold().expect("there was a sample").as_millis()
    }

    #[test]
    fn the_threshold_follows_the_longest_silences_up_to_the_cap() {
        assert_eq!(threshold(&[50]), 150);
        assert!((50..55).contains(&threshold(&[50; 40])));
        assert!(threshold(&[50, 400].repeat(20)) > 600);
        assert!(threshold(&[[400].as_slice(), &[1; 49]].concat().repeat(10)) > 400);
        assert!(threshold(&[50, 50, 3_600_000]) < 8000);
    }
}
