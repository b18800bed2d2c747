//! Reads the kernel's socket tables through sock_diag(7), which needs no privileges.

use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::sockopt::ReceiveTimeout;
use nix::sys::socket::{MsgFlags, NetlinkAddr, recv, sendto, setsockopt};
use nix::sys::time::{TimeVal, TimeValLike};

use crate::testbed::host::local::namespace::SocketKind;

// linux/netlink.h, linux/sock_diag.h, linux/inet_diag.h, linux/unix_diag.h
const NLM_F_REQUEST: u16 = 1;
const NLM_F_DUMP: u16 = 0x300;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const AF_UNIX: u8 = 1;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const IPPROTO_UDP: u8 = 17;
const INET_DIAG_INFO: u16 = 2;
const UDIAG_SHOW_NAME_AND_PEER: u32 = 1 | 4;
const UNIX_DIAG_NAME: u16 = 0;
const UNIX_DIAG_PEER: u16 = 2;
/// The sizes of `struct nlmsghdr`, `struct inet_diag_msg` and `struct unix_diag_msg`.
const HEADER: usize = 16;
const INET_MESSAGE: usize = 72;
const UNIX_MESSAGE: usize = 16;
/// The offsets of `tcpi_bytes_acked` and `tcpi_bytes_received` in `struct tcp_info`.
const BYTE_COUNTERS: [usize; 2] = [120, 128];

// Sets of states, one bit for each state of net/tcp_states.h.
pub(super) const LISTENING: u32 = 1 << 10;
pub(super) const TIME_WAIT: u32 = 1 << 6;
/// ESTABLISHED, FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT: the handshake is complete, and bytes may flow.
pub(super) const CONNECTED: u32 = 1 << 1 | 1 << 4 | 1 << 5 | 1 << 8;

/// A TCP or UDP socket. IPv4 addresses of IPv6 sockets are given as IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InetSocket {
    pub(super) local: SocketAddr,
    /// Port 0 if it is not connected.
    pub(super) remote: SocketAddr,
    /// `None` if no process holds it any more.
    pub(super) inode: Option<u32>,
    pub(super) uid: u32,
    /// The state, as a set with one bit.
    pub(super) state: u32,
    /// Bytes sent and received, if the kernel counts them.
    pub(super) bytes: Option<u64>,
}

/// A Unix domain socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UnixSocket {
    pub(super) inode: u32,
    /// Its path, or `@name` if abstract. An accepted socket has the name of its listener.
    pub(super) name: Option<String>,
    /// The inode of the other end.
    pub(super) peer: Option<u32>,
}

/// A netlink socket that sees the sockets of one network namespace.
pub(super) struct SockDiag {
    netlink: OwnedFd,
    buffer: Vec<u8>,
}

impl SockDiag {
    /// Opens the tables of our own network namespace.
    pub(super) fn open() -> io::Result<SockDiag> {
        SockDiag::over(SocketKind::Diag.open()?)
    }

    /// Uses the tables of the namespace in which `netlink` was created.
    pub(super) fn over(netlink: OwnedFd) -> io::Result<SockDiag> {
        // The kernel answers synchronously; the timeout is only a safeguard.
        setsockopt(&netlink, ReceiveTimeout, &TimeVal::seconds(1))?;
        // The kernel fills at most 32 KiB at a time.
        Ok(SockDiag { netlink, buffer: vec![0; 32 << 10] })
    }

    /// Returns the TCP socket from `local` to `remote`, if a process holds it.
    pub(super) fn look_up(
        &mut self,
        local: SocketAddrV4,
        remote: SocketAddrV4,
    ) -> io::Result<Option<InetSocket>> {
        let mut request = inet_request(AF_INET, IPPROTO_TCP, u32::MAX);
        request[8..10].copy_from_slice(&local.port().to_be_bytes());
        request[10..12].copy_from_slice(&remote.port().to_be_bytes());
        request[12..16].copy_from_slice(&local.ip().octets());
        request[28..32].copy_from_slice(&remote.ip().octets());
        let found = self.query(&request, NLM_F_REQUEST, parse_inet)?.pop();
        // Without an exact match, the kernel returns the listener.
        Ok(found.filter(|socket| socket.inode.is_some() && socket.state != LISTENING))
    }

    /// Returns all TCP sockets in one of `states`.
    pub(super) fn tcp(&mut self, states: u32) -> io::Result<Vec<InetSocket>> {
        self.inet(IPPROTO_TCP, states)
    }

    /// Returns all bound UDP sockets, or none if the kernel lacks the module `udp_diag`.
    pub(super) fn udp(&mut self) -> io::Result<Vec<InetSocket>> {
        self.inet(IPPROTO_UDP, u32::MAX)
    }

    /// Returns all Unix domain sockets, or none if the kernel lacks the module `unix_diag`.
    pub(super) fn unix(&mut self) -> io::Result<Vec<UnixSocket>> {
        // `struct unix_diag_req`
        let mut request = [0; 24];
        request[0] = AF_UNIX;
        request[4..8].copy_from_slice(&u32::MAX.to_ne_bytes());
        request[12..16].copy_from_slice(&UDIAG_SHOW_NAME_AND_PEER.to_ne_bytes());
        self.query(&request, NLM_F_REQUEST | NLM_F_DUMP, parse_unix)
    }

    fn inet(&mut self, protocol: u8, states: u32) -> io::Result<Vec<InetSocket>> {
        let mut all = Vec::new();
        for family in [AF_INET, AF_INET6] {
            let request = inet_request(family, protocol, states);
            all.extend(self.query(&request, NLM_F_REQUEST | NLM_F_DUMP, parse_inet)?);
        }
        Ok(all)
    }

    fn query<T>(
        &mut self,
        request: &[u8],
        flags: u16,
        parse: fn(&[u8]) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let length = ((HEADER + request.len()) as u32).to_ne_bytes();
        let (kind, sequence_and_port) = (SOCK_DIAG_BY_FAMILY.to_ne_bytes(), [0; 8]);
        let message = [&length, &kind[..], &flags.to_ne_bytes(), &sequence_and_port, request];
        let netlink = self.netlink.as_raw_fd();
        sendto(netlink, &message.concat(), &NetlinkAddr::new(0, 0), MsgFlags::empty())?;
        let malformed = || io::Error::other("sock_diag: a malformed reply");
        let mut all = Vec::new();
        loop {
            let length = match recv(netlink, &mut self.buffer, MsgFlags::empty()) {
                // With a timeout the call is not restarted after a signal.
                Err(nix::errno::Errno::EINTR) => continue,
                length => length?,
            };
            let mut rest = &self.buffer[..length];
            while !rest.is_empty() {
                let length = read_u32(rest, 0).ok_or_else(malformed)? as usize;
                let body = rest.get(HEADER..length).ok_or_else(malformed)?;
                if let Some(NLMSG_ERROR | NLMSG_DONE) = bytes(rest, 4).map(u16::from_ne_bytes) {
                    let code = (read_u32(body, 0).ok_or_else(malformed)? as i32).saturating_neg();
                    let error = io::Error::from_raw_os_error(code);
                    let is_complete = code == 0 || error.kind() == io::ErrorKind::NotFound;
                    return if is_complete { Ok(all) } else { Err(error) };
                }
                all.push(parse(body).ok_or_else(malformed)?);
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
            if flags & NLM_F_DUMP == 0 {
                return Ok(all);
            }
        }
    }
}

/// Builds a `struct inet_diag_req_v2` without addresses.
fn inet_request(family: u8, protocol: u8, states: u32) -> [u8; 56] {
    let mut request = [0; 56];
    request[..3].copy_from_slice(&[family, protocol, 1 << (INET_DIAG_INFO - 1)]);
    request[4..8].copy_from_slice(&states.to_ne_bytes());
    request[48..].fill(0xff); // INET_DIAG_NOCOOKIE
    request
}

fn parse_inet(message: &[u8]) -> Option<InetSocket> {
    let [family, state] = bytes(message, 0)?;
    let address = |port_at, ip_at| {
        let ip = match family {
            AF_INET => IpAddr::from(bytes::<4>(message, ip_at)?),
            _ => IpAddr::from(bytes::<16>(message, ip_at)?).to_canonical(),
        };
        Some(SocketAddr::new(ip, u16::from_be_bytes(bytes(message, port_at)?)))
    };
    let info = attribute(message.get(INET_MESSAGE..)?, INET_DIAG_INFO);
    let counter = |at: &usize| Some(u64::from_ne_bytes(bytes(info?, *at)?));
    Some(InetSocket {
        local: address(4, 8)?,
        remote: address(6, 24)?,
        inode: Some(read_u32(message, 68)?).filter(|inode| *inode != 0),
        uid: read_u32(message, 64)?,
        state: 1_u32.checked_shl(state.into())?,
        bytes: BYTE_COUNTERS.iter().map(counter).sum(),
    })
}

fn parse_unix(message: &[u8]) -> Option<UnixSocket> {
    let attributes = message.get(UNIX_MESSAGE..)?;
    let name = attribute(attributes, UNIX_DIAG_NAME).map(String::from_utf8_lossy);
    let peer = attribute(attributes, UNIX_DIAG_PEER).and_then(|peer| read_u32(peer, 0));
    Some(UnixSocket {
        inode: read_u32(message, 4)?,
        name: name.map(|name| name.trim_end_matches('\0').replace('\0', "@")),
        peer: peer.filter(|inode| *inode != 0),
    })
}

/// Returns the payload of the `struct rtattr` of type `wanted`.
fn attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(bytes(attributes, 0)?));
        let payload = attributes.get(4..length)?;
        if u16::from_ne_bytes(bytes(attributes, 2)?) == wanted {
            return Some(payload);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn bytes<const N: usize>(message: &[u8], at: usize) -> Option<[u8; N]> {
    message.get(at..)?.first_chunk().copied()
}

fn read_u32(message: &[u8], at: usize) -> Option<u32> {
    bytes(message, at).map(u32::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_connection_is_listed_with_its_ends_and_its_bytes() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut accepted, _) = listener.accept().unwrap();
        accepted.write_all(&[0; 700]).unwrap();
        stream.read_exact(&mut [0; 700]).unwrap();
        let all = SockDiag::open().unwrap().tcp(CONNECTED).unwrap();
        let ends = (stream.local_addr().unwrap(), stream.peer_addr().unwrap());
        let ours = all.iter().find(|socket| (socket.local, socket.remote) == ends).unwrap();
        // The SYN counts as one acknowledged byte.
        assert_eq!(ours.bytes, Some(701));
    }
}
