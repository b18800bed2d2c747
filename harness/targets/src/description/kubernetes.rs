//! The target keys that select running Kubernetes pods.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The running pods that are the store's nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Kubernetes {
    /// The kubectl context, or `in-cluster` for the service account of Splitbrain's own pod.
    pub context: String,
    /// The pods' namespace.
    pub namespace: String,
    /// A label selector that matches one pod for each node, such as `app=db`.
    pub pods: String,
    /// The store's container, if the pods have several.
    pub container: Option<String>,
    /// The port for clients; by default the container's first port.
    pub port: Option<u16>,
    /// The driver's connection string, with `{client}` as the host and port. The driver then creates and
    /// removes its own tables or keys.
    pub url: Option<String>,
    /// A Service. Clients then connect only to the pods that it selects, as applications do.
    pub service: Option<String>,
    /// The agent's image, which needs `sh` and `tar`; `busybox:stable` by default.
    pub image: Option<String>,
    /// Other pods that a partition can cut the nodes off from, such as an operator.
    #[serde(default)]
    pub dependencies: BTreeMap<String, OtherPods>,
}

/// Pods that the store depends on. They are never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OtherPods {
    /// The pods' namespace; by default the store's.
    pub namespace: Option<String>,
    /// The pods' label selector.
    pub pods: String,
}

impl Kubernetes {
    pub(super) fn dependency_names(&self) -> impl Iterator<Item = &String> {
        static API_SERVER: LazyLock<String> = LazyLock::new(|| "api-server".into());
        std::iter::once(&*API_SERVER).chain(self.dependencies.keys())
    }
}
