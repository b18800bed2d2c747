//! Reads the kernel's socket tables through sock_diag(7), which needs no privileges.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use netlink_packet_core::NLM_F_DUMP;
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP};
use netlink_packet_sock_diag::inet::nlas::Nla;
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags, Timer};
use netlink_packet_sock_diag::unix::nlas::UnixDiagName;
use netlink_packet_sock_diag::unix::{self, ShowFlags, UnixRequest};

use crate::linux::namespace::{Namespace, SocketKind};
use crate::linux::netlink::Netlink;

/// `INET_DIAG_NOCOOKIE`, which matches any socket.
const ANY_COOKIE: [u8; 8] = [0xff; 8];

/// The offsets of `tcpi_bytes_acked` and `tcpi_bytes_received` in `struct tcp_info`.
const BYTE_COUNTERS: [usize; 2] = [120, 128];

// Sets of TCP states, with one bit for each state in net/tcp_states.h.
const ALL_STATES: u32 = u32::MAX;
pub(super) const LISTENING: u32 = 1 << 10;
const SYN_SENT: u32 = 1 << 2;
pub(super) const TIME_WAIT: u32 = 1 << 6;
/// ESTABLISHED, FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT: the handshake is complete, and bytes may flow.
pub(super) const CONNECTED: u32 = 1 << 1 | 1 << 4 | 1 << 5 | 1 << 8;

/// A TCP or UDP socket. An IPv6 socket's IPv4-mapped addresses are converted to IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InetSocket {
    pub(super) local: SocketAddr,
    /// The port is 0 if the socket isn't connected.
    pub(super) remote: SocketAddr,
    /// `None` if no process holds the socket any more.
    pub(super) inode: Option<u32>,
    pub(super) uid: u32,
    /// The state, as a set with one bit.
    pub(super) state: u32,
    /// Bytes sent and received, if the kernel counts them.
    pub(super) bytes: Option<u64>,
    /// The time until the socket's next retransmission, if an earlier one already went
    /// unacknowledged.
    backoff: Option<Duration>,
}

/// A Unix domain socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UnixSocket {
    pub(super) inode: u32,
    /// The socket's path, or `@name` if it is abstract. An accepted socket has its listener's name.
    pub(super) name: Option<String>,
    /// The other end's inode.
    pub(super) peer: Option<u32>,
}

/// A netlink socket for inspecting the sockets in one network namespace.
pub(super) struct SockDiag(Netlink);

impl SockDiag {
    /// Opens the socket tables for our own network namespace.
    pub(super) fn open() -> io::Result<SockDiag> {
        Ok(SockDiag(Netlink::new(SocketKind::Diag.open()?)))
    }

    /// Opens the socket tables for a node's namespace.
    pub(super) fn inside(namespace: &Namespace) -> io::Result<SockDiag> {
        Ok(SockDiag(Netlink::new(namespace.socket(SocketKind::Diag)?)))
    }

    /// Returns the TCP socket from `local` to `remote`, if a process holds it.
    pub(super) fn look_up(
        &mut self,
        local: SocketAddrV4,
        remote: SocketAddrV4,
    ) -> io::Result<Option<InetSocket>> {
        let found = self.receiver(local, remote)?;
        Ok(found.filter(|socket| socket.inode.is_some() && socket.state != LISTENING))
    }

    /// Returns whether a TCP socket accepts connections to this address.
    pub(super) fn listens(&mut self, address: SocketAddrV4) -> io::Result<bool> {
        Ok(self.receiver(address, SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0))?.is_some())
    }

    /// Returns the socket that would get a segment from `remote` to `local`: a connection or a listener.
    fn receiver(
        &mut self,
        local: SocketAddrV4,
        remote: SocketAddrV4,
    ) -> io::Result<Option<InetSocket>> {
        let socket_id = SocketId {
            source_address: (*local.ip()).into(),
            source_port: local.port(),
            destination_address: (*remote.ip()).into(),
            destination_port: remote.port(),
            interface_id: 0,
            cookie: ANY_COOKIE,
        };
        let request = inet_request(socket_id, IPPROTO_TCP, ALL_STATES);
        Ok(self.query(request, 0, inet_socket)?.pop())
    }

    /// Returns the longest time until a retransmission, among the chosen sockets. Ignores sockets
    /// that no process holds.
    pub(super) fn backoff(
        &mut self,
        is_chosen: impl Fn(&InetSocket) -> bool,
    ) -> io::Result<Duration> {
        let mut sockets = self.tcp(CONNECTED | SYN_SENT)?;
        sockets.retain(|socket| socket.inode.is_some() && is_chosen(socket));
        Ok(sockets.iter().filter_map(|socket| socket.backoff).max().unwrap_or_default())
    }

    /// Returns all TCP sockets in one of `states`.
    pub(super) fn tcp(&mut self, states: u32) -> io::Result<Vec<InetSocket>> {
        self.inet(IPPROTO_TCP, states)
    }

    /// Returns all bound UDP sockets, or none if the kernel lacks the module `udp_diag`.
    pub(super) fn udp(&mut self) -> io::Result<Vec<InetSocket>> {
        self.inet(IPPROTO_UDP, ALL_STATES)
    }

    /// Returns all Unix domain sockets, or none if the kernel lacks the module `unix_diag`.
    pub(super) fn unix(&mut self) -> io::Result<Vec<UnixSocket>> {
        let request = UnixRequest {
            state_flags: unix::StateFlags::from_bits_retain(ALL_STATES),
            inode: 0,
            show_flags: ShowFlags::NAME | ShowFlags::PEER,
            cookie: ANY_COOKIE,
        };
        self.query(SockDiagMessage::UnixRequest(request), NLM_F_DUMP, unix_socket)
    }

    fn inet(&mut self, protocol: u8, states: u32) -> io::Result<Vec<InetSocket>> {
        let mut all = Vec::new();
        for any in [SocketId::new_v4(), SocketId::new_v6()] {
            all.extend(self.query(inet_request(any, protocol, states), NLM_F_DUMP, inet_socket)?);
        }
        Ok(all)
    }

    fn query<T>(
        &mut self,
        request: SockDiagMessage,
        flags: u16,
        convert: fn(SockDiagMessage) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        match self.0.request(request, flags) {
            Ok(replies) => Ok(replies.into_iter().filter_map(convert).collect()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}

/// Returns the longest time until a retransmission in our own network namespace.
pub(crate) fn own_backoff() -> io::Result<Duration> {
    SockDiag::open()?.backoff(|_| true)
}

fn inet_request(socket_id: SocketId, protocol: u8, states: u32) -> SockDiagMessage {
    SockDiagMessage::InetRequest(InetRequest {
        family: if socket_id.source_address.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol,
        extensions: ExtensionFlags::INFO,
        states: StateFlags::from_bits_retain(states),
        socket_id,
    })
}

fn inet_socket(message: SockDiagMessage) -> Option<InetSocket> {
    let SockDiagMessage::InetResponse(response) = message else { return None };
    let header = &response.header;
    let id = &header.socket_id;

    Some(InetSocket {
        local: SocketAddr::new(id.source_address.to_canonical(), id.source_port),
        remote: SocketAddr::new(id.destination_address.to_canonical(), id.destination_port),
        inode: (header.inode != 0).then_some(header.inode),
        uid: header.uid,
        state: 1_u32.checked_shl(header.state.into())?,
        bytes: response.nlas.iter().find_map(transferred_bytes),
        backoff: match header.timer {
            Some(Timer::Retransmit(expires, 1..)) => Some(expires),
            _ => None,
        },
    })
}

/// Reads `struct tcp_info` by offsets, because its length depends on the kernel.
fn transferred_bytes(attribute: &Nla) -> Option<u64> {
    let Nla::TcpInfo(info) = attribute else { return None };

    let mut total = 0;
    for offset in BYTE_COUNTERS {
        total += u64::from_ne_bytes(*info.get(offset..)?.first_chunk()?);
    }
    Some(total)
}

fn unix_socket(message: SockDiagMessage) -> Option<UnixSocket> {
    let SockDiagMessage::UnixResponse(response) = message else { return None };
    let name = response.name().map(|name| match name {
        UnixDiagName::Pathname(path) => path.to_string_lossy().into_owned(),
        UnixDiagName::Abstract(name) => format!("@{}", String::from_utf8_lossy(name)),
    });
    Some(UnixSocket {
        inode: response.header.inode,
        name,
        peer: response.peer().filter(|inode| *inode != 0),
    })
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
