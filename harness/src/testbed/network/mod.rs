//! The proxied network between the nodes and the clients of a run.
//!
//! Every connection passes through a listener (`proxy`), and each of its two directions obeys the
//! state of its own link (`link_state`, `pump`). The source of a connection is known in one of
//! three ways:
//!
//! - Each ordered pair of nodes has its own port, if the target takes a list of peers per node.
//! - The kernel is asked (`peer_identity`), if nodes advertise one address to all.
//! - The listener is inside the source's network namespace, if each node has its own.
//!
//! Each client has a [`ClientProxy`]. Between namespaces, `udp` relays datagrams, `packets` disturbs
//! single packets, and `discovery` finds undeclared ports. `monitor` detects traffic that bypasses
//! the proxies. This module knows nothing about faults, plans or targets.

mod client_proxy;
mod diag;
mod discovery;
mod link_profile;
mod link_state;
mod monitor;
mod packets;
mod peer_identity;
mod proxy;
mod pump;
mod splice;
mod timer;
mod tunnel;
mod udp;

use std::any::Any;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use nix::errno::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with};
use splitbrain_reports::record::{DroppedUdp, Link, Party};
use splitbrain_workloads::operation::NodeId;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

pub use client_proxy::ClientProxy;
pub use link_profile::LinkProfile;
pub(crate) use link_profile::{DueTime, Shaper};
pub use link_state::{DelayStats, DialPolicy, LinkEvidence};
pub use monitor::Monitor;
pub use packets::{PacketProfile, PacketStats};
pub(crate) use peer_identity::check as check_peer_identification;
pub(crate) use tunnel::own_addresses;
pub use tunnel::{OtherHost, ProxyRoute};

use crate::testbed::host::local::RunAddress;
use crate::testbed::host::local::address::AddressError;
use crate::testbed::host::local::command::Commands;
use crate::testbed::host::local::namespace::Namespace;
use crate::testbed::host::local::process_table::Root;
use link_state::{Disconnect, LinkState};
use peer_identity::PeerIdentifier;
use proxy::{ListenerConfig, ListenerKind, Proxy};

/// How long a cut or a reset may take. It takes microseconds unless all processors are busy.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The limit on [`UnknownPeer`] reports in a run, so that a flood of connections cannot fill the disk.
const UNKNOWN_PEERS_MAX: usize = 256;

/// An error of the proxied network.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// One end of the link does not exist.
    #[error("{0}: no such link between known nodes")]
    NoLink(Link),
    /// The node was never added.
    #[error("{0}: unknown node")]
    NoNode(NodeId),
    /// Writes on the link did not finish in time after it was cut.
    #[error("cut {link}: not active within {} s; the cut was undone", CHANGE_TIMEOUT.as_secs())]
    CutTimeout {
        /// The link.
        link: Link,
    },
    /// The connections of the link did not end in time.
    #[error("reset {link}: its connections did not end within {} s", CHANGE_TIMEOUT.as_secs())]
    ResetTimeout {
        /// The link.
        link: Link,
    },
    /// The packets of the link could not be diverted.
    #[error("{link}: cannot disturb its packets")]
    Packets {
        /// The link.
        link: Link,
        /// The cause.
        source: io::Error,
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
        /// The error of the system call.
        source: io::Error,
    },
}

/// A connection that was dropped because its source may not use that listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownPeer {
    /// The link whose listener it reached, such as `n1->n2`, or `*->n2` where any node may dial.
    pub link: String,
    /// A description of the source process.
    pub caller: String,
}

/// A guard that keeps connections half open until it is dropped.
#[derive(Debug, Default)]
#[must_use = "dropping it resets the ends that hear nothing"]
pub struct HalfOpen {
    /// `None` in the default value, which keeps nothing open.
    _heal: Option<Box<dyn Any + Send + Sync>>,
}

impl HalfOpen {
    /// Creates a guard that drops `guards`.
    pub(crate) fn holding(guards: impl Any + Send + Sync) -> HalfOpen {
        HalfOpen { _heal: Some(Box::new(guards)) }
    }
}

/// All links of a run. Cheap to clone.
#[derive(Clone)]
pub struct Network {
    shared: Arc<SharedState>,
}

/// State shared by all listeners and connections.
pub(crate) struct SharedState {
    address: Arc<RunAddress>,
    pub(crate) peers: PeerIdentifier,
    unknown_peers: mpsc::Sender<UnknownPeer>,
    reported_peers: AtomicUsize,
    /// For each node, a process outside the run that has reached it past the faults.
    unknown_callers: Mutex<BTreeMap<NodeId, String>>,
    /// The first connection that failed for lack of file descriptors, memory or ports.
    exhausted: OnceLock<String>,
    /// The connections that the proxies have opened to nodes. Port reuse bounds its size.
    dialled: Mutex<HashSet<monitor::Endpoints>>,
    routes: Mutex<Routes>,
    relays: udp::Relays,
    /// Set if some nodes are on other machines.
    tunnels: OnceLock<tunnel::Tunnels>,
}

#[derive(Default)]
struct Routes {
    nodes: BTreeMap<NodeId, Ports>,
    /// The network namespaces of the nodes that have their own.
    namespaces: BTreeMap<NodeId, Namespace>,
    states: BTreeMap<Link, Arc<LinkState>>,
    /// The listeners between nodes, by source (`None` for any node) and upstream address.
    listeners: BTreeMap<(Option<NodeId>, SocketAddr), Proxy>,
    client_proxies: Vec<Proxy>,
    /// The listeners whose addresses another machine has chosen, or that stand for its nodes.
    for_hosts: Vec<Proxy>,
    /// A UDP socket at the address of each of those listeners on the host, to detect datagrams.
    sinks: Vec<(DroppedUdp, UdpSocket)>,
    /// Whether connections between namespaces come from 127.0.0.1 instead of their node's address.
    hides_callers: bool,
    /// The task that opens listeners for undeclared ports.
    discovery: Option<JoinHandle<()>>,
}

/// The real addresses of a node.
#[derive(Clone, Copy, Debug)]
struct Ports {
    peer: SocketAddr,
    client: SocketAddr,
}

impl SharedState {
    pub(crate) fn link_state(&self, link: Link) -> Option<Arc<LinkState>> {
        self.routes().states.get(&link).cloned()
    }

    pub(crate) fn namespace(&self, node: NodeId) -> Option<Namespace> {
        self.routes().namespaces.get(&node).cloned()
    }

    /// Connects a proxy to a node, through a tunnel if it is on another machine.
    async fn dial(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let Some((tunnels, host)) = self.tunnels.get().zip(self.host_of(address)) else {
            return self.dial_here(address).await;
        };
        match tunnels.dial(host, address).await {
            Ok(stream) => stream.ok_or_else(|| io::ErrorKind::ConnectionRefused.into()),
            Err(error) => {
                let why = format!("the tunnel to host {}: {error}", host.name);
                Err(io::Error::other(self.exhausted.get_or_init(|| why).clone()))
            }
        }
    }

    /// Returns the host of the node that listens at an address, unless it is this machine.
    fn host_of(&self, address: SocketAddr) -> Option<&OtherHost> {
        let mut hosts = self.tunnels.get()?.hosts.iter();
        hosts.find(|host| host.ports.iter().any(|(_, port)| *port == address))
    }

    /// Connects to a node on this machine. The connection is recorded before the first `await`, so that
    /// the monitor recognizes it as ours even if the task is canceled.
    async fn dial_here(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(family, SocketType::STREAM, flags, None)?;
        match connect(&socket, &address) {
            Ok(()) | Err(rustix::io::Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }
        let stream = TcpStream::from_std(socket.into())?;
        let ends = (stream.local_addr()?, address);
        self.dialled.lock().unwrap_or_else(PoisonError::into_inner).insert(ends);
        stream.writable().await?;
        stream.take_error()?.map_or(Ok(stream), Err)
    }

    /// Returns the nodes on this machine whose peer address differs from their client address, by peer
    /// address.
    fn peer_addresses(&self) -> BTreeMap<SocketAddr, NodeId> {
        let routes = self.routes();
        let separate = routes.nodes.iter().filter(|(_, ports)| ports.peer != ports.client);
        let here = separate.filter(|(_, ports)| self.host_of(ports.peer).is_none());
        here.map(|(node, ports)| (ports.peer, *node)).collect()
    }

    /// Returns the proxies that listen at the address of a node, and exempt some callers from faults.
    fn exempting_listeners(&self) -> Vec<(SocketAddr, NodeId)> {
        let hosts = self.tunnels.get().into_iter().flat_map(|tunnels| &tunnels.hosts);
        let remote = hosts.flat_map(|host| &host.ports).map(|(node, port)| (*port, *node));
        let routes = self.routes();
        let local = routes.listeners.iter().filter(|(key, proxy)| **key == (None, proxy.address));
        local.map(|(_, proxy)| (proxy.address, proxy.acceptor)).chain(remote).collect()
    }

    fn unknown_callers(&self) -> MutexGuard<'_, BTreeMap<NodeId, String>> {
        self.unknown_callers.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Records a failed connection if the cause was a lack of file descriptors, memory or ports.
    /// Any other cause lies with one of its two ends.
    pub(crate) fn note_failure(&self, what: &str, error: &io::Error) {
        let errno = error.raw_os_error().map(Errno::from_raw);
        let ours =
            [Errno::EMFILE, Errno::ENFILE, Errno::ENOBUFS, Errno::ENOMEM, Errno::EADDRNOTAVAIL];
        if errno.is_some_and(|errno| ours.contains(&errno)) {
            let is_first = self.exhausted.set(format!("{what}: {error}")).is_ok();
            if is_first {
                tracing::warn!("the machine is out of resources for connections: {what}: {error}");
            }
        }
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Network {
    /// Creates an empty network on the run's address, and the receiver of reports of unknown peers.
    pub fn new(address: Arc<RunAddress>) -> (Network, mpsc::Receiver<UnknownPeer>) {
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
            relays: udp::Relays::default(),
            tunnels: OnceLock::new(),
        };
        (Network { shared: Arc::new(shared) }, reports)
    }

    /// Returns the loopback address of the run.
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

    /// Returns the network namespace of a node, if it has its own.
    pub fn namespace(&self, node: NodeId) -> Option<Namespace> {
        self.shared.namespace(node)
    }

    /// Listens inside the namespace of `dialler` at `address`, the real address of `acceptor`, for
    /// TCP and UDP.
    pub async fn open_inside(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
        address: SocketAddr,
    ) -> Result<(), NetworkError> {
        let namespace = self.namespace(dialler).ok_or(NetworkError::NoNode(dialler))?;
        let route = udp::Route { from: dialler, to: acceptor, address };
        udp::open(&self.shared, route, udp::Lifetime::Run).map_err(|source| {
            NetworkError::Listen { address, what: format!("UDP on {dialler}->{acceptor}"), source }
        })?;
        self.open_listener(Some(dialler), acceptor, address, ListenerKind::Inside(namespace))
            .await
            .map(|_| ())
    }

    /// Makes a node with its own namespace reachable from the host at its real `address`. Faults do
    /// not affect this listener, which serves status requests and commands.
    pub async fn open_bypass(
        &self,
        acceptor: NodeId,
        address: SocketAddr,
    ) -> Result<(), NetworkError> {
        self.open_listener(None, acceptor, address, ListenerKind::Bypass).await.map(|_| ())
    }

    /// Makes connections between namespaces come from 127.0.0.1. Packet faults then miss the answers.
    pub fn hide_callers(&self) {
        self.shared.routes().hides_callers = true;
    }

    /// Opens proxies, from now on, for every port on which a node listens in its namespace.
    pub fn discover_ports(&self) {
        let network = self.clone();
        self.shared.routes().discovery = Some(tokio::spawn(async move {
            if let Err(error) = discovery::run(network.clone()).await {
                let what = "the ports that the description does not declare";
                let help = "add `links: proxies` to the description";
                network
                    .shared
                    .exhausted
                    .get_or_init(|| format!("{what}: {error}\n  = help: {help}"));
            }
        }));
    }

    /// Registers the root processes of a node. Call it before each start of the node, because
    /// connections from unknown processes are dropped.
    pub fn set_processes(&self, node: NodeId, roots: &[Root]) {
        self.shared.peers.set(Party::Node(node), roots);
    }

    /// Registers a process, besides this one, whose connections count as those of clients.
    pub fn set_client(&self, pid: u32) {
        self.shared.peers.set(Party::Clients, &[Root::alone(pid)]);
    }

    /// Registers the commands of the run. They may reach the nodes past all faults until they exit.
    pub fn set_commands(&self, commands: Commands) {
        self.shared.peers.commands.get_or_init(|| commands);
    }

    /// Returns the address at which only `dialler` may connect to `acceptor`. The first call starts
    /// the listener.
    pub async fn peer_port(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
    ) -> Result<SocketAddr, NetworkError> {
        self.port_to(dialler, acceptor, self.ports(acceptor)?.peer).await
    }

    /// Like [`peer_port`](Network::peer_port), for another address of the acceptor, such as that of
    /// a sidecar.
    pub async fn port_to(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        let link = Link::peers(dialler, acceptor);
        self.shared.link_state(link).ok_or(NetworkError::NoLink(link))?;
        self.open_listener(Some(dialler), acceptor, upstream, ListenerKind::Host).await
    }

    /// Returns the address at which any node may connect to `node`, for targets whose nodes
    /// advertise one address to all. The first call starts the listener.
    pub async fn advertised_port(&self, node: NodeId) -> Result<SocketAddr, NetworkError> {
        self.advertised_port_to(node, self.ports(node)?.peer).await
    }

    /// Like [`advertised_port`](Network::advertised_port), for another address of the node, such as
    /// that of a sidecar.
    pub async fn advertised_port_to(
        &self,
        node: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        self.open_listener(None, node, upstream, ListenerKind::Host).await
    }

    /// Opens a proxy for one client of `node`. It uses the links `client->node` and `node->client`.
    pub async fn client_proxy(&self, node: NodeId) -> Result<ClientProxy, NetworkError> {
        let upstream = self.ports(node)?.client;
        let (dialler, kind) = (Some(Party::Clients), ListenerKind::Host);
        let config = ListenerConfig { dialler, acceptor: node, upstream, kind };
        let forwarded = Arc::new(AtomicU64::new(0));
        let proxy = self.listen(config, forwarded.clone()).await?;
        self.shared.routes().client_proxies.push(proxy.clone());
        Ok(ClientProxy { node, proxy, forwarded })
    }

    /// Lets any process on this host use the client proxies. The ports between nodes stay closed to
    /// unknown processes.
    pub fn allow_unknown_clients(&self) {
        self.shared.peers.open();
    }

    /// Returns the first connection that failed for lack of file descriptors, memory or ports.
    /// After that, the clients' observations say nothing about the nodes.
    pub fn exhausted(&self) -> Option<&str> {
        self.shared.exhausted.get().map(String::as_str)
    }

    /// Starts a thread that detects traffic between nodes that bypasses the proxies.
    pub fn monitor(&self) -> io::Result<Monitor> {
        Monitor::start(self.shared.clone())
    }

    /// Returns the proxy addresses that have received datagrams so far.
    pub fn dropped_udp(&self) -> Vec<DroppedUdp> {
        let routes = self.shared.routes();
        let hit = routes.sinks.iter().filter(|(_, sink)| sink.peek(&mut [0]).is_ok());
        hit.map(|(dropped, _)| *dropped).collect()
    }

    /// Cuts links, and returns once no more bytes can pass on any of them. A link that several
    /// faults cut stays cut until all are healed. After an error, nothing is cut.
    pub async fn cut(&self, links: &[Link], dials: DialPolicy) -> Result<(), NetworkError> {
        let states = self.link_states(links)?;
        for state in &states {
            state.cut(dials);
        }
        for state in &states {
            if !state.await_cut(CHANGE_TIMEOUT).await {
                states.iter().for_each(|state| state.heal(dials));
                return Err(NetworkError::CutTimeout { link: state.link() });
            }
        }
        Ok(())
    }

    /// Undoes one [`cut`](Network::cut) with the same `dials`. Links that are no longer cut deliver
    /// their held bytes in order.
    pub fn heal(&self, links: &[Link], dials: DialPolicy) -> Result<(), NetworkError> {
        self.link_states(links)?.iter().for_each(|state| state.heal(dials));
        Ok(())
    }

    /// Sets the permanent latency and bandwidth of a link, such as one between regions.
    pub fn set_distance(&self, link: Link, distance: LinkProfile) -> Result<(), NetworkError> {
        self.shared.link_state(link).ok_or(NetworkError::NoLink(link))?.set_distance(distance);
        Ok(())
    }

    /// Applies a profile to links, for all bytes read from now on. The profiles of several faults
    /// add up.
    pub fn shape(&self, links: &[Link], profile: LinkProfile) -> Result<(), NetworkError> {
        self.link_states(links)?.iter().for_each(|state| state.shape(profile));
        Ok(())
    }

    /// Removes a profile from links. Bytes that are already queued keep their due time.
    pub fn unshape(&self, links: &[Link], profile: LinkProfile) -> Result<(), NetworkError> {
        self.link_states(links)?.iter().for_each(|state| state.unshape(profile));
        Ok(())
    }

    /// Applies a profile to the packets of links between nodes that have namespaces.
    pub fn disturb(&self, links: &[Link], profile: PacketProfile) -> Result<(), NetworkError> {
        self.between_namespaces(links, |state, from, to| packets::add(state, from, to, profile))
    }

    /// Undoes one [`disturb`](Network::disturb).
    pub fn undisturb(&self, links: &[Link], profile: PacketProfile) -> Result<(), NetworkError> {
        self.between_namespaces(links, |state, from, to| packets::remove(state, from, to, profile))
    }

    /// Calls `change` for each link, with the namespace of its sender and the address of its receiver.
    fn between_namespaces(
        &self,
        links: &[Link],
        change: impl Fn(&Arc<LinkState>, &Namespace, Ipv4Addr) -> io::Result<()>,
    ) -> Result<(), NetworkError> {
        let namespace = |party: Party| match party {
            Party::Node(node) => self.namespace(node),
            Party::Clients => None,
        };
        for state in self.link_states(links)? {
            let link = state.link();
            let changed = match namespace(link.from).zip(namespace(link.to)) {
                Some((from, to)) => change(&state, &from, to.address().ip()),
                None => Err(io::Error::other("its ends have no network namespaces")),
            };
            changed.map_err(|source| NetworkError::Packets { link, source })?;
        }
        Ok(())
    }

    /// Resets every connection that uses one of `links`, including those that wait for a heal, and
    /// returns once all have ended. New connections are not affected.
    pub async fn reset(&self, links: &[Link]) -> Result<(), NetworkError> {
        self.end(links, |_| Disconnect::Reset).await
    }

    /// Leaves every connection that uses one of `links` half open. The end at one of `victims` is
    /// reset. The other end receives nothing until the returned guard is dropped, and is then reset
    /// too. If both ends are victims, one of them survives. New connections are not affected.
    pub async fn half_open(
        &self,
        links: &[Link],
        victims: &[NodeId],
    ) -> Result<HalfOpen, NetworkError> {
        let (heal, healed) = watch::channel(());
        let is_victim = |party: &Party| match party {
            Party::Node(node) => victims.contains(node),
            Party::Clients => false,
        };
        let disconnect = |link: Link| {
            // Both links of a connection must choose the same end, because either may be notified
            // first.
            let by = [link.from.min(link.to), link.from.max(link.to)].into_iter().find(is_victim);
            match by {
                Some(by) => Disconnect::HalfOpen { by, healed: healed.clone() },
                None => Disconnect::Reset,
            }
        };
        self.end(links, disconnect).await?;
        Ok(HalfOpen::holding(heal))
    }

    async fn end(
        &self,
        links: &[Link],
        how: impl Fn(Link) -> Disconnect,
    ) -> Result<(), NetworkError> {
        let disconnects: Vec<_> = self
            .link_states(links)?
            .iter()
            .map(|state| (state.link(), state.end(how(state.link()))))
            .collect();
        for (link, ended) in disconnects {
            if tokio::time::timeout(CHANGE_TIMEOUT, ended.closed()).await.is_err() {
                return Err(NetworkError::ResetTimeout { link });
            }
        }
        Ok(())
    }

    /// Returns the counters of a link. Compare two snapshots with [`LinkEvidence::since`].
    pub fn evidence(&self, link: Link) -> Result<LinkEvidence, NetworkError> {
        let state = self.shared.link_state(link).ok_or(NetworkError::NoLink(link))?;
        Ok(state.evidence())
    }

    /// Resets the connections of all client proxies, so that no held request can arrive later. The
    /// proxies stay usable.
    pub async fn close_clients(&self) -> io::Result<()> {
        let client_proxies = self.shared.routes().client_proxies.clone();
        for proxy in client_proxies {
            proxy.abandon().await?;
        }
        Ok(())
    }

    /// Closes all connections and listeners. A network that is merely dropped runs until its
    /// runtime ends.
    pub async fn shutdown(&self) {
        let discovery = self.shared.routes().discovery.take();
        if let Some(task) = discovery {
            task.abort();
            // Wait for the task, so that it cannot open a listener after the others are closed.
            let _ = task.await;
        }
        self.shared.relays.close();
        let proxies: Vec<Proxy> = {
            let mut routes = self.shared.routes();
            let listeners = std::mem::take(&mut routes.listeners);
            let client_proxies = std::mem::take(&mut routes.client_proxies);
            let for_hosts = std::mem::take(&mut routes.for_hosts);
            listeners.into_values().chain(client_proxies).chain(for_hosts).collect()
        };
        for proxy in proxies {
            proxy.close().await;
        }
    }

    async fn open_listener(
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
        let config = ListenerConfig {
            dialler: dialler.map(Party::Node),
            acceptor,
            upstream,
            kind: kind.clone(),
        };
        let proxy = self.listen(config, Arc::default()).await?;
        // Without the sink, datagrams are dropped all the same; only the explanation is missing.
        if let Some(sink) = kind.udp_sink(proxy.address) {
            self.shared.routes().sinks.push((DroppedUdp { from: dialler, to: acceptor }, sink));
        }
        // If two were opened concurrently, the first is kept and the other is dropped.
        Ok(self.shared.routes().listeners.entry(key).or_insert(proxy).address)
    }

    async fn listen(
        &self,
        config: ListenerConfig,
        forwarded: Arc<AtomicU64>,
    ) -> Result<Proxy, NetworkError> {
        let what = config.name();
        let address = match config.kind {
            ListenerKind::Host => self.shared.address.port(what.clone())?,
            // In these cases the proxy impersonates the node.
            ListenerKind::Inside(_) | ListenerKind::Bypass | ListenerKind::Remote => {
                config.upstream
            }
        };
        Proxy::open(Arc::clone(&self.shared), config, forwarded, address)
            .await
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
