//! Records what the judge needs to check the invariants: who led which epoch, and which numbers fell.
//!
//! A node gets its next poll only after the previous one has ended, so its answers are in order.
//! Answers of different nodes are not, and are never compared by their time.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Decrease, Event, Leadership, Role};
use splitbrain_targets::{GroupId, NodeStatus, Replica};

/// Compares each answer of one node with the previous one.
pub(super) struct InvariantTracker {
    node: NodeId,
    /// When the previous poll was sent.
    asked: Micros,
    /// The answer to it. Empty if there was none, because the node may have restarted since.
    previous: Vec<Replica>,
    /// The groups that the node led by its last answer.
    claims: BTreeMap<GroupId, Claim>,
}

/// How long a leader must report a later epoch to count as its leader. At first it may only have heard
/// of its successor, and not yet stepped down.
const STEP_DOWN_TIME: Micros = Micros(1_000_000);

/// The epoch in which a node reports that it leads.
#[derive(Clone, Copy)]
struct Claim {
    epoch: u64,
    state: ClaimState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    /// A second answer is needed. A store may read its role and its epoch at different moments, so one
    /// answer can pair values that never held together.
    New,
    /// The node led an earlier epoch, and has reported this one without a gap since the given poll.
    Raised(Option<Micros>),
    Recorded,
}

impl Claim {
    /// Returns the state after another answer with the same epoch, to a poll sent at `asked`.
    fn repeated(self, asked: Micros, follows_silence: bool) -> ClaimState {
        match self.state {
            ClaimState::Raised(_) if follows_silence => ClaimState::Raised(None),
            // The first answer may have come long after its poll, so the time counts from the second.
            ClaimState::Raised(None) => ClaimState::Raised(Some(asked)),
            ClaimState::Raised(Some(since)) if asked.0 < since.0 + STEP_DOWN_TIME.0 => self.state,
            _ => ClaimState::Recorded,
        }
    }
}

impl InvariantTracker {
    pub(super) fn new(node: NodeId) -> InvariantTracker {
        InvariantTracker { node, asked: Micros(0), previous: Vec::new(), claims: BTreeMap::new() }
    }

    /// Returns the events for the answer to a poll that was sent at `asked`.
    pub(super) fn observe(&mut self, answer: Option<&NodeStatus>, asked: Micros) -> Vec<Event> {
        let replicas = answer.map(|answer| answer.replicas.clone()).unwrap_or_default();

        let mut events = Vec::new();
        let mut claims = BTreeMap::new();
        for replica in &replicas {
            self.report_decreases(replica, &mut events);
            if let Some(claim) = self.next_claim(replica, asked, &mut events) {
                claims.insert(replica.group, claim);
            }
        }

        // The claims of a silent node last until it answers again.
        if answer.is_some() {
            self.claims = claims;
        }
        self.asked = asked;
        self.previous = replicas;
        events
    }

    /// Adds an event for each number of a replica that is lower than in the previous answer.
    fn report_decreases(&self, replica: &Replica, events: &mut Vec<Event>) {
        let group = replica.group;
        let Some(before) = self.previous.iter().find(|before| before.group == group) else {
            return;
        };

        if let Some(decrease) = self.decrease(group, before.epoch, replica.epoch) {
            events.push(Event::EpochFell(decrease));
        }
        if let Some(decrease) = self.decrease(group, before.committed, replica.committed) {
            events.push(Event::CommitFell(decrease));
        }
    }

    /// Returns the decrease of a number, if both answers have it and it has fallen.
    fn decrease(&self, group: GroupId, from: Option<u64>, to: Option<u64>) -> Option<Decrease> {
        let (from, to) = from.zip(to)?;
        (to < from).then_some(Decrease { node: self.node, group, from, to, since: self.asked })
    }

    /// Returns the state of a replica's claim to lead in an epoch, after its answer to the poll sent at
    /// `asked`; `None` if it makes no such claim.
    ///
    /// A single answer may pair a role and an epoch that never held together. So a claim becomes
    /// `Recorded`, and adds [`Event::Led`] to `events`, only when later answers have confirmed it.
    fn next_claim(
        &self,
        replica: &Replica,
        asked: Micros,
        events: &mut Vec<Event>,
    ) -> Option<Claim> {
        if replica.role != Role::Leader {
            return None;
        }
        let group = replica.group;
        let epoch = replica.epoch?;

        let state = match self.claims.get(&group) {
            Some(claim) if claim.epoch == epoch => {
                // The same claim again. That confirms a `New` one at once, and a `Raised` one after a time
                // that restarts if a poll gets no answer. Such a poll leaves `previous` empty.
                let follows_silence = self.previous.is_empty();
                let state = claim.repeated(asked, follows_silence);
                let is_newly_confirmed =
                    state == ClaimState::Recorded && claim.state != ClaimState::Recorded;
                if is_newly_confirmed {
                    events.push(Event::Led(Leadership { node: self.node, group, epoch }));
                }
                state
            }
            // A leader that raises its epoch may only have heard of its successor, and not yet stepped
            // down. Such a claim must last for `STEP_DOWN_TIME`; `None` says that this has not begun.
            Some(claim) if claim.epoch < epoch => ClaimState::Raised(None),
            _ => ClaimState::New,
        };
        Some(Claim { epoch, state })
    }

    /// Returns whether the last answer named a new leader. The second answer should follow at once,
    /// because a fault may be waiting for that leader.
    pub(super) fn awaits_confirmation(&self) -> bool {
        !self.previous.is_empty()
            && self.claims.values().any(|claim| claim.state == ClaimState::New)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role::{Follower, Leader, Silent};

    use super::*;

    /// Returns the events for answers of a role, an epoch and a commit index.
    fn observed(answers: &[(Role, u64, Option<u64>)]) -> Vec<String> {
        let mut tracker = InvariantTracker::new(NodeId(1));
        let events = answers.iter().zip(0..).flat_map(|(&(role, epoch, committed), poll)| {
            let replica = Replica { epoch: Some(epoch), committed, ..Replica::new(role) };
            tracker
                .observe((role != Silent).then(|| replica.into()).as_ref(), Micros(poll * 100_000))
        });
        let text = |event| match event {
            Event::Led(led) => format!("led {}", led.epoch),
            Event::EpochFell(fell) => format!("epoch {} {}", fell.from, fell.to),
            Event::CommitFell(fell) => format!("commit {} {}", fell.from, fell.to),
            other => panic!("unexpected {other:?}"),
        };
        events.map(text).collect()
    }

    #[test]
    fn a_leader_counts_once_and_only_after_two_answers() {
        assert_eq!(observed(&[(Leader, 2, None); 3]), ["led 2"]);
        assert!(observed(&[(Leader, 2, None), (Follower, 2, None), (Leader, 2, None)]).is_empty());
    }

    #[test]
    fn a_leader_that_learns_of_a_later_epoch_does_not_claim_it() {
        let (old, new) = ((Leader, 2, None), (Leader, 3, None));
        assert_eq!(observed(&[old, old, (Silent, 0, None), new, new]), ["led 2"]);
        assert_eq!(observed(&[old, old, (Follower, 2, None), new, new]), ["led 2", "led 3"]);
    }

    #[test]
    fn only_numbers_in_consecutive_answers_are_compared() {
        let (high, low) = ((Follower, 3, Some(9)), (Follower, 2, Some(7)));
        assert_eq!(observed(&[high, low]), ["epoch 3 2", "commit 9 7"]);
        assert!(observed(&[high, (Silent, 0, None), low]).is_empty());
        assert!(observed(&[high, (Follower, 3, None)]).is_empty());
    }

    #[test]
    fn a_leader_that_stays_in_a_later_epoch_claims_it() {
        let answers = [&[(Leader, 2, None); 2][..], &[(Leader, 3, None); 20]].concat();
        assert_eq!(observed(&answers), ["led 2", "led 3"]);
    }
}
