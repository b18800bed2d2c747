//! A running cluster's addresses, which the testbed assigns and templates refer to.
//!
//! For example, n2 listens for peers on its `peer` address. With proxies, n1 doesn't connect there,
//! but to the proxy that its `dial` map has for n2. That proxy is where we can cut the link.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_history::operation::{Key, NodeId};
use splitbrain_results::{logs, secret};

use super::driver::Driver;
use super::launcher::{ExitWatch, Launcher};
use super::processes::Sidecar;
use super::versions::Versions;
pub use splitbrain_results::logs::LOGS;

/// Maps each real address to the address of its proxy.
pub type Routes = BTreeMap<SocketAddr, SocketAddr>;

/// One process's addresses and directory.
#[derive(Debug)]
pub struct Endpoints {
    /// The real listen address for clients. Probes connect to it directly.
    pub client: SocketAddr,
    /// The real listen address for peers.
    pub peer: SocketAddr,
    /// The proxy that this process must use to connect to each other node.
    pub dial: BTreeMap<NodeId, SocketAddr>,
    /// The address that this process advertises to all peers: a proxy that identifies each caller.
    pub advertised: Option<SocketAddr>,
    /// The additional ports, by the names that the target gives them.
    pub ports: BTreeMap<String, Port>,
    /// The proxy that this process must use for each address in the run's other clusters. Empty on
    /// a switch.
    pub routes: Routes,
    /// The directory with the process's logs and data.
    pub folder: PathBuf,
    /// Each log's length every time the process started.
    pub(super) logged_before: Mutex<Vec<[u64; LOGS.len()]>>,
}

/// The addresses for one port on which a process listens for other nodes.
#[derive(Clone, Debug)]
pub struct Port {
    /// The real listen address.
    pub listen: SocketAddr,
    /// The address to advertise to all peers: a proxy that identifies each caller.
    pub advertised: SocketAddr,
    /// The proxy through which each other process must connect to this port.
    pub dialled_by: BTreeMap<NodeId, SocketAddr>,
}

/// Returns the IPv6 address on the switch for the node with this IPv4 address (a unique local
/// address, RFC 4193).
pub fn ipv6_of(address: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::new(0xfd73, 0x6200, 0, 0, 0, 0, 0, 0) | address.to_ipv6_compatible()
}

impl Endpoints {
    /// Creates endpoints with these listen addresses, and no proxies or directory.
    pub fn at(client: SocketAddr, peer: SocketAddr) -> Endpoints {
        Endpoints {
            client,
            peer,
            dial: BTreeMap::new(),
            advertised: None,
            ports: BTreeMap::new(),
            routes: Routes::new(),
            folder: PathBuf::new(),
            logged_before: Default::default(),
        }
    }

    /// Records where the logs currently end. Call this before starting the process.
    pub fn mark_log_start(&self) {
        let length = |log| std::fs::metadata(self.folder.join(log)).map_or(0, |file| file.len());
        self.logged_before.lock().push(LOGS.map(length));
    }

    /// Returns the log lengths from when the process last started.
    pub fn log_offsets(&self) -> [u64; 2] {
        self.logged_before.lock().last().copied().unwrap_or_default()
    }

    /// Returns the part of each log that one of the process's starts wrote, numbered from 1.
    pub fn log_ranges(&self, start: usize) -> [Range<u64>; 2] {
        let starts = self.logged_before.lock();
        let from = starts.get(start.saturating_sub(1)).copied().unwrap_or_default();
        let to = starts.get(start).copied().unwrap_or([u64::MAX; 2]);
        [from[0]..to[0], from[1]..to[1]]
    }

    /// Returns which start, numbered from 1, wrote an offset in the log with this index. Returns `None` if
    /// we didn't start the process.
    pub fn start_at(&self, log: usize, offset: u64) -> Option<usize> {
        let starts = self.logged_before.lock();
        (!starts.is_empty()).then(|| starts.partition_point(|start| start[log] <= offset).max(1))
    }

    /// Returns which of the process's starts, numbered from 1, were followed by `text` in its log.
    pub fn starts_that_logged(&self, text: &str) -> BTreeSet<usize> {
        // The log is masked.
        let text = secret::masked(text);
        let mut found = BTreeSet::new();
        for (index, log) in LOGS.iter().enumerate() {
            let mut offset = 0;
            for line in logs::byte_lines(&self.folder.join(log), 0) {
                if memchr::memmem::find(&line, text.as_bytes()).is_some() {
                    found.insert(self.start_at(index, offset).unwrap_or(1));
                }
                offset += line.len() as u64;
            }
        }
        found
    }

    /// Returns whether the process has logged `text` since its last start.
    pub fn logged(&self, text: &str) -> bool {
        let text = secret::masked(text);
        LOGS.iter().zip(self.log_offsets()).any(|(log, offset)| {
            logs::lines(&self.folder.join(log), offset).any(|line| line.contains(&text))
        })
    }
}

/// A running cluster's addresses and identity, and its command launcher and driver.
#[derive(Default)]
pub struct Topology {
    /// `{cluster}`: unique per run, so that a node left over from an earlier run cannot join.
    pub token: String,
    /// `{cluster.password}`: the setting `password`, or random letters and digits. `None` if the
    /// target doesn't use it, because a store without a password may reject a client that sends
    /// one.
    pub password: Option<String>,
    /// Holds a symbolic link to the run directory, if that path has special characters.
    pub link_directory: Option<tempfile::TempDir>,
    /// The endpoints for the members, spares, services and sidecars, numbered in that order.
    pub nodes: BTreeMap<NodeId, Endpoints>,
    /// How many processes are numbered before this cluster in its run. This is zero except for a
    /// service, whose own `n1` is process `offset + 1`.
    pub offset: u16,
    /// The services that are targets, by name.
    pub services: BTreeMap<String, Arc<Topology>>,
    /// The file that the processes see as `/etc/hosts`, if they have their own.
    pub hosts_file: Option<PathBuf>,
    /// Every address and host name in the run, including those of its other clusters.
    pub hosts: BTreeSet<String>,
    /// The services and sidecars among `nodes`.
    pub sidecars: BTreeMap<NodeId, Sidecar>,
    /// Each member's kind; empty if the target has no kinds.
    pub kinds: BTreeMap<NodeId, String>,
    /// Runs the target's commands.
    pub commands: Option<Arc<dyn Launcher>>,
    /// Reports process exits, which can cut a response short.
    pub exits: Option<Arc<dyn ExitWatch>>,
    /// The running driver, if the target has one.
    pub driver: Option<Arc<Driver>>,
    /// Aliases for nodes, such as generated IDs, that we learned from their status.
    pub learned: Mutex<BTreeMap<String, NodeId>>,
    /// For each node that has moved, its first address and its current one. `nodes` keeps the first.
    pub moved: Mutex<BTreeMap<IpAddr, IpAddr>>,
    /// The name that clients ask for when they connect to a node, if it has one.
    pub server_names: BTreeMap<NodeId, String>,
    /// The versions with which clients can cause a conflict.
    pub versions: Versions,
    /// Each lock's time to live in milliseconds, for the clients that renew it.
    pub lock_times: Mutex<HashMap<Key, u32>>,
}

/// The environment variable that gives [`Topology::password`] to every process in a run.
pub const PASSWORD_VARIABLE: &str = "SPLITBRAIN_PASSWORD";

impl Topology {
    /// Returns the environment variables common to nodes, commands and the driver.
    pub fn environment(&self) -> BTreeMap<String, String> {
        self.password.iter().map(|password| (PASSWORD_VARIABLE.into(), password.clone())).collect()
    }

    /// Converts this cluster's own name for a node to its run-wide ID.
    pub fn in_run(&self, node: NodeId) -> NodeId {
        NodeId(node.0.saturating_add(self.offset))
    }

    /// Converts a run-wide process ID to this cluster's own name for it.
    pub fn own_name(&self, process: NodeId) -> NodeId {
        NodeId(process.0 - self.offset)
    }

    /// Returns the first node.
    pub fn first(&self) -> NodeId {
        self.in_run(NodeId(1))
    }

    /// Returns an absolute path to the run directory that needs no quoting. A service has its own.
    pub fn run_directory(&self) -> &std::path::Path {
        self.nodes[&self.first()]
            .folder
            .ancestors()
            .nth(2)
            .expect("a node's directory is RUN/nodes/n1")
    }

    /// Returns the value of `{backup}`.
    pub fn backup(&self) -> PathBuf {
        self.nodes[&self.first()].folder.join("backup")
    }

    /// Returns the node that a sidecar belongs to. For any other process, returns that process.
    pub fn parent(&self, process: NodeId) -> NodeId {
        self.sidecars.get(&process).and_then(|sidecar| sidecar.parent).unwrap_or(process)
    }

    /// Returns the client port if there are several nodes, and they all have the same one.
    pub fn common_client_port(&self) -> Option<u16> {
        let ports: Vec<u16> =
            self.link_ends().map(|node| self.nodes[&node].client.port()).collect();
        let (first, others) = ports.split_first()?;
        (!others.is_empty() && others.iter().all(|port| port == first)).then_some(*first)
    }

    /// Returns the processes that have their own links: all except sidecars.
    pub fn link_ends(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|process| self.parent(*process) == *process)
    }

    /// Returns the addresses that a process listens on, each paired with the process's node.
    pub fn ports_of(&self, process: NodeId) -> Vec<(NodeId, SocketAddr)> {
        let Endpoints { client, peer, ports, .. } = &self.nodes[&process];
        let all = [*client, *peer].into_iter().chain(ports.values().map(|port| port.listen));
        all.map(|address| (self.parent(process), address)).collect()
    }

    /// Finds a service, or one of `node`'s sidecars, by name.
    pub(super) fn sidecar(&self, name: &str, node: NodeId) -> Option<NodeId> {
        let matches = |sidecar: &Sidecar| {
            sidecar.name == name && sidecar.parent.is_none_or(|parent| parent == node)
        };
        self.sidecars.iter().find(|(_, sidecar)| matches(sidecar)).map(|(id, _)| *id)
    }

    /// Returns where a port is now, for the processes in the run's network.
    pub(crate) fn locate(&self, port: SocketAddr) -> SocketAddr {
        self.moved.lock().get(&port.ip()).map_or(port, |ip| (*ip, port.port()).into())
    }

    /// Records an alias for a node.
    pub fn learn(&self, name: String, node: NodeId) {
        self.learned.lock().insert(name, node);
    }

    /// Finds the node that a store refers to by name, number, address or learned name.
    pub fn node_of(&self, text: &str) -> Option<NodeId> {
        if let Some(node) = self.learned.lock().get(text) {
            return Some(*node);
        }

        let by_name: Option<NodeId> = text.parse().ok();
        let by_number = text.parse().ok().map(NodeId);
        if let Some(node) = by_name.or(by_number).map(|node| self.in_run(node))
            && self.nodes.contains_key(&node)
        {
            return Some(node);
        }

        let mut nodes = self.nodes.keys().copied();
        nodes.find(|node| self.spellings(*node).any(|address| contains_address(text, &address)))
    }

    /// Returns every way to write one of a node's addresses, such as `127.0.0.2:7000` and `n1:7000`.
    fn spellings(&self, node: NodeId) -> impl Iterator<Item = String> {
        // A name that all nodes share says nothing about the node.
        let is_own =
            |name: &&String| self.server_names.values().filter(|it| it == name).count() == 1;
        let server_name = self.server_names.get(&node).filter(is_own);

        self.addresses_of(node).flat_map(move |address| {
            let mut hosts = vec![self.own_name(node).to_string()];
            hosts.extend(server_name.cloned());
            if let IpAddr::V4(ip) = address.ip() {
                hosts.push(format!("[{}]", ipv6_of(ip)));
                hosts.extend((ip == Ipv4Addr::LOCALHOST).then(|| "localhost".to_string()));
            }
            let named = hosts.into_iter().map(move |host| format!("{host}:{}", address.port()));
            named.chain([address.to_string(), self.locate(address).to_string()])
        })
    }

    /// Returns the address that a node's host name, such as `n1`, has with this port.
    pub(crate) fn resolve(&self, host: &str, port: u16) -> Option<SocketAddr> {
        let node = self.in_run(host.parse().ok()?);
        self.nodes.get(&node)?;
        self.addresses_of(node).find(|address| address.port() == port)
    }

    /// Returns whether an address leads to one of the cluster's processes, or to a service's.
    pub(crate) fn has_address(&self, address: SocketAddr) -> bool {
        let mut own = self.nodes.keys().flat_map(|node| self.addresses_of(*node));
        own.any(|own| own == address)
            || self.services.values().any(|service| service.has_address(address))
    }

    /// Returns every address that leads to a node: its listen addresses and all its proxies.
    fn addresses_of(&self, node: NodeId) -> impl Iterator<Item = SocketAddr> {
        let Endpoints { client, peer, advertised, ports, .. } = &self.nodes[&node];
        let own = [*client, *peer].into_iter().chain(*advertised);
        let dialled = self.nodes.values().filter_map(move |other| other.dial.get(&node).copied());
        let port_addresses = ports.values().flat_map(|port| {
            [port.listen, port.advertised].into_iter().chain(port.dialled_by.values().copied())
        });
        own.chain(dialled).chain(port_addresses)
    }
}

/// Returns whether `text`, such as a URL, contains `address`. `n1:700` is not in `n1:7001` or `main1:700`.
fn contains_address(text: &str, address: &str) -> bool {
    text.split_once(address).is_some_and(|(before, after)| {
        !before.ends_with(|c: char| c.is_ascii_alphanumeric())
            && !after.starts_with(|c: char| c.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_recognized_by_any_name_with_one_of_its_ports() {
        let at = |address: &str| Endpoints::at(address.parse().unwrap(), address.parse().unwrap());
        let topology = Topology {
            nodes: [(NodeId(1), at("127.0.0.1:700")), (NodeId(2), at("[::1]:700"))].into(),
            server_names: [(NodeId(2), "db2.example".to_string())].into(),
            ..Topology::default()
        };

        for (text, node) in [
            ("http://n1:700/kv", Some(1)),
            ("MOVED 7 localhost:700", Some(1)),
            ("https://db2.example:700", Some(2)),
            ("[::1]:700", Some(2)),
            ("n1:7001", None),
            ("main1:700", None),
        ] {
            assert_eq!(topology.node_of(text), node.map(NodeId), "{text}");
        }
    }
}
