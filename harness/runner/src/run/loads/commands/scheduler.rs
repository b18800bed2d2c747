//! Decides when the user's commands start, and when they must stop.

use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::bail;
use futures_util::future::try_join_all;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_record::{CommandKind, Diagnostic, Event, ExecutionEnd};
use splitbrain_testbed::linux::sandbox;
use splitbrain_testbed::process::Invocation;
use splitbrain_workloads::CommandsSpec;
use tokio::sync::{RwLock, watch};
use tokio::time::{Instant, sleep, timeout};

use super::schedule::{Finals, Schedule};
use crate::run::loads::commands::executor::Executor;
use crate::run::loads::commands::schedule::Drivers;
use crate::run::loads::commands::schedule::Rotation;
use crate::run::shared::workload::Workload;
use crate::suite::limits;
use crate::suite::template::{self, TestCommand};

/// The default for `timeout`.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The minimum interval between starting the same `anytime_` command twice.
const ANYTIME_INTERVAL: Duration = Duration::from_millis(200);

/// How long a possibly endless driver gets to exit on its own when the load ends.
const GRACE: Duration = Duration::from_secs(2);

/// If the commands send no requests for this long, we assume that they've stopped making progress.
const SILENCE: Duration = Duration::from_secs(5);

/// A recorded recovery ends this long after the drivers' first request, or after this many more.
const RECOVERY: Duration = Duration::from_millis(500);
const RECOVERY_REQUESTS: u64 = 100;

/// The user's workload in one run.
pub(super) struct Scheduler {
    spec: CommandsSpec,
    executor: Executor,
    /// The commands chosen by the seed, once they're known.
    schedule: OnceLock<Schedule>,
    stage: watch::Sender<Stage>,
    seed: Seed,
    finals: Finals,
    /// The number of drivers that can run at a time.
    clients: u16,
    /// The minimum interval between one client's command starts. This enforces the run's `rate`.
    interval: Duration,
    duration: Duration,
    timeout: Duration,
    /// Whether crash images will be cut from this run.
    is_recorded: bool,
}

/// The current stage for the drivers and `anytime_` commands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Waiting,
    Running,
    /// We no longer start new commands.
    Ending,
    /// All commands have ended, or any still running no longer count.
    Ended,
}

impl Scheduler {
    pub(super) fn new(spec: &CommandsSpec, workload: &Workload<'_>) -> anyhow::Result<Scheduler> {
        let plan = workload.plan;
        let timeout = spec.timeout.as_deref().map(str::parse::<Time>).transpose();
        let interval = |rate| Duration::from_secs(plan.clients.into()) / rate;
        Ok(Scheduler {
            spec: spec.clone(),
            executor: Executor::new(spec, workload)?,
            schedule: OnceLock::new(),
            stage: watch::Sender::new(Stage::Waiting),
            seed: plan.seed,
            finals: Finals::new(spec, plan),
            is_recorded: plan.is_recorded(),
            clients: plan.clients,
            interval: plan.rate.per_second().map_or(Duration::ZERO, interval),
            duration: plan.duration.duration(),
            timeout: timeout?.map_or(TIMEOUT, Time::duration),
        })
    }

    fn schedule(&self) -> &Schedule {
        self.schedule.get().expect("`prepare` comes first")
    }

    /// Finds the commands, and runs the `first_` one on the ready cluster. Returns whether the load can begin.
    pub(super) async fn prepare(&self, workload: &Workload<'_>) -> anyhow::Result<bool> {
        let schedule = self.adopt(&super::schedule::find(&self.spec, workload).await?, workload)?;
        let Some(first) = &schedule.first else { return Ok(true) };
        Ok(self.execute_to_end(first).await? == ExecutionEnd::Exited(0))
    }

    /// Like [`Scheduler::prepare`], but on a crash image. If the recovery is recorded, the drivers
    /// run briefly. Otherwise, only an `eventually_` command will.
    pub(super) async fn resume_after_crash(&self, workload: &Workload<'_>) -> anyhow::Result<()> {
        self.adopt(&self.after_crash()?, workload)?;
        if self.is_recorded {
            self.stage.send_replace(Stage::Running);
            timeout(SILENCE, self.await_requests(1)).await.ok();
            timeout(RECOVERY, self.await_requests(RECOVERY_REQUESTS)).await.ok();
            self.end().await;
        }
        Ok(())
    }

    fn after_crash(&self) -> anyhow::Result<Vec<TestCommand>> {
        let mut commands = template::commands(&self.spec)?;
        commands.retain(|command| {
            command.kind == CommandKind::Eventually
                || (self.is_recorded
                    && command.kind.is_in_load()
                    && command.kind != CommandKind::Anytime)
        });
        Ok(commands)
    }

    /// Describes how to run the commands on a crash image without Splitbrain.
    pub(super) fn steps_after_crash(&self) -> anyhow::Result<Vec<(CommandKind, Invocation)>> {
        let invoke = |command: &TestCommand| {
            (
                command.kind,
                self.executor.environment.invocation(command, 0, Path::new(sandbox::ROOT)),
            )
        };

        let commands = self.after_crash()?;
        let schedule = self.draw(&commands);
        let drivers = commands.iter().filter(|command| !command.kind.is_final());
        Ok(drivers.chain(schedule.after_heal(true)).map(invoke).collect())
    }

    fn draw(&self, commands: &[TestCommand]) -> Schedule {
        Schedule::draw(commands, &self.finals, self.seed.stream("commands"))
    }

    fn adopt(
        &self,
        commands: &[TestCommand],
        workload: &Workload<'_>,
    ) -> anyhow::Result<&Schedule> {
        let listed = commands.iter().map(|command| (command.name.clone(), command.kind));
        workload.events.emit_own(Event::Commands(listed.collect()));

        self.finals.check(commands)?;
        workload.cluster.forward_ports_to_commands()?;
        self.executor.activity.begin(workload, commands)?;
        Ok(self.schedule.get_or_init(|| self.draw(commands)))
    }

    /// Runs the drivers and the `anytime_` commands between [`Scheduler::begin`] and [`Scheduler::end`], and
    /// observes all commands. Returns only after an error.
    pub(super) async fn supervise(&self) -> anyhow::Error {
        let load = async {
            self.reaches(Stage::Running).await;
            let result = tokio::select! {
                biased;
                () = self.reaches(Stage::Ended) => Ok(()),
                result = self.drive() => result,
            };
            self.executor.activity.sample();
            self.stage.send_replace(Stage::Ended);

            match result {
                Ok(()) => std::future::pending().await,
                Err(error) => error,
            }
        };

        tokio::select! {
            error = load => error,
            never = self.executor.files.watch() => match never {},
            never = self.executor.activity.watch() => match never {},
        }
    }

    /// Starts the drivers, and waits for their first request. Returns `false` if a command fails
    /// before then.
    ///
    /// # Errors
    ///
    /// If the commands never reach the store.
    pub(super) async fn begin(&self) -> anyhow::Result<bool> {
        let activity = &self.executor.activity;
        let before = activity.sample();
        self.stage.send_replace(Stage::Running);

        // A driver may be slow to start, but if it already exited, it's had its chance.
        let began = Instant::now();
        let has_failed = loop {
            let progress = self.executor.progress();
            if activity.sample() > before {
                return Ok(true);
            }

            let limit = if progress.finished.is_empty() {
                self.timeout.max(TIMEOUT)
            } else {
                self.duration
            };
            if progress.has_any_failed || progress.has_only_driver_ended || began.elapsed() >= limit
            {
                break progress.has_any_failed;
            }
            sleep(Duration::from_millis(5)).await;
        };

        self.abandon();
        if has_failed && before > 0 {
            return Ok(false);
        }
        let message =
            if before > 0 { "no driver reached the store" } else { "no command reached the store" };
        bail!(Diagnostic::new(message, self.executor.environment.advice()))
    }

    /// Stops starting new commands, and waits for the running ones.
    pub(super) async fn end(&self) {
        self.stage.send_modify(|stage| *stage = Stage::Ending.max(*stage));
        self.reaches(Stage::Ended).await;
    }

    /// Kills the running commands, so that failures caused by our own teardown don't count.
    pub(super) fn abandon(&self) {
        self.stage.send_replace(Stage::Ended);
    }

    async fn reaches(&self, wanted: Stage) {
        self.stage.subscribe().wait_for(|stage| *stage >= wanted).await.ok();
    }

    /// Awaits `work`, unless the load ends first.
    async fn during_load<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.reaches(Stage::Ending) => None,
            result = work => Some(result),
        }
    }

    async fn drive(&self) -> anyhow::Result<()> {
        let turns = RwLock::new(());
        let drivers = async {
            match &self.schedule().drivers {
                Drivers::Only(command) => self.run_once(command).await,
                Drivers::Repeated(rotation) => {
                    try_join_all((0..self.clients).map(|_| self.repeat(rotation, &turns)))
                        .await
                        .map(drop)
                }
            }
        };

        // Each `anytime_` command has its own rotation, so that a slow command doesn't starve the
        // others.
        let checks = self.schedule().anytime.iter().map(|rotation| self.repeat(rotation, &turns));
        tokio::try_join!(drivers, try_join_all(checks))?;

        // The faults go on even if the only driver has ended.
        self.reaches(Stage::Ending).await;
        Ok(())
    }

    /// Runs the singleton driver. Like a node, it's restarted if a fault kills it.
    async fn run_once(&self, command: &TestCommand) -> anyhow::Result<()> {
        while self.during_load(self.executor.await_place(command)).await.is_some() {
            if self.executor.execute(command, self.overdue(command)).await? != ExecutionEnd::Killed
            {
                break;
            }
        }
        Ok(())
    }

    /// Runs commands back to back. Parallel drivers hold `turns` in shared mode, and serial drivers
    /// hold it exclusively.
    async fn repeat(&self, rotation: &Rotation, turns: &RwLock<()>) -> anyhow::Result<()> {
        while let Some(command) = rotation.next() {
            let next_start =
                sleep(if command.kind.is_driver() { self.interval } else { ANYTIME_INTERVAL });
            let take_turn = async {
                let turn = match command.kind {
                    CommandKind::ParallelDriver => (Some(turns.read().await), None),
                    CommandKind::SerialDriver => (None, Some(turns.write().await)),
                    _ => (None, None),
                };
                self.executor.await_place(&command).await;
                turn
            };
            let Some(turn) = self.during_load(take_turn).await else { break };

            self.executor.execute(&command, self.overdue(&command)).await?;
            drop(turn);
            self.during_load(next_start).await;
        }
        Ok(())
    }

    /// Waits until a load command must be stopped, and returns the outcome to record. A fault can
    /// block a command indefinitely, so its timeout only starts when the load ends.
    async fn overdue(&self, command: &TestCommand) -> ExecutionEnd {
        self.reaches(Stage::Ending).await;
        if self.is_recorded && command.kind.is_only_driver() {
            return ExecutionEnd::Stopped;
        }
        let silence = || self.executor.activity.silence();

        if command.kind == CommandKind::Line {
            self.await_line(command).await;
            return if silence() < SILENCE { ExecutionEnd::TimedOut } else { ExecutionEnd::Stuck };
        }

        // We expect a command to exit if it exited before, or if a `finally_` command is waiting
        // for it.
        let grace = GRACE.min(self.timeout);
        sleep(grace).await;
        let is_finite = || self.executor.progress().finished.contains(&command.name);
        if is_finite()
            || self.schedule().finals.iter().any(|last| last.kind == CommandKind::Finally)
        {
            sleep(self.timeout - grace).await;
        }
        if is_finite() || silence() >= SILENCE {
            ExecutionEnd::Stuck
        } else {
            ExecutionEnd::Stopped
        }
    }

    /// Waits until the `run` command line has used up its time after the load.
    async fn await_line(&self, command: &TestCommand) {
        if self.spec.timeout.is_some() {
            return sleep(self.timeout).await;
        }

        sleep(SILENCE).await;
        tracing::warn!(
            "the faults are over, but {} is still running; if it never exits, set `timeout` in `commands`",
            command.name
        );
        let goes_silent = async {
            while self.executor.activity.silence() < TIMEOUT {
                sleep(Duration::from_secs(1)).await;
            }
        };
        timeout(limits::DURATION_MAX.duration(), goes_silent).await.ok();
    }

    /// Runs a command before or after the load.
    async fn execute_to_end(&self, command: &TestCommand) -> anyhow::Result<ExecutionEnd> {
        // If its host process crashed, the command counts as killed.
        timeout(self.timeout, self.executor.await_place(command)).await.ok();
        let overdue = async {
            sleep(self.timeout).await;
            ExecutionEnd::TimedOut
        };
        self.executor.execute(command, overdue).await
    }

    /// Waits for `count` more requests. Returns early if no more can arrive, or if a failed command
    /// already rules out a pass.
    pub(super) async fn await_requests(&self, count: u64) {
        let enough = self.executor.activity.total().saturating_add(count);
        loop {
            let progress = self.executor.progress();
            if self.executor.activity.total() >= enough
                || progress.has_any_failed
                || progress.has_only_driver_ended
            {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the longest time that [`Scheduler::run_finals`] can take.
    pub(super) fn time_for_finals(&self) -> Duration {
        self.timeout * self.schedule().after_heal(true).count() as u32
    }

    /// Runs the final commands on the healed cluster, one at a time.
    pub(super) async fn run_finals(&self) -> anyhow::Result<()> {
        let have_all_finished = !self.executor.progress().was_any_cut_off;
        for command in self.schedule().after_heal(have_all_finished) {
            self.execute_to_end(command).await?;
        }
        Ok(())
    }

    /// Kills anything that's still running, and reads the last assertions.
    pub(super) async fn finish(&self) -> anyhow::Result<()> {
        self.executor.finish().await
    }
}
