//! Reads and resets signal dispositions.
//!
//! An ignored signal stays ignored across execve(2). That's how `nohup` works, so we respect it for
//! ourselves. But a node that inherited an ignored SIGTERM could never be stopped gracefully.
#![expect(unsafe_code, reason = "signal(2) is unsafe because it can install a handler")]

use nix::sys::signal::{SigHandler, Signal, signal};
use procfs::process::Process;

/// Returns whether this process ignores a signal.
pub fn is_ignored(signal: Signal) -> bool {
    let status = Process::myself().and_then(|process| process.status());
    status.is_ok_and(|status| status.sigign & (1 << (signal as i32 - 1)) != 0)
}

/// Gives a signal its default action. Does nothing for SIGKILL and SIGSTOP, which have no other.
pub(crate) fn reset(which: Signal) {
    // SAFETY: the default action runs none of our code, and we don't use the previous handler.
    unsafe { signal(which, SigHandler::SigDfl) }.ok();
}
