//! A socket that reads and writes the Ethernet frames of one interface (packet(7)).

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::sys::socket::sockopt::{RcvBuf, RcvBufForce};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, bind, setsockopt, socket};
use nix::{libc, setsockopt_impl, sockopt_impl};

/// The size of `struct virtio_net_hdr`, which precedes each frame. It describes the checksum and
/// segmentation work that the kernel has left to the device.
pub(crate) const OFFLOAD_HEADER: usize = 10;

/// The receive buffer size that we ask for. Without privileges, `net.core.rmem_max` limits it.
const RECEIVE_BUFFER: usize = 16 << 20;

sockopt_impl!(
    /// Whether frames have a `struct virtio_net_hdr`.
    OffloadHeader,
    SetOnly,
    libc::SOL_PACKET,
    libc::PACKET_VNET_HDR,
    bool
);

/// Opens a non-blocking packet socket on an interface in the current namespace.
pub(crate) fn open(interface: &str) -> io::Result<OwnedFd> {
    let mut entries = nix::ifaddrs::getifaddrs()?.filter(|entry| entry.interface_name == interface);
    let address = entries.find_map(|entry| entry.address?.as_link_addr().copied());
    let address =
        address.ok_or_else(|| io::Error::other(format!("there is no interface {interface}")))?;

    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Packet, SockType::Raw, flags, SockProtocol::EthAll)?;
    setsockopt(&socket, OffloadHeader, &true)?;
    setsockopt(&socket, RcvBufForce, &RECEIVE_BUFFER)
        .or_else(|_| setsockopt(&socket, RcvBuf, &RECEIVE_BUFFER))?;
    bind(socket.as_raw_fd(), &address)?;
    Ok(socket)
}
