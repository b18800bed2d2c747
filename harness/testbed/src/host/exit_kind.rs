//! Classifies exit statuses. The result is the same whether we see a process's status directly or
//! through a shell. For example, both death by SIGSEGV and exit code 139 (128 + 11) are crashes.

use nix::sys::signal::Signal;
use splitbrain_targets::AllowedExit;

use super::ExitStatus;

/// A shell reports a child that died of signal N as exit code 128 + N (POSIX, "Exit Status for
/// Commands").
const BY_SIGNAL: i32 = 128;

/// The exit code after a Rust panic.
const PANIC: i32 = 101;

/// Signals that report a program error (glibc manual, "Program Error Signals").
const PROGRAM_ERRORS: [Signal; 7] = [
    Signal::SIGABRT,
    Signal::SIGBUS,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGSEGV,
    Signal::SIGSYS,
    Signal::SIGTRAP,
];

/// What an exit status says about a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitKind {
    /// The process reported success.
    Clean,
    /// The process reported an error, or hit its file size limit.
    Error,
    /// The process panicked, or died of a program error such as SIGSEGV.
    Crash,
    /// The process died of some other signal, with this number.
    Signaled(i32),
}

impl ExitKind {
    pub(crate) const KILLED: ExitKind = ExitKind::Signaled(Signal::SIGKILL as i32);
}

impl ExitStatus {
    /// Converts a shell's exit code 128 + N back to signal N. Any other status is unchanged.
    pub(crate) fn behind_shell(self) -> ExitStatus {
        match self {
            ExitStatus::Code(code) if Signal::try_from(code - BY_SIGNAL).is_ok() => {
                ExitStatus::Signal(code - BY_SIGNAL)
            }
            status => status,
        }
    }

    /// Classifies the exit.
    pub fn kind(self) -> ExitKind {
        match self.behind_shell() {
            ExitStatus::Code(0) => ExitKind::Clean,
            ExitStatus::Code(PANIC) => ExitKind::Crash,
            ExitStatus::Code(_) => ExitKind::Error,
            ExitStatus::Signal(number) => match Signal::try_from(number) {
                Ok(Signal::SIGXFSZ) => ExitKind::Error,
                Ok(signal) if PROGRAM_ERRORS.contains(&signal) => ExitKind::Crash,
                _ => ExitKind::Signaled(number),
            },
        }
    }

    /// Returns whether the program chose to end: it exited, panicked or aborted.
    pub(crate) fn is_deliberate(self) -> bool {
        matches!(self.kind(), ExitKind::Clean | ExitKind::Error)
            || self == ExitStatus::Code(PANIC)
            || self.behind_shell() == ExitStatus::Signal(Signal::SIGABRT as i32)
    }

    /// Returns whether this exit is in `allowed`. A signal also matches the shell's exit code for
    /// it.
    pub(crate) fn is_among(self, allowed: &[AllowedExit]) -> bool {
        allowed.iter().any(|exit| {
            let listed = match *exit {
                AllowedExit::Code(code) => ExitStatus::Code(code.into()),
                AllowedExit::Signal(signal) => ExitStatus::Signal(signal as i32),
            };
            listed.behind_shell() == self.behind_shell()
        })
    }
}
