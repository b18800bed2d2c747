//! One connection through a proxy: dials the node, runs a pump in each direction, and closes both
//! sockets.
//!
//! For example, when n1 connects to the proxy for n2, n1 is the *dialler* and n2 the *acceptor*. We
//! open a second connection to n2's real port. One pump then copies bytes under the rules for link
//! `n1->n2`, and the other under the rules for `n2->n1`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{Either, select};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding, Party};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::SharedState;
use super::link_state::{Disconnect, LinkState};
use super::pump::{FailedEnd, Pump};
use super::request_watch::{Carries, RequestWatch};
use super::socket_filter::Filtered;
use crate::network::CutAction;

/// How long the acceptor's kernel may take to accept a connection. On loopback that is immediate,
/// unless the acceptor is paused and its backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection's two links, one for each direction.
pub(super) struct LinkPair {
    /// From the dialler to the acceptor.
    pub(super) outbound: Arc<LinkState>,
    /// From the acceptor to the dialler.
    pub(super) inbound: Arc<LinkState>,
}

impl LinkPair {
    /// Returns private links that no fault can affect.
    pub(super) fn exempt(acceptor: NodeId) -> LinkPair {
        LinkPair {
            outbound: Arc::new(LinkState::new(Link::to_node(acceptor))),
            inbound: Arc::new(LinkState::new(Link::to_clients(acceptor))),
        }
    }

    fn both(&self) -> [&Arc<LinkState>; 2] {
        [&self.outbound, &self.inbound]
    }

    /// Returns the first link on which a handshake would be lost.
    pub(super) fn dropping(&self) -> Option<&Arc<LinkState>> {
        self.both().into_iter().find(|link| link.drops_packets())
    }

    pub(super) fn rejects(&self) -> bool {
        self.outbound.action() == Some(CutAction::Reject)
    }

    /// Waits while a cut drops packets. The kernel may have completed the dialler's handshake just
    /// before the cut, and then no socket sees a packet to drop, so we count the handshake here.
    async fn await_handshake_possible(&self) {
        if let Some(link) = self.dropping() {
            link.counters().dropped += 1;
        }

        while let Some(link) = self.dropping() {
            link.watch()
                .wait_for(|action| matches!(action, None | Some(CutAction::Stall)))
                .await
                .ok();
        }
    }
}

/// A connection's destination.
pub(super) struct Upstream {
    pub(super) shared: Arc<SharedState>,
    /// `None` if no fault affects the connection.
    pub(super) dialler: Option<Party>,
    pub(super) acceptor: NodeId,
    /// The acceptor's real address.
    pub(super) address: SocketAddr,
}

impl Upstream {
    async fn connect(&self) -> io::Result<TcpStream> {
        let Some(namespace) = self.shared.namespace(self.acceptor) else {
            return self.shared.dial(self.address).await;
        };

        let address = namespace.locate(self.address);
        let socket = tokio::task::spawn_blocking(move || namespace.unconnected()).await??;
        socket.set_nonblocking(true)?;
        let socket = TcpSocket::from_std_stream(socket);
        // Otherwise a client would seem to connect from the acceptor's own address.
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        socket.connect(address).await
    }
}

/// Our socket to one party in a connection.
struct End {
    stream: Arc<TcpStream>,
    filtered: Filtered,
}

impl End {
    /// `link` is the link that this party sends on.
    fn new(stream: TcpStream, link: &LinkState) -> End {
        let stream = Arc::new(stream);
        End { filtered: link.filter.add(stream.clone()), stream }
    }
}

/// Forwards one connection from the *dialler*, which connected to the proxy, to the *acceptor*, the
/// node behind the proxy. Returns when the connection closes or a fault breaks it. A fault either
/// resets both ends, or resets one end to leave the connection half open. Canceling the future
/// resets both ends, and discards all pending bytes.
///
/// # Errors
///
/// If dialling the acceptor failed for a reason other than a refusal.
pub(super) async fn forward(
    dialler: TcpStream,
    upstream: &Upstream,
    links: LinkPair,
    forwarded: &AtomicU64,
) -> io::Result<()> {
    let mut outbound_fault = links.outbound.disconnects();
    let mut inbound_fault = links.inbound.disconnects();
    let dialler = End::new(dialler, &links.outbound);
    // The forwarding future stores the acceptor's end here, so that the end stays open when a fault
    // cancels the future.
    let acceptor = OnceLock::new();
    let forwarding = forward_until_closed(&dialler.stream, &acceptor, upstream, &links, forwarded);

    let disconnect = tokio::select! {
        biased;
        ended = forwarding => return ended,
        _ = outbound_fault.changed() => outbound_fault.borrow().clone(),
        _ = inbound_fault.changed() => inbound_fault.borrow().clone(),
    };

    // From here on, dropping either end resets it.
    let mut ends = [Some(dialler), acceptor.into_inner()];
    for end in ends.iter().flatten() {
        end.stream.set_zero_linger().ok();
    }

    // Dropping `outbound_fault` and `inbound_fault` tells the injector that the fault has taken
    // effect. So we must first update the counters, which are the fault's evidence.
    let Some(Disconnect::HalfOpen { by, mut healed }) = disconnect else {
        // The fault is a reset. Returning drops both ends, which resets them.
        for link in links.both() {
            link.counters().connections_reset += 1;
        }
        return Ok(());
    };
    // Reset our connection to the party `by`, and make the other end ignore all packets.
    leave_half_open(&mut ends, by, &links);
    drop((outbound_fault, inbound_fault));

    // After the heal, the other host responds to the survivor's next packet with a reset.
    healed.changed().await.ok();
    if let Some(survivor) = ends.iter().flatten().next() {
        survivor.filtered.await_next_drop().await;
    }
    Ok(())
}

/// Drops our connection to the party `by`, and makes the other end ignore all packets. `ends` holds
/// the dialler's end and then the acceptor's.
fn leave_half_open(ends: &mut [Option<End>; 2], by: Party, links: &LinkPair) {
    let [dialler, acceptor] = ends;
    let is_by_dialler = links.outbound.link().from == by;
    let (reset, survivor) = if is_by_dialler { (dialler, acceptor) } else { (acceptor, dialler) };

    *reset = None;
    if let Some(survivor) = survivor {
        // The kernel may still be delaying an acknowledgement. Without it, the survivor would
        // retransmit its last request after the heal, and be woken by our reset.
        survivor.stream.set_quickack(true).ok();
        survivor.filtered.drop_always();
    }
    for link in links.both() {
        link.counters().connections_half_open += 1;
    }
}

/// Dials the acceptor, stores its end in `acceptor`, and runs both pumps until they finish.
async fn forward_until_closed(
    dialler: &TcpStream,
    acceptor: &OnceLock<End>,
    upstream: &Upstream,
    links: &LinkPair,
    forwarded: &AtomicU64,
) -> io::Result<()> {
    let Some(connected) = dial(upstream, links).await? else { return dialler.set_zero_linger() };
    let acceptor = &*acceptor.get_or_init(|| End::new(connected, &links.inbound)).stream;
    let mut ends = ResetOnDrop { dialler, acceptor, graceful: false };
    acceptor.set_nodelay(true)?;

    let watch = upstream.dialler.map(|_| RequestWatch {
        breakpoints: &upstream.shared.breakpoints,
        caller: links.outbound.link().from,
        server: upstream.acceptor,
        conversation: Default::default(),
    });
    let outbound = Pump::new(dialler, acceptor, &links.outbound, Some(forwarded));
    let inbound = Pump::new(acceptor, dialler, &links.inbound, None);

    let outbound = pin!(outbound.carrying(watch.as_ref().map(Carries::Requests)).run());
    let inbound = pin!(inbound.carrying(watch.as_ref().map(Carries::Replies)).run());
    let (Either::Left((ended, other)) | Either::Right((ended, other))) =
        select(outbound, inbound).await;
    ends.graceful = both_close_gracefully(ended, other).await;
    Ok(())
}

/// Connects to the acceptor (the node behind the proxy) on behalf of a dialler that we have
/// accepted. Waits for as long as a cut drops packets. Returns `None` if a cut rejects the
/// connection, or if the node doesn't accept it.
async fn dial(upstream: &Upstream, links: &LinkPair) -> io::Result<Option<TcpStream>> {
    // A listener that several nodes share stays open during a cut, so we have to refuse the
    // connection here.
    if links.rejects() {
        links.outbound.counters().refused += 1;
        return Ok(None);
    }
    links.await_handshake_possible().await;

    // The kernel completed the dialler's handshake immediately. Add the round trip that it would
    // have taken on this link.
    let handshake: Duration = links.both().iter().map(|link| link.shaper().distance()).sum();
    if !handshake.is_zero() {
        tokio::time::sleep(handshake).await;
    }

    match timeout(CONNECT_TIMEOUT, upstream.connect()).await {
        Ok(Ok(connected)) if !is_self_connected(&connected) => Ok(Some(connected)),
        Ok(Err(error)) if error.kind() != io::ErrorKind::ConnectionRefused => Err(error),
        // The node didn't accept: it refused, we timed out, or the socket connected to itself,
        // which can only happen on a closed port.
        Ok(_) | Err(_) => {
            // The proxy has already accepted this connection, which a real network would have refused.
            if let Some(Party::Node(_)) = upstream.dialler {
                upstream.shared.findings.lock().insert(NetworkFinding::LateRefusal);
            }
            // Check right away which node ports are closed, so that their proxies stop accepting.
            upstream.shared.upstreams.refresh()?;
            Ok(None)
        }
    }
}

/// Returns whether both directions closed gracefully. If this direction's source failed, we don't
/// wait for the other direction, because it writes to that same socket.
async fn both_close_gracefully(
    ended: Result<(), FailedEnd>,
    other: impl Future<Output = Result<(), FailedEnd>>,
) -> bool {
    match ended {
        Ok(()) => other.await.is_ok(),
        Err(FailedEnd::Source) => false,
        Err(FailedEnd::Sink) => {
            // The other direction reads from the failed socket, so it will finish on its own.
            let _ = other.await;
            false
        }
    }
}

/// Detects a TCP self-connection: if nothing listens on a local port and the kernel picks that port
/// as the source port, the socket connects to itself.
fn is_self_connected(stream: &TcpStream) -> bool {
    match (stream.local_addr(), stream.peer_addr()) {
        (Ok(local), Ok(peer)) => local == peer,
        _ => true,
    }
}

/// A connection's two sockets. Unless both directions closed gracefully, dropping this resets them,
/// so that the kernel can't deliver buffered bytes later.
struct ResetOnDrop<'a> {
    dialler: &'a TcpStream,
    acceptor: &'a TcpStream,
    graceful: bool,
}

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        if !self.graceful {
            // This fails only if the socket is already dead.
            let _ = self.dialler.set_zero_linger();
            let _ = self.acceptor.set_zero_linger();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Regression test: if this was the link's only traffic, the partition seemed to have no effect.
    #[test]
    fn a_handshake_that_waits_for_the_heal_counts_as_dropped() {
        let links = LinkPair::exempt(NodeId(1));
        assert!(links.await_handshake_possible().now_or_never().is_some());
        assert_eq!(links.outbound.evidence().dropped, 0);

        links.outbound.change_cuts(|cuts| cuts.add(CutAction::Drop));
        assert!(links.await_handshake_possible().now_or_never().is_none());
        assert_eq!(links.outbound.evidence().dropped, 1);
    }
}
