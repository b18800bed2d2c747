//! Tunnels that carry connections between a run's machines.
//!
//! Every machine uses the same loopback addresses. For example, when a proxy on host A must reach
//! n2 on host B, it connects to B's single public port, and sends the run's secret and n2's
//! address. B responds with one byte that says whether n2 accepted, and then relays the traffic. A
//! host only connects to its own nodes' ports. For each port, one more connection reports whether
//! the node is listening.
//!
//! Any machine can connect to the public port. So we limit how many callers may be waiting to send
//! the secret, and a new caller displaces the oldest. A displaced proxy simply reconnects.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use nix::sys::socket::{setsockopt, sockopt};
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{NetworkFinding, Party};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::proxy::{ListenerConfig, ListenerKind, Proxy};
use super::{NetworkError, Proxies, SharedState, UnknownPeer};

/// How long a host may take to respond to a check, and a caller to send the secret. This is longer
/// than the harness takes to notice that a host is gone, so that the user gets that more useful
/// error instead.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node may take to accept. The proxy at the other end gives up sooner.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// How often we check the other hosts.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The limit on callers that have not sent the secret yet, each of which holds a file descriptor.
const UNAUTHENTICATED_MAX: usize = 128;

/// How many times a proxy tries to connect if the host closes the connection without responding.
const ATTEMPTS: usize = 8;

/// The response if the node accepted. Any other byte is a refusal.
const ACCEPTED: u8 = 1;
const REFUSED: u8 = 0;

/// A machine that runs some nodes, as seen from another machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OtherHost {
    /// The host's name, for messages.
    pub name: String,
    /// The address where the host accepts tunnels.
    pub tunnel: SocketAddr,
    /// The host's interface addresses. A node that connects to one of them bypasses the proxies.
    pub addresses: Vec<IpAddr>,
    /// The addresses that the host's processes listen on, each paired with the node whose links
    /// they use.
    pub ports: Vec<(NodeId, SocketAddr)>,
}

/// A proxy between nodes, which every host opens at the same address.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ProxyRoute {
    address: SocketAddr,
    dialler: Option<NodeId>,
    acceptor: NodeId,
    upstream: SocketAddr,
}

/// The request that follows the secret. It is sent as one length byte followed by JSON.
#[derive(Serialize, Deserialize)]
enum TunnelRequest {
    /// Connect to a port. `dialler` is `None` if no fault affects the connection.
    Connect { dialler: Option<Party>, to: SocketAddr },
    /// Send one byte that says whether a node is listening on this port, now and after each change.
    Follow(SocketAddr),
}

/// How to reach the nodes on other machines.
pub(super) struct Tunnels {
    secret: String,
    pub(super) hosts: Vec<OtherHost>,
}

impl Tunnels {
    /// Connects to an address on a host. Returns `None` if nothing accepts there. An error means
    /// that the tunnel itself failed.
    pub(super) async fn dial(
        &self,
        host: &OtherHost,
        dialler: Option<Party>,
        to: SocketAddr,
    ) -> io::Result<Option<TcpStream>> {
        let (stream, answer) = self.request(host, TunnelRequest::Connect { dialler, to }).await?;
        Ok((answer == ACCEPTED).then_some(stream))
    }

    /// Sends a request, and returns the connection and the response's first byte.
    async fn request(
        &self,
        host: &OtherHost,
        request: TunnelRequest,
    ) -> io::Result<(TcpStream, u8)> {
        let json = serde_json::to_vec(&request)?;
        let length = u8::try_from(json.len()).expect("a request has a name and an address");
        let header = [self.secret.as_bytes(), &[length], &json].concat();

        let mut attempts = 1;
        loop {
            let mut stream = TcpStream::connect(host.tunnel).await?;
            let written = stream.write_all(&header).await;
            let answer = stream.read_u8().await;
            match written.and(answer) {
                Ok(answer) => return Ok((stream, answer)),
                Err(error) if attempts == ATTEMPTS => return Err(error),
                Err(_) => attempts += 1,
            }
        }
    }

    /// Returns the other hosts' addresses, each paired with a node on that host. Skips addresses
    /// that this machine also has.
    pub(super) fn bypass_addresses(&self) -> io::Result<BTreeSet<(IpAddr, NodeId)>> {
        let own = own_addresses()?;
        let mut addresses = BTreeSet::new();
        for host in &self.hosts {
            for address in host.addresses.iter().filter(|address| !own.contains(address)) {
                addresses.extend(host.ports.iter().map(|(node, _)| (*address, *node)));
            }
        }
        Ok(addresses)
    }

    /// Checks that every host responds, by asking it for an address that it will refuse.
    async fn check(&self) -> anyhow::Result<()> {
        let refused = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        for host in &self.hosts {
            let answer = match timeout(TIMEOUT, self.dial(host, None, refused)).await {
                Ok(answer) => answer,
                Err(_) => Err(io::ErrorKind::TimedOut.into()),
            };
            if let Err(error) = answer {
                bail!("cannot reach host {} at {}: {error}", host.name, host.tunnel);
            }
        }
        Ok(())
    }
}

impl Proxies {
    /// Returns the proxies between nodes.
    pub fn proxy_routes(&self) -> Vec<ProxyRoute> {
        let mut routes = Vec::new();
        for (&(dialler, upstream), proxy) in &self.shared.routes().listeners {
            let Proxy { address, acceptor, .. } = *proxy;
            routes.push(ProxyRoute { address, dialler, acceptor, upstream });
        }
        routes
    }

    /// Opens the same proxies that another machine has.
    pub fn open_proxies(&self, routes: Vec<ProxyRoute>) -> Result<(), NetworkError> {
        for ProxyRoute { address, dialler, acceptor, upstream } in routes {
            let dialler = dialler.map(Party::Node);
            let kind = ListenerKind::Host;
            self.open_at(address, ListenerConfig { dialler, acceptor, upstream, kind })?;
        }
        Ok(())
    }

    /// Makes the nodes on other hosts reachable at their own addresses. Only call this once.
    ///
    /// # Errors
    ///
    /// If a host doesn't respond, or one of the addresses is in use here.
    pub async fn join_hosts(&self, secret: String, hosts: Vec<OtherHost>) -> anyhow::Result<()> {
        let tunnels = self.shared.tunnels.get_or_init(|| Tunnels { secret, hosts });
        tunnels.check().await?;

        let ports: BTreeSet<_> = tunnels.hosts.iter().flat_map(|host| host.ports.clone()).collect();
        for (acceptor, upstream) in ports {
            let kind = ListenerKind::Remote;
            self.open_at(upstream, ListenerConfig { dialler: None, acceptor, upstream, kind })?;

            let host = self.shared.host_of(upstream).expect("the port is one of a host");
            let (stream, first) = tunnels.request(host, TunnelRequest::Follow(upstream)).await?;
            self.shared.upstreams.set_open(upstream, first == ACCEPTED);
            self.shared.routes().followers.spawn(follow(self.shared.clone(), upstream, stream));
        }
        Ok(())
    }

    /// Waits until another host cannot be reached, and returns the error to report.
    pub async fn loses_host(&self) -> anyhow::Error {
        let Some(tunnels) = self.shared.tunnels.get() else { return std::future::pending().await };
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(error) = tunnels.check().await {
                return error;
            }
        }
    }

    /// Accepts tunnels to `ports` from callers that know the secret, for as long as the runtime
    /// exists. Returns the listening address.
    pub async fn accept_tunnels(
        &self,
        address: SocketAddr,
        secret: &str,
        ports: &[(NodeId, SocketAddr)],
    ) -> anyhow::Result<SocketAddr> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("cannot listen at {address}"))?;
        let address = listener.local_addr()?;

        let server = Arc::new(TunnelServer {
            shared: self.shared.clone(),
            address,
            secret: secret.to_string(),
            ports: ports.to_vec(),
        });
        tokio::spawn(server.accept_callers(listener));
        Ok(address)
    }

    /// Opens a proxy at an address that was chosen elsewhere.
    fn open_at(&self, address: SocketAddr, config: ListenerConfig) -> Result<(), NetworkError> {
        let what = config.name();
        let ListenerConfig { dialler, acceptor, kind, .. } = config;
        let proxy = Proxy::open(self.shared.clone(), config, Arc::default(), address)
            .map_err(|source| NetworkError::Listen { address, what, source })?;

        let mut routes = self.shared.routes();
        if let Some(sink) = kind.udp_sink(address) {
            let from = match dialler {
                Some(Party::Node(node)) => Some(node),
                Some(Party::Clients) | None => None,
            };
            routes.sinks.push((NetworkFinding::DroppedUdp { from, to: acceptor }, sink));
        }
        routes.for_hosts.push(proxy);
        Ok(())
    }
}

/// Reads the responses to [`TunnelRequest::Follow`] until the host is gone.
async fn follow(shared: Arc<SharedState>, port: SocketAddr, mut stream: TcpStream) {
    while let Ok(answer) = stream.read_u8().await {
        shared.upstreams.set_open(port, answer == ACCEPTED);
    }
}

/// A listener for tunnels.
struct TunnelServer {
    shared: Arc<SharedState>,
    address: SocketAddr,
    secret: String,
    ports: Vec<(NodeId, SocketAddr)>,
}

impl TunnelServer {
    /// Serves each caller in its own task. Never returns.
    async fn accept_callers(self: Arc<Self>, listener: TcpListener) {
        // The callers that haven't sent the secret yet, oldest first. Dropping an entry closes that
        // caller's connection.
        let mut unauthenticated: VecDeque<oneshot::Sender<()>> = VecDeque::new();
        loop {
            let (stream, caller) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.shared.note_failure("a tunnel", &error);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                }
            };

            unauthenticated.retain(|waiting| !waiting.is_closed());
            if unauthenticated.len() == UNAUTHENTICATED_MAX {
                unauthenticated.pop_front();
                // Let the displaced caller's task close its connection before we accept more.
                tokio::task::yield_now().await;
            }

            let (waiting, displaced) = oneshot::channel();
            unauthenticated.push_back(waiting);
            tokio::spawn(self.clone().serve(stream, caller, displaced));
        }
    }

    /// Checks a caller's secret, and executes its request. `displaced` cancels the wait for the
    /// secret if too many newer callers are waiting.
    async fn serve(
        self: Arc<Self>,
        mut stream: TcpStream,
        caller: SocketAddr,
        displaced: oneshot::Receiver<()>,
    ) -> io::Result<()> {
        let mut secret = vec![0; self.secret.len()];
        // Don't report a caller that sends nothing. It may be a proxy whose connection was reset.
        tokio::select! {
            biased;
            read = timeout(TIMEOUT, stream.read_exact(&mut secret)) => read??,
            _ = displaced => return Ok(()),
        };
        if !self.is_secret(&secret) {
            let link = format!("the tunnel at {}", self.address);
            let caller = format!("{caller}, without the secret");
            self.shared.report(UnknownPeer { link, caller });
            return Ok(());
        }

        // The request is JSON, after one byte with its length.
        let mut request = vec![0; stream.read_u8().await?.into()];
        stream.read_exact(&mut request).await?;
        match serde_json::from_slice(&request)? {
            TunnelRequest::Connect { dialler, to } => self.relay(stream, dialler, to).await,
            // Keep telling the caller whether a node listens at this port.
            TunnelRequest::Follow(port) => self.report_listening(stream, port).await,
        }
    }

    /// Compares `received` with the secret, which must have the same length. We compare in constant
    /// time, so that timing doesn't reveal how many bytes match.
    fn is_secret(&self, received: &[u8]) -> bool {
        let pairs = received.iter().zip(self.secret.bytes());
        let differing_bits = pairs.fold(0, |bits, (a, b)| bits | (a ^ b));
        differing_bits == 0
    }

    /// Handles [`TunnelRequest::Follow`].
    async fn report_listening(&self, mut stream: TcpStream, port: SocketAddr) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut listens = self.shared.upstreams.watch(port);
        loop {
            let answer = if *listens.borrow_and_update() { ACCEPTED } else { REFUSED };
            stream.write_u8(answer).await?;
            listens.changed().await.map_err(io::Error::other)?;
        }
    }

    /// Handles a [`TunnelRequest::Connect`] that a proxy on another machine sent over `stream` on
    /// behalf of `dialler`. If `to` is a local node's port, we connect to it and copy bytes both
    /// ways.
    async fn relay(
        &self,
        mut stream: TcpStream,
        dialler: Option<Party>,
        to: SocketAddr,
    ) -> io::Result<()> {
        let Some(&(acceptor, _)) = self.ports.iter().find(|(_, port)| *port == to) else {
            return stream.write_u8(REFUSED).await;
        };
        let mut node = match timeout(DIAL_TIMEOUT, self.shared.dial_here(to)).await? {
            Ok(node) => node,
            Err(error) => {
                self.shared.note_failure("a tunnel", &error);
                return stream.write_u8(REFUSED).await;
            }
        };

        // During a cut, the proxy on the other machine stops the bytes. But our socket to the node
        // would still acknowledge the node's packets, so we put it under the link's filter for as
        // long as `_filtered` lives.
        let socket = Arc::new(node.as_fd().try_clone_to_owned()?);
        let links = dialler.and_then(|dialler| self.shared.link_pair(dialler, acceptor));
        let _filtered = links.map(|links| links.inbound.filter.add(socket));

        for end in [&stream, &node] {
            end.set_nodelay(true)?;
            // With a linger time of zero, closing a socket resets it. So if one end fails, both are
            // reset.
            end.set_zero_linger()?;
        }

        stream.write_u8(ACCEPTED).await?;
        copy_bidirectional(&mut stream, &mut node).await?;

        // Both directions closed gracefully, so there is no need for a reset.
        for end in [&stream, &node] {
            setsockopt(end, sockopt::Linger, &nix::libc::linger { l_onoff: 0, l_linger: 0 })?;
        }
        Ok(())
    }
}

/// Returns the addresses of this machine's interfaces.
pub(crate) fn own_addresses() -> io::Result<Vec<IpAddr>> {
    let addresses = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        v4.or(address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
    });
    Ok(addresses.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linux::address::RunAddress;

    #[tokio::test]
    async fn a_tunnel_needs_the_secret_and_leads_only_to_the_ports_of_nodes() {
        let (network, mut unknown) = Proxies::new(Arc::new(RunAddress::take().unwrap()));
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let (node, other) =
            (TcpListener::bind(any).await.unwrap(), TcpListener::bind(any).await.unwrap());
        let (port, other) = (node.local_addr().unwrap(), other.local_addr().unwrap());
        let tunnel = network.accept_tunnels(any, "secret", &[(NodeId(1), port)]).await.unwrap();
        let host = OtherHost { name: "a".into(), tunnel, addresses: Vec::new(), ports: Vec::new() };
        let knowing = |secret: &str| Tunnels { secret: secret.into(), hosts: Vec::new() };

        assert!(knowing("sekret").dial(&host, None, port).await.is_err());
        assert!(unknown.recv().await.unwrap().caller.ends_with("without the secret"));
        assert!(knowing("secret").dial(&host, None, other).await.unwrap().is_none());
        let mut stream = knowing("secret").dial(&host, None, port).await.unwrap().unwrap();
        stream.write_u8(7).await.unwrap();
        let (mut accepted, _) = node.accept().await.unwrap();
        assert_eq!(accepted.read_u8().await.unwrap(), 7);
        accepted.set_zero_linger().unwrap();
        drop(accepted);
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn silent_callers_displace_each_other_and_keep_no_peer_out() {
        let (network, _unknown) = Proxies::new(Arc::new(RunAddress::take().unwrap()));
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let tunnel = network.accept_tunnels(any, "secret", &[]).await.unwrap();
        let mut silent = Vec::new();
        for _ in 0..=UNAUTHENTICATED_MAX {
            silent.push(TcpStream::connect(tunnel).await.unwrap());
        }
        assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0);
        // Had the first one merely timed out, the second would be closed too.
        let request =
            serde_json::to_vec(&TunnelRequest::Connect { dialler: None, to: any }).unwrap();
        silent[1]
            .write_all(&[&b"secret"[..], &[request.len() as u8], &request].concat())
            .await
            .unwrap();
        assert_eq!(silent[1].read_u8().await.unwrap(), 0);

        let host = OtherHost { name: "a".into(), tunnel, addresses: Vec::new(), ports: Vec::new() };
        Tunnels { secret: "secret".into(), hosts: vec![host] }.check().await.unwrap();
    }
}
