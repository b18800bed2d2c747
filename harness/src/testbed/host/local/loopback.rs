//! Configures the loopback device of a new network namespace, by rtnetlink(7).

use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

use anyhow::{Context as _, Result, ensure};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, recv, sendto, socket,
};

// linux/netlink.h, linux/rtnetlink.h, linux/if_addr.h, linux/if.h
const RTM_NEWLINK: u16 = 16;
const RTM_NEWADDR: u16 = 20;
const RTM_NEWROUTE: u16 = 24;
const NLM_F_REQUEST_ACK: u16 = 1 | 4;
const NLM_F_REPLACE_CREATE: u16 = 0x100 | 0x400;
const NLMSG_ERROR: u16 = 2;
const IFF_UP: u32 = 1;
const IFA_LOCAL: u16 = 2;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_PREFSRC: u16 = 7;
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
pub(super) fn configure(own: Ipv4Addr) -> Result<()> {
    // `struct ifinfomsg`
    let link = [[0; 4], DEVICE, IFF_UP.to_ne_bytes(), IFF_UP.to_ne_bytes()].concat();
    request(RTM_NEWLINK, 0, &link, &[]).context("cannot bring up the loopback device")?;
    // `struct ifaddrmsg`
    let address = [[AF_INET, 32, 0, RT_SCOPE_HOST], DEVICE].concat();
    request(RTM_NEWADDR, NLM_F_REPLACE_CREATE, &address, &[(IFA_LOCAL, own.octets())])
        .with_context(|| format!("cannot add the address {own}"))?;
    // `struct rtmsg`
    let route =
        [AF_INET, 8, 0, 0, RT_TABLE_LOCAL, RTPROT_BOOT, RT_SCOPE_HOST, RTN_LOCAL, 0, 0, 0, 0];
    let attributes = [(RTA_DST, [127, 0, 0, 0]), (RTA_OIF, DEVICE), (RTA_PREFSRC, own.octets())];
    request(RTM_NEWROUTE, NLM_F_REPLACE_CREATE, &route, &attributes)
        .with_context(|| format!("cannot make {own} the source address"))
}

/// Sends one message, and waits for the kernel's acknowledgement.
fn request(kind: u16, flags: u16, header: &[u8], attributes: &[(u16, [u8; 4])]) -> Result<()> {
    let netlink = socket(
        AddressFamily::Netlink,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkRoute,
    )?;
    // `struct nlmsghdr`
    let mut message = Vec::new();
    message.extend(((16 + header.len() + 8 * attributes.len()) as u32).to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend((NLM_F_REQUEST_ACK | flags).to_ne_bytes());
    message.extend([0; 8]); // sequence and port id
    message.extend(header);
    for (kind, value) in attributes {
        // `struct rtattr`
        message.extend(8_u16.to_ne_bytes());
        message.extend(kind.to_ne_bytes());
        message.extend(value);
    }
    sendto(netlink.as_raw_fd(), &message, &NetlinkAddr::new(0, 0), MsgFlags::empty())?;
    let mut reply = [0; 512];
    let length = recv(netlink.as_raw_fd(), &mut reply, MsgFlags::empty())?;
    // `struct nlmsghdr` and `struct nlmsgerr`
    let kind = u16::from_ne_bytes([reply[4], reply[5]]);
    ensure!(length >= 20 && kind == NLMSG_ERROR, "an answer of {length} bytes and type {kind}");
    match i32::from_ne_bytes([reply[16], reply[17], reply[18], reply[19]]) {
        0 => Ok(()),
        error => Err(std::io::Error::from_raw_os_error(-error).into()),
    }
}
