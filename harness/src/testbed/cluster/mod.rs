//! The cluster of one run: a target's nodes, and what they share, as processes behind their links.
//!
//! It joins what the others keep apart: the target's command lines, the reaper's processes and
//! the network's proxies. How a process is started stands in `launching`, what is known of those that
//! ended in `ends`, and what the injector may do in `testbed`.

mod addresses;
mod control;
mod exits;
mod freeze;
mod hashes;
mod launch;
mod monitor;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_reports::record::{Event, Link};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use tokio::sync::{RwLock, mpsc, watch};

use addresses::wire;
pub use freeze::Frozen;
use hashes::Hashes;

use super::events::EventLog;
use super::expected_exits::Tolerance;
use super::log_tail::log_tail;
use super::status::{ClusterStatus, StatusPoller};
use crate::results::directory::RunDirectory;
use crate::store::clock::ClockControl;
use crate::store::driver::Driver;
use crate::store::{Target, Topology};
use crate::testbed::host::local::address::RunAddress;
use crate::testbed::host::local::command::Commands;
use crate::testbed::network::{self, ClientProxy, LinkProfile, Network, UnknownPeer};
use crate::testbed::host::local::process::{Exit, Process, ProcessError, Processes};
use crate::testbed::{Instrument, Testbed};

/// How long one question to a node may take.
const ASK_BOUND: Duration = Duration::from_millis(500);

/// How often a node is asked for its time, which is all the evidence there is of a fault of its clock. One
/// that is kept from running for a moment answers the next time.
const CLOCK_TRIES: usize = 4;

/// The parts of a run's plan that decide how its cluster is set up.
#[derive(Clone, Debug, Default)]
pub struct ClusterSpec {
    /// The instrumentation that the planned faults need.
    pub instruments: BTreeSet<Instrument>,
    /// The permanent latency and bandwidth of the links between regions.
    pub distances: Vec<(Link, LinkProfile)>,
}

/// A running cluster.
pub struct Cluster {
    target: Arc<Target>,
    topology: Arc<Topology>,
    network: Network,
    processes: Arc<Processes>,
    directory: RunDirectory,
    events: Arc<EventLog>,
    /// The last process of each node, and of whatever runs beside them.
    running: Mutex<BTreeMap<NodeId, Arc<Process>>>,
    /// What nodes run that do not run the target's own program.
    installed: Mutex<BTreeMap<NodeId, PathBuf>>,
    hashes: Hashes,
    /// Every process that ended, as it is to be judged.
    ends: Arc<watch::Sender<Vec<Exit>>>,
    tolerance: Arc<Tolerance>,
    /// Held for writing while nobody may start or continue a node, or touch its data.
    stillness: RwLock<()>,
    /// How wrong the clocks of nodes are.
    clocks: Mutex<BTreeMap<NodeId, ClockControl>>,
    /// What the nodes are started with.
    instruments: BTreeSet<Instrument>,
    watch: Mutex<Option<monitor::Watch>>,
    poller: StatusPoller,
}

impl Cluster {
    /// Lays the links and starts everything. When it fails, nothing of it is left.
    ///
    /// # Errors
    ///
    /// When an address, a port or a process cannot be had.
    pub async fn start(
        target: Arc<Target>,
        spec: ClusterSpec,
        processes: Arc<Processes>,
        directory: RunDirectory,
        events: Arc<EventLog>,
        token: String,
        mut interrupt: watch::Receiver<bool>,
    ) -> anyhow::Result<Cluster> {
        network::check_peer_identification()?;
        let address = Arc::new(RunAddress::take()?);
        let (network, strangers) = Network::new(address.clone());
        tokio::spawn(report_strangers(strangers, events.clone()));
        let mut topology = wire(&*target, &network, &address, &directory, token).await?;
        for (link, distance) in spec.distances {
            network.set_distance(link, distance)?;
        }
        let folder = directory.path().to_path_buf();
        let commands = Arc::new(Commands::new(processes.clone(), folder, topology.environment()));
        topology.commands = Some(commands.clone());
        if let Some(line) = &target.description().driver {
            let words = target.argv(line, NodeId(1), &topology)?;
            let driver = Driver::start(&*commands, directory.path(), &words).await?;
            network.set_client(driver.pid());
            topology.driver = Some(driver);
        }
        let ends = Arc::new(watch::Sender::new(Vec::new()));
        let tolerance = Arc::new(Tolerance::default());
        let at_end = exits::write_down(events.clone(), ends.clone(), tolerance.clone());
        processes.on_exit(at_end);
        let cluster = Cluster {
            target,
            topology: Arc::new(topology),
            network,
            processes,
            directory,
            events,
            running: Mutex::default(),
            installed: Mutex::default(),
            hashes: Hashes::default(),
            ends,
            tolerance,
            stillness: RwLock::default(),
            clocks: Mutex::default(),
            instruments: spec.instruments,
            watch: Mutex::default(),
            poller: StatusPoller::default(),
        };
        // A process that is being started is known to nobody yet, so nobody could end it.
        let interrupted = async {
            interrupt.wait_for(|stop| *stop).await.ok();
            cluster.stillness.write().await
        };
        let launched = tokio::select! {
            launched = cluster.launch_all() => launched,
            _still = interrupted => Err(anyhow::anyhow!("interrupted")),
        };
        match launched {
            Ok(()) => {
                cluster.poller.start(&cluster.target, &cluster.topology, &cluster.events).await;
                Ok(cluster)
            }
            Err(error) => {
                cluster.stop().await.ok();
                Err(match cluster.dropped_udp().first() {
                    Some(dropped) => anyhow::anyhow!("{error:#}\n  = note: {dropped}"),
                    None => error,
                })
            }
        }
    }

    /// Returns a receiver of the latest status, to read or to wait on.
    pub fn status(&self) -> watch::Receiver<ClusterStatus> {
        self.poller.watch()
    }

    /// Its addresses.
    pub fn topology(&self) -> Arc<Topology> {
        self.topology.clone()
    }

    /// A new lane for one client to one node.
    ///
    /// # Errors
    ///
    /// When no port can be had.
    pub async fn lane(&self, node: NodeId) -> anyhow::Result<ClientProxy> {
        Ok(self.network.client_proxy(node).await?)
    }

    /// Returns the mean delay that the proxies measured for the distance on these links, or `None`
    /// if the links carried nothing.
    pub fn measured_delay(&self, links: &[Link]) -> Option<Micros> {
        let counters = links.iter().filter_map(|link| self.network.evidence(*link).ok());
        let (chunks, total) = counters
            .fold((0, 0), |(chunks, total), link| (chunks + link.far, total + link.far_took));
        total.checked_div(chunks).map(Micros)
    }

    /// Lets processes of others call nodes, over lanes.
    pub fn allow_unknown_clients(&self) {
        self.network.allow_unknown_clients();
    }

    /// Ends every connection of every client; nothing of them reaches a node any more.
    ///
    /// # Errors
    ///
    /// When a lane cannot be used again.
    pub async fn close_clients(&self) -> anyhow::Result<()> {
        Ok(self.network.close_clients().await?)
    }

    /// Kills what runs, and takes the links down. How each process ended is then written down.
    ///
    /// # Errors
    ///
    /// When something of the machine has kept the cluster from working before, so that what was seen
    /// of it says nothing of the target.
    pub async fn stop(&self) -> anyhow::Result<()> {
        self.poller.stop().await;
        // What the nodes share comes last, so that none of them complains of its absence.
        let processes: Vec<Arc<Process>> = {
            let running = self.running.lock().expect("no holder of this lock panics");
            running.values().cloned().collect()
        };
        let mut trouble = Ok(());
        for process in &processes {
            // What cannot be killed is found when the reaper is to end; without a reaper the nodes
            // were gone before.
            if let Err(lost @ ProcessError::ReaperLost) = process.kill().await {
                trouble = Err(lost.into());
            }
        }
        if let Some(driver) = &self.topology.driver {
            if let Some(fault) = driver.fault() {
                let log = self.directory.path().join("driver.log");
                let what = format!("the driver is broken: {fault}{}", log_tail(&log));
                trouble = trouble.and(Err(anyhow::anyhow!(what)));
            }
            driver.stop().await;
        }
        self.processes.on_exit(|_| {});
        self.network.shutdown().await;
        if let Err(error) = self.directory.erase_secrets() {
            tracing::warn!("a secret may be left in {}: {error}", self.directory.path().display());
        }
        if let Some(what) = self.network.exhausted() {
            trouble = trouble.and(Err(anyhow::anyhow!("a connection was not carried: {what}")));
        }
        trouble
    }

    fn running(&self, node: NodeId) -> anyhow::Result<Arc<Process>> {
        let running = self.running.lock().expect("no holder of this lock panics");
        running.get(&node).cloned().with_context(|| format!("{node} was never started"))
    }

    /// A process, and its agents if it is a node.
    fn parts(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let agents = self.topology.beside.iter().filter(move |(_, it)| it.of == Some(node));
        std::iter::once(node).chain(agents.map(|(agent, _)| *agent))
    }

    /// The processes of a node.
    fn all_of(&self, node: NodeId) -> anyhow::Result<Vec<Arc<Process>>> {
        self.parts(node).map(|part| self.running(part)).collect()
    }

    /// Fetches the logs of nodes that somebody else started: what is new since the last time.
    ///
    /// # Errors
    ///
    /// When their command fails, or a file cannot be written.
    pub async fn fetch_logs(&self) -> anyhow::Result<()> {
        let Some(line) = &self.target.description().logs else { return Ok(()) };
        for (node, endpoints) in &self.topology.nodes {
            let (status, log) = Testbed::run(self, *node, line).await?;
            anyhow::ensure!(status == 0, "`{line}` failed for {node} ({status}): {log}");
            let file = endpoints.folder.join("stdout.log");
            let before = std::fs::read_to_string(&file).unwrap_or_default();
            crate::results::nofollow::write(&file, log.strip_prefix(&before).unwrap_or(&log))?;
        }
        Ok(())
    }

    /// What the logs of the nodes say that means a crash or a failed assertion. A node whose disk failed
    /// may say so.
    pub fn crashes_in_logs(&self) -> Vec<(NodeId, String)> {
        let wanted = &self.target.description().crash;
        let found = self.topology.nodes.iter().flat_map(|(node, endpoints)| {
            let mut lines = endpoints.lines_with(wanted);
            lines.retain(|line| !self.tolerance.excuses(*node, line));
            lines.into_iter().take(1).map(move |line| (*node, line))
        });
        found.collect()
    }
}

async fn report_strangers(mut strangers: mpsc::Receiver<UnknownPeer>, events: Arc<EventLog>) {
    while let Some(UnknownPeer { link, caller }) = strangers.recv().await {
        events.emit(Event::UnknownPeer { link, caller });
    }
}
