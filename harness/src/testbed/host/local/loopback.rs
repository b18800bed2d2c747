//! Configures the loopback device of a network namespace and its routes, by rtnetlink(7).

use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

use anyhow::{Context as _, Result};

use super::netlink::{REPLACE, attribute, request};

// linux/rtnetlink.h, linux/if_addr.h, linux/if.h
const RTM_NEWLINK: u16 = 16;
const RTM_NEWADDR: u16 = 20;
const RTM_NEWROUTE: u16 = 24;
const IFF_UP: u32 = 1;
const IFA_LOCAL: u16 = 2;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_PREFSRC: u16 = 7;
const RTA_METRICS: u16 = 8;
const RTAX_HOPLIMIT: u16 = 10;
const AF_INET: u8 = 2;
const RT_TABLE_LOCAL: u8 = 255;
const RTPROT_BOOT: u8 = 3;
const RT_SCOPE_HOST: u8 = 254;
const RTN_LOCAL: u8 = 2;

/// The index of the loopback device in every namespace.
const DEVICE: [u8; 4] = 1_u32.to_ne_bytes();

/// Brings up the device, which provides all of 127.0.0.0/8, and makes `own` the node's address:
///
/// ```text
/// ip link set lo up
/// ip address replace OWN/32 dev lo
/// ip route replace local 127.0.0.0/8 dev lo table local src OWN
/// ```
///
/// Some stores look for their address among those of the interfaces. Without the route, a socket
/// that is not bound would send from 127.0.0.1.
pub(super) fn configure(netlink: &OwnedFd, own: Ipv4Addr) -> Result<()> {
    // `struct ifinfomsg`
    let link = [[0; 4], DEVICE, IFF_UP.to_ne_bytes(), IFF_UP.to_ne_bytes()].concat();
    request(netlink, RTM_NEWLINK, 0, &link).context("cannot bring up the loopback device")?;
    // `struct ifaddrmsg`
    let address = [[AF_INET, 32, 0, RT_SCOPE_HOST], DEVICE].concat();
    let address = [address, attribute(IFA_LOCAL, &own.octets())].concat();
    request(netlink, RTM_NEWADDR, REPLACE, &address)
        .with_context(|| format!("cannot add the address {own}"))?;
    route(netlink, (Ipv4Addr::new(127, 0, 0, 0), 8), own, None)
        .with_context(|| format!("cannot make {own} the source address"))
}

/// Sets the source address and the time to live of packets to some local addresses:
///
/// ```text
/// ip route replace local TO/PREFIX dev lo table local src SOURCE [hoplimit TTL]
/// ```
pub(super) fn route(
    netlink: &OwnedFd,
    (to, prefix): (Ipv4Addr, u8),
    source: Ipv4Addr,
    ttl: Option<u8>,
) -> nix::Result<()> {
    // `struct rtmsg`
    let header =
        [AF_INET, prefix, 0, 0, RT_TABLE_LOCAL, RTPROT_BOOT, RT_SCOPE_HOST, RTN_LOCAL, 0, 0, 0, 0];
    let metrics = ttl.map(|ttl| attribute(RTAX_HOPLIMIT, &u32::from(ttl).to_ne_bytes()));
    let body = [
        header.to_vec(),
        attribute(RTA_DST, &to.octets()),
        attribute(RTA_OIF, &DEVICE),
        attribute(RTA_PREFSRC, &source.octets()),
        metrics.map_or_else(Vec::new, |metrics| attribute(RTA_METRICS, &metrics)),
    ];
    request(netlink, RTM_NEWROUTE, REPLACE, &body.concat())
}
