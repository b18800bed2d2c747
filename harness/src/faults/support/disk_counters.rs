//! The evidence of faults of disks: the counters of the nodes' file layers, held against those of
//! before, and how a process ended that did not bear it.

use std::time::Duration;

use splitbrain_workloads::operation::NodeId;

use crate::faults::FaultContext;
use crate::store::disk::{DiskOrders, DiskReport};
use crate::testbed::interface::at_all;

/// How long a process that was told of a failure may take to end before it is said to have gone on.
const END_WITHIN: Duration = Duration::from_secs(1);

/// Gives the file layers of all victims the same orders, in place of those before.
pub(crate) async fn order_disks(site: &FaultContext<'_>, orders: DiskOrders) -> anyhow::Result<()> {
    at_all(site.victims, |node| site.order_disk(node, orders.clone())).await
}

/// What the layers of some nodes had counted at a moment.
#[derive(Default)]
pub(crate) struct DiskWatch {
    before: Vec<(NodeId, DiskReport)>,
    /// How those ended that ended by themselves since.
    ended: Vec<(NodeId, String)>,
}

impl DiskWatch {
    /// Looks at the counters before anything is done.
    pub(crate) fn look(site: &FaultContext<'_>) -> DiskWatch {
        let report = |node: &NodeId| (*node, site.disk_report(*node).unwrap_or_default());
        DiskWatch { before: site.victims.iter().map(report).collect(), ended: Vec::new() }
    }

    /// Waits, bounded, for the end of some of the nodes: they ran into something that should end them,
    /// and it is on its way.
    pub(crate) async fn await_ends(&self, site: &FaultContext<'_>, nodes: &[NodeId]) {
        let deadline = tokio::time::Instant::now() + END_WITHIN;
        while nodes.iter().any(|node| site.exit(*node).is_none())
            && tokio::time::Instant::now() < deadline
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Remembers which of the nodes have no process any more, and how it ended.
    pub(crate) fn note_ends(&mut self, site: &FaultContext<'_>) {
        let nodes = self.before.iter().map(|(node, _)| *node);
        let ends = nodes.filter_map(|node| Some((node, site.exit(node)?.to_string())));
        self.ended = ends.collect();
    }

    /// By how much a counter has grown since, for each node.
    pub(crate) fn grown<'a>(
        &'a self,
        site: &'a FaultContext<'a>,
        counter: impl Fn(&DiskReport) -> u64 + 'a,
    ) -> impl Iterator<Item = (NodeId, u64)> + 'a {
        self.before.iter().map(move |(node, before)| {
            let now = site.disk_report(*node).unwrap_or_default();
            (*node, counter(&now).saturating_sub(counter(before)))
        })
    }

    /// By how much a counter has grown since, at all nodes together.
    pub(crate) fn total(&self, site: &FaultContext<'_>, counter: fn(&DiskReport) -> u64) -> u64 {
        self.grown(site, counter).map(|(_, growth)| growth).sum()
    }

    /// By how much a counter has grown since, for each node; or a node that did not run into the fault.
    pub(crate) fn met_by_all(
        &self,
        site: &FaultContext<'_>,
        counter: impl Fn(&DiskReport) -> u64,
    ) -> Result<Vec<(NodeId, u64)>, NodeId> {
        let grown = self.grown(site, counter);
        grown.map(|(node, calls)| if calls > 0 { Ok((node, calls)) } else { Err(node) }).collect()
    }

    /// The nodes of which a counter has grown since: they ran into the fault.
    pub(crate) fn met(
        &self,
        site: &FaultContext<'_>,
        counter: impl Fn(&DiskReport) -> u64,
    ) -> Vec<NodeId> {
        self.grown(site, counter).filter(|(_, calls)| *calls > 0).map(|(node, _)| node).collect()
    }

    /// Whether a node had ended by itself.
    pub(crate) fn ended(&self, node: NodeId) -> bool {
        self.ended.iter().any(|(ended, _)| *ended == node)
    }

    /// What became of the process of a node, in words.
    pub(crate) fn fate(&self, node: NodeId) -> String {
        match self.ended.iter().find(|(ended, _)| *ended == node) {
            Some((_, how)) => format!("{node} ended with {how}"),
            None => format!("{node} kept running"),
        }
    }
}
