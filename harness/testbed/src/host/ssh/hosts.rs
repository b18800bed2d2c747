//! Manages a run's agents: assigns the nodes to hosts, and connects the hosts to each other.
//!
//! For example, with two hosts and three nodes, n1 and n3 run on the first host and n2 on the
//! second. When n1 connects to n2, the connection goes through a proxy on n1's host, and then
//! through a tunnel to n2's host. The clients' proxies stay in the harness.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use async_trait::async_trait;
use futures_util::future::{join_all, select_all, try_join_all};
use nix::errno::Errno;
use serde::de::DeserializeOwned;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Event};
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::{Question, RemoteNodes, RequestError, Target, Topology};

use super::connection::{Connection, Connections, Destination, Held, OnReport};
use super::message::{PortableTarget, Prepared, Report, Setup, SshCall};
use super::{HostName, copy};
use crate::clock::micros;
use crate::events::EventLog;
use crate::host::Instrument;
use crate::host::breakpoints::{Breakpoints, HeldCall, Waiting};
use crate::network::proxies::OtherHost;
use crate::network::{Links, Proxies};
use crate::process::handle::Exit;

/// How long an agent may take to kill its processes and to remove its files.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// How many times we ask a host for its time. The fastest response has the smallest error.
const CLOCK_SAMPLES: usize = 8;

/// The parts of a run's plan that its hosts need.
pub(crate) struct HostsSpec {
    /// The hosts, which are assigned nodes round-robin. There is at least one.
    pub(crate) hosts: Vec<HostName>,
    pub(crate) instruments: BTreeSet<Instrument>,
    /// The secret that is required to open a tunnel.
    pub(crate) secret: String,
}

/// The callbacks for things that happen on the hosts.
#[derive(Clone)]
pub(crate) struct Callbacks {
    pub(crate) events: Arc<EventLog>,
    /// Called with a node's PID, always before that process's exit is reported.
    pub(crate) on_fork: Arc<dyn Fn(NodeId, u32) + Send + Sync>,
    pub(crate) on_exit: Arc<dyn Fn(Exit) + Send + Sync>,
}

/// A run's hosts. Dropping this shuts down their agents.
pub(crate) struct Hosts {
    agents: Connections,
    /// The host index for each process.
    places: BTreeMap<NodeId, usize>,
    pub(super) has_file_layer: bool,
    pub(super) breakpoints: Arc<Breakpoints>,
}

/// What one host does in a run.
struct HostPlan {
    name: HostName,
    /// The processes that run on this host.
    nodes: Vec<NodeId>,
    /// The address on this machine that `ssh` forwards to the host.
    forward: SocketAddr,
}

impl Hosts {
    /// Starts an agent on each host that gets a node, and connects all machines. No node is started.
    pub(crate) async fn start(
        spec: HostsSpec,
        target: &Target,
        topology: &Topology,
        proxies: &Proxies,
        directory: &RunDirectory,
        callbacks: Callbacks,
    ) -> anyhow::Result<Hosts> {
        let places = place_nodes(topology, spec.hosts.len());
        let plans = plan_hosts(&spec.hosts, &places, proxies)?;

        let breakpoints = Arc::new(Breakpoints::default());
        let mut destinations = Vec::new();
        for plan in &plans {
            destinations.push(Destination {
                name: plan.name.clone(),
                forward: Some(plan.forward),
                on_report: on_report(callbacks.clone(), breakpoints.clone(), directory.clone()),
            });
        }
        let agents = tokio::task::spawn_blocking(|| Connections::open(destinations)).await??;

        let mut preparing = Vec::new();
        for (agent, plan) in agents.0.iter().zip(&plans) {
            let SocketAddr::V4(forwarded) = plan.forward else { bail!("expected IPv4") };
            let setup = Setup {
                target: PortableTarget::from_target(target),
                topology: serde_json::to_value(topology)?,
                own: plan.nodes.clone(),
                instruments: spec.instruments.clone(),
                proxies: proxies.proxy_routes(),
                secret: spec.secret.clone(),
                forwarded,
            };
            preparing.push(agent.call::<Prepared>(SshCall::Prepare(Box::new(setup))));
        }
        let prepared = try_join_all(preparing).await?;

        join_machines(&agents, &plans, &prepared, topology, proxies, &spec.secret).await?;
        for (agent, plan) in agents.0.iter().zip(&plans) {
            record_host(agent, plan, &callbacks.events).await?;
        }

        let has_file_layer = prepared.iter().all(|host| host.has_file_layer);
        Ok(Hosts { agents, places, has_file_layer, breakpoints })
    }

    /// Returns the agent that is responsible for a process.
    pub(super) fn agent_of(&self, node: NodeId) -> &Arc<Connection> {
        &self.agents.0[self.places[&node]]
    }

    /// Makes a call to all agents concurrently, and waits for all of them even if one fails.
    pub(super) async fn call_all<T: DeserializeOwned>(
        &self,
        call: impl Fn() -> SshCall,
    ) -> anyhow::Result<Vec<T>> {
        let calls: Vec<_> = self.agents.0.iter().map(|agent| agent.call(call())).collect();
        join_all(calls).await.into_iter().collect()
    }

    /// Returns each host's proxies.
    pub(crate) fn links(&self) -> impl Iterator<Item = Arc<dyn Links>> {
        self.agents.0.iter().map(|agent| agent.clone() as Arc<dyn Links>)
    }

    /// Waits until a host is gone or unusable, and returns the error to report.
    pub(crate) async fn fails(&self) -> anyhow::Error {
        let failures: Vec<_> = self.agents.0.iter().map(|agent| Box::pin(agent.fails())).collect();
        let first = select_all(failures).await.0;
        self.check().err().unwrap_or(anyhow!(first))
    }

    /// Fails if a host is gone or unusable. We report a host that is gone first, because the other
    /// hosts then complain that they can't reach it.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let mut gone: Vec<String> = Vec::new();
        let mut unusable: Vec<String> = Vec::new();
        for agent in &self.agents.0 {
            if agent.is_gone() {
                gone.extend(agent.failure());
            } else {
                unusable.extend(agent.failure());
            }
        }

        let first = gone.into_iter().min().or_else(|| unusable.into_iter().min());
        first.map_or(Ok(()), |why| Err(anyhow!(why)))
    }

    /// Shuts down the agents, and waits until they have removed their files.
    pub(crate) async fn end(&self) {
        self.agents.0.iter().for_each(|agent| agent.end());
        for agent in &self.agents.0 {
            tokio::time::timeout(END_TIMEOUT, agent.ended()).await.ok();
        }
    }
}

#[async_trait]
impl RemoteNodes for Hosts {
    async fn ask(&self, question: Question) -> Result<(u16, String), RequestError> {
        let answer = self.agent_of(question.node).call(SshCall::Ask(Box::new(question))).await;
        answer.map_err(|error| RequestError::Permanent(format!("{error:#}")))?
    }

    async fn run(
        &self,
        node: NodeId,
        line: &str,
        limit: Duration,
    ) -> anyhow::Result<(u16, String)> {
        self.agent_of(node).call(SshCall::Run(node, line.to_string(), limit)).await
    }
}

/// Returns the host index for each process. Nodes are assigned round-robin, and a sidecar stays
/// with its node.
fn place_nodes(topology: &Topology, hosts: usize) -> BTreeMap<NodeId, usize> {
    let place = |node: NodeId| usize::from(topology.parent(node).0 - 1) % hosts;
    topology.nodes.keys().map(|&node| (node, place(node))).collect()
}

/// Returns a plan for each host, up to the last host that gets a node.
fn plan_hosts(
    names: &[HostName],
    places: &BTreeMap<NodeId, usize>,
    proxies: &Proxies,
) -> anyhow::Result<Vec<HostPlan>> {
    let last = places.values().copied().max().unwrap_or(0);
    let mut plans = Vec::new();
    for (index, name) in names[..=last].iter().enumerate() {
        let nodes = places.keys().copied().filter(|node| places[node] == index).collect();
        let forward = proxies.address().port(format!("the tunnel to {name}"))?;
        plans.push(HostPlan { name: name.clone(), nodes, forward });
    }
    Ok(plans)
}

/// Opens the tunnels from this machine to every host, and then the tunnels between the hosts.
async fn join_machines(
    agents: &Connections,
    plans: &[HostPlan],
    prepared: &[Prepared],
    topology: &Topology,
    proxies: &Proxies,
    secret: &str,
) -> anyhow::Result<()> {
    // This machine reaches a host through the port that `ssh` forwards.
    let mut through_ssh = Vec::new();
    for (plan, host) in plans.iter().zip(prepared) {
        through_ssh.push(other_host(plan, host, topology, plan.forward));
    }
    if let Err(error) = proxies.join_hosts(secret.to_string(), through_ssh).await {
        let help = "its sshd must allow port forwarding (AllowTcpForwarding)";
        bail!(Diagnostic::new(format!("{error:#}"), help));
    }

    // The hosts reach each other at their own addresses.
    let mut joining = Vec::new();
    for (index, agent) in agents.0.iter().enumerate() {
        let mut others = Vec::new();
        for (other, (plan, host)) in plans.iter().zip(prepared).enumerate() {
            if other != index {
                others.push(other_host(plan, host, topology, host.tunnel));
            }
        }
        joining.push(agent.call::<()>(SshCall::Join(others)));
    }
    if let Err(error) = try_join_all(joining).await {
        let help = "the hosts must reach each other on all TCP ports above 1023";
        bail!(Diagnostic::new(format!("{error:#}"), help));
    }
    Ok(())
}

/// Describes a host to another machine, which will open tunnels to it at `tunnel`.
fn other_host(
    plan: &HostPlan,
    prepared: &Prepared,
    topology: &Topology,
    tunnel: SocketAddr,
) -> OtherHost {
    OtherHost {
        name: plan.name.to_string(),
        tunnel,
        addresses: prepared.addresses.clone(),
        ports: plan.nodes.iter().flat_map(|node| topology.ports_of(*node)).collect(),
    }
}

/// Emits an event with a host's nodes and clock offset.
async fn record_host(agent: &Connection, plan: &HostPlan, events: &EventLog) -> anyhow::Result<()> {
    let clock = measure_clock(agent).await?;
    events.emit(Event::Host {
        name: plan.name.to_string(),
        nodes: plan.nodes.clone(),
        clock_offset_us: clock.offset_us,
        round_trip: micros(clock.round_trip),
    });
    Ok(())
}

/// Returns the handler for an agent's reports.
fn on_report(callbacks: Callbacks, breakpoints: Arc<Breakpoints>, run: RunDirectory) -> OnReport {
    Box::new(move |agent: &Arc<Connection>, report: Report, bytes: Vec<u8>| {
        match report {
            Report::Event(event) => callbacks.events.emit(event),
            Report::Forked(node, pid) => (callbacks.on_fork)(node, pid),
            Report::Exited(exit) => (callbacks.on_exit)(exit),
            Report::Held { number, node, call, files } => {
                let waiting = Arc::new(Held { agent: agent.clone(), number });
                breakpoints.offer(&HeldCall { node, call, files, waiting });
            }
            Report::Unusable(why) => bail!(why),
            part => copy::receive(&run, part, &bytes)
                .with_context(|| format!("cannot copy its files to {}", run.path().display()))?,
        }
        Ok(())
    })
}

impl Waiting for Held {
    fn is_waiting(&self) -> bool {
        self.agent.call_blocking(SshCall::IsWaiting(self.number)).unwrap_or(false)
    }

    fn fail(&self, error: Errno) -> bool {
        self.agent.call_blocking(SshCall::Fail(self.number, error as i32)).unwrap_or(false)
    }
}

/// One comparison between a host's wall clock and ours. Samples are ordered by round trip time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ClockSample {
    round_trip: Duration,
    /// How many microseconds the host's clock is ahead.
    offset_us: i64,
}

/// Returns the sample with the shortest round trip. Its offset is accurate to within half that
/// round trip (Cristian, "Probabilistic clock synchronization", 1989).
async fn measure_clock(agent: &Connection) -> anyhow::Result<ClockSample> {
    let mut best = ClockSample { round_trip: Duration::MAX, offset_us: 0 };
    for _ in 0..CLOCK_SAMPLES {
        let asked = Instant::now();
        let ours = chrono::Utc::now().timestamp_micros();
        let theirs: i64 = agent.call(SshCall::Time).await?;
        let round_trip = asked.elapsed();

        let offset_us = theirs - ours - i64::try_from(round_trip.as_micros() / 2)?;
        best = best.min(ClockSample { round_trip, offset_us });
    }
    Ok(best)
}
