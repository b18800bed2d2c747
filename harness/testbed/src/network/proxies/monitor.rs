//! Detects nodes that communicate without going through the proxies.
//!
//! For example, if n1 learns n2's real address and connects to it directly, no partition can
//! separate them. We find that connection in the socket table, see that n1's process holds it, and
//! report a bypass.
//!
//! Without privileges, the kernel reports no per-process socket events. So a thread samples the
//! socket tables (`diag`), and looks up each socket's holder in `/proc/<pid>/fd`. We always find a
//! long-lived connection. We find a short one if a sample catches it, or if it leaves a TIME_WAIT
//! entry at a node's peer address.
//!
//! We ignore connections within one node, and connections from the harness, its running commands
//! and its driver. We report any other process that talks to a node, because it may carry data
//! between nodes.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::time::ClockId;
use nix::unistd::geteuid;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Bypass, NetworkFinding, Party};
use splitbrain_targets::disk;

use super::SharedState;
use super::peer_identity::{PeerIdentity, UnknownProcess};
use crate::linux::address::ephemeral_range;
use crate::linux::process_table::{self, ProcessTable};
use crate::network::diag::{CONNECTED, InetSocket, LISTENING, SockDiag, TIME_WAIT, UnixSocket};
use crate::process::command::Commands;

/// The interval between surveys of all processes and listeners, which cost milliseconds each.
const SURVEY_INTERVAL: Duration = Duration::from_millis(300);

/// The shortest time between two samples of the connections.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(3);

/// After a sample, the thread sleeps for this multiple of its CPU time. That limits the thread to
/// 10 % of one processor during [`EAGER`], and to 2 % afterwards.
const EAGER_SLEEP_FACTOR: u32 = 9;
const LATER_SLEEP_FACTOR: u32 = 49;

/// How long we take samples and surveys more frequently at the start.
const EAGER: Duration = Duration::from_secs(10);

/// We report connections from unknown processes once there are this many. Fewer may just be a port
/// scan.
const UNIDENTIFIED_MIN: u32 = 3;

/// A TCP connection's source and destination addresses.
pub(super) type Endpoints = (SocketAddr, SocketAddr);

/// A handle to the monitor thread. Dropping it stops the thread.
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
        let thread = thread::Builder::new().name("monitor".into()).spawn(watch)?;
        Ok(Monitor { end, thread })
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

/// The monitor thread's state. A *survey* finds the nodes' processes and listeners. A *sample* is
/// cheaper, and only looks at their open connections.
struct Sampler {
    shared: Arc<SharedState>,
    diag: SockDiag,
    /// The socket tables in the nodes' network namespaces. Only Unix sockets with a path can cross
    /// between namespaces.
    inside: Vec<SockDiag>,
    holders: SocketHolders,
    /// The nodes' listening addresses, as of the last survey.
    listeners: Listeners,
    /// The names of the Unix sockets that nodes held at the last survey.
    unix_names: HashSet<String>,
    /// Byte counts for the connections that were open at the first survey, by inode. A connection
    /// left over from setup doesn't count as traffic as long as it stays idle.
    idle: HashMap<u32, u64>,
    /// Connections to a peer address that are already explained or counted.
    accounted: HashSet<Endpoints>,
    /// The number of unexplained connections to each node.
    unidentified: BTreeMap<NodeId, u32>,
    /// Nodes that connect to their own peer address, which explains short connections to it.
    self_callers: HashSet<NodeId>,
    /// The number of commands that had been started when monitoring began.
    commands_at_start: Option<u64>,
    /// The connections to nodes that no node held at the last survey, by inode.
    unattributed: HashSet<u32>,
    /// The inodes of sockets that belong to the harness, its drivers or the nodes. Linux doesn't
    /// reuse inodes quickly.
    identified: HashSet<u32>,
    /// The nodes' UDP listeners.
    udp: BTreeMap<NodeId, SocketAddr>,
    /// The first direct connection that we saw between each pair of nodes.
    found: BTreeMap<(NodeId, NodeId), Bypass>,
}

/// A TCP connection to a node, as the caller sees it.
struct NodeConnection {
    inode: u32,
    local: SocketAddrV4,
    remote: SocketAddrV4,
    to: NodeId,
}

/// Maps sockets to the nodes that hold them.
#[derive(Default)]
struct SocketHolders {
    processes: Vec<(NodeId, u32)>,
    /// Each socket's node, by inode. `None` if no node held the socket when we last searched.
    sockets: HashMap<u32, Option<NodeId>>,
}

impl SocketHolders {
    fn survey(&mut self, shared: &SharedState) {
        let roots = shared.peers.known();
        let started: Vec<u32> = roots.iter().map(|(_, root)| root.pid).collect();

        // Nodes that share a reaper share one table.
        let mut tables = BTreeMap::new();
        self.processes.clear();
        for (party, root) in &roots {
            if let Party::Node(node) = *party {
                let table =
                    tables.entry(root.reaper).or_insert_with(|| ProcessTable::read_for(root));
                let all = table.node(root, &started);
                self.processes.extend(all.iter().map(|process| (node, process.pid)));
            }
        }

        self.sockets.clear();
        self.read_descriptors();
    }

    fn read_descriptors(&mut self) {
        for &(node, pid) in &self.processes {
            self.sockets.extend(process_table::sockets(pid).map(|inode| (inode, Some(node))));
        }
    }

    /// Searches for the holders of any of `inodes` that are not yet known.
    fn learn(&mut self, inodes: impl Iterator<Item = u32>) {
        let known = self.sockets.len();
        for inode in inodes {
            self.sockets.entry(inode).or_default();
        }
        if self.sockets.len() > known {
            self.read_descriptors();
        }
    }

    fn node_of(&self, inode: Option<u32>) -> Option<NodeId> {
        *self.sockets.get(&inode?)?
    }
}

/// Bound addresses and their nodes.
#[derive(Default)]
struct Listeners(Vec<(SocketAddr, NodeId)>);

impl Listeners {
    fn from_sockets(sockets: &[InetSocket], holders: &SocketHolders) -> Listeners {
        let with_node = |socket: &InetSocket| Some((socket.local, holders.node_of(socket.inode)?));
        Listeners(sockets.iter().filter_map(with_node).collect())
    }

    /// Returns the node that `socket` is connected to.
    fn reached_by(&self, socket: &InetSocket) -> Option<NodeId> {
        let to = socket.remote;
        let is_on_this_machine = to.ip().is_loopback() || to.ip() == socket.local.ip();

        for &(bound, node) in &self.0 {
            let matches_wildcard = bound.ip().is_unspecified() && is_on_this_machine;
            if bound.port() == to.port() && (bound.ip() == to.ip() || matches_wildcard) {
                return Some(node);
            }
        }
        None
    }
}

impl Sampler {
    /// Creates the initial state for the thread that looks for bypasses. `commands_at_start` is the
    /// number of commands that the run has started so far. If another command starts later, it
    /// could explain connections that we can't attribute to a node.
    fn new(shared: Arc<SharedState>, commands_at_start: Option<u64>) -> io::Result<Sampler> {
        let namespaces: Vec<_> = shared.routes().namespaces.values().cloned().collect();
        // Sockets are listed per network namespace: `diag` covers our namespace, and `inside` the
        // nodes' namespaces.
        let inside = namespaces.iter().map(SockDiag::inside);

        Ok(Sampler {
            shared,
            diag: SockDiag::open()?,
            inside: inside.collect::<io::Result<_>>()?,
            holders: SocketHolders::default(),
            listeners: Listeners::default(),
            unix_names: HashSet::new(),
            idle: HashMap::new(),
            accounted: HashSet::new(),
            unidentified: BTreeMap::new(),
            self_callers: HashSet::new(),
            commands_at_start,
            unattributed: HashSet::new(),
            identified: HashSet::new(),
            udp: BTreeMap::new(),
            found: BTreeMap::new(),
        })
    }

    fn run(mut self, ended: &mpsc::Receiver<()>) -> io::Result<Vec<Bypass>> {
        let began = Instant::now();
        let datagrams_at_start = datagrams_delivered();
        self.survey()?;
        self.discount_earlier_traffic()?;

        self.watch_until(ended, began)?;
        self.survey()?;
        self.sample()?;

        let is_udp_idle =
            datagrams_at_start.is_some() && datagrams_at_start == datagrams_delivered();
        Ok(self.findings(is_udp_idle))
    }

    /// Keeps connections from the setup phase from counting as traffic.
    fn discount_earlier_traffic(&mut self) -> io::Result<()> {
        self.unidentified.clear();
        let open = self.diag.tcp(CONNECTED)?;
        self.idle = open.iter().filter_map(|socket| socket.inode.zip(socket.bytes)).collect();
        self.accounted.extend(open.iter().map(|socket| (socket.local, socket.remote)));
        Ok(())
    }

    /// Looks for traffic that bypasses the proxies, until `ended`'s sender is dropped. A survey
    /// lists all processes and listeners. A sample only lists the connections, so we can take it
    /// more often.
    fn watch_until(&mut self, ended: &mpsc::Receiver<()>, began: Instant) -> io::Result<()> {
        let mut surveyed = Instant::now();
        let mut sleep = Duration::ZERO;
        while ended.recv_timeout(sleep) == Err(RecvTimeoutError::Timeout) {
            // After the first few seconds (`EAGER`), we slow down samples and surveys by about the
            // same ratio.
            let sleep_factor =
                if began.elapsed() > EAGER { LATER_SLEEP_FACTOR } else { EAGER_SLEEP_FACTOR };
            let survey_interval = SURVEY_INTERVAL * (sleep_factor / EAGER_SLEEP_FACTOR);
            if surveyed.elapsed() > survey_interval {
                self.survey()?;
                surveyed = Instant::now();
            }

            // Nodes in network namespaces can only bypass the packet switch through named Unix
            // sockets. If they have none, a sample can't find anything.
            let has_namespaces = !self.inside.is_empty();
            if has_namespaces && self.unix_names.is_empty() {
                sleep = SURVEY_INTERVAL;
                continue;
            }

            // To limit our CPU use, sleep for a multiple of however much CPU time the sample took.
            let before = cpu_time()?;
            self.sample()?;
            let cost = cpu_time()? - before;
            sleep = (cost * sleep_factor).clamp(SAMPLE_INTERVAL, SURVEY_INTERVAL);
        }
        Ok(())
    }

    fn findings(self, is_udp_idle: bool) -> Vec<Bypass> {
        let mut all: Vec<Bypass> = self.found.values().cloned().collect();
        let unknown = std::mem::take(&mut *self.shared.unknown_callers());
        all.extend(unknown.into_iter().map(|(to, process)| Bypass::Process { to, process }));

        // Commands may connect to any address, and we can't tell them from an unidentified node.
        let commands_now = self.shared.peers.commands.get().map(Commands::started);
        if commands_now == self.commands_at_start {
            for (address, to) in self.shared.peer_addresses() {
                let count = self.unidentified.get(&to).copied().unwrap_or(0);
                let is_explained = self.has_connection_to(to) || self.self_callers.contains(&to);
                if count >= UNIDENTIFIED_MIN && !is_explained {
                    all.push(Bypass::Unidentified { to, address });
                }
            }
        }

        if !is_udp_idle {
            let udp = self.udp.iter().filter(|(to, _)| !self.has_connection_to(**to));
            all.extend(udp.map(|(&to, &address)| Bypass::Datagrams { to, address }));
        }
        all
    }

    /// Returns whether we found a connection from any other node to this node.
    fn has_connection_to(&self, node: NodeId) -> bool {
        self.found.keys().any(|(_, to)| *to == node)
    }

    /// Finds every node's processes and listeners, and counts recently closed connections.
    fn survey(&mut self) -> io::Result<()> {
        self.holders.survey(&self.shared);

        let mut unix = self.unix_sockets()?;
        unix.retain(|socket| self.holders.node_of(Some(socket.inode)).is_some());
        self.unix_names = unix.into_iter().filter_map(|socket| socket.name).collect();
        // The file layer's socket carries no traffic between nodes, and is not worth sampling.
        self.unix_names.retain(|name| !name.ends_with(disk::SOCKET_FILE));

        // TCP and UDP traffic between namespaces always goes through the switch.
        if !self.inside.is_empty() {
            return self.survey_unknown_callers();
        }

        self.listeners = Listeners::from_sockets(&self.diag.tcp(LISTENING)?, &self.holders);
        self.note_undeclared_ports();
        self.survey_unknown_callers()?;
        self.survey_udp()?;
        self.count_closed_connections()
    }

    /// Counts the unexplained connections to peer addresses that left a TIME_WAIT entry.
    fn count_closed_connections(&mut self) -> io::Result<()> {
        let peers = self.shared.peer_addresses();
        for socket in self.diag.tcp(TIME_WAIT)? {
            // TIME_WAIT stays with the end that closed first, which may be either.
            for (source, destination) in
                [(socket.local, socket.remote), (socket.remote, socket.local)]
            {
                let Some(to) = peers.get(&destination) else { continue };
                let is_new = self.accounted.insert((source, destination));
                if is_new && !self.is_proxy((source, destination)) {
                    *self.unidentified.entry(*to).or_default() += 1;
                }
            }
        }
        Ok(())
    }

    /// Records the ports that nodes listen on without a proxy. We must go by the port, since a
    /// health check to it would be too short for a sample to catch.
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

    /// For each node, records one process outside the run that talks to it, and so could carry data
    /// past a cut. The proxies can't see a process that connects directly, or a daemon that
    /// connected before its command exited. This is called regularly, and a connection only counts
    /// if two calls in a row see it.
    fn survey_unknown_callers(&mut self) -> io::Result<()> {
        // A connection is unattributed until we know which process opened it.
        let seen_last_time = std::mem::take(&mut self.unattributed);
        let mut connections = self.unattributed_connections()?;
        self.unattributed = connections.iter().map(|connection| connection.inode).collect();

        connections.retain(|connection| seen_last_time.contains(&connection.inode));
        if connections.is_empty() {
            return Ok(());
        }

        // Rule out the harness's own sockets. It has many, across all its clusters, so we put off
        // listing them until now.
        self.identified.extend(process_table::sockets(std::process::id()));

        for NodeConnection { inode, local, remote, to } in connections {
            if self.identified.contains(&inode) {
                continue;
            }
            let is_node_reported = self.shared.unknown_callers().contains_key(&to);
            if is_node_reported {
                continue;
            }

            match self.shared.peers.identify(local, remote, None)? {
                PeerIdentity::Known(_) => _ = self.identified.insert(inode),
                PeerIdentity::Unknown(process) if !may_be_killed_node(&process) => {
                    self.shared.unknown_callers().insert(to, process.to_string());
                }
                // Don't report a possibly killed node that still has its sockets, one of our
                // commands that is still running, or a closed connection.
                PeerIdentity::Unknown(_) | PeerIdentity::Command | PeerIdentity::Gone => {}
            }
        }
        Ok(())
    }

    /// Returns the active connections to nodes for which we don't know the calling process yet.
    fn unattributed_connections(&mut self) -> io::Result<Vec<NodeConnection>> {
        let proxies = Listeners(self.shared.exempting_listeners());

        let mut connections = Vec::new();
        for socket in self.diag.tcp(CONNECTED)? {
            let Some(inode) = socket.inode else { continue };
            let is_known =
                self.identified.contains(&inode) || self.holders.node_of(Some(inode)).is_some();
            if is_known || self.is_idle(&socket) {
                continue;
            }

            let SocketAddr::V4(local) = socket.local else { continue };
            let SocketAddr::V4(remote) = socket.remote else { continue };
            let reached = self.listeners.reached_by(&socket).or(proxies.reached_by(&socket));
            if let Some(to) = reached {
                connections.push(NodeConnection { inode, local, remote, to });
            }
        }
        Ok(connections)
    }

    /// Finds the nodes' UDP sockets that are either listening or connected to another node.
    fn survey_udp(&mut self) -> io::Result<()> {
        let all = self.diag.udp()?;
        let ephemeral = ephemeral_range().map_err(io::Error::other)?;
        let bound = Listeners::from_sockets(&all, &self.holders);

        for socket in &all {
            let Some(node) = self.holders.node_of(socket.inode) else { continue };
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
        let connections = self.tcp_sockets_to_nodes()?;
        self.holders.learn(connections.iter().filter_map(|(socket, _)| socket.inode));

        for (socket, to) in connections {
            let Some(from) = self.holders.node_of(socket.inode) else { continue };
            if from == to && self.shared.peer_addresses().contains_key(&socket.remote) {
                self.self_callers.insert(to);
            }
            if !self.is_idle(&socket) {
                self.note(from, to, || format!("TCP, {}", socket.remote));
            }
        }
        Ok(())
    }

    /// Returns the sockets that are connected to a node, each paired with that node. Excludes the
    /// proxies' own sockets.
    fn tcp_sockets_to_nodes(&mut self) -> io::Result<Vec<(InetSocket, NodeId)>> {
        let mut connections = Vec::new();
        for socket in self.diag.tcp(CONNECTED)? {
            if let Some(to) = self.listeners.reached_by(&socket)
                && !self.is_proxy((socket.local, socket.remote))
            {
                connections.push((socket, to));
            }
        }
        Ok(connections)
    }

    fn sample_unix(&mut self) -> io::Result<()> {
        let sockets = self.unix_sockets()?;

        // An accepted socket has its listener's name.
        let mut names_by_inode = HashMap::new();
        for socket in &sockets {
            if let Some(name) = &socket.name
                && self.unix_names.contains(name)
            {
                names_by_inode.insert(socket.inode, name);
            }
        }

        let mut connections: Vec<(u32, u32)> =
            sockets.iter().filter_map(|socket| Some((socket.inode, socket.peer?))).collect();
        connections.retain(|(_, peer)| names_by_inode.contains_key(peer));
        self.holders.learn(connections.iter().flat_map(|&(caller, peer)| [caller, peer]));

        for (caller, peer) in connections {
            let Some(from) = self.holders.node_of(Some(caller)) else { continue };
            let Some(to) = self.holders.node_of(Some(peer)) else { continue };
            self.note(from, to, || format!("Unix socket {}", names_by_inode[&peer]));
        }
        Ok(())
    }

    fn unix_sockets(&mut self) -> io::Result<Vec<UnixSocket>> {
        if self.inside.is_empty() {
            return self.diag.unix();
        }

        let mut sockets = Vec::new();
        for namespace in &mut self.inside {
            sockets.extend(namespace.unix()?);
        }
        Ok(sockets)
    }

    /// Returns whether a connection was open at the first survey, and has carried no bytes since.
    fn is_idle(&self, socket: &InetSocket) -> bool {
        let earlier = socket.inode.and_then(|inode| self.idle.get(&inode));
        earlier.is_some_and(|earlier| Some(*earlier) == socket.bytes)
    }

    fn is_proxy(&self, ends: Endpoints) -> bool {
        self.shared.dialled.lock().contains(&ends)
    }

    /// Records a connection between two different nodes, unless we already have one for that pair.
    fn note(&mut self, from: NodeId, to: NodeId, way: impl FnOnce() -> String) {
        if from != to {
            let entry = self.found.entry((from, to));
            entry.or_insert_with(|| Bypass::Connection { from, to, way: way() });
        }
    }
}

/// A killed node hides its descriptors, and can take a long time to close its sockets.
fn may_be_killed_node(process: &UnknownProcess) -> bool {
    process.found.is_none() && (geteuid().is_root() || process.uid == geteuid().as_raw())
}

fn cpu_time() -> io::Result<Duration> {
    Ok(ClockId::CLOCK_THREAD_CPUTIME_ID.now()?.into())
}

/// Returns how many datagrams the kernel has delivered to all processes, over IPv4 and IPv6 (RFC
/// 4113). There is no such counter per socket.
fn datagrams_delivered() -> Option<u64> {
    let v6 = snmp_counter("/proc/net/snmp6", "Udp6InDatagrams").unwrap_or(0);
    Some(snmp_counter("/proc/net/snmp", "Udp:")? + v6)
}

/// Returns the number that follows `name` at the start of a line. Skips lines with column headings.
fn snmp_counter(file: &str, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(file).ok()?;
    let mut rows = text.lines().filter_map(|line| line.strip_prefix(name));
    rows.find_map(|row| row.split_whitespace().next()?.parse().ok())
}
