//! Drops, duplicates and reorders the packets of a link between two network namespaces.
//!
//! Datagrams pass the relays of `udp` anyway. TCP packets are disturbed between the sending node
//! and the proxy that has the receiver's address in the sender's namespace:
//!
//! 1. A route gives all packets to that address a time to live of 1.
//! 2. The sockets of the proxies discard such packets (`IP_MINTTL`, RFC 5082).
//! 3. A raw socket has received a copy, which is sent again with a normal time to live: never,
//!    once, twice, or late.
//!
//! So the node's own TCP misses acknowledgements, retransmits and slows down. This needs neither
//! netem nor a firewall. A route cannot tell the links apart that share 127.0.0.1, so the bytes sent
//! there are only counted.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::RcvBuf;
use rand::RngExt as _;
use rand_xoshiro::rand_core::SeedableRng as _;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::seed::Stream;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;

use super::link_state::LinkState;
use super::timer;
use crate::testbed::host::local::namespace::{DIVERTED_TTL, Namespace, SocketKind};

/// The time to live of a packet that is sent again.
const NORMAL_TTL: u8 = 64;

/// The size asked for the buffer of the raw socket. If it overflows, packets are lost uncounted.
const RECEIVE_BUFFER: usize = 8 << 20;

/// The probabilities with which a fault disturbs each packet, in hundredths of a percent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacketProfile {
    /// The packet is dropped.
    pub loss: u16,
    /// The packet is delivered twice.
    pub duplicate: u16,
    /// The packet is held back, so that later ones can overtake it.
    pub reorder: u16,
    /// How long such a packet is held back.
    pub hold: Duration,
    /// The seed of the random choices.
    pub seed: u64,
}

/// The packets of one protocol that were sent on a link under a [`PacketProfile`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PacketStats {
    /// All packets.
    pub sent: u64,
    /// Those that were dropped.
    pub dropped: u64,
    /// Those that were delivered more than once.
    pub duplicated: u64,
    /// Those that were delivered after a later packet of the link.
    pub reordered: u64,
}

impl PacketStats {
    /// Combines each counter with that of `other`.
    pub fn zip(self, other: PacketStats, combine: fn(u64, u64) -> u64) -> PacketStats {
        PacketStats {
            sent: combine(self.sent, other.sent),
            dropped: combine(self.dropped, other.dropped),
            duplicated: combine(self.duplicated, other.duplicated),
            reordered: combine(self.reordered, other.reordered),
        }
    }
}

/// The packet faults of one link.
#[derive(Debug, Default)]
pub(super) struct PacketFaults {
    profiles: Vec<(PacketProfile, Stream)>,
    /// Dropping this ends the task that forwards TCP packets.
    tcp: Option<oneshot::Sender<()>>,
    /// The number of the latest packet that was sent, and the highest that was delivered.
    sent: u64,
    delivered: u64,
}

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Tcp,
    Udp,
}

/// What happens to one packet.
struct Decision {
    number: u64,
    is_dropped: bool,
    copies: usize,
    hold: Duration,
}

impl PacketFaults {
    /// Decides about the next packet. Returns `None` if no fault is active.
    fn decide(&mut self) -> Option<Decision> {
        self.sent += 1;
        let mut decision =
            Decision { number: self.sent, is_dropped: false, copies: 1, hold: Duration::ZERO };
        for (profile, rng) in &mut self.profiles {
            let mut happens = |hundredths: u16| rng.random_ratio(hundredths.into(), 10_000);
            decision.is_dropped |= happens(profile.loss);
            decision.copies += usize::from(happens(profile.duplicate));
            if happens(profile.reorder) {
                decision.hold += profile.hold;
            }
        }
        (!self.profiles.is_empty()).then_some(decision)
    }
}

/// Applies a profile to the link from the node in `sender` to the node at `receiver`.
pub(super) fn add(
    link: &Arc<LinkState>,
    sender: &Namespace,
    receiver: Ipv4Addr,
    profile: PacketProfile,
) -> io::Result<()> {
    let mut faults: MutexGuard<'_, PacketFaults> = link.packet_faults();
    if faults.tcp.is_none() {
        let (copies, output) = (raw(sender, SocketKind::RawTcp)?, raw(sender, SocketKind::RawIp)?);
        setsockopt(&copies, RcvBuf, &RECEIVE_BUFFER)?;
        rustix::net::bind(&copies, &SocketAddr::from((receiver, 0)))?;
        let (copies, (stop, stopped)) = (UdpSocket::from_std(copies)?, oneshot::channel());
        sender.divert(receiver, true)?;
        tokio::spawn(forward_tcp(link.clone(), copies, Arc::new(output), receiver, stopped));
        faults.tcp = Some(stop);
    }
    // Otherwise all links of a fault would lose the same packets.
    let seed =
        profile.seed ^ u64::from(sender.address().ip().to_bits() ^ receiver.to_bits().swap_bytes());
    faults.profiles.push((profile, Stream::seed_from_u64(seed)));
    Ok(())
}

/// Undoes one [`add`]. Packets that are held back keep their due time.
pub(super) fn remove(
    link: &LinkState,
    sender: &Namespace,
    receiver: Ipv4Addr,
    profile: PacketProfile,
) -> io::Result<()> {
    let mut faults = link.packet_faults();
    if let Some(index) = faults.profiles.iter().position(|(known, _)| *known == profile) {
        faults.profiles.remove(index);
    }
    if faults.profiles.is_empty() && faults.tcp.is_some() {
        sender.divert(receiver, false)?;
        faults.tcp = None;
    }
    Ok(())
}

/// Opens a raw socket. The type for UDP only needs it to send and receive datagrams.
fn raw(namespace: &Namespace, kind: SocketKind) -> io::Result<std::net::UdpSocket> {
    let socket = std::net::UdpSocket::from(namespace.socket(kind)?);
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Delivers one packet as the faults of its link decide. `send` delivers a copy, and returns
/// whether it did.
pub(super) fn carry(
    link: &Arc<LinkState>,
    protocol: Protocol,
    send: impl Fn() -> bool + Send + 'static,
) {
    let decision = link.packet_faults().decide();
    let Some(Decision { number, is_dropped, copies, hold }) = decision else {
        send();
        return;
    };
    count(
        link,
        protocol,
        PacketStats { sent: 1, dropped: is_dropped.into(), ..Default::default() },
    );
    if is_dropped {
        return;
    }
    let link = link.clone();
    let deliver = move || {
        let delivered = (0..copies).filter(|_| send()).count();
        if delivered > 0 {
            let mut faults = link.packet_faults();
            let is_overtaken = faults.delivered > number && !hold.is_zero();
            faults.delivered = faults.delivered.max(number);
            let (duplicated, reordered) = ((delivered > 1).into(), is_overtaken.into());
            count(&link, protocol, PacketStats { duplicated, reordered, ..Default::default() });
        }
    };
    if hold.is_zero() {
        return deliver();
    }
    tokio::spawn(async move {
        // The timer's thread never drops an alarm.
        let _ = timer::at(Instant::now() + hold).await;
        deliver();
    });
}

fn count(link: &LinkState, protocol: Protocol, more: PacketStats) {
    link.count(|counters| {
        let stats = match protocol {
            Protocol::Tcp => &mut counters.tcp_packets,
            Protocol::Udp => &mut counters.udp_packets,
        };
        *stats = stats.zip(more, u64::saturating_add);
    });
}

/// Sends the diverted TCP packets of a link again, until `stopped`.
async fn forward_tcp(
    link: Arc<LinkState>,
    copies: UdpSocket,
    output: Arc<std::net::UdpSocket>,
    receiver: Ipv4Addr,
    mut stopped: oneshot::Receiver<()>,
) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        let length = tokio::select! {
            // First those that were diverted just before the heal.
            biased;
            Ok(length) = copies.recv(&mut buffer) => length,
            _ = &mut stopped => return,
        };
        if let Some(packet) = undiverted(&buffer[..length]) {
            let output = output.clone();
            carry(&link, Protocol::Tcp, move || output.send_to(&packet, (receiver, 0)).is_ok());
        }
    }
}

/// Returns a diverted IPv4 packet with a normal time to live, or `None` for any other packet. It
/// fills in the TCP checksum (RFC 9293, section 3.1), which the loopback device leaves open.
fn undiverted(packet: &[u8]) -> Option<Vec<u8>> {
    // Offsets in the IP header, and in the TCP header.
    const TTL: usize = 8;
    const ADDRESSES: std::ops::Range<usize> = 12..20;
    const CHECKSUM: usize = 16;
    const PROTOCOL_TCP: u8 = 6;
    if *packet.get(TTL)? != DIVERTED_TTL {
        return None;
    }
    let mut packet = packet.to_vec();
    packet[TTL] = NORMAL_TTL;
    let tcp = usize::from(packet[0] & 0xf) * 4;
    let checksum = tcp + CHECKSUM..tcp + CHECKSUM + 2;
    packet.get_mut(checksum.clone())?.fill(0);
    let length = u16::try_from(packet.len() - tcp).ok()?.to_be_bytes();
    let covered = [&packet[ADDRESSES], &[0, PROTOCOL_TCP], &length, &packet[tcp..]].concat();
    let word = |pair: &[u8]| u32::from(pair[0]) << 8 | u32::from(pair.get(1).copied().unwrap_or(0));
    let mut sum: u32 = covered.chunks(2).map(word).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    packet[checksum].copy_from_slice(&(!(sum as u16)).to_be_bytes());
    Some(packet)
}
