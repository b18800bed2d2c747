//! Starts a cluster from a crash image.

use std::fmt::Write as _;
use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::GroupId;
use tokio::time::timeout;

use super::Cluster;
use super::preview::shell_line;
use crate::interface::{NodeChange, Testbed as _};
use crate::linux::sandbox;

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
        self.topology.restored.lock().extend(restored);
        self.launch_services().await?;

        for node in self.target.initial_nodes().filter(|node| Some(*node) != late) {
            if restored.contains(&node) {
                self.start_in_turn(node).await?;
            } else {
                self.launch_member(node).await?;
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

    /// Returns a shell script that starts these nodes on a copy of the crash image. The script must
    /// be saved next to the image.
    pub fn start_script(&self, nodes: &[NodeId]) -> anyhow::Result<String> {
        let root = sandbox::ROOT;
        let mut script = format!(
            r#"#!/bin/sh
# Starts the store on a copy of this crash image. Press Ctrl-C to stop it.
# The data may contain the path {root} and the nodes' loopback addresses, so we use the same ones.
set -e
copy=$(mktemp -d)
cp -a "$(dirname "$0")/." "$copy"
chmod 755 "$copy"
ln -sfnT "$copy" {root}
set +e
trap 'kill $pids 2>/dev/null; wait; rm -rf "$copy" {root}' EXIT
trap exit INT TERM
"#
        );

        for node in nodes {
            let environment = self.target.environment(*node, &self.topology);
            let variables = environment.into_iter().map(|(name, value)| format!("{name}={value}"));
            let command = self.target.command(*node, &self.topology, false)?;
            let words =
                Vec::from_iter(["env".to_string()].into_iter().chain(variables).chain(command));
            write!(
                script,
                "\ncd {root}/nodes/{node}\n{} &\npids=\"$pids $!\"\n",
                shell_line(&words)?
            )?;
        }
        Ok(script + "\nwait\n")
    }
}
