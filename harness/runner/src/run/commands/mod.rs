//! Runs the user's own workload: commands in any language, scheduled as in an Antithesis test template.
//!
//! ```text
//! first_ -> drivers and anytime_, under faults -> heal -> running commands end -> finally_ -> eventually_
//! ```
//!
//! This file decides what runs when. [`executor`] runs one command and records its end, and [`files`]
//! follows its output and assertions.

mod executor;
mod files;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use parking_lot::Mutex;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use splitbrain_history::seed::Stream;
use splitbrain_record::{CommandKind, Event};
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::local::process::Processes;
use splitbrain_workloads::CommandsSpec;
use tokio::sync::{RwLock, watch};
use tokio::time::sleep;

use self::executor::{Client, Executor};
use super::ActiveRun;
use crate::suite::template::{self, Command};

/// The shortest time between the starts of two `anytime_` commands.
const ANYTIME_INTERVAL: Duration = Duration::from_millis(200);

/// The user's workload in one run.
pub(super) struct CommandLoad {
    executor: Executor,
    /// One for each driver that can run at a time.
    clients: Vec<Client>,
    /// Runs all commands that are not drivers.
    observer: Client,
    schedule: Schedule,
    /// The shortest time between two starts by one client, which enforces the run's `rate`.
    interval: Duration,
    timeout: Duration,
}

/// The commands that the seed has chosen for a run.
struct Schedule {
    first: Option<Command>,
    drivers: Drivers,
    anytime: Rotation,
    finals: Vec<Command>,
}

enum Drivers {
    Singleton(Command),
    Repeated(Rotation),
}

/// Repeats commands in rounds, each in a new random order, so that even a short run reaches all of them.
struct Rotation(Mutex<Box<dyn Iterator<Item = Command> + Send>>);

impl Rotation {
    fn new(mut commands: Vec<Command>, mut random: Stream) -> Rotation {
        let rounds = std::iter::from_fn(move || {
            commands.shuffle(&mut random);
            (!commands.is_empty()).then(|| commands.clone())
        });
        Rotation(Mutex::new(Box::new(rounds.flatten())))
    }

    fn next(&self) -> Option<Command> {
        self.0.lock().next()
    }
}

impl Schedule {
    fn draw(commands: &[Command], mut random: Stream) -> Schedule {
        use CommandKind::*;
        let of = |kinds: &[CommandKind]| {
            Vec::from_iter(commands.iter().filter(|command| kinds.contains(&command.kind)).cloned())
        };

        let drivers = match of(&[ParallelDriver, SerialDriver, SingletonDriver]).choose(&mut random)
        {
            Some(drawn) if drawn.kind == SingletonDriver => Drivers::Singleton(drawn.clone()),
            _ => Drivers::Repeated(Rotation::new(
                of(&[ParallelDriver, SerialDriver]),
                random.clone(),
            )),
        };
        Schedule {
            first: of(&[First]).choose(&mut random).cloned(),
            drivers,
            anytime: Rotation::new(of(&[Anytime]), random),
            finals: of(&[Finally, Eventually]),
        }
    }
}

impl CommandLoad {
    /// Finds the commands and connects their clients.
    pub(super) fn new(
        spec: &CommandsSpec,
        run: &ActiveRun<'_>,
        processes: Arc<Processes>,
    ) -> anyhow::Result<CommandLoad> {
        let plan = run.plan;
        let commands = template::commands(spec)?;
        let listed = commands.iter().map(|command| (command.name.clone(), command.kind));
        run.events.emit_own(Event::Commands(listed.collect()));

        let executor = Executor::new(spec, run, processes)?;
        let clients = (0..plan.clients).map(|_| Client::new(spec, run));
        Ok(CommandLoad {
            executor,
            clients: clients.collect::<anyhow::Result<_>>()?,
            observer: Client::new(spec, run)?,
            schedule: Schedule::draw(&commands, plan.seed.stream("commands")),
            interval: plan
                .rate
                .per_second()
                .map_or(Duration::ZERO, |rate| Duration::from_secs(plan.clients.into()) / rate),
            timeout: spec.timeout.parse::<Time>().map_err(anyhow::Error::msg)?.duration(),
        })
    }

    /// Runs the `first_` command, if there is one. Returns whether the load can begin.
    pub(super) async fn run_first(&self) -> anyhow::Result<bool> {
        let Some(first) = &self.schedule.first else { return Ok(true) };
        Ok(self.executor.execute(&self.observer, first, sleep(self.timeout)).await?.succeeded())
    }

    /// Starts commands until `stop` becomes true, and then waits for the running ones.
    pub(super) async fn drive(&self, stop: &watch::Receiver<bool>) -> anyhow::Result<()> {
        let turns = RwLock::new(());
        let drivers = async {
            match &self.schedule.drivers {
                Drivers::Singleton(command) => {
                    self.execute_under_load(&self.clients[0], command, stop).await
                }
                Drivers::Repeated(rotation) => {
                    let repeat = |client| self.repeat(client, rotation, &turns, stop);
                    try_join_all(self.clients.iter().map(repeat)).await.map(drop)
                }
            }
        };
        tokio::try_join!(
            drivers,
            self.repeat(&self.observer, &self.schedule.anytime, &turns, stop)
        )?;

        // The faults go on even if a singleton driver has ended.
        stopped(stop).await;
        Ok(())
    }

    /// Runs one command after the other on a client. Parallel drivers share `turns`, and a serial one holds it alone.
    async fn repeat(
        &self,
        client: &Client,
        rotation: &Rotation,
        turns: &RwLock<()>,
        stop: &watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        while let Some(command) = rotation.next() {
            let interval = if command.kind.is_driver() { self.interval } else { ANYTIME_INTERVAL };
            let next_start = sleep(interval);

            let turn = match command.kind {
                CommandKind::ParallelDriver => (Some(turns.read().await), None),
                CommandKind::SerialDriver => (None, Some(turns.write().await)),
                _ => (None, None),
            };
            if *stop.borrow() {
                break;
            }
            self.execute_under_load(client, &command, stop).await?;
            drop(turn);

            // A client starts nothing new until a fault on it is healed.
            let is_free = async {
                next_start.await;
                drop(client.shared.fault.lock().await);
            };
            tokio::select! {
                () = is_free => {}
                () = stopped(stop) => break,
            }
        }
        Ok(())
    }

    /// A fault may block a command for any time, so its timeout begins only when the load ends.
    async fn execute_under_load(
        &self,
        client: &Client,
        command: &Command,
        stop: &watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        let deadline = async {
            stopped(stop).await;
            sleep(self.timeout).await;
        };
        self.executor.execute(client, command, deadline).await.map(drop)
    }

    /// Waits until drivers have succeeded `count` more times, or a failed command has ruled out a pass.
    /// A singleton driver is not waited for.
    pub(super) async fn await_successes(&self, count: u64) {
        if let Drivers::Singleton(_) = self.schedule.drivers {
            return;
        }

        let mut progress = self.executor.progress();
        let enough = progress.borrow().successes + count;
        progress
            .wait_for(|progress| progress.successes >= enough || progress.has_any_failed)
            .await
            .ok();
    }

    /// Returns the longest time that [`CommandLoad::run_finals`] can take.
    pub(super) fn time_for_finals(&self) -> Duration {
        self.timeout * self.schedule.finals.len() as u32
    }

    /// Runs the final commands on the healed cluster, one at a time.
    pub(super) async fn run_finals(&self) -> anyhow::Result<()> {
        let was_any_killed = self.executor.progress().borrow().was_any_killed;
        for command in &self.schedule.finals {
            if command.kind == CommandKind::Eventually || !was_any_killed {
                self.executor.execute(&self.observer, command, sleep(self.timeout)).await?;
            }
        }
        Ok(())
    }

    /// Resets the drivers' connections, so that no held request arrives during the final commands.
    pub(super) async fn close_connections(&self) -> std::io::Result<()> {
        try_join_all(self.clients.iter().map(|client| client.shared.close_connections()))
            .await
            .map(drop)
    }

    /// Reads assertions while the commands run.
    pub(super) async fn watch(&self) -> Infallible {
        self.executor.files.watch().await
    }

    /// Kills whatever still runs, and reads the last assertions.
    pub(super) async fn finish(&self) -> anyhow::Result<()> {
        self.executor.finish(self.clients.iter().chain([&self.observer])).await
    }
}

async fn stopped(stop: &watch::Receiver<bool>) {
    stop.clone().wait_for(|stop| *stop).await.ok();
}
