//! A listener in front of a node: accepts connections, identifies their source, and forwards them.
//!
//! The listener treats a connection attempt as a real network would. For example, while `n1->n2`
//! drops packets, n1's attempts get no response and time out. While n2 is down, they are refused.
//! We drop and report any connection from an unexpected source.
//!
//! One task per listener owns all its connections, so that it can close them reliably.

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::os::fd::{AsRawFd as _, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding, Party};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::connection::{self, LinkPair, Upstream};
use super::listen_socket::ListenSocket;
use super::peer_identity::{PeerIdentity, is_own_socket, is_own_user};
use super::{SharedState, UnknownPeer};

/// The limit on open connections per listener. A node needs a few; far more indicates a leak in the
/// target, which would otherwise exhaust the harness's file descriptors.
const MAX_CONNECTIONS: usize = 1024;

/// A listener's source and destination.
#[derive(Clone, Debug)]
pub(crate) struct ListenerConfig {
    /// The only allowed source, or `None` if any node may connect.
    pub(crate) dialler: Option<Party>,
    /// The node behind the listener.
    pub(crate) acceptor: NodeId,
    /// The acceptor's real address.
    pub(crate) upstream: SocketAddr,
    pub(crate) kind: ListenerKind,
}

/// Where a listener is, which determines who can connect to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    /// On the host, where any process can connect, so the source must be identified.
    Host,
    /// On the host, for the user's commands. They are too short-lived to look up in the process
    /// table, so any process that runs as our user counts as a command.
    Commands,
    /// On the host, in front of a node with its own namespace, for status requests and commands.
    /// Faults don't affect this listener, and it rejects other users on the machine.
    Admin,
}

impl ListenerKind {
    /// If nodes dial this kind of listener, binds a non-blocking UDP socket to its address.
    pub(crate) fn udp_sink(&self, address: SocketAddr) -> Option<std::net::UdpSocket> {
        if *self != ListenerKind::Host {
            return None;
        }
        let socket = std::net::UdpSocket::bind(address).ok()?;
        socket.set_nonblocking(true).ok()?;
        Some(socket)
    }
}

impl ListenerConfig {
    /// Returns the listener's link name, with `*` for an unknown source.
    pub(crate) fn name(&self) -> String {
        match self.dialler {
            Some(dialler) => Link { from: dialler, to: Party::Node(self.acceptor) }.to_string(),
            None => format!("*->{}", self.acceptor),
        }
    }
}

/// A handle to a running listener. Its task ends when the last handle is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    pub(crate) acceptor: NodeId,
    commands: mpsc::Sender<Control>,
}

#[derive(Debug)]
enum Control {
    /// Accept, refuse or ignore connections, depending on the links' and the node's current state.
    Update(oneshot::Sender<io::Result<()>>),
    /// Reset all connections, including any that weren't accepted yet, and listen again.
    Abandon(oneshot::Sender<io::Result<()>>),
    /// Reset all connections, close the listener, and stop the task.
    Close,
}

impl Proxy {
    /// Starts a listener at `address`.
    pub(crate) fn open(
        shared: Arc<SharedState>,
        config: ListenerConfig,
        forwarded: Arc<AtomicU64>,
        address: SocketAddr,
    ) -> io::Result<Proxy> {
        let (commands, inbox) = mpsc::channel(4);
        let proxy = Proxy { address, acceptor: config.acceptor, commands };

        let socket = ListenSocket::bind(address)?;
        let node_listens = shared.upstreams.watch(config.upstream);
        let is_used_by_acceptor = AtomicBool::new(false);
        let handler = Arc::new(Handler { shared, config, forwarded, is_used_by_acceptor });
        let mut listener = Listener {
            socket,
            node_listens,
            connections: JoinSet::new(),
            was_used: false,
            handler,
        };

        listener.update()?;
        tokio::spawn(listener.serve(inbox));
        Ok(proxy)
    }

    /// Waits until the listener reflects its links' and its node's current state.
    pub(crate) async fn update(&self) -> io::Result<()> {
        self.ask(Control::Update).await
    }

    /// Resets all connections, including any that weren't accepted yet. Afterwards, none of their
    /// bytes can reach the node. New connections are served as before.
    pub(crate) async fn abandon(&self) -> io::Result<()> {
        self.ask(Control::Abandon).await
    }

    async fn ask(&self, command: fn(oneshot::Sender<io::Result<()>>) -> Control) -> io::Result<()> {
        let closed = || io::Error::new(io::ErrorKind::NotConnected, "the proxy is closed");
        let (done, answer) = oneshot::channel();
        self.commands.send(command(done)).await.map_err(|_| closed())?;
        answer.await.map_err(|_| closed())?
    }

    /// Resets all connections and stops listening.
    pub(crate) async fn close(&self) {
        // The proxy may already be closed.
        let _ = self.commands.send(Control::Close).await;
        self.commands.closed().await;
    }
}

/// Where an admitted connection came from.
enum Source {
    /// The connection obeys the links between this party and the acceptor.
    Party(Party),
    /// No fault affects the connection.
    Exempt,
}

/// A listener task's state.
struct Listener {
    socket: ListenSocket,
    node_listens: watch::Receiver<bool>,
    connections: JoinSet<()>,
    /// Whether the listener has ever accepted a connection.
    was_used: bool,
    handler: Arc<Handler>,
}

impl Listener {
    async fn serve(mut self, mut inbox: mpsc::Receiver<Control>) {
        loop {
            tokio::select! {
                // Whoever sent the command may have stopped waiting for the result.
                command = inbox.recv() => match command {
                    Some(Control::Update(done)) => _ = done.send(self.update()),
                    Some(Control::Abandon(done)) => _ = done.send(self.abandon().await),
                    Some(Control::Close) | None => break,
                },
                Ok(()) = self.node_listens.changed() => self.follow_node(),
                accepted = self.socket.accept() => self.start(accepted).await,
                Some(_) = self.connections.join_next() => {}
            }
        }

        // This cannot fail for a listening socket.
        self.socket.refuse().ok();
        self.connections.shutdown().await;
    }

    /// Makes the socket accept, refuse or ignore connections.
    ///
    /// A listener treats all its callers alike, so a cut applies to it only if it applies to all of them.
    fn update(&mut self) -> io::Result<()> {
        let callers = self.handler.callers();
        let may_cut =
            matches!(self.handler.config.kind, ListenerKind::Host | ListenerKind::Commands)
                && !callers.is_empty();

        if may_cut && callers.iter().all(LinkPair::rejects) {
            let was_listening = self.socket.refuse()?;
            if was_listening && self.was_used {
                callers[0].outbound.counters().ports_closed += 1;
            }
            return Ok(());
        }

        // This is `None` unless every caller has a link that drops packets.
        let dropping: Option<Vec<_>> = callers.iter().map(LinkPair::dropping).collect();
        if may_cut && let Some(links) = dropping {
            return self.socket.drop_packets(&links[0].filter);
        }

        let node_listens = *self.node_listens.borrow();
        if node_listens { self.socket.open() } else { self.socket.refuse().map(drop) }
    }

    fn follow_node(&mut self) {
        if let Err(error) = self.update() {
            let name = self.handler.config.name();
            let why = format!("the proxy of {name} cannot listen: {error}");
            self.handler.shared.exhausted.get_or_init(|| why);
        }
    }

    /// Resets all connections. They are really closed when `shutdown` returns, because their writes
    /// never block.
    async fn abandon(&mut self) -> io::Result<()> {
        self.socket.refuse()?;
        self.connections.shutdown().await;
        self.update()
    }

    async fn start(&mut self, accepted: io::Result<TcpStream>) {
        match accepted {
            Ok(stream) if self.connections.len() < MAX_CONNECTIONS => {
                self.was_used = true;
                self.connections.spawn(self.handler.clone().forward(stream));
            }
            Ok(stream) => {
                self.handler.report(format!("a connection beyond the limit of {MAX_CONNECTIONS}"));
                stream.set_zero_linger().ok();
            }
            Err(error) => {
                self.handler.shared.note_failure(&self.handler.config.name(), &error);
                // Probably out of file descriptors. The connections stay in the backlog.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

/// Admits and forwards one listener's connections.
struct Handler {
    shared: Arc<SharedState>,
    config: ListenerConfig,
    /// The bytes forwarded from diallers to the acceptor.
    forwarded: Arc<AtomicU64>,
    /// Whether the acceptor uses this listener to connect to itself, which no cut may prevent.
    is_used_by_acceptor: AtomicBool,
}

impl Handler {
    /// Returns the links for every party that can use the listener.
    fn callers(&self) -> Vec<LinkPair> {
        let ListenerConfig { dialler, acceptor, kind, .. } = self.config;
        let mut parties: Vec<_> = dialler.into_iter().collect();
        if dialler.is_none() && kind != ListenerKind::Admin {
            parties.extend(self.shared.peers.nodes());
            if !self.is_used_by_acceptor.load(Ordering::Relaxed) {
                parties.retain(|party| *party != Party::Node(acceptor));
            }
        }
        parties.into_iter().filter_map(|party| self.shared.link_pair(party, acceptor)).collect()
    }

    /// Records a finding if a shared listener accepted a connection whose handshake one of these
    /// links should have dropped.
    fn note_handshake(&self, suspects: &[LinkPair]) {
        let is_shared = self.config.dialler.is_none();
        if is_shared && suspects.iter().any(|links| links.dropping().is_some()) {
            self.shared.findings.lock().insert(NetworkFinding::SharedListener);
        }
    }

    /// Identifies who opened an accepted connection, and forwards it to the acceptor (the node
    /// behind this listener), subject to any faults on the links between them. If the caller isn't
    /// admitted, we reset the connection.
    ///
    /// A listener that several nodes share must accept before it knows the caller, even across a
    /// cut. A real network wouldn't, so `note_handshake` records that for the report.
    async fn forward(self: Arc<Self>, stream: TcpStream) {
        let acceptor = self.config.acceptor;
        // `None` for a caller that no fault affects, such as a status request.
        let dialler = match self.admit(&stream).await {
            Some(Source::Party(dialler)) => Some(dialler),
            Some(Source::Exempt) => None,
            None => {
                // A TCP health check closes its connection before we can identify it, but its
                // handshake may still have crossed a cut. So check the links for all possible
                // callers.
                self.note_handshake(&self.callers());
                stream.set_zero_linger().ok();
                return;
            }
        };

        // The two directions between caller and acceptor; `None` if no link connects them. An exempt caller
        // gets a pair that no fault changes.
        let links = match dialler {
            Some(dialler) => self.shared.link_pair(dialler, acceptor),
            None => Some(LinkPair::exempt(acceptor)),
        };
        self.note_handshake(links.as_slice());
        let Some(links) = links else { return self.report("a node that has no such link".into()) };

        // Once a node has connected to itself here, we must keep this listener open even if the
        // node is cut off from all others.
        if dialler == Some(Party::Node(acceptor)) {
            self.is_used_by_acceptor.store(true, Ordering::Relaxed);
        }

        stream.set_nodelay(true).ok();
        let is_for_commands = self.config.kind == ListenerKind::Commands;
        let upstream = Upstream {
            shared: self.shared.clone(),
            dialler: if is_for_commands { Some(Party::Clients) } else { dialler },
            acceptor,
            address: self.config.upstream,
        };
        if let Err(error) = connection::forward(stream, &upstream, links, &self.forwarded).await {
            self.shared.note_failure(&self.config.name(), &error);
        }
    }

    /// Returns a connection's source if it may use this listener. Otherwise reports the connection.
    async fn admit(&self, stream: &TcpStream) -> Option<Source> {
        let Ok(SocketAddr::V4(caller)) = stream.peer_addr() else { return None };
        let Ok(SocketAddr::V4(here)) = stream.local_addr() else { return None };

        let identity = match self.identify(caller, here, stream.as_raw_fd()).await {
            Ok(identity) => identity?,
            Err(error) => {
                self.shared.note_failure(&self.config.name(), &error);
                self.report(format!("a caller that could not be identified: {error}"));
                return None;
            }
        };

        match self.config.kind {
            ListenerKind::Host | ListenerKind::Commands => self.admit_on_host(identity),
            ListenerKind::Admin => self.admit_at_node(identity),
        }
    }

    /// Admits only the expected dialler, or any node if the listener has none.
    fn admit_on_host(&self, identity: PeerIdentity) -> Option<Source> {
        let refused = match identity {
            PeerIdentity::Gone => return None,
            PeerIdentity::Known(party) => match self.config.dialler {
                Some(expected) if expected != party => {
                    format!("{party}, which has an address of its own to dial")
                }
                None if party == Party::Clients => "the harness itself".into(),
                _ => return Some(Source::Party(party)),
            },
            PeerIdentity::Command => "a command of the run".into(),
            PeerIdentity::Unknown(process) => process.to_string(),
        };

        self.report(refused);
        None
    }

    /// Admits a caller at a node's real address. Faults only affect the caller if it is a node.
    fn admit_at_node(&self, identity: PeerIdentity) -> Option<Source> {
        match identity {
            PeerIdentity::Gone => None,
            PeerIdentity::Known(Party::Clients) | PeerIdentity::Command => Some(Source::Exempt),
            PeerIdentity::Known(node) => Some(Source::Party(node)),
            // Let it through. Refusing it could break the store, and we would then blame the store.
            PeerIdentity::Unknown(process) if process.found.is_some() => {
                self.shared.unknown_callers().insert(self.config.acceptor, process.to_string());
                Some(Source::Exempt)
            }
            // This may be a command under `sudo`. The monitor reports it if it stays connected.
            PeerIdentity::Unknown(_) => Some(Source::Exempt),
        }
    }

    /// Identifies the process that connected from `caller` to this listener at `here`.
    ///
    /// Only a `Host` listener admits other users on the machine. For any other listener, we return
    /// `None` for them.
    async fn identify(
        &self,
        caller: SocketAddrV4,
        here: SocketAddrV4,
        accepted: RawFd,
    ) -> io::Result<Option<PeerIdentity>> {
        let ListenerConfig { dialler: likely, kind, .. } = self.config;
        let is_private = kind != ListenerKind::Host;
        if is_private && !is_own_user(caller, here).await? {
            return Ok(None);
        }

        // Try the clients before the slow process search. We check the driver first, because the
        // harness has many more sockets, from all its clusters.
        let may_be_client = is_private || likely == Some(Party::Clients);
        let is_client =
            || self.shared.peers.is_driver(caller, here) || is_own_socket(caller, here, accepted);
        if kind == ListenerKind::Commands {
            return Ok(likely.map(PeerIdentity::Known));
        }
        if may_be_client && is_client() {
            return Ok(Some(PeerIdentity::Known(Party::Clients)));
        }

        let shared = Arc::clone(&self.shared);
        let search = tokio::task::spawn_blocking(move || {
            // A shortcut for the user's commands. If a command started a node, this could mistake
            // the node for the command. So we only use it on admin listeners, which nodes never
            // connect to.
            if kind == ListenerKind::Admin && shared.peers.is_command(caller, here) {
                return Ok(PeerIdentity::Command);
            }
            shared.peers.identify(caller, here, likely)
        });
        search.await.map_err(io::Error::other)?.map(Some)
    }

    fn report(&self, caller: String) {
        self.shared.report(UnknownPeer { link: self.config.name(), caller });
    }
}
