//! Runs an operator's command for a database at `urls`, as if the operator had typed it.
//!
//! Unlike every other process in a run, the command is not the reaper's child. A failover script
//! may start a server, and since that server is the operator's database, it must outlive the run.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use splitbrain_results::temporary;
use splitbrain_results::{logs, secret};
use tokio::time::{Instant, sleep};

use super::POLL_INTERVAL;

/// How many characters of trailing output we quote in a message.
const QUOTED_MAX: usize = 2_000;

/// When dropped, kills the command and its process group if the command is still running.
struct Running(Child);

impl Running {
    async fn wait(&mut self, timeout: Duration) -> anyhow::Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.0.try_wait()? {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                bail!("the command did not finish within {} s", timeout.as_secs());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            killpg(Pid::from_raw(self.0.id() as i32), Signal::SIGKILL).ok();
            self.0.wait().ok();
        }
    }
}

/// Runs a command in the working directory. Returns its exit code, as a shell would, and its output.
pub(crate) async fn run(argv: &[String], timeout: Duration) -> anyhow::Result<(u16, String)> {
    // Use a file, because a server that the command starts would keep a pipe open forever.
    let mut output = temporary::file().context("cannot create a file for a command's output")?;
    let mut command = Command::new(&argv[0]);
    command.args(&argv[1..]).stdin(Stdio::null());
    command.stdout(output.try_clone()?).stderr(output.try_clone()?);
    // Ctrl-C must not reach the command, or a failover would stop halfway.
    command.process_group(0);
    let mut running = Running(command.spawn().with_context(|| format!("cannot run {}", argv[0]))?);

    let status = running.wait(timeout).await?;
    let text = read_end(&mut output)?;
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok((code.context("the command has no exit code")? as u16, text))
}

/// Returns the last [`QUOTED_MAX`] characters of a command's output, with secrets masked.
fn read_end(output: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    let start = output.metadata()?.len().saturating_sub(logs::CHUNK);
    output.seek(SeekFrom::Start(start))?;
    output.take(logs::CHUNK).read_to_end(&mut bytes)?;

    let text = secret::masked(String::from_utf8_lossy(&bytes).trim());
    let skipped = text.chars().count().saturating_sub(QUOTED_MAX);
    Ok(text.chars().skip(skipped).collect())
}
