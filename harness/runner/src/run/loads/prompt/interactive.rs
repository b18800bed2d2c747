//! Endpoints that let other programs, such as curl or a benchmark, reach a cluster through our
//! proxies. `cluster up` prints them.

use crate::run::shared::clients::ClientPool;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::operation::{Consistency, Key, NodeId, Op, Value};
use splitbrain_results::secret;
use splitbrain_targets::{Endpoints, GroupId, Target, Topology};
use splitbrain_testbed::cluster::Cluster;

/// An address for clients: either a node's proxy, or a sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The node or sidecar name.
    pub name: String,
    /// The address to connect to.
    pub address: SocketAddr,
    /// Whether the node was the leader when the cluster became ready.
    pub is_leader: bool,
    /// Example commands for the user, such as one that writes a key.
    pub examples: Vec<String>,
}

/// Opens a proxy to each node, which any program may use.
pub(super) fn open_endpoints(
    target: &Target,
    cluster: &Cluster,
    clients: &ClientPool,
) -> anyhow::Result<Vec<Endpoint>> {
    cluster.shared.allow_unknown_clients();
    let leader = cluster.status().borrow().leader(GroupId::DEFAULT);

    let mut endpoints = Vec::new();
    for node in cluster.client_nodes() {
        let address = clients.open_proxy(node)?.addr();
        let is_leader = leader == Some(node);
        let examples = examples(target, cluster, node, address);
        endpoints.push(Endpoint { name: node.to_string(), address, is_leader, examples });
    }

    let topology = cluster.topology();
    let description = target.description();
    let listening =
        topology.sidecars.iter().filter(|(_, sidecar)| description.listens(&sidecar.name));
    endpoints.extend(listening.map(|(process, sidecar)| Endpoint {
        name: sidecar.to_string(),
        address: topology.nodes[process].client,
        is_leader: false,
        examples: Vec::new(),
    }));
    Ok(endpoints)
}

/// Returns commands with which the user can reach `node` through its proxy at `address`.
fn examples(target: &Target, cluster: &Cluster, node: NodeId, address: SocketAddr) -> Vec<String> {
    let description = target.description();
    let topology = cluster.topology();

    // The examples must also go through the proxy.
    let nodes = BTreeMap::from([(node, Endpoints::at(address, address))]);
    let proxied = Topology { nodes, password: topology.password.clone(), ..Topology::default() };
    let expand = |line: &Option<String>| shell_command(target, line.as_ref()?, node, &proxied);

    let mut examples = Vec::new();
    examples.extend(expand(&description.admin.console));
    examples.extend(curl_examples(target, &topology, address));
    if let Some(line) = expand(&description.client.driver) {
        let variables = topology.environment().into_iter();
        let login: String = variables.map(|(name, value)| format!("{name}={value} ")).collect();
        examples.push(format!("{login}splitbrain driver test --node {address} -- {line}"));
    }
    examples
}

/// Expands one of the target's command lines for `node`, masks its secrets, and quotes it for a
/// shell.
fn shell_command(target: &Target, line: &str, node: NodeId, topology: &Topology) -> Option<String> {
    let argv = target.argv(line, node, topology).ok()?;
    let masked: Vec<String> = argv.iter().map(|argument| secret::masked(argument)).collect();
    shlex::try_join(masked.iter().map(String::as_str)).ok()
}

/// Returns curl commands for a write and a read, if the target's client can express them that way.
fn curl_examples(target: &Target, topology: &Arc<Topology>, address: SocketAddr) -> Vec<String> {
    let client = target.client(
        topology,
        topology.first(),
        address,
        &BTreeMap::new(),
        Duration::from_secs(1),
    );

    // `check` only knows about operations typed at the prompt, so the examples use a separate key.
    let key = Key::new("example");
    let write = Op::Write { key: key.clone(), value: Value(7) };
    let read = Op::Read { key, consistency: Consistency::Linearizable };
    [write, read].into_iter().filter_map(|op| client.as_curl(&op)).collect()
}
