//! Changes a node's settings or its address for its later starts, as in an upgrade.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::{Occasion, Settings, Target};

use super::Cluster;
use super::fixed_addresses::move_name;
use crate::interface::Configuration;
use crate::linux::namespace::Namespace;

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

        self.update_files(node, &old_files).await
    }

    /// Gives a node that is down another address. We go on using the first one outside its namespace.
    pub(super) async fn move_node(&self, node: NodeId) -> anyhow::Result<()> {
        let namespace = self.shared.proxies.namespace(node);
        let (namespace, hosts) = namespace
            .zip(self.topology.hosts_file.as_ref())
            .with_context(|| format!("{node} has no host name of its own"))?;
        let old_files = self.target_of(node)?.files(node, &self.topology)?;

        let old = namespace.current_ip();
        let new = namespace
            .take_new_address()
            .with_context(|| format!("cannot give {node} a new address"))?;
        self.topology.moved.lock().insert(namespace.address().ip().into(), new.into());
        for process in self.with_sidecars(node) {
            move_name(hosts, &process.to_string(), old.into(), new.into())
                .with_context(|| format!("cannot write {}", hosts.display()))?;
        }
        self.update_files(node, &old_files).await
    }

    /// Writes the files whose templates now expand differently. A store may have recorded its state in the others.
    async fn update_files(
        &self,
        node: NodeId,
        old_files: &BTreeMap<String, String>,
    ) -> anyhow::Result<()> {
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
            address: self.shared.proxies.namespace(node).as_ref().map(Namespace::current_ip),
            inputs,
        })
    }
}
