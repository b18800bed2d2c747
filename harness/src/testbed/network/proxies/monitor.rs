//! Detects nodes that communicate without passing through the proxies.
//!
//! Without privileges the kernel reports no per-process socket events. A thread therefore samples
//! the socket tables (`diag`), and finds the owners of sockets in `/proc/<pid>/fd`.
//! A long-lived connection is always found. A short one is found if a sample catches it, or by the
//! TIME_WAIT entry that it leaves at a node's peer address. Connections within one node, and those
//! of the harness, its running commands and its driver, are ignored. Any other process that talks to a
//! node is reported, because it may carry data between nodes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::time::ClockId;
use nix::unistd::geteuid;
use splitbrain_reports::record::{Bypass, NetworkFinding, Party};
use splitbrain_workloads::operation::NodeId;

use super::SharedState;
use super::peer_identity::{PeerIdentity, UnknownProcess};
use crate::testbed::local::address::ephemeral_range;
use crate::testbed::local::command::Commands;
use crate::testbed::local::process_table::{self, ProcessTable};
use crate::testbed::network::diag::{
    CONNECTED, InetSocket, LISTENING, SockDiag, TIME_WAIT, UnixSocket,
};

/// The interval between surveys of all processes and listeners, which cost milliseconds each.
const SURVEY_INTERVAL: Duration = Duration::from_millis(300);

/// The shortest time between two samples of the connections.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(3);

/// After a sample, the thread sleeps for this multiple of the CPU time that the sample took. That
/// limits it to 10 % of a processor during [`EAGER`], and to 2 % afterwards.
const SLEEP_FACTORS: [u32; 2] = [9, 49];
const EAGER: Duration = Duration::from_secs(10);

/// The number of connections from unknown processes that is reported. Fewer may be a port scan.
const UNIDENTIFIED_MIN: u32 = 3;

/// The source and destination addresses of a TCP connection.
pub(super) type Endpoints = (SocketAddr, SocketAddr);

/// A handle to the monitor thread, which ends when the handle is dropped.
pub(super) struct Monitor {
    end: mpsc::Sender<()>,
    thread: JoinHandle<io::Result<Vec<Bypass>>>,
}

impl Monitor {
    pub(super) fn start(shared: Arc<SharedState>) -> io::Result<Monitor> {
        let (end, ended) = mpsc::channel();
        shared.unknown_callers().clear();
        let commands = shared.peers.commands.get().map(Commands::started);
        let watch = move || Sampler::new(shared, commands)?.run(&ended);
        Ok(Monitor { end, thread: thread::Builder::new().name("monitor".into()).spawn(watch)? })
    }

    /// Stops the monitor, and returns at most one finding for each pair of parties.
    ///
    /// # Errors
    ///
    /// If the socket tables could not be read, in which case nothing is known.
    pub(super) async fn finish(self) -> io::Result<Vec<Bypass>> {
        let Monitor { end, thread } = self;
        drop(end);
        let joined = tokio::task::spawn_blocking(move || thread.join()).await?;
        joined.map_err(|_| io::Error::other("the thread panicked"))?
    }
}

struct Sampler {
    shared: Arc<SharedState>,
    diag: SockDiag,
    /// The network namespaces of nodes. Only Unix sockets with a path can cross them.
    inside: Vec<SockDiag>,
    /// The addresses of other hosts, each with a node there.
    elsewhere: BTreeSet<(IpAddr, NodeId)>,
    owners: SocketOwners,
    /// The listening addresses of nodes, as of the last survey.
    listeners: Listeners,
    unix_names: HashSet<String>,
    /// The byte counts of connections that were open at the first survey, by inode. A connection
    /// that is left over from the set-up and stays idle does not count as traffic.
    idle: HashMap<u32, u64>,
    /// Connections to a peer address that are already explained or counted.
    accounted: HashSet<Endpoints>,
    /// The number of unexplained connections to each node.
    unidentified: BTreeMap<NodeId, u32>,
    /// Nodes that connect to their own peer address, which explains short connections to it.
    self_callers: HashSet<NodeId>,
    /// The number of commands that had been started when monitoring began.
    commands: Option<u64>,
    /// The connections to nodes that no node held at the last survey, by inode.
    unowned: HashSet<u32>,
    /// The sockets of the harness, of its drivers and of nodes, by inode. Linux does not reuse these soon.
    identified: HashSet<u32>,
    /// The UDP listeners of nodes.
    udp: BTreeMap<NodeId, SocketAddr>,
    found: BTreeMap<(NodeId, NodeId), Bypass>,
}

/// A TCP connection to a node, as the caller sees it.
struct Call {
    inode: u32,
    local: SocketAddrV4,
    remote: SocketAddrV4,
    to: NodeId,
}

/// Maps sockets to the nodes that hold them.
#[derive(Default)]
struct SocketOwners {
    processes: Vec<(NodeId, u32)>,
    /// All processes under the reaper of the nodes, including the daemons of commands.
    supervised: Vec<u32>,
    /// By inode. `None` for a socket that no node held when it was last searched for.
    sockets: HashMap<u32, Option<NodeId>>,
}

impl SocketOwners {
    fn survey(&mut self, shared: &SharedState) {
        let (processes, roots) = (ProcessTable::read(), shared.peers.known());
        let started: Vec<u32> = roots.iter().map(|(_, root)| root.pid).collect();
        self.processes.clear();
        for (party, root) in &roots {
            if let Party::Node(node) = *party {
                let all = processes.node(root, &started);
                self.processes.extend(all.iter().map(|process| (node, process.pid)));
            }
        }
        let reaper = roots.iter().find_map(|(_, root)| root.reaper);
        let supervised = reaper.into_iter().flat_map(|reaper| processes.family(reaper));
        self.supervised = supervised.map(|process| process.pid).collect();
        self.sockets.clear();
        self.read_descriptors();
    }

    fn read_descriptors(&mut self) {
        for &(node, pid) in &self.processes {
            self.sockets.extend(process_table::sockets(pid).map(|inode| (inode, Some(node))));
        }
    }

    /// Searches for the owners of any of `inodes` that are not yet known.
    fn learn(&mut self, inodes: impl Iterator<Item = u32>) {
        let known = self.sockets.len();
        inodes.for_each(|inode| _ = self.sockets.entry(inode).or_default());
        if self.sockets.len() > known {
            self.read_descriptors();
        }
    }

    fn is_supervised(&self, inode: u32) -> bool {
        self.supervised.iter().any(|pid| process_table::holds(*pid, inode))
    }

    fn of(&self, inode: Option<u32>) -> Option<NodeId> {
        *self.sockets.get(&inode?)?
    }
}

/// Bound addresses and their nodes.
#[derive(Default)]
struct Listeners(Vec<(SocketAddr, NodeId)>);

impl Listeners {
    fn of(sockets: &[InetSocket], owners: &SocketOwners) -> Listeners {
        let owned = |socket: &InetSocket| Some((socket.local, owners.of(socket.inode)?));
        Listeners(sockets.iter().filter_map(owned).collect())
    }

    /// Returns the node at the remote end of `socket`.
    fn reached_by(&self, socket: &InetSocket) -> Option<NodeId> {
        let to = socket.remote;
        let is_local = || to.ip().is_loopback() || to.ip() == socket.local.ip();
        let found = self.0.iter().find(|(at, _)| {
            at.port() == to.port() && (at.ip() == to.ip() || at.ip().is_unspecified() && is_local())
        });
        found.map(|(_, node)| *node)
    }
}

impl Sampler {
    fn new(shared: Arc<SharedState>, commands: Option<u64>) -> io::Result<Sampler> {
        let namespaces: Vec<_> = shared.routes().namespaces.values().cloned().collect();
        let inside = namespaces.iter().map(SockDiag::inside);
        let elsewhere = shared.tunnels.get().map(|tunnels| tunnels.direct_ways()).transpose()?;
        Ok(Sampler {
            elsewhere: elsewhere.unwrap_or_default(),
            shared,
            diag: SockDiag::open()?,
            inside: inside.collect::<io::Result<_>>()?,
            owners: SocketOwners::default(),
            listeners: Listeners::default(),
            unix_names: HashSet::new(),
            idle: HashMap::new(),
            accounted: HashSet::new(),
            unidentified: BTreeMap::new(),
            self_callers: HashSet::new(),
            commands,
            unowned: HashSet::new(),
            identified: HashSet::new(),
            udp: BTreeMap::new(),
            found: BTreeMap::new(),
        })
    }

    fn run(mut self, ended: &mpsc::Receiver<()>) -> io::Result<Vec<Bypass>> {
        let (began, datagrams) = (Instant::now(), datagrams_delivered());
        self.survey()?;
        self.unidentified.clear();
        let open = self.diag.tcp(CONNECTED)?;
        self.idle = open.iter().filter_map(|socket| socket.inode.zip(socket.bytes)).collect();
        self.accounted.extend(open.iter().map(|socket| (socket.local, socket.remote)));
        let (mut surveyed, mut sleep) = (Instant::now(), Duration::ZERO);
        while ended.recv_timeout(sleep) == Err(RecvTimeoutError::Timeout) {
            let factor = SLEEP_FACTORS[usize::from(began.elapsed() > EAGER)];
            let is_due = surveyed.elapsed() > SURVEY_INTERVAL * (factor / SLEEP_FACTORS[0]);
            if is_due {
                self.survey()?;
                surveyed = Instant::now();
            }

            // Between namespaces, only Unix sockets with a name can bypass the switch.
            let can_bypass = self.inside.is_empty() || !self.unix_names.is_empty();
            if !can_bypass {
                sleep = SURVEY_INTERVAL;
                continue;
            }

            let before = cpu_time()?;
            self.sample()?;
            sleep = ((cpu_time()? - before) * factor).clamp(SAMPLE_INTERVAL, SURVEY_INTERVAL);
        }
        self.survey()?;
        self.sample()?;
        let is_udp_idle = datagrams.is_some() && datagrams == datagrams_delivered();
        Ok(self.findings(is_udp_idle))
    }

    fn findings(self, is_udp_idle: bool) -> Vec<Bypass> {
        let is_named = |to: &NodeId| self.found.keys().any(|(_, named)| named == to);
        let mut all: Vec<Bypass> = self.found.values().cloned().collect();
        let unknown = std::mem::take(&mut *self.shared.unknown_callers());
        all.extend(unknown.into_iter().map(|(to, process)| Bypass::Process { to, process }));
        // Commands may connect to any address, and cannot be told from an unidentified node.
        let has_commands = self.shared.peers.commands.get().map(Commands::started) != self.commands;
        for (address, to) in self.shared.peer_addresses().into_iter().filter(|_| !has_commands) {
            let count = self.unidentified.get(&to).copied().unwrap_or(0);
            if count >= UNIDENTIFIED_MIN && !is_named(&to) && !self.self_callers.contains(&to) {
                all.push(Bypass::Unidentified { to, address });
            }
        }
        let udp = self.udp.iter().filter(|(to, _)| !is_udp_idle && !is_named(to));
        all.extend(udp.map(|(&to, &address)| Bypass::Datagrams { to, address }));
        all
    }

    /// Finds the processes and listeners of all nodes, and counts recently closed connections.
    fn survey(&mut self) -> io::Result<()> {
        self.owners.survey(&self.shared);
        let unix = self.unix_sockets()?.into_iter();
        let owned = unix.filter(|socket| self.owners.of(Some(socket.inode)).is_some());
        self.unix_names = owned.filter_map(|socket| socket.name).collect();
        if !self.inside.is_empty() {
            return self.survey_unknown_callers();
        }
        self.listeners = Listeners::of(&self.diag.tcp(LISTENING)?, &self.owners);
        self.note_undeclared_ports();
        self.survey_unknown_callers()?;
        self.survey_udp()?;
        let peers = self.shared.peer_addresses();
        let mut waiting = HashSet::new();
        for socket in self.diag.tcp(TIME_WAIT)? {
            // TIME_WAIT stays with the end that closed first, which may be either.
            for ends in [(socket.local, socket.remote), (socket.remote, socket.local)] {
                let Some(to) = peers.get(&ends.1) else { continue };
                if waiting.insert(ends) && !self.accounted.contains(&ends) && !self.is_proxy(ends) {
                    *self.unidentified.entry(*to).or_default() += 1;
                }
            }
        }
        self.accounted.extend(waiting);
        Ok(())
    }

    /// A health check to such a port is too short for the samples to find.
    fn note_undeclared_ports(&self) {
        let declared: Vec<u16> =
            self.shared.upstreams.addresses().iter().map(SocketAddr::port).collect();
        for &(address, node) in &self.listeners.0 {
            let port = address.port();
            if !declared.contains(&port) {
                self.shared.findings.lock().insert(NetworkFinding::UnproxiedPort { node, port });
            }
        }
    }

    /// Finds the processes outside the run that stay connected to a node for two surveys. The proxies
    /// miss those that connect directly, and a daemon that connected before its command exited.
    fn survey_unknown_callers(&mut self) -> io::Result<()> {
        let earlier = std::mem::take(&mut self.unowned);
        let mut calls = self.unowned_calls()?;
        self.unowned = calls.iter().map(|call| call.inode).collect();

        calls.retain(|call| earlier.contains(&call.inode));
        if calls.is_empty() {
            return Ok(());
        }

        // The harness holds the sockets of all its clusters, so they are listed only when needed.
        self.identified.extend(process_table::sockets(std::process::id()));

        for Call { inode, local, remote, to } in calls {
            if self.identified.contains(&inode) || self.shared.unknown_callers().contains_key(&to) {
                continue;
            }

            match self.shared.peers.identify(local, remote, None)? {
                PeerIdentity::Known(_) => _ = self.identified.insert(inode),
                PeerIdentity::Unknown(process) if !may_be_killed_node(&process) => {
                    self.shared.unknown_callers().insert(to, process.to_string());
                }
                PeerIdentity::Unknown(_) | PeerIdentity::Command | PeerIdentity::Gone => {}
            }
        }
        Ok(())
    }

    /// Returns the connections to nodes that are in use, and whose process is not known yet.
    fn unowned_calls(&mut self) -> io::Result<Vec<Call>> {
        let proxies = Listeners(self.shared.exempting_listeners());

        let mut calls = Vec::new();
        for socket in self.diag.tcp(CONNECTED)? {
            let Some(inode) = socket.inode.filter(|inode| !self.identified.contains(inode)) else {
                continue;
            };
            if self.owners.of(socket.inode).is_some() || self.is_idle(&socket) {
                continue;
            }

            // Hosts have other reasons to talk to each other, so only what the run has started counts.
            let on_host = self.elsewhere.iter().find(|(ip, _)| *ip == socket.remote.ip());
            let on_host = on_host.filter(|_| self.owners.is_supervised(inode)).map(|(_, to)| *to);
            let to = self.listeners.reached_by(&socket).or(proxies.reached_by(&socket)).or(on_host);
            if let (Some(to), SocketAddr::V4(local), SocketAddr::V4(remote)) =
                (to, socket.local, socket.remote)
            {
                calls.push(Call { inode, local, remote, to });
            }
        }
        Ok(calls)
    }

    fn survey_udp(&mut self) -> io::Result<()> {
        let all = self.diag.udp()?;
        let ephemeral = ephemeral_range().map_err(io::Error::other)?;
        let bound = Listeners::of(&all, &self.owners);
        for socket in &all {
            let Some(node) = self.owners.of(socket.inode) else { continue };
            let local = socket.local;
            // A socket that only sends, such as one for metrics, is bound automatically.
            let is_autobound = local.ip().is_unspecified() && ephemeral.contains(&local.port());
            if let Some(to) = bound.reached_by(socket) {
                self.note(node, to, || format!("UDP, {}", socket.remote));
            } else if socket.remote.port() == 0 && !is_autobound {
                self.udp.insert(node, local);
            }
        }
        Ok(())
    }

    /// Examines the connections that are currently open.
    fn sample(&mut self) -> io::Result<()> {
        if self.inside.is_empty() {
            self.sample_tcp()?;
        }
        if !self.unix_names.is_empty() {
            self.sample_unix()?;
        }
        Ok(())
    }

    fn sample_tcp(&mut self) -> io::Result<()> {
        let mut calls = Vec::new();
        for socket in self.diag.tcp(CONNECTED)? {
            // Only that host knows which of its nodes is at the other end, so all of them count.
            let hosts = self.elsewhere.iter().filter(|(ip, _)| *ip == socket.remote.ip());
            calls.extend(hosts.map(|(_, to)| (socket, *to)));
            if let Some(to) = self.listeners.reached_by(&socket)
                && !self.is_proxy((socket.local, socket.remote))
            {
                calls.push((socket, to));
            }
        }
        self.owners.learn(calls.iter().filter_map(|(socket, _)| socket.inode));
        for (socket, to) in calls {
            let Some(from) = self.owners.of(socket.inode) else { continue };
            if from == to && self.shared.peer_addresses().contains_key(&socket.remote) {
                self.self_callers.insert(to);
            }
            if !self.is_idle(&socket) {
                self.note(from, to, || format!("TCP, {}", socket.remote));
            }
        }
        Ok(())
    }

    fn sample_unix(&mut self) -> io::Result<()> {
        let all = self.unix_sockets()?;
        let named = all.iter().filter_map(|socket| Some((socket.inode, socket.name.as_ref()?)));
        let named: HashMap<_, _> =
            named.filter(|(_, name)| self.unix_names.contains(*name)).collect();
        let calls = all.iter().filter_map(|socket| Some((socket.inode, socket.peer?)));
        let calls: Vec<(u32, u32)> = calls.filter(|(_, peer)| named.contains_key(peer)).collect();
        self.owners.learn(calls.iter().flat_map(|&(caller, peer)| [caller, peer]));
        for (caller, peer) in calls {
            if let Some((from, to)) = self.owners.of(Some(caller)).zip(self.owners.of(Some(peer))) {
                self.note(from, to, || format!("Unix socket {}", named[&peer]));
            }
        }
        Ok(())
    }

    fn unix_sockets(&mut self) -> io::Result<Vec<UnixSocket>> {
        if self.inside.is_empty() {
            return self.diag.unix();
        }
        Ok(self.inside.iter_mut().map(SockDiag::unix).collect::<io::Result<Vec<_>>>()?.concat())
    }

    fn is_idle(&self, socket: &InetSocket) -> bool {
        let earlier = socket.inode.and_then(|inode| self.idle.get(&inode));
        earlier.is_some_and(|earlier| Some(*earlier) == socket.bytes)
    }

    fn is_proxy(&self, ends: Endpoints) -> bool {
        self.shared.dialled.lock().contains(&ends)
    }

    fn note(&mut self, from: NodeId, to: NodeId, way: impl FnOnce() -> String) {
        if from != to {
            let entry = self.found.entry((from, to));
            entry.or_insert_with(|| Bypass::Connection { from, to, way: way() });
        }
    }
}

/// A killed node hides its descriptors, and can take long to close its sockets.
fn may_be_killed_node(process: &UnknownProcess) -> bool {
    process.found.is_none() && (geteuid().is_root() || process.uid == geteuid().as_raw())
}

fn cpu_time() -> io::Result<Duration> {
    Ok(ClockId::CLOCK_THREAD_CPUTIME_ID.now()?.into())
}

/// Returns how many datagrams the kernel has delivered to all processes, over IPv4 and IPv6 (RFC
/// 4113). There is no such counter per socket.
fn datagrams_delivered() -> Option<u64> {
    let counter = |file: &str, name: &str| {
        let text = std::fs::read_to_string(file).ok()?;
        let rows = text.lines().filter_map(|line| line.strip_prefix(name));
        rows.filter_map(|row| row.split_whitespace().next()?.parse::<u64>().ok()).next()
    };
    let v6 = counter("/proc/net/snmp6", "Udp6InDatagrams").unwrap_or(0);
    Some(counter("/proc/net/snmp", "Udp:")? + v6)
}
