//! The agent, which is this program running on a remote host. `ssh` starts one for each run.
//!
//! The agent owns the processes and files of its host's nodes. For example, if the harness is
//! killed, the agent's input closes or the heartbeats stop, and it kills all processes and removes
//! the files. If the agent itself is killed, its reaper kills the processes.

use std::collections::{BTreeSet, HashMap};
use std::fs::{File, Permissions};
use std::io::{self, BufReader, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::machine::KernelFeature;
use anyhow::{Context as _, anyhow, ensure};
use nix::errno::Errno;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value as Json;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Event};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::hash::hash;
use splitbrain_results::space;
use splitbrain_targets::Settings;
use splitbrain_targets::{Target, Topology, template};
use splitbrain_tracer::channel::frame::{self, Heartbeat, MARKER, Sender, Timed};
use splitbrain_tracer::channel::{Message, NumberedCall};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::{block_in_place, spawn_blocking};

use super::copy::Copier;
use super::message::{Inspection, PortableTarget, Prepared, Report, SILENCE, Setup, SshCall};
use crate::clock::Clock;
use crate::events::{EventLog, Subscription};
use crate::host::breakpoints::HeldCall;
use crate::host::files::NodeFile;
use crate::host::local::files::LocalFiles;
use crate::host::local::{LocalHost, OnFork};
use crate::host::{Host as _, Instrument, Signal};
use crate::linux::address::RunAddress;
use crate::linux::limits;
use crate::network::proxies::{
    OtherHost, Proxies, UnknownPeer, check_peer_identification, own_addresses,
};
use crate::process::command::Commands;
use crate::process::handle::{Processes, Reaper};

/// The hidden subcommand.
pub const COMMAND: &str = "__agent";

/// How often we copy the logs. If a host is lost, we lose this much of its logs.
const LOG_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the agent on standard input and `output`. Must be called before any thread exists.
pub fn main(output: impl AsFd) -> ExitCode {
    let Err(error) = serve(output) else { return ExitCode::SUCCESS };
    // If the harness is still there, it will quote this.
    writeln!(io::stderr(), "splitbrain agent: {error:#}").ok();
    ExitCode::FAILURE
}

/// Executes the harness's calls until the harness is gone. Then kills all processes and removes the
/// run's files, even after an error.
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
    let ended = agent.receive_calls(input, &runtime);

    // Stop reporting exits. From here on they are caused by the shutdown, not by the store.
    reaper.on_exit(|_| {});
    let killed = runtime.block_on(reaper.shutdown());
    runtime.shutdown_timeout(Duration::from_millis(200));
    let removed = agent.files.lock().take().map(TempDir::close).transpose();

    killed?;
    removed.context("cannot remove the run's files")?;
    ended
}

struct Agent {
    sender: Sender,
    reaper: Arc<Processes>,
    /// The run directory on this host.
    files: Mutex<Option<TempDir>>,
    /// The local host's events that we haven't sent yet.
    events: Mutex<Option<Subscription>>,
    run: OnceLock<HostRun>,
    /// The system calls that are waiting for the harness, keyed by the number we gave them.
    held: Mutex<HashMap<u64, HeldCall>>,
    next_held: AtomicU64,
}

/// The state for this host's part in the run.
struct HostRun {
    host: LocalHost,
    proxies: Proxies,
    /// The processes that run on this host.
    own: Vec<NodeId>,
    secret: String,
    copier: Copier,
    /// The task that watches the disk and the other hosts.
    watcher: Mutex<Option<tokio::task::JoinHandle<()>>>,
}

impl HostRun {
    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        self.host.signal(node, signal).await?;
        self.proxies.refresh(self.host.topology.parent(node)).await?;
        Ok(())
    }

    /// Expands a command line for a node, and runs it.
    async fn run_line(
        &self,
        node: NodeId,
        line: &str,
        limit: Duration,
    ) -> anyhow::Result<(u16, String)> {
        let argv = self.host.target.argv(line, node, &self.host.topology)?;
        self.host.run(node, &argv, limit).await
    }

    /// Writes one of the target's `files`, expanded with this host's paths. For any other name,
    /// writes `copy` unchanged.
    async fn configure(
        &self,
        node: NodeId,
        name: &str,
        is_private: bool,
        copy: &[u8],
    ) -> anyhow::Result<()> {
        let files = self.host.target.files(node, &self.host.topology)?;
        let contents = files.get(name).map_or(copy, String::as_bytes);
        let file = if is_private { NodeFile::PrivateConfig(name) } else { NodeFile::Config(name) };
        self.host.files().write(node, file, contents).await
    }

    /// Reads a file in a node's directory; `None` if it does not exist.
    fn read_file(&self, node: NodeId, name: &Path) -> anyhow::Result<Option<Vec<u8>>> {
        let path = self.host.files.0.node(node).join(name);
        match block_in_place(|| std::fs::read(&path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    /// Replaces a file in a node's directory.
    fn write_file(&self, node: NodeId, name: &Path, contents: &[u8]) -> anyhow::Result<()> {
        let written = self.host.files.0.open_node(node)?.write(name, contents);
        written.with_context(|| format!("cannot write {} of {node}", name.display()))
    }
}

impl Agent {
    /// Handles each call in its own task, until the input closes or the heartbeats stop.
    fn receive_calls(self: &Arc<Self>, input: File, runtime: &Runtime) -> anyhow::Result<()> {
        let mut input = BufReader::new(Timed(input, SILENCE));
        loop {
            match frame::receive(&mut input) {
                Ok((NumberedCall { number, call }, bytes)) => {
                    runtime.spawn(self.clone().answer(number, call, bytes));
                }
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(anyhow!("the harness is gone: {error}")),
            }
        }
    }

    /// Sends a message, after all events that happened before it.
    fn send(&self, message: Message<Report>, bytes: &[u8]) -> io::Result<()> {
        let mut events = self.events.lock();
        while let Some(record) = events.as_mut().and_then(|events| events.try_recv().ok()) {
            self.sender.send(&Message::Report(Report::Event(record.event)), &[])?;
        }
        self.sender.send(&message, bytes)
    }

    fn report(&self, report: Report) {
        // Encoding can only fail for a path, and reports that contain paths use `send`.
        self.send(Message::Report(report), &[]).ok();
    }

    /// Holds a system call, gives it a number, and reports it to the harness.
    fn hold(&self, held: HeldCall) {
        let number = self.next_held.fetch_add(1, Ordering::Relaxed);
        let report =
            Report::Held { number, node: held.node, call: held.call, files: held.files.clone() };
        self.held.lock().insert(number, held);

        // The harness can't release a call that it never heard about.
        if self.send(Message::Report(report), &[]).is_err() {
            self.held.lock().remove(&number);
        }
    }

    fn held_call(&self, number: u64) -> anyhow::Result<HeldCall> {
        self.held
            .lock()
            .get(&number)
            .cloned()
            .with_context(|| format!("no system call has the number {number}"))
    }

    fn run(&self) -> anyhow::Result<&HostRun> {
        self.run.get().context("the run has not been prepared")
    }

    fn host(&self) -> anyhow::Result<&LocalHost> {
        Ok(&self.run()?.host)
    }

    async fn answer(self: Arc<Self>, number: u64, call: SshCall, mut bytes: Vec<u8>) {
        let agent = self.clone();
        // Use a separate task, so that a panic becomes an error instead of a call that never gets a
        // response.
        let executed = tokio::spawn(async move { (agent.execute(call, &mut bytes).await, bytes) });
        let (result, bytes) =
            executed.await.unwrap_or_else(|panic| (Err(panic.into()), Vec::new()));

        // If we can't encode the response, send that error instead.
        if let Err(error) = self.send(Message::Answer(number, result.map_err(Into::into)), &bytes) {
            self.send(Message::Answer(number, Err(anyhow!(error).into())), &[]).ok();
        }
    }

    /// Executes one of the harness's calls on this machine. `bytes` carries file contents alongside
    /// the JSON: on entry it holds the bytes that came with the call, and on return the bytes for
    /// the response.
    async fn execute(self: &Arc<Self>, call: SshCall, bytes: &mut Vec<u8>) -> anyhow::Result<Json> {
        match call {
            // The run as a whole.
            SshCall::Inspect(target, changes) => {
                json(spawn_blocking(move || inspect(target, &changes)).await??)
            }
            SshCall::Time => json(chrono::Utc::now().timestamp_micros()),
            SshCall::Prepare(setup) => json(self.prepare(*setup).await?),
            SshCall::Join(others) => json(self.join(others).await?),
            SshCall::Links(call) => call.execute(&self.run()?.proxies).await,
            SshCall::Shutdown => json(self.shutdown().await?),

            // Processes.
            SshCall::Start(node, start) => json(self.host()?.start(node, &start).await?),
            SshCall::Signal(node, signal) => json(self.run()?.signal(node, signal).await?),
            SshCall::ForbidWrites(node, forbid) => {
                json(self.host()?.forbid_writes(node, forbid).await?)
            }
            SshCall::MainProcess(node) => json(self.host()?.main_process(node).await),
            SshCall::Processes(node) => json(self.host()?.processes(node).await),
            SshCall::ExitStatus(node, limit) => json(self.host()?.exit_status(node, limit).await),
            SshCall::Program(node) => json(self.host()?.program(node).await),
            SshCall::Trace(node, call) => self.host()?.trace(node, call).await,

            // Commands and requests.
            SshCall::Run(node, line, limit) => {
                json(self.run()?.run_line(node, &line, limit).await?)
            }
            SshCall::SetCleanup(node, line) => {
                json(self.host()?.set_cleanup(node, line.as_deref()).await?)
            }
            SshCall::Ask(question) => {
                let host = self.host()?;
                json(host.target.answer(&host.topology, &question).await)
            }

            // Files.
            SshCall::Configure { node, name, is_private } => {
                json(self.run()?.configure(node, &name, is_private, &std::mem::take(bytes)).await?)
            }
            // The response says whether the file exists.
            SshCall::Read(node, name) => {
                let Some(contents) = self.run()?.read_file(node, &name)? else {
                    return json(false);
                };
                *bytes = contents;
                json(true)
            }
            SshCall::Write(node, name) => {
                json(self.run()?.write_file(node, &name, &std::mem::take(bytes))?)
            }
            SshCall::ListData(node, dir) => json(self.host()?.files().list_data(node, dir).await?),
            SshCall::ChangeData(node, change) => {
                json(self.host()?.files().change_data(node, change).await?)
            }
            SshCall::CopyLogs => json(self.run()?.copier.send_logs()?),

            // System calls that are held at a breakpoint, identified by number.
            SshCall::IsWaiting(number) => json(self.held_call(number)?.waiting.is_waiting()),
            SshCall::Fail(number, errno) => {
                json(self.held_call(number)?.waiting.fail(Errno::from_raw(errno)))
            }
            // Dropping a held call lets it continue.
            SshCall::Release(number) => json(self.held.lock().remove(&number).is_some()),
        }
    }

    /// Connects to the other hosts' agents, and starts watching them.
    async fn join(self: &Arc<Self>, others: Vec<OtherHost>) -> anyhow::Result<()> {
        let run = self.run()?;
        run.proxies.join_hosts(run.secret.clone(), others).await?;
        *run.watcher.lock() = Some(tokio::spawn(self.clone().watch()));
        Ok(())
    }

    /// Sets up this machine for a run, without starting any nodes. This creates the directory, the
    /// proxies, the local host, and the tunnels that other machines use to reach our nodes (`own`).
    async fn prepare(self: &Arc<Self>, setup: Setup) -> anyhow::Result<Prepared> {
        let Setup { target, own, instruments, secret, forwarded, .. } = setup;
        let target = spawn_blocking(|| target.open()).await??;
        let directory = self.create_directory(&target, &own)?;

        check_peer_identification()?;
        let (proxies, unknown_peers) = Proxies::new(Arc::new(lock_address(*forwarded.ip())?));
        let mut topology: Topology = serde_json::from_value(setup.topology)?;
        for (node, endpoints) in &mut topology.nodes {
            endpoints.folder = directory.node(*node);
            // A sidecar has no links of its own; it uses its parent's.
            let parent = topology.sidecars.get(node).and_then(|sidecar| sidecar.parent);
            if parent.is_none() {
                proxies.add_node(*node, endpoints.peer, endpoints.client);
            }
        }
        proxies.open_proxies(setup.proxies)?;

        // The harness connects through the port that `ssh` forwards, and other hosts connect to our
        // public address.
        let ports: Vec<_> = own.iter().flat_map(|node| topology.ports_of(*node)).collect();
        proxies.follow_ports(&ports)?;
        proxies.accept_tunnels(forwarded.into(), &secret, &ports).await?;
        let tunnel = proxies.accept_tunnels((public_address()?, 0).into(), &secret, &ports).await?;

        let host = self.create_host(target, topology, instruments, &directory, &proxies)?;
        self.forward_unknown_peers(unknown_peers);
        self.forward_system_calls(&host);
        let has_file_layer = block_in_place(|| host.has_file_layer());

        let copier = Copier::new(directory, &own, self.sender.clone());
        let run = HostRun { host, proxies, own, secret, copier, watcher: Mutex::default() };
        ensure!(self.run.set(run).is_ok(), "the run has already been prepared");
        Ok(Prepared { has_file_layer, tunnel, addresses: own_addresses()? })
    }

    /// Creates the temporary run directory, and checks that it has space for the nodes in `own`.
    fn create_directory(&self, target: &Target, own: &[NodeId]) -> anyhow::Result<RunDirectory> {
        let root = tempfile::Builder::new().prefix("splitbrain-").tempdir_in(parent_directory())?;
        // Some stores run as their own user.
        std::fs::set_permissions(root.path(), Permissions::from_mode(0o755))?;
        let directory = SuiteDirectory::at(root.path()).run("run");
        *self.files.lock() = Some(root);

        directory.create(target.processes())?;
        space::require_for_start(directory.path(), u16::try_from(own.len())?).map_err(full_disk)?;
        Ok(directory)
    }

    /// Creates a local host whose events, forks and exits are reported to the harness.
    fn create_host(
        self: &Arc<Self>,
        target: Arc<Target>,
        mut topology: Topology,
        instruments: BTreeSet<Instrument>,
        directory: &RunDirectory,
        proxies: &Proxies,
    ) -> anyhow::Result<LocalHost> {
        let commands = Commands::new(
            self.reaper.clone(),
            directory.path().into(),
            target.command_environment(&topology),
        );
        proxies.set_commands(commands.clone());
        topology.commands = Some(Arc::new(commands.clone()));
        let topology = Arc::new(topology);

        let events = Arc::new(EventLog::create(&directory.events(), Clock::start())?);
        *self.events.lock() = Some(events.subscribe());
        let agent = self.clone();
        self.reaper.on_exit(move |exit| agent.report(Report::Exited(exit)));

        Ok(LocalHost {
            on_fork: self.on_fork(topology.clone(), proxies.clone()),
            namespaces: Default::default(),
            state: Default::default(),
            files: LocalFiles(directory.clone()),
            reaper: self.reaper.clone(),
            target,
            topology,
            commands,
            events,
            instruments,
        })
    }

    /// Returns the callback that tells the proxies and the harness about a new main process.
    fn on_fork(self: &Arc<Self>, topology: Arc<Topology>, proxies: Proxies) -> OnFork {
        let agent = self.clone();
        Box::new(move |node, pid, roots| {
            proxies.set_processes(topology.parent(node), roots);
            agent.report(Report::Forked(node, pid));
        })
    }

    fn forward_unknown_peers(self: &Arc<Self>, mut unknown_peers: mpsc::Receiver<UnknownPeer>) {
        let agent = self.clone();
        tokio::spawn(async move {
            while let Some(UnknownPeer { link, caller }) = unknown_peers.recv().await {
                agent.report(Report::Event(Event::UnknownPeer { link, caller }));
            }
        });
    }

    /// Lets the harness decide what to do with every intercepted call on a node's data. This costs
    /// a round trip per call, but no call can slip past a breakpoint that the harness has just set.
    fn forward_system_calls(self: &Arc<Self>, host: &LocalHost) {
        let Some(breakpoints) = host.breakpoints() else { return };
        for instrument in &host.instruments {
            let Instrument::Calls(family) = instrument else { continue };

            let mut calls = breakpoints.set(*family, None, |_| true);
            let agent = self.clone();
            tokio::spawn(async move {
                while let Some(held) = calls.recv().await {
                    agent.hold(held);
                }
            });
        }
    }

    /// Copies the logs regularly. Stops if the disk fills up, another host becomes unreachable, or
    /// a tracer fails, since each of those would be an unplanned fault.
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
            error = space::poll(|| space::require_to_continue(run.host.files.0.path())) => full_disk(error),
            error = run.proxies.loses_host() => error,
            error = run.host.fails() => error,
        };
        self.report(Report::Unusable(format!("{error:#}")));
    }

    /// Kills the nodes, and sends their files even if that fails.
    async fn shutdown(&self) -> anyhow::Result<()> {
        let run = self.run()?;
        if let Some(watcher) = run.watcher.lock().as_ref() {
            watcher.abort();
        }
        let killed = run.host.shutdown().await;

        run.copier.send_logs()?;
        for &node in &run.own {
            if let Err(error) = block_in_place(|| run.copier.send_files(node)) {
                let note = format!("{node}'s files were only partly copied: {error}");
                self.report(Report::Event(Event::Note(note)));
            }
        }

        killed?;
        match run.proxies.exhausted() {
            Some(why) => Err(anyhow!("a connection was not forwarded: {why}")),
            None => Ok(()),
        }
    }
}

fn inspect(target: PortableTarget, changes: &[Settings]) -> anyhow::Result<Inspection> {
    let target = target.open()?;
    for settings in changes {
        target.with_settings(settings)?;
    }
    space::require_for_start(&parent_directory(), 1).map_err(full_disk)?;

    let is_builtin = target.program() == std::env::current_exe()?;
    let sha256 = if is_builtin { None } else { Some(hash(target.program())?) };
    Ok(Inspection {
        version: target.version().to_string(),
        sha256,
        cannot_mount: KernelFeature::FileLayer.check().err().map(|why| why.message),
        cannot_intercept: KernelFeature::HeldCalls.check().err().map(|why| why.message),
        cannot_trace: KernelFeature::Tracing.check().err().map(|why| why.message),
    })
}

/// Replaces the help text in a [`space`] error, since the original refers to the results directory.
fn full_disk(error: anyhow::Error) -> anyhow::Error {
    let help = "make space there, or set TMPDIR for SSH sessions on that host";
    match error.downcast::<Diagnostic>() {
        Ok(diagnostic) => Diagnostic::new(diagnostic.message, help).into(),
        Err(other) => other,
    }
}

/// Locks the run's loopback address on this host.
fn lock_address(ip: Ipv4Addr) -> Result<RunAddress, Diagnostic> {
    let help = "each host must be a separate machine, and not this one";
    RunAddress::at(ip).map_err(|error| Diagnostic::new(error, help))
}

/// Returns the directory for runs. Unlike /tmp, /var/tmp is on a disk, where a sync has its real cost.
fn parent_directory() -> PathBuf {
    let chosen = std::env::var_os("TMPDIR").map(PathBuf::from);
    let chosen = chosen.filter(|path| path.is_absolute() && template::is_plain(path));
    chosen.unwrap_or_else(|| Path::new("/var/tmp").into())
}

/// Returns the address on which `sshd` was reached. The other hosts can reach us there too.
fn public_address() -> anyhow::Result<IpAddr> {
    let ends = std::env::var("SSH_CONNECTION").unwrap_or_default();
    let address = ends.split(' ').nth(2).and_then(|address| address.parse().ok());
    address.with_context(|| format!("expected the host's address in SSH_CONNECTION, got `{ends}`"))
}

fn json(value: impl Serialize) -> anyhow::Result<Json> {
    Ok(serde_json::to_value(value)?)
}
