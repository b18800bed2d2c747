//! Identifies the process that opened a TCP connection.
//!
//! For example, suppose n2's proxy accepts a connection from port 51234. An exact sock_diag(7)
//! lookup gives us that socket's inode. We then search `/proc/<pid>/fd` for the process that holds
//! the inode. If it belongs to n1, the connection uses the link `n1->n2`. If it is none of the
//! known processes, we report it rather than guess.
//!
//! This needs no privileges for processes that run as our user. It blocks for a few hundred
//! microseconds per connection, so it runs outside the async threads.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::RawFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, fs, io};

use nix::errno::Errno;
use nix::sys::socket::{SockaddrIn, getpeername, getsockname};
use parking_lot::Mutex;
use splitbrain_record::{Diagnostic, Party};

use crate::linux::process_table::{ProcessStat, ProcessTable, Root, holds};
use crate::network::diag::SockDiag;
use crate::process::command::Commands;

/// Who opened a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerIdentity {
    /// A process that belongs to this party.
    Known(Party),
    /// The source has closed its socket or exited.
    Gone,
    /// One of the run's commands that is still running, or a process that it started.
    Command,
    /// Any other process, such as a daemon that a command left behind.
    Unknown(UnknownProcess),
}

/// A process that belongs to no node, client or running command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnknownProcess {
    /// The process's ID and name. `None` if we can't see its descriptors, because it belongs to
    /// another user or is exiting.
    pub(super) found: Option<(u32, String)>,
    pub(super) uid: u32,
}

impl UnknownProcess {
    /// Searches for the process that holds a socket.
    fn find(socket: HeldSocket) -> UnknownProcess {
        let found = holder(socket).map(|pid| (pid, process_name(pid)));
        UnknownProcess { found, uid: socket.uid }
    }
}

impl fmt::Display for UnknownProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.found {
            Some((pid, name)) => write!(f, "process {pid} ({name}) of user {}", self.uid),
            None => write!(f, "a process of user {} that cannot be inspected", self.uid),
        }
    }
}

/// Maps connections to the nodes or clients whose processes opened them.
#[derive(Default)]
pub(crate) struct PeerIdentifier {
    pub(super) commands: OnceLock<Commands>,
    roots: Mutex<BTreeMap<Party, Vec<Root>>>,
    /// Whether unknown processes count as clients.
    open: AtomicBool,
}

impl PeerIdentifier {
    /// Registers a party's root processes. We look up their descendants when needed.
    pub(crate) fn set(&self, party: Party, roots: &[Root]) {
        self.roots.lock().insert(party, roots.to_vec());
    }

    /// Treats unknown processes as clients from now on.
    pub(crate) fn open(&self) {
        self.open.store(true, Ordering::Relaxed);
    }

    /// Finds out who opened the TCP connection from `local` to `remote`, by searching process
    /// descriptors for its socket. We search the party `likely` first. Blocks for a few hundred
    /// microseconds, or milliseconds for an unknown process.
    pub(crate) fn identify(
        &self,
        local: SocketAddrV4,
        remote: SocketAddrV4,
        likely: Option<Party>,
    ) -> io::Result<PeerIdentity> {
        let Some(socket) = look_up(local, remote)? else { return Ok(PeerIdentity::Gone) };

        // The roots are the processes that the harness started for each party, and the harness
        // itself.
        let mut roots = self.known();
        roots.sort_by_key(|(party, _)| if Some(*party) == likely { 0 } else { 1 });
        if let Some((party, _)) = roots.iter().find(|(_, root)| holds(root.pid, socket.inode)) {
            return Ok(PeerIdentity::Known(*party));
        }

        // No root process holds the socket, so check their descendants.
        let processes = ProcessTable::read();
        if let Some(party) = search_descendants(socket, &roots, &processes) {
            return Ok(PeerIdentity::Known(party));
        }
        // `open` is set once any process on this machine may act as a client. Otherwise, we must
        // distinguish our own running commands, such as a task's steps, from foreign processes.
        let unknown_is_client = self.open.load(Ordering::Relaxed);
        if !unknown_is_client && self.is_held_by_command(socket, &processes) {
            return Ok(PeerIdentity::Command);
        }

        // The search also comes up empty if the process closed the socket or exited in the
        // meantime.
        if look_up(local, remote)? != Some(socket) {
            return Ok(PeerIdentity::Gone);
        }
        if unknown_is_client {
            return Ok(PeerIdentity::Known(Party::Clients));
        }

        // A process that we killed looks unknown until it has closed its sockets, so give it time
        // to do that.
        let process = UnknownProcess::find(socket);
        std::thread::sleep(EXIT_GRACE);
        if look_up(local, remote)? != Some(socket) {
            return Ok(PeerIdentity::Gone);
        }
        Ok(PeerIdentity::Unknown(process))
    }

    /// Returns whether a running command, or a process that it started, holds a socket.
    fn is_held_by_command(&self, socket: HeldSocket, processes: &ProcessTable) -> bool {
        let Some(commands) = self.commands.get() else { return false };
        let running = commands.processes().commands();
        let mut members = running.into_iter().flat_map(|command| processes.family(command));
        members.any(|member| holds(member.pid, socket.inode))
    }

    /// Returns true if a running command or a descendant holds the socket from `local` to `remote`.
    /// This fast path doesn't read the process table. It misses children forked by any thread but
    /// the first, and misses all children if the kernel lacks `CONFIG_PROC_CHILDREN`.
    pub(super) fn is_command(&self, local: SocketAddrV4, remote: SocketAddrV4) -> bool {
        let Some(commands) = self.commands.get() else { return false };
        let Ok(Some(socket)) = look_up(local, remote) else { return false };

        let mut pids = commands.processes().commands();
        while let Some(pid) = pids.pop() {
            if holds(pid, socket.inode) {
                return true;
            }
            pids.extend(children(pid));
        }
        false
    }

    /// Returns true if the driver's main process holds the socket from `local` to `remote`.
    pub(super) fn is_driver(&self, local: SocketAddrV4, remote: SocketAddrV4) -> bool {
        let Some(roots) = self.roots.lock().get(&Party::Clients).cloned() else { return false };
        let Ok(Some(socket)) = look_up(local, remote) else { return false };

        roots.iter().any(|root| holds(root.pid, socket.inode))
    }

    /// Returns the nodes that have been started on this machine.
    pub(super) fn nodes(&self) -> Vec<Party> {
        let roots_by_party = self.roots.lock();
        roots_by_party.keys().copied().filter(|party| *party != Party::Clients).collect()
    }

    /// Returns all root processes. The harness itself counts as a client.
    pub(super) fn known(&self) -> Vec<(Party, Root)> {
        let roots_by_party = self.roots.lock();
        let mut known = Vec::new();
        for (party, roots) in roots_by_party.iter() {
            known.extend(roots.iter().map(|root| (*party, root.clone())));
        }
        // The harness comes last, because it has the most descriptors to search.
        known.push((Party::Clients, Root::alone(std::process::id())));
        known
    }
}

/// Returns the party that holds a socket in one of its non-root processes.
fn search_descendants(
    socket: HeldSocket,
    roots: &[(Party, Root)],
    processes: &ProcessTable,
) -> Option<Party> {
    let started: Vec<u32> = roots.iter().map(|(_, root)| root.pid).collect();
    for (party, root) in roots.iter().filter(|(_, root)| root.pid != std::process::id()) {
        for member in processes.node(root, &started) {
            if member.pid != root.pid && holds(member.pid, socket.inode) {
                return Some(*party);
            }
        }
    }
    None
}

/// Returns the children forked by a process's first thread.
fn children(pid: u32) -> Vec<u32> {
    let list = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    list.split_whitespace().filter_map(|child| child.parse().ok()).collect()
}

fn process_name(pid: u32) -> String {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    name.trim_end().to_string()
}

/// Verifies that the kernel can look up TCP sockets. Without the module `tcp_diag` every lookup
/// finds nothing, and the proxies would drop all connections between nodes.
pub(crate) fn check() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let ours = TcpStream::connect(listener.local_addr()?)?;
    let socket = match (ours.local_addr()?, ours.peer_addr()?) {
        (SocketAddr::V4(local), SocketAddr::V4(remote)) => look_up(local, remote)?,
        _ => None,
    };

    if socket.is_none() {
        return Err(io::Error::other(Diagnostic::new(
            "the kernel does not say which process holds a TCP connection",
            "load its module: modprobe tcp_diag",
        )));
    }
    Ok(())
}

/// How long a killed process may take to close its sockets. During this time, it may outlive its
/// command or hide its descriptors.
const EXIT_GRACE: Duration = Duration::from_millis(20);

/// After this many consecutive unused descriptors, we assume that the table has ended. The kernel
/// allocates the lowest free descriptor, so gaps are short.
const MAX_GAP: RawFd = 128;

/// Returns true if this process holds the socket from `local` to `remote`, which makes it a client
/// connection. This fast path takes tens of microseconds, but may miss a descriptor that comes
/// after a gap.
///
/// `accepted` is the connection's other end. The socket was opened just before it, so we search
/// outward from there. It has the higher descriptor if a lower one was closed in between.
pub(crate) fn is_own_socket(local: SocketAddrV4, remote: SocketAddrV4, accepted: RawFd) -> bool {
    let mut last_used = accepted;
    for distance in 1.. {
        let below = Some(accepted - distance).filter(|below| *below >= 0);
        let above = Some(accepted + distance).filter(|above| above - last_used <= MAX_GAP);
        if below.is_none() && above.is_none() {
            break;
        }

        for descriptor in below.into_iter().chain(above) {
            let own_end = getsockname::<SockaddrIn>(descriptor);
            if !matches!(own_end, Err(Errno::EBADF)) {
                last_used = last_used.max(descriptor);
            }
            if is_address(own_end, local) && is_address(getpeername(descriptor), remote) {
                return true;
            }
        }
    }
    false
}

fn is_address(end: nix::Result<SockaddrIn>, address: SocketAddrV4) -> bool {
    end.is_ok_and(|end| SocketAddrV4::from(end) == address)
}

/// Returns whether the socket from `local` to `remote` belongs to our user, to root, or to one of
/// our descendants. We check descendants because under root, commands may switch to their store's
/// user.
pub(crate) async fn is_own_user(local: SocketAddrV4, remote: SocketAddrV4) -> io::Result<bool> {
    let Some(socket) = look_up(local, remote)? else { return Ok(false) };
    let user = nix::unistd::geteuid();
    let is_own = [0, user.as_raw()].contains(&socket.uid);
    if is_own || !splitbrain_results::private::can_switch_user() {
        return Ok(is_own);
    }

    Ok(tokio::task::spawn_blocking(move || is_held_by_descendant(socket)).await?)
}

/// Returns whether this process or one of its descendants holds a socket.
fn is_held_by_descendant(socket: HeldSocket) -> bool {
    let parent = |pid: &u32| Some(ProcessStat::read(*pid)?.parent).filter(|parent| *parent != 0);
    let mut ancestors = std::iter::successors(holder(socket), parent);
    ancestors.any(|pid| pid == std::process::id())
}

/// A socket that some process holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HeldSocket {
    inode: u32,
    uid: u32,
}

/// Searches all visible processes for the holder of `socket`.
fn holder(socket: HeldSocket) -> Option<u32> {
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .find(|pid| holds(*pid, socket.inode))
}

/// Looks up the socket from `local` to `remote`. Returns `None` if no process holds one.
fn look_up(local: SocketAddrV4, remote: SocketAddrV4) -> io::Result<Option<HeldSocket>> {
    let socket = SockDiag::open()?.look_up(local, remote)?;
    Ok(socket.and_then(|socket| Some(HeldSocket { inode: socket.inode?, uid: socket.uid })))
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;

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
        let peers = PeerIdentifier::default();
        let caller = peers.identify(local, remote, None).unwrap();
        assert_eq!(caller, PeerIdentity::Known(Party::Clients));
        assert!(is_own_socket(local, remote, 0));
        assert!(is_own_socket(local, remote, ours.as_raw_fd() + 2 * MAX_GAP));
        assert!(!is_own_socket(remote, remote, 0), "both ends count");
        drop(ours);
        assert!(!is_own_socket(local, remote, 0));
        // A process forked by another test holds a copy of the socket until it calls exec.
        while peers.identify(local, remote, None).unwrap() != PeerIdentity::Gone {}
    }
}
