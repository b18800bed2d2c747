//! The agent: this program on a host, started by `ssh` for one run.
//!
//! It owns the processes and files of the host's nodes. When its input closes or falls silent, it kills all
//! processes and removes the files. If the agent itself is killed, its reaper kills the processes.

use std::collections::HashMap;
use std::fs::{File, Permissions};
use std::io::{self, BufReader, Write as _};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use nix::errno::Errno;
use serde::Serialize;
use serde_json::Value as Json;
use splitbrain_reports::record::Event;
use splitbrain_workloads::operation::NodeId;
use tempfile::TempDir;
use tokio::task::{block_in_place, spawn_blocking};

use super::copy::Copier;
use super::message::{Call, Inspection, PortableTarget, Prepared, Report, SILENCE, Setup};
use crate::results::directory::SuiteDirectory;
use crate::results::hash::hash;
use crate::results::space;
use crate::store::{Topology, disk, template};
use crate::testbed::channel::frame::{self, Heartbeat, MARKER, Sender, Timed};
use crate::testbed::channel::{Message, Request};
use crate::testbed::clock::Clock;
use crate::testbed::events::{EventLog, Subscription};
use crate::testbed::host::breakpoints::HeldCall;
use crate::testbed::host::files::NodeFile;
use crate::testbed::host::{Host as _, Instrument};
use crate::testbed::local::command::Commands;
use crate::testbed::local::files::LocalFiles;
use crate::testbed::local::process::{Processes, Reaper};
use crate::testbed::local::{LocalHost, RunAddress, intercept, limits};
use crate::testbed::network::proxies::{
    Proxies, UnknownPeer, check_peer_identification, own_addresses,
};
use crate::testbed::tracer;

/// The hidden subcommand.
pub const COMMAND: &str = "__agent";

/// The time between two copies of the logs. That much of them is lost with a host.
const LOG_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the agent on standard input and `output`. Must be called before any thread exists.
pub fn main(output: impl AsFd) -> ExitCode {
    let Err(error) = serve(output) else { return ExitCode::SUCCESS };
    // The harness quotes this, if it is still there.
    writeln!(io::stderr(), "splitbrain agent: {error:#}").ok();
    ExitCode::FAILURE
}

fn serve(output: impl AsFd) -> anyhow::Result<()> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut output = File::from(output.as_fd().try_clone_to_owned()?);
    limits::raise_open_files()?;
    let reaper = Reaper::start()?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let reaper = Arc::new(reaper.into_async()?);
    writeln!(output, "{MARKER}started")?;
    let agent = Arc::new(Agent {
        sender: Sender::start(output, Heartbeat::On)?,
        reaper: reaper.clone(),
        files: Mutex::default(),
        events: Mutex::default(),
        run: OnceLock::new(),
        held: Mutex::default(),
        next_held: AtomicU64::new(0),
    });
    let mut input = BufReader::new(Timed(input, SILENCE));
    let ended = loop {
        match frame::receive(&mut input) {
            Ok((Request { number, call }, bytes)) => {
                runtime.spawn(agent.clone().answer(number, call, bytes));
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break Ok(()),
            Err(error) => break Err(anyhow!("the harness is gone: {error}")),
        }
    };
    // These exits are no findings about the store.
    reaper.on_exit(|_| {});
    let killed = runtime.block_on(reaper.shutdown());
    runtime.shutdown_timeout(Duration::from_millis(200));
    let removed = lock(&agent.files).take().map(TempDir::close).transpose();
    killed?;
    removed.context("cannot remove the files of the run")?;
    ended
}

struct Agent {
    sender: Sender,
    reaper: Arc<Processes>,
    /// The directory of the run on this host.
    files: Mutex<Option<TempDir>>,
    /// The events of the local host that have not been sent yet.
    events: Mutex<Option<Subscription>>,
    run: OnceLock<Run>,
    held: Mutex<HashMap<u64, HeldCall>>,
    next_held: AtomicU64,
}

/// This host's part of the run.
struct Run {
    host: LocalHost,
    proxies: Proxies,
    own: Vec<NodeId>,
    secret: String,
    copier: Copier,
    /// The task that watches the disk and the other hosts.
    watcher: Mutex<Option<tokio::task::JoinHandle<()>>>,
}

impl Agent {
    /// Sends a message, after all events that happened before it.
    fn send(&self, message: Message<Report>, bytes: &[u8]) -> io::Result<()> {
        let mut events = lock(&self.events);
        while let Some(record) = events.as_mut().and_then(|events| events.try_recv().ok()) {
            self.sender.send(&Message::Report(Report::Event(record.event)), &[])?;
        }
        self.sender.send(&message, bytes)
    }

    fn report(&self, report: Report) {
        // Only a path can fail to be encoded, and callers with one use `send`.
        self.send(Message::Report(report), &[]).ok();
    }

    fn hold(&self, call: HeldCall) -> u64 {
        let number = self.next_held.fetch_add(1, Ordering::Relaxed);
        lock(&self.held).insert(number, call);
        number
    }

    fn held_call(&self, number: u64) -> anyhow::Result<HeldCall> {
        lock(&self.held)
            .get(&number)
            .cloned()
            .with_context(|| format!("no system call has the number {number}"))
    }

    fn run(&self) -> anyhow::Result<&Run> {
        self.run.get().context("the run has not been prepared")
    }

    async fn answer(self: Arc<Self>, number: u64, call: Call, mut bytes: Vec<u8>) {
        let agent = self.clone();
        // In a task of its own, so that a panic becomes an error instead of a call without an answer.
        let executed = tokio::spawn(async move { (agent.execute(call, &mut bytes).await, bytes) });
        let (result, bytes) =
            executed.await.unwrap_or_else(|panic| (Err(panic.into()), Vec::new()));
        if let Err(error) = self.send(Message::Answer(number, result.map_err(Into::into)), &bytes) {
            self.send(Message::Answer(number, Err(anyhow!(error).into())), &[]).ok();
        }
    }

    /// Executes a call. `bytes` are those of its frame, and become those of the answer.
    async fn execute(self: &Arc<Self>, call: Call, bytes: &mut Vec<u8>) -> anyhow::Result<Json> {
        let (host, proxies) =
            (|| self.run().map(|run| &run.host), || self.run().map(|run| &run.proxies));
        match call {
            Call::Inspect(target, programs) => {
                json(spawn_blocking(move || inspect(target, &programs)).await??)
            }
            Call::Time => json(chrono::Utc::now().timestamp_micros()),
            Call::Prepare(setup) => json(self.prepare(*setup).await?),
            Call::Join(others) => {
                proxies()?.join_hosts(self.run()?.secret.clone(), others).await?;
                *lock(&self.run()?.watcher) = Some(tokio::spawn(self.clone().watch()));
                json(())
            }
            Call::Start { node, program, has_rejoined } => {
                if has_rejoined {
                    lock(&host()?.topology.rejoined).insert(node);
                }
                json(host()?.start(node, program.as_ref()).await?)
            }
            Call::Signal(node, signal) => {
                host()?.signal(node, signal).await?;
                json(proxies()?.refresh(host()?.topology.owner(node)).await?)
            }
            Call::ForbidWrites(node, forbid) => json(host()?.forbid_writes(node, forbid).await?),
            Call::MainProcess(node) => json(host()?.main_process(node).await),
            Call::Processes(node) => json(host()?.processes(node).await),
            Call::ExitStatus(node, timeout) => json(host()?.exit_status(node, timeout).await),
            Call::Program(node) => json(host()?.program(node).await),
            Call::Trace(node, call) => host()?.trace(node, call).await,
            Call::Run(node, line, limit) => {
                let argv = host()?.target.argv(&line, node, &host()?.topology)?;
                json(host()?.run(node, &argv, limit).await?)
            }
            Call::SetCleanup(node, line) => json(host()?.set_cleanup(node, line.as_deref()).await?),
            Call::Ask(question) => json(host()?.target.answer(&host()?.topology, &question).await),
            Call::Configure { node, name, is_private } => {
                let files = host()?.target.files(node, &host()?.topology)?;
                let text = files.get(&name).with_context(|| format!("there is no file {name}"))?;
                let file = if is_private {
                    NodeFile::PrivateConfig(&name)
                } else {
                    NodeFile::Config(&name)
                };
                json(host()?.files().write(node, file, text.as_bytes()).await?)
            }
            Call::Read(node, name) => {
                let path = host()?.files.0.node(node).join(name);
                let read = block_in_place(|| std::fs::read(&path));
                if read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                    return json(false);
                }
                *bytes = read.with_context(|| format!("cannot read {}", path.display()))?;
                json(true)
            }
            Call::Write(node, name) => {
                let written = host()?.files.0.open_node(node)?.write(&name, &std::mem::take(bytes));
                json(
                    written
                        .with_context(|| format!("cannot write {} of {node}", name.display()))?,
                )
            }
            Call::ListData(node, dir) => json(host()?.files().list_data(node, dir).await?),
            Call::ChangeData(node, change) => {
                json(host()?.files().change_data(node, change).await?)
            }
            Call::CopyLogs => json(self.run()?.copier.send_logs()?),
            Call::IsWaiting(number) => json(self.held_call(number)?.waiting.is_waiting()),
            Call::Fail(number, errno) => {
                json(self.held_call(number)?.waiting.fail(Errno::from_raw(errno)))
            }
            Call::Release(number) => json(lock(&self.held).remove(&number).is_some()),
            Call::Links(call) => call.execute(proxies()?).await,
            Call::Shutdown => json(self.shutdown().await?),
        }
    }

    /// Creates the directory, the proxies and the local host, as the cluster does on one machine.
    async fn prepare(self: &Arc<Self>, setup: Setup) -> anyhow::Result<Prepared> {
        let Setup { target, own, instruments, secret, forwarded, .. } = setup;
        let target = spawn_blocking(|| target.open()).await??;
        let root = tempfile::Builder::new().prefix("splitbrain-").tempdir_in(parent_directory())?;
        // Some stores run as a user of their own.
        std::fs::set_permissions(root.path(), Permissions::from_mode(0o755))?;
        let directory = SuiteDirectory::at(root.path()).run("run");
        *lock(&self.files) = Some(root);
        directory.create(target.processes())?;
        space::enough(directory.path(), u16::try_from(own.len())?).map_err(full_disk)?;
        if setup.copies_program {
            block_in_place(|| directory.copy_program(target.program()))?;
        }

        check_peer_identification()?;
        let address = RunAddress::at(*forwarded.ip()).map_err(|error| {
            anyhow!(
                "{error}\n  = help: it must be another machine than this one and the other hosts"
            )
        })?;
        let (proxies, mut unknown_peers) = Proxies::new(Arc::new(address));
        let mut topology: Topology = serde_json::from_value(setup.topology)?;
        for (node, endpoints) in &mut topology.nodes {
            endpoints.folder = directory.node(*node);
            if topology.sidecars.get(node).is_none_or(|sidecar| sidecar.of.is_none()) {
                proxies.add_node(*node, endpoints.peer, endpoints.client);
            }
        }
        proxies.open_proxies(setup.proxies)?;
        let ports: Vec<_> = own.iter().flat_map(|node| topology.ports_of(*node)).collect();
        proxies.follow_ports(&ports)?;
        proxies.accept_tunnels(forwarded.into(), &secret, &ports).await?;
        let tunnel = proxies.accept_tunnels((public_address()?, 0).into(), &secret, &ports).await?;

        let commands =
            Commands::new(self.reaper.clone(), directory.path().into(), topology.environment());
        proxies.set_commands(commands.clone());
        topology.commands = Some(Arc::new(commands.clone()));
        let topology = Arc::new(topology);
        let events = Arc::new(EventLog::create(&directory.events(), Clock::start())?);
        *lock(&self.events) = Some(events.subscribe());
        let agent = self.clone();
        self.reaper.on_exit(move |exit| agent.report(Report::Exited(exit)));
        let agent = self.clone();
        tokio::spawn(async move {
            while let Some(UnknownPeer { link, caller }) = unknown_peers.recv().await {
                agent.report(Report::Event(Event::UnknownPeer { link, caller }));
            }
        });
        let agent = self.clone();
        let registry = proxies.clone();
        let owners = topology.clone();
        let host = LocalHost {
            on_fork: Box::new(move |node, pid, roots| {
                registry.set_processes(owners.owner(node), roots);
                agent.report(Report::Forked(node, pid));
            }),
            namespaces: Default::default(),
            state: Default::default(),
            files: LocalFiles(directory.clone()),
            reaper: self.reaper.clone(),
            target,
            topology,
            commands,
            events,
            instruments,
        };
        self.forward_system_calls(&host);
        let has_file_layer = block_in_place(|| host.has_file_layer());
        let copier = Copier::new(directory, &own, self.sender.clone());
        let watcher = Mutex::default();
        let run = Run { host, proxies, own, secret, copier, watcher };
        ensure!(self.run.set(run).is_ok(), "the run has been prepared before");
        Ok(Prepared { has_file_layer, tunnel, addresses: own_addresses()? })
    }

    /// Lets the harness decide about every intercepted call on a node's data. That costs a round trip for
    /// each, but no call can pass a breakpoint that the harness has just set.
    fn forward_system_calls(self: &Arc<Self>, host: &LocalHost) {
        for instrument in &host.instruments {
            let (Instrument::Calls(family), Some(breakpoints)) = (instrument, host.breakpoints())
            else {
                continue;
            };
            let (agent, mut calls) = (self.clone(), breakpoints.set(*family, None, |_| true));
            tokio::spawn(async move {
                while let Some(held) = calls.recv().await {
                    let (node, call, files) = (held.node, held.call, held.files.clone());
                    let number = agent.hold(held);
                    if agent
                        .send(Message::Report(Report::Held { number, node, call, files }), &[])
                        .is_err()
                    {
                        lock(&agent.held).remove(&number);
                    }
                }
            });
        }
    }

    /// Copies the logs regularly, until the disk is full, another host cannot be reached, or a tracer fails.
    /// Each would be a fault that no plan has.
    async fn watch(self: Arc<Self>) {
        let Ok(run) = self.run() else { return };
        let copying = async {
            loop {
                tokio::time::sleep(LOG_INTERVAL).await;
                if let Err(error) = run.copier.send_logs() {
                    return error.context("cannot read a log");
                }
            }
        };
        let error = tokio::select! {
            error = copying => error,
            error = space::runs_out(run.host.files.0.path()) => full_disk(error),
            error = run.proxies.loses_host() => error,
            error = run.host.fails() => error,
        };
        self.report(Report::Unusable(format!("{error:#}")));
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        let run = self.run()?;
        lock(&run.watcher).iter().for_each(|watcher| watcher.abort());
        let killed = run.host.shutdown().await;
        run.copier.send_logs()?;
        for &node in &run.own {
            if let Err(error) = block_in_place(|| run.copier.send_files(node)) {
                let note = format!("the files of {node} were copied only in part: {error}");
                self.report(Report::Event(Event::Note(note)));
            }
        }
        killed?;
        run.proxies
            .exhausted()
            .map_or(Ok(()), |why| Err(anyhow!("a connection was not carried: {why}")))
    }
}

fn inspect(target: PortableTarget, programs: &[PathBuf]) -> anyhow::Result<Inspection> {
    let target = target.open()?;
    for program in programs {
        ensure!(program.is_file(), "there is no program {}", program.display());
    }
    space::enough(&parent_directory(), 1).map_err(full_disk)?;
    let is_builtin = target.program() == std::env::current_exe()?;
    Ok(Inspection {
        version: target.version().to_string(),
        sha256: (!is_builtin).then(|| hash(target.program())).transpose()?,
        cannot_mount: disk::cannot_mount().map(String::from),
        cannot_intercept: intercept::unavailable().map(String::from),
        cannot_trace: tracer::unavailable().map(String::from),
    })
}

/// Replaces the advice in an error of [`space`], which is about the results directory.
fn full_disk(error: anyhow::Error) -> anyhow::Error {
    let text = error.to_string();
    let what = text.lines().next().unwrap_or_default();
    anyhow!("{what}\n  = help: make space there, or set TMPDIR for SSH sessions on that host")
}

/// Returns the directory for runs. Unlike /tmp, /var/tmp is on a disk, where a sync has its real cost.
fn parent_directory() -> PathBuf {
    let chosen = std::env::var_os("TMPDIR").map(PathBuf::from);
    let chosen = chosen.filter(|path| path.is_absolute() && template::is_plain(path));
    chosen.unwrap_or_else(|| Path::new("/var/tmp").into())
}

/// Returns the address at which `sshd` was reached, on which the other hosts can reach this one too.
fn public_address() -> anyhow::Result<IpAddr> {
    let ends = std::env::var("SSH_CONNECTION").unwrap_or_default();
    let address = ends.split(' ').nth(2).and_then(|address| address.parse().ok());
    address.with_context(|| format!("expected the host's address in SSH_CONNECTION, got `{ends}`"))
}

fn json(value: impl Serialize) -> anyhow::Result<Json> {
    Ok(serde_json::to_value(value)?)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}
