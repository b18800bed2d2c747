//! Sets up the network and the host that a placement asks for. This is the only code that knows all kinds.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context as _;
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use tokio::sync::RwLock;

use super::exits::ExitLog;
use super::{Cluster, ClusterSpec, addresses};
use crate::assertions::Assertions;
use crate::assertions::files::NodeTails;
use crate::compose::ComposeHost;
use crate::events::EventLog;
use crate::external::ExternalHost;
use crate::host::{Host, Instrument};
use crate::kubernetes::PodHost;
use crate::local::command::Commands;
use crate::local::files::LocalFiles;
use crate::local::process::Processes;
use crate::local::{LocalHost, OnFork, RunAddress};
use crate::network::proxies::check_peer_identification;
use crate::network::switch::NamespaceSwitch;
use crate::network::{AllLinks, LinkChange, Links as _, Proxies, UnknownPeer};
use crate::placement::{Kind, Placement};
use crate::results::directory::RunDirectory;
use crate::results::log_index::Indexer;
use crate::ssh::{Callbacks, HostName, Hosts, HostsSpec, SshHost};
use crate::status::StatusPoller;
use crate::target::client::driver::Driver;
use crate::target::{Target, Topology};

/// What every kind of host is built from. Each adds its carriers of traffic to `links`.
struct Parts {
    target: Arc<Target>,
    directory: RunDirectory,
    events: Arc<EventLog>,
    exits: Arc<ExitLog>,
    instruments: BTreeSet<Instrument>,
    commands: Commands,
    proxies: Proxies,
    links: AllLinks,
}

/// A host, and the topology once that is complete.
type Placed = (Box<dyn Host>, Arc<Topology>);

impl Cluster {
    /// Sets up the network, the driver and the host, without starting a node.
    pub async fn create(
        target: Arc<Target>,
        spec: ClusterSpec,
        reaper: Arc<Processes>,
        directory: RunDirectory,
        events: Arc<EventLog>,
        token: String,
    ) -> anyhow::Result<Cluster> {
        let placement = Placement::choose(target.description(), &spec.hosts);
        let proxies = open_proxies(events.clone())?;
        let mut topology =
            addresses::assign(&target, &proxies, &directory, token, &placement).await?;

        let commands = Commands::new(
            reaper.clone(),
            directory.path().into(),
            target.command_environment(&topology),
        );
        proxies.set_commands(commands.clone());
        topology.commands = Some(Arc::new(commands.clone()));

        let exits_by_design = target.description().launch.exits_by_design.clone();
        let exits = Arc::new(ExitLog::new(events.clone(), exits_by_design, directory.path()));
        topology.exits = Some(exits.clone());
        let links = AllLinks(vec![Arc::new(proxies.clone())]);
        let mut parts = Parts {
            target,
            directory,
            events,
            exits,
            instruments: spec.instruments,
            commands,
            proxies,
            links,
        };
        let (host, topology) = match placement.0 {
            Kind::Namespaces | Kind::Loopback(_) => parts.place_locally(topology, reaper).await?,
            Kind::Hosts(hosts) => parts.place_on_hosts(topology, hosts).await?,
            Kind::Containers => parts.place_in_containers(topology).await?,
            Kind::Pods => parts.attach_to_pods(topology).await?,
            Kind::External => parts.attach_to_external(topology).await?,
        };

        let Parts { target, directory, events, exits, instruments, proxies, links, .. } = parts;
        for (link, distance) in spec.distances {
            links.change(&[link], LinkChange::SetDistance(distance)).await?;
        }

        let clock = events.clone();
        let nodes = Vec::from_iter(topology.nodes.keys().copied());
        let indexer = Indexer::start(&directory, &nodes, move || clock.now())
            .context("cannot create the log index")?;

        let tails =
            topology.nodes.keys().map(|node| (*node, NodeTails::new(directory.node(*node))));
        Ok(Cluster {
            assertions: Arc::new(Assertions::new(events.clone())),
            assertion_files: Arc::new(Mutex::new(tails.collect())),
            log_indexer: Mutex::new(Some(indexer)),
            command_clients: Mutex::default(),
            poller: StatusPoller::new(spec.polling, target.description().timeouts().status),
            target,
            topology,
            host,
            proxies,
            links,
            directory,
            events,
            exits,
            is_traced: instruments.contains(&Instrument::Tracer),
            own_tables: Default::default(),
            replacements: Mutex::default(),
            disk_orders: Mutex::default(),
            watchdog: Default::default(),
            activity: RwLock::default(),
            starting: Default::default(),
            restart_turn: Default::default(),
            restarting: Default::default(),
        })
    }
}

fn open_proxies(events: Arc<EventLog>) -> anyhow::Result<Proxies> {
    check_peer_identification()?;
    let (proxies, mut unknown_peers) = Proxies::new(Arc::new(RunAddress::take()?));

    tokio::spawn(async move {
        while let Some(UnknownPeer { link, caller }) = unknown_peers.recv().await {
            events.emit(Event::UnknownPeer { link, caller });
        }
    });
    Ok(proxies)
}

impl Parts {
    fn files(&self) -> LocalFiles {
        LocalFiles(self.directory.clone())
    }

    /// Starts the driver if the description has one, which completes the topology.
    async fn with_driver(&self, mut topology: Topology) -> anyhow::Result<Arc<Topology>> {
        if let Some(line) = &self.target.description().client.driver {
            let mut argv = self.target.argv(line, NodeId(1), &topology)?;
            let mut urls = self.target.description().external.urls.clone();
            if let Some(url) = self.target.description().pod_url() {
                urls = vec![url.clone(); self.target.nodes().into()];
                argv.extend([
                    "--name".into(),
                    format!("splitbrain_{}", &addresses::password()?[..8]),
                ]);
            }

            let driver = Driver::start(&self.commands, self.directory.path(), &argv).await?;
            self.proxies.set_client(driver.pid());
            for (node, url) in (1..).map(NodeId).zip(&urls) {
                let url = self.target.argv(url, node, &topology)?.join(" ");
                driver.route(topology.nodes[&node].client, url);
            }
            topology.driver = Some(driver);
        }
        Ok(Arc::new(topology))
    }

    /// Creates the host for nodes on this machine, and a packet switch if they have network namespaces.
    async fn place_locally(
        &mut self,
        topology: Topology,
        reaper: Arc<Processes>,
    ) -> anyhow::Result<Placed> {
        let namespaces = self.proxies.namespaces();
        if !namespaces.is_empty() {
            let switch =
                NamespaceSwitch::start(&namespaces).context("cannot start the packet switch")?;
            self.links.0.push(Arc::new(switch));
        }

        let topology = self.with_driver(topology).await?;
        // A proxy must listen only while the port behind it is open, so that a dead node refuses
        // connections.
        let ports: Vec<_> =
            topology.nodes.keys().flat_map(|node| topology.ports_of(*node)).collect();
        self.proxies.follow_ports(&ports)?;

        let exits = self.exits.clone();
        reaper.on_exit(move |exit| exits.record(exit));

        let host = LocalHost {
            on_fork: self.on_local_fork(topology.clone()),
            target: self.target.clone(),
            topology: topology.clone(),
            files: self.files(),
            commands: self.commands.clone(),
            events: self.events.clone(),
            instruments: self.instruments.clone(),
            state: Default::default(),
            namespaces,
            reaper,
        };
        Ok((Box::new(host), topology))
    }

    /// Returns the callback that announces a new main process to the proxies and to the exit log.
    fn on_local_fork(&self, topology: Arc<Topology>) -> OnFork {
        let exits = self.exits.clone();
        let proxies = self.proxies.clone();
        Box::new(move |node, pid, roots| {
            // The proxies must recognize the node's very first connection.
            proxies.set_processes(topology.parent(node), roots);
            exits.expected().started(node, pid);
        })
    }

    /// Creates the host for nodes on other machines, and starts an agent on each of them over SSH.
    async fn place_on_hosts(
        &mut self,
        mut topology: Topology,
        hosts: Vec<HostName>,
    ) -> anyhow::Result<Placed> {
        // The exit log also learns of each start, because a fault may allow the new process to exit.
        let starts = self.exits.clone();
        let exits = self.exits.clone();
        let callbacks = Callbacks {
            events: self.events.clone(),
            on_fork: Arc::new(move |node, pid| starts.expected().started(node, pid)),
            on_exit: Arc::new(move |exit| exits.record(exit)),
        };

        let spec = HostsSpec {
            hosts,
            instruments: self.instruments.clone(),
            secret: addresses::password()?,
        };
        let starting =
            Hosts::start(spec, &self.target, &topology, &self.proxies, &self.directory, callbacks);
        let hosts = Arc::new(starting.await?);
        self.links.0.extend(hosts.links());
        topology.remote = Some(hosts.clone());

        let topology = self.with_driver(topology).await?;
        let host = SshHost { hosts, topology: topology.clone(), copies: self.files() };
        Ok((Box::new(host), topology))
    }

    async fn place_in_containers(&mut self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;

        let starts = self.exits.clone();
        let exits = self.exits.clone();
        let host = ComposeHost::create(
            self.target.clone(),
            topology.clone(),
            self.files(),
            self.commands.clone(),
            self.events.clone(),
            move |node, pid| starts.expected().started(node, pid),
            move |exit| exits.record(exit),
        )
        .await?;

        self.links.0.push(host.links());
        Ok((Box::new(host), topology))
    }

    async fn attach_to_pods(&mut self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;

        let exits = self.exits.clone();
        let host = PodHost::attach(
            self.target.clone(),
            topology.clone(),
            self.files(),
            self.commands.clone(),
            self.events.clone(),
            move |exit| exits.record(exit),
        )
        .await?;

        self.links.0.push(host.links());
        Ok((Box::new(host), topology))
    }

    async fn attach_to_external(&self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;
        let host = ExternalHost {
            target: self.target.clone(),
            topology: topology.clone(),
            files: self.files(),
            commands: self.commands.clone(),
            undo: self.commands.with_own_cleanups(),
        };
        Ok((Box::new(host), topology))
    }
}
