//! The `rolling-restart` fault: every node is stopped and started once, one after the other.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_testbed::{ExitStatus, NodeChange};

use super::stop::{check_all_restarted, evidence_of_restarts};
use crate::support::process_snapshot::ProcessSnapshot;
use crate::support::restart_order;
use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, HasSelector, Needs,
    Problem, ResolvedFault, Resource, Selector, Skip,
};

/// Restarts every node with SIGTERM, one after the other, the leader last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollingRestart {
    /// How long each node stays down.
    pub down: Time,
    /// The wait between a restarted node's first response and stopping the next node.
    #[serde(default)]
    pub apart: Time,
    /// The nodes that are restarted first, in this order: names, `leader` or `follower`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<Selector>,
}

impl HasSelector for RollingRestart {}

impl Fault for RollingRestart {
    fn examples() -> Vec<Self> {
        let down = Time::from_millis(50);
        let apart = Time::from_millis(50);
        vec![RollingRestart { down, apart, order: Vec::new() }]
    }

    fn needs(&self) -> Needs {
        let features: &[Feature] = if restart_order::needs_leader(&self.order) {
            &[Feature::Supervision, Feature::Leader]
        } else {
            &[Feature::Supervision]
        };
        Needs { holds: Resource::Processes, ..Needs::from_features(features) }
    }

    fn describe(&self) -> String {
        format!("every node{}, {} each", restart_order::describe(&self.order), self.down)
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        restart_order::problems(&self.order, &Selector::All, nodes)
    }

    fn min_duration(&self, nodes: u16) -> Time {
        // The heal starts the last node.
        (1..nodes).fold(Time::ZERO, |sum, _| sum.plus(self.down).plus(self.apart))
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = Selector::All.pick(view, rng)?;
        let first = restart_order::resolve(&self.order, &victims, view, rng)?;
        let mut rest = view.leader_last(&victims);
        rest.retain(|node| !first.contains(node));

        let action = RollingRestartAction {
            fault: self.clone(),
            order: [first, rest].concat(),
            down_node: None,
            stopped_nodes: Vec::new(),
        };
        Ok(ResolvedFault::new(victims, action))
    }
}

struct RollingRestartAction {
    fault: RollingRestart,
    order: Vec<NodeId>,
    /// The node that has exited and isn't restarted yet, if any.
    down_node: Option<NodeId>,
    stopped_nodes: Vec<StoppedNode>,
}

/// A node that was sent SIGTERM.
struct StoppedNode {
    node: NodeId,
    /// The node's process before the restart.
    before: ProcessSnapshot,
    /// The old process's exit status, if it has exited.
    end: Option<ExitStatus>,
}

impl RollingRestartAction {
    async fn stop(&mut self, ctx: &FaultContext<'_>, node: NodeId) -> anyhow::Result<()> {
        let before = ProcessSnapshot::take(ctx, &[node]).await;
        ctx.change(node, NodeChange::Terminate).await?;
        let end = ctx.exit(node).await;
        self.down_node = if end.is_some() { Some(node) } else { None };
        self.stopped_nodes.push(StoppedNode { node, before, end });
        Ok(())
    }

    async fn start(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some(node) = self.down_node.take() {
            ctx.change(node, NodeChange::Restart).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Action for RollingRestartAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.stop(ctx, self.order[0]).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        for next in self.order.clone().into_iter().skip(1) {
            if !period.continues_after(self.fault.down.duration()).await {
                return Ok(());
            }
            self.start(ctx).await?;
            if !period.continues_after(self.fault.apart.duration()).await {
                return Ok(());
            }
            self.stop(ctx, next).await?;
        }
        // The heal starts the last node.
        period.continues_after(self.fault.down.duration()).await;
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.start(ctx).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let mut seen = Vec::new();
        for StoppedNode { node, before, end } in &self.stopped_nodes {
            seen.extend(evidence_of_restarts(&[(*node, *end)], before, ctx).await?);
        }
        check_all_restarted(seen.len(), self.order.len())?;
        Ok(seen.join(", "))
    }
}
