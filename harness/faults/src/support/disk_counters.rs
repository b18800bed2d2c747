//! Evidence for disk faults: how the file layers' counters changed during the fault, and how any
//! nodes exited.
//!
//! For example, `disk-error` on syncs took effect if the victim's `failed_syncs` counter went from
//! 0 to 3.

use std::time::Duration;

use splitbrain_history::operation::NodeId;
use splitbrain_targets::disk::{DiskControl, DiskReport};
use splitbrain_testbed::NodeChange;

use crate::FaultContext;

/// How long to wait for a node to exit after an I/O error, before reporting that it kept running.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends new orders to every victim's file layer, replacing the previous ones.
pub(crate) async fn order_disks(ctx: &FaultContext<'_>, orders: DiskControl) -> anyhow::Result<()> {
    ctx.change_victims(NodeChange::Disk(orders)).await
}

/// A snapshot of each victim's file layer counters.
#[derive(Default)]
pub(crate) struct DiskCounters {
    before: Vec<(NodeId, DiskReport)>,
    /// The victims that have exited since the snapshot, with their exit status.
    ended: Vec<(NodeId, String)>,
}

impl DiskCounters {
    /// Reads the current counters.
    pub(crate) async fn read(ctx: &FaultContext<'_>) -> DiskCounters {
        let mut before = Vec::new();
        for &node in ctx.victims {
            before.push((node, ctx.disk_report(node).await.unwrap_or_default()));
        }
        DiskCounters { before, ended: Vec::new() }
    }

    /// Waits briefly for `nodes` to exit, after they hit an I/O error that is probably fatal.
    pub(crate) async fn await_exits(&self, ctx: &FaultContext<'_>, nodes: &[NodeId]) {
        let deadline = tokio::time::Instant::now() + EXIT_TIMEOUT;
        for node in nodes {
            while ctx.exit(*node).await.is_none() && tokio::time::Instant::now() < deadline {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }

    /// Records which victims have exited, and how.
    pub(crate) async fn record_exits(&mut self, ctx: &FaultContext<'_>) {
        for &(node, _) in &self.before {
            self.ended.extend(ctx.exit(node).await.map(|status| (node, status.to_string())));
        }
    }

    /// Returns how much a counter grew since the snapshot, for each victim.
    async fn growth_by_node(
        &self,
        ctx: &FaultContext<'_>,
        counter: impl Fn(&DiskReport) -> u64,
    ) -> impl Iterator<Item = (NodeId, u64)> {
        let mut growth = Vec::new();
        for (node, before) in &self.before {
            let now = ctx.disk_report(*node).await.unwrap_or_default();
            growth.push((*node, counter(&now).saturating_sub(counter(before))));
        }
        growth.into_iter()
    }

    /// Returns how much a counter grew since the snapshot, summed over all victims.
    pub(crate) async fn total(
        &self,
        ctx: &FaultContext<'_>,
        counter: fn(&DiskReport) -> u64,
    ) -> u64 {
        self.growth_by_node(ctx, counter).await.map(|(_, growth)| growth).sum()
    }

    /// Returns how much a counter grew for each victim. Fails with the first victim whose counter
    /// didn't grow.
    pub(crate) async fn growth_of_each(
        &self,
        ctx: &FaultContext<'_>,
        counter: impl Fn(&DiskReport) -> u64,
    ) -> Result<Vec<(NodeId, u64)>, NodeId> {
        let growth_by_node = self.growth_by_node(ctx, counter).await;
        growth_by_node
            .map(|(node, calls)| if calls > 0 { Ok((node, calls)) } else { Err(node) })
            .collect()
    }

    /// Returns the victims whose counter has grown.
    pub(crate) async fn affected(
        &self,
        ctx: &FaultContext<'_>,
        counter: impl Fn(&DiskReport) -> u64,
    ) -> Vec<NodeId> {
        self.growth_by_node(ctx, counter)
            .await
            .filter(|(_, calls)| *calls > 0)
            .map(|(node, _)| node)
            .collect()
    }

    /// Takes away the right to a safe stop from the victims whose `counter` has not grown.
    pub(crate) async fn report_spared(
        &self,
        ctx: &FaultContext<'_>,
        counter: impl Fn(&DiskReport) -> u64,
    ) -> anyhow::Result<()> {
        let growth = self.growth_by_node(ctx, counter).await;
        let spared: Vec<_> =
            growth.filter(|(_, calls)| *calls == 0).map(|(node, _)| node).collect();
        ctx.change_all(&spared, splitbrain_testbed::NodeChange::Spared).await
    }

    /// Returns whether `node` had exited when the exits were recorded.
    pub(crate) fn ended(&self, node: NodeId) -> bool {
        self.ended.iter().any(|(ended, _)| *ended == node)
    }

    /// Describes whether `node` exited, and how.
    pub(crate) fn describe_exit(&self, node: NodeId) -> String {
        match self.ended.iter().find(|(ended, _)| *ended == node) {
            Some((_, how)) => format!("{node} exited with {how}"),
            None => format!("{node} kept running"),
        }
    }
}
