//! The two changes that an agent asks of the kernel through netlink(7). Both need `CAP_NET_ADMIN`, and
//! affect only the agent's own network namespace.

use std::net::{IpAddr, SocketAddr};

use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

use crate::testbed::compose::message::Mac;
use crate::testbed::host::local::netlink;

/// From linux/sock_diag.h.
const SOCK_DESTROY: u16 = 21;

/// Makes the kernel send all frames for `ip` on an interface to `mac`, as `ip neighbour replace` does.
pub(super) fn set_neighbour(interface: u32, ip: IpAddr, mac: Mac) -> nix::Result<()> {
    let (family, octets) = encoded(ip);
    // `struct ndmsg`
    let mut body = vec![family, 0, 0, 0];
    body.extend(interface.to_ne_bytes());
    body.extend(libc::NUD_PERMANENT.to_ne_bytes());
    body.extend([0, 0]);
    body.extend(netlink::attribute(libc::NDA_DST, &octets));
    body.extend(netlink::attribute(libc::NDA_LLADDR, &mac));
    request(SockProtocol::NetlinkRoute, libc::RTM_NEWNEIGH, netlink::REPLACE, &body)
}

/// Aborts a TCP connection, as `ss --kill` does. The other end gets a reset.
///
/// # Errors
///
/// `ENOENT` if it has ended, `EOPNOTSUPP` if the kernel lacks `CONFIG_INET_DIAG_DESTROY`.
pub(super) fn abort_connection(local: SocketAddr, remote: SocketAddr) -> nix::Result<()> {
    let ((family, from), (_, to)) = (encoded(local.ip()), encoded(remote.ip()));
    // `struct inet_diag_req_v2`
    let mut body = [0; 56];
    body[..2].copy_from_slice(&[family, libc::IPPROTO_TCP as u8]);
    body[8..10].copy_from_slice(&local.port().to_be_bytes());
    body[10..12].copy_from_slice(&remote.port().to_be_bytes());
    body[12..12 + from.len()].copy_from_slice(&from);
    body[28..28 + to.len()].copy_from_slice(&to);
    body[48..].fill(0xff); // INET_DIAG_NOCOOKIE
    request(SockProtocol::NetlinkSockDiag, SOCK_DESTROY, 0, &body)
}

/// Returns the address family and the bytes of an address.
fn encoded(ip: IpAddr) -> (u8, Vec<u8>) {
    match ip {
        IpAddr::V4(ip) => (libc::AF_INET as u8, ip.octets().into()),
        IpAddr::V6(ip) => (libc::AF_INET6 as u8, ip.octets().into()),
    }
}

fn request(protocol: SockProtocol, kind: u16, flags: i32, body: &[u8]) -> nix::Result<()> {
    let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    netlink::request(&socket, kind, flags, body)
}
