//! Who dialled? TCP does not say, so the kernel is asked.
//!
//! `sock_diag` (sock_diag(7), one exact lookup, no dump) names the inode of the caller's socket;
//! the links in `/proc/<pid>/fd` name the process that holds it. Needs no privilege for processes
//! of one's own user. It takes some hundred microseconds once per connection, blocks, and is
//! therefore called off the async threads by [`proxy`](super::proxy). The harness's own sockets,
//! which are those of the clients, are known without that: it asks its descriptors for their ends.
//! Nothing is ever guessed: a caller that is none of the known processes is a stranger.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{SockaddrIn, getpeername, getsockname};
use splitbrain_reports::record::Party;

use super::diag::Diag;
use crate::testbed::host::local::process_table::{ProcessTable, Root, holds};

/// The answer to who dialled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerIdentity {
    /// A process of this party.
    Known(Party),
    /// Nobody any more: the caller closed its socket or died.
    Gone,
    /// A process that is none of ours, in words.
    UnknownPeer(String),
}

/// The processes of each node, and the way from a connection to one of them.
#[derive(Debug, Default)]
pub(crate) struct PeerIdentifier {
    roots: Mutex<BTreeMap<Party, Vec<Root>>>,
    /// Whether processes of others count as clients.
    open: AtomicBool,
}

impl PeerIdentifier {
    /// States the first processes of a party; what they started is found when needed.
    pub(crate) fn set(&self, party: Party, roots: &[Root]) {
        let mut table = self.roots.lock().unwrap_or_else(PoisonError::into_inner);
        table.insert(party, roots.to_vec());
    }

    /// From now on whoever is unknown is a client.
    pub(crate) fn open(&self) {
        self.open.store(true, Ordering::Relaxed);
    }

    /// Finds who holds the socket `local` that is connected to `remote`, both as the caller sees
    /// them. `likely` is looked at first. Blocks for some hundred microseconds, for a stranger
    /// some milliseconds.
    pub(crate) fn identify(
        &self,
        local: SocketAddrV4,
        remote: SocketAddrV4,
        likely: Option<Party>,
    ) -> io::Result<PeerIdentity> {
        let Some(found) = look_up(local, remote)? else { return Ok(PeerIdentity::Gone) };
        let mut known = self.known();
        known.sort_by_key(|(party, _)| Some(*party) != likely);
        for (party, root) in &known {
            if holds(root.pid, found.inode) {
                return Ok(PeerIdentity::Known(*party));
            }
        }
        // Not a first process of a node: perhaps one that it started.
        let census = ProcessTable::read();
        let started: Vec<u32> = known.iter().map(|(_, root)| root.pid).collect();
        for (party, root) in known.iter().filter(|(_, root)| root.pid != std::process::id()) {
            for member in census.node(root, &started) {
                if member.pid != root.pid && holds(member.pid, found.inode) {
                    return Ok(PeerIdentity::Known(*party));
                }
            }
        }
        // It may have died while we looked, and then nobody holds it.
        if look_up(local, remote)? != Some(found) {
            return Ok(PeerIdentity::Gone);
        }
        if self.open.load(Ordering::Relaxed) {
            return Ok(PeerIdentity::Known(Party::Clients));
        }
        let holder = holder(found);
        if holder.is_none() {
            // A process that ends first hides its descriptors, and then closes them.
            std::thread::sleep(CLOSING);
            if look_up(local, remote)? != Some(found) {
                return Ok(PeerIdentity::Gone);
            }
        }
        Ok(PeerIdentity::UnknownPeer(describe(found, holder)))
    }

    /// All known first processes; the harness itself is the clients.
    pub(super) fn known(&self) -> Vec<(Party, Root)> {
        let table = self.roots.lock().unwrap_or_else(PoisonError::into_inner);
        let mut known = Vec::new();
        for (party, roots) in table.iter() {
            known.extend(roots.iter().map(|root| (*party, root.clone())));
        }
        // Last, as it has the most descriptors to look through.
        known.push((Party::Clients, Root::alone(std::process::id())));
        known
    }
}

/// Makes sure that the kernel knows who holds a connection. Without its module `tcp_diag` it says of each that
/// there is none, and no node could reach another one.
///
/// # Errors
///
/// When it does not know, or when there can be no connection.
pub(crate) fn check() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let ours = TcpStream::connect(listener.local_addr()?)?;
    let found = match (ours.local_addr()?, ours.peer_addr()?) {
        (SocketAddr::V4(local), SocketAddr::V4(remote)) => look_up(local, remote)?,
        _ => None,
    };
    found.map(drop).ok_or_else(|| {
        io::Error::other(
            "the kernel does not say which process holds a TCP connection\n  = help: load its module: \
             modprobe tcp_diag",
        )
    })
}

/// How long a process that ends may take from hiding its descriptors to closing them.
const CLOSING: Duration = Duration::from_millis(20);

/// Descriptor numbers in a row that are not in use before the end of the table is believed to be
/// reached. The kernel gives away the lowest free one, so that gaps are short.
const GAP: RawFd = 128;

/// Whether a descriptor of this process is the socket with exactly these two ends, which is then a
/// client's; `false` says nothing, for it may overlook one behind a gap. Takes some ten microseconds.
pub(crate) fn we_hold(local: SocketAddrV4, remote: SocketAddrV4) -> bool {
    let mut closed = 0;
    for descriptor in 0.. {
        match getsockname::<SockaddrIn>(descriptor) {
            Err(Errno::EBADF) => {
                closed += 1;
                if closed == GAP {
                    break;
                }
            }
            Ok(end) if SocketAddrV4::from(end) == local => {
                let other = getpeername::<SockaddrIn>(descriptor);
                if other.is_ok_and(|end| SocketAddrV4::from(end) == remote) {
                    return true;
                }
                closed = 0;
            }
            Ok(_) | Err(_) => closed = 0,
        }
    }
    false
}

/// A socket as the kernel knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Found {
    inode: u32,
    uid: u32,
}

/// Who holds a socket that nobody of ours holds, among all processes that can be looked at.
fn holder(found: Found) -> Option<u32> {
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .find(|pid| holds(*pid, found.inode))
}

fn describe(found: Found, holder: Option<u32>) -> String {
    match holder {
        Some(pid) => {
            let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            format!("process {pid} ({}) of user {}", name.trim_end(), found.uid)
        }
        None => format!("a process of user {} that cannot be looked at", found.uid),
    }
}

/// Asks the kernel for the socket with exactly these two ends. `None` if there is none, or if it
/// belongs to no process any more.
fn look_up(local: SocketAddrV4, remote: SocketAddrV4) -> io::Result<Option<Found>> {
    let socket = Diag::open()?.look_up(local, remote)?;
    Ok(socket.and_then(|socket| Some(Found { inode: socket.inode?, uid: socket.uid })))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v4(address: SocketAddr) -> SocketAddrV4 {
        match address {
            SocketAddr::V4(address) => address,
            SocketAddr::V6(address) => panic!("{address} on a v4 socket"),
        }
    }

    #[test]
    fn our_own_connection_is_recognized_as_a_client_and_then_as_gone() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let ours = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (_accepted, _) = listener.accept().unwrap();
        let (local, remote) = (v4(ours.local_addr().unwrap()), v4(ours.peer_addr().unwrap()));
        check().unwrap();
        let diallers = PeerIdentifier::default();
        let caller = diallers.identify(local, remote, None).unwrap();
        assert_eq!(caller, PeerIdentity::Known(Party::Clients));
        assert!(we_hold(local, remote));
        assert!(!we_hold(remote, remote), "both ends count");
        drop(ours);
        assert!(!we_hold(local, remote));
        // A process that another test starts holds a copy until it runs its program.
        while diallers.identify(local, remote, None).unwrap() != PeerIdentity::Gone {}
    }
}
