//! The launcher: a child that waits between fork and exec.
//!
//! The reaper re-executes this program as `__launch` and reports its ID. The harness registers the
//! ID with the proxies, and only then does the launcher exec the node. The launcher also asks the
//! kernel to kill it with its parent, which covers the case that the reaper itself is killed.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::getppid;

/// The hidden subcommand.
pub(crate) const COMMAND: &str = "__launch";

/// The exit code of a launcher that could not exec its program, as in a shell.
const NOT_STARTED: u8 = 127;

/// Waits for a byte on standard input, then execs the program. `args` are the reaper's ID, the
/// program and its arguments. An error is written back to the same socket; a successful exec just
/// closes it.
pub(crate) fn main(args: Vec<OsString>) -> ExitCode {
    let Ok(socket) = std::io::stdin().as_fd().try_clone_to_owned() else {
        return ExitCode::from(NOT_STARTED);
    };
    // The copy closes on exec, the original is replaced by /dev/null.
    let mut socket = UnixStream::from(socket);
    let error = match launch(&mut socket, args) {
        Ok(never) => match never {},
        Err(error) => error,
    };

    // The reaper may already be gone.
    let _ = socket.write_all(error.as_bytes());
    ExitCode::from(NOT_STARTED)
}

/// Runs in a new child of the reaper, the process that supervises all nodes. Has the kernel kill this
/// process when the reaper dies, waits until the reaper allows the start with a byte on `socket`, and execs
/// the program. `args` are the reaper's ID, the program and its arguments. Returns only on failure.
fn launch(
    socket: &mut UnixStream,
    args: Vec<OsString>,
) -> Result<std::convert::Infallible, String> {
    let mut args = args.into_iter();
    let usage = "expected a pid and a program";
    let reaper: i32 = args.next().and_then(|pid| pid.to_str()?.parse().ok()).ok_or(usage)?;
    let program = args.next().ok_or(usage)?;

    prctl::set_pdeathsig(Signal::SIGKILL).map_err(|error| format!("set PDEATHSIG: {error}"))?;
    // The reaper may have died before the line above; then the signal never comes.
    if getppid().as_raw() != reaper {
        return Err("the supervising process has exited".into());
    }

    // The reaper's blocked signals are inherited; the node starts with none.
    SigSet::empty().thread_set_mask().map_err(|error| format!("unblock signals: {error}"))?;

    let mut go = [0];
    if socket.read(&mut go).map_err(|error| format!("wait for the start: {error}"))? == 0 {
        return Err("the supervising process has exited".into());
    }

    let error = Command::new(&program).args(args).stdin(Stdio::null()).exec();
    Err(format!("exec {}: {error}", program.display()))
}
