//! Requests that change the network configuration of the kernel, by netlink(7).

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST};
use nix::sys::socket::{MsgFlags, NetlinkAddr, recv, sendto};

/// The flags of a request that creates an entry or replaces it.
pub(crate) const REPLACE: i32 = NLM_F_CREATE | NLM_F_REPLACE;

/// The size of `struct nlmsghdr`.
const HEADER: usize = 16;

/// Encodes a `struct rtattr` with its padding.
pub(crate) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = (4 + value.len() as u16).to_ne_bytes();
    let mut bytes = [&length[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Sends one request, and waits for its acknowledgement.
pub(crate) fn request(netlink: &OwnedFd, kind: u16, flags: i32, body: &[u8]) -> nix::Result<()> {
    let length = ((HEADER + body.len()) as u32).to_ne_bytes();
    let flags = ((flags | NLM_F_REQUEST | NLM_F_ACK) as u16).to_ne_bytes();
    let message = [&length[..], &kind.to_ne_bytes(), &flags, &[0; 8], body].concat();
    sendto(netlink.as_raw_fd(), &message, &NetlinkAddr::new(0, 0), MsgFlags::empty())?;
    // The reply is a `struct nlmsgerr`, which begins with the negated error number.
    let mut reply = [0; HEADER + 4];
    recv(netlink.as_raw_fd(), &mut reply, MsgFlags::empty())?;
    let [.., a, b, c, d] = reply;
    match i32::from_ne_bytes([a, b, c, d]) {
        0 => Ok(()),
        code => Err(Errno::from_raw(-code)),
    }
}
