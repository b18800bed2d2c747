//! Detects nodes that look in their own namespace for another node, or for a service on the
//! machine.
//!
//! Each namespace has its own `localhost`. A store that expects its peers there can't replicate,
//! and we must not blame it for that. For example, if n1 tries to reach n2 at `127.0.0.1:7002`, the
//! kernel responds on n1's loopback interface with a TCP reset (or an ICMP error for UDP). We
//! capture that, see that it is n2 that listens on port 7002, and report a finding.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use etherparse::{LaxSlicedPacket, SlicedPacket, TransportSlice};
use nix::libc::{BPF_ABS, BPF_B, BPF_H, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
use socket2::{SockFilter, SockRef};
use splitbrain_history::operation::NodeId;
use splitbrain_record::NetworkFinding;

use super::packet::{Control, Kind, Packet};
use crate::linux::namespace::{Namespace, SocketKind};
use crate::linux::packet_socket::OFFLOAD_HEADER;
use crate::network::diag::{LISTENING, SockDiag};

/// The most refused addresses that we remember.
const ATTEMPTS_MAX: usize = 256;

/// Accepts ICMP, and TCP segments with sequence number 0, which is what a refusal has. Without this
/// filter, the socket would copy all client traffic.
const FILTER: [SockFilter; 12] = [
    load(BPF_H, 12), // The EtherType.
    skip_if(0x86dd, 4, 0),
    load(BPF_B, 23), // IPv4: the protocol.
    skip_if(1, 6, 0),
    load(BPF_W, 38), // IPv4: the sequence number.
    skip_if(0, 4, 5),
    load(BPF_B, 20), // IPv6: the protocol.
    skip_if(58, 2, 0),
    load(BPF_W, 58), // IPv6: the sequence number.
    skip_if(0, 0, 1),
    SockFilter::new(BPF_RET as u16, 0, 0, u32::MAX),
    SockFilter::new(BPF_RET as u16, 0, 0, 0),
];

const fn load(size: u32, offset: u32) -> SockFilter {
    SockFilter::new((BPF_LD | BPF_ABS | size) as u16, 0, 0, offset)
}

const fn skip_if(value: u32, if_equal: u8, otherwise: u8) -> SockFilter {
    SockFilter::new((BPF_JMP | BPF_JEQ) as u16, if_equal, otherwise, value)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Protocol {
    Tcp,
    Udp,
}

/// A local address that refused a node's connection or datagram.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Attempt {
    from: NodeId,
    protocol: Protocol,
    address: SocketAddr,
}

/// Who we have seen listening on a refused port. A later variant replaces an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Listener {
    Unknown,
    Machine,
    Other(NodeId),
    /// The node itself, so it just connected too early.
    Own,
}

pub(super) struct Refusals {
    loopbacks: BTreeMap<NodeId, OwnedFd>,
    socket_tables: BTreeMap<NodeId, SockDiag>,
    attempts: BTreeMap<Attempt, Listener>,
}

impl Refusals {
    pub(super) fn open(namespaces: &BTreeMap<NodeId, Namespace>) -> io::Result<Refusals> {
        let mut loopbacks = BTreeMap::new();
        let mut socket_tables = BTreeMap::new();
        for (&node, namespace) in namespaces {
            let loopback = namespace.socket(SocketKind::Loopback)?;
            SockRef::from(&loopback).attach_filter(&FILTER)?;
            loopbacks.insert(node, loopback);
            socket_tables.insert(node, SockDiag::inside(namespace)?);
        }
        Ok(Refusals { loopbacks, socket_tables, attempts: BTreeMap::new() })
    }

    /// Reads the new refusals, and looks for the listeners that the nodes were trying to reach.
    pub(super) fn update(&mut self) -> io::Result<()> {
        let mut buffer = [0; 2048];
        for (&from, loopback) in &self.loopbacks {
            while let Ok(length) = nix::unistd::read(loopback, &mut buffer) {
                if let Some(attempt) = refused(from, &buffer[..length])
                    && !attempt.is_to_node_address()
                    && self.attempts.len() < ATTEMPTS_MAX
                {
                    self.attempts.entry(attempt).or_insert(Listener::Unknown);
                }
            }
        }

        for (attempt, listener) in &mut self.attempts {
            if *listener != Listener::Own {
                *listener = attempt.listener(&mut self.socket_tables)?.max(*listener);
            }
        }
        Ok(())
    }

    pub(super) fn findings(&self) -> Vec<NetworkFinding> {
        let mut findings = Vec::new();
        for (&Attempt { from, address, .. }, &listener) in &self.attempts {
            findings.push(match listener {
                Listener::Other(to) => NetworkFinding::UnreachableNode { from, to, address },
                Listener::Machine => NetworkFinding::UnreachableService { from, address },
                Listener::Unknown | Listener::Own => continue,
            });
        }
        findings
    }
}

impl Attempt {
    /// Returns whether the attempt went to the node's own address, which is outside 127.0.0.0/16. A
    /// refusal there only means that the node is not listening yet, even if its peers use that port.
    fn is_to_node_address(&self) -> bool {
        matches!(self.address, SocketAddr::V4(address) if address.ip().octets()[1] != 0)
    }

    /// Returns who is listening on the refused port now.
    fn listener(&self, socket_tables: &mut BTreeMap<NodeId, SockDiag>) -> io::Result<Listener> {
        let mut found = Listener::Unknown;
        for (&node, table) in socket_tables {
            let sockets = match self.protocol {
                Protocol::Tcp => table.tcp(LISTENING)?,
                Protocol::Udp => table.udp()?,
            };
            if sockets.iter().any(|socket| socket.local.port() == self.address.port()) {
                let listener =
                    if node == self.from { Listener::Own } else { Listener::Other(node) };
                found = found.max(listener);
            }
        }

        if found == Listener::Unknown && self.is_served_by_machine()? {
            return Ok(Listener::Machine);
        }
        Ok(found)
    }

    fn is_served_by_machine(&self) -> io::Result<bool> {
        // Datagrams to the machine are name lookups and metrics, which a store can do without.
        if self.protocol == Protocol::Udp {
            return Ok(false);
        }

        let listeners = SockDiag::open()?.tcp(LISTENING)?;
        Ok(listeners.iter().any(|socket| self.would_reach(socket.local)))
    }

    /// Returns whether a listener bound to this address would have received the attempt.
    fn would_reach(&self, bound: SocketAddr) -> bool {
        bound == self.address || bound.ip().is_unspecified() && bound.port() == self.address.port()
    }
}

/// Returns the attempt that a frame refuses, if it is a refusal.
fn refused(from: NodeId, frame: &[u8]) -> Option<Attempt> {
    let packet = Packet::parse(frame)?;
    if let Kind::Tcp(segment) = packet.kind {
        if segment.control != Some(Control::Rst) {
            return None;
        }
        return Some(Attempt { from, protocol: Protocol::Tcp, address: segment.source });
    }

    // An ICMP error quotes the beginning of the refused datagram.
    let quoted = match SlicedPacket::from_ethernet(&frame[OFFLOAD_HEADER..]).ok()?.transport? {
        TransportSlice::Icmpv4(icmp) => icmp.payload(),
        TransportSlice::Icmpv6(icmp) => icmp.payload(),
        _ => return None,
    };
    let TransportSlice::Udp(udp) = LaxSlicedPacket::from_ip(quoted).ok()?.transport? else {
        return None;
    };
    let address = SocketAddr::new(packet.ips?.source, udp.destination_port());
    Some(Attempt { from, protocol: Protocol::Udp, address })
}
