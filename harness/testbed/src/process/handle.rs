//! The harness's interface to the reaper: starting, signalling and waiting for processes.
//!
//! A process only counts as stopped, continued or dead once the kernel has reported that to the
//! reaper. For example, `pause` sends SIGSTOP, waits until the reaper sees the main process stop,
//! and then checks `/proc` until all its descendants are stopped too. Every wait has a timeout.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use splitbrain_record::ExitCause;
use splitbrain_results::log_cap::Cap;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::message::ReaperCall;
pub use super::message::{ProcessSpec, Purpose};
use super::output::Capture;
use super::reaper;
use super::reaper_client::{Connection, ProcessState};
use super::stopping::StopRequest;
use crate::ProcessSample;
use crate::host::ExitStatus;
use crate::host::exit_kind::ExitKind;
use crate::linux::process_table::{ProcessStat, ProcessTable, Root};

/// The timeout for operations that usually take a millisecond. It allows for a fully loaded
/// machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// A failure to control a process. It is never a finding about the store.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// The reaper could not be started.
    #[error("start the supervising process: {0}")]
    NoReaper(#[source] io::Error),
    /// The reaper exited during the run, and the kernel is killing its children.
    #[error("the process that supervises the nodes exited during the run; was it killed?")]
    ReaperLost,
    /// The reaper could not carry out a request.
    #[error("{purpose}: {operation}: {reason}")]
    Refused {
        /// What the process is for.
        purpose: Purpose,
        /// The requested operation.
        operation: &'static str,
        /// The reaper's error message.
        reason: String,
    },
    /// The kernel did not confirm the operation in time.
    #[error("{purpose}: {operation}: not confirmed within {} s", TIMEOUT.as_secs())]
    Unconfirmed {
        /// What the process is for.
        purpose: Purpose,
        /// The requested operation.
        operation: &'static str,
    },
    /// The process had exited, so it could not be paused or resumed.
    #[error("{purpose}: {operation}: the process has exited ({status})")]
    Ended {
        /// What the process is for.
        purpose: Purpose,
        /// The requested operation.
        operation: &'static str,
        /// The process's exit status.
        status: ExitStatus,
    },
    /// Some processes were still running when the shutdown timed out.
    #[error("clean up: some processes are still running after {} s", TIMEOUT.as_secs())]
    NotEmpty,
}

/// A running reaper that we haven't connected to yet.
#[derive(Debug)]
pub struct Reaper {
    child: Child,
    socket: UnixStream,
}

impl Reaper {
    /// Re-executes this program as the reaper. Call this before starting the async runtime or any
    /// other thread, so that the reaper inherits nothing and exists before anything that needs
    /// cleaning up.
    pub fn start() -> Result<Reaper, ProcessError> {
        Reaper::start_program(Path::new("/proc/self/exe"))
    }

    /// Starts the reaper from another executable. Tests need this, because their executable isn't
    /// `splitbrain`.
    pub fn start_program(program: &Path) -> Result<Reaper, ProcessError> {
        // Both ends are close-on-exec, so only the reaper inherits one, as its standard input.
        let (socket, theirs) = UnixStream::pair().map_err(ProcessError::NoReaper)?;
        let child = Command::new(program)
            .arg(reaper::COMMAND)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(Stdio::null())
            .spawn()
            .map_err(ProcessError::NoReaper)?;
        Ok(Reaper { child, socket })
    }

    /// Connects to the reaper. This starts threads.
    pub fn into_async(self) -> Result<Processes, ProcessError> {
        let connection =
            Connection::open(self.child.id(), self.socket).map_err(ProcessError::NoReaper)?;
        Ok(Processes { connection, reaper: Arc::new(Mutex::new(self.child)) })
    }
}

/// A handle to a reaper and all processes that it supervises. Cheap to clone.
#[derive(Clone)]
pub struct Processes {
    connection: Arc<Connection>,
    reaper: Arc<Mutex<Child>>,
}

impl Processes {
    /// Returns the reaper's process ID.
    pub fn reaper_pid(&self) -> u32 {
        self.connection.pid
    }

    /// Returns the PIDs of all commands and drivers that are still running.
    pub fn commands(&self) -> Vec<u32> {
        self.connection.commands()
    }

    /// Forks a process without running its program, so that we can register its PID with the
    /// proxies before it opens a connection.
    ///
    /// # Errors
    ///
    /// [`ProcessError::Refused`] if the working directory or a log file cannot be opened.
    pub async fn prepare(&self, spec: ProcessSpec) -> Result<PreparedProcess, ProcessError> {
        self.prepare_with(spec, Capture::masked(Cap::for_log())).await
    }

    /// Like [`Processes::prepare`], for output that is not an ordinary log.
    pub(crate) async fn prepare_with(
        &self,
        spec: ProcessSpec,
        capture: Capture,
    ) -> Result<PreparedProcess, ProcessError> {
        let purpose = spec.purpose;
        let call = ReaperCall::Prepare(spec.clone(), capture);
        let pid = self.connection.call(purpose, "start", call).await?;
        let watched = self.connection.watch(pid).ok_or_else(|| ProcessError::Refused {
            purpose,
            operation: "start",
            reason: format!("process {pid} is gone"),
        })?;

        let line = format!("{} {}", spec.program.display(), spec.args.join(" "));
        tracing::info!(
            "{purpose}: start process {pid}: {}",
            splitbrain_results::secret::masked(&line)
        );
        Ok(PreparedProcess {
            process: Process {
                purpose,
                root: spec.root(pid, self.connection.pid),
                connection: Arc::clone(&self.connection),
                state: watched,
            },
        })
    }

    /// Prepares a process and runs it at once.
    pub async fn spawn(&self, spec: ProcessSpec) -> Result<Process, ProcessError> {
        self.prepare(spec).await?.run().await
    }

    /// Replaces the exit callback. It runs before any waiter is woken, so when [`Process::kill`]
    /// returns, the callback has seen the exit.
    pub fn on_exit(&self, listener: impl FnMut(Exit) + Send + 'static) {
        *self.connection.on_exit() = Box::new(listener);
    }

    /// Kills all remaining processes and stops the reaper. After `Ok`, none of the run's processes
    /// exist.
    ///
    /// # Errors
    ///
    /// [`ProcessError::NotEmpty`] on a timeout, or [`ProcessError::ReaperLost`] if the reaper had
    /// already exited.
    pub async fn shutdown(&self) -> Result<(), ProcessError> {
        let is_empty =
            timeout(TIMEOUT, self.connection.end()).await.map_err(|_| ProcessError::NotEmpty)?;
        // Closing the socket is the reaper's last action, so this blocks only briefly.
        let _ = self.reaper.lock().wait();
        if is_empty { Ok(()) } else { Err(ProcessError::ReaperLost) }
    }
}

/// A forked process that has not executed its program yet. If dropped, it waits until the run ends.
pub struct PreparedProcess {
    process: Process,
}

impl PreparedProcess {
    /// Returns the process ID, which the program will keep.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Returns the data that identifies the process's descendants.
    pub fn root(&self) -> &Root {
        self.process.root()
    }

    /// Returns a handle that can kill the process, whether or not its program has run.
    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    /// Lets the process execute its program, and waits until it has.
    ///
    /// # Errors
    ///
    /// [`ProcessError::Refused`] if the program cannot be executed.
    pub async fn run(self) -> Result<Process, ProcessError> {
        self.process.call("start", ReaperCall::Run { pid: self.pid() }).await?;
        Ok(self.process)
    }

    /// Defers a command until the reaper shuts down, even if the harness is killed with SIGKILL. To
    /// cancel it, kill the returned process.
    pub async fn defer(self) -> Result<Process, ProcessError> {
        self.process.call("defer", ReaperCall::Defer { pid: self.pid() }).await?;
        Ok(self.process)
    }
}

/// A handle to a supervised process. Dropping it does not kill the process.
#[derive(Clone)]
pub struct Process {
    purpose: Purpose,
    root: Root,
    connection: Arc<Connection>,
    state: watch::Receiver<ProcessState>,
}

impl Process {
    /// Returns the process ID, which is also its process group ID.
    pub fn pid(&self) -> u32 {
        self.root.pid
    }

    /// Returns the data that identifies the process's descendants.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// Returns the process and everything it started, including daemons.
    pub fn family(&self) -> Vec<ProcessStat> {
        self.family_in(&ProcessTable::read_for(&self.root))
    }

    pub(crate) fn family_in(&self, table: &ProcessTable) -> Vec<ProcessStat> {
        table.node(&self.root, &self.connection.started())
    }

    /// Passes a descendant's exit to the exit callback.
    pub(crate) fn report_worker(&self, exit: Exit) {
        self.connection.on_exit()(exit);
    }

    /// Returns whether the whole process group has exited.
    pub fn is_gone(&self) -> bool {
        self.state.borrow().gone
    }

    /// Returns the exit status, or `None` while the process is running.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.state.borrow().exit
    }

    /// Sends SIGKILL to the whole family, and waits until it is gone, so that its ports and files
    /// are free. If the process had already exited, returns that earlier exit status.
    pub async fn kill(&self) -> Result<ExitStatus, ProcessError> {
        if !self.state.borrow().gone {
            self.signal(Signal::SIGKILL, "kill").await?;
        }
        let last = self.wait_until("kill", TIMEOUT, |state| state.gone).await?;
        last.exit.ok_or(ProcessError::Unconfirmed { purpose: self.purpose, operation: "kill" })
    }

    /// Sends SIGSTOP to the whole family, and waits until every member is stopped.
    ///
    /// # Errors
    ///
    /// [`ProcessError::Ended`] if the process has exited.
    pub async fn pause(&self) -> Result<(), ProcessError> {
        self.signal(Signal::SIGSTOP, "pause").await?;
        let reported =
            self.wait_until("pause", TIMEOUT, |state| state.stopped || state.exit.is_some());
        tokio::select! {
            state = reported => self.ensure_alive(state?, "pause")?,
            () = self.stop_in_system_call() => {}
        }

        let deadline = Instant::now() + TIMEOUT;
        // Check twice: the second scan sees processes that were forked during the first.
        while !(self.is_stopped() && self.is_stopped()) {
            if Instant::now() > deadline {
                return Err(ProcessError::Unconfirmed {
                    purpose: self.purpose,
                    operation: "pause",
                });
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
            // A process that was being forked may have missed the signal.
            self.signal(Signal::SIGSTOP, "pause").await?;
        }
        Ok(())
    }

    /// Waits for the one kind of stop that the kernel doesn't report to the reaper.
    async fn stop_in_system_call(&self) {
        loop {
            tokio::time::sleep(Duration::from_millis(10)).await;
            match ProcessStat::read(self.pid()) {
                Some(main) if main.is_stopped_in_system_call() => return,
                // The thread that got the signal may have entered the call just afterwards.
                Some(main) if main.state == 'D' => main.signal(Signal::SIGSTOP),
                _ => {}
            }
        }
    }

    /// Sends SIGSTOP to the family members that are in `sample`, without waiting.
    pub fn pause_some(&self, sample: ProcessSample) {
        for member in self.family().iter().filter(|member| sample.contains(member.pid)) {
            member.signal(Signal::SIGSTOP);
        }
    }

    /// Sends SIGCONT to the whole family, and waits until the main process is running.
    ///
    /// # Errors
    ///
    /// [`ProcessError::Ended`] if the process has exited.
    pub async fn resume(&self) -> Result<(), ProcessError> {
        self.signal(Signal::SIGCONT, "resume").await?;
        let state = self
            .wait_until("resume", TIMEOUT, |state| !state.stopped || state.exit.is_some())
            .await?;
        self.ensure_alive(state, "resume")
    }

    /// Sends a stop signal to the process group, and waits until the group has exited. `exits`
    /// lists the exit codes for an orderly shutdown, and may be empty. If only the main process
    /// exits in time, the others are left running.
    ///
    /// # Errors
    ///
    /// [`ProcessError::Unconfirmed`] if the main process does not exit in time. We don't kill it.
    pub async fn terminate(
        &self,
        signal: Signal,
        exits: &[i32],
        within: Duration,
    ) -> Result<ExitStatus, ProcessError> {
        if self.exit_status().is_none() {
            tracing::info!("{}: terminate process {}: {signal}", self.purpose, self.pid());
            let stop = StopRequest { signal: signal as i32, exits: exits.to_vec(), within };
            let sent = self.call("terminate", ReaperCall::Stop { pid: self.pid(), stop }).await;
            // The process may have exited on its own in the meantime.
            if let Err(error) = sent
                && self.exit_status().is_none()
            {
                return Err(error);
            }
        }

        let gone = self.wait_until("terminate", within, |state| state.gone).await;
        match (self.exit_status(), gone) {
            (Some(status), _) => Ok(status),
            (None, Err(error)) => Err(error),
            (None, Ok(_)) => unreachable!("the reaper reports an exit before the end of its group"),
        }
    }

    /// Waits for the process to exit.
    ///
    /// # Errors
    ///
    /// [`ProcessError::Unconfirmed`] if it does not exit in time.
    pub async fn wait(&self, within: Duration) -> Result<ExitStatus, ProcessError> {
        let state = self.wait_until("wait for exit", within, |state| state.exit.is_some()).await?;
        state
            .exit
            .ok_or(ProcessError::Unconfirmed { purpose: self.purpose, operation: "wait for exit" })
    }

    /// Returns whether every process in the family is stopped or dead.
    pub fn is_stopped(&self) -> bool {
        self.family().iter().all(ProcessStat::is_stopped)
    }

    /// Sends the reaper a call about this process. `operation` names the call in errors.
    async fn call(&self, operation: &'static str, call: ReaperCall) -> Result<(), ProcessError> {
        self.connection.call(self.purpose, operation, call).await.map(drop)
    }

    /// Sends a signal to the whole family, without waiting for its effect.
    async fn signal(&self, signal: Signal, operation: &'static str) -> Result<(), ProcessError> {
        let purpose = self.purpose;
        let pid = self.pid();
        tracing::info!("{purpose}: {operation} process {pid}: {signal}");

        let sent = self.call(operation, ReaperCall::Signal { pid, signal: signal as i32 }).await;
        match (sent, self.exit_status()) {
            // The process exited just before the kill. The caller still waits for its group.
            (Err(ProcessError::Refused { .. }), Some(_)) if signal == Signal::SIGKILL => Ok(()),
            (Err(ProcessError::Refused { .. }), Some(status)) => {
                Err(ProcessError::Ended { purpose, operation, status })
            }
            (sent, _) => sent,
        }
    }

    /// Waits until the reaper reports a state that satisfies `reached`, and returns that state.
    async fn wait_until(
        &self,
        operation: &'static str,
        within: Duration,
        reached: impl FnMut(&ProcessState) -> bool,
    ) -> Result<ProcessState, ProcessError> {
        let mut state = self.state.clone();
        match timeout(within, state.wait_for(reached)).await {
            Ok(Ok(state)) => Ok(*state),
            Ok(Err(_)) => Err(ProcessError::ReaperLost),
            Err(_) => Err(ProcessError::Unconfirmed { purpose: self.purpose, operation }),
        }
    }

    fn ensure_alive(
        &self,
        state: ProcessState,
        operation: &'static str,
    ) -> Result<(), ProcessError> {
        match state.exit {
            Some(status) => Err(ProcessError::Ended { purpose: self.purpose, operation, status }),
            None => Ok(()),
        }
    }
}

/// A process's exit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// What the process is for.
    pub purpose: Purpose,
    /// The process ID.
    pub pid: u32,
    /// The exit status.
    pub status: ExitStatus,
    /// Why the process exited.
    pub cause: ExitCause,
}

/// Classifies an exit. `asked` is true if the harness sent a signal that explains this status.
pub(crate) fn exit_cause(status: ExitStatus, asked: bool) -> ExitCause {
    if asked {
        ExitCause::Requested
    } else if status.kind() == ExitKind::KILLED {
        ExitCause::Environment
    } else {
        ExitCause::Crash
    }
}
