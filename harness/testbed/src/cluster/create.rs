//! Sets up the network and the host for a placement. This is the only code that knows about every
//! kind of host.
//!
//! For example, for three local nodes we assign the addresses, start the packet switch if the nodes
//! have network namespaces, start the driver if there is one, and create a `LocalHost`. No node
//! runs yet; `launch.rs` starts them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Context as _;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::ProcessRole;
use splitbrain_targets::client::Driver;
use splitbrain_targets::ipv6_of;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_targets::resolved::open_after;
use splitbrain_targets::{COMMANDS, Target, Topology};
use tokio::sync::watch;

use super::addresses::{self, Site};
use super::database::Database;
use super::exits::ExitLog;
use super::services::{self, Service};
use super::shared::Shared;
use super::{Cluster, ClusterSpec, fixed_addresses};
use crate::events::EventLog;
use crate::host::compose::ComposeHost;
use crate::host::external::ExternalHost;
use crate::host::kubernetes::PodHost;
use crate::host::local::{LocalHost, OnFork};
use crate::host::{Host, Instrument};
use crate::layout::Layout;
use crate::linux::address::RunAddress;
use crate::network::proxies::check_peer_identification;
use crate::network::switch::NamespaceSwitch;
use crate::network::{AllLinks, LinkChange, Links, Proxies, UnknownPeer};
use crate::placement::{Kind, Placement};
use crate::process::command::Commands;
use crate::process::handle::{Processes, Purpose};
use crate::status::{Polling, StatusPoller};

/// What all of a run's clusters are built from.
struct Common {
    spec: ClusterSpec,
    shared: Arc<Shared>,
    /// Everything that carries traffic on this machine.
    carriers: Vec<Arc<dyn Links>>,
    is_target_local: bool,
}

/// Which of a run's clusters we are building.
enum Position {
    /// The target's own cluster.
    Main,
    /// A service or the user's commands, and the outside processes that it communicates with.
    Service { name: String, neighbors: Vec<NodeId> },
}

/// What one cluster and its host are built from.
struct Parts<'c> {
    common: &'c Common,
    position: Position,
    target: Arc<Target>,
    services: BTreeMap<String, Arc<Cluster>>,
    role_events: Arc<EventLog>,
    exits: Arc<ExitLog>,
    instruments: BTreeSet<Instrument>,
    commands: Commands,
}

/// A host and its finished topology.
struct Placed {
    host: Box<dyn Host>,
    topology: Arc<Topology>,
    /// What carries the host's traffic, if this machine doesn't.
    links: Option<Arc<dyn Links>>,
}

impl Cluster {
    /// Sets up the network, the drivers and the hosts, without starting a node.
    pub async fn create(
        target: Arc<Target>,
        spec: ClusterSpec,
        reaper: Arc<Processes>,
        directory: RunDirectory,
        events: Arc<EventLog>,
        token: String,
    ) -> anyhow::Result<Cluster> {
        let placement = Placement::choose(target.description());
        let proxies = open_proxies(events.clone())?;
        let site = Site::new(&target, &proxies, &placement, &directory, token)?;
        let (mut topology, services) = assign_addresses(&target, &spec, site).await?;

        let carriers = local_carriers(&proxies)?;
        let processes = target.spec().processes(spec.has_commands);
        let required = spec.required_assertions.clone();
        let shared = Arc::new(Shared::new(directory, events, reaper, proxies, processes, required));
        let is_target_local = matches!(placement.0, Kind::Namespaces | Kind::Loopback(_));
        let common = Common { spec, shared, carriers, is_target_local };

        let services = create_services(services, &topology, &common).await?;
        let parts = Parts::new(&common, Position::Main, target, &mut topology, services)?;
        common.shared.proxies.set_commands(parts.commands.clone());
        parts.record_local_exits();

        let placed = match placement.0 {
            Kind::Namespaces | Kind::Loopback(_) => parts.place_locally(topology).await?,
            Kind::Containers => parts.place_in_containers(topology).await?,
            Kind::Pods => parts.attach_to_pods(topology).await?,
            Kind::External => parts.attach_to_external(topology).await?,
        };
        let cluster = parts.into_cluster(placed);

        for (link, distance) in common.spec.distances {
            cluster.links.change(&[link], LinkChange::SetDistance(distance)).await?;
        }
        cluster.shared.follow_files(&cluster.layout.processes)?;
        Ok(cluster)
    }
}

/// Assigns addresses to the target, its services and the user's commands, and lets them reach each
/// other.
async fn assign_addresses(
    target: &Target,
    spec: &ClusterSpec,
    mut site: Site<'_>,
) -> anyhow::Result<(Topology, Vec<Service>)> {
    let mut targets: Vec<_> = target.services().clone().into_iter().collect();
    if spec.has_commands && !target.spec().runs_commands() {
        let commands = open_after(&TargetSpec::commands(), target.processes())?;
        targets.push((COMMANDS.to_string(), commands));
        site.keeps_usual_ports = true;
    }

    let mut topology = addresses::assign(target, &site, &site.root).await?;
    let mut services = Vec::new();
    for (name, service) in targets {
        services.push(Service::assign(&name, service, &site).await?);
    }

    for commands in services.iter_mut().filter(|service| service.runs_commands()) {
        commands.topology.password.clone_from(&topology.password);
    }

    // Traffic to a database at `urls` doesn't go through our network.
    let has_proxies = target.description().external.urls.is_empty();
    services::connect(&site, &mut topology, &mut services, has_proxies)?;

    let mut hosts = BTreeSet::from([site.proxies.address().ip().to_string()]);
    if site.placement.0 == Kind::Namespaces {
        let file = site.root.join("hosts");
        hosts.extend(fixed_addresses::write_hosts(&file, target, &topology, &services)?);
        for commands in services.iter_mut().filter(|service| service.runs_commands()) {
            commands.topology.hosts_file = Some(file.clone());
        }
        topology.hosts_file = Some(file);
    }

    visit_topologies(&mut topology, &mut services, &mut |each| hosts.extend(addresses_in(each)));
    visit_topologies(&mut topology, &mut services, &mut |each| each.hosts.clone_from(&hosts));

    topology.link_directory = site.link_directory;
    Ok((topology, services))
}

/// Calls `visit` for `main`, and for its services at any depth.
fn visit_topologies(
    main: &mut Topology,
    services: &mut [Service],
    visit: &mut dyn FnMut(&mut Topology),
) {
    visit(main);
    for Service { topology, services, .. } in services {
        visit_topologies(topology, services, visit);
    }
}

/// Returns the IP addresses of a cluster's processes, in both families.
fn addresses_in(topology: &Topology) -> BTreeSet<String> {
    let mut addresses = BTreeSet::new();
    for ip in topology.nodes.values().flat_map(|node| [node.client.ip(), node.peer.ip()]) {
        addresses.insert(ip.to_string());
        if let IpAddr::V4(ip) = ip {
            addresses.insert(ipv6_of(ip).to_string());
        }
    }
    addresses
}

/// Returns the proxies, and a packet switch if the processes have network namespaces.
fn local_carriers(proxies: &Proxies) -> anyhow::Result<Vec<Arc<dyn Links>>> {
    let mut carriers: Vec<Arc<dyn Links>> = vec![Arc::new(proxies.clone())];
    let namespaces = proxies.namespaces();
    if !namespaces.is_empty() {
        let switch =
            NamespaceSwitch::start(&namespaces).context("cannot start the packet switch")?;
        carriers.push(Arc::new(switch));
    }
    Ok(carriers)
}

/// Creates a local cluster for each service. `main` is the target's topology.
async fn create_services(
    services: Vec<Service>,
    main: &Topology,
    common: &Common,
) -> anyhow::Result<BTreeMap<String, Arc<Cluster>>> {
    // The commands can use every process. The other services are used by the target's processes and
    // by the commands.
    let (commands, servers): (Vec<_>, Vec<_>) =
        services.iter().partition(|service| service.runs_commands());
    let with_main = |others: Vec<&Service>| -> Vec<NodeId> {
        let topologies =
            std::iter::once(main).chain(others.iter().map(|service| &service.topology));
        topologies.flat_map(Topology::link_ends).collect()
    };
    let (used_by_commands, users) = (with_main(servers), with_main(commands));

    let mut clusters = BTreeMap::new();
    for Service { name, target, mut topology, services } in services {
        let neighbors = if target.spec().runs_commands() { &used_by_commands } else { &users };
        let position = Position::Service { name: name.clone(), neighbors: neighbors.clone() };

        let services = Box::pin(create_services(services, &topology, common)).await?;
        let parts = Parts::new(common, position, target, &mut topology, services)?;
        let placed = parts.place_locally(topology).await?;
        clusters.insert(name, Arc::new(parts.into_cluster(placed)));
    }
    Ok(clusters)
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

/// Returns the instruments that the planned faults need in one cluster.
fn instruments_for(
    spec: &ClusterSpec,
    position: &Position,
    target: &Target,
) -> BTreeSet<Instrument> {
    let named = |name: &String| spec.named_instruments.get(name).into_iter().flatten();
    match position {
        Position::Main => {
            let mut own = target.named_processes();
            own.retain(|name, _| !target.services().contains_key(name));
            own.keys().flat_map(named).chain(&spec.instruments).copied().collect()
        }
        // A crash image holds every process's files.
        Position::Service { name, .. } => {
            named(name).chain(spec.instruments.get(&Instrument::Recording)).copied().collect()
        }
    }
}

impl<'c> Parts<'c> {
    /// Also gives the topology its services, and lets it run the target's commands and learn about
    /// exits.
    fn new(
        common: &'c Common,
        position: Position,
        target: Arc<Target>,
        topology: &mut Topology,
        services: BTreeMap<String, Arc<Cluster>>,
    ) -> anyhow::Result<Parts<'c>> {
        let Common { spec, shared, .. } = common;
        topology.services =
            services.iter().map(|(name, service)| (name.clone(), service.topology())).collect();

        let role_events = match position {
            Position::Main => shared.events.clone(),
            Position::Service { .. } => {
                Arc::new(shared.events.detached(&topology.run_directory().join("events.jsonl"))?)
            }
        };

        let environment = target.command_environment(topology);
        let commands =
            Commands::new(shared.reaper.clone(), topology.run_directory().into(), environment);
        topology.commands = Some(Arc::new(commands.clone()));

        let by_design = target.description().launch.exits_by_design.clone();
        let exits =
            Arc::new(ExitLog::new(shared.events.clone(), by_design, shared.directory.path()));
        topology.exits = Some(exits.clone());

        let instruments = instruments_for(spec, &position, &target);
        Ok(Parts { common, position, target, services, role_events, exits, instruments, commands })
    }

    /// Routes each local process's exit to the cluster that owns the process.
    fn record_local_exits(&self) {
        let mut exit_logs = BTreeMap::new();
        for service in self.services.values().flat_map(|service| service.with_services()) {
            exit_logs
                .extend(service.topology.nodes.keys().map(|node| (*node, service.exits.clone())));
        }

        let own = self.exits.clone();
        self.common.shared.reaper.on_exit(move |exit| {
            if let Purpose::Node(node) | Purpose::Worker(node) = exit.purpose {
                exit_logs.get(&node).unwrap_or(&own).record(exit);
            }
        });
    }

    fn into_cluster(self, Placed { host, topology, links }: Placed) -> Cluster {
        let Parts { common, position, target, services, role_events, exits, instruments, .. } =
            self;
        let Common { spec, shared, carriers, .. } = common;

        let (callers, neighbors, polling) = match position {
            Position::Main => {
                let commands = services
                    .values()
                    .filter(|service| service.layout.role == ProcessRole::Commands);
                let callers = commands.map(|commands| commands.topology.first()).collect();
                (callers, Vec::new(), spec.polling)
            }
            Position::Service { neighbors, .. } => {
                let polling =
                    if target.spec().runs_commands() { Polling::Slow } else { spec.polling };
                (neighbors.clone(), neighbors, polling)
            }
        };
        let inner: Vec<&Layout> = services.values().map(|service| &service.layout).collect();
        let layout = Layout::new(&target, &topology, &inner, &shared.processes.borrow(), neighbors);

        Cluster {
            named_address: watch::Sender::new(topology.nodes[&topology.first()].client),
            poller: StatusPoller::new(polling, layout.timeouts.status),
            database: Database::new(target.clone(), topology.clone(), shared.events.clone()),
            links: AllLinks::new(carriers, links, callers),
            is_traced: instruments.contains(&Instrument::Tracer),
            shared: shared.clone(),
            target,
            topology,
            layout,
            host,
            role_events,
            exits,
            services,
            starts: Default::default(),
            refusals: Default::default(),
            shutdowns: Default::default(),
            recovery: Default::default(),
            restore_stage: Default::default(),
            watchdog: Default::default(),
        }
    }

    /// Completes the topology by starting the driver, if the target has one.
    async fn with_driver(&self, mut topology: Topology) -> anyhow::Result<Arc<Topology>> {
        if let Some(line) = &self.target.description().client.driver {
            let mut argv = self.target.argv(line, topology.first(), &topology)?;
            let mut urls = self.target.description().external.urls.clone();
            if let Some(url) = self.target.description().pod_url() {
                urls = vec![url.clone(); self.target.nodes().into()];
                argv.extend([
                    "--name".into(),
                    format!("splitbrain_{}", &addresses::password()?[..8]),
                ]);
            }

            let driver = Driver::start(&self.commands, topology.run_directory(), &argv).await?;
            // A service's driver only polls the service's status, so it isn't a client.
            if matches!(self.position, Position::Main) {
                self.common.shared.proxies.set_client(driver.pid());
            }
            for (node, url) in (1..).map(NodeId).zip(&urls) {
                let url = self.target.argv(url, node, &topology)?.join(" ");
                driver.route(topology.nodes[&node].client, url);
            }
            topology.driver = Some(driver);
        }
        Ok(Arc::new(topology))
    }

    /// Creates the host for nodes on this machine.
    async fn place_locally(&self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;
        // A proxy must listen only while the port behind it is open, so that a dead node refuses
        // connections.
        let ports: Vec<_> =
            topology.nodes.keys().flat_map(|node| topology.ports_of(*node)).collect();
        self.common.shared.proxies.follow_ports(&ports)?;

        let host = LocalHost {
            on_fork: self.on_local_fork(topology.clone()),
            target: self.target.clone(),
            topology: topology.clone(),
            files: self.common.shared.files.clone(),
            commands: self.commands.clone(),
            events: self.common.shared.events.clone(),
            instruments: self.instruments.clone(),
            state: Default::default(),
            namespaces: self.common.shared.proxies.namespaces(),
            reaper: self.common.shared.reaper.clone(),
        };
        Ok(Placed { host: Box::new(host), topology, links: None })
    }

    /// Returns the callback that tells the proxies and the exit log about a new main process.
    fn on_local_fork(&self, topology: Arc<Topology>) -> OnFork {
        // If the target runs elsewhere, only the user's commands run here.
        let has_local_peers = self.common.is_target_local;
        let exits = self.exits.clone();
        let proxies = self.common.shared.proxies.clone();
        Box::new(move |node, pid, roots| {
            // The proxies must recognize the node's very first connection.
            if has_local_peers {
                proxies.set_processes(topology.parent(node), roots);
            }
            exits.started(node, pid);
        })
    }

    async fn place_in_containers(&self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;

        let starts = self.exits.clone();
        let exits = self.exits.clone();
        let host = ComposeHost::create(
            self.target.clone(),
            topology.clone(),
            self.common.shared.files.clone(),
            self.commands.clone(),
            self.common.shared.events.clone(),
            move |node, pid| starts.started(node, pid),
            move |exit| exits.record(exit),
        )
        .await?;

        Ok(Placed { links: Some(host.links()), host: Box::new(host), topology })
    }

    async fn attach_to_pods(&self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;

        let exits = self.exits.clone();
        let host = PodHost::attach(
            self.target.clone(),
            topology.clone(),
            self.commands.clone(),
            self.common.shared.events.clone(),
            move |exit| exits.record(exit),
        )
        .await?;

        Ok(Placed { links: Some(host.links()), host: Box::new(host), topology })
    }

    async fn attach_to_external(&self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;
        let host = ExternalHost {
            target: self.target.clone(),
            topology: topology.clone(),
            commands: self.commands.clone(),
            undo: self.commands.with_own_cleanups(),
        };
        Ok(Placed { host: Box::new(host), topology, links: None })
    }
}
