//! The tracer's main loop, which alternates between handling stopped threads and the harness's
//! calls. It is single-threaded, because only the thread that attached may use ptrace(2).

use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::SigSet;
use nix::sys::signal::Signal::SIGCHLD;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use serde_json::{Value as Json, to_value};
use splitbrain_record::Diagnostic;

use super::kernel::{self, Tid};
use super::processes;
use super::tracees::Tracees;
use super::wrapper::READY;
use crate::PRIVILEGE_HELP;
use crate::channel::{Message, NumberedCall, frame};
use crate::message::{Failed, TracerCommand};

/// How many stops we handle before giving the harness a turn. We need a limit because busy threads
/// stop again immediately.
const STOPS_AT_ONCE: usize = 64;

/// The longest time that the tracer outlives the harness.
const EXIT_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs the tracer until the harness closes the socket on standard input.
pub(crate) fn serve() -> anyhow::Result<()> {
    let harness = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut tracer = EventLoop { harness, tracees: Tracees::new()?, expected: None };

    let Err(error) = tracer.run() else { return Ok(()) };
    tracer.send(Message::Report(Failed(explain(&error))))?;
    Err(error)
}

/// Formats an error for the harness, with advice if we lacked a permission.
fn explain(error: &anyhow::Error) -> String {
    let message = format!("{error:#}");
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    if kind == Some(io::ErrorKind::PermissionDenied) {
        return Diagnostic::new(message, PRIVILEGE_HELP).to_string();
    }
    message
}

struct EventLoop {
    harness: UnixStream,
    tracees: Tracees,
    /// The process whose wrapper may ask to be traced.
    expected: Option<Tid>,
}

impl EventLoop {
    /// Handles thread stops and harness calls until the harness is gone.
    fn run(&mut self) -> anyhow::Result<()> {
        // SIGCHLD tells us that a thread has stopped, and `READY` that a new process wants to be
        // traced.
        let mask = SigSet::from_iter([SIGCHLD, READY]);
        mask.thread_block()?;
        let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK)?;

        // Handle stops in batches, so that a busy node can't starve the harness's calls.
        let mut has_more_stops = false;
        loop {
            let mut ready = [self.harness.as_fd(), signals.as_fd()]
                .map(|source| PollFd::new(source, PollFlags::POLLIN));
            let timeout = if has_more_stops { PollTimeout::ZERO } else { PollTimeout::NONE };
            match poll(&mut ready, timeout) {
                Err(Errno::EINTR) => continue,
                result => result?,
            };
            // Any event on the harness's socket counts. If it was closed, the read below finds out.
            let has_call = ready[0].any() != Some(false);

            self.handle_signal(&signals)?;
            has_more_stops = self.handle_stops()?;

            if has_call {
                let Ok(NumberedCall { number, call }) = frame::receive(&mut self.harness) else {
                    return self.await_exits();
                };
                let answer = self.answer(call).map_err(Into::into);
                self.send(Message::Answer(number, answer))?;
            }
        }
    }

    /// Takes one pending signal. If it is `READY` from the expected wrapper, attaches to that
    /// process.
    fn handle_signal(&mut self, signals: &SignalFd) -> anyhow::Result<()> {
        if let Some(signal) = signals.read_signal()?
            && signal.ssi_signo == READY as u32
            && let Some(pid) = self.expected.take_if(|expected| *expected == signal.ssi_pid)
        {
            attach(pid)?;
        }
        Ok(())
    }

    /// Keeps the node alive after the harness is gone, until the reaper has healed the faults and killed it.
    fn await_exits(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while !self.tracees.is_empty() && Instant::now() < deadline {
            self.handle_stops()?;
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Handles one batch of stops. Returns whether more threads may be waiting.
    fn handle_stops(&mut self) -> anyhow::Result<bool> {
        for _ in 0..STOPS_AT_ONCE {
            let Some((thread, status)) = kernel::next_status()? else { return Ok(false) };
            self.tracees.handle(thread, status)?;
        }
        Ok(true)
    }

    fn answer(&mut self, call: TracerCommand) -> anyhow::Result<Json> {
        let tracees = &mut self.tracees;
        match call {
            TracerCommand::IsStopped(pid) => return Ok(to_value(tracees.is_stopped(pid))?),
            TracerCommand::ClocksRead(pid) => return Ok(to_value(tracees.clocks_read(pid))?),
            TracerCommand::StalledThread => return Ok(to_value(tracees.stalled_thread())?),

            TracerCommand::Expect(pid) => self.expected = Some(pid),
            TracerCommand::Skew(skew) => tracees.set_skew(skew),
            TracerCommand::SetBreakpoints { pid, addresses } => {
                tracees.set_breakpoints(pid, &addresses)?
            }
            TracerCommand::ClearBreakpoints => tracees.clear_breakpoints(),
            TracerCommand::ResumeOthers => tracees.resume_others(),
            TracerCommand::ResumeStalled => tracees.resume_stalled(),
        }
        Ok(Json::Null)
    }

    fn send(&mut self, message: Message<Failed>) -> io::Result<()> {
        self.harness.write_all(&frame::encode(&message)?)
    }
}

fn attach(pid: Tid) -> anyhow::Result<()> {
    // A fault may have killed the process in the meantime. The kernel then returns the same error
    // as for a missing permission.
    match kernel::seize(pid) {
        Err(error) if processes::program(pid).is_some() => {
            Err(error).with_context(|| format!("cannot attach to process {pid}"))
        }
        _ => Ok(()),
    }
}
