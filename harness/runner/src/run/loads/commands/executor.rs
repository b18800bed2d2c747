//! Starts one of the user's commands, and records how it ended.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use rand::RngExt as _;
use splitbrain_history::seed::Seed;
use splitbrain_record::{
    CheckName, CommandKind, Event, Execution, ExecutionEnd, KnownBug, Symptom,
};
use splitbrain_testbed::assertions::files::write_stop_faults;
use splitbrain_testbed::cluster::{Cluster, RunningCommand};
use splitbrain_testbed::events::EventLog;
use splitbrain_workloads::CommandsSpec;
use tokio::time::timeout;

use super::junit;
use crate::run::loads::commands::activity::Meter;
use crate::run::loads::commands::environment::Environment;
use crate::run::loads::commands::environment::SCRATCH;
use crate::run::loads::commands::files::CommandFiles;
use crate::run::shared::clients::ClientPool;
use crate::run::shared::workload::Workload;
use crate::suite::template::TestCommand;

/// How long a command may take to exit after SIGTERM, as with `docker stop`.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// What the scheduler needs to know about the executions so far.
#[derive(Clone, Default)]
pub(super) struct Progress {
    /// The names of load commands that exited on their own.
    pub(super) finished: BTreeSet<String>,
    /// Whether any command failed, not counting known bugs.
    pub(super) has_any_failed: bool,
    pub(super) has_only_driver_ended: bool,
    /// Whether we stopped any command before it finished.
    pub(super) was_any_cut_off: bool,
}

pub(super) struct Executor {
    pub(super) files: CommandFiles,
    pub(super) activity: Meter,
    pub(super) environment: Environment,
    known: Vec<KnownBug>,
    cluster: Arc<Cluster>,
    events: Arc<EventLog>,
    pool: Arc<ClientPool>,
    run_directory: PathBuf,
    seed: Seed,
    /// How many times each command was started.
    starts: Mutex<BTreeMap<String, u32>>,
    /// The executions whose end we haven't recorded yet, by number.
    open: Mutex<BTreeMap<u32, Execution>>,
    progress: Mutex<Progress>,
}

impl Executor {
    pub(super) fn new(spec: &CommandsSpec, workload: &Workload<'_>) -> anyhow::Result<Executor> {
        for name in [SCRATCH, Execution::PARENT] {
            workload
                .directory
                .inner(name)
                .create(0)
                .with_context(|| format!("cannot create the directory {name}"))?;
        }
        write_stop_faults(&workload.directory.path().join(Execution::PARENT))?;

        Ok(Executor {
            files: CommandFiles::new(workload.cluster.shared.assertions.clone()),
            activity: Meter::new(workload),
            environment: Environment::new(spec, workload)?,
            known: workload.plan.known.clone(),
            cluster: workload.cluster.clone(),
            events: workload.events.clone(),
            pool: workload.clients.clone(),
            run_directory: workload.cluster.topology().run_directory().into(),
            seed: workload.plan.seed,
            starts: Mutex::default(),
            open: Mutex::default(),
            progress: Mutex::default(),
        })
    }

    pub(super) fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Waits until no fault prevents the command from starting.
    pub(super) async fn await_place(&self, command: &TestCommand) {
        self.cluster.await_place(command.place).await;
    }

    /// Runs a command. If `overdue` completes first, we stop the command and use `overdue`'s result
    /// as its outcome. If this future is dropped, the command is killed, and [`Executor::finish`]
    /// records that.
    pub(super) async fn execute(
        &self,
        command: &TestCommand,
        overdue: impl Future<Output = ExecutionEnd>,
    ) -> anyhow::Result<ExecutionEnd> {
        let (execution, seed) = self.next_execution(command);
        let directory = self.run_directory.join(execution.directory());
        std::fs::create_dir(&directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;

        let invocation = self.environment.invocation(command, seed, &directory);
        self.files.add(execution.number, directory);
        self.open.lock().insert(execution.number, execution.clone());
        self.activity.running.fetch_add(1, Ordering::Relaxed);

        let end = match self
            .cluster
            .start_command(command.place, execution.number, invocation)
            .await?
        {
            None => ExecutionEnd::Killed,
            Some(mut running) => tokio::select! {
                code = running.wait() => code.map_or(ExecutionEnd::Killed, ExecutionEnd::Exited),
                end = overdue => stop(running, command, end).await?,
            },
        };
        self.record(execution.number, end).await;

        // Faults that wait for acknowledged writes count successful drivers instead.
        if command.kind.is_driver() && end == ExecutionEnd::Exited(0) {
            let node = self.activity.busiest();
            self.pool.recorder.count_command(node);
            self.pool.acknowledgements.report(node).await;
        }
        Ok(end)
    }

    /// Assigns an execution its number and seed. The seed doesn't depend on how commands
    /// interleave, and fits in a signed 32-bit integer.
    fn next_execution(&self, command: &TestCommand) -> (Execution, u64) {
        let TestCommand { name, kind, .. } = command.clone();
        let mut starts = self.starts.lock();
        *starts.entry(name.clone()).or_default() += 1;
        let seed = self.seed.stream(&format!("{name} {}", starts[&name])).random_range(0..1 << 31);

        let began = self.events.now();
        let execution = Execution {
            number: starts.values().sum(),
            name,
            kind,
            began,
            ended: began,
            end: ExecutionEnd::Killed,
            failed_tests: Vec::new(),
            broken_tests: Vec::new(),
            output: Vec::new(),
        };
        (execution, seed)
    }

    /// Emits an execution's last assertions and its outcome.
    async fn record(&self, number: u32, end: ExecutionEnd) {
        let mut execution =
            Execution { ended: self.events.now(), end, ..self.open.lock()[&number].clone() };
        if matches!(end, ExecutionEnd::Exited(_)) {
            junit::read(&self.run_directory.join(execution.directory()), &mut execution);
        }
        if execution.failed() {
            // What a failure means depends on whether the command reached the store, so take a
            // fresh sample.
            self.activity.sample();
        }
        execution.output = self.files.collect(&execution).await;

        self.open.lock().remove(&number);
        self.activity.running.fetch_sub(1, Ordering::Relaxed);
        self.note_progress(&execution);
        self.events.emit_own(Event::Executed(execution));
    }

    fn note_progress(&self, execution: &Execution) {
        let symptom = Symptom::Check(CheckName::Command(execution.name.clone()));
        let is_known = self.known.iter().any(|bug| bug.symptoms.contains(&symptom));
        let has_exited = matches!(execution.end, ExecutionEnd::Exited(_));

        let mut progress = self.progress.lock();
        progress.has_any_failed |= execution.failed() && !is_known;
        progress.has_only_driver_ended |= has_exited && execution.kind.is_only_driver();
        progress.was_any_cut_off |= !has_exited;
        if has_exited && execution.kind.is_in_load() {
            progress.finished.insert(execution.name.clone());
        }
    }

    /// Kills the running commands, and any background processes that commands left behind.
    pub(super) async fn finish(&self) -> anyhow::Result<()> {
        self.cluster.kill_commands().await?;

        let open: Vec<_> = self.open.lock().keys().copied().collect();
        for number in open {
            self.record(number, ExecutionEnd::Killed).await;
        }
        self.files.close().await
    }
}

/// Stops an overdue command with SIGTERM, then SIGKILL. Returns `end`, unless a driver that was
/// still working responds by exiting with 0, which is how an endless driver reports success.
async fn stop(
    mut running: RunningCommand<'_>,
    command: &TestCommand,
    end: ExecutionEnd,
) -> anyhow::Result<ExecutionEnd> {
    running.signal(Signal::SIGTERM).await?;
    let Ok(code) = timeout(STOP_TIMEOUT, running.wait()).await else {
        running.signal(Signal::SIGKILL).await?;
        timeout(STOP_TIMEOUT, running.wait()).await.ok();
        return Ok(end);
    };

    let was_working = end == ExecutionEnd::Stopped
        || (end == ExecutionEnd::TimedOut && command.kind == CommandKind::Line);
    Ok(if was_working && code == Some(0) { ExecutionEnd::Exited(0) } else { end })
}
