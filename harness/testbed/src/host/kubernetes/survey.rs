//! Finds a target's pods, and checks that we are allowed and able to test them. Nothing here
//! changes the cluster.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::thread;

use anyhow::{Context as _, bail, ensure};
use procfs::process::Process;
use splitbrain_record::{Diagnostic, units};
use splitbrain_targets::Target;
use splitbrain_targets::description::Kubernetes;

use super::kubectl::Kubectl;
use super::pod::{Pod, PodSpec, Service};
use crate::linux::process_table::listening_at;

/// Each resource, with the verbs that a test needs on it.
const PERMISSIONS: [(&str, &[&str]); 6] = [
    ("pods", &["get", "list", "watch", "delete"]),
    ("pods/log", &["get"]),
    ("pods/exec", &["create"]),
    ("pods/portforward", &["create"]),
    ("pods/ephemeralcontainers", &["patch"]),
    ("services", &["get"]),
];

/// What a run needs to know about the cluster.
pub(super) struct Found {
    /// One pod per node.
    pub(super) pods: Vec<Pod>,
    /// The store's container name.
    pub(super) container: String,
    pub(super) port: u16,
    pub(super) service: Option<Service>,
    /// Each dependency's addresses.
    pub(super) dependencies: Vec<Vec<IpAddr>>,
}

/// Checks our permissions, and returns a message listing the pods that faults will hit. Returns
/// `None` if the target is not on Kubernetes. This blocks.
///
/// # Errors
///
/// If the cluster is unreachable, a permission is missing, or the pods cannot be tested.
pub fn survey(target: &Target) -> anyhow::Result<Option<String>> {
    let Some(spec) = &target.description().external.kubernetes else { return Ok(None) };
    check_permissions(&Kubectl::new(spec))?;

    let Found { pods, container, port, .. } = find(spec, target.nodes())?;
    let mut text = format!(
        "Faults will hit these pods (context {}, namespace {}):",
        spec.context, spec.namespace
    );
    for (number, pod) in (1..).zip(&pods) {
        text += &format!(
            "\n  n{number}  {} on {}, container {container}, port {port}",
            pod.name(),
            pod.spec.node_name
        );
    }
    text +=
        "\nPartitions do not cut traffic that passes a node port, a load balancer or a gateway.";
    text += "\nAttaching to the pods can take a minute.";
    Ok(Some(text))
}

fn check_permissions(kubectl: &Kubectl) -> anyhow::Result<()> {
    let is_missing = |resource: &str, verb: &str| {
        let (name, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let response =
            kubectl.output(&["auth", "can-i", verb, name, "--subresource", subresource])?;
        anyhow::Ok((!response.starts_with("yes")).then(|| format!("{verb} {resource}")))
    };
    let missing: Vec<String> = thread::scope(|scope| {
        let needed = PERMISSIONS
            .iter()
            .flat_map(|(resource, verbs)| verbs.iter().map(move |verb| (resource, verb)));
        let requests: Vec<_> = needed
            .map(|(resource, verb)| scope.spawn(move || is_missing(resource, verb)))
            .collect();
        requests
            .into_iter()
            .filter_map(|request| request.join().expect("it does not panic").transpose())
            .collect::<anyhow::Result<_>>()
    })?;
    if missing.is_empty() {
        return Ok(());
    }

    let namespace = &kubectl.namespace;
    let mut role = format!(
        "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {{ name: splitbrain, namespace: {namespace} }}\nrules:"
    );
    for (resource, verbs) in PERMISSIONS {
        role += &format!(
            "\n  - {{ apiGroups: [\"\"], resources: [{resource}], verbs: [{}] }}",
            verbs.join(", ")
        );
    }
    bail!(Diagnostic::new(
        format!("missing permissions in the namespace {namespace}: {}", missing.join(", ")),
        format!("apply this Role, and bind it to your user or service account:\n\n{role}"),
    ))
}

/// Looks up the pods, the Service and the dependencies. This blocks.
pub(super) fn find(spec: &Kubernetes, nodes: u16) -> anyhow::Result<Found> {
    // Validation only saw these values before their placeholders were expanded, so check again.
    let is_named =
        [&spec.context, &spec.namespace, &spec.pods].iter().all(|name| !name.trim().is_empty());
    ensure!(is_named, "`context`, `namespace` and `pods` cannot be empty");

    let kubectl = Kubectl::new(spec);
    let mut pods = kubectl.pods(&spec.pods)?;
    pods.retain(|pod| !pod.is_terminating());
    if pods.len() != usize::from(nodes) {
        bail!(Diagnostic::new(
            format!(
                "`pods: {}` matches {} in the namespace {}, but the target has {}",
                spec.pods,
                units::counted(pods.len() as u64, "pod"),
                spec.namespace,
                units::counted(nodes.into(), "node")
            ),
            "correct the selector, or set `nodes` in the target",
        ));
    }

    let containers = &pods[0].spec.containers;
    let container = match (&spec.container, &containers[..]) {
        (None, [only]) => Some(only),
        (name, _) => containers.iter().find(|container| Some(&container.name) == name.as_ref()),
    };
    let container = container.cloned().ok_or_else(|| {
        let names: Vec<_> = containers.iter().map(|container| container.name.as_str()).collect();
        Diagnostic::new(
            "cannot tell which container runs the store",
            format!("set `kubernetes.container` to one of {}", names.join(", ")),
        )
    })?;
    let port = spec.port.or(container.ports.first().map(|port| port.container_port));
    let port = port.ok_or_else(|| {
        Diagnostic::new(
            format!("the container {} declares no port", container.name),
            "set `kubernetes.port` to the port for clients",
        )
    })?;
    for pod in &pods {
        check_pod(pod, &container.name)
            .with_context(|| format!("cannot test the pod {}", pod.name()))?;
    }

    let service: Option<Service> =
        spec.service.as_ref().map(|name| kubectl.get(&["service", name])).transpose()?;
    ensure!(
        service.as_ref().is_none_or(|service| !service.spec.selector.is_empty()),
        "`service` must name a Service with a selector"
    );

    let mut dependencies = Vec::new();
    for (name, dependency) in &spec.dependencies {
        let pods = kubectl.in_namespace(dependency.namespace.as_ref()).pods(&dependency.pods)?;
        let addresses: Vec<_> = pods.iter().flat_map(Pod::addresses).collect();
        ensure!(!addresses.is_empty(), "the dependency {name} matches no running pod");
        dependencies.push(addresses);
    }
    Ok(Found { pods, container: container.name, port, service, dependencies })
}

fn check_pod(pod: &Pod, container: &str) -> anyhow::Result<()> {
    check_isolation(pod)?;
    ensure!(
        pod.spec.restart_policy != "Never",
        "it has `restartPolicy: Never`, so it would not return from a kill"
    );
    ensure!(
        pod.container(container).is_some_and(|status| status.state.running.is_some()),
        "its container {container} is not running"
    );
    Ok(())
}

/// Fails if faults in this pod would affect more than the store.
pub(super) fn check_isolation(pod: &Pod) -> anyhow::Result<()> {
    let PodSpec { host_network, host_pid, share_process_namespace, .. } = pod.spec;
    for (key, is_set) in [
        ("hostNetwork", host_network),
        ("hostPID", host_pid),
        ("shareProcessNamespace", share_process_namespace),
    ] {
        ensure!(!is_set, "it has `{key}`, so faults would hit more than the store");
    }
    Ok(())
}

/// Returns whether `kubectl port-forward` listens at a local `host:port`.
pub fn is_port_forward(host: &str) -> bool {
    let addresses =
        host.to_socket_addrs().into_iter().flatten().filter(|address| address.ip().is_loopback());
    addresses.filter_map(listening_at).any(|listener| {
        let arguments = Process::new(listener.pid as i32).and_then(|process| process.cmdline());
        arguments.is_ok_and(|arguments| arguments.iter().any(|argument| argument == "port-forward"))
    })
}
