//! Commands that somebody gave us to run, such as the steps of a target's set-up: each with a bound,
//! under the reaper like every process, so that none outlives the harness.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;

use super::ExitStatus;
use super::process::{Owner, Process, ProcessSpec, Processes};
use crate::results::secret;
use crate::store::{Child, Launcher};

/// Runs commands in a folder. Cheap to clone.
#[derive(Clone)]
pub struct Commands {
    processes: Arc<Processes>,
    folder: PathBuf,
    env: BTreeMap<String, String>,
    number: Arc<AtomicU64>,
}

impl Commands {
    /// Those of a run, which leave what they print in its folder until it was read.
    pub fn new(
        processes: Arc<Processes>,
        folder: PathBuf,
        env: BTreeMap<String, String>,
    ) -> Commands {
        Commands { processes, folder, env, number: Arc::default() }
    }

    async fn start(&self, argv: &[String], cwd: &Path, log: &Path) -> anyhow::Result<Process> {
        let (program, args) = argv.split_first().context("there is no command to run")?;
        let spec = ProcessSpec {
            owner: Owner::Command,
            program: program.into(),
            args: args.to_vec(),
            env: self.env.clone(),
            cwd: cwd.into(),
            stdout: log.into(),
            stderr: log.into(),
        };
        Ok(self.processes.spawn(spec).await?)
    }

    async fn run_to_end(&self, words: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        let log = self.folder.join(format!("command-{number}.log"));
        let cwd = std::env::current_dir().context("the working directory is gone")?;
        let process = self.start(words, &cwd, &log).await?;
        let ended = process.wait(limit).await;
        if ended.is_err() {
            process.kill().await.ok();
        }
        let text = std::fs::read(&log).unwrap_or_default();
        std::fs::remove_file(&log).ok();
        let text = String::from_utf8_lossy(&text).trim().to_string();
        let status = ended.with_context(|| {
            secret::masked(&format!("`{}` did not end; it printed: {text}", words.join(" ")))
        })?;
        Ok(match status {
            ExitStatus::Code(code) => (u16::try_from(code).unwrap_or(u16::MAX), text),
            ExitStatus::Signal(signal) => (128 + u16::try_from(signal).unwrap_or(0), text),
        })
    }
}

#[async_trait]
impl Launcher for Commands {
    async fn run(&self, argv: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        let (commands, argv) = (self.clone(), argv.to_vec());
        tokio::spawn(async move { commands.run_to_end(&argv, limit).await }).await?
    }

    fn started(&self) -> u64 {
        self.number.load(Ordering::Relaxed)
    }

    async fn spawn(
        &self,
        argv: &[String],
        directory: &Path,
        log: &Path,
    ) -> anyhow::Result<Box<dyn Child>> {
        Ok(Box::new(self.start(argv, directory, log).await?))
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
        // The reaper reports a process that survives when it shuts down.
        Process::kill(self).await.ok();
    }
}
