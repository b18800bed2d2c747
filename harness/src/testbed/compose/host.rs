//! [`Host`] for the containers of a Compose project: the engine starts them, and their agents do the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use nix::sys::signal::Signal as UnixSignal;
use splitbrain_reports::record::{Event, ProcessChange, TargetFailure};
use splitbrain_workloads::operation::NodeId;
use tempfile::TempDir;
use tokio::sync::{OnceCell, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::connection::{self, Connection};
use super::engine::{self, Cleanup};
use super::links::Agents;
use super::message::{Call, NodeProcesses, ProcessCall};
use super::project::{AgentService, Member, Project, RunProject};
use crate::results::{directory, secret};
use crate::store::{Launcher as _, Target, Topology};
use crate::testbed::events::EventLog;
use crate::testbed::host::files::NodeFiles;
use crate::testbed::host::{ExitStatus, Host, ProcessInfo, Program, Replacement, Signal};
use crate::testbed::local::command::Commands;
use crate::testbed::local::files::LocalFiles;
use crate::testbed::local::process::{Exit, Owner, exit_cause};
use crate::testbed::local::stopping::StopRequest;
use crate::testbed::network::Links;

/// How long `docker compose up` may take. It may pull or build images.
const UP_TIMEOUT: Duration = Duration::from_secs(1800);

/// How long the engine may take to start a container, or to report its end.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the kernel may take to confirm a signal that a process cannot handle.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(365 * 86_400);

const KILLED: ExitStatus = ExitStatus::Signal(UnixSignal::SIGKILL as i32);

/// Appends the output of the container `$1` since the time `$2` to the logs in `$3`. When the container
/// has ended, prints its exit code and the time.
const FOLLOW: &str = r#"
docker logs --follow --since "$2" "$1" >>"$3/stdout.log" 2>>"$3/stderr.log"
docker wait "$1" >/dev/null && docker inspect --format '{{.State.ExitCode}} {{.State.FinishedAt}}' "$1""#;

/// Held by the run that has a project up. Two copies could share bind mounts, or ask for the same subnet.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The containers of one run. A node's container has the name `{cluster}-{node}`.
pub(crate) struct ComposeHost {
    target: Arc<Target>,
    topology: Arc<Topology>,
    /// Holds the logs. The data of the nodes is in their containers.
    files: LocalFiles,
    commands: Commands,
    events: Arc<EventLog>,
    /// Tell the cluster about the main processes of nodes.
    on_start: Box<dyn Fn(NodeId, u32) + Send + Sync>,
    on_exit: Arc<dyn Fn(Exit) + Send + Sync>,
    agents: Arc<Agents>,
    /// The services that are neither nodes nor dependencies. They end with the agent of the switch.
    others: Vec<String>,
    /// Holds the derived Compose file, in which variables are replaced by possibly secret values.
    private: TempDir,
    is_up: OnceCell<()>,
    latest: Mutex<BTreeMap<NodeId, Arc<MainProcess>>>,
    /// The first error that kept the host from observing a node.
    lost: Arc<OnceLock<String>>,
    cleanup: Mutex<Option<(Cleanup, tokio::sync::MutexGuard<'static, ()>)>>,
}

/// One start of a node's container.
struct MainProcess {
    node: NodeId,
    /// Its ID in the container; 0 if it had already exited when the agent looked.
    pid: u32,
    was_killed: AtomicBool,
    stop: OnceLock<(StopRequest, Instant)>,
    exit: watch::Sender<Option<ExitStatus>>,
    /// The engine's time of the container's end, once the logs are complete.
    finished: watch::Sender<Option<String>>,
    on_exit: Arc<dyn Fn(Exit) + Send + Sync>,
}

impl MainProcess {
    /// Reports the exit, unless it is already known.
    fn exited(&self, status: ExitStatus) {
        let is_stop = |(stop, sent): &(StopRequest, Instant)| stop.explains(status, sent.elapsed());
        let is_kill = status == KILLED && self.was_killed.load(Ordering::SeqCst);
        let cause = exit_cause(status, is_kill || self.stop.get().is_some_and(is_stop));
        self.exit.send_modify(|exit| {
            if exit.is_none() {
                (self.on_exit)(Exit {
                    owner: Owner::Node(self.node),
                    pid: self.pid,
                    status,
                    cause,
                });
                *exit = Some(status);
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
    /// Derives the project and starts its agents. The first [`Host::start`] starts all services.
    pub(crate) async fn create(
        (target, topology): (Arc<Target>, Arc<Topology>),
        (files, commands): (LocalFiles, Commands),
        events: Arc<EventLog>,
        on_start: impl Fn(NodeId, u32) + Send + Sync + 'static,
        on_exit: impl Fn(Exit) + Send + Sync + 'static,
    ) -> anyhow::Result<ComposeHost> {
        let turn = TURN.lock().await;
        let description = target.description();
        let services =
            description.launch.services.nodes().iter().chain(&description.containers.dependencies);
        let mut members = Vec::new();
        for ((&node, endpoints), service) in topology.nodes.iter().zip(services) {
            // A status may name the leader by its service.
            topology.learn(service.clone(), node);
            let client = (node.0 <= target.nodes()).then_some(endpoints.client);
            members.push(Member { node: node.to_string(), service: service.clone(), client });
        }
        let file = description.containers.compose.clone().context("the target has no `compose`")?;
        let (env, name) = (target.environment(NodeId(1), &topology), topology.token.clone());
        let (client_port, owner) = (description.containers.client_port, engine::owner()?);
        let mode = std::fs::Permissions::from_mode(0o700);
        let private = tempfile::Builder::new().prefix("splitbrain-").permissions(mode).tempdir()?;
        let cleanup = Cleanup::start(&owner, private.path())?;
        let derive = move || {
            let project = Project::read(&file, &env)?;
            engine::remove_leftovers()?;
            let program = std::env::current_exe()?;
            let (image, program) = (&engine::agent_image(&program)?, &program.to_string_lossy());
            let (name, owner, members) = (&name, &owner, &members);
            let run = RunProject { name, owner, image, program, members, client_port };
            project.derive(&run).with_context(|| format!("cannot use {file}"))
        };
        let prepare = async {
            let derived = spawn_blocking(derive).await??;
            std::fs::write(private.path().join("compose.json"), derived.model.to_string())?;
            let compose = compose(&private, &topology);
            let started = start_agents(&compose, &derived.agents).await?;
            // Last, so that it cannot take an address that the file gives to a node.
            let switch = start_agents(&compose, &[derived.switch]).await?.remove(0);
            let agents =
                Agents { of_nodes: topology.nodes.keys().copied().zip(started).collect(), switch };
            agents.connect().await?;
            anyhow::Ok((agents, derived.others))
        };
        let (agents, others) = match prepare.await {
            Ok(prepared) => prepared,
            Err(error) => {
                spawn_blocking(|| cleanup.finish()).await?;
                return Err(error);
            }
        };
        Ok(ComposeHost {
            target,
            topology,
            files,
            commands,
            events,
            on_start: Box::new(on_start),
            on_exit: Arc::new(on_exit),
            agents: Arc::new(agents),
            others,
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
        lock(&self.latest).get(&node).cloned()
    }

    async fn call(&self, node: NodeId, request: ProcessCall) -> anyhow::Result<NodeProcesses> {
        let answer = self.agents.of_nodes[&node].call(Call::Processes(request)).await;
        answer.inspect_err(|error| drop(self.lost.set(format!("{error:#}"))))
    }

    /// Runs `docker` with these arguments, and returns its output.
    async fn docker(&self, arguments: &[&str], limit: Duration) -> anyhow::Result<String> {
        let argv: Vec<String> =
            ["docker"].iter().chain(arguments).map(|word| word.to_string()).collect();
        let (code, output) = self.commands.run(&argv, limit).await?;
        let is_progress = |line: &&str| {
            let last = line.split_whitespace().next_back().unwrap_or_default();
            code != 0 && ["Creating", "Created", "Starting", "Started"].contains(&last)
        };
        let lines: Vec<&str> = output.lines().filter(|line| !is_progress(line)).collect();
        let output = secret::masked(&lines.join("\n"));
        ensure!(code == 0, "`{}` failed with exit code {code}:\n{output}", argv.join(" "));
        Ok(output)
    }

    async fn compose(&self, arguments: &[&str], limit: Duration) -> anyhow::Result<String> {
        let common = compose(&self.private, &self.topology);
        let all: Vec<&str> =
            common.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
        self.docker(&all, limit).await
    }

    /// Copies the output of a container to its node's logs, and reports its exit.
    fn follow(&self, process: Arc<MainProcess>, since: &str) {
        let (container, folder) =
            (self.container(process.node), &self.topology.nodes[&process.node].folder);
        let argv = ["sh", "-c", FOLLOW, "splitbrain", &container, since, &folder.to_string_lossy()];
        let (argv, commands, lost) =
            (argv.map(String::from), self.commands.clone(), self.lost.clone());
        tokio::spawn(async move {
            let output = commands
                .run(&argv, FOREVER)
                .await
                .map_or_else(|error| format!("{error:#}"), |ended| ended.1);
            let last = output.lines().last().and_then(|line| line.split_once(' '));
            let ended = last.and_then(|(code, time)| Some((code.parse().ok()?, time)));
            match ended {
                // The engine reports a death by signal N as the exit code 128 + N.
                Some((code, _)) => process.exited(ExitStatus::Code(code).behind_shell()),
                None => drop(
                    lost.set(format!("the engine has lost the container {container}: {output}")),
                ),
            }
            process.finished.send_replace(Some(ended.map_or("0", |(_, time)| time).to_string()));
        });
    }

    /// Signals all processes of a node until `is_done` holds twice in a row, because a process that was
    /// being forked may miss a signal. Returns whether the main process got the first one.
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

    /// Returns the description's stop signal, or else the one that `docker stop` would send.
    async fn stop_signal(&self, node: NodeId) -> anyhow::Result<i32> {
        let name = match &self.target.description().launch.stop {
            Some(name) => name.clone(),
            None => {
                let format = r#"{{or (index .Config "StopSignal") "SIGTERM"}}"#;
                let arguments = ["inspect", "--format", format, &self.container(node)];
                self.docker(&arguments, ENGINE_TIMEOUT).await?
            }
        };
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

    async fn start(&self, node: NodeId, program: Option<&Replacement>) -> anyhow::Result<()> {
        ensure!(program.is_none(), "the program of a container cannot be replaced");
        let since = match self.latest(node) {
            None => {
                // All at once, so that Compose observes `depends_on`.
                let up = async || self.compose(&["up", "--detach"], UP_TIMEOUT).await.map(drop);
                self.is_up.get_or_try_init(up).await?;
                "0".to_string()
            }
            Some(_) if self.call(node, ProcessCall::Observe).await?.main.is_some() => return Ok(()),
            Some(previous) => {
                let finished = value_of(&previous.finished, ENGINE_TIMEOUT).await;
                let finished =
                    finished.with_context(|| format!("the container of {node} did not end"))?;
                self.topology.nodes[&node].begins_log();
                self.docker(&["start", &self.container(node)], ENGINE_TIMEOUT).await?;
                finished
            }
        };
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
        lock(&self.latest).insert(node, process.clone());
        self.follow(process, &since);
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        let process = self.latest(node).with_context(|| format!("{node} was never started"))?;
        let (was_alive, change) = match signal {
            Signal::Kill => {
                process.was_killed.store(true, Ordering::SeqCst);
                if self.signal_until(node, UnixSignal::SIGKILL, |_| false).await? {
                    // The engine would report it much later than it happened.
                    process.exited(KILLED);
                }
                value_of(&process.exit, SIGNAL_TIMEOUT).await;
                return Ok(());
            }
            Signal::Terminate => {
                let within = self.target.description().timeouts().stop;
                let (signal, exits) =
                    (self.stop_signal(node).await?, self.target.description().launch.exits.clone());
                process.stop.set((StopRequest { signal, exits, within }, Instant::now())).ok();
                self.call(node, ProcessCall::SignalMain(signal)).await?;
                // A slow engine must not make it seem that the node ignored the signal.
                if value_of(&process.exit, within).await.is_none()
                    && self.main_process(node).await.is_none()
                {
                    value_of(&process.exit, ENGINE_TIMEOUT).await;
                }
                return Ok(());
            }
            Signal::PauseSome(sample) => {
                return self.call(node, ProcessCall::PauseSome(sample)).await.map(drop);
            }
            Signal::Pause => {
                let paused =
                    self.signal_until(node, UnixSignal::SIGSTOP, |process| process.is_stopped);
                (paused.await?, ProcessChange::Stopped)
            }
            Signal::Resume => {
                let resumed =
                    self.signal_until(node, UnixSignal::SIGCONT, |process| !process.is_stopped);
                (resumed.await?, ProcessChange::Continued)
            }
        };
        if !was_alive {
            let status = value_of(&process.exit, ENGINE_TIMEOUT).await;
            let status = status.with_context(|| format!("the container of {node} did not end"))?;
            bail!(TargetFailure::new(format!("{node}: the process has ended ({status})")));
        }
        self.events.emit(Event::Process { node, pid: process.pid, change });
        Ok(())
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
        match value_of(&process.exit, within).await {
            // The agent sees an exit before the engine reports its status.
            None if self.main_process(node).await.is_none() => {
                value_of(&process.exit, ENGINE_TIMEOUT).await
            }
            status => status,
        }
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

    fn files(&self) -> &dyn NodeFiles {
        &self.files
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        let Some((cleanup, _turn)) = lock(&self.cleanup).take() else { return Ok(()) };
        let processes: Vec<_> = lock(&self.latest).values().cloned().collect();
        // An error of an agent is kept in `lost`.
        join_all(processes.iter().map(|process| self.signal(process.node, Signal::Kill))).await;
        join_all(processes.iter().map(|process| value_of(&process.finished, SIGNAL_TIMEOUT))).await;
        // After a failed `up`, no log was followed.
        if !self.others.is_empty() || processes.is_empty() {
            let mut arguments = vec!["logs", "--no-color"];
            arguments
                .extend(self.others.iter().filter(|_| !processes.is_empty()).map(String::as_str));
            let logs = self.compose(&arguments, ENGINE_TIMEOUT).await;
            let file = self.files.0.path().join("compose.log");
            if let Err(error) = logs.and_then(|logs| directory::write(&file, logs + "\n")) {
                tracing::warn!("cannot save the logs of the other services: {error:#}");
            }
        }
        let lost = self.lost.get().cloned();
        spawn_blocking(|| cleanup.finish()).await?;
        lost.map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}

/// Returns the arguments of `docker` that select the run's project.
fn compose(private: &TempDir, topology: &Topology) -> Vec<String> {
    let file = private.path().join("compose.json").display().to_string();
    ["compose", "--project-name", &topology.token, "--file", &file].map(String::from).into()
}

/// Starts the agents. Compose creates a missing network, so an agent with a new one starts alone.
async fn start_agents(
    compose: &[String],
    agents: &[AgentService],
) -> anyhow::Result<Vec<Connection>> {
    let (mut started, mut networks, mut rest) = (Vec::new(), BTreeSet::new(), agents);
    while let Some(first) = rest.first() {
        let is_ready =
            |agent: &&AgentService| agent.networks.iter().all(|name| networks.contains(name));
        let (batch, later) = rest.split_at(rest.iter().take_while(is_ready).count().max(1));
        let mut starts = Vec::new();
        for AgentService { service, container, .. } in batch {
            let mut command = Command::new("docker");
            command.args(compose).args(["run", "--rm", "-T", "--service-ports", "--use-aliases"]);
            command.args(["--name", container, service]).env("COMPOSE_PROGRESS", "quiet");
            starts.push(connection::open(container, command));
        }
        started.extend(try_join_all(starts).await?);
        networks.extend(first.networks.iter().cloned());
        rest = later;
    }
    Ok(started)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}
