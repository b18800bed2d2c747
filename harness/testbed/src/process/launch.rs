//! The launcher: a child that waits between fork and exec.
//!
//! The proxies must know a node's PID before it opens its first connection. So to start n1, the
//! reaper re-executes this program as `__launch` and reports its PID. The harness registers the PID
//! with the proxies, and only then does the launcher exec n1's program.
//!
//! The launcher also asks the kernel to kill it when its parent dies, in case the reaper itself is
//! killed.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context, anyhow, bail};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::getppid;

use super::wrapper::NOT_STARTED;
use crate::linux::dispositions;

/// The hidden subcommand.
pub(crate) const COMMAND: &str = "__launch";

/// Waits for a byte on standard input, then execs the program. `args` are the reaper's PID, the
/// program and its arguments. We write any error back to the same socket; a successful exec just
/// closes it.
pub(crate) fn main(args: Vec<OsString>) -> ExitCode {
    let Ok(socket) = std::io::stdin().as_fd().try_clone_to_owned() else {
        return ExitCode::from(NOT_STARTED);
    };
    // The copy closes on exec, and the original is replaced with /dev/null.
    let mut socket = UnixStream::from(socket);
    let error = match launch(&mut socket, args) {
        Ok(never) => match never {},
        Err(error) => error,
    };

    // The reaper may already be gone.
    let _ = socket.write_all(format!("{error:#}").as_bytes());
    ExitCode::from(NOT_STARTED)
}

/// Runs in a new child of the reaper (the process that supervises all nodes). We ask the kernel to
/// kill us when the reaper dies, wait for the reaper's go-ahead byte on `socket`, and exec the
/// program. `args` are the reaper's PID, the program and its arguments. Only returns on failure.
fn launch(
    socket: &mut UnixStream,
    args: Vec<OsString>,
) -> anyhow::Result<std::convert::Infallible> {
    let mut args = args.into_iter();
    let usage = "expected a pid and a program";
    let reaper: i32 = args.next().and_then(|pid| pid.to_str()?.parse().ok()).context(usage)?;
    let program = args.next().context(usage)?;

    prctl::set_pdeathsig(Signal::SIGKILL).context("set PDEATHSIG")?;
    // If the reaper died before the line above, the signal will never come.
    if getppid().as_raw() != reaper {
        bail!("the supervising process has exited");
    }

    // We inherited the reaper's blocked signals, but the node must start with none.
    SigSet::empty().thread_set_mask().context("unblock signals")?;

    let mut go = [0];
    if socket.read(&mut go).context("wait for the start")? == 0 {
        bail!("the supervising process has exited");
    }

    // The node must not inherit the signals that the harness was told to ignore.
    Signal::iterator().for_each(dispositions::reset);

    let error = Command::new(&program).args(args).stdin(Stdio::null()).exec();
    Err(anyhow!("exec {}: {error}", program.display()))
}
