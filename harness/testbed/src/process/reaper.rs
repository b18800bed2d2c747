//! The reaper: a small process that supervises every process in a run.
//!
//! It is the parent of all nodes and, as a subreaper, inherits their orphans. As the parent, it is
//! also the only process that the kernel tells about stops and exits. For example, to kill n1, the
//! harness sends a `Signal` call. The reaper signals n1's processes, reports `Exited` when it reaps
//! the main process, and reports `Gone` once none are left. It has no policy of its own, and never
//! restarts or retries anything.
//!
//! When its socket to the harness closes, for whatever reason, the reaper runs the deferred
//! commands, kills and reaps all children, and exits.
//!
//! Only the main thread may fork, because a child's parent-death signal is tied to the thread that
//! forked it (prctl(2), PR_SET_PDEATHSIG). The other threads copy the children's output.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, anyhow};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, setsid};
use splitbrain_tracer as tracer;
use splitbrain_tracer::channel::{Message, NumberedCall, frame};

use super::lifeline::Lifeline;
use super::message::{ProcessSpec, ReaperCall, Report};
use super::output::{Capture, OutputPipe};
use super::stopping::StopRequest;
use super::{command_host, launch, wrapper};
use crate::host::ExitStatus;
use crate::host::exit_kind::ExitKind;
use crate::host::local::intercept;
use crate::linux::pidfd::Pidfd;
use crate::linux::process_table::{DIRECTORY_VARIABLE, ProcessStat, ProcessTable, Root};
use crate::linux::{dispositions, ipc_cleanup, namespace, privileges};
use crate::machine;

/// The hidden subcommand.
pub(crate) const COMMAND: &str = "__reaper";

/// How long a wrapper may take to die from a signal that it does not handle.
const WRAPPER_DIES: Duration = Duration::from_secs(1);

/// How long we wait for the deferred commands before killing the nodes.
const DEFERRED_TIMEOUT: Duration = Duration::from_secs(3);

/// How long we wait for a killed child before we look for new orphans, which come with no signal.
const ORPHAN_SEARCH_MS: u8 = 20;

/// Runs a hidden subcommand (the reaper or one of its helpers), or returns `None` if this
/// process is none of them. `main` must call it first, before any thread, runtime or open file
/// exists.
pub fn main() -> Option<ExitCode> {
    // While SIGCHLD is ignored, the kernel discards the exit status of every child.
    dispositions::reset(Signal::SIGCHLD);

    let mut args = std::env::args_os().skip(1);
    let command = args.next()?;
    let args: Vec<OsString> = args.collect();

    let result = match command.to_str()? {
        launch::COMMAND => return Some(launch::main(args)),
        splitbrain_targets::COMMAND_HOST => return Some(command_host::main(args)),
        namespace::COMMAND => return Some(namespace::main()),
        namespace::ENTER => namespace::enter(&args),
        intercept::COMMAND => intercept::exec_under_filter(&args),
        privileges::MAP_IDS => privileges::map_ids_for_parent(),
        machine::TRY_MOUNT => return Some(machine::try_mount_main()),
        COMMAND => reap().map_err(anyhow::Error::from),
        other => tracer::main(other, &args)?,
    };
    Some(result.map_or_else(|error| wrapper::fail(&error), |()| ExitCode::SUCCESS))
}

/// Runs the reaper. Its standard input is the socket to the harness.
fn reap() -> io::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);

    // A new session keeps terminal signals away from the reaper. The call fails only for a process
    // group leader, which is already outside the harness's group.
    let _ = setsid();
    prctl::set_child_subreaper(true)?;
    let signals = block_signals()?;

    let reports = socket.try_clone()?;
    let mut supervisor =
        Supervisor { reports, children: BTreeMap::new(), since: SystemTime::now() };
    supervisor.serve(&socket, &signals).ok();

    supervisor.run_deferred();
    supervisor.kill_all(&signals);
    supervisor.children.values().for_each(Child::drain_output);
    // The harness may already be gone.
    let _ = supervisor.report(&Report::Empty);
    Ok(())
}

/// Blocks SIGCHLD and the signals that would kill the reaper, and returns a descriptor that
/// receives them.
fn block_signals() -> io::Result<SignalFd> {
    // A descriptor only receives signals that are blocked.
    let signals = SigSet::from_iter([
        Signal::SIGCHLD,
        Signal::SIGINT,
        Signal::SIGTERM,
        Signal::SIGHUP,
        Signal::SIGQUIT,
    ]);
    signals.thread_block()?;
    Ok(SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?)
}

/// The reaper's state.
struct Supervisor {
    reports: UnixStream,
    children: BTreeMap<u32, Child>,
    /// When the reaper started. None of its processes is older.
    since: SystemTime,
}

/// A process that the harness requested. Processes forked by nodes are not tracked.
struct Child {
    root: Root,
    output: Vec<OutputPipe>,
    /// Kills the process group if the reaper is killed; `None` if the kernel does not support that.
    _lifeline: Option<Lifeline>,
    /// The socket that releases the prepared process; `None` once it is running.
    release: Option<UnixStream>,
    /// Whether the prepared process should run when the reaper shuts down.
    is_deferred: bool,
    /// When the process was forked.
    since: SystemTime,
    /// Whether the process was sent SIGKILL.
    killed: bool,
    /// The latest stop request, and when it was sent.
    stop: Option<(StopRequest, Instant)>,
    /// The exit status, once the process has been reaped. Its process group may live on.
    exit: Option<ExitStatus>,
}

impl Child {
    /// Flushes the child's output to its log, which the harness reads as soon as it learns about an
    /// exit.
    fn drain_output(&self) {
        self.output.iter().for_each(|pipe| _ = pipe.drain());
    }

    /// Returns whether this is a target's command or a driver, and not a node.
    fn is_command(&self) -> bool {
        self.root.reaper.is_none()
    }

    /// Returns whether a signal from the reaper explains this exit.
    fn was_asked(&self, exit: ExitStatus) -> bool {
        self.killed && exit.kind() == ExitKind::KILLED
            || self.stop.as_ref().is_some_and(|(stop, sent)| stop.explains(exit, sent.elapsed()))
    }

    /// Returns whether an orphan in this process group exited with a crash. We care because a
    /// wrapper such as `sh start.sh` may exit first, leaving the server itself as an orphan.
    fn is_crash_of_member(&self, exit: ExitStatus) -> bool {
        match (&self.stop, exit) {
            // Helpers may abort when their server is killed.
            _ if self.killed => false,
            (Some((stop, sent)), _) if self.exit == Some(ExitStatus::Signal(stop.signal)) => {
                stop.is_crash_behind_wrapper(exit, sent.elapsed())
            }
            _ => exit.kind() == ExitKind::Crash,
        }
    }
}

impl Supervisor {
    /// Serves calls until the connection fails, and returns that error.
    fn serve(&mut self, socket: &UnixStream, signals: &SignalFd) -> io::Result<()> {
        loop {
            let mut ready = [socket.as_fd(), signals.as_fd()]
                .map(|source| PollFd::new(source, PollFlags::POLLIN));
            match poll(&mut ready, PollTimeout::NONE) {
                Err(Errno::EINTR) => continue,
                result => result?,
            };

            while let Ok(Some(_)) = signals.read_signal() {}
            self.collect()?;
            self.forget_gone()?;

            // Read unbuffered, because buffered bytes wouldn't wake poll(2).
            if ready[0].any() != Some(false) {
                let request = frame::receive(&mut &*socket)?;
                self.answer(request)?;
            }
        }
    }

    fn answer(
        &mut self,
        NumberedCall { number, call }: NumberedCall<ReaperCall>,
    ) -> io::Result<()> {
        let result = match call {
            ReaperCall::Prepare(spec, capture) => self.prepare(&spec, &capture),
            ReaperCall::Run { pid } => self.run(pid),
            ReaperCall::Defer { pid } => self.defer(pid),
            ReaperCall::Signal { pid, signal } => self.signal(pid, signal),
            ReaperCall::Stop { pid, stop } => self.stop(pid, stop),
        };
        let result = result.map_err(|error| format!("{error:#}"));
        self.send(Message::Answer(number, Ok(serde_json::to_value(result)?)))
    }

    /// Forks a launcher for the process, and starts tracking it.
    fn prepare(&mut self, spec: &ProcessSpec, capture: &Capture) -> anyhow::Result<u32> {
        let (release, theirs) = UnixStream::pair().context("make a socket")?;
        let since = SystemTime::now();
        let (pid, output) = spawn_launcher(spec, capture, theirs)?;

        let child = Child {
            root: spec.root(pid, std::process::id()),
            output,
            _lifeline: Lifeline::attach(pid).ok(),
            release: Some(release),
            is_deferred: false,
            since,
            killed: false,
            stop: None,
            exit: None,
        };
        self.children.insert(pid, child);

        self.report(&Report::Forked { pid, purpose: spec.purpose })?;
        Ok(pid)
    }

    /// Lets a launcher exec its program. The launcher either writes an error to its socket, or just
    /// closes it on success.
    fn run(&mut self, pid: u32) -> anyhow::Result<u32> {
        let release = self.children.get_mut(&pid).and_then(|child| child.release.take());
        let mut release =
            release.with_context(|| format!("process {pid} is not waiting to be run"))?;

        let mut error = String::new();
        // Exec takes about a millisecond. The timeout keeps a stuck launcher from blocking the
        // reaper.
        release
            .set_read_timeout(Some(Duration::from_secs(10)))
            .and_then(|()| release.write_all(b"!"))
            .and_then(|()| release.read_to_string(&mut error))
            .with_context(|| format!("start process {pid}"))?;
        if error.is_empty() { Ok(pid) } else { Err(anyhow!(error)) }
    }

    fn defer(&mut self, pid: u32) -> anyhow::Result<u32> {
        let child =
            self.children.get_mut(&pid).with_context(|| format!("process {pid} is gone"))?;
        child.is_deferred = true;
        Ok(pid)
    }

    /// Runs the deferred commands in parallel, such as a fault's `heal`. Their processes already
    /// exist, and are waiting for permission to exec. We do this before killing the nodes, so that
    /// a `{pid}` in a command is still valid.
    fn run_deferred(&mut self) {
        let mut deferred = Vec::new();
        let mut others = Vec::new();
        for (&pid, child) in self.children.iter().filter(|(_, child)| child.is_command()) {
            if child.is_deferred && !child.killed {
                deferred.push(pid);
            } else {
                others.push(pid);
            }
        }
        if deferred.is_empty() {
            return;
        }

        // A command that is still running could undo a deferred command's work.
        for pid in others {
            self.signal(pid, Signal::SIGKILL as i32).ok();
        }
        for &pid in &deferred {
            self.run(pid).ok();
        }

        let deadline = Instant::now() + DEFERRED_TIMEOUT;
        for pid in deferred {
            await_death(pid, deadline);
        }
    }

    /// Returns the process groups of all requested processes.
    fn started(&self) -> Vec<u32> {
        self.children.keys().copied().collect()
    }

    /// Signals a child and its family. We must still be tracking the child, or we couldn't be sure
    /// that its PID still refers to its process group.
    fn signal(&mut self, pid: u32, signal: i32) -> anyhow::Result<u32> {
        let signal = Signal::try_from(signal).map_err(|_| anyhow!("no signal {signal}"))?;
        let started = self.started();
        let child =
            self.children.get_mut(&pid).with_context(|| format!("process {pid} is gone"))?;
        child.killed |= signal == Signal::SIGKILL;
        signal_all(&child.root, &started, signal);
        signal_group(pid, signal)
    }

    /// Asks a process group to shut down. The node itself must stop any daemons that have left the
    /// group.
    fn stop(&mut self, pid: u32, stop: StopRequest) -> anyhow::Result<u32> {
        let signal =
            Signal::try_from(stop.signal).map_err(|_| anyhow!("no signal {}", stop.signal))?;
        let child =
            self.children.get_mut(&pid).with_context(|| format!("process {pid} is gone"))?;
        end_wrappers(&ProcessTable::read_for(&child.root), pid, signal);
        child.stop = Some((stop, Instant::now()));
        signal_group(pid, signal)
    }

    /// Collects all pending state changes from the kernel, and reports them for the children we
    /// track.
    fn collect(&mut self) -> io::Result<()> {
        let all = WaitPidFlag::WEXITED
            | WaitPidFlag::WSTOPPED
            | WaitPidFlag::WCONTINUED
            | WaitPidFlag::WNOHANG;
        loop {
            // Peek first, because we can't read a process's group after reaping it.
            let pid = match waitid(Id::All, all | WaitPidFlag::WNOWAIT).map(|status| status.pid()) {
                Ok(None) | Err(Errno::ECHILD) => return Ok(()),
                Err(Errno::EINTR) => continue,
                Err(error) => return Err(error.into()),
                Ok(Some(pid)) => pid,
            };
            let group = ProcessStat::read(pid.as_raw() as u32).map(|process| process.group);
            self.report_change(waitid(Id::Pid(pid), all)?, group)?;
        }
    }

    /// Stops tracking the children that have no processes left, and reports them as gone.
    fn forget_gone(&mut self) -> io::Result<()> {
        let started = self.started();
        let mut gone = Vec::new();
        for (&pid, child) in &self.children {
            if child.exit.is_none() || !group_is_empty(pid) {
                continue;
            }
            // A process forked during the kill has been reparented to the reaper. Kill it now.
            let has_survivors =
                child.killed && signal_all(&child.root, &started, Signal::SIGKILL) > 0;
            if !has_survivors {
                gone.push(pid);
            }
        }

        for pid in gone {
            ipc_cleanup::remove_segments(&[(pid, self.since(pid))]);
            self.children.remove(&pid).iter().for_each(Child::drain_output);
            self.report(&Report::Gone { pid })?;
        }
        Ok(())
    }

    /// Returns a lower bound on when the process with this PID started.
    fn since(&self, pid: u32) -> SystemTime {
        self.children.get(&pid).map_or(self.since, |child| child.since)
    }

    /// Reports a tracked child's state change, or the crash of an orphan in a tracked child's
    /// process group. `group` is the changed process's group.
    fn report_change(&mut self, status: WaitStatus, group: Option<u32>) -> io::Result<()> {
        let Some(pid) = status.pid().map(|pid| pid.as_raw() as u32) else { return Ok(()) };
        let is_child = self.children.contains_key(&pid);
        let exit = match status {
            WaitStatus::Exited(_, code) => ExitStatus::Code(code),
            WaitStatus::Signaled(_, signal, _) => ExitStatus::Signal(signal as i32),
            WaitStatus::Stopped(..) if is_child => return self.report(&Report::Stopped { pid }),
            WaitStatus::Continued(_) if is_child => return self.report(&Report::Continued { pid }),
            _ => return Ok(()),
        };

        if let Some(child) = self.children.get_mut(&pid) {
            child.exit = Some(exit);
            child.drain_output();
            let asked = child.was_asked(exit);
            return self.report(&Report::Exited { pid, status: exit, asked });
        }

        if let Some(group) = group
            && let Some(leader) = self.children.get(&group)
            && leader.is_crash_of_member(exit)
        {
            return self.report(&Report::Crashed { pid: group, member: pid, status: exit });
        }
        Ok(())
    }

    fn report(&mut self, report: &Report) -> io::Result<()> {
        self.send(Message::Report(report))
    }

    fn send(&mut self, message: Message<&Report>) -> io::Result<()> {
        self.reports.write_all(&frame::encode(&message)?)
    }

    /// Kills and reaps until no children are left. We only kill direct children, whose PIDs can't
    /// be reused until we reap them. Their children are then reparented to us, and killed in turn.
    fn kill_all(&self, signals: &SignalFd) {
        let reaper = std::process::id();
        let mut reaped = Vec::new();
        while self.reap_exited(&mut reaped) {
            for child in ProcessTable::read_below(reaper).children(reaper) {
                let _ = kill(Pid::from_raw(child.pid as i32), Signal::SIGKILL);
            }

            poll(&mut [PollFd::new(signals.as_fd(), PollFlags::POLLIN)], ORPHAN_SEARCH_MS).ok();
            while let Ok(Some(_)) = signals.read_signal() {}
        }

        ipc_cleanup::remove_segments(&reaped);
    }

    /// Reaps the children that have exited, and adds each to `reaped` with a time from before it
    /// started. Returns whether any children are left.
    fn reap_exited(&self, reaped: &mut Vec<(u32, SystemTime)>) -> bool {
        loop {
            match waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG) {
                Ok(WaitStatus::StillAlive) => return true,
                Err(Errno::ECHILD) => return false,
                Ok(status) => {
                    if let Some(pid) = status.pid() {
                        let pid = pid.as_raw() as u32;
                        reaped.push((pid, self.since(pid)));
                    }
                }
                Err(_) => {}
            }
        }
    }
}

/// Starts a launcher in its own process group, and returns its PID and output pipes. The launcher
/// waits for a byte on `release`.
fn spawn_launcher(
    spec: &ProcessSpec,
    capture: &Capture,
    release: UnixStream,
) -> anyhow::Result<(u32, Vec<OutputPipe>)> {
    // With one log, both streams share a pipe, which keeps their lines in order.
    let mut pipes = Vec::new();
    let stdout = open_log(&spec.stdout, capture, &mut pipes)?;
    let stderr = if spec.stderr == spec.stdout {
        stdout.try_clone().context("share a pipe")?
    } else {
        open_log(&spec.stderr, capture, &mut pipes)?
    };

    // This is the running executable, even if its file has been replaced.
    let child = Command::new("/proc/self/exe")
        .arg0("splitbrain")
        .arg(launch::COMMAND)
        .arg(std::process::id().to_string())
        .arg(&spec.program)
        .args(&spec.args)
        .envs(&spec.env)
        .env(DIRECTORY_VARIABLE, spec.directory().unwrap_or(Path::new("")))
        .current_dir(&spec.cwd)
        .stdin(Stdio::from(std::os::fd::OwnedFd::from(release)))
        .stdout(stdout)
        .stderr(stderr)
        .process_group(0)
        .spawn()
        .with_context(|| format!("fork in {}", spec.cwd.display()))?;

    // Dropping the standard library's handle neither kills nor waits.
    Ok((child.id(), pipes))
}

fn is_alive(pid: u32) -> bool {
    ProcessStat::read(pid).is_some_and(|process| !process.is_dead())
}

/// Blocks until a process is dead, or the deadline has passed.
fn await_death(pid: u32, deadline: Instant) {
    let pidfd = Pidfd::open(pid);
    while is_alive(pid)
        && let Some(rest) = deadline.checked_duration_since(Instant::now())
    {
        match &pidfd {
            Some(pidfd) => pidfd.await_exit(rest),
            // Linux has had pidfds only since 5.3.
            None => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

fn signal_group(group: u32, signal: Signal) -> anyhow::Result<u32> {
    match killpg(Pid::from_raw(group as i32), signal) {
        // ESRCH: the process is dead but not yet reaped, and its exit will be reported shortly.
        Ok(()) | Err(Errno::ESRCH) => Ok(group),
        Err(error) => Err(anyhow!("send {signal} to process group {group}: {error}")),
    }
}

/// Signals the wrappers in a process group first, from the top down, and waits for each to die. A
/// wrapper is a parent that doesn't handle the signal. If we signaled everything at once, a wrapper
/// could reap its child just before dying, and we would lose the real server's exit status.
fn end_wrappers(table: &ProcessTable, pid: u32, signal: Signal) {
    let Some(wrapper) = ProcessStat::read(pid) else { return };
    let children = || table.children(pid).filter(|child| child.group == wrapper.group);
    if children().next().is_none() || wrapper.is_stopped() || wrapper.handles(signal) {
        return;
    }

    wrapper.signal(signal);
    await_death(pid, Instant::now() + WRAPPER_DIES);

    children().for_each(|child| end_wrappers(table, child.pid, signal));
}

/// Signals all of a node's live processes, and returns how many there were.
fn signal_all(root: &Root, started: &[u32], signal: Signal) -> usize {
    let mut living = ProcessTable::read_for(root).node(root, started);
    living.retain(|process| !process.is_dead());

    // Once PIDs have wrapped around, a child may precede its parent. If the root saw a child die,
    // it might exit before its own signal arrives, and that would look like a crash.
    living.sort_by_key(|process| process.pid != root.pid);
    living.iter().for_each(|process| process.signal(signal));
    living.len()
}

/// Returns whether the reaper has no children in this process group, alive or zombie.
fn group_is_empty(group: u32) -> bool {
    let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::PGid(Pid::from_raw(group as i32)), peek) == Err(Errno::ECHILD)
}

/// Adds a pipe that leads to a log, and returns the writing end for the process.
fn open_log(
    path: &Path,
    capture: &Capture,
    pipes: &mut Vec<OutputPipe>,
) -> anyhow::Result<PipeWriter> {
    let (pipe, writer) = capture.open(path).with_context(|| format!("open {}", path.display()))?;
    pipes.push(pipe);
    Ok(writer)
}
