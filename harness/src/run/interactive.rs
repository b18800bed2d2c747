//! Runs a cluster with the faults of a plan but without clients, for `cluster up` and `init`.
//!
//! Other programs, such as curl or a benchmark, use it through the proxies. It writes events and
//! node logs like a run, and an empty history. Nothing is checked.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_reports::record::{Event, Phase};
use splitbrain_workloads::operation::{Consistency, Key, NodeId, Op, Value};

use super::batch::{Batch, Progress, listener};
use super::pool::Aborted;
use super::{Run, RunContext, begin};
use crate::store::GroupId;
use crate::store::description::Description;
use crate::store::{Endpoints, Topology};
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

impl Batch<'_> {
    /// Starts the cluster of `plan`, injects its faults, and stops it at the first signal.
    pub fn serve(
        &self,
        plan: &PlannedRun,
        progress: Arc<dyn Progress>,
        on_ready: OnReady<'_>,
    ) -> Result<anyhow::Result<()>, Aborted> {
        let (target, record) = self.targets.of(plan);
        progress.run_begins(1, 1, plan, record);
        let context = RunContext {
            target: target.clone(),
            processes: self.pool.worker().clone(),
            directory: self.directory.run(&plan.name),
            listener: listener(progress),
            interrupt: self.pool.signals.interrupt.subscribe(),
        };
        self.pool.block_on(serve(plan, context, on_ready))
    }
}

/// Runs the cluster until it is interrupted. Fails if it does not become ready or a fault fails.
pub(super) async fn serve(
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

impl Run<'_> {
    async fn until_interrupted(&self, on_ready: OnReady<'_>) -> anyhow::Result<()> {
        let mut interrupt = self.interrupt.clone();
        tokio::select! {
            ready = self.await_ready() => ready?,
            _ = interrupt.wait_for(|stop| *stop) => return Ok(()),
        }
        self.cluster.allow_unknown_clients();
        let leader = self.cluster.status().borrow().leader(GroupId::DEFAULT);
        let mut proxies = Vec::new();
        let mut endpoints = Vec::new();
        for node in self.target.client_nodes() {
            let proxy = self.cluster.client_proxy(node)?;
            let (address, is_leader) = (proxy.addr(), leader == Some(node));
            let examples = self.examples(node, address);
            endpoints.push(Endpoint { name: node.to_string(), address, is_leader, examples });
            proxies.push(proxy);
        }
        let (topology, description) = (self.cluster.topology(), self.target.description());
        let listening =
            topology.sidecars.iter().filter(|(_, sidecar)| description.listens(&sidecar.name));
        endpoints.extend(listening.map(|(process, sidecar)| Endpoint {
            name: sidecar.to_string(),
            address: topology.nodes[process].client,
            is_leader: false,
            examples: Vec::new(),
        }));
        self.events.emit(Event::Phase(Phase::Load));
        let injection = self.inject();
        on_ready(&endpoints);
        // The sender outlives this future.
        interrupt.wait_for(|stop| *stop).await.ok();
        self.events.emit(Event::Phase(Phase::Heal));
        let (faults, healed) = injection.finish().await;
        healed?;
        if let Some(failure) = faults.into_iter().find_map(|fault| fault.failure) {
            anyhow::bail!(failure);
        }
        // The proxies had to stay open until the faults were healed.
        drop(proxies);
        Ok(())
    }

    fn examples(&self, node: NodeId, address: SocketAddr) -> Vec<String> {
        // The examples must also go through the proxy.
        let nodes = BTreeMap::from([(node, Endpoints::at(address, address))]);
        let topology = self.cluster.topology();
        let proxied =
            Topology { nodes, password: topology.password.clone(), ..Topology::default() };
        let line = |line: &Option<String>| {
            let argv = self.target.argv(line.as_ref()?, node, &proxied).ok()?;
            let argv: Vec<String> =
                argv.iter().map(|argument| crate::results::secret::masked(argument)).collect();
            shlex::try_join(argv.iter().map(String::as_str)).ok()
        };
        let Description { console, driver, .. } = self.target.description();
        let driver = line(driver);
        let variables = topology.environment().into_iter();
        let login: String = variables.map(|(name, value)| format!("{name}={value} ")).collect();
        let driver =
            driver.map(|line| format!("{login}splitbrain driver test --node {address} -- {line}"));
        let client =
            self.target.client(&topology, address, &BTreeMap::new(), Duration::from_secs(1));
        let key = Key::new("k");
        let write = Op::Write { key: key.clone(), value: Value(7) };
        let read = Op::Read { key, consistency: Consistency::Linearizable };
        let curl = [write, read].into_iter().filter_map(|op| client.as_curl(&op));
        line(console).into_iter().chain(curl).chain(driver).collect()
    }
}
