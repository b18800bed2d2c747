//! Supports the addresses that applications and their tests hard-code: host names and
//! `localhost:PORT`.
//!
//! For example, an application may expect PostgreSQL at `localhost:5432`. We listen on that port
//! inside the application's network namespace, and forward connections to the service.
//!
//! A replicated service's name and port follow its leader, as a managed database's address does. Like
//! DNS, that only affects new connections.
//!
//! This needs network namespaces. Without them, programs must get their addresses from
//! placeholders.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;
use futures_util::future::select_all;
use splitbrain_history::operation::NodeId;
use splitbrain_results::nofollow::{self, Access};
use splitbrain_targets::{GroupId, Target, Topology};
use tokio::sync::watch;

use super::Cluster;
use super::services::Service;
use crate::network::relays;
use crate::status::ClusterStatus;

/// The width of an address in the hosts file. With a fixed width, we can replace one in place.
const ADDRESS_WIDTH: usize = "255.255.255.255".len();

/// An address that may move to another process.
type Destination = watch::Receiver<SocketAddr>;

/// Writes a hosts file that names every process, followed by this machine's own entries. A name
/// that stands for several nodes resolves to the first node. Returns the names.
pub(super) fn write_hosts(
    file: &Path,
    target: &Target,
    main: &Topology,
    services: &[Service],
) -> anyhow::Result<Vec<String>> {
    let ip = |topology: &Topology, process| topology.nodes[&process].client.ip();

    let mut hosts: Vec<(String, IpAddr)> = Vec::new();
    for Service { name, target, topology, .. } in services {
        hosts.push((name.clone(), ip(topology, topology.first())));
        let numbered = (1..).zip(target.initial_nodes());
        hosts.extend(
            numbered.map(|(number, node)| (format!("{name}-{number}"), ip(topology, node))),
        );
    }
    hosts.extend(main.nodes.keys().map(|process| (process.to_string(), ip(main, *process))));
    for (name, processes) in target.named_processes() {
        // A target may have the same name as its service.
        if hosts.iter().all(|(known, _)| *known != name) {
            hosts.push((name, ip(main, processes[0])));
        }
    }

    let mut text = "127.0.0.1 localhost\n".to_string();
    for (name, ip) in hosts.iter().filter(|(name, _)| !name.contains([' ', '#'])) {
        text += &hosts_line(name, *ip);
    }
    text += &std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))?;

    let spellings = hosts.into_iter().flat_map(|(name, _)| [without_hyphen(&name), Some(name)]);
    Ok(spellings.flatten().collect())
}

fn hosts_line(name: &str, ip: IpAddr) -> String {
    format!("{ip:ADDRESS_WIDTH$} {name} {}\n", without_hyphen(name).unwrap_or_default())
}

/// Gives a name another address. The file is mounted over `/etc/hosts`, so we can't swap in a new one.
pub(super) fn move_name(file: &Path, name: &str, from: IpAddr, to: IpAddr) -> std::io::Result<()> {
    let text = std::fs::read_to_string(file)?;
    let text = text.replacen(&hosts_line(name, from), &hosts_line(name, to), 1);
    nofollow::open(file, Access::Update)?.write_all(text.as_bytes())
}

/// Returns the node that a service's name should lead to. An old leader may still claim its role, so
/// among equal epochs we go by the followers, and then prefer the name's `current` node.
fn named_leader(status: &ClusterStatus, current: NodeId) -> Option<NodeId> {
    let followers = |leader: NodeId| {
        let replicas = status.replicas(GroupId::DEFAULT);
        replicas.filter(|(node, replica)| *node != leader && replica.leader == Some(leader)).count()
    };
    let leaders = status.leaders(GroupId::DEFAULT);
    let best =
        leaders.max_by_key(|(node, replica)| (replica.epoch, followers(*node), *node == current));
    best.map(|(node, _)| node)
}

/// Returns `server1` for `server-1`.
fn without_hyphen(name: &str) -> Option<String> {
    let (kind, number) = name.rsplit_once('-')?;
    number.parse::<u16>().is_ok().then(|| format!("{kind}{number}"))
}

impl Cluster {
    /// Keeps each service's name and usual port pointed at its leader. Returns only after an error.
    pub async fn follow_service_leaders(&self) -> anyhow::Error {
        let mut followers = Vec::new();
        if let Some(file) = &self.topology.hosts_file {
            let servers = self.servers();
            followers
                .extend(servers.map(|(name, service)| Box::pin(service.follow_leader(name, file))));
        }
        if followers.is_empty() {
            return std::future::pending().await;
        }

        let (error, ..) = select_all(followers).await;
        error
    }

    async fn follow_leader(&self, name: &str, file: &Path) -> anyhow::Error {
        let mut status = self.status();
        let mut current = self.topology.first();
        while status.changed().await.is_ok() {
            let leader = named_leader(&status.borrow_and_update(), current);
            let Some(leader) = leader.filter(|leader| *leader != current) else { continue };

            let from = self.topology.nodes[&current].client;
            let to = self.topology.nodes[&leader].client;
            if let Err(error) = move_name(file, name, from.ip(), to.ip()) {
                return anyhow::Error::new(error)
                    .context(format!("cannot write {}", file.display()));
            }
            self.named_address.send_replace(to);
            current = leader;
        }
        std::future::pending().await
    }

    /// Lets the target's processes reach each service on its usual port at `localhost`.
    pub(super) fn forward_service_ports(&self) -> anyhow::Result<()> {
        let mut ports: BTreeMap<_, _> =
            self.servers().filter_map(|(_, service)| service.usual_port()).collect();
        if let Some((own, _)) = self.usual_port() {
            ports.remove(&own);
        }

        for &process in self.topology.nodes.keys() {
            self.forward_from_localhost(process, &ports)?;
        }
        Ok(())
    }

    /// Lets the user's commands reach the processes at `localhost`. We forward each port that
    /// exactly one process listens on. The cluster must be ready.
    pub fn forward_ports_to_commands(&self) -> anyhow::Result<()> {
        let commands = self.command_host().topology.first();
        let mut namespaces = self.shared.proxies.namespaces();
        namespaces.remove(&commands);

        let mut listeners: BTreeMap<u16, BTreeMap<NodeId, Vec<IpAddr>>> = BTreeMap::new();
        for (&process, namespace) in &namespaces {
            for address in relays::listeners(namespace)? {
                listeners
                    .entry(address.port())
                    .or_default()
                    .entry(process)
                    .or_default()
                    .push(address.ip());
            }
        }

        let mut ports: BTreeMap<_, _> =
            self.servers().filter_map(|(_, service)| service.usual_port()).collect();
        ports.extend(self.usual_port().filter(|_| self.target.nodes() == 1));
        for (port, processes) in listeners {
            let [(process, ips)] = processes.iter().collect::<Vec<_>>()[..] else { continue };
            if ports.contains_key(&port) {
                continue;
            }

            // Many servers only listen on localhost by default, so they are unreachable from
            // outside their namespace.
            let namespace = &namespaces[process];
            let address = SocketAddr::from((namespace.address().ip(), port));
            if ips.iter().all(|ip| *ip != address.ip() && !ip.is_unspecified()) {
                self.shared.relays.open(
                    namespace,
                    address,
                    fixed((Ipv4Addr::LOCALHOST, port).into()),
                )?;
            }
            ports.insert(port, fixed(address));
        }
        self.forward_from_localhost(commands, &ports)
    }

    /// Returns the target's `client-port`, and the address that its name leads to.
    fn usual_port(&self) -> Option<(u16, Destination)> {
        let port = self.target.description().containers.client_port(NodeId(1))?;
        Some((port, self.named_address.subscribe()))
    }

    fn forward_from_localhost(
        &self,
        process: NodeId,
        ports: &BTreeMap<u16, Destination>,
    ) -> anyhow::Result<()> {
        let Some(namespace) = self.shared.proxies.namespaces().remove(&process) else {
            return Ok(());
        };
        for (&port, destination) in ports {
            self.shared
                .relays
                .open(&namespace, (Ipv4Addr::LOCALHOST, port).into(), destination.clone())
                .with_context(|| format!("cannot forward localhost:{port}"))?;
        }
        Ok(())
    }
}

fn fixed(address: SocketAddr) -> Destination {
    watch::channel(address).1
}
