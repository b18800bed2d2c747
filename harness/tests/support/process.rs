//! Starts the tests' processes, so that no test waits forever.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::alarm;

/// The seconds after which SIGALRM ends a quick test's process.
const QUICK_LIMIT: u32 = 3 * 60;

/// The same for a long test.
const LONG_LIMIT: u32 = 20 * 60;

/// Returns a command whose process has a time limit, and reacts to the signals that tests send. A
/// shell ignores SIGINT for its background jobs, `nohup` ignores SIGHUP, and children inherit that.
#[expect(unsafe_code, reason = "only `pre_exec` can set a child's signals and alarm")]
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let runs_long_tests = std::env::args().any(|argument| argument.ends_with("-ignored"));
    let limit = if runs_long_tests { LONG_LIMIT } else { QUICK_LIMIT };

    let prepare = move || {
        for which in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGALRM] {
            // SAFETY: the default action runs none of our code.
            unsafe { signal(which, SigHandler::SigDfl) }?;
        }
        // An alarm outlasts execve(2).
        alarm::set(limit);
        Ok(())
    };

    let mut command = Command::new(program);
    // SAFETY: signal(2) and alarm(2) are async-signal-safe.
    unsafe { command.pre_exec(prepare) };
    command
}
