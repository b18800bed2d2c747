//! Gives each node its own network namespace (network_namespaces(7)). The only way out is a veth(4)
//! pair, whose other end is a port on our switch.
//!
//! A node's address is in 127.0.0.0/8, so that an unprivileged harness can offer the node's ports
//! at the same address on the machine. Within the namespace, only 127.0.0.0/16 is local. For
//! example, when n1 connects to n2 at 127.41.7.203, its packets leave through `eth0` and reach the
//! switch, while its packets to 127.0.0.1 stay inside.
//!
//! A helper process stays in the namespace and creates sockets there. It passes them to the harness
//! over a Unix socket, and the proxies use them like any other socket. The helper exits when the
//! harness does, and the namespace disappears with its last process and socket.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use parking_lot::Mutex;
use splitbrain_targets::{OWN_PROGRAM, ipv6_of};

use super::address::RunAddress;
use super::interfaces::{Interface, Mac};
use super::{descriptor, packet_socket, privileges};

/// The hidden subcommand that runs the helper.
pub(crate) const COMMAND: &str = "__namespace";

/// The hidden subcommand that starts a program in a helper's namespace.
pub(crate) const ENTER: &str = "__enter";

/// The [`ENTER`] option that names a hosts file.
const HOSTS_OPTION: &str = "--hosts";

pub(crate) const LOOPBACK: Interface = Interface { name: "lo", index: 1 };

/// The veth pair's two ends. If their indices were equal, the kernel would take a second to
/// activate them.
const NODE_END: Interface = Interface { name: "eth0", index: 100 };
const SWITCH_END: Interface = Interface { name: "port", index: 101 };

/// Asks the helper to move the node to the four-byte address that follows. Any other byte is a [`SocketKind`].
const MOVE: u8 = u8::MAX;

/// A kind of socket that the helper can create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketKind {
    Tcp,
    /// For sock_diag(7).
    Diag,
    /// A packet socket on the loopback interface.
    Loopback,
    UnixStream,
    UnixDatagram,
    UnixSeqPacket,
}

impl SocketKind {
    const ALL: [SocketKind; 6] = [
        SocketKind::Tcp,
        SocketKind::Diag,
        SocketKind::Loopback,
        SocketKind::UnixStream,
        SocketKind::UnixDatagram,
        SocketKind::UnixSeqPacket,
    ];

    /// Creates this kind of socket in the calling process's namespace.
    pub(crate) fn open(self) -> io::Result<OwnedFd> {
        let flags = SockFlag::SOCK_CLOEXEC;
        Ok(match self {
            SocketKind::Tcp => socket(AddressFamily::Inet, SockType::Stream, flags, None)?,
            SocketKind::Diag => socket(
                AddressFamily::Netlink,
                SockType::Datagram,
                flags,
                SockProtocol::NetlinkSockDiag,
            )?,
            SocketKind::Loopback => packet_socket::open(LOOPBACK.name)?,
            SocketKind::UnixStream => socket(AddressFamily::Unix, SockType::Stream, flags, None)?,
            SocketKind::UnixDatagram => {
                socket(AddressFamily::Unix, SockType::Datagram, flags, None)?
            }
            SocketKind::UnixSeqPacket => {
                socket(AddressFamily::Unix, SockType::SeqPacket, flags, None)?
            }
        })
    }
}

/// One node's network namespace. Cheap to clone; the helper exits when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Namespace {
    helper: Arc<Helper>,
    /// A packet socket on the veth pair's far end.
    port: Arc<OwnedFd>,
}

#[derive(Debug)]
struct Helper {
    /// The node's first address, at which we offer its ports on the machine.
    address: RunAddress,
    /// The addresses that the node has moved to, the current one last.
    later_addresses: Mutex<Vec<RunAddress>>,
    process: Child,
    sockets: Mutex<SocketSource>,
}

/// How many TCP sockets we request in advance. On a busy machine, waiting for the helper would make
/// new connections time out.
const PREFETCHED: usize = 8;

/// The connection to the helper, which responds to each [`SocketKind`] byte with a socket.
#[derive(Debug)]
struct SocketSource {
    stream: UnixStream,
    /// How many TCP sockets we have requested but not yet received.
    requested: usize,
}

impl SocketSource {
    /// Waits until the helper has created the namespace, and returns its port.
    fn await_port(&self) -> Result<OwnedFd> {
        let mut reply = String::new();
        BufReader::with_capacity(1, &self.stream).read_line(&mut reply)?;
        ensure!(reply == "ready\n", "{}", reply.trim_end());
        Ok(descriptor::receive(&self.stream)?)
    }

    /// Returns a new socket. For TCP, we stay [`PREFETCHED`] requests ahead.
    fn take(&mut self, kind: SocketKind) -> io::Result<OwnedFd> {
        if kind == SocketKind::Tcp {
            self.stream.write_all(&vec![kind as u8; PREFETCHED + 1 - self.requested])?;
            self.requested = PREFETCHED;
        } else {
            // Responses arrive in order, so we must discard the prefetched sockets first.
            for _ in 0..std::mem::take(&mut self.requested) {
                descriptor::receive(&self.stream).ok();
            }
            self.stream.write_all(&[kind as u8])?;
        }
        descriptor::receive(&self.stream)
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // The helper may have exited already, but its PID can't be reused until we wait for it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Namespace {
    /// Creates an empty namespace.
    ///
    /// # Errors
    ///
    /// If the kernel refuses.
    pub fn make() -> Result<Namespace> {
        Namespace::with_address(RunAddress::take()?)
    }

    /// Like [`Namespace::make`], for a node with this address.
    pub fn with_address(address: RunAddress) -> Result<Namespace> {
        let (mut sockets, theirs) = UnixStream::pair().context("cannot create a socket")?;
        sockets.write_all(&address.ip().octets())?;

        let process = Command::new(OWN_PROGRAM)
            .arg0("splitbrain")
            .arg(COMMAND)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Keep terminal signals away from the helper.
            .process_group(0)
            .spawn()
            .context("cannot start a process for a namespace")?;

        let helper = Helper {
            address,
            later_addresses: Mutex::default(),
            process,
            sockets: Mutex::new(SocketSource { stream: sockets, requested: 0 }),
        };
        let port = helper.sockets.lock().await_port()?;
        Ok(Namespace { helper: Arc::new(helper), port: Arc::new(port) })
    }

    /// Returns the node's first address.
    pub fn address(&self) -> &RunAddress {
        &self.helper.address
    }

    /// Returns the address that the node has now.
    pub(crate) fn current_ip(&self) -> Ipv4Addr {
        self.helper.later_addresses.lock().last().unwrap_or(self.address()).ip()
    }

    /// Returns where a port on the node's first address is now.
    pub(crate) fn locate(&self, port: SocketAddr) -> SocketAddr {
        if port.ip() == self.address().ip() {
            (self.current_ip(), port.port()).into()
        } else {
            port
        }
    }

    /// Moves the node to another address, and returns it. Nothing responds at the old one any more.
    pub(crate) fn take_new_address(&self) -> Result<Ipv4Addr> {
        let address = RunAddress::take()?;
        let ip = address.ip();

        // The helper works in order, so the socket confirms the move.
        let mut sockets = self.helper.sockets.lock();
        sockets.stream.write_all(&[&[MOVE][..], &ip.octets()].concat())?;
        sockets.take(SocketKind::Diag)?;
        self.helper.later_addresses.lock().push(address);
        Ok(ip)
    }

    /// Wraps a command line so that it runs in the namespace.
    pub fn wrap(&self, argv: Vec<String>) -> Vec<String> {
        let enter =
            [OWN_PROGRAM.to_string(), ENTER.to_string(), self.helper.process.id().to_string()];
        enter.into_iter().chain(argv).collect()
    }

    /// Like [`Namespace::wrap`], but the program also sees `hosts` as its `/etc/hosts`.
    pub(crate) fn wrap_with_hosts(&self, hosts: &Path, argv: Vec<String>) -> Vec<String> {
        self.wrap([vec![HOSTS_OPTION.to_string(), hosts.display().to_string()], argv].concat())
    }

    /// Returns the node's Ethernet address.
    pub(crate) fn mac(&self) -> Mac {
        mac_of(self.address().ip())
    }

    /// Returns a packet socket that carries all frames to and from the node.
    pub fn port(&self) -> io::Result<OwnedFd> {
        self.port.try_clone()
    }

    /// Creates an unconnected TCP socket in the namespace. Takes some tens of microseconds.
    pub fn unconnected(&self) -> io::Result<TcpStream> {
        self.socket(SocketKind::Tcp).map(TcpStream::from)
    }

    /// Returns the namespace's `/proc/net/unix`.
    pub(crate) fn unix_sockets(&self) -> io::Result<String> {
        let table = fs::read(format!("/proc/{}/net/unix", self.helper.process.id()))?;
        Ok(String::from_utf8_lossy(&table).into_owned())
    }

    /// Creates a socket in the namespace.
    pub(crate) fn socket(&self, kind: SocketKind) -> io::Result<OwnedFd> {
        self.helper.sockets.lock().take(kind)
    }
}

/// Runs the helper: reads the node's four-byte address from standard input, creates a namespace,
/// and serves sockets until standard input closes.
pub(crate) fn main() -> ExitCode {
    let Ok(harness) = io::stdin().as_fd().try_clone_to_owned() else { return ExitCode::FAILURE };
    let mut harness = UnixStream::from(harness);
    let served =
        make(&mut harness).and_then(|(port, address)| Ok(serve(&mut harness, port, address)?));
    let Err(error) = served else { return ExitCode::SUCCESS };

    // The harness may already be gone.
    writeln!(harness, "{error:#}").ok();
    ExitCode::FAILURE
}

/// Moves this process into a new namespace, and returns its port and its address.
fn make(harness: &mut UnixStream) -> Result<(OwnedFd, Ipv4Addr)> {
    let address = read_address(harness)?;

    privileges::gain(privileges::NETWORKS)?;
    unshare(CloneFlags::CLONE_NEWNET).context("cannot create a network namespace")?;
    let node_namespace = File::open("/proc/self/ns/net")?;

    // The node must not see the far end, so we put it in a second namespace. Our packet socket
    // keeps that namespace alive.
    unshare(CloneFlags::CLONE_NEWNET).context("cannot create a network namespace")?;
    SWITCH_END
        .add_veth(NODE_END, mac_of(address), node_namespace.as_fd())
        .context("cannot create a veth pair")?;
    SWITCH_END.set_up()?;
    let port = packet_socket::open(SWITCH_END.name).context("cannot open a packet socket")?;

    setns(node_namespace, CloneFlags::CLONE_NEWNET)?;
    configure(address).context("cannot configure a network namespace")?;
    Ok((port, address))
}

fn read_address(harness: &mut UnixStream) -> io::Result<Ipv4Addr> {
    let mut octets = [0; 4];
    harness.read_exact(&mut octets)?;
    Ok(octets.into())
}

fn configure(address: Ipv4Addr) -> io::Result<()> {
    LOOPBACK.set_up()?;
    LOOPBACK.delete_address(Ipv4Addr::LOCALHOST.into(), 8)?;
    LOOPBACK.add_address(Ipv4Addr::LOCALHOST.into(), 16)?;

    // Otherwise the kernel confines 127.0.0.0/8 to the loopback interface.
    LOOPBACK.route_localnet()?;
    NODE_END.route_localnet()?;
    NODE_END.set_up()?;
    assign(address)
}

fn assign(address: Ipv4Addr) -> io::Result<()> {
    NODE_END.add_address(address.into(), 8)?;
    let multicast = Ipv4Addr::new(224, 0, 0, 0);
    NODE_END.add_route(multicast, 4, address)?;
    NODE_END.add_route(Ipv4Addr::BROADCAST, 32, address)?;

    // Ignore errors, so that a machine without IPv6 can still test stores that don't need it.
    NODE_END.add_address(ipv6_of(address).into(), 64).ok();
    Ok(())
}

/// Returns a locally administered Ethernet address that ends in the IP address.
fn mac_of(address: Ipv4Addr) -> Mac {
    let [a, b, c, d] = address.octets();
    [2, 0, a, b, c, d]
}

fn serve(harness: &mut UnixStream, port: OwnedFd, mut address: Ipv4Addr) -> io::Result<()> {
    harness.write_all(b"ready\n")?;
    descriptor::send(harness, port.as_fd())?;
    drop(port);

    let mut byte = [0];
    while harness.read(&mut byte)? > 0 {
        if byte == [MOVE] {
            // The routes go with the address.
            NODE_END.delete_address(address.into(), 8)?;
            NODE_END.delete_address(ipv6_of(address).into(), 64).ok();
            address = read_address(harness)?;
            assign(address)?;
            continue;
        }

        let socket = SocketKind::ALL[usize::from(byte[0])].open()?;
        descriptor::send(harness, socket.as_fd())?;
    }
    Ok(())
}

/// Execs a program in a helper's namespace. `args` are the helper's PID, the program and its
/// arguments. Returns only if it fails.
pub(crate) fn enter(args: &[OsString]) -> Result<()> {
    let (process, hosts, program, rest) = match args {
        [process, option, hosts, program, rest @ ..] if option == HOSTS_OPTION => {
            (process, Some(hosts), program, rest)
        }
        [process, program, rest @ ..] => (process, None, program, rest),
        _ => bail!("expected a process and a program"),
    };

    let process = process.to_string_lossy();
    let open = |kind: &str| {
        let path = format!("/proc/{process}/ns/{kind}");
        File::open(&path).with_context(|| format!("cannot open {path}"))
    };
    let user = open("user")?;
    let network = open("net")?;

    // The helper only created a user namespace if it needed one.
    if user.metadata()?.ino() != fs::metadata("/proc/self/ns/user")?.ino() {
        setns(user, CloneFlags::CLONE_NEWUSER).context("cannot enter a user namespace")?;
    }
    setns(network, CloneFlags::CLONE_NEWNET).context("cannot enter a network namespace")?;

    // Some containers forbid mounts. Only warn, since a program that uses IP addresses still works.
    if let Some(Err(error)) = hosts.map(|hosts| replace_hosts(hosts.as_ref())) {
        writeln!(io::stderr(), "splitbrain: host names such as n1 are unavailable: {error}")?;
    }

    Err(Command::new(program).args(rest).exec())
        .with_context(|| format!("cannot run {}", program.display()))
}

/// Mounts a file over `/etc/hosts`, in a mount namespace that only this process and its children see.
fn replace_hosts(hosts: &Path) -> nix::Result<()> {
    const NONE: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    mount(Some(hosts), "/etc/hosts", NONE, MsFlags::MS_BIND, NONE)
}
