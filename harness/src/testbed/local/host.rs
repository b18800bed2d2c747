//! [`Host`] for nodes that run under the reaper: their command lines, signals and processes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{PathBuf, absolute};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use nix::sys::signal::Signal as UnixSignal;
use splitbrain_reports::record::{Event, ProcessChange, TargetFailure};
use splitbrain_workloads::operation::NodeId;

use super::command::Commands;
use super::files::LocalFiles;
use super::hashes::Hashes;
use super::namespace::Namespace;
use super::observer::Observer;
use super::process::{Owner, Process, ProcessError, ProcessSpec, Processes};
use super::process_table::{ProcessStat, Root};
use super::reaper_client::lock;
use super::tracers::{self, Tracers};
use super::{intercept, limits};
use crate::store::{Launcher as _, Target, Topology, disk};
use crate::testbed::events::EventLog;
use crate::testbed::host::breakpoints::{Breakpoints, FileCall};
use crate::testbed::host::files::NodeFiles;
use crate::testbed::host::{
    ExitStatus, Host, Instrument, ProcessInfo, Program, Replacement, Signal,
};
use crate::testbed::tracer::{TraceCall, Tracer};

/// A callback that runs before a node executes its program. It gets the node, its process ID, and the roots
/// of all processes that share its links.
pub(crate) type OnFork = Box<dyn Fn(NodeId, u32, &[Root]) + Send + Sync>;

/// The nodes of one run on this machine.
pub(crate) struct LocalHost {
    pub(crate) target: Arc<Target>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) files: LocalFiles,
    pub(crate) commands: Commands,
    pub(crate) reaper: Arc<Processes>,
    pub(crate) events: Arc<EventLog>,
    pub(crate) instruments: BTreeSet<Instrument>,
    /// The network namespaces, if the nodes have any. A sidecar runs in that of its node.
    pub(crate) namespaces: BTreeMap<NodeId, Namespace>,
    pub(crate) on_fork: OnFork,
    pub(crate) state: State,
}

/// The mutable state of a [`LocalHost`].
#[derive(Default)]
pub(crate) struct State {
    /// The latest main process of each node.
    latest: Mutex<BTreeMap<NodeId, Process>>,
    hashes: Hashes,
    observer: OnceLock<Observer>,
    breakpoints: Arc<Breakpoints>,
    tracers: Tracers,
}

#[async_trait]
impl Host for LocalHost {
    fn owns_nodes(&self) -> bool {
        true
    }

    fn has_file_layer(&self) -> bool {
        self.instruments.contains(&Instrument::Disk)
            && (self.target.description().launch.disk.is_some() || disk::cannot_mount().is_none())
    }

    async fn start(&self, node: NodeId, program: Option<&Replacement>) -> anyhow::Result<()> {
        if self.latest(node).is_some_and(|process| process.exit_status().is_none()) {
            return Ok(());
        }
        let spec = self.spec(node, program)?;
        self.topology.nodes[&node].begins_log();
        let layer = self.forwards_calls(node).then(|| self.files.0.disk(node));
        if layer.is_some() || !self.intercepted(node).is_empty() {
            intercept::supervise(node, &spec.cwd, self.state.breakpoints.clone(), layer)
                .with_context(|| format!("cannot intercept the system calls of {node}"))?;
        }
        let prepared = self.reaper.prepare(spec).await?;
        let owner = self.topology.owner(node);
        let mut roots: Vec<Root> = lock(&self.state.latest)
            .iter()
            .filter(|(other, _)| **other != node && self.topology.owner(**other) == owner)
            .map(|(_, process)| process.root().clone())
            .collect();
        roots.push(prepared.root().clone());
        (self.on_fork)(node, prepared.pid(), &roots);
        if let Some(tracer) = self.tracer(node)? {
            tracer.expect(prepared.pid()).await?;
        }
        let process = prepared.run().await?;
        self.events.emit(Event::Process {
            node,
            pid: process.pid(),
            change: ProcessChange::Started,
        });
        self.observer().watch(node, process.clone(), self.topology.nodes[&node].client.port());
        lock(&self.state.latest).insert(node, process);
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        let process = self.latest(node).with_context(|| format!("{node} was never started"))?;
        let (result, change) = match signal {
            Signal::Kill => {
                self.observer().release(node);
                if process.exit_status().is_some() {
                    // The reaper forgets a node whose process group is empty, but daemons may remain.
                    process.family().iter().for_each(|daemon| daemon.signal(UnixSignal::SIGKILL));
                }
                return Ok(process.kill().await.map(drop)?);
            }
            Signal::Terminate => {
                let description = self.target.description();
                let name = description.launch.stop.as_deref().unwrap_or("SIGTERM");
                let signal = name.parse().with_context(|| format!("there is no signal {name}"))?;
                let timeout = description.timeouts().stop;
                self.observer().expect_stop(node, &description.launch.exits);
                return match process.terminate(signal, &description.launch.exits, timeout).await {
                    Ok(_) | Err(ProcessError::Unconfirmed { .. }) => Ok(()),
                    Err(error) => Err(error.into()),
                };
            }
            Signal::PauseSome(sample) => {
                process.pause_some(sample);
                return Ok(());
            }
            Signal::Pause => (process.pause().await, ProcessChange::Stopped),
            Signal::Resume => (process.resume().await, ProcessChange::Continued),
        };
        if let Err(exited @ ProcessError::Ended { .. }) = result {
            return Err(TargetFailure::new(exited.to_string()).into());
        }
        result?;
        if signal == Signal::Pause {
            self.state.tracers.await_pause(node, &process).await?;
        }
        self.events.emit(Event::Process { node, pid: process.pid(), change });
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
        let (pid, hashes) = (self.main_process(node).await?.pid, self.state.hashes.clone());
        tokio::task::spawn_blocking(move || hashes.program(pid)).await.ok()?
    }

    async fn trace(&self, node: NodeId, call: TraceCall) -> anyhow::Result<serde_json::Value> {
        let tracer = self.tracer(node)?.with_context(|| format!("{node} is not traced"))?;
        let port = self.topology.nodes[&node].client.port();
        tracer.execute(call, tracers::server(self.latest(node), port)).await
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

    fn files(&self) -> &dyn NodeFiles {
        &self.files
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        self.topology.nodes.keys().for_each(|node| self.observer().release(*node));

        // Services have the highest IDs and die last, so that no node complains about their absence.
        let processes: Vec<Process> = lock(&self.state.latest).values().cloned().collect();
        let mut result = Ok(());
        for process in processes {
            // A process that survives its kill is reported when the reaper shuts down.
            if let Err(lost @ ProcessError::ReaperLost) = process.kill().await {
                result = Err(lost.into());
            }
        }
        self.reaper.on_exit(|_| {});
        self.state.tracers.shutdown().and(result)
    }

    async fn fails(&self) -> anyhow::Error {
        self.state.tracers.fails().await
    }
}

impl LocalHost {
    fn observer(&self) -> &Observer {
        let start = || Observer::start(self.reaper.reaper_pid(), self.events.clone());
        self.state.observer.get_or_init(start)
    }

    fn latest(&self, node: NodeId) -> Option<Process> {
        lock(&self.state.latest).get(&node).cloned()
    }

    /// Returns the tracer of a process, if it is traced. Sidecars and services are not.
    fn tracer(&self, node: NodeId) -> anyhow::Result<Option<Arc<Tracer>>> {
        let is_store = node.0 <= self.target.nodes() + self.target.spares();
        let is_traced = is_store && self.instruments.contains(&Instrument::Tracer);
        is_traced.then(|| self.state.tracers.get_or_start(node)).transpose()
    }

    /// Returns the system calls of a process that must be intercepted. Sidecars and services have none.
    fn intercepted(&self, node: NodeId) -> Vec<FileCall> {
        let is_store = node.0 <= self.target.nodes() + self.target.spares();
        let is_needed = |call: &FileCall| self.instruments.contains(&Instrument::Calls(*call));
        FileCall::ALL.into_iter().filter(|call| is_store && is_needed(call)).collect()
    }

    /// Returns whether a process runs on the FUSE layer, and can be given the calls that FUSE lacks.
    fn forwards_calls(&self, node: NodeId) -> bool {
        let is_store = node.0 <= self.target.nodes() + self.target.spares();
        let uses_fuse = self.has_file_layer() && self.target.description().launch.disk.is_none();
        is_store && uses_fuse && intercept::unavailable().is_none()
    }

    /// Builds a node's command line and environment, with the instrumentation and the namespace.
    fn spec(&self, node: NodeId, program: Option<&Replacement>) -> anyhow::Result<ProcessSpec> {
        // All paths are absolute, because the node has another working directory.
        let LocalFiles(run) = &self.files;
        let mut argv = self.target.command(node, &self.topology, self.latest(node).is_none())?;
        let env = self.target.environment(node, &self.topology);
        let replacement = program.map(|program| match program {
            Replacement::Copy => absolute(run.copy_of_program()),
            Replacement::File(path) => absolute(path),
        });
        if let (Some(first), Some(path)) = (argv.first_mut(), replacement) {
            *first = path?.display().to_string();
        }
        let is_store = node.0 <= self.target.nodes() + self.target.spares();
        // Innermost, so that the server of the file layer is not traced.
        if let Some(tracer) = self.tracer(node)? {
            argv = tracer.wrap(argv)?;
        }
        // Inside the file layer, whose own calls must not be intercepted.
        let calls = &self.intercepted(node);
        let forwards_calls = self.forwards_calls(node);
        if forwards_calls || !calls.is_empty() {
            argv = intercept::wrap(&absolute(run.node(node))?, calls, argv)?;
        }
        if self.instruments.contains(&Instrument::Disk) && is_store {
            let orders = absolute(run.disk(node))?;
            std::fs::create_dir_all(&orders)
                .with_context(|| format!("cannot make {}", orders.display()))?;
            argv = match self.target.disk_layer(&orders) {
                Some(arguments) => [argv, arguments].concat(),
                None => disk::under(&absolute(run.data(node))?, &orders, forwards_calls, argv)?,
            };
        }
        if let Some(namespace) = self.namespaces.get(&self.topology.owner(node)) {
            argv = namespace.wrap(argv);
        }
        let (program, args) = argv.split_first().context("a node has no program")?;
        let cwd = absolute(run.node(node))?;
        Ok(ProcessSpec {
            owner: Owner::Node(node),
            program: PathBuf::from(program),
            args: args.to_vec(),
            env,
            stdout: cwd.join("stdout.log"),
            stderr: cwd.join("stderr.log"),
            cwd,
        })
    }
}
