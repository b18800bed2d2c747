//! Kills all nodes at once and restarts them, so that the last final reads show what is on their disks.
//!
//! The nodes start as they do after any `kill`, and the cluster then has `timeouts.start` to become ready, as at
//! its first start.

use std::time::Instant;

use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, Phase, Purpose, Restart, TargetFailure};
use splitbrain_testbed::results::secret;
use splitbrain_testbed::target::description::Description;
use splitbrain_testbed::target::disk::{DiskControl, PowerCut, cannot_mount};
use splitbrain_testbed::{NodeChange, Testbed as _};
use tokio::time::timeout;

use crate::faults::Feature;
use crate::run::ActiveRun;
use crate::suite::plan::PlannedRun;

/// Returns the hardest restart that the store claims to survive and that the run can cause.
pub(in crate::run) fn planned_restart(plan: &PlannedRun, description: &Description) -> Restart {
    // The restart is a fault too. A canary must owe its anomaly to the faults that it lists.
    let isolates_faults = matches!(plan.purpose, Purpose::FaultFree { .. })
        || (plan.purpose == Purpose::Canary && !plan.faults.is_empty());
    // A run from a crash image has just restarted. Only tasks that follow give a reason to do so again.
    let has_just_restarted = plan.image().is_some() && plan.faults.is_empty();
    if description.is_external() || isolates_faults || has_just_restarted {
        return Restart::Nothing;
    }

    // A power cut changes files behind the back of a recording. Its images include power failures anyway.
    let can_cut_power = has_file_layer(plan, description) && !plan.is_recorded();
    let possible = if can_cut_power { Restart::PowerCut } else { Restart::Kill };
    possible.min(description.survives())
}

/// Returns whether the nodes are certain to run on the file layer. `disk-full` uses it only where it can.
fn has_file_layer(plan: &PlannedRun, description: &Description) -> bool {
    let needs = |feature| plan.faults.iter().any(|planned| planned.fault.needs().has(feature));
    let is_local = description.has_own_processes() && plan.hosts.is_empty();
    needs(Feature::FileLayer)
        || (needs(Feature::FailingWrites) && is_local && cannot_mount().is_none())
}

impl ActiveRun<'_> {
    /// Kills and restarts all nodes. Returns whether they came back, and records why not.
    pub(super) async fn restart_all(&self, restart: Restart) -> anyhow::Result<bool> {
        self.close_connections().await?;
        self.events.emit(Event::Phase(Phase::Restart));

        let retired = self.retired_nodes();
        let mut nodes = Vec::from_iter(NodeId::first(self.target.nodes()));
        nodes.retain(|node| !retired.contains(node));

        self.change_all(&nodes, NodeChange::Kill).await?;
        if restart == Restart::PowerCut {
            try_join_all(nodes.iter().map(|node| self.cut_power(*node))).await?;
        }

        // Start all before waiting: a node may not become ready until a majority is running.
        self.change_all(&nodes, NodeChange::Start).await?;
        let started = Instant::now();
        if let Err(error) = self.change_all(&nodes, NodeChange::AwaitReady).await {
            let failure = error.downcast::<TargetFailure>()?;
            self.events.emit(Event::RestartFailed(secret::masked(&failure.summary)));
            return Ok(false);
        }

        // A timeout is no error here. The wait for the cluster to settle comes next, and reports it.
        let mut status = self.cluster.status();
        let is_ready =
            status.wait_for(|status| status.since(started).without_all(&retired).is_ready());
        timeout(self.target.description().timeouts().start, is_ready).await.ok();

        self.events.emit(Event::Phase(Phase::Restarted));
        Ok(true)
    }

    async fn change_all(&self, nodes: &[NodeId], change: NodeChange) -> anyhow::Result<()> {
        let changes = nodes.iter().map(|node| self.cluster.change(*node, change.clone()));
        try_join_all(changes).await.map(drop)
    }

    /// Orders a dead node's file layer to lose the unsynced data at the next start.
    async fn cut_power(&self, node: NodeId) -> anyhow::Result<()> {
        let done = self.cluster.disk_report(node).await.unwrap_or_default().power_cuts;
        let cut = PowerCut { number: done + 1, torn: None, only_contents: false };
        let orders = DiskControl { power_cut: Some(cut), ..DiskControl::default() };
        self.cluster.change(node, NodeChange::Disk(orders)).await
    }
}
