//! The `rolling-restart` fault: every node is stopped and started once, one after the other.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use super::stop::stopped;
use crate::config::units::Time;
use crate::faults::support::process_snapshot::ProcessSnapshot;
use crate::faults::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, HasSelector, Needs,
    ResolvedFault, Selector, Skip,
};
use crate::testbed::{ExitStatus, NodeChange};

/// Restarts every node with SIGTERM, one after the other, the leader last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollingRestart {
    /// How long each node stays down.
    pub down: Time,
    /// The wait between a restarted node's first answer and the stop of the next node.
    #[serde(default)]
    pub apart: Time,
}

impl HasSelector for RollingRestart {}

impl Fault for RollingRestart {
    fn examples() -> Vec<Self> {
        vec![RollingRestart { down: Time::from_millis(50), apart: Time::from_millis(50) }]
    }

    fn needs(&self) -> Needs {
        Needs::of(&[Feature::OwnProcesses])
    }

    fn describe(&self) -> String {
        format!("every node, {} each", self.down)
    }

    fn min_duration(&self, nodes: u16) -> Time {
        // The heal starts the last node.
        (1..nodes).fold(Time::ZERO, |sum, _| sum.plus(self.down).plus(self.apart))
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = Selector::All.pick(view, rng)?;
        let (fault, order) = (self.clone(), view.leader_last(&victims));
        Ok(ResolvedFault::new(victims, Rolling { fault, order, is_down: None, rolled: Vec::new() }))
    }
}

struct Rolling {
    fault: RollingRestart,
    order: Vec<NodeId>,
    is_down: Option<NodeId>,
    /// Each stopped node, with its old process and that process's exit status.
    rolled: Vec<(NodeId, ProcessSnapshot, Option<ExitStatus>)>,
}

impl Rolling {
    async fn stop(&mut self, site: &FaultContext<'_>, node: NodeId) -> anyhow::Result<()> {
        let before = ProcessSnapshot::take(site, &[node]).await;
        site.change(node, NodeChange::Terminate).await?;
        let end = site.exit(node).await;
        self.is_down = end.map(|_| node);
        self.rolled.push((node, before, end));
        Ok(())
    }

    async fn start(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some(node) = self.is_down.take() {
            site.change(node, NodeChange::Restart).await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Action for Rolling {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.stop(site, self.order[0]).await
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        for next in self.order.clone().into_iter().skip(1) {
            if !force.lasts(self.fault.down.duration()).await {
                return Ok(());
            }
            self.start(site).await?;
            if !force.lasts(self.fault.apart.duration()).await {
                return Ok(());
            }
            self.stop(site, next).await?;
        }
        // The heal starts the last node.
        force.lasts(self.fault.down.duration()).await;
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.start(site).await
    }

    async fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let mut seen = Vec::new();
        for (node, before, end) in &self.rolled {
            seen.extend(stopped(&[(*node, *end)], before, site).await?);
        }
        if seen.len() < self.order.len() {
            let (seen, of) = (seen.len(), self.order.len());
            return Err(format!(
                "only {seen} of {of} nodes were restarted in time; `for` is too short"
            ));
        }
        Ok(seen.join(", "))
    }
}
