//! The endpoints at which other programs, such as curl or a benchmark, use a cluster through the proxies.
//! `cluster up` prints them, and `init` inspects the store through them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::operation::{Consistency, Key, NodeId, Op, Value};
use splitbrain_testbed::results::secret;
use splitbrain_testbed::target::{Endpoints, GroupId, Topology};

use crate::run::{ActiveRun, RunContext, begin};
use crate::suite::plan::PlannedRun;

/// The client address of a node, which is that of its proxy, or the address of a sidecar.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name of the node or sidecar.
    pub name: String,
    /// The address to connect to.
    pub address: SocketAddr,
    /// Whether the node was the leader when the cluster became ready.
    pub is_leader: bool,
    /// Example commands for the user, such as one that writes a key.
    pub examples: Vec<String>,
}

/// A callback that gets the endpoints when the cluster is ready.
pub type OnReady<'a> = Box<dyn FnOnce(&[Endpoint]) + 'a>;

/// Runs the cluster until it is interrupted. Fails if it does not become ready.
pub(crate) async fn serve(
    plan: &PlannedRun,
    context: RunContext,
    on_ready: OnReady<'_>,
) -> anyhow::Result<()> {
    let (recording, started) = begin(std::slice::from_ref(plan), None, context).await?;
    let run = started?;

    let result = run.until_interrupted(on_ready).await;

    let stopped = run.cluster.stop().await;
    recording.finish().await?;
    // This only saves space, and fails for a run without nodes.
    run.directory.shrink_data().ok();
    result.and(stopped)
}

impl ActiveRun<'_> {
    async fn until_interrupted(&self, on_ready: OnReady<'_>) -> anyhow::Result<()> {
        let mut interrupt = self.interrupt.clone();
        tokio::select! {
            ready = self.await_ready() => ready?,
            _ = interrupt.wait_for(|stop| *stop) => return Ok(()),
        }

        on_ready(&self.open_endpoints()?);
        // The sender outlives this future.
        interrupt.wait_for(|stop| *stop).await.ok();
        Ok(())
    }

    /// Opens a proxy to each node, which any program may use.
    pub(super) fn open_endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        self.cluster.allow_unknown_clients();
        let leader = self.cluster.status().borrow().leader(GroupId::DEFAULT);

        let mut endpoints = Vec::new();
        for node in self.target.client_nodes() {
            let address = self.clients.open_proxy(node)?.addr();
            let is_leader = leader == Some(node);
            let examples = self.examples(node, address);
            endpoints.push(Endpoint { name: node.to_string(), address, is_leader, examples });
        }

        let topology = self.cluster.topology();
        let description = self.target.description();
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
    fn examples(&self, node: NodeId, address: SocketAddr) -> Vec<String> {
        let description = self.target.description();
        let topology = self.cluster.topology();

        // The examples must also go through the proxy.
        let nodes = BTreeMap::from([(node, Endpoints::at(address, address))]);
        let proxied =
            Topology { nodes, password: topology.password.clone(), ..Topology::default() };
        let expand = |line: &Option<String>| self.shell_command(line.as_ref()?, node, &proxied);

        let mut examples = Vec::new();
        examples.extend(expand(&description.admin.console));
        examples.extend(self.curl_examples(&topology, address));
        if let Some(line) = expand(&description.client.driver) {
            let variables = topology.environment().into_iter();
            let login: String = variables.map(|(name, value)| format!("{name}={value} ")).collect();
            examples.push(format!("{login}splitbrain driver test --node {address} -- {line}"));
        }
        examples
    }

    /// Expands a command line of the description for `node`, masks its secrets, and quotes it for a shell.
    fn shell_command(&self, line: &str, node: NodeId, topology: &Topology) -> Option<String> {
        let argv = self.target.argv(line, node, topology).ok()?;
        let masked: Vec<String> = argv.iter().map(|argument| secret::masked(argument)).collect();
        shlex::try_join(masked.iter().map(String::as_str)).ok()
    }

    /// Returns a write and a read as curl commands, if the client of the target can express them so.
    fn curl_examples(&self, topology: &Arc<Topology>, address: SocketAddr) -> Vec<String> {
        let client =
            self.target.client(topology, address, &BTreeMap::new(), Duration::from_secs(1));

        // `check` knows only the operations of the prompt, so the examples use a key of their own.
        let key = Key::new("example");
        let write = Op::Write { key: key.clone(), value: Value(7) };
        let read = Op::Read { key, consistency: Consistency::Linearizable };
        [write, read].into_iter().filter_map(|op| client.as_curl(&op)).collect()
    }
}
