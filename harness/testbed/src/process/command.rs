//! Runs the user's commands and drivers under the reaper, so that none outlives the harness.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_results::log_cap::Cap;
use splitbrain_results::nofollow::{self, Access};
use splitbrain_results::secret;
use splitbrain_targets::{Child, LOGS, Launcher, Target, Topology};

use super::handle::{Process, ProcessError, ProcessSpec, Processes, Purpose};
use super::output::Capture;
use crate::host::ExitStatus;
use crate::host::log_tail::read_end;

/// We read at most this many bytes from the end of a command's output.
const OUTPUT_MAX: u64 = 64 << 20;

/// The error for a command that timed out and was killed. Secrets are masked.
#[derive(Debug, thiserror::Error)]
#[error("`{command}` did not finish within {limit:?}; it printed: {output}")]
pub struct TimedOut {
    command: String,
    limit: Duration,
    /// The command's output before it was killed.
    pub output: String,
}

/// Launches a run's commands. Cheap to clone.
#[derive(Clone)]
pub struct Commands {
    processes: Arc<Processes>,
    directory: PathBuf,
    env: BTreeMap<String, String>,
    number: Arc<AtomicU64>,
    /// The deferred commands from [`Commands::set_cleanup`].
    cleanups: Arc<Mutex<BTreeMap<NodeId, Process>>>,
}

/// Where a command's standard error goes.
#[derive(Clone, Copy)]
enum Stderr {
    InOutput,
    Discarded,
}

impl Commands {
    /// Creates a launcher that buffers command output in `directory`.
    pub fn new(
        processes: Arc<Processes>,
        directory: PathBuf,
        env: BTreeMap<String, String>,
    ) -> Commands {
        Commands { processes, directory, env, number: Arc::default(), cleanups: Arc::default() }
    }

    /// Returns a launcher with its own set of cleanups, which don't replace this launcher's.
    pub(crate) fn with_own_cleanups(&self) -> Commands {
        Commands { cleanups: Arc::default(), ..self.clone() }
    }

    /// Returns the number of commands that [`Launcher::run`] has started.
    pub fn started(&self) -> u64 {
        self.number.load(Ordering::Relaxed)
    }

    /// Returns the reaper that supervises the commands.
    pub fn processes(&self) -> &Processes {
        &self.processes
    }

    fn spec(
        &self,
        argv: &[String],
        cwd: &Path,
        [stdout, stderr]: [&Path; 2],
    ) -> anyhow::Result<ProcessSpec> {
        let (program, args) = argv.split_first().context("there is no command to run")?;
        Ok(ProcessSpec {
            purpose: Purpose::Command,
            program: program.into(),
            args: args.to_vec(),
            env: self.env.clone(),
            cwd: cwd.into(),
            stdout: stdout.into(),
            stderr: stderr.into(),
        })
    }

    /// Runs a command whose output is a node's, such as `docker logs`, until it exits. `folder` is
    /// that node's directory.
    pub(crate) async fn run_as_log(
        &self,
        argv: &[String],
        folder: &Path,
        limit: Duration,
    ) -> anyhow::Result<()> {
        let cwd = std::env::current_dir().context("the working directory is gone")?;
        let [stdout, stderr] = LOGS.map(|log| folder.join(log));
        let process = self.processes.spawn(self.spec(argv, &cwd, [&stdout, &stderr])?).await?;
        Ok(process.wait(limit).await.map(drop)?)
    }

    /// Implements [`Host::set_cleanup`](crate::host::Host::set_cleanup) on this machine.
    pub async fn set_cleanup(
        &self,
        target: &Target,
        topology: &Topology,
        node: NodeId,
        line: Option<&str>,
    ) -> anyhow::Result<()> {
        let log = self.directory.join(format!("cleanup-{node}.log"));
        let previous = self.cleanups.lock().remove(&node);
        if let Some(process) = previous {
            process.kill().await?;
            std::fs::remove_file(&log).ok();
        }

        let Some(line) = line else { return Ok(()) };
        let cwd = std::env::current_dir().context("the working directory is gone")?;
        let spec = self.spec(&target.argv(line, node, topology)?, &cwd, [&log, &log])?;
        let process = self.processes.prepare(spec).await?.defer().await?;
        self.cleanups.lock().insert(node, process);
        Ok(())
    }

    /// Like [`Launcher::run`], but discards standard error, where tools print warnings.
    pub async fn query(&self, argv: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        self.run_in_task(argv, limit, Stderr::Discarded).await
    }

    /// Runs a command in its own task, so that we enforce its timeout even if the caller is cancelled.
    async fn run_in_task(
        &self,
        argv: &[String],
        limit: Duration,
        stderr: Stderr,
    ) -> anyhow::Result<(u16, String)> {
        let commands = self.clone();
        let argv = argv.to_vec();
        tokio::spawn(async move { commands.run_to_end(&argv, limit, stderr).await }).await?
    }

    /// Runs a command, and returns its exit code and output. After `limit`, kills it and fails with
    /// [`TimedOut`].
    async fn run_to_end(
        &self,
        argv: &[String],
        limit: Duration,
        stderr: Stderr,
    ) -> anyhow::Result<(u16, String)> {
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        let log = self.directory.join(format!("command-{number}.log"));
        let cwd = std::env::current_dir().context("the working directory is gone")?;
        let error_log = match stderr {
            Stderr::InOutput => log.clone(),
            Stderr::Discarded => log.with_extension("stderr"),
        };

        let spec = self.spec(argv, &cwd, [&log, &error_log])?;
        let prepared = self.processes.prepare_with(spec, Capture::verbatim(Cap::last(OUTPUT_MAX)));
        let prepared = prepared.await?;

        // Callers parse the output, so we can't mask it. Instead, its files lose their names before
        // the command runs.
        let file = nofollow::open(&log, Access::Read);
        for path in [&log, &error_log] {
            nofollow::remove(path).with_context(|| format!("cannot remove {}", path.display()))?;
        }

        let process = prepared.run().await?;
        let exit = process.wait(limit).await;
        if exit.is_err() {
            process.kill().await.ok();
        }

        let printed =
            file.and_then(|file| read_end(file, 0..u64::MAX, OUTPUT_MAX)).unwrap_or_default();
        let output = printed.trim().to_string();

        match exit {
            Ok(status) => Ok((shell_exit_code(status), output)),
            // The command didn't exit within the limit.
            Err(ProcessError::Unconfirmed { .. }) => {
                let command = secret::masked(&argv.join(" "));
                Err(TimedOut { command, limit, output: secret::masked(&output) }.into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the exit code that a shell would report, which is 128 + N if the process was killed by
/// signal N.
pub(crate) fn shell_exit_code(status: ExitStatus) -> u16 {
    match status {
        ExitStatus::Code(code) => u16::try_from(code).unwrap_or(u16::MAX),
        ExitStatus::Signal(signal) => 128 + u16::try_from(signal).unwrap_or(0),
    }
}

#[async_trait]
impl Launcher for Commands {
    async fn run(&self, argv: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        self.run_in_task(argv, limit, Stderr::InOutput).await
    }

    async fn spawn(
        &self,
        argv: &[String],
        directory: &Path,
        log: &Path,
    ) -> anyhow::Result<Box<dyn Child>> {
        Ok(Box::new(self.processes.spawn(self.spec(argv, directory, [log, log])?).await?))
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
