//! The Kubernetes API fields that the harness reads. We deliberately leave out a container's
//! environment, which may hold secrets.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Deserialize;
use serde_json::Value as Json;

/// Defines objects whose fields are all optional, as they are in the API.
macro_rules! objects {
    ($(struct $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Debug, Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(super) struct $name { $($(#[$attribute])* pub(super) $field: $type,)* }
    )*};
}

objects! {
    struct List { items: Vec<Pod>, }
    struct WatchEvent { r#type: String, object: Pod, }

    struct Pod { metadata: Metadata, spec: PodSpec, status: PodStatus, }
    struct Metadata {
        name: String,
        uid: String,
        labels: BTreeMap<String, String>,
        deletion_timestamp: Option<String>,
        owner_references: Vec<Json>,
    }
    struct PodSpec {
        node_name: String,
        restart_policy: String,
        host_network: bool,
        #[serde(rename = "hostPID")]
        host_pid: bool,
        share_process_namespace: bool,
        containers: Vec<Container>,
    }
    struct Container { name: String, ports: Vec<Port>, }
    struct Port { container_port: u16, }

    struct PodStatus {
        #[serde(rename = "podIPs")]
        pod_ips: Vec<PodIp>,
        conditions: Vec<Condition>,
        container_statuses: Vec<ContainerStatus>,
        ephemeral_container_statuses: Vec<ContainerStatus>,
    }
    struct PodIp { ip: String, }
    struct Condition { r#type: String, status: String, }
    struct ContainerStatus {
        name: String,
        #[serde(rename = "containerID")]
        id: String,
        state: State,
        last_state: State,
    }
    struct State { running: Option<Json>, waiting: Option<Waiting>, terminated: Option<Terminated>, }
    struct Waiting { reason: String, message: String, }
    struct Terminated {
        #[serde(rename = "containerID")]
        id: String,
        exit_code: i32,
        reason: String,
    }

    struct Service { spec: ServiceSpec, }
    struct ServiceSpec { selector: BTreeMap<String, String>, publish_not_ready_addresses: bool, }
}

impl Pod {
    pub(super) fn name(&self) -> &str {
        &self.metadata.name
    }

    pub(super) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        self.status.pod_ips.iter().filter_map(|address| address.ip.parse().ok()).collect()
    }

    pub(super) fn container(&self, name: &str) -> Option<&ContainerStatus> {
        let PodStatus { container_statuses, ephemeral_container_statuses, .. } = &self.status;
        container_statuses
            .iter()
            .chain(ephemeral_container_statuses)
            .find(|status| status.name == name)
    }
}

impl Service {
    /// Returns whether the Service sends new connections to a pod.
    pub(super) fn leads_to(&self, pod: &Pod) -> bool {
        let is_selected = self
            .spec
            .selector
            .iter()
            .all(|(key, value)| pod.metadata.labels.get(key) == Some(value));
        let is_ready = pod
            .status
            .conditions
            .iter()
            .any(|condition| condition.r#type == "Ready" && condition.status == "True");
        is_selected
            && (self.spec.publish_not_ready_addresses || (is_ready && !pod.is_terminating()))
    }
}
