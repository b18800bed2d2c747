//! Supports the addresses that applications and their tests hard-code: host names and
//! `localhost:PORT`.
//!
//! For example, an application may expect PostgreSQL at `localhost:5432`. We listen on that port
//! inside the application's network namespace, and forward connections to the service.
//!
//! This needs network namespaces. Without them, programs must get their addresses from
//! placeholders.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Context as _;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::{Target, Topology};

use super::Cluster;
use super::services::Service;
use crate::network::relays;

/// Writes a hosts file that names every process, followed by this machine's own entries. A name
/// that stands for several nodes resolves to the first node.
pub(super) fn write_hosts(
    file: &Path,
    target: &Target,
    main: &Topology,
    services: &[Service],
) -> anyhow::Result<()> {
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
        text += &format!("{ip} {name} {}\n", without_hyphen(name).unwrap_or_default());
    }
    text += &std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Returns `server1` for `server-1`.
fn without_hyphen(name: &str) -> Option<String> {
    let (kind, number) = name.rsplit_once('-')?;
    number.parse::<u16>().is_ok().then(|| format!("{kind}{number}"))
}

impl Cluster {
    /// Lets the target's processes reach each service on its usual port at `localhost`.
    pub(super) fn forward_service_ports(&self) -> anyhow::Result<()> {
        let mut ports =
            BTreeMap::from_iter(self.servers().filter_map(|(_, service)| service.usual_port()));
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
        let mut namespaces = self.proxies.namespaces();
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

        let mut ports =
            BTreeMap::from_iter(self.servers().filter_map(|(_, service)| service.usual_port()));
        ports.extend(self.usual_port().filter(|_| self.target.nodes() == 1));
        for (port, processes) in listeners {
            let [(process, ips)] = Vec::from_iter(&processes)[..] else { continue };
            if ports.contains_key(&port) {
                continue;
            }

            // Many servers only listen on localhost by default, so they are unreachable from
            // outside their namespace.
            let namespace = &namespaces[process];
            let address = SocketAddr::from((namespace.address().ip(), port));
            if ips.iter().all(|ip| *ip != address.ip() && !ip.is_unspecified()) {
                self.relays.open(namespace, address, (Ipv4Addr::LOCALHOST, port).into())?;
            }
            ports.insert(port, address);
        }
        self.forward_from_localhost(commands, &ports)
    }

    /// Returns the target's `client-port` and the first node's address.
    fn usual_port(&self) -> Option<(u16, SocketAddr)> {
        let port = self.target.description().containers.client_port(NodeId(1))?;
        Some((port, self.topology.nodes[&self.topology.first()].client))
    }

    fn forward_from_localhost(
        &self,
        process: NodeId,
        ports: &BTreeMap<u16, SocketAddr>,
    ) -> anyhow::Result<()> {
        let Some(namespace) = self.proxies.namespaces().remove(&process) else { return Ok(()) };
        for (&port, &address) in ports {
            self.relays
                .open(&namespace, (Ipv4Addr::LOCALHOST, port).into(), address)
                .with_context(|| format!("cannot forward localhost:{port} to {address}"))?;
        }
        Ok(())
    }
}
