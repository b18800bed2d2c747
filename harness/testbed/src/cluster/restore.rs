//! Rebuilds the cluster from a backup, as after a disaster.
//!
//! We back up one node under load, and then destroy all nodes and their data. The new cluster starts
//! like the first one, except for the steps that the target's `restore` replaces.

use std::time::Instant;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::TargetFailure;
use splitbrain_results::secret;
use splitbrain_targets::Membership;
use splitbrain_targets::description::Restore;
use tokio::sync::watch;

use super::Cluster;
use crate::host::Signal;
use crate::host::files::{DataChange, DataDir};
use crate::interface::{NodeChange, Restoration, Testbed as _};

/// What a restore means for the clients right now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreStage {
    /// No restore is in progress.
    #[default]
    Idle,
    /// The backup may or may not include what the store does now.
    Saving,
    /// The new cluster doesn't have all its data yet, so clients must wait.
    Rebuilding,
}

impl Cluster {
    /// Returns a receiver that is notified whenever a restore begins, advances or ends.
    pub fn restore_stage(&self) -> watch::Receiver<RestoreStage> {
        self.restore_stage.subscribe()
    }

    pub(super) async fn restore_from(&self, node: NodeId) -> anyhow::Result<Restoration> {
        let steps = self.target.description().admin.restore.as_ref();
        let steps = steps.context("the target has no `restore`")?;

        self.restore_stage.send_replace(RestoreStage::Saving);
        let result = self.save_and_rebuild(node, steps).await;
        self.restore_stage.send_replace(RestoreStage::Idle);
        result
    }

    async fn save_and_rebuild(&self, node: NodeId, steps: &Restore) -> anyhow::Result<Restoration> {
        let backup = self.topology.backup();
        self.shared
            .directory
            .open_node(self.topology.first())?
            .remove(backup.file_name().expect("it has a name"))?;
        tokio::time::sleep(steps.lag.unwrap_or_default().duration()).await;

        let began = Instant::now();
        let (code, output) = self.run_for(node, &steps.save, self.layout.timeouts.command).await?;
        if code != 0 {
            let output = secret::masked(output.trim());
            return Ok(Restoration::NoBackup(format!("`save` exited with code {code}: {output}")));
        }
        if !backup.exists() {
            return Ok(Restoration::NoBackup("`save` did not create `{backup}`".to_string()));
        }
        let took = began.elapsed();

        self.restore_stage.send_replace(RestoreStage::Rebuilding);
        self.destroy().await?;
        self.rebuild(steps).await.map_err(|error| not_restored(&error))?;
        Ok(Restoration::Done(took))
    }

    /// Kills all nodes and deletes their data. The original nodes become the members again.
    async fn destroy(&self) -> anyhow::Result<()> {
        let mut started: Vec<NodeId> =
            std::mem::take(&mut *self.starts.occasions.lock()).into_keys().collect();
        started.retain(|process| self.target.is_node(*process));
        try_join_all(started.iter().map(|node| self.signal(*node, Signal::Kill))).await?;

        for node in started {
            self.change_data(node, DataChange::Delete(DataDir::Live)).await?;
            let is_spare = self.target.spare_nodes().any(|spare| spare == node);
            self.set_membership(
                node,
                if is_spare { Membership::Outside } else { Membership::Member },
            );
        }
        Ok(())
    }

    async fn rebuild(&self, steps: &Restore) -> anyhow::Result<()> {
        let launch = &self.target.description().launch;
        let before = if steps.before.is_empty() { &launch.before } else { &steps.before };
        let after = if steps.after.is_empty() { &launch.after } else { &steps.after };

        for node in self.current_members() {
            self.launch_member(node, before).await?;
        }
        self.form_cluster(after).await?;

        for node in self.current_members() {
            self.change(node, NodeChange::AwaitReady).await?;
        }
        Ok(())
    }
}

fn not_restored(error: &anyhow::Error) -> TargetFailure {
    TargetFailure::from_text(&secret::masked(&format!(
        "the backup could not be restored: {error:#}"
    )))
}
