//! The switch's ports, and the nodes behind them.

use std::io::IoSlice;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc, sockopt_impl};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;

use super::packet::Packet;
use crate::linux::interfaces::Mac;
use crate::linux::packet_socket::OFFLOAD_HEADER;

/// The switch's Ethernet address when the nodes share a bridge. Their neighbour tables send all
/// packets for other nodes to this address. No interface actually has it, so no kernel routes those
/// packets on its own.
pub(crate) const SWITCH_MAC: Mac = [2, b's', b'b', 0, 0, 1];

sockopt_impl!(
    /// A packet socket's counters since they were last read.
    Statistics,
    GetOnly,
    libc::SOL_PACKET,
    libc::PACKET_STATISTICS,
    libc::tpacket_stats
);

/// A node's network interface.
#[derive(Clone, Debug)]
pub(crate) struct Station {
    pub(crate) node: NodeId,
    /// The index of the port that this interface is behind.
    pub(crate) port: usize,
    pub(crate) mac: Mac,
    /// The addresses whose packets are sent to [`SWITCH_MAC`].
    pub(crate) diverted: Vec<IpAddr>,
}

/// A frame's sender and receiver, as station indices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) from: usize,
    pub(super) to: usize,
}

impl Route {
    pub(super) fn reverse(self) -> Route {
        Route { from: self.to, to: self.from }
    }
}

pub(super) struct Ports {
    sockets: Arc<[OwnedFd]>,
    stations: Vec<Station>,
    /// How many frames didn't fit in a socket's buffer.
    lost: u64,
}

impl Ports {
    pub(super) fn new(sockets: Arc<[OwnedFd]>, stations: Vec<Station>) -> Ports {
        Ports { sockets, stations, lost: 0 }
    }

    /// Returns one route for each node that a frame is addressed to. Returns nothing if the frame
    /// didn't come from a node.
    pub(super) fn routes(&self, port: usize, packet: &Packet<'_>) -> Vec<Route> {
        let is_sender =
            |station: &Station| station.port == port && station.mac == packet.source_mac;
        let Some(from) = self.stations.iter().position(is_sender) else { return Vec::new() };

        let mut routes = Vec::new();
        for (to, station) in self.stations.iter().enumerate() {
            let is_addressed = match packet.ips {
                Some(ips) if packet.destination_mac == SWITCH_MAC => {
                    station.diverted.contains(&ips.destination)
                }
                _ => packet.is_multicast() || packet.destination_mac == station.mac,
            };
            // Each container bridge is a separate network.
            let is_reachable = station.diverted.is_empty() || station.port == port;
            if is_addressed && is_reachable && to != from {
                routes.push(Route { from, to });
            }
        }
        routes
    }

    pub(super) fn node(&self, station: usize) -> NodeId {
        self.stations[station].node
    }

    pub(super) fn link(&self, route: Route) -> Link {
        Link::peers(self.node(route.from), self.node(route.to))
    }

    /// Returns whether both ends are on the same bridge. The bridge delivers frames directly unless
    /// they are addressed to [`SWITCH_MAC`].
    pub(super) fn is_bridged(&self, route: Route) -> bool {
        self.stations[route.from].port == self.stations[route.to].port
    }

    /// Sends a frame, using the route's Ethernet addresses.
    pub(super) fn send(&mut self, route: Route, frame: &[u8]) {
        let receiver = &self.stations[route.to];
        let (offload, ethernet) = frame.split_at(OFFLOAD_HEADER);
        let is_multicast = ethernet[0] & 1 == 1;
        let destination = if is_multicast { &ethernet[..6] } else { &receiver.mac };
        // If a bridge saw the sender's address on our port, it would send that node's frames to the
        // switch from then on.
        let source =
            if self.is_bridged(route) { SWITCH_MAC } else { self.stations[route.from].mac };

        let parts = [offload, destination, &source, &ethernet[12..]].map(IoSlice::new);
        if rustix::io::writev(&self.sockets[receiver.port], &parts).is_err() {
            self.lost += 1;
        }
    }

    /// Returns the number of frames that could not be received or sent.
    pub(super) fn lost(&mut self) -> nix::Result<u64> {
        for socket in self.sockets.iter() {
            self.lost += u64::from(getsockopt(socket, Statistics)?.tp_drops);
        }
        Ok(self.lost)
    }
}
