//! Starts a cluster from a crash image.

use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::GroupId;
use splitbrain_targets::Occasion;
use tokio::time::{sleep, timeout};

use super::Cluster;
use crate::host::POLL_INTERVAL;
use crate::interface::{NodeChange, Testbed as _};

/// A lone node gets this share of the start timeout. Giving up early is safe, because the whole
/// cluster then starts from the same image.
const LONE_START_SHARE: f64 = 0.1;

impl Cluster {
    /// Starts all nodes in a newly created cluster, and waits until each is ready. Nodes that
    /// aren't in `restored` had not been started before the crash, so they start from scratch.
    ///
    /// We hold back the node `late` until the others have a leader, for at most `head_start`.
    /// Otherwise it might repair another node's data loss before anyone could see it.
    ///
    /// # Errors
    ///
    /// A [`TargetFailure`](splitbrain_record::TargetFailure) if a node crashes or does not become
    /// ready.
    pub async fn recover(
        &self,
        restored: &[NodeId],
        late: Option<NodeId>,
        head_start: Duration,
    ) -> anyhow::Result<()> {
        // Until all nodes are back, a node may exit because its peers are missing, just as under
        // any fault.
        let _outage = self.exits.begin_shutdown();
        self.starts.occasions.lock().extend(restored.iter().map(|node| (*node, Occasion::Restart)));
        for (name, service) in &self.services {
            if service.current_members().iter().any(|node| restored.contains(node)) {
                Box::pin(service.recover(restored, None, Duration::ZERO)).await?;
            } else {
                service.launch_as_service(name).await?;
            }
        }
        self.forward_service_ports()?;

        for node in self.target.initial_nodes().filter(|node| Some(*node) != late) {
            if restored.contains(&node) {
                self.start_in_turn(node).await?;
            } else {
                self.launch_member(node, &self.target.description().launch.before).await?;
            }
        }
        self.start_polling().await;

        if let Some(late) = late {
            let mut status = self.status();
            let has_leader =
                status.wait_for(|status| status.leaders(GroupId::DEFAULT).next().is_some());
            tokio::select! {
                _ = timeout(head_start, has_leader) => {}
                _ = self.unexpected_exit() => {}
            }
            self.start_node(late).await?;
        }

        try_join_all(
            self.target.initial_nodes().map(|node| self.change(node, NodeChange::AwaitReady)),
        )
        .await?;
        self.links().nodes_started()
    }

    /// Starts just one node in a newly created cluster. Returns whether it logs `text` before it exits
    /// or runs out of time.
    pub async fn recover_alone(&self, node: NodeId, text: &str) -> anyhow::Result<bool> {
        self.starts.occasions.lock().insert(node, Occasion::Restart);
        self.start_node(node).await?;

        let logs = async {
            while !self.topology.nodes[&node].logged(text) {
                sleep(2 * POLL_INTERVAL).await;
            }
        };
        let limit = self.layout.timeouts.start.mul_f64(LONE_START_SHARE);
        tokio::select! {
            logged = timeout(limit, logs) => Ok(logged.is_ok()),
            _ = self.unexpected_exit() => Ok(false),
        }
    }
}
