//! The TCP proxies.
//!
//! Every connection passes through a listener (`proxy`), and each direction obeys its own link's
//! state (`link_state`, `pump`, `socket_filter`). For example, n1 reaches n2 through a proxy port.
//! If we stall `n1->n2`, the proxy holds n1's bytes until the heal, while n2's bytes still reach
//! n1.
//!
//! To pick the right link, we must know who opened a connection. There are two ways:
//!
//! - If the target takes a list of peers per node, each ordered pair of nodes gets its own port.
//! - If each node advertises one address to everyone, we ask the kernel (`peer_identity`).
//!
//! Each client has a [`ClientProxy`]. `monitor` detects traffic that bypasses the proxies. This
//! module knows nothing about faults, plans or targets.

mod client_proxy;
mod connection;
mod control;
mod link_state;
mod listen_socket;
mod monitor;
mod peer_identity;
mod proxy;
mod pump;
mod request_watch;
mod socket_filter;
mod timer;
mod upstreams;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::try_join_all;
use nix::errno::Errno;
use parking_lot::{Mutex, MutexGuard};
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding, Party};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

pub use client_proxy::ClientProxy;
pub(crate) use peer_identity::check as check_peer_identification;

use super::ReplyBreakpoints;
use super::diag::SockDiag;
use crate::linux::address::AddressError;
use crate::linux::address::RunAddress;
use crate::linux::namespace::Namespace;
use crate::linux::process_table::Root;
use crate::process::command::Commands;
use connection::LinkPair;
use link_state::LinkState;
use monitor::Monitor;
use peer_identity::PeerIdentifier;
use proxy::{ListenerConfig, ListenerKind, Proxy};
use upstreams::Upstreams;

/// How long a reset may take. It takes microseconds unless all processors are busy.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The limit on [`UnknownPeer`] reports in a run, so that a flood of connections cannot fill the disk.
const UNKNOWN_PEERS_MAX: usize = 256;

/// The errors that mean a lack of file descriptors, memory or ports.
const OUT_OF_RESOURCES: [Errno; 5] =
    [Errno::EMFILE, Errno::ENFILE, Errno::ENOBUFS, Errno::ENOMEM, Errno::EADDRNOTAVAIL];

/// An error in the proxied network.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// One end of the link does not exist.
    #[error("{0}: no such link between known nodes")]
    NoLink(Link),
    /// The node was never added.
    #[error("{0}: unknown node")]
    NoNode(NodeId),
    /// The link's connections didn't close in time.
    #[error("reset {link}: its connections did not close within {} s", CHANGE_TIMEOUT.as_secs())]
    ResetTimeout {
        /// The link.
        link: Link,
    },
    /// No port was left.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A proxy could not listen.
    #[error("listen at {address} for {what}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The link that the proxy was for.
        what: String,
        /// The error from the system call.
        source: io::Error,
    },
}

/// A connection that was dropped because its source may not use that listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownPeer {
    /// The link whose listener the connection reached, such as `n1->n2`, or `*->n2` if any node may
    /// dial it.
    pub link: String,
    /// Describes the source process.
    pub caller: String,
}

/// A run's proxies. Cheap to clone.
#[derive(Clone)]
pub struct Proxies {
    shared: Arc<SharedState>,
}

/// State shared by all listeners and connections.
pub(crate) struct SharedState {
    address: Arc<RunAddress>,
    pub(crate) peers: PeerIdentifier,
    unknown_peers: mpsc::Sender<UnknownPeer>,
    reported_peers: AtomicUsize,
    /// For each node, a process outside the run that reached it without being subject to faults.
    unknown_callers: Mutex<BTreeMap<NodeId, String>>,
    /// The first connection that failed for lack of file descriptors, memory or ports.
    exhausted: OnceLock<String>,
    /// The connections that the proxies have opened to nodes. Port reuse bounds its size.
    dialled: Mutex<HashSet<monitor::Endpoints>>,
    routes: Mutex<Routes>,
    upstreams: Upstreams,
    findings: Mutex<BTreeSet<NetworkFinding>>,
    /// Set once a trigger waits for a request.
    breakpoints: OnceLock<Arc<ReplyBreakpoints>>,
}

#[derive(Default)]
struct Routes {
    nodes: BTreeMap<NodeId, Ports>,
    /// The network namespace for each node that has one.
    namespaces: BTreeMap<NodeId, Namespace>,
    states: BTreeMap<Link, Arc<LinkState>>,
    /// The listeners between nodes, by source (`None` for any node) and upstream address.
    listeners: BTreeMap<(Option<NodeId>, SocketAddr), Proxy>,
    client_proxies: Vec<Proxy>,
    /// A UDP socket on each listener's address, to detect datagrams that the proxies can't forward.
    sinks: Vec<(NetworkFinding, UdpSocket)>,
    monitor: Option<Monitor>,
    /// The tasks that track whether the nodes are listening.
    followers: JoinSet<()>,
}

impl Routes {
    fn proxies(&self) -> impl Iterator<Item = &Proxy> {
        self.listeners.values().chain(&self.client_proxies)
    }
}

/// A node's real addresses.
#[derive(Clone, Copy, Debug)]
struct Ports {
    peer: SocketAddr,
    client: SocketAddr,
}

impl SharedState {
    fn link_pair(&self, dialler: Party, acceptor: NodeId) -> Option<LinkPair> {
        let link = Link { from: dialler, to: Party::Node(acceptor) };
        Some(LinkPair {
            outbound: self.link_state(link)?,
            inbound: self.link_state(link.reverse())?,
        })
    }

    fn link_state(&self, link: Link) -> Option<Arc<LinkState>> {
        self.routes().states.get(&link).cloned()
    }

    pub(crate) fn namespace(&self, node: NodeId) -> Option<Namespace> {
        self.routes().namespaces.get(&node).cloned()
    }

    /// Connects a proxy to a node. We record the connection before the first `await`, so
    /// that the monitor recognizes it as ours even if the task is canceled.
    async fn dial(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(family, SocketType::STREAM, flags, None)?;
        match connect(&socket, &address) {
            Ok(()) | Err(rustix::io::Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }

        let stream = TcpStream::from_std(socket.into())?;
        let ends = (stream.local_addr()?, address);
        self.dialled.lock().insert(ends);

        // The socket becomes writable when the handshake finishes, even if it failed.
        stream.writable().await?;
        match stream.take_error()? {
            Some(error) => Err(error),
            None => Ok(stream),
        }
    }

    /// Returns the nodes that have separate peer and client addresses, keyed by peer address.
    fn peer_addresses(&self) -> BTreeMap<SocketAddr, NodeId> {
        let routes = self.routes();
        let separate = routes.nodes.iter().filter(|(_, ports)| ports.peer != ports.client);
        separate.map(|(node, ports)| (ports.peer, *node)).collect()
    }

    /// Returns the proxies that listen on a node's real address. These exempt some callers from
    /// faults.
    fn exempting_listeners(&self) -> Vec<(SocketAddr, NodeId)> {
        let mut listeners = Vec::new();
        for (&(dialler, upstream), proxy) in &self.routes().listeners {
            if dialler.is_none() && proxy.address == upstream {
                listeners.push((proxy.address, proxy.acceptor));
            }
        }
        listeners
    }

    fn unknown_callers(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.unknown_callers.lock()
    }

    pub(crate) fn report(&self, peer: UnknownPeer) {
        if self.reported_peers.fetch_add(1, Ordering::Relaxed) >= UNKNOWN_PEERS_MAX {
            return;
        }

        tracing::warn!(
            link = peer.link,
            caller = peer.caller,
            "closed a connection that does not belong to the run"
        );
        // The queue may have no receiver.
        let _ = self.unknown_peers.try_send(peer);
    }

    /// Records a failed connection if we ran out of file descriptors, memory or ports. Any other
    /// failure is down to the client or node at either end.
    pub(crate) fn note_failure(&self, what: &str, error: &io::Error) {
        let errno = error.raw_os_error().map(Errno::from_raw);
        if !errno.is_some_and(|errno| OUT_OF_RESOURCES.contains(&errno)) {
            return;
        }

        let is_first = self.exhausted.set(format!("{what}: {error}")).is_ok();
        if is_first {
            tracing::warn!("the machine is out of resources for connections: {what}: {error}");
        }
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock()
    }
}

impl Proxies {
    /// Creates an empty network on the run's address. Also returns a receiver for reports about
    /// unknown peers.
    pub fn new(address: Arc<RunAddress>) -> (Proxies, mpsc::Receiver<UnknownPeer>) {
        let (unknown_peers, reports) = mpsc::channel(UNKNOWN_PEERS_MAX);
        let shared = SharedState {
            address,
            peers: PeerIdentifier::default(),
            unknown_peers,
            reported_peers: AtomicUsize::new(0),
            unknown_callers: Mutex::default(),
            exhausted: OnceLock::new(),
            dialled: Mutex::default(),
            routes: Mutex::new(Routes::default()),
            upstreams: Upstreams::default(),
            findings: Mutex::default(),
            breakpoints: OnceLock::new(),
        };
        (Proxies { shared: Arc::new(shared) }, reports)
    }

    /// Returns the run's loopback address.
    pub fn address(&self) -> &RunAddress {
        &self.shared.address
    }

    /// Adds a node with its real addresses, and its links to and from the clients and all nodes
    /// added so far. Adding a node again keeps its links.
    pub fn add_node(&self, node: NodeId, peer: SocketAddr, client: SocketAddr) {
        let mut routes = self.shared.routes();
        let others: Vec<NodeId> =
            routes.nodes.keys().copied().filter(|other| *other != node).collect();

        // Some stores connect to themselves at their advertised address.
        let mut links = vec![Link::to_node(node), Link::to_clients(node), Link::peers(node, node)];
        for other in others {
            links.extend([Link::peers(node, other), Link::peers(other, node)]);
        }

        for link in links {
            routes.states.entry(link).or_insert_with(|| Arc::new(LinkState::new(link)));
        }
        routes.nodes.insert(node, Ports { peer, client });
    }

    /// Records that a node runs in its own network namespace.
    pub fn set_namespace(&self, node: NodeId, namespace: Namespace) {
        self.shared.routes().namespaces.insert(node, namespace);
    }

    /// Returns a node's namespace, if it has one.
    pub(crate) fn namespace(&self, node: NodeId) -> Option<Namespace> {
        self.shared.namespace(node)
    }

    /// Returns the nodes' network namespaces, if they have any.
    pub fn namespaces(&self) -> BTreeMap<NodeId, Namespace> {
        self.shared.routes().namespaces.clone()
    }

    /// Makes a node with its own namespace reachable from the host at its real `address`. Faults do
    /// not affect this listener, which serves status requests and commands.
    pub fn open_admin_port(
        &self,
        acceptor: NodeId,
        address: SocketAddr,
    ) -> Result<(), NetworkError> {
        self.open_listener(None, acceptor, address, ListenerKind::Admin).map(|_| ())
    }

    /// Makes the proxies for these ports listen only while their node does. The nodes must be
    /// processes on this machine.
    pub fn follow_ports(&self, ports: &[(NodeId, SocketAddr)]) -> io::Result<()> {
        for &(node, address) in ports {
            let table = match self.shared.namespace(node) {
                Some(namespace) => SockDiag::inside(&namespace)?,
                None => SockDiag::open()?,
            };
            self.shared.upstreams.follow(address, table, self.shared.namespace(node));
        }

        self.shared.routes().followers.spawn(upstreams::poll(Arc::downgrade(&self.shared)));
        self.shared.upstreams.refresh()
    }

    /// Updates a node's proxies right away, after it has started or exited.
    pub async fn refresh(&self, node: NodeId) -> io::Result<()> {
        self.shared.upstreams.refresh()?;
        self.update_listeners(&[Party::Node(node)]).await
    }

    async fn update_listeners(&self, acceptors: &[Party]) -> io::Result<()> {
        let mut proxies: Vec<Proxy> = self.shared.routes().proxies().cloned().collect();
        proxies.retain(|proxy| acceptors.contains(&Party::Node(proxy.acceptor)));
        try_join_all(proxies.iter().map(Proxy::update)).await.map(drop)
    }

    /// Registers a node's root processes. Call this before each start, because we drop connections
    /// from unknown processes.
    pub fn set_processes(&self, node: NodeId, roots: &[Root]) {
        self.shared.peers.set(Party::Node(node), roots);
    }

    /// Registers a process whose connections count as client connections, like the harness's own.
    pub fn set_client(&self, pid: u32) {
        self.shared.peers.set(Party::Clients, &[Root::alone(pid)]);
    }

    /// Registers the run's commands. While they are running, they can reach the nodes regardless of
    /// faults.
    pub fn set_commands(&self, commands: Commands) {
        self.shared.peers.commands.get_or_init(|| commands);
    }

    /// Returns the address at which only `dialler` may connect to `acceptor`. The first call starts
    /// the listener.
    pub fn peer_port(&self, dialler: NodeId, acceptor: NodeId) -> Result<SocketAddr, NetworkError> {
        self.port_to(dialler, acceptor, self.ports(acceptor)?.peer)
    }

    /// Like [`peer_port`](Proxies::peer_port), but for one of the acceptor's other addresses, such
    /// as a sidecar's.
    pub fn port_to(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        let link = Link::peers(dialler, acceptor);
        self.shared.link_state(link).ok_or(NetworkError::NoLink(link))?;
        self.open_listener(Some(dialler), acceptor, upstream, ListenerKind::Host)
    }

    /// Returns the address at which any node may connect to `node`, for targets whose nodes
    /// advertise one address to all. The first call starts the listener.
    pub fn advertised_port(&self, node: NodeId) -> Result<SocketAddr, NetworkError> {
        self.advertised_port_to(node, self.ports(node)?.peer)
    }

    /// Like [`advertised_port`](Proxies::advertised_port), but for one of the node's other
    /// addresses, such as a sidecar's.
    pub fn advertised_port_to(
        &self,
        node: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        self.open_listener(None, node, upstream, ListenerKind::Host)
    }

    /// Opens a proxy for one client of `node`. It uses the links `client->node` and `node->client`.
    pub fn client_proxy(&self, node: NodeId) -> Result<ClientProxy, NetworkError> {
        // The node may have become ready a moment ago. We can ignore errors, since the next poll
        // reports any that persist.
        self.shared.upstreams.refresh().ok();

        let dialler = Some(Party::Clients);
        let upstream = self.ports(node)?.client;
        let config = ListenerConfig { dialler, acceptor: node, upstream, kind: ListenerKind::Host };
        let forwarded = Arc::new(AtomicU64::new(0));
        let proxy = self.listen(config, forwarded.clone())?;
        self.shared.routes().client_proxies.push(proxy.clone());
        Ok(ClientProxy { node, proxy, forwarded })
    }

    /// Lets a client's proxy close, along with its connections, once its last handle is dropped.
    pub(crate) fn release(&self, proxy: &ClientProxy) {
        self.shared.routes().client_proxies.retain(|open| open.address != proxy.addr());
    }

    /// Like [`Proxies::port_to`], for the process `commands` and its children.
    pub(crate) fn port_for_commands(
        &self,
        commands: NodeId,
        acceptor: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        self.open_listener(Some(commands), acceptor, upstream, ListenerKind::Commands)
    }

    /// Lets any process on this host use the client proxies. The ports between nodes stay closed to
    /// unknown processes.
    pub fn allow_unknown_clients(&self) {
        self.shared.peers.open();
    }

    /// Returns the first connection that failed for lack of file descriptors, memory or ports. From
    /// then on, what the clients observe tells us nothing about the nodes.
    pub fn exhausted(&self) -> Option<&str> {
        self.shared.exhausted.get().map(String::as_str)
    }

    /// Closes all connections and listeners. If the network is merely dropped, it keeps running
    /// until its runtime shuts down.
    pub async fn shutdown(&self) {
        let proxies: Vec<Proxy> = {
            let mut routes = self.shared.routes();
            routes.followers.abort_all();
            routes.monitor = None;
            let listeners = std::mem::take(&mut routes.listeners);
            let client_proxies = std::mem::take(&mut routes.client_proxies);
            listeners.into_values().chain(client_proxies).collect()
        };
        for proxy in proxies {
            proxy.close().await;
        }
    }

    /// Returns the address for the listener from `dialler` to `upstream`. The first call starts the
    /// listener.
    fn open_listener(
        &self,
        dialler: Option<NodeId>,
        acceptor: NodeId,
        upstream: SocketAddr,
        kind: ListenerKind,
    ) -> Result<SocketAddr, NetworkError> {
        let key = (dialler, upstream);
        if let Some(proxy) = self.shared.routes().listeners.get(&key) {
            return Ok(proxy.address);
        }

        let config = ListenerConfig { dialler: dialler.map(Party::Node), acceptor, upstream, kind };
        let proxy = self.listen(config, Arc::default())?;

        // The sink is optional. Without it, datagrams are still dropped, but we can't tell the user
        // about it.
        if let Some(sink) = kind.udp_sink(proxy.address) {
            let finding = NetworkFinding::DroppedUdp { from: dialler, to: acceptor };
            self.shared.routes().sinks.push((finding, sink));
        }

        // If two listeners were opened concurrently, keep the first and drop the second.
        Ok(self.shared.routes().listeners.entry(key).or_insert(proxy).address)
    }

    fn listen(
        &self,
        config: ListenerConfig,
        forwarded: Arc<AtomicU64>,
    ) -> Result<Proxy, NetworkError> {
        let what = config.name();
        let address = match config.kind {
            ListenerKind::Host | ListenerKind::Commands => {
                self.shared.address.port(what.clone())?
            }
            // This proxy impersonates the node.
            ListenerKind::Admin => config.upstream,
        };
        Proxy::open(Arc::clone(&self.shared), config, forwarded, address)
            .map_err(|source| NetworkError::Listen { address, what, source })
    }

    fn ports(&self, node: NodeId) -> Result<Ports, NetworkError> {
        self.shared.routes().nodes.get(&node).copied().ok_or(NetworkError::NoNode(node))
    }

    fn link_states(&self, links: &[Link]) -> Result<Vec<Arc<LinkState>>, NetworkError> {
        links
            .iter()
            .map(|link| self.shared.link_state(*link).ok_or(NetworkError::NoLink(*link)))
            .collect()
    }
}
