//! The loop of the tracer. It has one thread, because only the thread that has attached may use ptrace(2).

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

/// The most stops that are handled before the harness gets its turn. Busy threads stop again at once.
const STOPS_AT_ONCE: usize = 64;

/// How long the tracer outlives the harness at most.
const EXIT_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs the tracer until the harness closes the socket at standard input.
pub(crate) fn serve() -> anyhow::Result<()> {
    let harness = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut tracer = EventLoop { harness, tracees: Tracees::new()?, expected: None };

    let Err(error) = tracer.run() else { return Ok(()) };
    tracer.send(Message::Report(Failed(explain(&error))))?;
    Err(error)
}

/// Returns the text of an error for the harness, with advice if a permission was missing.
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
    /// Handles the stops of traced threads and the calls of the harness, until the harness is gone.
    fn run(&mut self) -> anyhow::Result<()> {
        // SIGCHLD announces that a thread has stopped, and `READY` that a new process asks to be traced.
        let mask = SigSet::from_iter([SIGCHLD, READY]);
        mask.thread_block()?;
        let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK)?;

        // Stops are handled in batches, so that a busy node cannot keep the calls waiting.
        let mut has_more_stops = false;
        loop {
            let mut ready = [self.harness.as_fd(), signals.as_fd()]
                .map(|source| PollFd::new(source, PollFlags::POLLIN));
            let timeout = if has_more_stops { PollTimeout::ZERO } else { PollTimeout::NONE };
            match poll(&mut ready, timeout) {
                Err(Errno::EINTR) => continue,
                result => result?,
            };
            // Any event on the socket of the harness counts, also its closing, which the read below finds.
            let has_call = ready[0].any() != Some(false);

            self.handle_signal(&signals)?;
            has_more_stops = self.handle_stops()?;

            if has_call {
                let Ok((NumberedCall { number, call }, _)) = frame::receive(&mut self.harness)
                else {
                    return self.await_exits();
                };
                let answer = self.answer(call).map_err(Into::into);
                self.send(Message::Answer(number, answer))?;
            }
        }
    }

    /// Takes one pending signal, and attaches to the expected process if its wrapper has sent that.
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

    /// Returns whether more threads may have stopped.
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
            TracerCommand::ClearBreakpoints => return Ok(to_value(tracees.clear_breakpoints())?),
            TracerCommand::StalledThread => return Ok(to_value(tracees.stalled_thread())?),

            TracerCommand::Expect(pid) => self.expected = Some(pid),
            TracerCommand::Skew(skew) => tracees.set_skew(skew),
            TracerCommand::SetBreakpoints { pid, addresses, on_hit } => {
                tracees.set_breakpoints(pid, &addresses, on_hit)?
            }
            TracerCommand::ResumeOthers => tracees.resume_others(),
            TracerCommand::ResumeStalled => tracees.resume_stalled(),
        }
        Ok(Json::Null)
    }

    fn send(&mut self, message: Message<Failed>) -> io::Result<()> {
        self.harness.write_all(&frame::encode(&message, &[])?)
    }
}

fn attach(pid: Tid) -> anyhow::Result<()> {
    // A fault may have killed it in the meantime. The kernel then refuses as it does for lack of permission.
    match kernel::seize(pid) {
        Err(error) if processes::program(pid).is_some() => {
            Err(error).with_context(|| format!("cannot attach to process {pid}"))
        }
        _ => Ok(()),
    }
}
