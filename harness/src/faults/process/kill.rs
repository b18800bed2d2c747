//! The `kill` fault: SIGKILL, then a restart on the same data.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::process_snapshot::ProcessSnapshot;
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, ResolvedFault, Selector,
    Skip, VictimKinds,
};
use crate::testbed::{HeldCall, NodeChange};

/// Kills nodes with SIGKILL, and restarts them on the same data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Kill {
    /// The nodes to kill.
    pub node: Selector,
}

impl Fault for Kill {
    fn examples() -> Vec<Self> {
        [Selector::Leader, Selector::Follower, Selector::Majority, Selector::All]
            .map(|node| Kill { node })
            .into()
    }

    fn needs(&self) -> Needs {
        Needs {
            blocks_clients: true,
            victims: VictimKinds::Processes,
            ..Needs::of(&[Feature::Kill])
        }
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, KillAction::default()))
    }
}

#[derive(Default)]
struct KillAction {
    before: ProcessSnapshot,
    /// Processes of the victims that survived the kill.
    left: Vec<(NodeId, u32)>,
    /// The system call that waits until the victims are dead.
    call: Option<HeldCall>,
}

#[async_trait]
impl Action for KillAction {
    fn triggered(&mut self, call: Option<HeldCall>) {
        self.call = call;
    }

    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ProcessSnapshot::take(ctx, ctx.victims).await;
        ctx.change_victims(NodeChange::Kill).await?;
        self.call = None;
        for &node in ctx.victims {
            self.left.extend(ctx.processes(node).await.iter().map(|process| (node, process.pid)));
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // Restart concurrently: a node may not become ready until a majority is running.
        ctx.change_victims(NodeChange::Restart).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let seen = self.before.evidence(ctx).await?;
        match self.left.first() {
            Some((node, pid)) => Err(format!("process {pid} of {node} outlived the kill")),
            None => Ok(seen),
        }
    }
}
