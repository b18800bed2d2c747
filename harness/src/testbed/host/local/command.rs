//! Commands that somebody gave us to run, such as the steps of a target's set-up: each with a bound,
//! under the reaper like every process, so that none outlives the harness.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;

use super::ExitStatus;
use super::process::{Owner, ProcessSpec, Processes};
use crate::results::secret;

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

    /// How many commands were started so far.
    pub fn started(&self) -> u64 {
        self.number.load(Ordering::Relaxed)
    }

    /// Runs a command to its end: its exit code, and what it printed. A signal counts as 128 and its
    /// number, as in a shell.
    ///
    /// # Errors
    ///
    /// When it cannot be started, or does not end in time; it is then killed, also if nobody waits any more.
    pub async fn run(&self, words: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        let (commands, words) = (self.clone(), words.to_vec());
        tokio::spawn(async move { commands.run_to_end(&words, limit).await }).await?
    }

    async fn run_to_end(&self, words: &[String], limit: Duration) -> anyhow::Result<(u16, String)> {
        let (program, args) = words.split_first().context("there is no command to run")?;
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        let log = self.folder.join(format!("command-{number}.log"));
        let spec = ProcessSpec {
            owner: Owner::Command,
            program: program.into(),
            args: args.to_vec(),
            env: self.env.clone(),
            cwd: std::env::current_dir().context("the working directory is gone")?,
            stdout: log.clone(),
            stderr: log.clone(),
        };
        let process = self.processes.spawn(spec).await?;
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
