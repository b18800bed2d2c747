//! A target's `services`. Each is a target itself: a shipped one (`db: postgres`), a file, or a
//! description in place (`locks: { run: ... }`).

use std::collections::BTreeMap;

use anyhow::anyhow;
use serde_json::Value as Json;
use splitbrain_config::{from_json, similar};
use splitbrain_history::operation::NodeId;

use super::known_targets::KnownTargets;
use super::spec::TargetSpec;
use crate::description::{Description, Setting, node_kinds};
use crate::installed::VERSION;
use crate::processes::ProcessRole;
use crate::template;

impl Description {
    /// Returns the services. Their settings may refer to this target's `settings`.
    /// A service has one node unless it says otherwise.
    ///
    /// # Errors
    ///
    /// If a service is malformed, or names a target that isn't in `kinds`.
    pub fn service_targets(
        &self,
        settings: &BTreeMap<String, String>,
        kinds: &KnownTargets,
    ) -> anyhow::Result<BTreeMap<String, TargetSpec>> {
        let mut services = BTreeMap::new();
        for (name, written) in &self.launch.services {
            let spec = read_target(written, self, settings, kinds);
            services
                .insert(name.clone(), spec.map_err(|why| anyhow!("the service `{name}`: {why}"))?);
        }
        Ok(services)
    }

    /// Maps each name in the cluster `spec` to its processes. The names are the node kinds, the
    /// Compose or Kubernetes dependencies, and the sidecars. Without kinds, the target's name stands for its
    /// nodes.
    pub fn named_processes(&self, spec: &TargetSpec) -> BTreeMap<String, Vec<NodeId>> {
        let mut named: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
        for (node, kind) in node_kinds::assign(&self.launch.kinds, spec.nodes) {
            named.entry(kind.name.clone()).or_default().push(node);
        }
        if named.is_empty() {
            named.insert(spec.kind.clone(), NodeId::first(spec.nodes).collect());
        }
        for (kind, nodes) in named.clone() {
            named.extend(
                (1..).zip(nodes).map(|(number, node)| (format!("{kind}-{number}"), vec![node])),
            );
        }

        let containers = NodeId::first(spec.nodes).zip(self.containers.nodes.iter().cloned());
        let sidecars = self.numbered_sidecars(spec.nodes + spec.spares());
        let sidecars = sidecars.into_iter().map(|(id, sidecar)| (id, sidecar.to_string()));
        named.extend(containers.chain(sidecars).map(|(id, name)| (name, vec![id])));
        named
    }
}

fn read_target(
    written: &Json,
    parent: &Description,
    settings: &BTreeMap<String, String>,
    kinds: &KnownTargets,
) -> anyhow::Result<TargetSpec> {
    let mut spec: TargetSpec = from_json(written)?;
    spec.role = ProcessRole::Service;
    let mut description = spec.kind_in(kinds).cloned().ok_or_else(|| {
        let fallback =
            "`splitbrain list targets` prints all targets, and a single process needs `run`";
        let help = similar(&spec.kind, kinds.names(), fallback).unwrap_or_default();
        anyhow!("there is no target `{}`; {help}", spec.kind)
    })?;

    if spec.nodes == 0 {
        spec.nodes = description.size().unwrap_or(1);
    }
    spec.sort_settings(&description);
    if spec.own.is_some() {
        inherit(&mut description, parent, settings);
        spec = spec.with_description(description, kinds);
    }

    let mut spec = spec.with_defaults(kinds);
    let ours = |name: &str| settings.get(name).cloned();
    for value in spec.settings.values_mut().chain(spec.set.values_mut()) {
        *value = template::replace(value, |placeholder| {
            ours(placeholder.name).unwrap_or_else(|| placeholder.renamed(placeholder.name))
        });
    }
    Ok(spec)
}

/// Lets a service that is described in place use its parent's programs and `settings`.
fn inherit(service: &mut Description, parent: &Description, settings: &BTreeMap<String, String>) {
    if service.general.package.is_none() {
        service.general.package.clone_from(&parent.general.package);
    }
    let has_same_package = service.general.package == parent.general.package;

    let used = service.used_settings();
    for (name, setting) in &parent.general.set {
        if used.contains(name) && (name != VERSION || has_same_package) {
            let default = settings.get(name).unwrap_or(&setting.default).clone();
            service
                .general
                .set
                .entry(name.clone())
                .or_insert(Setting { default, ..Setting::default() });
        }
    }
}
