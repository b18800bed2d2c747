//! The `promote` fault: asks a node to become the leader, through the target's admin interface.
//!
//! The evidence comes from the nodes' status, not from the response. For example, if n1 leads in
//! epoch 3 and we promote n2, the fault took effect once n2 reports that it leads in epoch 4 or
//! later.

use std::time::Duration;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::Role;
use splitbrain_targets::{GroupId, Replica};
use splitbrain_testbed::status::ClusterStatus;

use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Problem, ResolvedFault, Resource, Selector, Skip,
};

/// How often we poll for the new leader. An election takes several times as long.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Asks a node to become the leader, as an operator would.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Promote {
    /// The node to promote.
    pub node: Selector,
}

impl Fault for Promote {
    fn examples() -> Vec<Self> {
        vec![Promote { node: Selector::Follower }]
    }

    fn needs(&self) -> Needs {
        Needs { holds: Resource::ProcessesAndDisk, ..Needs::from_features(&[Feature::Promote]) }
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let help = "name one node or a role: `follower`, `random`";

        let mut problems = Vec::new();
        if self.node.is_leader() {
            problems.push(Problem::at(&["node"], "`leader` is already the leader").with_help(help));
        }
        if self.node.is_many() {
            let message = self.node.several("only one can be the leader");
            problems.push(Problem::at(&["node"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, PromoteAction::default()))
    }
}

#[derive(Default)]
struct PromoteAction {
    /// The status before the promotion.
    before: ClusterStatus,
    /// The target's response, if it refused the promotion.
    refusal: Option<String>,
    /// The node that led the latest epoch before the promotion.
    old_leader_node: Option<NodeId>,
    /// The new leader and its epoch.
    leads: Option<(NodeId, Option<u64>)>,
}

impl PromoteAction {
    /// Returns the message for a promotion that produced no new leader.
    fn why_no_new_leader(&self) -> String {
        let mut why = match (self.before.latest_epoch(GroupId::DEFAULT), self.old_leader_node) {
            (None, _) => "no follower became the leader".to_string(),
            (Some(epoch), None) => format!("no node became the leader in an epoch after {epoch}"),
            (Some(epoch), Some(old)) => {
                format!(
                    "no node became the leader in an epoch after {epoch} ({old} was already its leader)"
                )
            }
        };
        if let Some(refusal) = &self.refusal {
            why.push_str(&format!("; `promote` ended with {}", refusal.trim()));
        }
        why
    }
}

#[async_trait]
impl Action for PromoteAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ctx.fresh_status().await;
        self.old_leader_node = old_leader(&self.before, &self.before);
        for node in ctx.victims {
            // The response can get lost, so only the nodes' status decides whether the promotion
            // worked.
            self.refusal = ctx.promote(*node).await?;
        }
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        loop {
            let now = ctx.fresh_status().await;
            self.leads = new_leader(&self.before, &now);
            self.old_leader_node = old_leader(&self.before, &now).or(self.old_leader_node);
            if self.leads.is_some() {
                period.end().await;
                return Ok(());
            }
            if !period.continues_after(POLL_INTERVAL).await {
                return Ok(());
            }
        }
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let Some((leader, epoch)) = self.leads else {
            return Err(NoEffect(self.why_no_new_leader()));
        };

        // Another node may win the election, but that counts only if the promotion was accepted.
        let is_other_node = !ctx.victims.contains(&leader);
        if is_other_node && let Some(refusal) = &self.refusal {
            let refusal = refusal.trim();
            return Err(NoEffect(format!(
                "{leader} took over on its own; `promote` ended with {refusal}"
            )));
        }

        let mut seen = format!("{leader} is the leader");
        if let Some(epoch) = epoch {
            seen.push_str(&format!(" in epoch {epoch}"));
        }
        if is_other_node {
            let told: Vec<String> = ctx.victims.iter().map(NodeId::to_string).collect();
            seen.push_str(&format!(" instead of {}", told.join(", ")));
        }
        Ok(seen)
    }
}

/// Returns the newly elected leader and its epoch, if there is one.
fn new_leader(before: &ClusterStatus, now: &ClusterStatus) -> Option<(NodeId, Option<u64>)> {
    now.leaders(GroupId::DEFAULT)
        .filter(|(node, leader)| is_new_leader(before, *node, leader))
        .map(|(node, leader)| (node, leader.epoch))
        .max_by_key(|(_, epoch)| *epoch)
}

/// Returns whether `node`, whose replica is `leader`, became the leader after the status `before`.
fn is_new_leader(before: &ClusterStatus, node: NodeId, leader: &Replica) -> bool {
    match before.latest_epoch(leader.group) {
        // Some stores have no epochs, and standbys may not know the epoch without their primary. In
        // that case only a former follower counts: an old primary that merely restarts wasn't
        // promoted.
        None => before.replica(node, leader.group).is_some_and(|then| then.role != Role::Leader),
        epoch => leader.epoch > epoch,
    }
}

/// Returns the node that still leads in the last epoch we saw before the promotion, if any.
fn old_leader(before: &ClusterStatus, now: &ClusterStatus) -> Option<NodeId> {
    let epoch = before.latest_epoch(GroupId::DEFAULT);
    now.leaders(GroupId::DEFAULT).find(|(_, leader)| leader.epoch == epoch).map(|(node, _)| node)
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role::{Follower, Leader};

    use super::*;

    fn statuses(nodes: &[(u16, Role, Option<u64>)]) -> ClusterStatus {
        let status = |role, epoch| Some(Replica { epoch, ..Replica::new(role) });
        nodes.iter().map(|&(node, role, epoch)| (NodeId(node), status(role, epoch))).collect()
    }

    #[test]
    fn without_epochs_a_former_follower_counts_as_promoted_even_beside_the_old_leader() {
        let before = statuses(&[(1, Follower, None), (2, Leader, None)]);
        assert_eq!(new_leader(&before, &before), None);
        let now = statuses(&[(1, Leader, None), (2, Leader, None)]);
        assert_eq!(new_leader(&before, &now), Some((NodeId(1), None)));
    }

    #[test]
    fn an_old_leader_that_starts_again_was_not_promoted() {
        let before = statuses(&[(2, Follower, None)]);
        assert_eq!(
            new_leader(&before, &statuses(&[(1, Leader, Some(1)), (2, Follower, Some(1))])),
            None
        );
    }
}
