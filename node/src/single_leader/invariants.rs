//! What must hold at every node at all times. A node that finds it broken stops.
//!
//! A message that would break one is rejected instead, and the node keeps running with the data it
//! has: no input from the network may stop a node. The assertions behind that catch bugs.
//!
//! A node whose own state is broken cannot know which of its data is right, and whatever it does next may spread what is
//! wrong, so it panics, as etcd's raft does: exit code 101, and a message that says what was
//! expected and what was found. No fault explains that end.
//!
//! Some invariants hold whatever the settings are:
//!
//! - A log has no holes (`entries.rs`), and entries are applied in its order (`state/mod.rs`).
//! - What is applied is committed, and what is committed is in the log.
//! - The epoch of a node never falls.
//! - A leader never cuts its own log (Raft, figure 3: leader append-only).
//! - A leader holds what it has sent.
//!
//! Others are what the protections are for, and with a protection off, or a bug seeded, they are
//! broken on purpose: [`Promised`] is the one place that decides whether they are asserted.

use std::fmt::Display;

use super::entry::Claim;
use super::{Core, HardState, Role};
use crate::settings::{Settings, WaitPoint, predict};

/// The invariants that the settings promise.
#[derive(Clone, Copy, Debug)]
pub(super) struct Promised {
    /// What is committed stays in every log that holds it (Raft, figure 3: leader completeness).
    commits_stay: bool,
    /// An epoch has one leader (election safety).
    one_leader: bool,
}

impl Promised {
    /// What these settings promise in a cluster of so many voters.
    pub(super) fn by(settings: &Settings, voters: usize) -> Self {
        let voters = u16::try_from(voters).unwrap_or(u16::MAX);
        let loses = |anomaly: &str| matches!(anomaly, "lost-write" | "lost-update");
        let sound = settings.bugs.is_empty() && settings.log_matching;
        // One or two voters lose nothing without `completeness`, but the cluster may have been
        // larger before.
        let any_size = settings.completeness || !settings.majority;
        let commits_stay = sound
            && any_size
            // Otherwise an entry counts as committed before a follower has it.
            && settings.wait_point == WaitPoint::AfterSync
            && !predict(settings, voters).iter().any(|found| loses(found.anomaly));
        // If a configuration entry can be lost, two disjoint majorities can each elect a leader.
        let one_leader = commits_stay && settings.majority;
        Promised { commits_stay, one_leader }
    }
}

impl Core {
    /// Stops the node, loudly.
    #[cold]
    fn stop(&self, expected: impl Display, got: impl Display) -> ! {
        panic!(
            "{} in epoch {}: expected {expected}, got {got}; help: the node stops, because it \
             cannot know which of its data is right; keep a copy of its data directory, then let \
             it begin anew with an empty one",
            self.me,
            self.hard.epoch()
        )
    }

    /// Called at the end of every batch.
    pub(super) fn check_positions(&self) {
        let (applied, committed) = (self.state.applied(), self.committed);
        let last = self.entries.last_index();
        if applied > committed || committed > last || self.durable > last {
            let durable = self.durable;
            self.stop(
                "applied <= committed <= last entry, and durable <= last entry",
                format!("applied {applied}, committed {committed}, durable {durable}, last {last}"),
            );
        }
    }

    /// The log is about to be cut after an index, since an upstream has other entries there.
    pub(super) fn check_cut(&self, index: u64, upstream: Claim) {
        if matches!(self.role, Role::Leader(_)) {
            self.stop("a leader to keep its log", format!("a cut after entry {index}"));
        }
        if self.promised.commits_stay && index < self.committed {
            self.stop(
                format!("entries up to {} to stay, since they are committed", self.committed),
                format!("others from entry {} on, of {upstream}: writes are lost", index + 1),
            );
        }
    }

    /// Rejects a second leader of one epoch where the settings rule that out.
    pub(super) fn rejects_second_leader(&mut self, claim: Claim) -> bool {
        let known = self.hard.claim();
        let is_second = self.promised.one_leader && claim.epoch == known.epoch && claim != known;
        if is_second {
            self.reject(
                claim.leader,
                format!("expected one leader in an epoch, and knows {known}"),
            );
        }
        is_second
    }

    /// Rejects a leader whose log differs after `index`, if this node has committed more and the
    /// settings promise that committed entries stay.
    pub(super) fn rejects_cut_after(&mut self, index: u64, leader: Claim) -> bool {
        let loses_commits = self.promised.commits_stay && index < self.committed;
        if loses_commits {
            let why = format!(
                "expected entries up to {} to stay, since they are committed, got others from \
                 entry {} on, of {leader}; help: acknowledged writes may be lost; this node keeps \
                 its data and accepts no entries from that leader",
                self.committed,
                index + 1
            );
            self.reject(leader.leader, why);
        }
        loses_commits
    }

    /// The hard state is about to change.
    pub(super) fn check_hard(&self, next: &HardState) {
        let (epoch, voted_for) = (self.hard.epoch(), self.hard.voted_for());
        let votes_again =
            next.epoch() == epoch && voted_for.is_some() && next.voted_for() != voted_for;
        if votes_again && self.settings.bugs.is_empty() {
            let [first, second] = [voted_for, next.voted_for()]
                .map(|vote| vote.map_or("nobody".to_string(), |node| node.to_string()));
            self.stop(format!("one vote in an epoch, for {first}"), format!("one for {second}"));
        }
    }

    /// An entry that must be in the log is not.
    pub(super) fn check_missing(&self, index: u64, why: &str) -> ! {
        let (base, last) = (self.entries.base().index, self.entries.last_index());
        self.stop(
            format!("entry {index} in the log, since {why}"),
            format!("a log from {} to {last}", base + 1),
        )
    }
}
