//! The network of links between the parties of a run.
//!
//! Every connection between two parties passes a proxy here (`proxy`), each of its two directions
//! obeys the gate of its own link (`gate`, `pump`), and faults name links. Where a target takes a
//! list of peers per node, each directed pair has a port of its own; where nodes advertise one
//! address to all, the kernel is asked who dialled (`dialler`); where each node has a network of its
//! own, the listener stands in that; each client has a
//! [`ClientProxy`]. `monitor` looks for traffic that goes past the proxies. Nothing here knows faults, plans or
//! targets: it is told to cut, to slow, to reset and to heal, and tells what it saw.

mod client_proxy;
mod diag;
mod link_profile;
mod link_state;
mod monitor;
mod peer_identity;
mod proxy;
mod pump;
mod splice;
mod timer;

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use nix::errno::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with};
use splitbrain_reports::record::{DroppedUdp, Link, Party};
use splitbrain_workloads::operation::NodeId;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};

pub use client_proxy::ClientProxy;
pub use link_profile::LinkProfile;
pub use link_state::{DelayStats, DialPolicy, LinkEvidence};
pub use monitor::Monitor;
pub(crate) use peer_identity::check as check_peer_identification;

use crate::testbed::host::local::RunAddress;
use crate::testbed::host::local::address::AddressError;
use crate::testbed::host::local::namespace::Namespace;
use crate::testbed::host::local::process_table::Root;
use link_state::{Ending, LinkState};
use peer_identity::PeerIdentifier;
use proxy::{ListenerConfig, ListenerKind, Proxy};

/// How long a cut may take to be in force. It takes microseconds unless no processor is free.
const IN_FORCE: Duration = Duration::from_secs(5);

/// How many strangers may wait to be heard of. More than that say nothing more.
const STRANGERS: usize = 256;

/// What can go wrong with the network.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// A link between parties of which one is not there.
    #[error("{0}: no such link between known nodes")]
    NoLink(Link),
    /// A node that was not added.
    #[error("{0}: unknown node")]
    NoNode(NodeId),
    /// A link on which bytes were still passing.
    #[error("cut {link}: not active within {} s; the cut was undone", IN_FORCE.as_secs())]
    NotInForce {
        /// Which one.
        link: Link,
    },
    /// A link whose connections did not end.
    #[error("reset {link}: its connections did not end within {} s", IN_FORCE.as_secs())]
    NotReset {
        /// Which one.
        link: Link,
    },
    /// No port was left.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A proxy could not listen.
    #[error("listen at {address} for {what}")]
    Listen {
        /// Where.
        address: SocketAddr,
        /// For which link or lane.
        what: String,
        /// What the kernel said.
        source: io::Error,
    },
}

/// A connection that was dropped because its caller is none of the parties that may use it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownPeer {
    /// The link whose listener it reached, such as `n1->n2`, or `*->n2` where any node may dial.
    pub link: String,
    /// What is known of the caller.
    pub caller: String,
}

/// Connections that are half open until this is dropped.
#[derive(Debug, Default)]
#[must_use = "dropping it resets the ends that hear nothing"]
pub struct HalfOpen {
    /// None where nothing was done.
    _heal: Option<watch::Sender<()>>,
}

/// All links of a run. Cheap to clone.
#[derive(Clone)]
pub struct Network {
    shared: Arc<Shared>,
}

/// What listeners and connections share.
pub(crate) struct Shared {
    address: Arc<RunAddress>,
    pub(crate) diallers: PeerIdentifier,
    strangers: mpsc::Sender<UnknownPeer>,
    /// The first connection that the machine had no means for.
    exhausted: OnceLock<String>,
    /// The connections that proxies have made to nodes. Ports are reused, which bounds it.
    dialled: Mutex<HashSet<monitor::Ends>>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    nodes: BTreeMap<NodeId, Ports>,
    /// The networks of the nodes that have one of their own.
    namespaces: BTreeMap<NodeId, Namespace>,
    gates: BTreeMap<Link, Arc<LinkState>>,
    /// Listeners between nodes, by dialler (`None` for any) and acceptor.
    entrances: BTreeMap<(Option<NodeId>, SocketAddr), Proxy>,
    lanes: Vec<Proxy>,
    /// A UDP socket at the address of each of these listeners, only to notice datagrams.
    sinks: Vec<(DroppedUdp, UdpSocket)>,
}

/// Where a node really listens.
#[derive(Clone, Copy, Debug)]
struct Ports {
    peer: SocketAddr,
    client: SocketAddr,
}

impl Shared {
    pub(crate) fn gate(&self, link: Link) -> Option<Arc<LinkState>> {
        self.table().gates.get(&link).cloned()
    }

    pub(crate) fn namespace(&self, node: NodeId) -> Option<Namespace> {
        self.table().namespaces.get(&node).cloned()
    }

    /// Connects a proxy to a node. The connection is noted before the first `await`, so that the
    /// monitor knows it as ours even if the task is canceled.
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
        self.dialled.lock().unwrap_or_else(PoisonError::into_inner).insert(ends);
        stream.writable().await?;
        stream.take_error()?.map_or(Ok(stream), Err)
    }

    /// The nodes that have an address for their peers alone, by that address.
    fn peer_addresses(&self) -> BTreeMap<SocketAddr, NodeId> {
        let table = self.table();
        let apart = table.nodes.iter().filter(|(_, ports)| ports.peer != ports.client);
        apart.map(|(node, ports)| (ports.peer, *node)).collect()
    }

    pub(crate) fn report(&self, stranger: UnknownPeer) {
        tracing::warn!(
            link = stranger.link,
            caller = stranger.caller,
            "closed a connection that does not belong to the run"
        );
        // Full: enough were heard of. Closed: nobody listens.
        let _ = self.strangers.try_send(stranger);
    }

    /// Takes note of a connection that could not be carried, if that was for want of descriptors,
    /// memory or ports. Every other reason is one of its two ends.
    pub(crate) fn note_failure(&self, what: &str, error: &io::Error) {
        let errno = error.raw_os_error().map(Errno::from_raw);
        let ours =
            [Errno::EMFILE, Errno::ENFILE, Errno::ENOBUFS, Errno::ENOMEM, Errno::EADDRNOTAVAIL];
        if errno.is_some_and(|errno| ours.contains(&errno)) {
            let is_first = self.exhausted.set(format!("{what}: {error}")).is_ok();
            if is_first {
                tracing::warn!("the machine carries no more connections: {what}: {error}");
            }
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Network {
    /// A network without nodes on a run's own address, and where strangers are heard of.
    pub fn new(address: Arc<RunAddress>) -> (Network, mpsc::Receiver<UnknownPeer>) {
        let (strangers, heard) = mpsc::channel(STRANGERS);
        let shared = Shared {
            address,
            diallers: PeerIdentifier::default(),
            strangers,
            exhausted: OnceLock::new(),
            dialled: Mutex::default(),
            table: Mutex::new(Table::default()),
        };
        (Network { shared: Arc::new(shared) }, heard)
    }

    /// Adds a node that will really listen at these addresses, with its links to and from all
    /// nodes added so far and the clients. A node that is added again keeps its links.
    pub fn add_node(&self, node: NodeId, peer: SocketAddr, client: SocketAddr) {
        let mut table = self.shared.table();
        let others: Vec<NodeId> =
            table.nodes.keys().copied().filter(|other| *other != node).collect();
        // Some dial themselves, at the address that they tell all others.
        let mut links = vec![Link::to_node(node), Link::to_clients(node), Link::peers(node, node)];
        for other in others {
            links.extend([Link::peers(node, other), Link::peers(other, node)]);
        }
        for link in links {
            table.gates.entry(link).or_insert_with(|| Arc::new(LinkState::new(link)));
        }
        table.nodes.insert(node, Ports { peer, client });
    }

    /// States that a node lives in a network of its own.
    pub fn set_namespace(&self, node: NodeId, namespace: Namespace) {
        self.shared.table().namespaces.insert(node, namespace);
    }

    /// The network of a node, if it has one of its own.
    pub fn namespace(&self, node: NodeId) -> Option<Namespace> {
        self.shared.namespace(node)
    }

    /// Lets a node with a network of its own call another one at that one's own address.
    ///
    /// # Errors
    /// [`NetworkError::NoNode`], or the address is in use there.
    pub async fn open_inside(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
        address: SocketAddr,
    ) -> Result<(), NetworkError> {
        let namespace = self.namespace(dialler).ok_or(NetworkError::NoNode(dialler))?;
        self.entrance(Some(dialler), acceptor, address, ListenerKind::Inside(namespace))
            .await
            .map(|_| ())
    }

    /// Lets everybody who has no network of his own call a node that has one, at its own address and
    /// whatever is cut: that is how the node is looked at.
    ///
    /// # Errors
    /// The address is in use.
    pub async fn open_bypass(
        &self,
        acceptor: NodeId,
        address: SocketAddr,
    ) -> Result<(), NetworkError> {
        self.entrance(None, acceptor, address, ListenerKind::Door).await.map(|_| ())
    }

    /// States the processes of a node. To be called whenever the node was prepared, before it
    /// runs: a connection of an unknown process is a stranger's.
    pub fn set_processes(&self, node: NodeId, roots: &[Root]) {
        self.shared.diallers.set(Party::Node(node), roots);
    }

    /// States a process whose connections are those of clients, beside this one.
    pub fn set_client(&self, pid: u32) {
        self.shared.diallers.set(Party::Clients, &[Root::alone(pid)]);
    }

    /// Where `dialler`, and nobody else, dials `acceptor`. Listens from the first call on.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`], or no port to listen at.
    pub async fn peer_port(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
    ) -> Result<SocketAddr, NetworkError> {
        self.port_to(dialler, acceptor, self.ports(acceptor)?.peer).await
    }

    /// The same for another address of the acceptor, such as that of an agent.
    ///
    /// # Errors
    /// Those of [`peer_port`](Network::peer_port).
    pub async fn port_to(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        let link = Link::peers(dialler, acceptor);
        self.shared.gate(link).ok_or(NetworkError::NoLink(link))?;
        self.entrance(Some(dialler), acceptor, upstream, ListenerKind::Shared).await
    }

    /// Where any other node dials `node`; the kernel is asked which one does. For targets whose
    /// nodes advertise one address to all. Listens from the first call on.
    ///
    /// # Errors
    /// [`NetworkError::NoNode`], or no port to listen at.
    pub async fn advertised_port(&self, node: NodeId) -> Result<SocketAddr, NetworkError> {
        self.advertised_port_to(node, self.ports(node)?.peer).await
    }

    /// The same for another address of the node, such as that of an agent.
    ///
    /// # Errors
    /// No port to listen at.
    pub async fn advertised_port_to(
        &self,
        node: NodeId,
        upstream: SocketAddr,
    ) -> Result<SocketAddr, NetworkError> {
        self.entrance(None, node, upstream, ListenerKind::Shared).await
    }

    /// A new way for one client to a node, over the links `client->node` and back.
    ///
    /// # Errors
    /// [`NetworkError::NoNode`], or no port to listen at.
    pub async fn client_proxy(&self, node: NodeId) -> Result<ClientProxy, NetworkError> {
        let upstream = self.ports(node)?.client;
        let (dialler, place) = (Some(Party::Clients), ListenerKind::Shared);
        let entrance = ListenerConfig { dialler, acceptor: node, upstream, place };
        let forwarded = Arc::new(AtomicU64::new(0));
        let proxy = self.listen(entrance, forwarded.clone()).await?;
        self.shared.table().lanes.push(proxy.clone());
        Ok(ClientProxy { node, proxy, forwarded })
    }

    /// From now on lanes of clients carry any process of this host, not the harness alone. Ports
    /// between nodes stay closed to strangers.
    pub fn allow_unknown_clients(&self) {
        self.shared.diallers.open();
    }

    /// The first connection that could not be carried for want of descriptors, memory or ports, if
    /// there was one: what clients saw from then on says nothing of the nodes.
    pub fn exhausted(&self) -> Option<&str> {
        self.shared.exhausted.get().map(String::as_str)
    }

    /// Starts to watch for nodes that talk to each other past the proxies.
    ///
    /// # Errors
    /// When no thread can be started.
    pub fn monitor(&self) -> io::Result<Monitor> {
        Monitor::start(self.shared.clone())
    }

    /// The datagrams that were sent to the addresses of proxies so far.
    pub fn dropped_udp(&self) -> Vec<DroppedUdp> {
        let table = self.shared.table();
        let hit = table.sinks.iter().filter(|(_, sink)| sink.peek(&mut [0]).is_ok());
        hit.map(|(dropped, _)| *dropped).collect()
    }

    /// Cuts links; returns when that is in force on all of them, so that from then on no byte
    /// passes. A link that another fault has cut stays cut until both are healed.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`], with nothing cut, or [`NetworkError::NotInForce`], with the cut
    /// taken back.
    pub async fn cut(&self, links: &[Link], dials: DialPolicy) -> Result<(), NetworkError> {
        let gates = self.gates(links)?;
        for gate in &gates {
            gate.cut(dials);
        }
        for gate in &gates {
            if !gate.in_force(IN_FORCE).await {
                gates.iter().for_each(|gate| gate.heal(dials));
                return Err(NetworkError::NotInForce { link: gate.link() });
            }
        }
        Ok(())
    }

    /// Takes back one [`cut`](Network::cut) of these links with the same `dials`. What was held on
    /// links that are cut no more is delivered, in order.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`], with nothing healed.
    pub fn heal(&self, links: &[Link], dials: DialPolicy) -> Result<(), NetworkError> {
        self.gates(links)?.iter().for_each(|gate| gate.heal(dials));
        Ok(())
    }

    /// States how slow a link is without any fault, for as long as the network is there.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`].
    pub fn set_distance(&self, link: Link, distance: LinkProfile) -> Result<(), NetworkError> {
        self.shared.gate(link).ok_or(NetworkError::NoLink(link))?.set_distance(distance);
        Ok(())
    }

    /// Makes links slow: whatever is read from now on is handed on when it is due. Shapes of
    /// several faults add up.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`], with nothing changed.
    pub fn shape(&self, links: &[Link], shape: LinkProfile) -> Result<(), NetworkError> {
        self.gates(links)?.iter().for_each(|gate| gate.shape(shape));
        Ok(())
    }

    /// Takes back one such shape of these links. What is on its way keeps its time.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`], with nothing changed.
    pub fn unshape(&self, links: &[Link], shape: LinkProfile) -> Result<(), NetworkError> {
        self.gates(links)?.iter().for_each(|gate| gate.unshape(shape));
        Ok(())
    }

    /// Resets every connection that uses one of these links, whoever dialled it, those included
    /// that wait for a heal; returns when all have ended. New connections are carried as before.
    ///
    /// # Errors
    /// [`NetworkError::NoLink`], with nothing reset, or [`NetworkError::NotReset`].
    pub async fn reset(&self, links: &[Link]) -> Result<(), NetworkError> {
        self.end(links, |_| Ending::Reset).await
    }

    /// Leaves every connection that uses one of these links half open: the end of a node that
    /// forgets it is reset, and the other end hears nothing, neither the end nor an answer, until
    /// what is returned is dropped. Then it is reset too. Of two ends that both forget it one is
    /// kept. New connections are carried as before.
    ///
    /// # Errors
    /// As [`reset`](Network::reset).
    pub async fn half_open(
        &self,
        links: &[Link],
        who_forgets: &[NodeId],
    ) -> Result<HalfOpen, NetworkError> {
        let (heal, healed) = watch::channel(());
        let forgets = |party: &Party| match party {
            Party::Node(node) => who_forgets.contains(node),
            Party::Clients => false,
        };
        let ending = |link: Link| {
            // Both links of a connection must say the same, whichever is heard first.
            let by = [link.from.min(link.to), link.from.max(link.to)].into_iter().find(forgets);
            match by {
                Some(by) => Ending::HalfOpen { by, healed: healed.clone() },
                None => Ending::Reset,
            }
        };
        self.end(links, ending).await?;
        Ok(HalfOpen { _heal: Some(heal) })
    }

    async fn end(&self, links: &[Link], how: impl Fn(Link) -> Ending) -> Result<(), NetworkError> {
        let endings: Vec<_> = self
            .gates(links)?
            .iter()
            .map(|gate| (gate.link(), gate.end(how(gate.link()))))
            .collect();
        for (link, ended) in endings {
            if tokio::time::timeout(IN_FORCE, ended.closed()).await.is_err() {
                return Err(NetworkError::NotReset { link });
            }
        }
        Ok(())
    }

    /// What was seen on a link so far. Take it before and after a fault and compare with
    /// [`LinkEvidence::since`].
    ///
    /// # Errors
    /// [`NetworkError::NoLink`].
    pub fn evidence(&self, link: Link) -> Result<LinkEvidence, NetworkError> {
        let gate = self.shared.gate(link).ok_or(NetworkError::NoLink(link))?;
        Ok(gate.evidence())
    }

    /// Ends the connections of all client lanes, so that nothing that was held can land later.
    /// The lanes can be used again.
    ///
    /// # Errors
    /// If a lane could not listen again.
    pub async fn close_clients(&self) -> io::Result<()> {
        let lanes = self.shared.table().lanes.clone();
        for lane in lanes {
            lane.abandon().await?;
        }
        Ok(())
    }

    /// Ends all connections and listeners. A network that is only dropped goes on until its runtime
    /// ends.
    pub async fn shutdown(&self) {
        let proxies: Vec<Proxy> = {
            let mut table = self.shared.table();
            let entrances = std::mem::take(&mut table.entrances);
            let lanes = std::mem::take(&mut table.lanes);
            entrances.into_values().chain(lanes).collect()
        };
        for proxy in proxies {
            proxy.close().await;
        }
    }

    async fn entrance(
        &self,
        dialler: Option<NodeId>,
        acceptor: NodeId,
        upstream: SocketAddr,
        place: ListenerKind,
    ) -> Result<SocketAddr, NetworkError> {
        let key = (dialler, upstream);
        if let Some(proxy) = self.shared.table().entrances.get(&key) {
            return Ok(proxy.address);
        }
        let entrance = ListenerConfig {
            dialler: dialler.map(Party::Node),
            acceptor,
            upstream,
            place: place.clone(),
        };
        let proxy = self.listen(entrance, Arc::default()).await?;
        // Without it datagrams are dropped just the same, and only the explanation is missing.
        if let Some(sink) = place.udp_sink(proxy.address) {
            self.shared.table().sinks.push((DroppedUdp { from: dialler, to: acceptor }, sink));
        }
        // Of two that were opened at once the first stays; the other ends when it is dropped.
        Ok(self.shared.table().entrances.entry(key).or_insert(proxy).address)
    }

    async fn listen(
        &self,
        entrance: ListenerConfig,
        forwarded: Arc<AtomicU64>,
    ) -> Result<Proxy, NetworkError> {
        let what = entrance.name();
        let address = match entrance.place {
            ListenerKind::Shared => self.shared.address.port(what.clone())?,
            // There the proxy is taken for the node.
            ListenerKind::Inside(_) | ListenerKind::Door => entrance.upstream,
        };
        Proxy::open(Arc::clone(&self.shared), entrance, forwarded, address)
            .await
            .map_err(|source| NetworkError::Listen { address, what, source })
    }

    fn ports(&self, node: NodeId) -> Result<Ports, NetworkError> {
        self.shared.table().nodes.get(&node).copied().ok_or(NetworkError::NoNode(node))
    }

    fn gates(&self, links: &[Link]) -> Result<Vec<Arc<LinkState>>, NetworkError> {
        links
            .iter()
            .map(|link| self.shared.gate(*link).ok_or(NetworkError::NoLink(*link)))
            .collect()
    }
}
