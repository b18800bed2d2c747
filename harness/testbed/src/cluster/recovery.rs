//! Starts a cluster from a crash image.

use std::path::Path;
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

        // A node without data may have to join the others, as at its first start.
        let is_joining = |node: &NodeId| {
            self.target.description().launch.one_by_one.at_first_start()
                && *node != self.topology.first()
                && !has_contents(&self.shared.directory.data(*node))
        };
        let mut nodes: Vec<NodeId> = self.target.initial_nodes().collect();
        let joining: Vec<NodeId> = nodes.iter().copied().filter(is_joining).collect();
        let late = late.filter(|_| joining.is_empty());
        nodes.retain(|node| Some(*node) != late);
        nodes.sort_by_key(|node| joining.contains(node));

        for (index, &node) in nodes.iter().enumerate() {
            if joining.contains(&node) {
                self.await_earlier_nodes(&nodes[..index]).await;
            }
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

    /// Waits until these nodes are ready, and the seed leads. They may need the next node for that, so we
    /// give up after a while.
    async fn await_earlier_nodes(&self, nodes: &[NodeId]) {
        let are_ready = async {
            try_join_all(nodes.iter().map(|node| self.wait_until_ready(*node))).await.ok();
            super::seed::await_seed(&self.target, &self.topology).await;
        };
        tokio::select! {
            _ = timeout(self.layout.timeouts.start / 3, are_ready) => {}
            _ = self.unexpected_exit() => {}
        }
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

/// Returns whether a path is a file with some bytes, or a directory with such a file.
fn has_contents(path: &Path) -> bool {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => {
            let mut entries = path.read_dir().into_iter().flatten().flatten();
            entries.any(|entry| has_contents(&entry.path()))
        }
        found => found.is_ok_and(|file| file.len() > 0),
    }
}
