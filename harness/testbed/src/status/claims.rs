//! Tracks the order in which replicas claimed to be leader.
//!
//! Many stores report no epoch, so this order is the only way to tell the real leader from a
//! deposed leader that hasn't noticed yet. For example, we pause the leader n2, and n1 takes over.
//! When n2 resumes, both claim to lead, but n1's claim is newer, so we treat n1 as the leader.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Role;
use splitbrain_targets::{GroupId, NodeStatus};

/// The nodes' claims to lead a group. A claim stays in place while its node isn't responding.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    by_node: BTreeMap<NodeId, BTreeMap<GroupId, Claim>>,
    count: u64,
}

#[derive(Clone, Copy, Debug)]
struct Claim {
    number: u64,
    epoch: Option<u64>,
}

impl Claims {
    /// Records a node's response. A claim in a different epoch counts as a new claim.
    pub(super) fn update(&mut self, node: NodeId, status: &NodeStatus) {
        let claims = self.by_node.entry(node).or_default();
        let earlier = std::mem::take(claims);

        for leader in status.replicas.iter().filter(|replica| replica.role == Role::Leader) {
            let claim = match earlier.get(&leader.group) {
                Some(claim) if claim.epoch == leader.epoch => *claim,
                _ => {
                    self.count += 1;
                    Claim { number: self.count, epoch: leader.epoch }
                }
            };
            claims.insert(leader.group, claim);
        }
    }

    /// Returns the sequence number for a node's claim, if it has one. Later claims have higher
    /// numbers.
    pub(super) fn number(&self, node: NodeId, group: GroupId) -> Option<u64> {
        Some(self.by_node.get(&node)?.get(&group)?.number)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role::{Follower, Leader};

    use super::*;
    use crate::status::ClusterStatus;
    use splitbrain_targets::Replica;

    fn answers<const N: usize>(roles: [(u16, Option<Role>); N]) -> [(NodeId, Option<Replica>); N] {
        roles.map(|(node, role)| (NodeId(node), role.map(Replica::new)))
    }

    #[test]
    fn a_leader_that_returns_from_a_pause_does_not_replace_its_successor() {
        let roles = [(2, Some(Leader)), (2, None), (1, Some(Leader)), (2, Some(Leader))];

        assert_eq!(
            answers(roles).into_iter().collect::<ClusterStatus>().leader(GroupId::DEFAULT),
            Some(NodeId(1))
        );
    }

    #[test]
    fn a_deposed_leader_counts_only_when_it_is_elected_again() {
        let before: ClusterStatus =
            answers([(2, Some(Leader)), (1, Some(Leader))]).into_iter().collect();
        let leaders = |now: &ClusterStatus| {
            now.leaders_not_deposed(GroupId::DEFAULT, &before).collect::<Vec<_>>()
        };

        let mut now = before.clone();
        now.extend(answers([(1, None), (2, Some(Leader))]));
        assert_eq!(leaders(&now), []);

        now.extend(answers([(2, Some(Follower)), (2, Some(Leader))]));
        assert_eq!(leaders(&now), [NodeId(2)]);
    }
}
