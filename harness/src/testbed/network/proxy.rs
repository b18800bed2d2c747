//! A listener in front of a node: accepts connections, identifies their source, and forwards them.
//!
//! One task per listener owns all its connections, so that it can end them reliably. A connection
//! from an unexpected source is dropped and reported.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use nix::sys::socket::{Backlog, Shutdown, listen, shutdown};
use splitbrain_reports::record::{Link, Party};
use splitbrain_workloads::operation::NodeId;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::link_state::LinkState;
use super::peer_identity::{PeerIdentity, is_own_socket, is_own_user};
use super::pump::{self, LinkPair, Upstream};
use super::{SharedState, UnknownPeer};
use crate::testbed::host::local::namespace::Namespace;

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
#[derive(Clone, Debug)]
pub(crate) enum ListenerKind {
    /// On the host, where any process can connect, so the source must be identified.
    Host,
    /// Inside the dialler's network namespace, where no other process can connect.
    Inside(Namespace),
    /// On the host, in front of a node with its own namespace, for status requests and commands.
    /// Faults do not affect it, and other users of the machine are not admitted.
    Bypass,
    /// At the real address of a node on another machine. Faults affect the connections of nodes, but not
    /// those of status requests and commands. Other users of the machine are not admitted.
    Remote,
}

impl ListenerKind {
    /// Binds a non-blocking UDP socket to the address of a listener that nodes dial, unless UDP is
    /// relayed there.
    pub(crate) fn udp_sink(&self, address: SocketAddr) -> Option<std::net::UdpSocket> {
        let (ListenerKind::Host | ListenerKind::Remote) = self else { return None };
        let socket = std::net::UdpSocket::bind(address).ok()?;
        socket.set_nonblocking(true).ok()?;
        Some(socket)
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<TcpListener> {
        let ListenerKind::Inside(namespace) = self else { return TcpListener::bind(address).await };
        let listener = namespace.listen(address)?;
        listener.set_nonblocking(true)?;
        TcpListener::from_std(listener)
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
    commands: mpsc::Sender<Command>,
}

#[derive(Debug)]
enum Command {
    /// Reset all connections, including those not yet accepted, and listen again.
    Abandon(oneshot::Sender<io::Result<()>>),
    /// Reset all connections, close the listener, and end the task.
    Close,
}

impl Proxy {
    /// Starts a listener at `address`.
    pub(crate) async fn open(
        shared: Arc<SharedState>,
        config: ListenerConfig,
        forwarded: Arc<AtomicU64>,
        address: SocketAddr,
    ) -> io::Result<Proxy> {
        let listener = config.kind.listen(address).await?;
        let ((commands, inbox), acceptor) = (mpsc::channel(4), config.acceptor);
        let task = Listener { shared, config: Arc::new(config), forwarded };
        tokio::spawn(task.serve(listener, inbox));
        Ok(Proxy { address, acceptor, commands })
    }

    /// Resets all connections, including those not yet accepted. Afterwards none of their bytes
    /// reaches the node. New connections are served as before.
    pub(crate) async fn abandon(&self) -> io::Result<()> {
        let closed = || io::Error::new(io::ErrorKind::NotConnected, "the proxy is closed");
        let (done, answer) = oneshot::channel();
        self.commands.send(Command::Abandon(done)).await.map_err(|_| closed())?;
        answer.await.map_err(|_| closed())?
    }

    /// Resets all connections and stops listening.
    pub(crate) async fn close(&self) {
        // The proxy may already be closed.
        let _ = self.commands.send(Command::Close).await;
        self.commands.closed().await;
    }
}

/// Accepts the next connection, or waits forever without a listener.
async fn accept(listener: Option<&TcpListener>) -> io::Result<(TcpStream, SocketAddr)> {
    match listener {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}

/// The listen backlog.
const BACKLOG: i32 = MAX_CONNECTIONS as i32;

/// Stops listening but keeps the port. This resets the connections in the backlog, which cannot be
/// reached otherwise.
///
/// It uses shutdown(2) instead of close(2). A close only ends the socket once no other reference to
/// it exists, and a reader of `/proc/<pid>/fd` briefly holds one. On a busy machine that is long
/// enough to make the next bind of the port fail.
fn stop_listening(listener: TcpListener) -> io::Result<std::net::TcpListener> {
    // Deregister from the runtime, which would consider the socket readable forever.
    let listener = listener.into_std()?;
    shutdown(listener.as_raw_fd(), Shutdown::Read)?;
    Ok(listener)
}

/// Listens again on a socket that [`stop_listening`] has shut down.
fn listen_again(listener: std::net::TcpListener) -> io::Result<TcpListener> {
    listen(&listener, Backlog::new(BACKLOG)?)?;
    TcpListener::from_std(listener)
}

/// The source of an admitted connection.
enum Source {
    /// The connection obeys the links between this party and the acceptor.
    Party(Party),
    /// No fault affects the connection.
    Exempt,
}

/// The state of a listener's task.
#[derive(Clone)]
struct Listener {
    shared: Arc<SharedState>,
    config: Arc<ListenerConfig>,
    /// The bytes forwarded from diallers to the acceptor.
    forwarded: Arc<AtomicU64>,
}

impl Listener {
    async fn serve(self, listener: TcpListener, mut inbox: mpsc::Receiver<Command>) {
        let mut listener = Some(listener);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                command = inbox.recv() => match command {
                    Some(Command::Abandon(done)) => {
                        let again = self.abandon(listener, &mut connections).await;
                        let (answer, open) = match again {
                            Ok(listener) => (Ok(()), Some(listener)),
                            Err(error) => (Err(error), None),
                        };
                        listener = open;
                        // The caller may have stopped waiting.
                        let _ = done.send(answer);
                    }
                    Some(Command::Close) => {
                        // This cannot fail for a listening socket.
                        let _ = listener.map(stop_listening);
                        connections.shutdown().await;
                        return;
                    }
                    None => return,
                },
                accepted = accept(listener.as_ref()) => match accepted {
                    Ok((stream, _)) if connections.len() < MAX_CONNECTIONS => {
                        connections.spawn(self.clone().forward(stream));
                    }
                    Ok((stream, _)) => {
                        self.report(format!("a connection beyond the limit of {MAX_CONNECTIONS}"));
                        let _ = stream.set_zero_linger();
                    }
                    Err(error) => {
                        self.shared.note_failure(&self.config.name(), &error);
                        // Probably out of file descriptors. The connections stay in the backlog.
                        tokio::time::sleep(Duration::from_millis(10)).await;
                    }
                },
                Some(_) = connections.join_next(), if !connections.is_empty() => {}
            }
        }
    }

    /// Canceled connections have ended when `shutdown` returns, because their writes never block.
    async fn abandon(
        &self,
        listener: Option<TcpListener>,
        connections: &mut JoinSet<()>,
    ) -> io::Result<TcpListener> {
        let listener = listener.ok_or_else(|| {
            io::Error::new(io::ErrorKind::NotConnected, "the proxy could not listen again before")
        })?;
        let stopped = stop_listening(listener);
        connections.shutdown().await;
        stopped.and_then(listen_again).inspect_err(|error| {
            tracing::warn!(config = self.config.name(), %error, "cannot listen again");
        })
    }

    async fn forward(self, stream: TcpStream) {
        if stream.set_nodelay(true).is_err() {
            return;
        }
        let acceptor = self.config.acceptor;
        let links = match self.admit(&stream).await {
            Some(Source::Exempt) => {
                let states =
                    [Link::to_node(acceptor), Link::to_clients(acceptor)].map(LinkState::new);
                let [outbound, inbound] = states.map(Arc::new);
                LinkPair { outbound, inbound }
            }
            Some(Source::Party(dialler)) => {
                let link = Link { from: dialler, to: Party::Node(acceptor) };
                let states = (self.shared.link_state(link), self.shared.link_state(link.reverse()));
                let (Some(outbound), Some(inbound)) = states else {
                    self.report(format!("{dialler}, which has no such link"));
                    return;
                };
                LinkPair { outbound, inbound }
            }
            None => {
                let _ = stream.set_zero_linger();
                return;
            }
        };
        let hides_callers = self.shared.routes().hides_callers;
        let upstream = Upstream {
            shared: self.shared.clone(),
            address: self.config.upstream,
            namespace: self.shared.namespace(acceptor),
            caller: match &self.config.kind {
                ListenerKind::Inside(namespace) => {
                    (!hides_callers).then(|| namespace.address().ip())
                }
                ListenerKind::Host | ListenerKind::Bypass | ListenerKind::Remote => None,
            },
        };
        let outbound = links.outbound.clone();
        let is_to_localhost = matches!(self.config.kind, ListenerKind::Inside(_))
            && upstream.address.ip() == Ipv4Addr::LOCALHOST;
        let forwarded = if is_to_localhost { &outbound.to_localhost } else { &*self.forwarded };
        if let Err(error) = pump::forward(stream, &upstream, links, forwarded).await {
            self.shared.note_failure(&self.config.name(), &error);
        }
    }

    /// Returns the source of a connection if it may use this listener, and reports it otherwise.
    async fn admit(&self, stream: &TcpStream) -> Option<Source> {
        let ListenerConfig { dialler, acceptor, ref kind, .. } = *self.config;
        if let ListenerKind::Inside(_) = kind {
            return dialler.map(Source::Party);
        }
        let (Ok(SocketAddr::V4(caller)), Ok(SocketAddr::V4(here))) =
            (stream.peer_addr(), stream.local_addr())
        else {
            return None;
        };
        let identity = match self.identify(caller, here).await {
            Ok(identity) => identity?,
            Err(error) => {
                self.shared.note_failure(&self.config.name(), &error);
                self.report(format!("a caller that could not be identified: {error}"));
                return None;
            }
        };
        let refused = match (identity, kind) {
            (PeerIdentity::Gone, _) => return None,
            (PeerIdentity::Known(party), ListenerKind::Host) => match dialler {
                Some(expected) if expected != party => {
                    format!("{party}, which has an address of its own to dial")
                }
                None if party == Party::Clients => "the harness itself".into(),
                _ => return Some(Source::Party(party)),
            },
            (PeerIdentity::Command, ListenerKind::Host) => "a command of the run".into(),
            (PeerIdentity::Unknown(process), ListenerKind::Host) => process.to_string(),
            (PeerIdentity::Known(Party::Clients) | PeerIdentity::Command, _) => {
                return Some(Source::Exempt);
            }
            (PeerIdentity::Known(node), _) => return Some(Source::Party(node)),
            // Refusing it could break the store, which would then be blamed.
            (PeerIdentity::Unknown(process), _) if process.found.is_some() => {
                self.shared.unknown_callers().insert(acceptor, process.to_string());
                return Some(Source::Exempt);
            }
            // This may be a command under `sudo`. The monitor reports it if it stays connected.
            (PeerIdentity::Unknown(_), ListenerKind::Bypass) => return Some(Source::Exempt),
            (PeerIdentity::Unknown(process), _) => process.to_string(),
        };
        self.report(refused);
        None
    }

    /// Identifies the process of a connection. Returns `None` for other users at the address of a node.
    async fn identify(
        &self,
        caller: SocketAddrV4,
        here: SocketAddrV4,
    ) -> io::Result<Option<PeerIdentity>> {
        let (likely, is_at_node) =
            (self.config.dialler, !matches!(self.config.kind, ListenerKind::Host));
        if is_at_node && !is_own_user(caller, here).await? {
            return Ok(None);
        }
        if (is_at_node || likely == Some(Party::Clients)) && is_own_socket(caller, here) {
            return Ok(Some(PeerIdentity::Known(Party::Clients)));
        }
        let shared = Arc::clone(&self.shared);
        // No node can connect there, so its daemons cannot be taken for the command that starts them.
        let is_bypass = matches!(self.config.kind, ListenerKind::Bypass);
        let identify = move || {
            if is_bypass && shared.peers.is_command(caller, here) {
                return Ok(PeerIdentity::Command);
            }
            shared.peers.identify(caller, here, likely)
        };
        tokio::task::spawn_blocking(identify).await.map_err(io::Error::other)?.map(Some)
    }

    fn report(&self, caller: String) {
        self.shared.report(UnknownPeer { link: self.config.name(), caller });
    }
}
