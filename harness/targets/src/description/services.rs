//! A target's `services` key. It has three forms: a single process (`locks: { run: ... }`), another
//! target (`db: postgres`), or with `compose` a list of the services that are the nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use splitbrain_config::{from_json, similar};
use splitbrain_history::operation::NodeId;

use super::{Description, Service, node_kinds};
use crate::loading::spec::TargetSpec;
use crate::{KnownTargets, template};

/// The value of `services`. It dereferences to the services that are single processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Services {
    /// The services that all nodes share, by name.
    Shared {
        /// The services that have only `run` and `ready`.
        #[serde(flatten)]
        processes: BTreeMap<String, Service>,
        /// The services that are targets. We keep them as raw JSON, because their settings may
        /// refer to the parent target's.
        #[serde(flatten)]
        targets: BTreeMap<String, Json>,
    },
    /// The Compose services that are the nodes `n1`, `n2` and so on.
    Nodes(Vec<String>),
}

impl Services {
    /// Returns the services that are nodes.
    pub fn nodes(&self) -> &[String] {
        match self {
            Services::Shared { .. } => &[],
            Services::Nodes(names) => names,
        }
    }

    /// Returns the services that are targets, as written.
    pub fn targets(&self) -> impl Iterator<Item = (&String, &Json)> {
        match self {
            Services::Shared { targets, .. } => Some(targets),
            Services::Nodes(_) => None,
        }
        .into_iter()
        .flatten()
    }

    /// Returns whether a service with this name is a target.
    pub fn is_target(&self, name: &str) -> bool {
        self.targets().any(|(service, _)| service == name)
    }
}

/// Returns whether a service is a target, rather than a single process with only the [`Service`]
/// keys.
pub(crate) fn is_target(service: &Json) -> bool {
    match service {
        Json::Object(keys) => keys.keys().any(|key| key != "run" && key != "ready"),
        other => other.is_string(),
    }
}

impl Description {
    /// Returns the services that are targets. Their settings may refer to this target's `settings`.
    /// A service has one node unless it says otherwise.
    ///
    /// # Errors
    ///
    /// If a service is malformed, or names a target that isn't in `kinds`.
    pub fn service_targets(
        &self,
        settings: &BTreeMap<String, String>,
        kinds: &KnownTargets,
    ) -> Result<BTreeMap<String, TargetSpec>, String> {
        let mut services = BTreeMap::new();
        for (name, written) in self.launch.services.targets() {
            let spec = read_target(written, settings, kinds);
            services
                .insert(name.clone(), spec.map_err(|why| format!("the service `{name}`: {why}"))?);
        }
        Ok(services)
    }

    /// Maps each name in the cluster `spec` to its processes. The names are the node kinds, the
    /// single-process services, and the sidecars. Without kinds, the target's name stands for its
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

        let containers =
            NodeId::first(spec.nodes).zip(self.launch.services.nodes().iter().cloned());
        let sidecars = self.numbered_sidecars(spec.nodes + spec.spares());
        let sidecars = sidecars.into_iter().map(|(id, sidecar)| (id, sidecar.to_string()));
        named.extend(containers.chain(sidecars).map(|(id, name)| (name, vec![id])));
        named
    }
}

fn read_target(
    written: &Json,
    settings: &BTreeMap<String, String>,
    kinds: &KnownTargets,
) -> Result<TargetSpec, String> {
    let mut spec: TargetSpec = from_json(written)?;
    let description = spec.kind_in(kinds).cloned().ok_or_else(|| {
        let fallback =
            "`splitbrain list targets` prints all targets, and a single process needs `run`";
        let help = similar(&spec.kind, kinds.names(), fallback).unwrap_or_default();
        format!("there is no target `{}`; {help}", spec.kind)
    })?;

    if spec.nodes == 0 {
        spec.nodes = description.size().unwrap_or(1);
    }
    spec.sort_settings(&description);
    if spec.own.is_some() {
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

impl Default for Services {
    fn default() -> Services {
        Services::Shared { processes: BTreeMap::new(), targets: BTreeMap::new() }
    }
}

impl Deref for Services {
    type Target = BTreeMap<String, Service>;

    fn deref(&self) -> &Self::Target {
        static NONE: BTreeMap<String, Service> = BTreeMap::new();
        match self {
            Services::Shared { processes, .. } => processes,
            Services::Nodes(_) => &NONE,
        }
    }
}

/// Unlike `untagged`, this preserves an error's position and message for both forms.
impl<'de> Deserialize<'de> for Services {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Services, D::Error> {
        struct EitherForm;
        impl<'de> Visitor<'de> for EitherForm {
            type Value = Services;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map of processes and targets, or with `compose` a list of services")
            }

            fn visit_unit<E>(self) -> Result<Services, E> {
                Ok(Services::default())
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Services, A::Error> {
                let mut processes = BTreeMap::new();
                let mut targets = BTreeMap::new();
                while let Some((name, service)) = map.next_entry::<String, Json>()? {
                    if is_target(&service) {
                        targets.insert(name, service);
                    } else {
                        let in_service =
                            |why| A::Error::custom(format!("the service `{name}`: {why}"));
                        processes.insert(name.clone(), from_json(&service).map_err(in_service)?);
                    }
                }
                Ok(Services::Shared { processes, targets })
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Services, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(Services::Nodes)
            }
        }
        deserializer.deserialize_any(EitherForm)
    }
}
