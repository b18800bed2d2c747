//! Runs the user's commands and drivers under the reaper, so that none outlives the harness.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use splitbrain_workloads::operation::NodeId;

use super::process::{Owner, PreparedProcess, Process, ProcessError, ProcessSpec, Processes};
use super::reaper_client::lock;
use crate::results::secret;
use crate::store::{Child, Launcher, Target, Topology};
use crate::testbed::host::ExitStatus;

/// The error that a command did not end in time, and was killed. Secrets are masked.
#[derive(Debug, thiserror::Error)]
#[error("`{command}` did not end within {limit:?}; it printed: {output}")]
pub struct TimedOut {
    command: String,
    limit: Duration,
    /// The output until then.
    pub output: String,
}

/// The launcher for the commands of one run. Cheap to clone.
#[derive(Clone)]
pub struct Commands {
    processes: Arc<Processes>,
    directory: PathBuf,
    env: BTreeMap<String, String>,
    number: Arc<AtomicU64>,
    /// The deferred commands of [`Commands::set_cleanup`].
    cleanups: Arc<Mutex<BTreeMap<NodeId, Process>>>,
}

/// Where the standard error of a command goes.
#[derive(Clone, Copy)]
enum Stderr {
    InOutput,
    Discarded,
}

impl Commands {
    /// Creates a launcher that buffers the output of commands in `directory`.
    pub fn new(
        processes: Arc<Processes>,
        directory: PathBuf,
        env: BTreeMap<String, String>,
    ) -> Commands {
        Commands { processes, directory, env, number: Arc::default(), cleanups: Arc::default() }
    }

    /// Returns a launcher whose cleanups do not replace those of this one.
    pub(crate) fn with_own_cleanups(&self) -> Commands {
        Commands { cleanups: Arc::default(), ..self.clone() }
    }

    /// Returns the number of commands that [`Launcher::run`] has started.
    pub(crate) fn started(&self) -> u64 {
        self.number.load(Ordering::Relaxed)
    }

    /// Returns the supervisor of the commands.
    pub(crate) fn processes(&self) -> &Processes {
        &self.processes
    }

    async fn prepare(
        &self,
        argv: &[String],
        cwd: &Path,
        [stdout, stderr]: [&Path; 2],
    ) -> anyhow::Result<PreparedProcess> {
        let (program, args) = argv.split_first().context("there is no command to run")?;
        let spec = ProcessSpec {
            owner: Owner::Command,
            program: program.into(),
            args: args.to_vec(),
            env: self.env.clone(),
            cwd: cwd.into(),
            stdout: stdout.into(),
            stderr: stderr.into(),
        };
        Ok(self.processes.prepare(spec).await?)
    }

    /// Implements [`Host::set_cleanup`](crate::testbed::host::Host::set_cleanup) on this machine.
    pub(crate) async fn set_cleanup(
        &self,
        target: &Target,
        topology: &Topology,
        node: NodeId,
        line: Option<&str>,
    ) -> anyhow::Result<()> {
        let log = self.directory.join(format!("cleanup-{node}.log"));
        let previous = lock(&self.cleanups).remove(&node);
        if let Some(process) = previous {
            process.kill().await?;
            std::fs::remove_file(&log).ok();
        }
        let Some(line) = line else { return Ok(()) };
        let cwd = std::env::current_dir().context("the working directory is gone")?;
        let prepared =
            self.prepare(&target.argv(line, node, topology)?, &cwd, [&log, &log]).await?;
        let process = prepared.defer().await?;
        lock(&self.cleanups).insert(node, process);
        Ok(())
    }

    /// Like [`Launcher::run`], but discards the standard error, where tools print warnings.
    pub(crate) async fn query(
        &self,
        argv: &[String],
        limit: Duration,
    ) -> anyhow::Result<(u16, String)> {
        let (commands, argv) = (self.clone(), argv.to_vec());
        tokio::spawn(async move { commands.run_to_end(&argv, limit, Stderr::Discarded).await })
            .await?
    }

    async fn run_to_end(
        &self,
        argv: &[String],
        limit: Duration,
        stderr: Stderr,
    ) -> anyhow::Result<(u16, String)> {
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        let log = self.directory.join(format!("command-{number}.log"));
        let cwd = std::env::current_dir().context("the working directory is gone")?;
        let stderr = match stderr {
            Stderr::InOutput => log.clone(),
            Stderr::Discarded => log.with_extension("stderr"),
        };
        let process = self.prepare(argv, &cwd, [&log, &stderr]).await?.run().await?;
        let exit = process.wait(limit).await;
        if exit.is_err() {
            process.kill().await.ok();
        }
        let output = std::fs::read(&log).unwrap_or_default();
        std::fs::remove_file(&log).ok();
        std::fs::remove_file(&stderr).ok();
        let output = String::from_utf8_lossy(&output).trim().to_string();
        let status = match exit {
            Err(ProcessError::Unconfirmed { .. }) => {
                let command = secret::masked(&argv.join(" "));
                return Err(TimedOut { command, limit, output: secret::masked(&output) }.into());
            }
            exit => exit?,
        };
        Ok(match status {
            ExitStatus::Code(code) => (u16::try_from(code).unwrap_or(u16::MAX), output),
            ExitStatus::Signal(signal) => (128 + u16::try_from(signal).unwrap_or(0), output),
        })
    }
}

#[async_trait]
impl Launcher for Commands {
    async fn run(&self, argv: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        let (commands, argv) = (self.clone(), argv.to_vec());
        tokio::spawn(async move { commands.run_to_end(&argv, limit, Stderr::InOutput).await })
            .await?
    }

    async fn spawn(
        &self,
        argv: &[String],
        directory: &Path,
        log: &Path,
    ) -> anyhow::Result<Box<dyn Child>> {
        Ok(Box::new(self.prepare(argv, directory, [log, log]).await?.run().await?))
    }
}

#[async_trait]
impl Child for Process {
    fn pid(&self) -> u32 {
        Process::pid(self)
    }

    fn exit_status(&self) -> Option<String> {
        Process::exit_status(self).map(|status| status.to_string())
    }

    async fn kill(&self) {
        // Ignore a failure: the reaper reports surviving processes when it shuts down.
        Process::kill(self).await.ok();
    }
}
