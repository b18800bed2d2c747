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

/// What every kind of host is built from.
struct Parts {
    target: Arc<Target>,
    shared: Arc<Shared>,
    /// Everything that carries traffic. Each kind of host adds its own links.
    links: AllLinks,
    exits: Arc<ExitLog>,
    instruments: BTreeSet<Instrument>,
    commands: Commands,
}

/// A host and its finished topology.
type Placed = (Box<dyn Host>, Arc<Topology>);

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

        let links = local_links(&proxies)?;
        let processes = target.spec().processes(spec.has_commands);
        let required = spec.required_assertions.clone();
        let shared = Arc::new(Shared::new(directory, events, reaper, proxies, processes, required));
        let services =
            create_services(services, &mut topology, &spec, &shared, &links, &placement).await?;

        let mut parts = Parts::new(target, &mut topology, spec.instruments.clone(), shared, links);
        parts.instrument_named(&spec);
        parts.shared.proxies.set_commands(parts.commands.clone());
        parts.links.callers.extend(
            services
                .values()
                .filter(|service| service.layout.role == ProcessRole::Commands)
                .map(|commands| commands.topology.first()),
        );
        parts.record_local_exits(&services);

        let placed = match placement.0 {
            Kind::Namespaces | Kind::Loopback(_) => parts.place_locally(topology, true).await?,
            Kind::Containers => parts.place_in_containers(topology).await?,
            Kind::Pods => parts.attach_to_pods(topology).await?,
            Kind::External => parts.attach_to_external(topology).await?,
        };
        let cluster = parts.into_cluster(placed, services, spec.polling);

        for (link, distance) in spec.distances {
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
    if site.placement.0 == Kind::Namespaces && !services.is_empty() {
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
fn local_links(proxies: &Proxies) -> anyhow::Result<AllLinks> {
    let mut carriers: Vec<Arc<dyn Links>> = vec![Arc::new(proxies.clone())];
    let namespaces = proxies.namespaces();
    if !namespaces.is_empty() {
        let switch =
            NamespaceSwitch::start(&namespaces).context("cannot start the packet switch")?;
        carriers.push(Arc::new(switch));
    }
    Ok(AllLinks::new(carriers))
}

/// Creates a local cluster for each service. `main` is the target's topology.
async fn create_services(
    services: Vec<Service>,
    main: &mut Topology,
    spec: &ClusterSpec,
    shared: &Arc<Shared>,
    links: &AllLinks,
    placement: &Placement,
) -> anyhow::Result<BTreeMap<String, Arc<Cluster>>> {
    // The commands can use every process. The other services are used by the target's processes and
    // by the commands.
    let (commands, servers): (Vec<_>, Vec<_>) =
        services.iter().partition(|service| service.runs_commands());
    let with_main = |others: Vec<&Service>| -> Vec<NodeId> {
        let topologies =
            std::iter::once(&*main).chain(others.iter().map(|service| &service.topology));
        topologies.flat_map(Topology::link_ends).collect()
    };
    let (used_by_commands, users) = (with_main(servers), with_main(commands));

    let is_local = matches!(placement.0, Kind::Namespaces | Kind::Loopback(_));
    let mut clusters = BTreeMap::new();
    for Service { name, target, mut topology, services } in services {
        let runs_commands = target.spec().runs_commands();
        let neighbors = if runs_commands { &used_by_commands } else { &users };
        let services =
            Box::pin(create_services(services, &mut topology, spec, shared, links, placement))
                .await?;

        // A crash image holds every process's files.
        let mut instruments = spec.named_instruments.get(&name).cloned().unwrap_or_default();
        instruments.extend(spec.instruments.get(&Instrument::Recording));
        let role_events = shared.events.detached(&topology.run_directory().join("events.jsonl"))?;

        let mut parts =
            Parts::new(target, &mut topology, instruments, shared.clone(), links.clone());
        parts.links.callers = neighbors.clone();
        let placed = parts.place_locally(topology, is_local).await?;

        let polling = if runs_commands { Polling::Slow } else { spec.polling };
        let mut cluster = parts.into_cluster(placed, services, polling);
        cluster.layout.neighbors = neighbors.clone();
        cluster.role_events = Arc::new(role_events);

        main.services.insert(name.clone(), cluster.topology.clone());
        clusters.insert(name, Arc::new(cluster));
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

impl Parts {
    /// Also sets up the topology so that it can run the target's commands and learn about exits.
    fn new(
        target: Arc<Target>,
        topology: &mut Topology,
        instruments: BTreeSet<Instrument>,
        shared: Arc<Shared>,
        links: AllLinks,
    ) -> Parts {
        let environment = target.command_environment(topology);
        let commands =
            Commands::new(shared.reaper.clone(), topology.run_directory().into(), environment);
        topology.commands = Some(Arc::new(commands.clone()));

        let by_design = target.description().launch.exits_by_design.clone();
        let exits =
            Arc::new(ExitLog::new(shared.events.clone(), by_design, shared.directory.path()));
        topology.exits = Some(exits.clone());
        Parts { target, shared, links, exits, instruments, commands }
    }

    /// Adds the instruments needed by faults that name this cluster's own processes.
    fn instrument_named(&mut self, spec: &ClusterSpec) {
        let mut named = self.target.named_processes();
        named.retain(|name, _| !self.target.services().contains_key(name));
        for (name, instruments) in &spec.named_instruments {
            if named.contains_key(name) {
                self.instruments.extend(instruments);
            }
        }
    }

    /// Routes each local process's exit to the cluster that owns the process.
    fn record_local_exits(&self, services: &BTreeMap<String, Arc<Cluster>>) {
        let mut exit_logs = BTreeMap::new();
        for service in services.values().flat_map(|service| service.with_services()) {
            exit_logs
                .extend(service.topology.nodes.keys().map(|node| (*node, service.exits.clone())));
        }

        let own = self.exits.clone();
        self.shared.reaper.on_exit(move |exit| {
            if let Purpose::Node(node) | Purpose::Worker(node) = exit.purpose {
                exit_logs.get(&node).unwrap_or(&own).record(exit);
            }
        });
    }

    fn into_cluster(
        self,
        (host, topology): Placed,
        services: BTreeMap<String, Arc<Cluster>>,
        polling: Polling,
    ) -> Cluster {
        let Parts { target, shared, links, exits, instruments, .. } = self;
        let inner: Vec<&Layout> = services.values().map(|service| &service.layout).collect();
        let layout = Layout::new(&target, &topology, &inner, &shared.processes.borrow());

        Cluster {
            named_address: watch::Sender::new(topology.nodes[&topology.first()].client),
            poller: StatusPoller::new(polling, layout.timeouts.status),
            database: Database::new(target.clone(), topology.clone(), shared.events.clone()),
            role_events: shared.events.clone(),
            is_traced: instruments.contains(&Instrument::Tracer),
            shared,
            target,
            topology,
            layout,
            host,
            links,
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
            if topology.offset == 0 {
                self.shared.proxies.set_client(driver.pid());
            }
            for (node, url) in (1..).map(NodeId).zip(&urls) {
                let url = self.target.argv(url, node, &topology)?.join(" ");
                driver.route(topology.nodes[&node].client, url);
            }
            topology.driver = Some(driver);
        }
        Ok(Arc::new(topology))
    }

    /// Creates the host for nodes on this machine. `has_local_peers` is false if only the user's
    /// commands run here, and the target runs elsewhere.
    async fn place_locally(
        &mut self,
        topology: Topology,
        has_local_peers: bool,
    ) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;
        // A proxy must listen only while the port behind it is open, so that a dead node refuses
        // connections.
        let ports: Vec<_> =
            topology.nodes.keys().flat_map(|node| topology.ports_of(*node)).collect();
        self.shared.proxies.follow_ports(&ports)?;

        let host = LocalHost {
            on_fork: self.on_local_fork(topology.clone(), has_local_peers),
            target: self.target.clone(),
            topology: topology.clone(),
            files: self.shared.files.clone(),
            commands: self.commands.clone(),
            events: self.shared.events.clone(),
            instruments: self.instruments.clone(),
            state: Default::default(),
            namespaces: self.shared.proxies.namespaces(),
            reaper: self.shared.reaper.clone(),
        };
        Ok((Box::new(host), topology))
    }

    /// Returns the callback that tells the proxies and the exit log about a new main process.
    fn on_local_fork(&self, topology: Arc<Topology>, has_local_peers: bool) -> OnFork {
        let exits = self.exits.clone();
        let proxies = self.shared.proxies.clone();
        Box::new(move |node, pid, roots| {
            // The proxies must recognize the node's very first connection.
            if has_local_peers {
                proxies.set_processes(topology.parent(node), roots);
            }
            exits.started(node, pid);
        })
    }

    async fn place_in_containers(&mut self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;

        let starts = self.exits.clone();
        let exits = self.exits.clone();
        let host = ComposeHost::create(
            self.target.clone(),
            topology.clone(),
            self.shared.files.clone(),
            self.commands.clone(),
            self.shared.events.clone(),
            move |node, pid| starts.started(node, pid),
            move |exit| exits.record(exit),
        )
        .await?;

        self.links.parts.push(host.links());
        Ok((Box::new(host), topology))
    }

    async fn attach_to_pods(&mut self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;

        let exits = self.exits.clone();
        let host = PodHost::attach(
            self.target.clone(),
            topology.clone(),
            self.commands.clone(),
            self.shared.events.clone(),
            move |exit| exits.record(exit),
        )
        .await?;

        self.links.parts.push(host.links());
        Ok((Box::new(host), topology))
    }

    async fn attach_to_external(&self, topology: Topology) -> anyhow::Result<Placed> {
        let topology = self.with_driver(topology).await?;
        let host = ExternalHost {
            target: self.target.clone(),
            topology: topology.clone(),
            commands: self.commands.clone(),
            undo: self.commands.with_own_cleanups(),
        };
        Ok((Box::new(host), topology))
    }
}
