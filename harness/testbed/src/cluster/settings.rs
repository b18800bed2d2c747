//! Changes a node's settings for its later starts, as in an upgrade.

use std::sync::Arc;

use splitbrain_history::operation::NodeId;
use splitbrain_targets::{Occasion, Settings, Target};

use super::Cluster;
use crate::interface::Configuration;

impl Cluster {
    /// Returns the target with a process's current settings.
    pub(super) fn target_of(&self, process: NodeId) -> anyhow::Result<Arc<Target>> {
        let settings = self.shared.processes.borrow()[process].settings.clone();
        Ok(self.target.with_settings(&settings)?)
    }

    pub(super) async fn configure(&self, node: NodeId, changed: Settings) -> anyhow::Result<()> {
        let old_files = self.target_of(node)?.files(node, &self.topology)?;
        self.shared.processes.send_modify(|list| {
            list.update(node, |process| process.settings.extend(changed.clone()))
        });

        // A store may have recorded its state in the other files, so we leave those alone.
        let mut files = self.target_of(node)?.files(node, &self.topology)?;
        files.retain(|name, text| old_files.get(name) != Some(text));
        self.write_files(node, files).await
    }

    pub(super) fn configuration_of(&self, node: NodeId) -> anyhow::Result<Configuration> {
        let target = self.target_of(node)?;
        let mut inputs = Vec::new();
        if target.description().has_own_processes() {
            for process in self.with_sidecars(node) {
                inputs.extend(target.command(process, &self.topology, Occasion::Restart)?);
                inputs.extend(target.environment(process, &self.topology).into_values());
            }
            inputs.extend(target.files(node, &self.topology)?.into_values());
        }
        Ok(Configuration {
            settings: target.settings(),
            version: target.version().to_string(),
            inputs,
        })
    }
}
