//! The addresses of a running cluster, which the testbed assigns and templates refer to.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_results::logs;

use super::client::driver::Driver;
use super::{ExitWatch, Launcher, RemoteNodes};
pub use splitbrain_results::logs::LOGS;

/// The addresses of proxies, by the real addresses behind them.
pub type Routes = BTreeMap<SocketAddr, SocketAddr>;

/// The addresses and the directory of one process.
#[derive(Debug, Serialize, Deserialize)]
pub struct Endpoints {
    /// Its real listen address for clients. Probes connect to it directly.
    pub client: SocketAddr,
    /// Its real listen address for peers.
    pub peer: SocketAddr,
    /// The proxy through which it must connect to each other node.
    pub dial: BTreeMap<NodeId, SocketAddr>,
    /// The address that it advertises to all peers: a proxy that identifies each caller.
    pub advertised: Option<SocketAddr>,
    /// Its additional ports, by their names in the description.
    pub ports: BTreeMap<String, Port>,
    /// The proxy through which it must connect to each address of another cluster in the run. It is empty on a
    /// switch.
    pub routes: Routes,
    /// The directory with its logs and its data.
    pub folder: PathBuf,
    /// The length of each log at each start of the process.
    #[serde(skip)]
    pub(super) logged_before: Mutex<Vec<[u64; LOGS.len()]>>,
}

/// The addresses of one port on which a process listens for other nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Port {
    /// The real listen address.
    pub listen: SocketAddr,
    /// The address to advertise to all peers: a proxy that identifies each caller.
    pub advertised: SocketAddr,
    /// The proxy through which each other process must connect to this port.
    pub dialled_by: BTreeMap<NodeId, SocketAddr>,
}

/// Returns the IPv6 address that a node with this address has on the switch (a unique local one, RFC 4193).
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

    /// Records the current ends of the logs, before the process is started.
    pub fn mark_log_start(&self) {
        let length = |log| std::fs::metadata(self.folder.join(log)).map_or(0, |file| file.len());
        self.logged_before.lock().push(LOGS.map(length));
    }

    /// Returns the lengths of the logs at the last start of the process.
    pub fn log_offsets(&self) -> [u64; 2] {
        self.logged_before.lock().last().copied().unwrap_or_default()
    }

    /// Returns the starts of the process, numbered from 1, after which it has logged `text`.
    pub fn starts_that_logged(&self, text: &str) -> BTreeSet<usize> {
        let starts = self.logged_before.lock().clone();

        let mut found = BTreeSet::new();
        for (index, log) in LOGS.iter().enumerate() {
            let mut offset = 0;
            for line in logs::byte_lines(&self.folder.join(log), 0) {
                if memchr::memmem::find(&line, text.as_bytes()).is_some() {
                    found.insert(starts.partition_point(|start| start[index] <= offset).max(1));
                }
                offset += line.len() as u64;
            }
        }
        found
    }

    /// Returns whether the process has logged `text` since its last start.
    pub(super) fn logged(&self, text: &str) -> bool {
        LOGS.iter().zip(self.log_offsets()).any(|(log, offset)| {
            logs::lines(&self.folder.join(log), offset).any(|line| line.contains(text))
        })
    }
}

/// The addresses and the identity of a running cluster, and its command launcher and driver.
#[derive(Default, Serialize, Deserialize)]
pub struct Topology {
    /// The nodes whose data comes from a crash image, so that none of their starts is a first one.
    #[serde(skip)]
    pub restored: Mutex<BTreeSet<NodeId>>,
    /// `{cluster}`: unique per run, so that a surviving node of an earlier run cannot join.
    pub token: String,
    /// `{cluster.password}`: random letters and digits, different in every run. `None` if the description
    /// does not use it, because a store without a password can refuse a client that sends one.
    pub password: Option<String>,
    /// Holds a symbolic link to the run directory, if that path has special characters.
    #[serde(skip)]
    pub link_directory: Option<tempfile::TempDir>,
    /// The endpoints of the members, spares, services and sidecars, numbered in this order.
    pub nodes: BTreeMap<NodeId, Endpoints>,
    /// The number of processes that precede this cluster in its run. It is zero except for a service, whose
    /// own `n1` is the process `offset + 1`.
    pub offset: u16,
    /// The services that are targets, by name.
    #[serde(skip)]
    pub services: BTreeMap<String, Arc<Topology>>,
    /// The file that the processes see as `/etc/hosts`, if they have their own.
    #[serde(skip)]
    pub hosts_file: Option<PathBuf>,
    /// The services and sidecars among `nodes`.
    pub sidecars: BTreeMap<NodeId, Sidecar>,
    /// The name of each member's kind; empty if the description has no kinds.
    pub kinds: BTreeMap<NodeId, String>,
    /// Runs the description's commands.
    #[serde(skip)]
    pub commands: Option<Arc<dyn Launcher>>,
    /// The way to the nodes' own machines, if they are not on this one.
    #[serde(skip)]
    pub remote: Option<Arc<dyn RemoteNodes>>,
    /// The exits of the processes, which can cut a response short.
    #[serde(skip)]
    pub exits: Option<Arc<dyn ExitWatch>>,
    /// The running driver, if the description has one.
    #[serde(skip)]
    pub driver: Option<Arc<Driver>>,
    /// Other names of nodes, such as generated IDs, learned from their status.
    #[serde(skip)]
    pub learned: Mutex<BTreeMap<String, NodeId>>,
    /// The nodes that were removed and came back without data. They have the command line of a spare.
    #[serde(skip)]
    pub rejoined: Mutex<BTreeSet<NodeId>>,
}

/// The environment variable in which every process of a run finds [`Topology::password`].
pub const PASSWORD_VARIABLE: &str = "SPLITBRAIN_PASSWORD";

/// An auxiliary process: a sidecar of one node, or a service that all nodes share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sidecar {
    /// Its name in the description.
    pub name: String,
    /// The node that it belongs to; `None` for a service.
    pub parent: Option<NodeId>,
}

/// Formats a service as `locks`, and a sidecar of `n1` as `agent-1`.
impl fmt::Display for Sidecar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parent {
            Some(of) => write!(f, "{}-{}", self.name, of.0),
            None => f.write_str(&self.name),
        }
    }
}

impl Topology {
    /// Returns the environment variables common to nodes, commands and the driver.
    pub fn environment(&self) -> BTreeMap<String, String> {
        self.password.iter().map(|password| (PASSWORD_VARIABLE.into(), password.clone())).collect()
    }

    /// Returns the process that this cluster itself calls `node`.
    pub fn in_run(&self, node: NodeId) -> NodeId {
        NodeId(node.0.saturating_add(self.offset))
    }

    /// Returns the name by which this cluster itself knows a process.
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

    /// Returns the node that a sidecar belongs to. For any other process, returns that process.
    pub fn parent(&self, process: NodeId) -> NodeId {
        self.sidecars.get(&process).and_then(|sidecar| sidecar.parent).unwrap_or(process)
    }

    /// Returns the processes that have links of their own, which are all but the sidecars.
    pub fn link_ends(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|process| self.parent(*process) == *process)
    }

    /// Returns the addresses at which a process listens, each with the node that it belongs to.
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

    /// Returns whether a node is in [`Topology::rejoined`].
    pub fn has_rejoined(&self, node: NodeId) -> bool {
        self.rejoined.lock().contains(&node)
    }

    /// Records another name of a node.
    pub fn learn(&self, name: String, node: NodeId) {
        self.learned.lock().insert(name, node);
    }

    /// Finds the node that a store refers to by name, number, address or learned name.
    pub(super) fn node_of(&self, text: &str) -> Option<NodeId> {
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
        nodes.find(|node| self.addresses_of(*node).any(|address| contains_address(text, address)))
    }

    /// Returns every address that leads to a node: those at which it listens, and all its proxies.
    fn addresses_of(&self, node: NodeId) -> impl Iterator<Item = SocketAddr> {
        let Endpoints { client, peer, advertised, ports, .. } = &self.nodes[&node];
        let own = [*client, *peer].into_iter().chain(*advertised);
        let dialled = self.nodes.values().filter_map(move |other| other.dial.get(&node).copied());
        let of_ports = ports.values().flat_map(|port| {
            [port.listen, port.advertised].into_iter().chain(port.dialled_by.values().copied())
        });
        own.chain(dialled).chain(of_ports)
    }
}

/// Returns whether a text, such as a URL, has an address. Port 700 does not match in `:7001`.
fn contains_address(text: &str, address: SocketAddr) -> bool {
    let rest = text.split_once(&address.to_string()).map(|(_, rest)| rest);
    rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
}
