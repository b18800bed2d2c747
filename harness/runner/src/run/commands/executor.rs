//! Starts one of the user's commands, and records how it ended.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rand::RngExt as _;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::{CheckName, Event, Execution, ExecutionEnd, KnownBug, Symptom};
use splitbrain_testbed::assertions::files::environment;
use splitbrain_testbed::command_client::{CommandClient, RunningCommand};
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::local::command::shell_exit_code;
use splitbrain_testbed::local::process::{ProcessSpec, Processes, Purpose};
use splitbrain_testbed::target::template::require_environment;
use splitbrain_workloads::CommandsSpec;
use tokio::sync::watch;

use super::files::{CommandFiles, OUTPUT};
use crate::run::ActiveRun;
use crate::run::load::clients::ClientPool;
use crate::suite::template::Command;

/// The directory that all commands of a run share, in the run directory.
const SCRATCH: &str = "scratch";

/// A client, with the placeholders expanded for its proxies.
pub(super) struct Client {
    pub(super) shared: Arc<CommandClient>,
    env: BTreeMap<String, String>,
    /// The words of `run`.
    line: Option<Vec<String>>,
}

impl Client {
    pub(super) fn new(spec: &CommandsSpec, run: &ActiveRun<'_>) -> anyhow::Result<Client> {
        let (shared, view) = run.cluster.command_client()?;
        let target = &run.target;
        let scratch = view.run_directory().join(SCRATCH).display().to_string();
        let with_scratch = |text: &str| text.replace("{scratch}", &scratch);

        let mut env = view.environment();
        env.insert("SPLITBRAIN_SCRATCH".into(), scratch.clone());
        let urls = &target.description().external.urls;
        if urls.is_empty() {
            let addresses =
                target.client_nodes().into_iter().map(|node| view.nodes[&node].client.to_string());
            env.insert("SPLITBRAIN_NODES".into(), Vec::from_iter(addresses).join(","));
        }
        for (number, url) in (1..).zip(urls) {
            env.insert(format!("SPLITBRAIN_URL_{number}"), target.variable(url, &view));
        }

        for (name, text) in &spec.env {
            require_environment(text).map_err(anyhow::Error::msg)?;
            env.insert(name.clone(), target.variable(&with_scratch(text), &view));
        }
        let line = spec.run.as_ref().map(|line| target.argv(&with_scratch(line), NodeId(1), &view));
        Ok(Client { shared, env, line: line.transpose()? })
    }
}

/// What the executions so far mean for the schedule.
#[derive(Default)]
pub(super) struct Progress {
    /// The drivers that reached the store and succeeded.
    pub(super) successes: u64,
    /// Whether a command has failed, other than through a known bug.
    pub(super) has_any_failed: bool,
    pub(super) was_any_killed: bool,
}

pub(super) struct Executor {
    pub(super) files: CommandFiles,
    known: Vec<KnownBug>,
    processes: Arc<Processes>,
    events: Arc<EventLog>,
    pool: Arc<ClientPool>,
    working_directory: PathBuf,
    run_directory: PathBuf,
    seed: Seed,
    /// How often each command was started.
    starts: Mutex<BTreeMap<String, u32>>,
    progress: watch::Sender<Progress>,
}

impl Executor {
    pub(super) fn new(
        spec: &CommandsSpec,
        run: &ActiveRun<'_>,
        processes: Arc<Processes>,
    ) -> anyhow::Result<Executor> {
        for name in [SCRATCH, Execution::PARENT] {
            run.directory
                .inner(name)
                .create(0)
                .with_context(|| format!("cannot create the directory {name}"))?;
        }

        Ok(Executor {
            known: run.plan.known.clone(),
            files: CommandFiles::new(run.cluster.assertions()),
            processes,
            events: run.events.clone(),
            pool: run.clients.clone(),
            working_directory: spec.directory.clone(),
            run_directory: run.cluster.topology().run_directory().into(),
            seed: run.plan.seed,
            starts: Mutex::default(),
            progress: watch::Sender::default(),
        })
    }

    pub(super) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Runs a command, and kills it at the `deadline`. If this future is dropped, [`Executor::finish`] ends it.
    pub(super) async fn execute(
        &self,
        client: &Client,
        command: &Command,
        deadline: impl Future<Output = ()>,
    ) -> anyhow::Result<Execution> {
        let running = self
            .start(client, command)
            .await
            .with_context(|| format!("cannot start {}", command.name))?;
        let timed_out = tokio::select! {
            exit = running.process.wait(Duration::MAX) => exit.map(|_| false)?,
            () = deadline => running.kill().await?,
        };
        let execution = self.record(client, &running, timed_out).await;

        // Faults that wait for acknowledged writes count successful drivers instead.
        if execution.drove_store() {
            let busiest =
                client.shared.delivered_by(&running).into_iter().max_by_key(|(_, bytes)| *bytes);
            let node = busiest.map_or(NodeId(1), |(node, _)| node);
            self.pool.recorder.count_command(node);
            self.pool.acknowledgements.report(node).await;
        }
        Ok(execution)
    }

    async fn start(
        &self,
        client: &Client,
        command: &Command,
    ) -> anyhow::Result<Arc<RunningCommand>> {
        let (execution, seed) = self.next_execution(command);
        let directory = self.run_directory.join(execution.directory());
        std::fs::create_dir(&directory)?;

        let mut env = client.env.clone();
        env.insert("SPLITBRAIN_SEED".into(), seed.to_string());
        env.extend(environment(&directory));
        let (program, args) = match &client.line {
            Some(words) => (PathBuf::from(&words[0]), words[1..].to_vec()),
            None => (self.working_directory.join(&command.name), Vec::new()),
        };
        let spec = ProcessSpec {
            purpose: Purpose::Command,
            program,
            args,
            env,
            cwd: self.working_directory.clone(),
            stdout: directory.join(OUTPUT),
            stderr: directory.join(OUTPUT),
        };

        let delivered = client.shared.delivered();
        let process = self.processes.spawn(spec.with_directory(&directory)).await?;
        self.files.add(execution.number, directory, process.clone());

        let running = Arc::new(RunningCommand::new(execution, process, delivered));
        *client.shared.running.lock() = Some(running.clone());
        Ok(running)
    }

    /// Numbers an execution, and derives its seed. The seed does not depend on how commands interleave, and
    /// fits a signed 32-bit integer.
    fn next_execution(&self, command: &Command) -> (Execution, u64) {
        let Command { name, kind } = command.clone();
        let mut starts = self.starts.lock();
        *starts.entry(name.clone()).or_default() += 1;
        let seed = self.seed.stream(&format!("{name} {}", starts[&name])).random_range(0..1 << 31);

        let began = self.events.now();
        let number = starts.values().sum();
        (
            Execution {
                number,
                name,
                kind,
                began,
                ended: began,
                end: ExecutionEnd::Killed,
                sent: None,
                output: Vec::new(),
            },
            seed,
        )
    }

    /// Emits the last assertions and the end of a command that has exited.
    async fn record(
        &self,
        client: &Client,
        running: &RunningCommand,
        timed_out: bool,
    ) -> Execution {
        let end = match running.process.exit_status() {
            _ if timed_out => ExecutionEnd::TimedOut,
            Some(status) if !running.was_killed() => ExecutionEnd::Exited(shell_exit_code(status)),
            _ => ExecutionEnd::Killed,
        };
        let sent =
            client.shared.delivered_by(running).into_values().reduce(|sum, bytes| sum + bytes);
        let mut execution =
            Execution { ended: self.events.now(), end, sent, ..running.execution.clone() };
        execution.output = self.files.collect(&execution).await;

        *client.shared.running.lock() = None;
        self.events.emit_own(Event::Executed(execution.clone()));
        let symptom = Symptom::Check(CheckName::Command(execution.name.clone()));
        let is_known = self.known.iter().any(|bug| bug.symptoms.contains(&symptom));
        self.progress.send_modify(|progress| {
            progress.successes += u64::from(execution.drove_store());
            progress.has_any_failed |=
                matches!(end, ExecutionEnd::Exited(code) if code != 0) && !is_known;
            progress.was_any_killed |= !matches!(end, ExecutionEnd::Exited(_));
        });
        execution
    }

    /// Kills the clients' running commands, and all background processes that commands have left.
    pub(super) async fn finish(
        &self,
        clients: impl Iterator<Item = &Client>,
    ) -> anyhow::Result<()> {
        for client in clients {
            let running = client.shared.running.lock().clone();
            if let Some(running) = running {
                running.kill().await?;
                self.record(client, &running, false).await;
            }
        }

        for process in self.files.live_processes() {
            process.kill().await?;
        }
        self.processes.kill_leftovers(&self.run_directory.join(Execution::PARENT)).await?;
        self.files.close().await
    }
}
