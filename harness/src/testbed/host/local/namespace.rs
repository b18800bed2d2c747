//! A network of its own for each node (network_namespaces(7)), for stores whose nodes tell each other where
//! they listen: every node has its own address, and at the addresses of the others it meets our proxies.
//!
//! A process of ours stays in the namespace and makes sockets there. They come to the harness over a Unix
//! socket, and the proxies listen and connect with them as with any other. The namespace is gone with
//! its last process and its last socket. The process ends when the harness does, however that ended.

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::sockopt::ReuseAddr;
use nix::sys::socket::{
    AddressFamily, Backlog, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, SockaddrIn,
    bind, listen, recv, sendto, setsockopt, socket,
};
use nix::unistd::{getegid, geteuid};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

use super::address::RunAddress;

/// The hidden subcommand of the process that stays in a namespace.
pub(crate) const COMMAND: &str = "__namespace";

/// The hidden subcommand that starts a program in the namespace of such a process.
pub(crate) const ENTER: &str = "__enter";

/// What to do where the kernel refuses.
pub(crate) const HELP: &str = "run as root, or let users make namespaces, for example with `sysctl \
     kernel.unprivileged_userns_clone=1` or `sysctl kernel.apparmor_restrict_unprivileged_userns=0`; \
     `user.max_net_namespaces` must not be 0";

/// The kinds of sockets that can be had from a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketKind {
    Tcp,
    Udp,
    /// For `sock_diag`.
    Diag,
}

impl SocketKind {
    const ALL: [SocketKind; 3] = [SocketKind::Tcp, SocketKind::Udp, SocketKind::Diag];

    /// Creates one in the namespace of this process.
    pub(crate) fn open(self) -> io::Result<OwnedFd> {
        let (family, kind, protocol) = match self {
            SocketKind::Tcp => (AddressFamily::Inet, SockType::Stream, None),
            SocketKind::Udp => (AddressFamily::Inet, SockType::Datagram, None),
            SocketKind::Diag => {
                (AddressFamily::Netlink, SockType::Datagram, Some(SockProtocol::NetlinkSockDiag))
            }
        };
        Ok(socket(family, kind, SockFlag::SOCK_CLOEXEC, protocol)?)
    }
}

/// The network of one node. Cheap to clone; gone with the last copy.
#[derive(Clone, Debug)]
pub struct Namespace {
    inside: Arc<Inside>,
}

#[derive(Debug)]
struct Inside {
    /// The node's own, which no other node has.
    address: RunAddress,
    process: Child,
    /// Answers every byte, which is a [`SocketKind`], with a socket.
    sockets: Mutex<UnixStream>,
}

impl Drop for Inside {
    fn drop(&mut self) {
        // It may have ended by itself. Its process id is ours until we have waited for it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Namespace {
    /// Makes a network in which there is nobody yet.
    ///
    /// # Errors
    ///
    /// When the kernel does not let us; [`HELP`] says what to do.
    pub fn make() -> Result<Namespace> {
        let address = RunAddress::take()?;
        let (sockets, far) = UnixStream::pair().context("cannot make a socket")?;
        let process = Command::new(std::env::current_exe()?)
            .arg(COMMAND)
            .stdin(Stdio::from(OwnedFd::from(far)))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // What a terminal sends to the harness does not reach it.
            .process_group(0)
            .spawn()
            .context("cannot start a process for a namespace")?;
        let inside = Inside { address, process, sockets: Mutex::new(sockets) };
        let mut said = String::new();
        {
            let sockets = inside.sockets.lock().unwrap_or_else(PoisonError::into_inner);
            BufReader::with_capacity(1, &*sockets).read_line(&mut said)?;
        }
        ensure!(said == "ready\n", "{}", said.trim_end());
        Ok(Namespace { inside: Arc::new(inside) })
    }

    /// The address of the node that is to live in it.
    pub fn address(&self) -> &RunAddress {
        &self.inside.address
    }

    /// The command line that starts a program in it.
    ///
    /// # Errors
    ///
    /// When our own program is gone.
    pub fn around(&self, words: Vec<String>) -> io::Result<Vec<String>> {
        let own = std::env::current_exe()?.display().to_string();
        let enter = [own, ENTER.to_string(), self.inside.process.id().to_string()];
        Ok(enter.into_iter().chain(words).collect())
    }

    /// A listener in it.
    ///
    /// # Errors
    ///
    /// When the address is in use there, or is none of a loopback network.
    pub fn listen(&self, address: SocketAddr) -> io::Result<TcpListener> {
        let SocketAddr::V4(address) = address else {
            return Err(io::Error::other(format!("{address} is no IPv4 address")));
        };
        let socket = self.socket(SocketKind::Tcp)?;
        setsockopt(&socket, ReuseAddr, &true)?;
        bind(socket.as_raw_fd(), &SockaddrIn::from(address))?;
        listen(&socket, Backlog::MAXCONN)?;
        Ok(TcpListener::from(socket))
    }

    /// A socket that connects in it. Takes some ten microseconds.
    ///
    /// # Errors
    ///
    /// When the process in the namespace is gone, or has no descriptor left.
    pub fn unconnected(&self) -> io::Result<TcpStream> {
        self.socket(SocketKind::Tcp).map(TcpStream::from)
    }

    /// A new socket in it.
    pub(crate) fn socket(&self, kind: SocketKind) -> io::Result<OwnedFd> {
        let mut sockets = self.inside.sockets.lock().unwrap_or_else(PoisonError::into_inner);
        sockets.write_all(&[kind as u8])?;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let flags = RecvFlags::CMSG_CLOEXEC;
        recvmsg(&*sockets, &mut [IoSliceMut::new(&mut byte)], &mut control, flags)?;
        let descriptors = control.drain().filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(descriptors) => Some(descriptors),
            _ => None,
        });
        let socket = descriptors.flatten().next();
        socket.ok_or_else(|| io::Error::other("the process in the namespace sent no socket"))
    }
}

/// Stays in a namespace of its own until standard input ends.
pub(crate) fn main() -> ExitCode {
    let Ok(harness) = io::stdin().as_fd().try_clone_to_owned() else { return ExitCode::FAILURE };
    let mut harness = UnixStream::from(harness);
    let made = make();
    let said = match &made {
        Ok(()) => "ready\n".to_string(),
        Err(error) => format!("{error:#}\n"),
    };
    // Without a harness there is nobody to tell.
    let served = harness.write_all(said.as_bytes()).and_then(|()| serve(&mut harness));
    match (made, served) {
        (Ok(()), Ok(())) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn make() -> Result<()> {
    if !geteuid().is_root() {
        // Only a user namespace lets others than root make one for the network (user_namespaces(7)).
        let (user, group) = (geteuid(), getegid());
        unshare(CloneFlags::CLONE_NEWUSER).context("cannot make a user namespace")?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
        fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
    }
    unshare(CloneFlags::CLONE_NEWNET).context("cannot make a network namespace")?;
    raise_loopback().context("cannot switch on the loopback device of a namespace")
}

fn serve(harness: &mut UnixStream) -> io::Result<()> {
    let mut byte = [0];
    while harness.read(&mut byte)? > 0 {
        let socket = SocketKind::ALL[usize::from(byte[0])].open()?;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        let descriptors = [socket.as_fd()];
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(&*harness, &[IoSlice::new(&byte)], &mut control, SendFlags::empty())?;
    }
    Ok(())
}

// linux/rtnetlink.h, linux/if.h
const RTM_NEWLINK: u16 = 16;
const NLM_F_REQUEST_ACK: u16 = 1 | 4;
const NLMSG_ERROR: u16 = 2;
const IFF_UP: u32 = 1;

/// A new namespace has a loopback device that is down; with it come all addresses of 127.0.0.0/8.
fn raise_loopback() -> Result<()> {
    let netlink = socket(
        AddressFamily::Netlink,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkRoute,
    )?;
    // `struct nlmsghdr` and `struct ifinfomsg`; the loopback device is the first.
    let mut request = Vec::new();
    request.extend(32_u32.to_ne_bytes());
    request.extend(RTM_NEWLINK.to_ne_bytes());
    request.extend(NLM_F_REQUEST_ACK.to_ne_bytes());
    request.extend([0; 12]); // sequence, port id, family and type
    request.extend(1_u32.to_ne_bytes());
    request.extend(IFF_UP.to_ne_bytes());
    request.extend(IFF_UP.to_ne_bytes());
    sendto(netlink.as_raw_fd(), &request, &NetlinkAddr::new(0, 0), MsgFlags::empty())?;
    let mut reply = [0; 512];
    let length = recv(netlink.as_raw_fd(), &mut reply, MsgFlags::empty())?;
    // `struct nlmsghdr` and `struct nlmsgerr`.
    let kind = u16::from_ne_bytes([reply[4], reply[5]]);
    ensure!(length >= 20 && kind == NLMSG_ERROR, "an answer of {length} bytes and type {kind}");
    match i32::from_ne_bytes([reply[16], reply[17], reply[18], reply[19]]) {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(-error).into()),
    }
}

/// Becomes a program in the namespace of another process: `args` are its id, the program and its
/// arguments.
pub(crate) fn enter(args: Vec<OsString>) -> ExitCode {
    let error = match become_program(args) {
        Ok(never) => match never {},
        Err(error) => error,
    };
    // The program's own log is where somebody looks for it.
    let _ = writeln!(io::stderr(), "splitbrain: {error:#}");
    ExitCode::FAILURE
}

fn become_program(args: Vec<OsString>) -> Result<Infallible> {
    let [process, program, rest @ ..] = &args[..] else {
        bail!("expected a process and a program")
    };
    let process = process.to_string_lossy();
    let open = |kind: &str| {
        let path = format!("/proc/{process}/ns/{kind}");
        File::open(&path).with_context(|| format!("cannot open {path}"))
    };
    let (user, network) = (open("user")?, open("net")?);
    if !geteuid().is_root() {
        setns(user, CloneFlags::CLONE_NEWUSER).context("cannot enter a user namespace")?;
    }
    setns(network, CloneFlags::CLONE_NEWNET).context("cannot enter a network namespace")?;
    Err(Command::new(program).args(rest).exec())
        .with_context(|| format!("cannot run {}", program.display()))
}
