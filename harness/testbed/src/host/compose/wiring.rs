//! Routes the packets between containers through our switch.
//!
//! The switch runs in a container that is on all of the nodes' networks. Each node's neighbour
//! table maps every other node to the switch. For example, when n1 sends a packet to n2's IP
//! address, the frame carries the switch's MAC address, so the engine's bridge delivers it to the
//! switch. The switch then forwards it to n2, unless a fault drops it.

use std::net::IpAddr;

use anyhow::Context as _;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::libc::ARPHRD_ETHER;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use crate::linux::interfaces::{Mac, set_neighbour};
use crate::linux::packet_socket;
use crate::network::switch::{SWITCH_MAC, Station, Switch};

/// A container's Ethernet interface.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Interface {
    name: String,
    index: u32,
    mac: Mac,
    pub(super) ips: Vec<IpAddr>,
    /// The interface's subnet addresses, which tell us which network it is on.
    subnets: Vec<IpAddr>,
}

impl Interface {
    /// Returns an interface without IP addresses, if the entry has an Ethernet address.
    fn from_link_entry(entry: &InterfaceAddress) -> Option<Interface> {
        let link = entry.address.as_ref()?.as_link_addr()?;
        if link.hatype() != ARPHRD_ETHER {
            return None;
        }

        Some(Interface {
            name: entry.interface_name.clone(),
            index: link.ifindex() as u32,
            mac: link.addr()?,
            ips: Vec::new(),
            subnets: Vec::new(),
        })
    }

    /// Adds an entry's IP address and subnet, if it has them.
    fn add_address(&mut self, entry: &InterfaceAddress) {
        let Some((address, mask)) = entry.address.zip(entry.netmask) else { return };

        if let Some((address, mask)) = address.as_sockaddr_in().zip(mask.as_sockaddr_in()) {
            self.ips.push(address.ip().into());
            self.subnets.push((address.ip() & mask.ip()).into());
        } else if let Some((address, mask)) = address.as_sockaddr_in6().zip(mask.as_sockaddr_in6())
        {
            self.ips.push(address.ip().into());
            // Every network has the same link-local subnet.
            if !address.ip().is_unicast_link_local() {
                self.subnets.push((address.ip() & mask.ip()).into());
            }
        }
    }

    fn shares_network_with(&self, other: &Interface) -> bool {
        self.subnets.iter().any(|subnet| other.subnets.contains(subnet))
    }
}

/// Returns this container's interfaces that are on a network.
pub(super) fn interfaces() -> nix::Result<Vec<Interface>> {
    // Each interface has one entry for its Ethernet address, and one for each IP address.
    let entries: Vec<InterfaceAddress> = getifaddrs()?.collect();
    let mut interfaces: Vec<Interface> =
        entries.iter().filter_map(Interface::from_link_entry).collect();

    for entry in &entries {
        let known = interfaces.iter_mut().find(|known| known.name == entry.interface_name);
        if let Some(interface) = known {
            interface.add_address(entry);
        }
    }

    interfaces.retain(|interface| !interface.subnets.is_empty());
    Ok(interfaces)
}

/// Makes this container send its packets for `peers` to the switch.
pub(super) fn divert(peers: &[Interface]) -> anyhow::Result<()> {
    for own in interfaces()? {
        let neighbours =
            peers.iter().filter(|peer| peer.mac != own.mac && peer.shares_network_with(&own));
        for &ip in neighbours.flat_map(|peer| &peer.ips) {
            if own.ips.iter().any(|own| own.is_ipv4() == ip.is_ipv4()) {
                set_neighbour(own.index, ip, SWITCH_MAC)
                    .with_context(|| format!("cannot divert the packets for {ip}"))?;
            }
        }
    }
    Ok(())
}

/// Starts a switch with one port for each network that this container is on.
pub(super) fn start_switch(nodes: Vec<(NodeId, Interface)>) -> anyhow::Result<Switch> {
    let networks = interfaces()?;
    let ports = networks.iter().map(|own| packet_socket::open(&own.name));
    let ports = ports.collect::<Result<_, _>>().context("cannot open a packet socket")?;

    let mut stations = Vec::new();
    for (node, interface) in nodes {
        let port = networks.iter().position(|own| own.shares_network_with(&interface));
        let port = port.with_context(|| format!("{node} is on a network without the switch"))?;
        stations.push(Station { node, port, mac: interface.mac, diverted: interface.ips });
    }
    Ok(Switch::start(ports, stations)?)
}
