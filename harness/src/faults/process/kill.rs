//! The `kill` fault: SIGKILL, then a restart on the same data.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::replaced::Replaced;
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, ResolvedFault, Selector,
    Skip, Victims,
};
use crate::testbed::interface::at_all;

/// Kills nodes with SIGKILL, and restarts them on the same data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
        Needs { blocks_clients: true, victims: Victims::Processes, ..Needs::of(&[Feature::Kill]) }
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, Killing::default()))
    }
}

#[derive(Default)]
struct Killing {
    before: Replaced,
    /// Processes of the victims that survived the kill.
    left: Vec<(NodeId, u32)>,
}

#[async_trait]
impl Action for Killing {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = Replaced::look(site, site.victims);
        at_all(site.victims, |node| site.kill(node)).await?;
        let left = |node: &NodeId| {
            let node = *node;
            site.processes(node).into_iter().map(move |process| (node, process.pid))
        };
        self.left = site.victims.iter().flat_map(left).collect();
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        // Restart concurrently: a node may not become ready until a majority is running.
        at_all(site.victims, |node| site.restart(node)).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let seen = self.before.seen(site)?;
        match self.left.first() {
            Some((node, pid)) => Err(format!("process {pid} of {node} outlived the kill")),
            None => Ok(seen),
        }
    }
}
