//! Handles SIGINT, SIGTERM and SIGHUP for commands that start clusters.
//!
//! While the command is still preparing, a signal exits the process immediately. After that, the
//! first Ctrl-C *interrupts*: runs heal their faults and are judged, and we print a report. A
//! second Ctrl-C *aborts*: we drop the runs and kill their processes.
//!
//! A signal that was ignored when we started, for example under `nohup`, stays ignored.

use std::sync::Arc;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use splitbrain_record::ExitCode;
use splitbrain_testbed::linux::{ProcessTable, dispositions};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// The signals that stop a command, each with its exit code.
const HANDLED: [(Signal, ExitCode); 3] = [
    (Signal::SIGINT, ExitCode::Interrupted),
    (Signal::SIGTERM, ExitCode::Terminated),
    (Signal::SIGHUP, ExitCode::Terminated),
];

/// The signals that the process has received.
#[derive(Clone, Default)]
pub struct Signals {
    /// Becomes true at the first signal, or at the first failure with `--fail-fast`.
    pub(crate) interrupt: watch::Sender<bool>,
    /// Becomes true at the second signal.
    pub(super) abort: watch::Sender<bool>,
    state: Arc<Mutex<SignalState>>,
}

#[derive(Default)]
struct SignalState {
    /// Whether there may be faults to heal and results to report.
    is_graceful: bool,
    /// The exit code for the latest signal.
    code: Option<ExitCode>,
}

impl Signals {
    /// Installs the handlers on the current runtime. `notify` shows a line to the user.
    pub(super) fn listen(notify: fn(&str)) -> std::io::Result<Signals> {
        let signals = Signals::default();
        for (which, code) in HANDLED {
            if dispositions::is_ignored(which) {
                continue;
            }

            let mut arrivals = signal(SignalKind::from_raw(which as i32))?;
            let handler = signals.clone();
            tokio::spawn(async move {
                while arrivals.recv().await.is_some() {
                    handler.handle(code, notify);
                }
            });
        }
        Ok(signals)
    }

    fn handle(&self, code: ExitCode, notify: fn(&str)) {
        let mut state = self.state.lock();
        if !state.is_graceful {
            // The only children so far are idle reapers and target version checks.
            for child in ProcessTable::read().children(std::process::id()) {
                kill(Pid::from_raw(child.pid as i32), Signal::SIGKILL).ok();
            }
            notify("stopped before anything was started");
            std::process::exit(code as i32);
        }

        let is_first_signal = state.code.replace(code).is_none();
        if is_first_signal {
            notify("stopping: healing and checking what was recorded; Ctrl-C again stops at once");
            self.interrupt.send_replace(true);
        } else {
            self.abort.send_replace(true);
        }
    }

    /// Marks preparation as finished, so that a signal no longer exits the process immediately.
    pub fn make_graceful(&self) {
        self.state.lock().is_graceful = true;
    }

    /// Asks the command to stop early, as the first signal does.
    pub fn stop(&self) {
        self.interrupt.send_replace(true);
    }

    /// Returns whether the command must stop early.
    pub fn is_interrupted(&self) -> bool {
        *self.interrupt.borrow()
    }

    /// Returns the signal's exit code if one arrived, and `code` otherwise. A signal never masks a
    /// failure.
    pub fn exit_code(&self, code: ExitCode) -> ExitCode {
        match self.state.lock().code {
            Some(signal_code) if code != ExitCode::Fail => signal_code,
            _ => code,
        }
    }
}
