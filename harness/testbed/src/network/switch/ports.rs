//! The ports of the switch, and the nodes behind them.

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

/// The Ethernet address of a switch whose nodes share a bridge. Their neighbour tables lead all packets
/// for other nodes to it. No interface has it, so no kernel routes those packets by itself.
pub(crate) const SWITCH_MAC: Mac = [2, b's', b'b', 0, 0, 1];

sockopt_impl!(
    /// The counters of a packet socket since they were last read.
    Statistics,
    GetOnly,
    libc::SOL_PACKET,
    libc::PACKET_STATISTICS,
    libc::tpacket_stats
);

/// A network interface of a node.
#[derive(Clone, Debug)]
pub(crate) struct Station {
    pub(crate) node: NodeId,
    /// The index of the port that leads to it.
    pub(crate) port: usize,
    pub(crate) mac: Mac,
    /// The addresses whose packets are sent to [`SWITCH_MAC`].
    pub(crate) diverted: Vec<IpAddr>,
}

/// The sender and the receiver of a frame, as indices of stations.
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
    /// The frames for which a socket had no room.
    lost: u64,
}

impl Ports {
    pub(super) fn new(sockets: Arc<[OwnedFd]>, stations: Vec<Station>) -> Ports {
        Ports { sockets, stations, lost: 0 }
    }

    /// Returns one route for each node to which a frame is addressed; none if no node has sent it.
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
            // The bridges of containers are separate networks.
            let is_reachable = station.diverted.is_empty() || station.port == port;
            if is_addressed && is_reachable && to != from {
                routes.push(Route { from, to });
            }
        }
        routes
    }

    pub(super) fn link(&self, route: Route) -> Link {
        Link::peers(self.stations[route.from].node, self.stations[route.to].node)
    }

    /// Returns whether both ends are on one bridge, which itself delivers all frames that are not for
    /// [`SWITCH_MAC`].
    pub(super) fn is_bridged(&self, route: Route) -> bool {
        self.stations[route.from].port == self.stations[route.to].port
    }

    /// Sends a frame, with the Ethernet addresses of the route.
    pub(super) fn send(&mut self, route: Route, frame: &[u8]) {
        let receiver = &self.stations[route.to];
        let (offload, ethernet) = frame.split_at(OFFLOAD_HEADER);
        let is_multicast = ethernet[0] & 1 == 1;
        let destination = if is_multicast { &ethernet[..6] } else { &receiver.mac };
        // A bridge that saw the sender's address here would send its frames to the switch from then on.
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
