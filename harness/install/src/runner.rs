//! Runs package managers and compilers under the reaper, so that they can't outlive an interrupted
//! installation.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, bail};
use splitbrain_runner::pool::Pool;
use splitbrain_targets::installed;
use splitbrain_testbed::ExitStatus;
use splitbrain_testbed::process::{Process, ProcessSpec, Purpose};

use super::{create_empty, tools};

/// How often we show a running tool's output.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How many lines of output we quote when a tool fails.
const QUOTED_LINES: usize = 20;

/// The error that a step returns when a signal interrupts it.
#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
pub struct Interrupted;

/// The error for a tool that didn't exit with 0. It quotes the last lines that the tool printed.
#[derive(Debug, thiserror::Error)]
#[error("{program} failed ({status}){quoted}")]
pub(super) struct ToolFailure {
    program: String,
    status: ExitStatus,
    quoted: String,
}

/// A tool's command line, working directory and environment.
pub(super) struct Invocation {
    program: &'static str,
    args: Vec<String>,
    cwd: PathBuf,
    env: BTreeMap<String, String>,
}

impl Invocation {
    pub(super) fn new(program: &'static str, cwd: &Path) -> Invocation {
        Invocation { program, args: Vec::new(), cwd: cwd.into(), env: BTreeMap::new() }
    }

    pub(super) fn arg(self, argument: impl ToString) -> Invocation {
        self.args([argument])
    }

    pub(super) fn args(mut self, arguments: impl IntoIterator<Item = impl ToString>) -> Invocation {
        self.args.extend(arguments.into_iter().map(|argument| argument.to_string()));
        self
    }

    pub(super) fn path(self, path: &Path) -> Invocation {
        self.arg(path.display())
    }

    pub(super) fn env(mut self, name: &str, value: &str) -> Invocation {
        self.env.insert(name.into(), value.into());
        self
    }
}

/// Runs one tool at a time.
pub(super) struct Runner<'a> {
    pool: &'a Pool,
    data: PathBuf,
    cache: PathBuf,
    on_output: &'a dyn Fn(&str),
}

impl<'a> Runner<'a> {
    pub(super) fn new(
        pool: &'a Pool,
        data: &Path,
        on_output: &'a dyn Fn(&str),
    ) -> anyhow::Result<Runner<'a>> {
        let cache = data.join("cache");
        fs::create_dir_all(&cache).with_context(|| format!("cannot create {}", cache.display()))?;
        Ok(Runner { pool, data: data.into(), cache, on_output })
    }

    /// Returns the directory for downloads and build products, which is safe to delete.
    pub(super) fn cache(&self) -> &Path {
        &self.cache
    }

    /// Returns an empty working directory. The next call empties it again.
    pub(super) fn scratch(&self) -> anyhow::Result<PathBuf> {
        let scratch = self.cache.join("scratch");
        create_empty(&scratch)?;
        Ok(scratch)
    }

    /// Runs a tool to completion. There is no timeout, because downloads can take arbitrarily long.
    pub(super) fn run(&self, invocation: Invocation) -> anyhow::Result<()> {
        self.execute(invocation, &self.log())
    }

    /// Like [`Runner::run`], but returns the standard output.
    pub(super) fn query(&self, invocation: Invocation) -> anyhow::Result<String> {
        let stdout = self.cache.join("stdout");
        self.execute(invocation, &stdout)?;
        Ok(read_lossy(&stdout))
    }

    /// Returns the file that holds the last tool's output.
    pub(super) fn log(&self) -> PathBuf {
        self.cache.join("install.log")
    }

    fn execute(&self, invocation: Invocation, stdout: &Path) -> anyhow::Result<()> {
        let Invocation { program, args, cwd, mut env } = invocation;
        env.insert("PATH".into(), self.search_path()?);

        let log = self.log();
        for file in [&log, stdout] {
            fs::write(file, "").with_context(|| format!("cannot write {}", file.display()))?;
        }
        let spec = ProcessSpec {
            purpose: Purpose::Command,
            program: program.into(),
            args,
            env,
            cwd,
            stdout: stdout.into(),
            stderr: log.clone(),
        };

        let status = self.pool.block_on(async {
            let process = self.pool.worker().spawn(spec).await?;
            self.wait(&process).await
        })??;
        if status != ExitStatus::Code(0) {
            bail!(ToolFailure {
                program: program.into(),
                status,
                quoted: quote_end(&read_lossy(&log))
            });
        }
        Ok(())
    }

    /// Waits for a tool while showing its output. Kills it if a signal arrives.
    async fn wait(&self, process: &Process) -> anyhow::Result<ExitStatus> {
        loop {
            if self.pool.signals.is_interrupted() {
                process.kill().await?;
                bail!(Interrupted);
            }
            if let Some(status) = process.exit_status() {
                return Ok(status);
            }

            if let Some(line) = lines(&read_lossy(&self.log())).next_back() {
                (self.on_output)(line);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the user's `PATH`, followed by the tools that we installed and then the drivers.
    fn search_path(&self) -> anyhow::Result<String> {
        let mut directories: Vec<_> =
            env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
        directories.extend(tools::own_directories(&self.data));
        directories.extend(env::current_exe()?.parent().map(Path::to_path_buf));
        directories.push(installed::drivers_in(&self.data));

        let joined = env::join_paths(directories)
            .with_context(|| format!("{} cannot be part of PATH", self.data.display()))?;
        Ok(joined.to_string_lossy().into_owned())
    }
}

fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Returns the non-blank lines. We also split at carriage returns, which progress meters use.
fn lines(output: &str) -> impl DoubleEndedIterator<Item = &str> {
    output.split(['\n', '\r']).map(str::trim_end).filter(|line| !line.is_empty())
}

/// Returns a tool's last output lines, each on its own line and prefixed with `|`.
fn quote_end(output: &str) -> String {
    let last: Vec<&str> = lines(output).rev().take(QUOTED_LINES).collect();
    last.iter().rev().map(|line| format!("\n  | {line}")).collect()
}
