//! Detects addresses that a container assigns to itself, such as a virtual IP that follows the
//! leader.
//!
//! We only divert packets to the switch for the addresses that the engine assigned, so traffic to
//! any other address bypasses our faults. The address may be gone again by the end of the run, so
//! we listen for rtnetlink(7) notifications.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use netlink_packet_core::{NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::address::AddressAttribute;
use nix::libc::{RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR};
use rustix::io::Errno;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

/// Large enough for any notification.
const MESSAGE_MAX: usize = 8 << 10;

/// The addresses that were added in this network namespace.
pub(super) struct AddedAddresses {
    socket: OwnedFd,
    seen: BTreeSet<IpAddr>,
}

impl AddedAddresses {
    /// Starts listening.
    pub(super) fn subscribe() -> io::Result<AddedAddresses> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;

        let groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
        bind(&socket, &SocketAddrNetlink::new(0, groups as u32))?;
        Ok(AddedAddresses { socket, seen: BTreeSet::new() })
    }

    /// Returns all addresses added so far that a peer could use to reach the node.
    ///
    /// # Errors
    ///
    /// If the kernel dropped notifications.
    pub(super) fn so_far(&mut self) -> io::Result<&BTreeSet<IpAddr>> {
        let mut buffer = [0; MESSAGE_MAX];
        loop {
            let length = match rustix::io::read(&self.socket, &mut buffer) {
                Err(Errno::AGAIN) => return Ok(&self.seen),
                result => result?,
            };

            let message =
                NetlinkMessage::deserialize(&buffer[..length]).map_err(io::Error::other)?;
            self.seen.extend(new_address(message).filter(is_routable));
        }
    }
}

fn new_address(message: NetlinkMessage<RouteNetlinkMessage>) -> Option<IpAddr> {
    let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewAddress(added)) = message.payload
    else {
        return None;
    };
    added.attributes.into_iter().find_map(|attribute| match attribute {
        AddressAttribute::Address(ip) => Some(ip),
        _ => None,
    })
}

/// Excludes link-local addresses, which the kernel adds on its own shortly after an interface comes
/// up.
fn is_routable(ip: &IpAddr) -> bool {
    !ip.is_loopback() && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}
