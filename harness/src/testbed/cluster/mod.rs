//! The owner of one run's cluster. It joins a target, a host, the network of proxies and the status poller.

mod addresses;
mod control;
mod exits;
mod expected_exits;
mod freeze;
mod launch;
mod monitor;
mod preview;
mod seed;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{anyhow, ensure};
use splitbrain_reports::record::{Event, Link};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use tokio::sync::{RwLock, watch};

pub use addresses::Namespaces;
use exits::ExitLog;
pub use freeze::Frozen;
pub use preview::preview;

use super::compose::{ComposeHost, ContainerLinks};
use super::events::EventLog;
use super::host::external::ExternalHost;
use super::host::files::NodeFile;
use super::host::local::command::Commands;
use super::host::local::files::LocalFiles;
use super::host::local::process::Processes;
use super::host::local::{LocalHost, RunAddress};
use super::host::log_tail::log_tail;
use super::host::{Host, Instrument, Replacement, run_template};
use super::interface::Testbed as _;
use super::network::{self, ClientProxy, LinkProfile, Monitor, Network, UnknownPeer};
use super::ssh::{Callbacks, HostName, Hosts, HostsSpec, SshHost};
use super::status::{ClusterStatus, StatusPoller};
use crate::results::directory::RunDirectory;
use crate::results::secret;
use crate::store::clock::ClockControl;
use crate::store::driver::Driver;
use crate::store::{Target, Topology};

/// The parts of a run's plan that decide how its cluster is set up.
#[derive(Clone, Debug, Default)]
pub struct ClusterSpec {
    /// The instrumentation that the planned faults need.
    pub instruments: BTreeSet<Instrument>,
    /// Whether a fault begins on a change of role, which must then be seen soon.
    pub awaits_roles: bool,
    /// The permanent latency and bandwidth of the links between regions.
    pub distances: Vec<(Link, LinkProfile)>,
    /// The machines on which the nodes run; none for this one.
    pub hosts: Vec<HostName>,
    /// Whether each node gets a network namespace.
    pub namespaces: Namespaces,
}

/// A running cluster.
pub struct Cluster {
    target: Arc<Target>,
    topology: Arc<Topology>,
    host: Box<dyn Host>,
    network: Network,
    /// The agents with the proxies between nodes, if the nodes are on other machines.
    hosts: Option<Arc<Hosts>>,
    poller: StatusPoller,
    /// Carries the links between nodes instead of `network`, if the nodes are containers.
    containers: Option<Arc<ContainerLinks>>,
    directory: RunDirectory,
    events: Arc<EventLog>,
    exits: Arc<ExitLog>,
    instruments: BTreeSet<Instrument>,
    /// The nodes that run another program than the target's own.
    replacements: Mutex<BTreeMap<NodeId, Replacement>>,
    /// The current skew of each node's clocks.
    clocks: Mutex<BTreeMap<NodeId, ClockControl>>,
    /// Held for reading to start or resume a node or to touch its data, and for writing to prevent that.
    activity: RwLock<()>,
    /// Held during the first start of a node and its sidecars, so that a kill does not overtake it.
    first_start: tokio::sync::Mutex<()>,
    bypass_monitor: Mutex<Option<Monitor>>,
}

impl Cluster {
    /// Opens the proxies, starts all processes, and begins polling. On failure, no process is left running.
    pub async fn start(
        target: Arc<Target>,
        spec: ClusterSpec,
        reaper: Arc<Processes>,
        directory: RunDirectory,
        events: Arc<EventLog>,
        token: String,
        mut interrupt: watch::Receiver<bool>,
    ) -> anyhow::Result<Cluster> {
        let cluster = Cluster::create(target, spec, reaper, directory, events, token).await?;
        let interrupted = async { drop(interrupt.wait_for(|stop| *stop).await) };
        if let Err(error) = cluster.launch(interrupted).await {
            let dropped = cluster.dropped_udp();
            cluster.stop().await.ok();
            return Err(match dropped.first() {
                Some(dropped) => anyhow!("{error:#}\n  = note: {dropped}"),
                None => error,
            });
        }
        cluster.start_polling().await;
        Ok(cluster)
    }

    /// Starts all processes of a new cluster, unless `interrupted` ends first. The caller must stop the
    /// cluster even after an error.
    pub async fn launch(&self, interrupted: impl Future<Output = ()>) -> anyhow::Result<()> {
        // Let a start in progress finish first: until then, the host could not kill that process.
        let interrupted = async {
            interrupted.await;
            self.activity.write().await
        };
        tokio::select! {
            biased;
            lost = self.loses_host() => Err(lost),
            launched = self.launch_all() => launched,
            _guard = interrupted => Err(anyhow!("interrupted")),
        }
    }

    /// Begins to ask the nodes for their status.
    pub async fn start_polling(&self) {
        self.poller.start(&self.target, &self.topology, &self.events).await;
    }

    /// Sets up the network, the driver and the host, without starting a node.
    pub async fn create(
        target: Arc<Target>,
        ClusterSpec { instruments, awaits_roles, distances, hosts, namespaces }: ClusterSpec,
        reaper: Arc<Processes>,
        directory: RunDirectory,
        events: Arc<EventLog>,
        token: String,
    ) -> anyhow::Result<Cluster> {
        network::check_peer_identification()?;
        let address = Arc::new(RunAddress::take()?);
        let (network, mut unknown_peers) = Network::new(address.clone());
        let log = events.clone();
        tokio::spawn(async move {
            while let Some(UnknownPeer { link, caller }) = unknown_peers.recv().await {
                log.emit(Event::UnknownPeer { link, caller });
            }
        });
        let mut topology =
            addresses::assign(&target, &network, &address, &directory, token, namespaces).await?;
        for &(link, distance) in &distances {
            network.set_distance(link, distance)?;
        }
        let by_design = target.description().exits_by_design.clone();
        let exits = Arc::new(ExitLog::new(events.clone(), by_design));
        let hosts = if hosts.is_empty() {
            None
        } else {
            let (instruments, secret) = (instruments.clone(), addresses::password()?);
            let spec = HostsSpec { hosts, instruments, distances, secret };
            let (forks, exits) = (exits.clone(), exits.clone());
            let callbacks = Callbacks {
                events: events.clone(),
                on_fork: Arc::new(move |node, pid| forks.expected().started(node, pid)),
                on_exit: Arc::new(move |exit| exits.record(exit)),
            };
            let started = Hosts::start(spec, &target, &topology, &network, &directory, callbacks);
            let hosts = Arc::new(started.await?);
            topology.remote = Some(hosts.clone());
            Some(hosts)
        };
        let commands =
            Commands::new(reaper.clone(), directory.path().into(), topology.environment());
        network.set_commands(commands.clone());
        topology.commands = Some(Arc::new(commands.clone()));
        if let Some(line) = &target.description().driver {
            let argv = target.argv(line, NodeId(1), &topology)?;
            let driver = Driver::start(&commands, directory.path(), &argv).await?;
            network.set_client(driver.pid());
            topology.driver = Some(driver);
        }
        let topology = Arc::new(topology);
        let mut containers = None;
        let host: Box<dyn Host> = {
            let (target, topology, files) =
                (target.clone(), topology.clone(), LocalFiles(directory.clone()));
            if let Some(hosts) = hosts.clone() {
                Box::new(SshHost { hosts, topology, copies: files })
            } else if target.description().has_own_processes() {
                let (network, forks, exits) = (network.clone(), exits.clone(), exits.clone());
                reaper.on_exit(move |exit| exits.record(exit));
                let namespace = |node: &NodeId| Some((*node, network.namespace(*node)?));
                Box::new(LocalHost {
                    namespaces: topology.nodes.keys().filter_map(namespace).collect(),
                    topology: topology.clone(),
                    on_fork: Box::new(move |node, pid, roots| {
                        // The proxies must recognize the node's very first connection.
                        network.set_processes(topology.owner(node), roots);
                        forks.expected().started(node, pid);
                    }),
                    events: events.clone(),
                    instruments: instruments.clone(),
                    state: Default::default(),
                    target,
                    files,
                    commands,
                    reaper,
                })
            } else if target.description().compose.is_some() {
                let (starts, exits) = (exits.clone(), exits.clone());
                let host = ComposeHost::create(
                    (target, topology),
                    (files, commands),
                    events.clone(),
                    move |node, pid| starts.expected().started(node, pid),
                    move |exit| exits.record(exit),
                );
                let host = host.await?;
                containers = Some(host.links());
                Box::new(host)
            } else {
                let undo = commands.with_own_cleanups();
                Box::new(ExternalHost { target, topology, files, commands, undo })
            }
        };
        let poller = StatusPoller::new(awaits_roles, target.description().timeouts().status);
        Ok(Cluster {
            target,
            topology,
            host,
            network,
            hosts,
            poller,
            containers,
            directory,
            events,
            exits,
            instruments,
            replacements: Mutex::default(),
            clocks: Mutex::default(),
            activity: RwLock::default(),
            first_start: Default::default(),
            bypass_monitor: Mutex::default(),
        })
    }

    /// Returns a receiver of the latest status, to read or to wait on.
    pub fn status(&self) -> watch::Receiver<ClusterStatus> {
        self.poller.watch()
    }

    /// Returns the addresses of all processes.
    pub fn topology(&self) -> Arc<Topology> {
        self.topology.clone()
    }

    /// Opens a proxy for one client of a node.
    pub async fn client_proxy(&self, node: NodeId) -> anyhow::Result<ClientProxy> {
        Ok(self.network.client_proxy(node).await?)
    }

    /// Lets programs other than the harness and its driver connect to the client proxies.
    pub fn allow_unknown_clients(&self) {
        self.network.allow_unknown_clients();
    }

    /// Closes all client connections, so that no pending request reaches a node.
    pub async fn close_clients(&self) -> anyhow::Result<()> {
        Ok(self.network.close_clients().await?)
    }

    /// Returns the mean delay that the proxies measured for the distance on these links, or `None` if the
    /// links carried nothing.
    pub fn measured_delay(&self, links: &[Link]) -> Option<Micros> {
        let counters = links.iter().filter_map(|link| self.traffic(*link));
        let (chunks, total) = counters
            .fold((0, 0), |(chunks, total), link| (chunks + link.far, total + link.far_took));
        total.checked_div(chunks).map(Micros)
    }

    /// Runs a command of the description on the machine of a node, and returns its exit code and output.
    pub async fn run_for(
        &self,
        node: NodeId,
        line: &str,
        timeout: Duration,
    ) -> anyhow::Result<(u16, String)> {
        run_template(&*self.host, &self.target, &self.topology, node, line, timeout).await
    }

    /// Waits until a machine with nodes is gone or unusable, and returns the error to report.
    pub async fn loses_host(&self) -> anyhow::Error {
        match &self.hosts {
            Some(hosts) => hosts.fails().await,
            None => std::future::pending().await,
        }
    }

    /// Stops polling, kills all processes and closes the proxies. All exits are events when it returns.
    ///
    /// # Errors
    ///
    /// If the host, the driver or the proxies failed during the run, which then says nothing about the store.
    pub async fn stop(&self) -> anyhow::Result<()> {
        self.poller.stop().await;
        let mut result = self.host.shutdown().await;
        if let Some(driver) = &self.topology.driver {
            if let Some(fault) = driver.fault() {
                let tail = log_tail(&self.directory.path().join("driver.log"));
                result = result.and(Err(anyhow!("the driver is broken: {fault}{tail}")));
            }
            driver.stop().await;
        }
        self.network.shutdown().await;
        if let Some(hosts) = &self.hosts {
            hosts.end().await;
        }
        if let Err(error) = self.directory.erase_secrets() {
            tracing::warn!("a secret may be left in {}: {error}", self.directory.path().display());
        }
        if let Some(why) = self.network.exhausted() {
            result = result.and(Err(anyhow!("a connection was not carried: {why}")));
        }
        result
    }

    /// Runs the description's `logs` command for each node, and saves the output that is new since the last
    /// call as the node's log.
    pub async fn fetch_logs(&self) -> anyhow::Result<()> {
        let Some(line) = &self.target.description().logs else { return Ok(()) };
        let files = self.host.files();
        for &node in self.topology.nodes.keys() {
            let (code, log) = self.run(node, line).await?;
            ensure!(code == 0, "`{line}` failed for {node} ({code}): {log}");
            let before = files.read(node, NodeFile::Stdout).await?.unwrap_or_default();
            let new = log.as_bytes().strip_prefix(&before[..]).unwrap_or(log.as_bytes());
            files.write(node, NodeFile::Stdout, new).await?;
        }
        Ok(())
    }

    /// Returns each node's first log line that contains one of the description's `crash` strings. Errors
    /// that a disk fault explains are skipped.
    pub async fn crashes_in_logs(&self) -> Vec<(NodeId, String)> {
        let listed = &self.target.description().crash;
        let mut crashes = Vec::new();
        for &node in self.topology.nodes.keys() {
            let hidden = self.exits.expected().hidden_crash_marker(node);
            let markers: Vec<&str> = listed.iter().map(String::as_str).chain(hidden).collect();
            if markers.is_empty() {
                continue;
            }

            for file in [NodeFile::Stdout, NodeFile::Stderr] {
                let Ok(Some(log)) = self.host.files().read(node, file).await else { continue };
                let is_crash = |line: &&str| {
                    markers.iter().any(|marker| line.contains(marker))
                        && !self.exits.expected().excuses(node, line)
                };
                if let Some(line) = String::from_utf8_lossy(&log).lines().find(is_crash) {
                    crashes.push((node, secret::masked(line)));
                    break;
                }
            }
        }
        crashes
    }

    /// Returns a node followed by its sidecars.
    fn with_sidecars(&self, node: NodeId) -> Vec<NodeId> {
        let sidecars =
            self.topology.sidecars.iter().filter(|(_, sidecar)| sidecar.of == Some(node));
        std::iter::once(node).chain(sidecars.map(|(id, _)| *id)).collect()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}
