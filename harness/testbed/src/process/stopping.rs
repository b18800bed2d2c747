//! Decides whether an exit is an orderly response to a stop request, or a crash.
//!
//! For example, after we send SIGTERM, it is fine for a node to die of SIGTERM, or to exit promptly
//! with code 1. A panic (code 101) or SIGSEGV is still a crash. If the target lists the exit codes
//! for an orderly shutdown, we accept those codes and no others.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::host::ExitStatus;
use crate::host::exit_kind::ExitKind;

/// The exit code after a Go panic. Other programs use it for usage errors, so it only means a crash
/// in a process that was already running.
const GO_PANIC: i32 = 2;

/// A request to stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StopRequest {
    /// The signal number to send to the process group.
    pub(crate) signal: i32,
    /// The exit codes for an orderly shutdown; empty if the target lists none.
    pub(crate) exits: Vec<i32>,
    /// How long the process may take to exit.
    pub(crate) within: Duration,
}

impl StopRequest {
    /// Returns whether this request explains how a node's main process exited. `after` is the time
    /// since we sent the request.
    pub(crate) fn explains(&self, status: ExitStatus, after: Duration) -> bool {
        match status {
            ExitStatus::Signal(signal) => signal == self.signal,
            ExitStatus::Code(code) if !self.exits.is_empty() => self.exits.contains(&code),
            // The process ignored the request or is very slow. Only a clean exit still counts.
            ExitStatus::Code(_) if after > self.within => self.is_obeyed_by(status),
            ExitStatus::Code(code) => code != GO_PANIC && status.kind() != ExitKind::Crash,
        }
    }

    /// Returns whether a child process crashed while we were stopping its wrapper script. The child
    /// may be a shell, which reports our signal as an exit code. That is not a crash.
    pub(crate) fn is_crash_behind_wrapper(&self, status: ExitStatus, after: Duration) -> bool {
        match status {
            ExitStatus::Signal(_) => status.kind() == ExitKind::Crash,
            ExitStatus::Code(_) => !self.is_obeyed_by(status) && !self.explains(status, after),
        }
    }

    fn is_obeyed_by(&self, status: ExitStatus) -> bool {
        status.kind() == ExitKind::Clean || status.behind_shell() == ExitStatus::Signal(self.signal)
    }
}

#[cfg(test)]
mod tests {
    use ExitStatus::{Code, Signal};

    use super::*;

    const SOON: Duration = Duration::from_secs(1);
    const LATE: Duration = Duration::from_secs(11);

    fn sigterm(exits: &[i32]) -> StopRequest {
        StopRequest { signal: 15, exits: exits.to_vec(), within: Duration::from_secs(10) }
    }

    #[test]
    fn only_the_signal_that_was_sent_and_an_orderly_exit_code_are_explained() {
        for (exits, status, after, explained) in [
            (&[][..], Signal(15), SOON, true),
            (&[], Signal(11), SOON, false),
            (&[], Signal(13), SOON, false),
            (&[], Code(1), SOON, true),
            (&[], Code(143), SOON, true),
            (&[], Code(139), SOON, false),
            (&[], Code(101), SOON, false),
            (&[], Code(2), SOON, false),
            (&[2], Code(2), SOON, true),
            (&[], Code(1), LATE, false),
            (&[], Code(0), LATE, true),
            (&[0], Code(1), SOON, false),
            (&[0], Signal(6), LATE, false),
            (&[134], Code(134), SOON, true),
        ] {
            assert_eq!(sigterm(exits).explains(status, after), explained, "{exits:?} {status}");
        }
    }

    #[test]
    fn helpers_that_exit_with_their_wrapper_have_not_crashed() {
        let is_crash = |status| sigterm(&[2]).is_crash_behind_wrapper(status, SOON);
        assert!([Code(0), Code(2), Code(143), Signal(15), Signal(13)].map(is_crash) == [false; 5]);
        assert!([Code(3), Code(139), Signal(11)].map(is_crash) == [true; 3]);
    }
}
