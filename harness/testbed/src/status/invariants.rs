//! Records what the judge needs to check the invariants: who led each epoch, and whether an epoch
//! or commit index ever went down.
//!
//! For example, if n1 reports that it is the leader in epoch 5 in two consecutive polls, we emit an
//! event that says so. If n2 does the same, the judge can see that epoch 5 had two leaders.
//!
//! We only poll a node again after its previous poll has finished, so one node's responses are in
//! order. Responses from different nodes are not, and we never compare them by time.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Decrease, Event, Leadership, Role};
use splitbrain_targets::{GroupId, NodeStatus, Replica};

/// Compares each response from one node with its previous response.
pub(super) struct InvariantTracker {
    node: NodeId,
    /// When the poll for `previous` was sent.
    asked: Micros,
    /// The node's last response.
    previous: Vec<Replica>,
    /// Whether a poll has gone unanswered since then.
    is_silent: bool,
    /// The groups that the node led, according to its last response.
    claims: BTreeMap<GroupId, Claim>,
}

/// How long a leader must keep reporting a higher epoch before we consider it that epoch's leader.
/// At first, it may just have heard from its successor and not stepped down yet.
const STEP_DOWN_TIME: Micros = Micros(1_000_000);

/// A node's claim to lead an epoch.
#[derive(Clone, Copy)]
struct Claim {
    epoch: u64,
    state: ClaimState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    /// We need a second response. A store may read its role and its epoch at different moments, so
    /// a single response can combine values that were never true at the same time.
    New,
    /// The node led an earlier epoch, and has reported this epoch in every poll since the given
    /// time.
    Raised(Option<Micros>),
    Recorded,
}

impl Claim {
    /// Returns the state after another response with the same epoch, to a poll sent at `asked`.
    fn repeated(self, asked: Micros, follows_silence: bool) -> ClaimState {
        match self.state {
            ClaimState::Raised(_) if follows_silence => ClaimState::Raised(None),
            // The first response may have come long after its poll, so we start the clock at the
            // second.
            ClaimState::Raised(None) => ClaimState::Raised(Some(asked)),
            ClaimState::Raised(Some(since)) if asked.0 < since.0 + STEP_DOWN_TIME.0 => self.state,
            _ => ClaimState::Recorded,
        }
    }
}

impl InvariantTracker {
    pub(super) fn new(node: NodeId) -> InvariantTracker {
        InvariantTracker {
            node,
            asked: Micros(0),
            previous: Vec::new(),
            is_silent: true,
            claims: BTreeMap::new(),
        }
    }

    /// Returns the events for the response to a poll that was sent at `asked`.
    pub(super) fn observe(&mut self, answer: Option<&NodeStatus>, asked: Micros) -> Vec<Event> {
        // If a node isn't responding, its claims stay in place until it responds again.
        let Some(NodeStatus { replicas, .. }) = answer else {
            self.is_silent = true;
            return Vec::new();
        };

        let mut events = Vec::new();
        let mut claims = BTreeMap::new();
        for replica in replicas {
            self.report_decreases(replica, &mut events);
            if let Some(claim) = self.next_claim(replica, asked, &mut events) {
                claims.insert(replica.group, claim);
            }
        }

        self.claims = claims;
        self.asked = asked;
        self.previous.clone_from(replicas);
        self.is_silent = false;
        events
    }

    /// Adds an event if a replica's epoch or commit index is lower than in the previous response.
    fn report_decreases(&self, replica: &Replica, events: &mut Vec<Event>) {
        let group = replica.group;
        let Some(before) = self.previous.iter().find(|before| before.group == group) else {
            return;
        };

        if let Some(decrease) = self.decrease(group, before.epoch, replica.epoch) {
            events.push(Event::EpochFell(decrease));
        }
        // A restart usually resets the commit index.
        if let Some(decrease) = self.decrease(group, before.committed, replica.committed)
            && !decrease.was_silent
        {
            events.push(Event::CommitFell(decrease));
        }
    }

    /// Returns how a number decreased, if both responses include it and it went down.
    fn decrease(&self, group: GroupId, from: Option<u64>, to: Option<u64>) -> Option<Decrease> {
        let (from, to) = from.zip(to)?;
        (to < from).then_some(Decrease {
            node: self.node,
            group,
            from,
            to,
            since: self.asked,
            was_silent: self.is_silent,
        })
    }

    /// Updates a replica's claim to lead an epoch, given its response to the poll sent at `asked`.
    /// Returns `None` if it makes no such claim.
    ///
    /// A single response may combine a role and an epoch that were never true at the same time. So
    /// a claim only becomes `Recorded`, and adds [`Event::Led`] to `events`, once later responses
    /// confirm it.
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
                // The same claim again. This confirms a `New` claim immediately. A `Raised` claim
                // is confirmed after a delay, which restarts if a poll gets no response.
                let state = claim.repeated(asked, self.is_silent);
                let is_newly_confirmed =
                    state == ClaimState::Recorded && claim.state != ClaimState::Recorded;
                if is_newly_confirmed {
                    events.push(Event::Led(Leadership { node: self.node, group, epoch }));
                }
                state
            }
            // A leader that raises its epoch may just have heard from its successor and not stepped
            // down yet. The claim must last for `STEP_DOWN_TIME`; `None` means that the clock
            // hasn't started.
            Some(claim) if claim.epoch < epoch => ClaimState::Raised(None),
            _ => ClaimState::New,
        };
        Some(Claim { epoch, state })
    }

    /// Returns whether the last response made a new claim to lead. If so, we should poll again
    /// right away, because a fault may be waiting for that leader.
    pub(super) fn awaits_confirmation(&self) -> bool {
        !self.is_silent && self.claims.values().any(|claim| claim.state == ClaimState::New)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role::{Follower, Leader, Silent};

    use super::*;

    /// Returns the events for a series of responses, each with a role, an epoch and a commit index.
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
    fn only_the_epoch_is_compared_across_a_silence() {
        let (high, low) = ((Follower, 3, Some(9)), (Follower, 2, Some(7)));
        assert_eq!(observed(&[high, low]), ["epoch 3 2", "commit 9 7"]);
        assert_eq!(observed(&[high, (Silent, 0, None), low]), ["epoch 3 2"]);
        assert!(observed(&[high, (Follower, 3, None)]).is_empty());
    }

    #[test]
    fn a_leader_that_stays_in_a_later_epoch_claims_it() {
        let answers = [&[(Leader, 2, None); 2][..], &[(Leader, 3, None); 20]].concat();
        assert_eq!(observed(&answers), ["led 2", "led 3"]);
    }
}
