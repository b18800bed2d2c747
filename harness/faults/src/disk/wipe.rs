//! The `wipe` fault: a node loses its disk, and rejoins with an empty one.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;
use splitbrain_testbed::{DataChange, DataDir, Listing, NodeChange};

use crate::support::process_snapshot::ProcessSnapshot;
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, InRandomPlans, Needs, NoEffect,
    Problem, ResolvedFault, Resource, Selector, Skip,
};

/// Kills a node, deletes its data, and restarts it with an empty disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Wipe {
    /// The node that loses its disk.
    pub node: Selector,
}

impl Fault for Wipe {
    fn examples() -> Vec<Self> {
        vec![Wipe { node: Selector::Random }]
    }

    fn needs(&self) -> Needs {
        Needs {
            data: Some(OnData::Damaged),
            blocks_clients: true,
            holds: Resource::NodeAndFreeLinks,
            in_random_plans: InRandomPlans::Alone,
            ..Needs::from_features(&[Feature::Positions, Feature::OwnProcesses])
        }
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if nodes < 3 && self.node.problems(nodes, &["node"]).is_empty() {
            let message = format!("a cluster of {nodes} cannot lose a disk and keep a majority");
            let help = "raise the target's `nodes` to 3 or more";
            problems.push(Problem::at(&["node"], message).with_help(help));
        }
        if self.node.is_many() {
            let message = self.node.several("only one disk can be lost");
            let help = "name one node or a role: `leader`, `follower`, `random`; no store survives \
                        the loss of a majority of disks";
            problems.push(Problem::at(&["node"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let needs_majority = view.leaders.is_one();
        if needs_majority && let Some(other) = view.faulted.first() {
            return Err(Skip::wait(format!(
                "a fault is active on {other}, so losing another disk could cost the majority"
            )));
        }

        let node = self.node.pick_one(view, rng)?;
        let before = ProcessSnapshot::default();
        let action = WipeAction { node, before, data: None, survived: false };
        let mut fault = ResolvedFault::new(vec![node], action);
        if needs_majority {
            // Reserve every node: another fault could break the majority that this node recovers
            // from.
            fault.reserves = view.nodes.clone();
        }
        Ok(fault)
    }
}

struct WipeAction {
    node: NodeId,
    before: ProcessSnapshot,
    /// The data directory after the kill.
    data: Option<Listing>,
    /// Whether the directory still existed after the deletion.
    survived: bool,
}

#[async_trait]
impl Action for WipeAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ProcessSnapshot::take(ctx, ctx.victims).await;
        ctx.change(self.node, NodeChange::Kill).await?;
        self.data = ctx.list_data(self.node, DataDir::Live).await?;
        ctx.change(self.node, NodeChange::Data(DataChange::Delete(DataDir::Live))).await?;
        self.survived = ctx.list_data(self.node, DataDir::Live).await?.is_some();
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.replicated_without(self.node).await?;
        ctx.change(self.node, NodeChange::Restart).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let node = self.node;
        let replaced = self.before.exits(ctx).await?;

        let Some(old) = &self.data else {
            return Err(NoEffect(format!(
                "{node} had no data to delete: it has not created `{{data}}`"
            )));
        };
        if self.survived {
            return Err(NoEffect(format!("{node}'s data was still there while it was down")));
        }

        let listing = ctx.list_data(node, DataDir::Live).await;
        if let Some(new) = listing.map_err(|error| NoEffect(format!("{error:#}")))? {
            check_nothing_kept(node, old, &new)?;
        }
        Ok(format!("{} bytes of {node} deleted, {replaced}", old.bytes))
    }
}

/// Verifies that `node` really lost its data: the data directory must be a new one, and must not
/// keep any old symlink that points outside it.
fn check_nothing_kept(node: NodeId, old: &Listing, new: &Listing) -> Result<(), NoEffect> {
    let kept_link = old.outside_links.iter().find(|link| new.outside_links.contains(link));
    if let Some((link, target)) = kept_link {
        return Err(NoEffect(format!(
            "{node} kept `{link}`: it is a link to {target}, and links are not followed"
        )));
    }
    if new.identity == old.identity {
        return Err(NoEffect(format!("{node} still has its old data directory")));
    }
    Ok(())
}
