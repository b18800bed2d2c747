//! [`Host`] for the containers in a Compose project. The engine starts them, and their agents do
//! the rest.
//!
//! For example, to kill n1 we have its agent send SIGKILL until no process is left. To restart n1
//! we run `docker start`, ask the agent for the new main process, and follow `docker logs` from
//! where the last start ended.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use nix::sys::signal::Signal as UnixSignal;
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, ProcessChange, TargetFailure};
use splitbrain_results::temporary;
use splitbrain_results::{directory, secret};
use splitbrain_targets::{Launcher as _, Target, Topology};
use tempfile::TempDir;
use tokio::sync::{OnceCell, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::assertions::{self, Copier};
use super::engine::Cleanup;
use super::hooks::{self, Hooks};
use super::links::Agents;
use super::message::{ComposeCall, NodeProcesses, ProcessCall};
use super::startup::{ProjectPlan, StartedProject, compose_arguments};
use crate::events::EventLog;
use crate::host::NodeFiles;
use crate::host::{Containers, ExitStatus, Host, ProcessInfo, Program, Signal, Start};
use crate::network::Links;
use crate::process::command::Commands;
use crate::process::command_host::Invocation;
use crate::process::handle::{Exit, Purpose, exit_cause};
use crate::process::stopping::StopRequest;

/// How long `docker compose up` may take. It may pull or build images.
const UP_TIMEOUT: Duration = Duration::from_secs(1800);

/// How long the engine may take to start a container, or to report that it exited.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the kernel may take to confirm a signal that a process cannot handle.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The environment variable that we use to find a command's processes in a container.
const EXECUTION: &str = "SPLITBRAIN_EXECUTION";

/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(365 * 86_400);

const KILLED: ExitStatus = ExitStatus::Signal(UnixSignal::SIGKILL as i32);

/// When container `$1` exits, prints its exit code and exit time.
const WAIT: &str = r#"
docker wait "$1" >/dev/null && docker inspect --format '{{.State.ExitCode}} {{.State.FinishedAt}}' "$1""#;

/// Held by the run whose project is up. Two copies of a project could ask for the same subnet.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A run's containers. Each node's container is named `{cluster}-{node}`.
pub(crate) struct ComposeHost {
    target: Arc<Target>,
    topology: Arc<Topology>,
    /// Only holds the logs. The nodes' data is in their containers.
    files: NodeFiles,
    commands: Commands,
    events: Arc<EventLog>,
    /// Callbacks that tell the cluster when a node's main process starts and exits.
    on_start: Box<dyn Fn(NodeId, u32) + Send + Sync>,
    on_exit: Arc<dyn Fn(Exit) + Send + Sync>,
    agents: Arc<Agents>,
    assertions: Mutex<Option<Copier>>,
    /// The services that are neither nodes nor dependencies. They die when the switch's agent
    /// exits.
    others: Vec<String>,
    hooks: BTreeMap<NodeId, Hooks>,
    /// Holds the derived Compose file. Its variables are expanded, so it may contain secrets.
    private: TempDir,
    is_up: OnceCell<()>,
    latest: Mutex<BTreeMap<NodeId, Arc<MainProcess>>>,
    /// The first error that kept the host from observing a node, or from restarting it properly.
    lost: Arc<OnceLock<String>>,
    cleanup: Mutex<Option<(Cleanup, tokio::sync::MutexGuard<'static, ()>)>>,
}

/// One start of a node's container.
struct MainProcess {
    node: NodeId,
    /// The PID inside the container, or 0 if the process had already exited when the agent looked.
    pid: u32,
    was_killed: AtomicBool,
    /// The first stop request, and when it was sent.
    stop: OnceLock<(StopRequest, Instant)>,
    exit: watch::Sender<Option<ExitStatus>>,
    /// When the container exited, according to the engine. Set once the logs are complete.
    finished: watch::Sender<Option<String>>,
    on_exit: Arc<dyn Fn(Exit) + Send + Sync>,
}

impl MainProcess {
    /// Returns whether we have killed the process, or asked it to stop.
    fn is_ending(&self) -> bool {
        self.was_killed.load(Ordering::SeqCst) || self.stop.get().is_some()
    }

    /// Reports the exit, unless it is already known.
    fn exited(&self, status: ExitStatus) {
        let is_stop = |(stop, sent): &(StopRequest, Instant)| stop.explains(status, sent.elapsed());
        let is_kill = status == KILLED && self.was_killed.load(Ordering::SeqCst);
        let cause = exit_cause(status, is_kill || self.stop.get().is_some_and(is_stop));

        self.exit.send_modify(|known| {
            if known.is_none() {
                let purpose = Purpose::Node(self.node);
                (self.on_exit)(Exit { purpose, pid: self.pid, status, cause });
                *known = Some(status);
            }
        });
    }
}

/// Waits at most `within` until a channel has a value.
async fn value_of<T: Clone>(channel: &watch::Sender<Option<T>>, within: Duration) -> Option<T> {
    timeout(within, async { channel.subscribe().wait_for(Option::is_some).await.is_ok() })
        .await
        .ok();
    channel.borrow().clone()
}

impl ComposeHost {
    /// Derives the run's own Compose project from the user's, and starts its *agents*: containers
    /// that run this program alongside the services. The services don't start until the first
    /// [`Host::start`].
    pub(crate) async fn create(
        target: Arc<Target>,
        topology: Arc<Topology>,
        files: NodeFiles,
        commands: Commands,
        events: Arc<EventLog>,
        on_start: impl Fn(NodeId, u32) + Send + Sync + 'static,
        on_exit: impl Fn(Exit) + Send + Sync + 'static,
    ) -> anyhow::Result<ComposeHost> {
        // Only one run at a time may have a project up. We hold the lock until cleanup.
        let turn = TURN.lock().await;
        let plan = ProjectPlan::new(&target, &topology)?;
        // Other users must not read the derived Compose file, which may contain secrets.
        let mode = std::fs::Permissions::from_mode(0o700);
        let private = tempfile::Builder::new()
            .prefix("splitbrain-")
            .permissions(mode)
            .tempdir()
            .map_err(temporary::unusable)?;
        // This process removes the project and the directory when we call `finish`, or when the
        // harness is killed.
        let cleanup = Cleanup::start(&plan.creator, private.path())?;

        let StartedProject { agents, others, hooks } =
            match plan.start(private.path(), &topology).await {
                Ok(started) => started,
                Err(error) => {
                    spawn_blocking(|| cleanup.finish()).await?;
                    return Err(error);
                }
            };

        let agents = Arc::new(agents);
        Ok(ComposeHost {
            assertions: Mutex::new(Some(Copier::start(agents.clone(), files.0.clone()))),
            target,
            topology,
            files,
            commands,
            events,
            on_start: Box::new(on_start),
            on_exit: Arc::new(on_exit),
            agents,
            others,
            hooks,
            private,
            is_up: OnceCell::new(),
            latest: Mutex::default(),
            lost: Arc::default(),
            cleanup: Mutex::new(Some((cleanup, turn))),
        })
    }

    /// Returns the links between the containers.
    pub(crate) fn links(&self) -> Arc<dyn Links> {
        self.agents.clone()
    }

    fn container(&self, node: NodeId) -> String {
        format!("{}-{node}", self.topology.token)
    }

    fn latest(&self, node: NodeId) -> Option<Arc<MainProcess>> {
        self.latest.lock().get(&node).cloned()
    }

    async fn call(&self, node: NodeId, request: ProcessCall) -> anyhow::Result<NodeProcesses> {
        let answer = self.agents.nodes[&node].call(ComposeCall::Processes(request)).await;
        answer.inspect_err(|error| drop(self.lost.set(format!("{error:#}"))))
    }

    /// Runs `docker` with these arguments, and returns its output.
    async fn docker(&self, arguments: &[&str], limit: Duration) -> anyhow::Result<String> {
        let argv: Vec<String> =
            ["docker"].iter().chain(arguments).map(|word| word.to_string()).collect();
        let (code, output) = self.commands.run(&argv, limit).await?;

        let mut lines: Vec<&str> = output.lines().collect();
        if code != 0 {
            lines.retain(|line| !is_progress(line));
        }
        let output = secret::masked(&lines.join("\n"));
        ensure!(code == 0, "`{}` failed with exit code {code}:\n{output}", argv.join(" "));
        Ok(output)
    }

    async fn compose(&self, arguments: &[&str], limit: Duration) -> anyhow::Result<String> {
        let common = compose_arguments(self.private.path(), &self.topology);
        let all: Vec<&str> =
            common.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
        self.docker(&all, limit).await
    }

    /// Copies a container's output to its node's logs, and reports its exit.
    fn follow(&self, process: Arc<MainProcess>, since: &str) {
        let container = self.container(process.node);
        let folder = self.topology.nodes[&process.node].folder.clone();
        let logs = ["docker", "logs", "--follow", "--since", since, &container].map(String::from);
        let wait = ["sh", "-c", WAIT, "splitbrain", &container].map(String::from);

        let commands = self.commands.clone();
        let lost = self.lost.clone();
        tokio::spawn(async move {
            let ended = async {
                commands.run_as_log(&logs, &folder, FOREVER).await?;
                commands.run(&wait, FOREVER).await
            };
            let output = match ended.await {
                Ok((_, output)) => output,
                Err(error) => format!("{error:#}"),
            };

            if let Some((code, time)) = parse_container_end(&output) {
                // The engine reports a death by signal N as the exit code 128 + N.
                process.exited(ExitStatus::Code(code).behind_shell());
                process.finished.send_replace(Some(time.to_string()));
            } else {
                lost.set(format!("the engine has lost the container {container}: {output}")).ok();
                process.finished.send_replace(Some("0".to_string()));
            }
        });
    }

    /// Restarts a node's container once its `previous` start has exited. Returns the time of that
    /// exit.
    async fn restart_container(&self, previous: &MainProcess) -> anyhow::Result<String> {
        let node = previous.node;
        let finished = value_of(&previous.finished, ENGINE_TIMEOUT).await;
        let finished = finished.with_context(|| format!("{node}'s container did not exit"))?;

        self.topology.nodes[&node].mark_log_start();
        self.agents.nodes[&node].call::<()>(ComposeCall::RotateAssertions).await?;
        self.docker(&["start", &self.container(node)], ENGINE_TIMEOUT).await?;
        Ok(finished)
    }

    /// Runs a restarted node's `post_start` hooks. We don't wait for them, because a hook may itself
    /// wait for a peer that is still down.
    fn begin_post_start(&self, process: Arc<MainProcess>) {
        let node = process.node;
        let post_start = self.hooks[&node].post_start.clone();
        let container = self.container(node);
        let commands = self.commands.clone();
        let agents = self.agents.clone();
        let lost = self.lost.clone();

        tokio::spawn(async move {
            let Err(error) = hooks::run(&post_start, &container, &commands, FOREVER).await else {
                return;
            };

            // A hook dies with its container, and we report that exit instead.
            let observe = ComposeCall::Processes(ProcessCall::Observe);
            let Ok(now) = agents.nodes[&node].call::<NodeProcesses>(observe).await else { return };
            if now.main.is_some_and(|main| main.pid == process.pid) && !process.is_ending() {
                lost.set(format!("{node}'s `post_start` hook failed after a restart: {error:#}"))
                    .ok();
            }
        });
    }

    async fn kill(&self, process: &MainProcess) -> anyhow::Result<()> {
        process.was_killed.store(true, Ordering::SeqCst);
        // The predicate never holds for a live process, so this continues until all are gone.
        let was_alive = self.signal_until(process.node, UnixSignal::SIGKILL, |_| false).await?;
        if was_alive {
            // Report the exit now, because the engine would only report it much later.
            process.exited(KILLED);
        }

        value_of(&process.exit, SIGNAL_TIMEOUT).await;
        Ok(())
    }

    /// Runs the `pre_stop` hooks, sends the stop signal to the main process, and waits a bounded
    /// time for its exit.
    async fn terminate(&self, process: &MainProcess) -> anyhow::Result<()> {
        let description = self.target.description();
        let within = description.timeouts().stop;
        let signal = self.stop_signal(process.node).await?;
        let pre_stop = &self.hooks[&process.node].pre_stop;

        // A hook may shut the node down itself, so the request begins with the first hook.
        let exits = description.launch.exits.clone();
        let request = StopRequest { signal, exits, within: within * (1 + pre_stop.len() as u32) };
        process.stop.set((request, Instant::now())).ok();

        // A hook that hands over the leadership can fail because of another fault.
        let container = self.container(process.node);
        if let Err(error) = hooks::run(pre_stop, &container, &self.commands, within).await {
            let note = format!("{}'s `pre_stop` hook failed: {error:#}", process.node);
            self.events.emit(Event::Note(note));
        }

        self.call(process.node, ProcessCall::SignalMain(signal)).await?;
        self.await_exit(process, within).await;
        Ok(())
    }

    /// Returns a process's exit status, waiting at most `within` for it to exit.
    async fn await_exit(&self, process: &MainProcess, within: Duration) -> Option<ExitStatus> {
        match value_of(&process.exit, within).await {
            // The agent sees an exit before the engine reports the status. A slow engine must not
            // make it look as if the node is still running.
            None if self.main_process(process.node).await.is_none() => {
                value_of(&process.exit, ENGINE_TIMEOUT).await
            }
            status => status,
        }
    }

    /// Emits the event for a pause or a resume. If the process was already dead, we report that as
    /// a finding instead.
    async fn record_change(
        &self,
        process: &MainProcess,
        was_alive: bool,
        change: ProcessChange,
    ) -> anyhow::Result<()> {
        let node = process.node;
        if !was_alive {
            let status = value_of(&process.exit, ENGINE_TIMEOUT).await;
            let status = status.with_context(|| format!("{node}'s container did not exit"))?;
            bail!(TargetFailure::new(format!("{node}: the process has exited ({status})")));
        }

        self.events.emit(Event::Process { node, pid: process.pid, change });
        Ok(())
    }

    /// Saves the logs from these services, or from all services if the list is empty. A failure is
    /// only a warning.
    async fn save_logs(&self, services: &[String]) {
        let mut arguments = vec!["logs", "--no-color"];
        arguments.extend(services.iter().map(String::as_str));
        let logs = self.compose(&arguments, ENGINE_TIMEOUT).await;

        let file = self.files.0.path().join("compose.log");
        if let Err(error) =
            logs.and_then(|logs| directory::write(&file, secret::masked(&logs) + "\n"))
        {
            tracing::warn!("cannot save the logs of the other services: {error:#}");
        }
    }

    /// Keeps signaling all of a node's processes until `is_done` holds twice in a row, because a
    /// process can miss a signal while it is being forked. Returns whether the main process got the
    /// first signal.
    async fn signal_until(
        &self,
        node: NodeId,
        signal: UnixSignal,
        is_done: fn(&ProcessInfo) -> bool,
    ) -> anyhow::Result<bool> {
        let request = ProcessCall::SignalAll(signal as i32);
        let was_alive = self.call(node, request.clone()).await?.main.is_some();

        let deadline = Instant::now() + SIGNAL_TIMEOUT;
        let mut confirmed = 0;
        while confirmed < 2 {
            if self.call(node, request.clone()).await?.all.iter().all(is_done) {
                confirmed += 1;
            } else {
                ensure!(Instant::now() < deadline, "{node}: the kernel did not confirm {signal}");
                confirmed = 0;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(was_alive)
    }

    /// Returns the target's stop signal. The default is the signal that `docker stop` sends.
    async fn stop_signal(&self, node: NodeId) -> anyhow::Result<i32> {
        let name = match &self.target.description().launch.stop {
            Some(name) => name.clone(),
            None => {
                let format = r#"{{or (index .Config "StopSignal") "SIGTERM"}}"#;
                let arguments = ["inspect", "--format", format, &self.container(node)];
                self.docker(&arguments, ENGINE_TIMEOUT).await?
            }
        };

        // It may be `SIGTERM`, `TERM` or `15`.
        let named = format!("SIG{}", name.trim_start_matches("SIG")).parse::<UnixSignal>();
        let number = named.map(|signal| signal as i32).ok().or(name.parse().ok());
        number.with_context(|| format!("there is no signal {name}"))
    }
}

#[async_trait]
impl Host for ComposeHost {
    fn owns_nodes(&self) -> bool {
        true
    }

    fn has_file_layer(&self) -> bool {
        false
    }

    /// Starts a node's container unless it is running, and follows its output and its exit.
    async fn start(&self, node: NodeId, start: &Start) -> anyhow::Result<()> {
        ensure!(start.settings.is_empty(), "a container's settings cannot be changed");

        // Start the container. Its log includes the output from earlier starts, so note when this
        // start's output begins, for `docker logs --since`. "0" selects all output.
        let output_since = match self.latest(node) {
            None => {
                // The first call starts all services at once, so that Compose honors `depends_on`.
                let up = async || self.compose(&["up", "--detach"], UP_TIMEOUT).await.map(drop);
                self.is_up.get_or_try_init(up).await?;
                "0".to_string()
            }
            Some(previous) => {
                let is_running = self.call(node, ProcessCall::Observe).await?.main.is_some();
                if is_running {
                    return Ok(());
                }
                self.restart_container(&previous).await?
            }
        };

        // Ask the container's agent for the new main process. We use PID 0 if it has already
        // exited.
        let pid = self.call(node, ProcessCall::Adopt).await?.main.map_or(0, |main| main.pid);
        let process = Arc::new(MainProcess {
            node,
            pid,
            was_killed: AtomicBool::new(false),
            stop: OnceLock::new(),
            exit: watch::Sender::default(),
            finished: watch::Sender::default(),
            on_exit: self.on_exit.clone(),
        });

        (self.on_start)(node, pid);
        self.events.emit(Event::Process { node, pid, change: ProcessChange::Started });
        let is_restart = self.latest.lock().insert(node, process.clone()).is_some();
        if is_restart {
            self.begin_post_start(process.clone());
        }
        self.follow(process, &output_since);
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        let process = self.latest(node).with_context(|| format!("{node} was never started"))?;
        match signal {
            Signal::Kill => self.kill(&process).await,
            Signal::Terminate => self.terminate(&process).await,
            Signal::PauseSome(sample) => {
                self.call(node, ProcessCall::PauseSome(sample)).await.map(drop)
            }
            Signal::Pause => {
                let was_alive =
                    self.signal_until(node, UnixSignal::SIGSTOP, |info| info.is_stopped).await?;
                self.record_change(&process, was_alive, ProcessChange::Stopped).await
            }
            Signal::Resume => {
                let was_alive =
                    self.signal_until(node, UnixSignal::SIGCONT, |info| !info.is_stopped).await?;
                self.record_change(&process, was_alive, ProcessChange::Continued).await
            }
        }
    }

    async fn forbid_writes(&self, node: NodeId, forbid: bool) -> anyhow::Result<()> {
        self.call(node, ProcessCall::ForbidWrites(forbid)).await.map(drop)
    }

    async fn main_process(&self, node: NodeId) -> Option<ProcessInfo> {
        self.call(node, ProcessCall::Observe).await.ok()?.main
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        self.call(node, ProcessCall::Observe).await.unwrap_or_default().all
    }

    async fn exit_status(&self, node: NodeId, within: Duration) -> Option<ExitStatus> {
        let process = self.latest(node)?;
        self.await_exit(&process, within).await
    }

    async fn program(&self, _: NodeId) -> Option<Program> {
        None
    }

    async fn run(
        &self,
        _: NodeId,
        argv: &[String],
        limit: Duration,
    ) -> anyhow::Result<(u16, String)> {
        self.commands.run(argv, limit).await
    }

    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        self.commands.set_cleanup(&self.target, &self.topology, node, line).await
    }

    fn containers(&self) -> Option<&dyn Containers> {
        Some(self)
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        let Some((cleanup, _turn)) = self.cleanup.lock().take() else { return Ok(()) };

        let processes: Vec<_> = self.latest.lock().values().cloned().collect();
        // We can ignore agent errors here, because they are kept in `lost`.
        join_all(processes.iter().map(|process| Host::signal(self, process.node, Signal::Kill)))
            .await;
        join_all(processes.iter().map(|process| value_of(&process.finished, SIGNAL_TIMEOUT))).await;

        if processes.is_empty() {
            // If `up` failed, we never followed any logs, so save them all.
            self.save_logs(&[]).await;
        } else if !self.others.is_empty() {
            self.save_logs(&self.others).await;
        }

        let copier = self.assertions.lock().take().expect("the host shuts down once");
        if let Err(error) = copier.finish().await {
            self.lost.set(format!("cannot copy the nodes' assertions: {error:#}")).ok();
        }

        let lost = self.lost.get().cloned();
        spawn_blocking(|| cleanup.finish()).await?;
        lost.map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}

#[async_trait]
impl Containers for ComposeHost {
    async fn programs(&self, process: NodeId, directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
        self.agents.nodes[&process].call(ComposeCall::Programs(directory.into())).await
    }

    fn wrap(&self, process: NodeId, number: u32, invocation: &mut Invocation) {
        invocation.env.insert(EXECUTION.to_string(), number.to_string());
        invocation
            .env
            .insert("ANTITHESIS_SDK_LOCAL_OUTPUT".to_string(), assertions::file_for(number));

        // Pass the values through `docker`'s environment rather than its arguments, because they
        // may be secret.
        let mut argv = vec!["docker".to_string(), "exec".to_string()];
        argv.extend(invocation.env.keys().map(|name| format!("--env={name}")));
        argv.push(self.container(process));
        invocation.argv.splice(..0, argv);
    }

    async fn signal(
        &self,
        process: NodeId,
        execution: Option<u32>,
        signal: UnixSignal,
    ) -> anyhow::Result<()> {
        // `docker exec` does not pass signals on.
        let call = match execution {
            Some(number) => {
                ProcessCall::SignalMarked(signal as i32, format!("{EXECUTION}={number}"))
            }
            None => ProcessCall::SignalAll(signal as i32),
        };
        self.call(process, call).await.map(drop)
    }
}

/// Parses the last line that [`WAIT`] printed: the container's exit code and exit time.
fn parse_container_end(output: &str) -> Option<(i32, &str)> {
    let (code, time) = output.lines().last()?.split_once(' ')?;
    Some((code.parse().ok()?, time))
}

/// Returns whether a line is just a Compose progress message.
fn is_progress(line: &str) -> bool {
    let last_word = line.split_whitespace().next_back().unwrap_or_default();
    ["Creating", "Created", "Starting", "Started"].contains(&last_word)
}
