//! A node's safety invariants (Raft paper, figure 3).
//!
//! We reject a message that would break an invariant, and keep running with the data that we have.
//! For example, if we have committed entry 10 and a leader tries to replace entry 8, we keep our
//! log and report the rejection.
//!
//! If our own state breaks an invariant, that is a bug. Like etcd, we panic (exit code 101),
//! because anything that we did next could spread bad data.
//!
//! Weak settings and seeded bugs break some invariants on purpose; see [`Invariants`].

use std::fmt::Display;

use super::context::Context;
use super::hard_state::HardState;
use crate::settings::{Anomaly, Settings, WaitPoint, predict};
use crate::types::LeaderId;

/// The invariants that the settings guarantee.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invariants {
    /// Leader completeness: a committed entry is never truncated.
    commits_stay: bool,
    /// Election safety: an epoch has at most one leader.
    one_leader: bool,
}

impl Invariants {
    pub(crate) fn promised_by(settings: &Settings, voters: usize) -> Self {
        let predicted = predict(settings, u16::try_from(voters).unwrap_or(u16::MAX));
        let loses = |anomaly| matches!(anomaly, Anomaly::LostWrite | Anomaly::LostUpdate);
        let loses_writes = predicted.iter().any(|prediction| loses(prediction.anomaly));

        let commits_stay = settings.bugs.is_empty()
            && settings.log_matching
            // One or two voters lose nothing without `completeness`, but the cluster may have been
            // larger before.
            && (settings.completeness || !settings.majority)
            // Otherwise an entry counts as committed before a follower has it.
            && settings.wait_point == WaitPoint::AfterSync
            && !loses_writes;

        // If a configuration entry can be lost, two disjoint majorities can each elect a leader.
        Invariants { commits_stay, one_leader: commits_stay && settings.majority }
    }
}

impl Context {
    /// Rejects a second leader in the same epoch, if the settings rule that out.
    pub(crate) fn rejects_second_leader(&mut self, leader_id: LeaderId) -> bool {
        let known = self.hard.leader_id();
        let is_second =
            self.invariants.one_leader && leader_id.epoch == known.epoch && leader_id != known;
        if is_second {
            let why = format!("expected one leader in an epoch, and knows {known}");
            self.reject(leader_id.node, why);
        }
        is_second
    }

    /// Rejects a leader whose log differs from ours after `index`, if we have committed beyond
    /// `index` and the settings guarantee that committed entries stay.
    pub(crate) fn rejects_truncation(&mut self, index: u64, leader_id: LeaderId) -> bool {
        let loses_commits = self.invariants.commits_stay && index < self.committed;
        if loses_commits {
            let why = format!(
                "expected entries up to {} to stay, since they are committed, got others from \
                 entry {} on, of {leader_id}; help: acknowledged writes may be lost; this node \
                 keeps its data and accepts no entries from that leader",
                self.committed,
                index + 1
            );
            self.reject(leader_id.node, why);
        }
        loses_commits
    }

    pub(crate) fn check_positions(&self) {
        let applied = self.state.applied();
        let last = self.log.last_index();
        let Context { committed, durable, .. } = *self;
        if applied > committed || committed > last || durable > last {
            self.stop(
                "applied <= committed <= last entry, and durable <= last entry",
                format!("applied {applied}, committed {committed}, durable {durable}, last {last}"),
            );
        }
    }

    pub(crate) fn check_truncation(&self, index: u64) {
        if self.invariants.commits_stay && index < self.committed {
            let expected = format!("entries up to {} to stay", self.committed);
            self.stop(expected, format!("a truncation after entry {index}"));
        }
    }

    pub(crate) fn check_vote(&self, next: &HardState) {
        if let Some(first) = self.hard.voted_for()
            && next.epoch() == self.hard.epoch()
            && next.voted_for() != Some(first)
            && self.settings.bugs.is_empty()
        {
            let expected = format!("one vote in an epoch, for {first}");
            self.stop(expected, format!("{:?}", next.voted_for()));
        }
    }

    pub(crate) fn stop_for_missing_entry(&self, index: u64, why: &str) -> ! {
        let first = self.log.base().index + 1;
        let last = self.log.last_index();
        let expected = format!("entry {index} in the log, since {why}");
        self.stop(expected, format!("a log from {first} to {last}"))
    }

    #[cold]
    fn stop(&self, expected: impl Display, got: impl Display) -> ! {
        panic!(
            "{} in epoch {}: expected {expected}, got {got}; help: the node stops, because it \
             cannot know which of its data is right; keep a copy of its data directory, then \
             start it with an empty one",
            self.me,
            self.hard.epoch()
        )
    }
}
