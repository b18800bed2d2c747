//! The cluster of `splitbrain cluster up`: it has the faults of a run, but no clients of ours.
//!
//! Other programs, such as curl or a benchmark, use it through the proxies. It writes events and
//! node logs like a run, and an empty history. Nothing is checked.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use splitbrain_reports::record::{Event, Phase};
use splitbrain_workloads::operation::{Consistency, Key, NodeId, Op, Value};

use super::{Clock, Run, Surroundings, begin};
use crate::store::GroupId;
use crate::store::description::Description;
use crate::store::{Endpoints, Topology};
use crate::suite::plan::PlannedRun;

/// The address of a node for clients, which is that of its proxy; or that of a process beside the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Which node or process.
    pub name: String,
    /// Its address.
    pub address: SocketAddr,
    /// Whether it led when the cluster was ready.
    pub leads: bool,
    /// Command lines for a person, such as one that writes a key there.
    pub to_try: Vec<String>,
}

/// Starts the cluster of a run, says with `open` where it can be called as soon as it has a leader
/// whom all follow, carries out the run's faults, and takes everything down when it is interrupted.
///
/// # Errors
///
/// When the cluster does not become ready, when a fault cannot be healed, and when files cannot be
/// written.
pub async fn stand(
    plan: &PlannedRun,
    surroundings: Surroundings,
    open: impl FnOnce(&[Endpoint]),
) -> anyhow::Result<()> {
    let (recording, started) = begin(plan, surroundings, Clock::start()).await?;
    let run = started?;
    let result = run.until_interrupted(open).await;
    let stopped = run.cluster.stop().await;
    recording.finish().await?;
    // Without nodes there is no data.
    run.directory.shrink_data().ok();
    result.and(stopped)
}

impl Run<'_> {
    async fn until_interrupted(&self, open: impl FnOnce(&[Endpoint])) -> anyhow::Result<()> {
        let mut interrupt = self.interrupt.clone();
        tokio::select! {
            ready = self.ready() => ready?,
            _ = interrupt.wait_for(|stop| *stop) => return Ok(()),
        }
        self.cluster.allow_unknown_clients();
        let leader = self.cluster.status().borrow().leader(GroupId::DEFAULT);
        let mut lanes = Vec::new();
        let mut endpoints = Vec::new();
        for node in NodeId::first(self.target.nodes()) {
            let lane = self.cluster.lane(node).await?;
            let (address, leads) = (lane.addr(), leader == Some(node));
            let to_try = self.to_try(node, address);
            endpoints.push(Endpoint { name: node.to_string(), address, leads, to_try });
            lanes.push(lane);
        }
        let (topology, description) = (self.cluster.topology(), self.target.description());
        let listening = topology.beside.iter().filter(|(_, it)| description.listens(&it.name));
        endpoints.extend(listening.map(|(process, it)| Endpoint {
            name: it.to_string(),
            address: topology.nodes[process].client,
            leads: false,
            to_try: Vec::new(),
        }));
        self.events.emit(Event::Phase(Phase::Load));
        let injection = self.inject();
        open(&endpoints);
        // Its sender lives as long as the command.
        interrupt.wait_for(|stop| *stop).await.ok();
        self.events.emit(Event::Phase(Phase::Heal));
        let (faults, healed) = injection.finish().await;
        healed?;
        if let Some(failure) = faults.into_iter().find_map(|fault| fault.failure) {
            anyhow::bail!(failure);
        }
        // Until here whoever called had a link.
        drop(lanes);
        Ok(())
    }

    fn to_try(&self, node: NodeId, address: SocketAddr) -> Vec<String> {
        // Through the proxy, like everybody.
        let nodes = BTreeMap::from([(node, Endpoints::at(address, address))]);
        let topology = self.cluster.topology();
        let through =
            Topology { nodes, password: topology.password.clone(), ..Topology::default() };
        let line = |line: &Option<String>| {
            let words = self.target.argv(line.as_ref()?, node, &through).ok()?;
            let words: Vec<String> =
                words.iter().map(|word| crate::results::secret::masked(word)).collect();
            shlex::try_join(words.iter().map(String::as_str)).ok()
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
        let by_hand = [write, read].into_iter().filter_map(|op| client.as_curl(&op));
        line(console).into_iter().chain(by_hand).chain(driver).collect()
    }
}
