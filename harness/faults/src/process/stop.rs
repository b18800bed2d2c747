//! The `stop` fault: SIGTERM, then a restart on the same data.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_testbed::{ExitStatus, NodeChange};

use crate::support::process_snapshot::ProcessSnapshot;
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect, ResolvedFault,
    Resource, Selector, Skip, VictimKinds,
};

/// Stops nodes with SIGTERM, and restarts them on the same data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Stop {
    /// The nodes to stop.
    pub node: Selector,
}

impl Fault for Stop {
    fn examples() -> Vec<Self> {
        Selector::ROLES.map(|node| Stop { node }).into()
    }

    fn needs(&self) -> Needs {
        Needs {
            blocks_clients: true,
            victims: VictimKinds::Processes,
            holds: Resource::Processes,
            ..Needs::from_features(&[Feature::Supervision])
        }
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, StopAction::default()))
    }
}

#[derive(Default)]
struct StopAction {
    before: ProcessSnapshot,
    ends: Vec<(NodeId, Option<ExitStatus>)>,
}

#[async_trait]
impl Action for StopAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ProcessSnapshot::take(ctx, ctx.victims).await;
        ctx.change_victims(NodeChange::Terminate).await?;
        for &node in ctx.victims {
            self.ends.push((node, ctx.exit(node).await));
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // Skip nodes that ignored SIGTERM: two processes must not share a data directory.
        let mut ended = Vec::new();
        for &node in ctx.victims {
            if ctx.exit(node).await.is_some() {
                ended.push(node);
            }
        }
        ctx.change_all(&ended, NodeChange::Restart).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        if let [node] = ctx.victims
            && ctx.reservation.is_some_and(|reservation| reservation.is_killed(*node))
        {
            return Ok(format!("{node} was asked to shut down"));
        }
        Ok(evidence_of_restarts(&self.ends, &self.before, ctx).await?.join(", "))
    }
}

/// Verifies that each node exited without SIGKILL and was restarted. Returns one line of evidence
/// per node.
pub(crate) async fn evidence_of_restarts(
    ends: &[(NodeId, Option<ExitStatus>)],
    before: &ProcessSnapshot,
    ctx: &FaultContext<'_>,
) -> Result<Vec<String>, NoEffect> {
    const SIGKILL: i32 = nix::sys::signal::Signal::SIGKILL as i32;

    let mut lines = before.replacements(ctx).await?;
    for ((node, end), line) in ends.iter().zip(&mut lines) {
        match end {
            None => return Err(NoEffect(format!("{node} did not exit"))),
            Some(ExitStatus::Signal(SIGKILL)) => {
                return Err(NoEffect(format!("{node} was killed")));
            }
            Some(end) => line.push_str(&format!(" ({end})")),
        }
    }
    Ok(lines)
}
