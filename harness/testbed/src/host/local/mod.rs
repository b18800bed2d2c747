//! [`Host`] for nodes that run under the reaper: their command lines, signals and processes.
//!
//! For example, to start n1 for a test with disk faults, we wrap its command line so that it runs
//! on the file layer, inside its network namespace if it has one. The reaper forks the process, we
//! tell the proxies its PID, and only then do we let the program run.

pub(crate) mod hashes;
pub mod intercept;
pub(crate) mod observer;
pub(crate) mod tracers;
pub(crate) mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf, absolute};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, bail};
use async_trait::async_trait;
use nix::sys::signal::Signal as UnixSignal;
use parking_lot::Mutex;
use splitbrain_file_layer::health;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Event, ProcessChange, TargetFailure, Use};
use splitbrain_targets::{Launcher as _, Target, Topology};
use splitbrain_tracer::Tracer;

use self::hashes::Hashes;
use self::observer::Observer;
use self::tracers::Tracers;
use crate::assertions;
use crate::events::EventLog;
use crate::file_layer;
use crate::host::NodeFiles;
use crate::host::breakpoints::{Breakpoints, FileCall};
use crate::host::{ExitStatus, Host, Instrument, ProcessInfo, Program, Signal, Start};
use crate::linux::limits;
use crate::linux::namespace::Namespace;
use crate::linux::process_table::{self, ProcessStat, Root};
use crate::machine::KernelFeature;
use crate::process::command::Commands;
use crate::process::handle::{Process, ProcessError, ProcessSpec, Processes, Purpose};
use crate::process::wrapper;
use crate::watchdog::{self, Watchdog};

/// A callback that runs before a node executes its program. It gets the node, its PID, and the
/// roots of all processes that share the node's links.
pub(crate) type OnFork = Box<dyn Fn(NodeId, u32, &[Root]) + Send + Sync>;

/// A run's nodes on this machine.
pub(crate) struct LocalHost {
    pub(crate) target: Arc<Target>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) files: NodeFiles,
    pub(crate) commands: Commands,
    pub(crate) reaper: Arc<Processes>,
    pub(crate) events: Arc<EventLog>,
    pub(crate) instruments: BTreeSet<Instrument>,
    /// The network namespaces, if the nodes have any. A sidecar runs in its node's namespace.
    pub(crate) namespaces: BTreeMap<NodeId, Namespace>,
    pub(crate) on_fork: OnFork,
    pub(crate) state: LocalHostState,
}

/// A [`LocalHost`]'s mutable state.
#[derive(Default)]
pub(crate) struct LocalHostState {
    /// Each node's latest main process.
    latest: Mutex<BTreeMap<NodeId, Process>>,
    /// Each node's latest fork. It differs from `latest` if a start was cancelled halfway.
    forked: Mutex<BTreeMap<NodeId, Process>>,
    hashes: Hashes,
    observer: OnceLock<Observer>,
    breakpoints: Arc<Breakpoints>,
    tracers: Tracers,
    watchdog: Watchdog,
}

#[async_trait]
impl Host for LocalHost {
    fn owns_nodes(&self) -> bool {
        true
    }

    fn has_file_layer(&self) -> bool {
        self.needs_file_layer() && (self.has_own_layer() || KernelFeature::FileLayer.is_available())
    }

    async fn start(&self, node: NodeId, start: &Start) -> anyhow::Result<()> {
        if self.latest(node).is_some_and(|process| process.exit_status().is_none()) {
            return Ok(());
        }

        let spec = self.spec(node, start)?;
        self.topology.nodes[&node].mark_log_start();
        self.supervise_calls(node, &spec.cwd)?;

        // This future may be dropped at any `await`, and `shutdown` must still find the process.
        let prepared = self.reaper.prepare(spec).await?;
        self.state.forked.lock().insert(node, prepared.process().clone());

        // The proxies and the tracer must know the process before its program runs.
        let mut roots = self.roots_sharing_links(node);
        roots.push(prepared.root().clone());
        (self.on_fork)(node, prepared.pid(), &roots);
        if let Some(tracer) = self.tracer_if_traced(node)? {
            tracer.expect(prepared.pid()).await?;
        }

        let process = prepared.run().await?;
        self.emit_change(node, &process, ProcessChange::Started);
        // When one of the user's commands exits, that is its result rather than a worker crash.
        if !self.target.spec().runs_commands() {
            self.observer().watch(node, process.clone(), self.topology.nodes[&node].client.port());
        }
        self.state.latest.lock().insert(node, process);
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        let process = self.latest(node).with_context(|| format!("{node} was never started"))?;
        match signal {
            Signal::Kill => self.kill(node, &process).await?,
            Signal::Terminate => self.terminate(node, &process).await?,
            Signal::PauseSome(sample) => process.pause_some(sample),
            Signal::Pause => {
                process.pause().await.map_err(blame_store_if_ended)?;
                self.state.tracers.await_pause(node, &process).await?;
                self.emit_change(node, &process, ProcessChange::Stopped);
            }
            Signal::Resume => {
                process.resume().await.map_err(blame_store_if_ended)?;
                self.emit_change(node, &process, ProcessChange::Continued);
            }
        }
        Ok(())
    }

    async fn forbid_writes(&self, node: NodeId, forbid: bool) -> anyhow::Result<()> {
        let Some(process) = self.main_process(node).await else { return Ok(()) };
        limits::set_file_size(process.pid, forbid)
            .with_context(|| format!("{node}: cannot set its file size limit"))
    }

    async fn main_process(&self, node: NodeId) -> Option<ProcessInfo> {
        self.state.tracers.info(node, ProcessStat::read(self.latest(node)?.pid())?).await
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        let Some(main) = self.latest(node) else { return Vec::new() };
        self.state.tracers.family(node, &main).await
    }

    async fn exit_status(&self, node: NodeId, timeout: Duration) -> Option<ExitStatus> {
        let process = self.latest(node)?;
        if !timeout.is_zero() {
            process.wait(timeout).await.ok();
        }
        process.exit_status()
    }

    async fn program(&self, node: NodeId) -> Option<Program> {
        let pid = self.main_process(node).await?.pid;
        let hashes = self.state.hashes.clone();
        tokio::task::spawn_blocking(move || hashes.program(pid)).await.ok()?
    }

    async fn mapped_files(&self, node: NodeId) -> Use {
        let Ok(data) = self.files.0.data(node).canonicalize() else { return Use::Unknown };
        let family = self.latest(node).map(|main| main.family()).unwrap_or_default();
        let uses = family.iter().map(|process| process_table::maps_file_in(process.pid, &data));
        uses.map(|is_used| is_used.map_or(Use::Unknown, Use::observed)).max().unwrap_or_default()
    }

    fn tracer(&self, node: NodeId) -> anyhow::Result<Arc<Tracer>> {
        self.tracer_if_traced(node)?.with_context(|| format!("{node} is not traced"))
    }

    async fn server(&self, node: NodeId) -> anyhow::Result<Vec<u32>> {
        let description = self.target.description();
        if self.target.spec().runs_commands() || description.is_worker() {
            return tracers::workers(self.latest(node)).await;
        }

        let port = self.topology.nodes[&node].client.port();
        tracers::server(self.latest(node), port).await
    }

    async fn run(
        &self,
        _: NodeId,
        argv: &[String],
        timeout: Duration,
    ) -> anyhow::Result<(u16, String)> {
        self.commands.run(argv, timeout).await
    }

    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        self.commands.set_cleanup(&self.target, &self.topology, node, line).await
    }

    fn breakpoints(&self) -> Option<&Breakpoints> {
        Some(&self.state.breakpoints)
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        self.topology.nodes.keys().for_each(|node| self.observer().release(*node));

        // Services have the highest IDs and die last, so that no node complains that they are gone.
        let processes: Vec<Process> = self.state.forked.lock().values().cloned().collect();
        let mut result = self.check_instruments();
        for process in processes {
            // A process that survives its kill is reported when the reaper shuts down.
            if let Err(lost @ ProcessError::ReaperLost) = process.kill().await {
                result = Err(lost.into());
            }
        }

        self.state.tracers.shutdown();
        result
    }

    async fn fails(&self) -> anyhow::Error {
        watchdog::poll(|| self.check_instruments()).await
    }
}

impl LocalHost {
    /// Fails if a wrapper could not start a program, or if a tracer or a file layer has died.
    fn check_instruments(&self) -> anyhow::Result<()> {
        self.state.watchdog.check(&self.events, || {
            self.topology.nodes.keys().try_for_each(|node| self.check_wrappers(*node))?;
            if self.needs_file_layer() {
                self.topology.nodes.keys().try_for_each(|node| self.check_file_layer(*node))?;
            }
            self.state.tracers.check()
        })
    }

    fn check_wrappers(&self, node: NodeId) -> anyhow::Result<()> {
        let Some(why) = wrapper::failure(&self.files.0.node(node)) else { return Ok(()) };
        let help = "check that the program can be executed; the store's own code did not run";
        bail!(Diagnostic::new(format!("cannot start {node}: {why}"), help))
    }

    /// Fails if a node's file layer has died. We only report unsupported calls, because many stores
    /// fall back to another method.
    fn check_file_layer(&self, node: NodeId) -> anyhow::Result<()> {
        let orders = self.files.0.disk(node);
        let mut calls = health::unsupported(&orders);
        // The kernel refuses these with `EXDEV` before the layer sees them. This is its message.
        if self.forwards_calls(node)
            && super::log_tail::contains(&self.files.0.node(node), "ross-device link")
        {
            calls.insert("rename() into or out of `{data}`".to_string());
        }

        for call in calls {
            let message = format!("the file layer of {node} does not support {call}");
            let help = "configure the store to avoid that, or test it with faults that need no file layer, such as `kill`";
            self.state.watchdog.report(&self.events, &Diagnostic::new(message, help).to_string());
        }

        if let Some(why) = health::failure(&orders) {
            let help = "the store is not at fault; if this happens again, report it as a bug in Splitbrain";
            bail!(Diagnostic::new(format!("the file layer of {node} failed: {why}"), help));
        }
        Ok(())
    }

    fn is_recorded(&self) -> bool {
        self.instruments.contains(&Instrument::Recording)
    }

    /// Returns whether the data directories need a file layer. Commands that run alongside a target
    /// have no data of their own.
    fn needs_file_layer(&self) -> bool {
        let has_data = self.topology.offset == 0 || !self.target.spec().runs_commands();
        self.instruments.contains(&Instrument::Disk) || (self.is_recorded() && has_data)
    }

    /// Returns whether the store injects disk faults itself. A recorded run always uses our layer,
    /// because only ours can record.
    fn has_own_layer(&self) -> bool {
        self.target.description().launch.disk.is_some() && !self.is_recorded()
    }

    fn observer(&self) -> &Observer {
        let start = || Observer::start(self.reaper.reaper_pid(), self.events.clone());
        self.state.observer.get_or_init(start)
    }

    fn latest(&self, node: NodeId) -> Option<Process> {
        self.state.latest.lock().get(&node).cloned()
    }

    /// Returns whether a process is instrumented. Sidecars never are.
    fn is_instrumented(&self, node: NodeId) -> bool {
        self.target.is_node(node)
    }

    fn emit_change(&self, node: NodeId, process: &Process, change: ProcessChange) {
        self.events.emit(Event::Process { node, pid: process.pid(), change });
    }

    async fn kill(&self, node: NodeId, process: &Process) -> anyhow::Result<()> {
        self.observer().release(node);
        if process.exit_status().is_some() {
            // The reaper forgets a node whose process group is empty, but daemons may remain.
            for daemon in process.family() {
                daemon.signal(UnixSignal::SIGKILL);
            }
        }
        process.kill().await?;
        Ok(())
    }

    /// Sends the target's stop signal. It is not an error if the node keeps running.
    async fn terminate(&self, node: NodeId, process: &Process) -> anyhow::Result<()> {
        let description = self.target.description();
        let name = description.launch.stop.as_deref().unwrap_or("SIGTERM");
        let signal = name.parse().with_context(|| format!("there is no signal {name}"))?;
        let timeout = description.timeouts().stop;

        self.observer().expect_stop(node, &description.launch.exits);
        match process.terminate(signal, &description.launch.exits, timeout).await {
            Ok(_) | Err(ProcessError::Unconfirmed { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the roots of all other processes that use the same links. A node shares its links
    /// with its sidecars.
    fn roots_sharing_links(&self, node: NodeId) -> Vec<Root> {
        let parent = self.topology.parent(node);
        let mut roots = Vec::new();
        for (&other, process) in self.state.latest.lock().iter() {
            if other != node && self.topology.parent(other) == parent {
                roots.push(process.root().clone());
            }
        }
        roots
    }

    /// Returns a process's tracer, if it is traced.
    fn tracer_if_traced(&self, node: NodeId) -> anyhow::Result<Option<Arc<Tracer>>> {
        let is_traced =
            self.is_instrumented(node) && self.instruments.contains(&Instrument::Tracer);
        if is_traced { self.state.tracers.get_or_start(node).map(Some) } else { Ok(None) }
    }

    /// Returns the system calls that we must intercept for a process.
    fn intercepted(&self, node: NodeId) -> Vec<FileCall> {
        if !self.is_instrumented(node) {
            return Vec::new();
        }
        let is_needed = |call: &FileCall| self.instruments.contains(&Instrument::Calls(*call));
        FileCall::ALL.into_iter().filter(is_needed).collect()
    }

    /// Returns whether a process runs on the FUSE layer. We then forward the calls that FUSE doesn't
    /// pass on.
    fn forwards_calls(&self, node: NodeId) -> bool {
        let uses_fuse = self.has_file_layer() && !self.has_own_layer();
        self.is_instrumented(node) && uses_fuse
    }

    /// Prepares to handle the system calls from a node's next start, if we intercept any.
    fn supervise_calls(&self, node: NodeId, directory: &Path) -> anyhow::Result<()> {
        let layer = if self.forwards_calls(node) { Some(self.files.0.disk(node)) } else { None };
        if layer.is_none() && self.intercepted(node).is_empty() {
            return Ok(());
        }
        intercept::supervise(node, directory, self.state.breakpoints.clone(), layer)
            .with_context(|| format!("cannot intercept the system calls of {node}"))
    }

    /// Builds a node's command line and environment, including its instrumentation and namespace.
    fn spec(&self, node: NodeId, start: &Start) -> anyhow::Result<ProcessSpec> {
        // All paths are absolute, because the node has a different working directory.
        let NodeFiles(run) = &self.files;
        let target = self.target.with_settings(&start.settings)?;
        let command = target.command(node, &self.topology, start.occasion)?;
        let mut env = target.environment(node, &self.topology);
        let own = run
            .open_node(node)
            .and_then(|directory| assertions::files::create_for_start(&directory))
            .with_context(|| format!("cannot create {node}'s assertion file"))?;
        env.extend(assertions::files::environment(&absolute(run.node(node).join(own))?));
        if self.is_recorded() {
            run.keep_first_configuration(node)
                .with_context(|| format!("cannot save {node}'s configuration"))?;
        }

        let argv = self.wrap(node, command)?;
        let (program, args) = argv.split_first().context("a node has no program")?;
        let cwd = absolute(run.node(node))?;
        Ok(ProcessSpec {
            purpose: Purpose::Node(node),
            program: PathBuf::from(program),
            args: args.to_vec(),
            env,
            stdout: cwd.join("stdout.log"),
            stderr: cwd.join("stderr.log"),
            cwd,
        })
    }

    /// Wraps a node's command line as needed. Each wrapper sets something up and then runs the
    /// rest. From the inside out, they are: the tracer, the system call filter, the file layer (a
    /// FUSE file system that injects disk faults), and the network namespace.
    fn wrap(&self, node: NodeId, mut argv: Vec<String>) -> anyhow::Result<Vec<String>> {
        let NodeFiles(run) = &self.files;

        // The tracer is innermost, so that the file layer's server isn't traced.
        if let Some(tracer) = self.tracer_if_traced(node)? {
            argv = tracer.wrap(argv);
        }

        // The filter intercepts the calls that faults wait for, and the calls that we forward to
        // the file layer because FUSE doesn't. It goes inside the file layer, whose own calls must
        // not be intercepted.
        let calls = self.intercepted(node);
        let forwards_calls = self.forwards_calls(node);
        if forwards_calls || !calls.is_empty() {
            argv = intercept::wrap(&absolute(run.node(node))?, &calls, argv);
        }

        if self.has_file_layer() && self.is_instrumented(node) {
            // The directory through which the harness tells the layer which faults to inject.
            let orders = absolute(run.disk(node))?;
            std::fs::create_dir_all(&orders)
                .with_context(|| format!("cannot create {}", orders.display()))?;
            // A store with its own fault layer only needs extra arguments. Other stores run on our
            // file layer.
            let own_layer = self.target.disk_layer(&orders);
            argv = match own_layer.filter(|_| self.has_own_layer() && self.target.is_node(node)) {
                Some(arguments) => [argv, arguments].concat(),
                None => {
                    let recording = absolute(run.recording_of(node))?;
                    let recording = self.is_recorded().then_some(recording.as_path());
                    file_layer::wrap(
                        &absolute(run.data(node))?,
                        &orders,
                        recording,
                        forwards_calls,
                        argv,
                    )
                }
            };
        }

        // A check must see the scratch directory as it was at the crash, so we record it too.
        if self.is_recorded() && self.target.spec().runs_commands() {
            let recording = absolute(run.recording_of_scratch())?;
            let orders = recording.with_extension("orders");
            argv =
                file_layer::wrap(&absolute(run.scratch())?, &orders, Some(&recording), false, argv);
        }

        if let Some(namespace) = self.namespaces.get(&self.topology.parent(node)) {
            argv = match &self.topology.hosts_file {
                Some(hosts) => namespace.wrap_with_hosts(hosts, argv),
                None => namespace.wrap(argv),
            };
        }
        Ok(argv)
    }
}

/// If a node had already exited when we tried to pause or resume it, blames the error on the store.
fn blame_store_if_ended(error: ProcessError) -> anyhow::Error {
    match error {
        ProcessError::Ended { .. } => TargetFailure::new(error.to_string()).into(),
        _ => error.into(),
    }
}
