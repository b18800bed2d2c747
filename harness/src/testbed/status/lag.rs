//! How far nodes are behind the leader, by their own status.
//!
//! A node is behind since the moment at which the leader had committed something that the node has not
//! applied. Only what the leader had said before the node was asked counts, so slow answers make no lag.
//! A node that starts again replays its log from an old position. It was not behind while it had everything.

use std::collections::BTreeMap;

use splitbrain_reports::record::Event;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use crate::testbed::status::{Picture, leaders};

/// Changes of less than this are no event; roles are sampled half as often.
const STEP: u64 = 100_000;

/// What has been seen so far.
#[derive(Default)]
pub(crate) struct Lags {
    /// When the leader was first seen at each position. Both grow.
    committed: Vec<(Micros, u64)>,
    /// Until when each node is known to have had everything.
    complete: BTreeMap<NodeId, Micros>,
    /// The last applied index that each node reported.
    applied: BTreeMap<NodeId, u64>,
    /// What the last event of each node said, in steps.
    told: BTreeMap<NodeId, (u64, Option<u64>)>,
}

impl Lags {
    /// Takes a new picture, in which one node has answered what it was asked at `asked`. The event tells
    /// how far it is behind, if that has changed.
    pub(crate) fn look(
        &mut self,
        picture: &Picture,
        node: NodeId,
        asked: Micros,
        now: Micros,
    ) -> Option<Event> {
        let status = picture.get(&node)?.as_ref()?;
        // A node that loses its leader may stop reporting a position, and falls behind all the same.
        self.applied.extend(status.position.applied().map(|applied| (node, applied)));
        let applied = *self.applied.get(&node)?;
        let highest = leaders(picture).map(|(epoch, _)| epoch).max();
        let mut leading = leaders(picture).filter(|(epoch, _)| Some(*epoch) == highest);
        // Of two leaders in one epoch, nobody can tell whose positions count.
        if let (Some((_, leader)), None) = (leading.next(), leading.next())
            && leader == node
            && let Some(committed) = status.position.committed()
        {
            // A new leader may not have what the one before had committed for itself.
            let kept = self.committed.partition_point(|(_, at)| *at <= committed);
            self.committed.truncate(kept);
            if self.committed.last().is_none_or(|(_, at)| *at < committed) {
                self.committed.push((now, committed));
            }
        }
        let known = self.committed.partition_point(|(at, _)| *at < asked);
        let known = &self.committed[..known];
        let (_, newest) = known.last()?;
        let missing = known.get(known.partition_point(|(_, at)| *at <= applied));
        let complete = self.complete.entry(node).or_default();
        *complete = missing.map_or(asked, |(since, _)| *since).max(*complete);
        let behind = Micros(asked.0 - complete.0);
        let tells = (behind.0 / STEP, status.says_behind.map(|says| says.0 / STEP));
        let event = Event::Lag {
            node,
            behind,
            positions: newest.saturating_sub(applied),
            says: status.says_behind,
        };
        (self.told.insert(node, tells) != Some(tells)).then_some(event)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::Role;

    use super::*;
    use crate::store::{NodeStatus, Position};

    fn status(role: Role, epoch: u64, applied: u64) -> Option<NodeStatus> {
        Some(NodeStatus {
            epoch: Some(epoch),
            position: Position::Log { applied, committed: applied },
            ..NodeStatus::new(role)
        })
    }

    /// What a node is told to be behind, in milliseconds, when it answers at once.
    fn look(lags: &mut Lags, at: u64, node: u16, statuses: [Option<NodeStatus>; 2]) -> Option<u64> {
        let picture = NodeId::first(2).zip(statuses).collect();
        let at = Micros(at * 1000);
        match lags.look(&picture, NodeId(node), at, at) {
            Some(Event::Lag { behind, .. }) => Some(behind.0 / 1000),
            _ => None,
        }
    }

    #[test]
    fn a_node_is_behind_since_the_leader_had_what_it_has_not() {
        let mut lags = Lags::default();
        let leads = |applied| status(Role::Leader, 1, applied);
        let follows = |applied| status(Role::Follower, 1, applied);
        look(&mut lags, 1_000, 1, [leads(10), follows(10)]);
        assert_eq!(look(&mut lags, 1_010, 2, [leads(10), follows(10)]), Some(0));
        look(&mut lags, 2_000, 1, [leads(20), follows(10)]);
        look(&mut lags, 2_050, 1, [leads(30), follows(10)]);
        assert_eq!(look(&mut lags, 2_060, 2, [leads(30), follows(10)]), None, "that is no change");
        assert_eq!(look(&mut lags, 5_000, 2, [leads(30), follows(10)]), Some(3_000));
        assert_eq!(look(&mut lags, 5_200, 2, [leads(30), follows(20)]), Some(3_150));
        assert_eq!(look(&mut lags, 5_300, 2, [leads(30), follows(30)]), Some(0));
    }

    #[test]
    fn a_node_that_replays_its_log_is_behind_since_it_last_had_everything() {
        let mut lags = Lags::default();
        let picture = |leader, follower| {
            [status(Role::Leader, 1, leader), status(Role::Follower, 1, follower)]
        };
        look(&mut lags, 1_000, 1, picture(10, 10));
        look(&mut lags, 9_000, 1, picture(90, 90));
        assert_eq!(look(&mut lags, 9_010, 2, picture(90, 90)), Some(0));
        assert_eq!(look(&mut lags, 9_510, 2, picture(90, 0)), Some(500));
    }

    #[test]
    fn nobody_is_behind_what_the_next_leader_does_not_have() {
        let mut lags = Lags::default();
        let (old, follows) = (status(Role::Leader, 1, 50), status(Role::Follower, 1, 10));
        look(&mut lags, 1_000, 1, [old.clone(), follows]);
        let new = status(Role::Leader, 2, 12);
        assert_eq!(look(&mut lags, 3_000, 2, [old.clone(), new.clone()]), None, "it was just seen");
        assert_eq!(look(&mut lags, 3_100, 2, [old, new]), Some(0));
    }

    #[test]
    fn what_the_leader_said_after_a_node_was_asked_makes_no_lag() {
        let mut lags = Lags::default();
        let picture = [status(Role::Leader, 1, 10), status(Role::Follower, 1, 5)];
        look(&mut lags, 1_000, 1, picture.clone());
        let picture = NodeId::first(2).zip(picture).collect();
        assert_eq!(lags.look(&picture, NodeId(2), Micros(999_000), Micros(1_300_000)), None);
    }
}
