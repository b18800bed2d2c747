//! A node of the test store as a process, with one thread for each connection and each peer.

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
use splitbrain_workloads::operation::{NodeId, Op, Outcome, Reason, Reply};

use super::log_file::LogFile;
use super::protocol::{self, Connections, Request};
use super::replica::{Entry, Replica, Settings};
use super::{Flaw, Model, NODES, Variant};

/// The delay of a slow start or stop, and that of a slow status.
const SLOW_PROCESS: Duration = Duration::from_secs(12);
const SLOW_STATUS: Duration = Duration::from_millis(600);

/// The pause between two requests for a peer's entries, and between two looks of an open watch.
const POLL_PAUSE: Duration = Duration::from_millis(50);

const PEER_TIMEOUT: Duration = Duration::from_millis(500);

/// The arguments of a node.
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    settings: Settings,
    /// Whether a supervisor has started this process.
    #[arg(long)]
    worker: bool,
    node: NodeId,
    data: PathBuf,
    client: SocketAddr,
    peer: SocketAddr,
    /// The addresses of the other nodes, in their order.
    others: Vec<SocketAddr>,
}

struct Server {
    id: usize,
    args: Args,
    state: Mutex<State>,
    peers: Connections,
    tasks: AtomicU64,
}

struct State {
    replica: Replica,
    file: LogFile,
}

/// Runs a node until SIGTERM.
///
/// # Errors
///
/// Its data cannot be read, or an address is in use.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    let signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGCHLD]);
    signals.thread_block()?;
    let variant = args.settings.variant;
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
    for peer in server.sources() {
        thread::spawn(move || server.follow(peer));
    }

    while signals.wait()? != Signal::SIGTERM {}
    if variant == Some(Variant::SlowStop) {
        thread::sleep(SLOW_PROCESS);
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the node as a child, and starts it again whenever it fails.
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
        let state = Mutex::new(State { replica, file });
        Ok(Server { id, args, state, peers: Connections::default(), tasks: AtomicU64::new(0) })
    }

    fn serve(&self, stream: &TcpStream) -> io::Result<()> {
        loop {
            let answer = match protocol::receive(stream)? {
                Request::Execute { op, is_final } => json!(self.execute(op, is_final)),
                Request::Entries(version) => json!(self.state().replica.entries_after(version)),
                Request::CopyFrom(peer) => json!(self.copy_from(peer)),
                Request::Status => self.status(),
                Request::Owner(key) => {
                    json!({ "group": self.args.settings.model.leader_of(&key).map(group_name) })
                }
                Request::Maintain => json!({ "tasks": self.tasks.fetch_add(1, Ordering::Relaxed) }),
            };
            protocol::send(stream, &answer)?;
        }
    }

    fn execute(&self, op: Op, is_final: bool) -> Outcome {
        let executor = self.state().replica.executor(&op);
        if executor != self.id {
            let timeout = PEER_TIMEOUT + op.wait();
            let forwarded = self.peers.call(
                self.address(executor),
                &Request::Execute { op, is_final },
                timeout,
            );
            return forwarded.unwrap_or_else(|_| Outcome::Info(Reason::new("no-leader")));
        }

        let needs_quorum = self.args.settings.model == Model::Leaderless && !op.is_local();
        if needs_quorum && op.is_read() && !self.sources().any(|peer| self.copy_from(peer)) {
            return Outcome::Fail(Reason::new("no-quorum"));
        }

        let outcome = self.execute_here(&op, is_final);
        if needs_quorum
            && op.is_acknowledged_write(&outcome)
            && !self.sources().any(|peer| self.copy_to(peer))
        {
            return Outcome::Info(Reason::new("no-quorum"));
        }
        outcome
    }

    /// Keeps a watch open until it has an event.
    fn execute_here(&self, op: &Op, is_final: bool) -> Outcome {
        let began = Instant::now();
        loop {
            let outcome = self.update(|replica| replica.execute(op, is_final, now()));
            let is_empty = matches!(&outcome, Outcome::Ok(Reply::Watched(watched)) if watched.events.is_empty());
            if !is_empty || began.elapsed() >= op.wait() {
                return outcome;
            }
            thread::sleep(POLL_PAUSE);
        }
    }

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

    fn copy_from(&self, peer: usize) -> bool {
        let request = Request::Entries(self.state().replica.version());
        let entries = self.peers.call::<Vec<Entry>>(self.address(peer), &request, PEER_TIMEOUT);
        entries.map(|entries| self.update(|replica| replica.receive(entries))).is_ok()
    }

    fn copy_to(&self, peer: usize) -> bool {
        self.peers
            .call(self.address(peer), &Request::CopyFrom(self.id), PEER_TIMEOUT)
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
        let replica = |group: usize| json!({ "group": group_name(group), "leader": format!("n{}", group + 1), "position": version[group] });
        json!({
            "replicas": Vec::from_iter((0..self.args.settings.model.groups()).map(replica)),
            // A fault of the wall clock has an effect only in a node that reads it.
            "time": Utc::now().to_rfc3339(),
            "tasks": self.tasks.load(Ordering::Relaxed),
        })
    }

    /// Returns the other nodes that accept writes.
    fn sources(&self) -> impl Iterator<Item = usize> {
        (0..self.args.settings.model.writers()).filter(|peer| *peer != self.id)
    }

    fn address(&self, peer: usize) -> SocketAddr {
        self.args.others[peer - usize::from(peer > self.id)]
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }
}

fn group_name(group: usize) -> String {
    format!("g{}", group + 1)
}

fn now() -> u64 {
    Utc::now().timestamp_micros().unsigned_abs()
}
