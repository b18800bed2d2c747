//! Restarts a node after a declared exit, a late safe stop or a crash that the run outlasts, as a service manager would.

use std::time::Duration;

use futures_util::future::select_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::TargetFailure;
use tokio::time::sleep;

use super::Cluster;
use super::control::EXIT_GRACE;
use crate::host::POLL_INTERVAL;

/// The pause before a restart. A node may exit again and again while the fault lasts.
const RESTART_DELAY: Duration = Duration::from_millis(200);

impl Cluster {
    /// Restarts nodes after their allowed exits. Only returns if a problem with the environment
    /// prevents a restart.
    pub async fn supervise(&self) -> anyhow::Error {
        let mut supervisors = Vec::new();
        for cluster in self.with_services() {
            let nodes = cluster.topology.nodes.keys();
            supervisors.extend(nodes.map(|node| Box::pin(cluster.supervise_node(*node))));
        }
        if supervisors.is_empty() {
            return std::future::pending().await;
        }

        let (error, ..) = select_all(supervisors).await;
        error
    }

    /// Lets [`Cluster::supervise`] restart a node whose process `pid` has crashed. It still counts as a crash.
    /// Returns whether it does, which is only if `pid` was the node's current main process.
    pub fn restart_after_crash(&self, node: NodeId, pid: u32) -> bool {
        self.owner(node).exits.expected().restart_after_crash(node, pid)
    }

    async fn supervise_node(&self, node: NodeId) -> anyhow::Error {
        let mut down = self.exits.expected().watch_restarts();
        loop {
            down.wait_for(|nodes| nodes.contains(&node)).await.ok();
            // The node stays in that set if a fault keeps it down, or if its restart fails.
            sleep(POLL_INTERVAL).await;
            if !self.exits.expected().needs_restart(node) {
                continue;
            }

            // Waiting also restarts the node. If it never becomes ready, the audit will find that
            // it isn't serving.
            if let Err(error) = self.wait_until_ready(node).await
                && !error.is::<TargetFailure>()
            {
                return error;
            }
        }
    }

    /// Restarts a node whose process is gone, if its exit was allowed. Returns whether the node is
    /// running again.
    pub(super) async fn restart_if_allowed(&self, node: NodeId) -> anyhow::Result<bool> {
        if !self.exits.expected().may_need_restart(node) {
            return Ok(false);
        }

        // The exit is classified only when the host reports it.
        self.host.exit_status(node, EXIT_GRACE).await;
        sleep(RESTART_DELAY).await;

        let _starting = self.starts.starting.lock().await;
        if !self.exits.expected().needs_restart(node) {
            // Another caller may have restarted it.
            return Ok(self.host.main_process(node).await.is_some());
        }
        self.start_after_exit(node).await?;
        Ok(true)
    }
}
