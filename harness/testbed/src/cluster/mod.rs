//! A run's cluster, which ties together a target, a host, the network and the status poller.
//!
//! [`Cluster::start`] assigns the addresses, starts the nodes and starts polling their status.
//! Faults then act on the cluster. For example, to kill n1, a fault sends `NodeChange::Kill`: we
//! note that we are taking n1 down, ask the host to signal it, and record its exit as an event.
//! Finally, [`Cluster::stop`] kills whatever is still running.
//!
//! A service is a cluster too. What all of a run's clusters have in common is in [`Shared`].

mod addresses;
mod control;
mod create;
mod database;
mod driver_silence;
mod executions;
mod exits;
mod expected_exits;
mod fixed_addresses;
mod free_space;
mod freeze;
mod launch;
mod local_commands;
pub mod logged_crashes;
mod members;
pub mod preview;
mod recovery;
mod refusals;
mod replication;
mod restarts;
mod restore;
mod safe_stop;
mod seed;
mod services;
mod settings;
mod shared;
mod starts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use futures_util::future::select_all;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, Link, Use};
use tokio::sync::watch;

use crate::layout::Layout;
use database::Database;
use driver_silence::Recovery;
pub use executions::{Place, RunningCommand};
use exits::ExitLog;
pub use freeze::Frozen;
pub use launch::BeforeFailed;
pub use preview::preview;
use refusals::Refusals;
pub use restore::RestoreStage;
pub use shared::Shared;
use starts::Starts;

use super::events::EventLog;
use super::host::files::NodeFile;
use super::host::log_tail::log_tail;
use super::host::{Host, Instrument, run_line};
use super::network::{AllLinks, ClientProxy, LinkProfile, Links as _};
use super::process::handle::Processes;
use super::status::{ClusterStatus, StatusPoller};
use super::watchdog::{self, Watchdog};
use crate::status::Polling;
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::{Target, Topology};

/// The parts of a run's plan that decide how its cluster is set up.
#[derive(Clone, Debug, Default)]
pub struct ClusterSpec {
    /// The instrumentation that the planned faults need.
    pub instruments: BTreeSet<Instrument>,
    /// The instrumentation needed by faults that name their victims, keyed by the victim's name.
    pub named_instruments: BTreeMap<String, BTreeSet<Instrument>>,
    /// Whether the workload is the user's own commands.
    pub has_commands: bool,
    /// The assertion messages that we must record, however many others there are.
    pub required_assertions: BTreeSet<String>,
    /// How often the nodes are asked for their status.
    pub polling: Polling,
    /// The permanent latency and bandwidth of the links between regions.
    pub distances: Vec<(Link, LinkProfile)>,
}

/// One target's running nodes.
pub struct Cluster {
    /// What this cluster shares with the others in its run.
    pub shared: Arc<Shared>,
    target: Arc<Target>,
    topology: Arc<Topology>,
    layout: Layout,
    /// The services, and the user's commands.
    services: BTreeMap<String, Arc<Cluster>>,

    host: Box<dyn Host>,
    links: AllLinks,
    /// Whether the nodes run under tracers.
    is_traced: bool,
    watchdog: Watchdog,

    poller: StatusPoller,
    /// The log of role changes. A service has a separate log, because the judge only looks at one
    /// cluster's leaders.
    role_events: Arc<EventLog>,
    /// The client address that this cluster's name leads to.
    named_address: watch::Sender<std::net::SocketAddr>,

    starts: Starts,
    exits: Arc<ExitLog>,
    refusals: Refusals,
    shutdowns: watch::Sender<BTreeSet<NodeId>>,
    recovery: Recovery,
    restore_stage: watch::Sender<RestoreStage>,
    database: Database,
}

impl Cluster {
    /// Opens the proxies, starts all processes, and starts polling. On failure, no process is left
    /// running.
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
            cluster.record_network_findings().ok();
            cluster.stop().await.ok();
            return Err(error);
        }

        cluster.start_polling().await;
        Ok(cluster)
    }

    /// Starts all processes in a new cluster, unless `interrupted` completes first. The caller must
    /// stop the cluster even after an error.
    pub async fn launch(&self, interrupted: impl Future<Output = ()>) -> anyhow::Result<()> {
        // Let any start in progress finish first, because the host can't kill the process until
        // then.
        let interrupted = async {
            interrupted.await;
            self.starts.activity.write().await
        };
        tokio::select! {
            biased;
            lost = self.host.fails() => Err(lost),
            launched = self.launch_all() => launched,
            _guard = interrupted => Err(anyhow!("interrupted")),
        }
    }

    /// Starts polling the nodes for their status.
    pub async fn start_polling(&self) {
        self.poller.start(&self.target, &self.topology, &self.role_events).await;
    }

    /// Returns a receiver for reading or awaiting the latest status.
    pub fn status(&self) -> watch::Receiver<ClusterStatus> {
        self.poller.watch()
    }

    /// Returns the addresses of all processes.
    pub fn topology(&self) -> Arc<Topology> {
        self.topology.clone()
    }

    /// Opens a proxy from one client to a node.
    pub fn client_proxy(&self, node: NodeId) -> anyhow::Result<ClientProxy> {
        let proxy = self.shared.proxies.client_proxy(node)?;
        if let Some(driver) = &self.topology.driver
            && let Some(url) = driver.url_of(self.topology.nodes[&node].client)
        {
            // A pod's URL points to its port-forward, so we can route its clients through the
            // proxy.
            let forwarded = self.topology.nodes[&node].client.to_string();
            driver.route(proxy.addr(), url.replace(&forwarded, &proxy.addr().to_string()));
        }
        Ok(proxy)
    }

    /// Records any ways in which our network behaved differently from a real one. The nodes must
    /// still be running.
    pub fn record_network_findings(&self) -> anyhow::Result<()> {
        for finding in self.links.findings()? {
            self.shared.events.emit(Event::Network(finding));
        }
        Ok(())
    }

    /// Returns the mean delay that the simulated distance added on these links, as measured.
    /// Returns `None` if the links carried no traffic.
    pub fn measured_delay(&self, links: &[Link]) -> Option<Micros> {
        let mut chunks = 0;
        let mut total_us: u64 = 0;
        for traffic in links.iter().filter_map(|link| self.links.traffic(*link)) {
            chunks += traffic.far;
            total_us += traffic.far_took;
        }
        total_us.checked_div(chunks).map(Micros)
    }

    /// Runs one of the target's commands on a node's machine, and returns its exit code and output.
    pub async fn run_for(
        &self,
        node: NodeId,
        line: &str,
        timeout: Duration,
    ) -> anyhow::Result<(u16, String)> {
        let argv = self.target_of(node)?.argv(line, node, &self.topology)?;
        self.host.run(node, &argv, timeout).await
    }

    /// Returns whether a node can write to its data files through a shared mapping.
    pub async fn mapped_files(&self, node: NodeId) -> Use {
        self.host.mapped_files(node).await
    }

    /// Returns whether the nodes run on a file layer.
    pub fn has_file_layer(&self) -> bool {
        self.host.has_file_layer()
    }

    /// Waits until a node's machine or an instrument is lost or unusable, and returns the error to
    /// report.
    pub async fn fails(&self) -> anyhow::Error {
        let failures = self.with_services().map(|cluster| {
            Box::pin(async move {
                tokio::select! {
                    error = cluster.host.fails() => error,
                    error = watchdog::poll(|| cluster.check_instruments()) => error,
                }
            })
        });
        select_all(failures.into_iter().collect::<Vec<_>>()).await.0
    }

    /// Fails if the driver or the network has failed. The host checks its own instruments.
    fn check_instruments(&self) -> anyhow::Result<()> {
        self.watchdog.check(&self.shared.events, || {
            self.check_driver()?;
            self.links.check()
        })?;
        self.check_driver_silence()
    }

    fn check_driver(&self) -> anyhow::Result<()> {
        if let Some(fault) = self.topology.driver.as_ref().and_then(|driver| driver.fault()) {
            let tail = log_tail(&self.topology.run_directory().join("driver.log"));
            bail!("the driver is broken: {fault}{tail}");
        }
        Ok(())
    }

    /// Waits until the driver has broken its protocol, or a gRPC call turns out not to fit the store. No
    /// amount of waiting for the nodes would help then.
    pub async fn target_mistake(&self) -> anyhow::Error {
        let in_calls = async {
            loop {
                match self.target.check_calls(&self.topology).await {
                    Some(Ok(())) => std::future::pending().await,
                    Some(Err(mistake)) => return mistake.into(),
                    None => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        };
        tokio::select! {
            error = watchdog::poll(|| self.check_driver()) => error,
            error = in_calls => error,
        }
    }

    /// Returns the load balancer that clients follow, if there is one.
    pub fn balancer(&self) -> Option<crate::host::Balancer> {
        self.host.balancer()
    }

    /// Asks all nodes for their status, without waiting for the next poll.
    pub fn poll_now(&self) {
        self.poller.poll_now();
    }

    /// Stops polling, kills all processes and closes the proxies. When this returns, every exit has
    /// been recorded as an event.
    ///
    /// # Errors
    ///
    /// If the host, the driver or the proxies failed during the run. The run then tells us nothing
    /// about the store.
    pub async fn stop(&self) -> anyhow::Result<()> {
        // The disk may have filled up since the last tick. If so, this records it.
        self.exits.space.check().ok();

        // We run every step even after an error, and return the first error. The services stop
        // last, so that no node complains that they are gone.
        let mut result = Ok(());
        for cluster in self.with_services().collect::<Vec<_>>() {
            result = result.and(cluster.stop_processes().await);
        }

        // It has this machine's own entries too, which don't belong in the results.
        if let Some(hosts) = &self.topology.hosts_file {
            std::fs::remove_file(hosts).ok();
        }
        result.and(self.shared.close().await)
    }

    async fn stop_processes(&self) -> anyhow::Result<()> {
        self.poller.stop().await;
        self.database.clean().await;

        let result = self.host.shutdown().await.and(self.check_instruments());
        if let Some(driver) = &self.topology.driver {
            driver.stop().await;
        }
        result
    }

    /// Returns the members that run on a file layer, including the services' members.
    pub fn nodes_with_file_layer(&self) -> Vec<NodeId> {
        let clusters = self.with_services().filter(|cluster| cluster.has_file_layer());
        clusters.flat_map(|cluster| cluster.current_members()).collect()
    }

    /// Runs the target's `logs` command for each node, and saves any output since the last call to
    /// the node's log.
    pub async fn fetch_logs(&self) -> anyhow::Result<()> {
        let Some(line) = &self.target.description().external.logs else { return Ok(()) };
        let files = &self.shared.files;
        for &node in self.topology.nodes.keys() {
            let (code, log) =
                run_line(&*self.host, &self.target, &self.topology, node, line).await?;
            ensure!(code == 0, "`{line}` failed for {node} ({code}): {log}");
            let before = files.read(node, NodeFile::Stdout).await?.unwrap_or_default();
            let new = log.as_bytes().strip_prefix(&before[..]).unwrap_or(log.as_bytes());
            files.write(node, NodeFile::Stdout, new).await?;
        }
        Ok(())
    }

    /// Reads every member's function names in advance, so that a stall doesn't have to wait for
    /// them.
    pub async fn read_functions(&self) -> anyhow::Result<()> {
        for cluster in self.with_services().filter(|cluster| cluster.is_traced).collect::<Vec<_>>()
        {
            for node in cluster.current_members() {
                let server = cluster.host.server(node).await?;
                cluster.host.tracer(node)?.read_functions(server).await;
            }
        }
        Ok(())
    }

    /// Returns a node followed by its sidecars.
    fn with_sidecars(&self, node: NodeId) -> Vec<NodeId> {
        let sidecars =
            self.topology.sidecars.iter().filter(|(_, sidecar)| sidecar.parent == Some(node));
        std::iter::once(node).chain(sidecars.map(|(id, _)| *id)).collect()
    }
}
