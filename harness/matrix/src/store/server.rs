//! Runs a test store node as a process, with one thread per connection and one per peer.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{self, Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use chrono::Utc;
use nix::sys::signal::{self, SigSet, Signal};
use nix::unistd::Pid;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::{NodeId, Op, Outcome, Reason, Reply};

use super::log_file::LogFile;
use super::protocol::{self, Connections, NodeRequest};
use super::replica::{Entry, Replica, Settings};
use super::{Flaw, Model, NODES, Variant};

/// How long a slow start or stop takes, and (next constant) a slow status request.
const SLOW_PROCESS: Duration = Duration::from_secs(12);
const SLOW_STATUS: Duration = Duration::from_millis(600);

/// How long we wait between polls, both for a peer's entries and for an open watch.
const POLL_PAUSE: Duration = Duration::from_millis(50);

const PEER_TIMEOUT: Duration = Duration::from_millis(500);

/// A node's arguments.
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    settings: Settings,
    /// Whether a supervisor started this process.
    #[arg(long)]
    worker: bool,
    node: NodeId,
    data: PathBuf,
    client: SocketAddr,
    peer: SocketAddr,
    /// The other nodes' addresses, in node order.
    others: Vec<SocketAddr>,
}

struct Server {
    id: usize,
    args: Args,
    state: Mutex<DurableReplica>,
    peers: Connections,
    tasks: AtomicU64,
}

/// A replica and its log file, which we update under one lock.
struct DurableReplica {
    replica: Replica,
    file: LogFile,
}

/// Runs a test store node until SIGTERM. The node's *variant* is a harmless quirk that the harness
/// must not report as a bug.
///
/// # Errors
///
/// Fails if the node's data cannot be read, or an address is in use.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    // Block these signals before any thread starts, so that only `wait` receives them. SIGCHLD is for
    // `supervise`.
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGCHLD]);
    signals.thread_block()?;
    let variant = args.settings.variant;
    // In this variant, the first process only starts and restarts a worker, which is the real node.
    if variant == Some(Variant::Supervised) && !args.worker {
        return supervise(signals);
    }

    let server: &Server = Box::leak(Box::new(Server::open(args)?));
    for address in [server.args.client, server.args.peer] {
        let listener = TcpListener::bind(address)?;
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || server.serve(&stream));
            }
        });
    }
    // Replicate by polling every other writable node for its entries.
    for peer in server.other_writers() {
        thread::spawn(move || server.follow(peer));
    }

    while signals.wait()? != Signal::SIGTERM {}
    if variant == Some(Variant::SlowStop) {
        thread::sleep(SLOW_PROCESS);
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the node as a child process, and restarts it whenever it fails.
fn supervise(signals: SigSet) -> anyhow::Result<ExitCode> {
    loop {
        let mut worker =
            Command::new(env::current_exe()?).args(env::args().skip(1)).arg("--worker").spawn()?;
        while worker.try_wait()?.is_none() {
            if signals.wait()? == Signal::SIGTERM {
                signal::kill(Pid::from_raw(worker.id().try_into()?), Signal::SIGTERM)?;
                worker.wait()?;
                return Ok(ExitCode::SUCCESS);
            }
        }

        if worker.wait()?.success() {
            return Ok(ExitCode::SUCCESS);
        }
        thread::sleep(PEER_TIMEOUT);
    }
}

impl Server {
    fn open(args: Args) -> io::Result<Server> {
        let id = usize::from(args.node.0 - 1);
        let settings = args.settings;
        let (file, saved) = LogFile::open(&args.data, settings.flaw != Some(Flaw::NeverSyncs))?;
        if saved.is_some() && settings.variant == Some(Variant::SlowStart) {
            thread::sleep(SLOW_PROCESS);
        }

        let replica = match saved {
            Some(saved) => Replica::restart(id, settings, saved, now()),
            None => Replica::new(id, settings),
        };
        let state = Mutex::new(DurableReplica { replica, file });
        Ok(Server { id, args, state, peers: Connections::default(), tasks: AtomicU64::new(0) })
    }

    /// Serves requests on one connection until it fails or is closed.
    fn serve(&self, stream: &TcpStream) -> io::Result<()> {
        loop {
            let answer = match protocol::receive(stream)? {
                NodeRequest::Execute { op, is_final } => json!(self.execute(op, is_final)),
                NodeRequest::Entries(version) => json!(self.state().replica.entries_after(version)),
                NodeRequest::CopyFrom(peer) => json!(self.copy_from(peer)),
                NodeRequest::Status => self.status(),
                NodeRequest::Owner(key) => {
                    json!({ "group": self.args.settings.model.leader_of(&key).map(group_name) })
                }
                NodeRequest::Maintain => {
                    json!({ "tasks": self.tasks.fetch_add(1, Ordering::Relaxed) })
                }
            };
            protocol::send(stream, &answer)?;
        }
    }

    /// Executes an operation here, or forwards it to the responsible node. `is_final` marks a final
    /// read, which some of this store's deliberate flaws don't affect.
    fn execute(&self, op: Op, is_final: bool) -> Outcome {
        let executor = self.state().replica.executor(&op);
        if executor != self.id {
            let timeout = PEER_TIMEOUT + op.wait();
            let forwarded = self.peers.call(
                self.address(executor),
                &NodeRequest::Execute { op, is_final },
                timeout,
            );
            return forwarded.unwrap_or_else(|_| Outcome::Info(Reason::new("no-leader")));
        }

        // With three nodes, this node plus any other make a quorum. So before a read we fetch one
        // peer's entries, and after a write we copy it to one peer.
        let needs_quorum = self.args.settings.model == Model::Leaderless && !op.is_local();
        if needs_quorum && op.is_read() {
            let has_fetched = self.other_writers().any(|peer| self.copy_from(peer));
            if !has_fetched {
                return Outcome::Fail(Reason::new("no-quorum"));
            }
        }

        let outcome = self.execute_here(&op, is_final);
        if needs_quorum && op.is_acknowledged_write(&outcome) {
            let is_replicated = self.other_writers().any(|peer| self.copy_to(peer));
            if !is_replicated {
                // This node keeps the write, so the outcome is unknown rather than a failure.
                return Outcome::Info(Reason::new("no-quorum"));
            }
        }
        outcome
    }

    /// Executes an operation on this node. A watch stays open until it has an event or times out.
    fn execute_here(&self, op: &Op, is_final: bool) -> Outcome {
        let began = Instant::now();
        loop {
            let outcome = self.update(|replica| replica.execute(op, is_final, now()));
            if !is_watch_without_events(&outcome) || began.elapsed() >= op.wait() {
                return outcome;
            }
            thread::sleep(POLL_PAUSE);
        }
    }

    /// Copies a peer's entries forever. The last node also tracks whether it has lost contact with
    /// the first node.
    fn follow(&self, peer: usize) {
        let mut was_reached = false;
        loop {
            let is_reached = self.copy_from(peer);
            was_reached |= is_reached;
            if self.id == NODES - 1 && peer == 0 {
                self.state().replica.set_cut_off(was_reached && !is_reached);
            }
            thread::sleep(POLL_PAUSE);
        }
    }

    /// Fetches and applies the entries that this node lacks. Returns whether the peer responded.
    fn copy_from(&self, peer: usize) -> bool {
        let request = NodeRequest::Entries(self.state().replica.version());
        let answer = self.peers.call::<Vec<Entry>>(self.address(peer), &request, PEER_TIMEOUT);
        let Ok(entries) = answer else { return false };

        self.update(|replica| replica.receive(entries));
        true
    }

    /// Asks a peer to copy this node's entries. Returns whether it did.
    fn copy_to(&self, peer: usize) -> bool {
        self.peers
            .call(self.address(peer), &NodeRequest::CopyFrom(self.id), PEER_TIMEOUT)
            .unwrap_or(false)
    }

    /// Changes the replica, and saves its new entries before any other thread sees them.
    fn update<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        let mut state = self.state();
        let saved = state.replica.version();
        let result = change(&mut state.replica);

        let entries = state.replica.entries_after(saved);
        if !entries.is_empty() && state.file.append(&entries).is_err() {
            match self.args.settings.variant {
                Some(Variant::AbortsOnDiskError) => process::abort(),
                _ => process::exit(1),
            }
        }
        result
    }

    fn status(&self) -> Json {
        if self.args.settings.variant == Some(Variant::SlowStatus) {
            thread::sleep(SLOW_STATUS);
        }

        let version = self.state().replica.version();
        let mut replicas = Vec::new();
        for (group, position) in version.iter().enumerate().take(self.args.settings.model.groups())
        {
            let leader = format!("n{}", group + 1);
            replicas.push(
                json!({ "group": group_name(group), "leader": leader, "position": position }),
            );
        }

        json!({
            "replicas": replicas,
            // A wall clock fault only has an effect if the node reads the clock.
            "time": Utc::now().to_rfc3339(),
            "tasks": self.tasks.load(Ordering::Relaxed),
        })
    }

    /// Returns the other nodes that accept writes.
    fn other_writers(&self) -> impl Iterator<Item = usize> {
        (0..self.args.settings.model.writers()).filter(|peer| *peer != self.id)
    }

    fn address(&self, peer: usize) -> SocketAddr {
        // The list omits this node, so later nodes are shifted down by one.
        self.args.others[peer - usize::from(peer > self.id)]
    }

    fn state(&self) -> MutexGuard<'_, DurableReplica> {
        self.state.lock().expect("no holder of this lock panics")
    }
}

fn is_watch_without_events(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(Reply::Watched(watched)) if watched.events.is_empty())
}

fn group_name(group: usize) -> String {
    format!("g{}", group + 1)
}

fn now() -> u64 {
    Utc::now().timestamp_micros().unsigned_abs()
}
