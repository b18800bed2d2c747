//! The agents of one run: places the nodes, and joins the hosts.
//!
//! A connection between nodes passes a proxy on the host of the node that opened it. Clients keep their
//! proxies in the harness.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use async_trait::async_trait;
use futures_util::future::{join_all, select_all, try_join_all};
use nix::errno::Errno;
use serde::de::DeserializeOwned;
use splitbrain_reports::record::Event;
use splitbrain_workloads::operation::NodeId;

use super::connection::{Connection, Connections, Held, OnReport};
use super::message::{Call, PortableTarget, Prepared, Report, Setup};
use super::{HostName, copy};
use crate::results::directory::RunDirectory;
use crate::store::{Question, RemoteNodes, RequestError, Target, Topology};
use crate::testbed::clock::micros;
use crate::testbed::events::EventLog;
use crate::testbed::host::Instrument;
use crate::testbed::host::breakpoints::{Breakpoints, HeldCall, Waiting};
use crate::testbed::local::process::Exit;
use crate::testbed::network::proxies::OtherHost;
use crate::testbed::network::{Links, Proxies};

/// How long an agent may take to kill its processes and to remove its files.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a host is asked for its time. The fastest answer has the smallest error.
const CLOCK_SAMPLES: usize = 8;

/// The parts of a run's plan that its hosts need.
pub(crate) struct HostsSpec {
    /// The hosts, which get the nodes in turn. There is at least one.
    pub(crate) hosts: Vec<HostName>,
    pub(crate) instruments: BTreeSet<Instrument>,
    /// The secret that admits to the tunnels.
    pub(crate) secret: String,
}

/// The receivers of what happens on the hosts.
#[derive(Clone)]
pub(crate) struct Callbacks {
    pub(crate) events: Arc<EventLog>,
    /// Gets the process ID of a node before any exit of that process.
    pub(crate) on_fork: Arc<dyn Fn(NodeId, u32) + Send + Sync>,
    pub(crate) on_exit: Arc<dyn Fn(Exit) + Send + Sync>,
}

/// The hosts of a run. Their agents end when this is dropped.
pub(crate) struct Hosts {
    agents: Connections,
    /// The index of the host of each process.
    places: BTreeMap<NodeId, usize>,
    pub(super) has_file_layer: bool,
    pub(super) breakpoints: Arc<Breakpoints>,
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
        let place = |node: &NodeId| usize::from(topology.owner(*node).0 - 1) % spec.hosts.len();
        let places: BTreeMap<_, _> =
            topology.nodes.keys().map(|node| (*node, place(node))).collect();
        let names = &spec.hosts[..=places.values().copied().max().unwrap_or(0)];
        let own = |host: usize| -> Vec<NodeId> {
            places.keys().copied().filter(|node| places[node] == host).collect()
        };
        let breakpoints = Arc::new(Breakpoints::default());
        let (mut forwards, mut sessions) = (Vec::new(), Vec::new());
        for name in names {
            let forward = proxies.address().port(format!("the tunnel to {name}"))?;
            let on_report = on_report(callbacks.clone(), breakpoints.clone(), directory.clone());
            sessions.push((name.clone(), Some(forward), on_report));
            forwards.push(forward);
        }
        let agents = tokio::task::spawn_blocking(|| Connections::open(sessions)).await??;

        let mut setups = Vec::new();
        for (index, agent) in agents.0.iter().enumerate() {
            let SocketAddr::V4(forwarded) = forwards[index] else { bail!("expected IPv4") };
            setups.push(agent.call::<Prepared>(Call::Prepare(Box::new(Setup {
                target: PortableTarget::of(target),
                topology: serde_json::to_value(topology)?,
                own: own(index),
                instruments: spec.instruments.clone(),

                proxies: proxies.proxy_routes(),
                copies_program: directory.copy_of_program().exists(),
                secret: spec.secret.clone(),
                forwarded,
            }))));
        }
        let prepared = try_join_all(setups).await?;

        let other = |index: usize, tunnel: SocketAddr, name: &HostName| OtherHost {
            name: name.to_string(),
            tunnel,
            addresses: prepared[index].addresses.clone(),
            ports: own(index).into_iter().flat_map(|node| topology.ports_of(node)).collect(),
        };
        let through_ssh = names.iter().enumerate().map(|(at, name)| other(at, forwards[at], name));
        proxies.join_hosts(spec.secret.clone(), through_ssh.collect()).await.map_err(|error| {
            anyhow!("{error:#}\n  = help: its sshd must allow port forwarding (AllowTcpForwarding)")
        })?;
        let joins = agents.0.iter().enumerate().map(|(index, agent)| {
            let others = names.iter().enumerate().filter(|(at, _)| *at != index);
            let others = others.map(|(at, name)| other(at, prepared[at].tunnel, name));
            agent.call::<()>(Call::Join(others.collect()))
        });
        try_join_all(joins.collect::<Vec<_>>()).await.map_err(|error| {
            anyhow!(
                "{error:#}\n  = help: the hosts must reach each other on all TCP ports above 1023"
            )
        })?;

        for (index, agent) in agents.0.iter().enumerate() {
            let (round_trip, clock_offset_us) = measure_clock(agent).await?;
            let (name, nodes, round_trip) =
                (names[index].to_string(), own(index), micros(round_trip));
            callbacks.events.emit(Event::Host { name, nodes, clock_offset_us, round_trip });
        }
        let has_file_layer = prepared.iter().all(|host| host.has_file_layer);
        Ok(Hosts { agents, places, has_file_layer, breakpoints })
    }

    /// Returns the agent of a process.
    pub(super) fn of(&self, node: NodeId) -> &Arc<Connection> {
        &self.agents.0[self.places[&node]]
    }

    /// Makes a call to all agents concurrently, and waits for all of them even if one fails.
    pub(super) async fn call_all<T: DeserializeOwned>(
        &self,
        call: impl Fn() -> Call,
    ) -> anyhow::Result<Vec<T>> {
        let calls: Vec<_> = self.agents.0.iter().map(|agent| agent.call(call())).collect();
        join_all(calls).await.into_iter().collect()
    }

    /// Returns the proxies of each host.
    pub(crate) fn links(&self) -> impl Iterator<Item = Arc<dyn Links>> {
        self.agents.0.iter().map(|agent| agent.clone() as Arc<dyn Links>)
    }

    /// Waits until a host is gone or unusable, and returns the error to report.
    pub(crate) async fn fails(&self) -> anyhow::Error {
        let failures: Vec<_> = self.agents.0.iter().map(|agent| Box::pin(agent.fails())).collect();
        let first = select_all(failures).await.0;
        self.check().err().unwrap_or(anyhow!(first))
    }

    /// Fails if a host is gone or unusable. A host that is gone comes first, because the others then
    /// report that they cannot reach it.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let failed =
            self.agents.0.iter().filter_map(|agent| Some((!agent.is_gone(), agent.failure()?)));
        failed.min().map_or(Ok(()), |(_, why)| Err(anyhow!(why)))
    }

    /// Ends the agents, and waits until they have removed their files.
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
        let answer = self.of(question.node).call(Call::Ask(Box::new(question))).await;
        answer.map_err(|error| RequestError::Permanent(format!("{error:#}")))?
    }

    async fn run(
        &self,
        node: NodeId,
        line: &str,
        limit: Duration,
    ) -> anyhow::Result<(u16, String)> {
        self.of(node).call(Call::Run(node, line.to_string(), limit)).await
    }
}

fn on_report(callbacks: Callbacks, breakpoints: Arc<Breakpoints>, run: RunDirectory) -> OnReport {
    Box::new(move |agent: &Arc<Connection>, report: Report, bytes: Vec<u8>| {
        match report {
            Report::Event(event) => callbacks.events.emit(event),
            Report::Forked(node, pid) => (callbacks.on_fork)(node, pid),
            Report::Exited(exit) => (callbacks.on_exit)(exit),
            Report::Held { number, node, call, files } => {
                let waiting = Arc::new(Held(agent.clone(), number));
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
        self.0.call_blocking(Call::IsWaiting(self.1)).unwrap_or(false)
    }

    fn fail(&self, error: Errno) -> bool {
        self.0.call_blocking(Call::Fail(self.1, error as i32)).unwrap_or(false)
    }
}

/// Returns the shortest round trip to a host, and how many microseconds its wall clock is ahead. The error
/// is at most half of that round trip (Cristian, "Probabilistic clock synchronization", 1989).
async fn measure_clock(agent: &Connection) -> anyhow::Result<(Duration, i64)> {
    let mut best = (Duration::MAX, 0);
    for _ in 0..CLOCK_SAMPLES {
        let (asked, ours) = (Instant::now(), chrono::Utc::now().timestamp_micros());
        let theirs: i64 = agent.call(Call::Time).await?;
        let round_trip = asked.elapsed();
        best = best.min((round_trip, theirs - ours - i64::try_from(round_trip.as_micros() / 2)?));
    }
    Ok(best)
}
