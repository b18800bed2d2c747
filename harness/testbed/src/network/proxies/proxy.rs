//! A listener in front of a node: accepts connections, identifies their source, and forwards them.
//!
//! One task per listener owns all its connections, so that it can end them reliably. A connection
//! from an unexpected source is dropped and reported. The listener answers a connection attempt as the
//! network would: not at all across a cut, and with a refusal while its node does not listen.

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

/// The source and the destination of a listener.
#[derive(Clone, Debug)]
pub(crate) struct ListenerConfig {
    /// The only allowed source, or `None` if any node may connect.
    pub(crate) dialler: Option<Party>,
    /// The node behind the listener.
    pub(crate) acceptor: NodeId,
    /// The real address of that node.
    pub(crate) upstream: SocketAddr,
    pub(crate) kind: ListenerKind,
}

/// The location of a listener, which determines who can connect to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    /// On the host, where any process can connect, so the source must be identified.
    Host,
    /// On the host, for the user's commands. They are too short-lived to be looked up in the process
    /// table, so any process of the same user counts as one of them.
    Commands,
    /// On the host, in front of a node with its own namespace, for status requests and commands.
    /// Faults do not affect it, and other users of the machine are not admitted.
    Admin,
    /// At the real address of a node on another machine. Faults affect the connections of nodes, but not
    /// those of status requests and commands. Other users of the machine are not admitted.
    Remote,
}

impl ListenerKind {
    /// Binds a non-blocking UDP socket to the address of a listener that nodes dial.
    pub(crate) fn udp_sink(&self, address: SocketAddr) -> Option<std::net::UdpSocket> {
        let (ListenerKind::Host | ListenerKind::Remote) = self else { return None };
        let socket = std::net::UdpSocket::bind(address).ok()?;
        socket.set_nonblocking(true).ok()?;
        Some(socket)
    }
}

impl ListenerConfig {
    /// Returns the name of the listener's link, with `*` for an unknown source.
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
    /// Accept, refuse or ignore connections, as the links and the node now require.
    Update(oneshot::Sender<io::Result<()>>),
    /// Reset all connections, including those not yet accepted, and listen again.
    Abandon(oneshot::Sender<io::Result<()>>),
    /// Reset all connections, close the listener, and end the task.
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

    /// Waits until the listener has adapted to the state of its links and of its node.
    pub(crate) async fn update(&self) -> io::Result<()> {
        self.ask(Control::Update).await
    }

    /// Resets all connections, including those not yet accepted. Afterwards none of their bytes
    /// reaches the node. New connections are served as before.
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

/// The source of an admitted connection.
enum Source {
    /// The connection obeys the links between this party and the acceptor.
    Party(Party),
    /// No fault affects the connection.
    Exempt,
}

/// The state of a listener's task.
struct Listener {
    socket: ListenSocket,
    node_listens: watch::Receiver<bool>,
    connections: JoinSet<()>,
    /// Whether it has ever accepted a connection.
    was_used: bool,
    handler: Arc<Handler>,
}

impl Listener {
    async fn serve(mut self, mut inbox: mpsc::Receiver<Control>) {
        loop {
            tokio::select! {
                // The sender of a command may have stopped waiting for its result.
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

    /// Canceled connections have ended when `shutdown` returns, because their writes never block.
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

/// Admits and forwards the connections of one listener.
struct Handler {
    shared: Arc<SharedState>,
    config: ListenerConfig,
    /// The bytes forwarded from diallers to the acceptor.
    forwarded: Arc<AtomicU64>,
    /// Whether the acceptor connects to itself here, which no cut may prevent.
    is_used_by_acceptor: AtomicBool,
}

impl Handler {
    /// Returns the links of all parties that can use the listener.
    fn callers(&self) -> Vec<LinkPair> {
        let ListenerConfig { dialler, acceptor, kind, .. } = self.config;
        let mut parties = Vec::from_iter(dialler);
        if dialler.is_none() && kind != ListenerKind::Admin {
            parties.extend(self.shared.peers.nodes());
            if !self.is_used_by_acceptor.load(Ordering::Relaxed) {
                parties.retain(|party| *party != Party::Node(acceptor));
            }
        }
        parties.into_iter().filter_map(|party| self.shared.link_pair(party, acceptor)).collect()
    }

    /// Records it if a shared listener has accepted a connection that one of these links should have lost.
    fn note_handshake(&self, suspects: &[LinkPair]) {
        let is_shared = self.config.dialler.is_none();
        if is_shared && suspects.iter().any(|links| links.dropping().is_some()) {
            self.shared.findings.lock().insert(NetworkFinding::SharedListener);
        }
    }

    /// Identifies the caller of an accepted connection, and forwards it to the acceptor, the node behind
    /// this listener, subject to the faults of the links between them. Resets the connection of a caller
    /// that is not admitted.
    ///
    /// A listener that several nodes share accepts before it knows the caller, even across a cut. A real
    /// network would not, so `note_handshake` records that for the report.
    async fn forward(self: Arc<Self>, stream: TcpStream) {
        let acceptor = self.config.acceptor;
        // `None` for a caller that no fault affects, such as a status request.
        let dialler = match self.admit(&stream).await {
            Some(Source::Party(dialler)) => Some(dialler),
            Some(Source::Exempt) => None,
            None => {
                // A TCP health check closes its connection before it can be identified, yet its handshake may
                // have crossed a cut. So the links of all possible callers are checked.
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

        // Once a node has connected to itself here, a cut from all others must not close this listener.
        if dialler == Some(Party::Node(acceptor)) {
            self.is_used_by_acceptor.store(true, Ordering::Relaxed);
        }

        stream.set_nodelay(true).ok();
        let is_for_commands = self.config.kind == ListenerKind::Commands;
        let upstream = Upstream {
            shared: self.shared.clone(),
            // Other machines do not know the commands as a process.
            dialler: if is_for_commands { Some(Party::Clients) } else { dialler },
            acceptor,
            address: self.config.upstream,
        };
        if let Err(error) = connection::forward(stream, &upstream, links, &self.forwarded).await {
            self.shared.note_failure(&self.config.name(), &error);
        }
    }

    /// Returns the source of a connection if it may use this listener, and reports it otherwise.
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
            ListenerKind::Admin | ListenerKind::Remote => self.admit_at_node(identity),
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

    /// Admits a caller at the real address of a node. Faults affect it only if it is a node.
    fn admit_at_node(&self, identity: PeerIdentity) -> Option<Source> {
        match identity {
            PeerIdentity::Gone => None,
            PeerIdentity::Known(Party::Clients) | PeerIdentity::Command => Some(Source::Exempt),
            PeerIdentity::Known(node) => Some(Source::Party(node)),
            // Refusing it could break the store, which would then be blamed.
            PeerIdentity::Unknown(process) if process.found.is_some() => {
                self.shared.unknown_callers().insert(self.config.acceptor, process.to_string());
                Some(Source::Exempt)
            }
            // This may be a command under `sudo`. The monitor reports it if it stays connected.
            PeerIdentity::Unknown(_) if self.config.kind == ListenerKind::Admin => {
                Some(Source::Exempt)
            }
            PeerIdentity::Unknown(process) => {
                self.report(process.to_string());
                None
            }
        }
    }

    /// Identifies the process that has connected from `caller` to this listener at `here`.
    ///
    /// Only a `Host` listener admits other users of the machine. Elsewhere this returns `None` for them.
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

        // Try the clients before the slow search of processes. The driver comes first, because the harness
        // holds the sockets of all clusters.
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
            // A shortcut for the user's commands. It could take a node that a command has started for that
            // command, so it is used only at an admin listener, to which no node connects.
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
