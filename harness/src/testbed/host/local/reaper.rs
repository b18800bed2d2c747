//! The reaper: a small single-threaded process that owns every process of a run.
//!
//! It is the parent of all nodes and, as a subreaper, inherits whatever they leave behind. When
//! the socket to the harness ends, however the harness ended, it kills and collects children until
//! none is left, then ends itself. It also is the only one who can know from the kernel that a
//! process is stopped, continued or dead. It decides nothing: no restart, no timeout, no retry.
//!
//! It must stay single-threaded, because a child's parent-death signal belongs to the thread that
//! forked it (prctl(2), PR_SET_PDEATHSIG).

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant, SystemTime};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, setsid};

use super::ipc_cleanup;
use super::launch;
use super::message::{ExitStatus, LINE_LIMIT, ProcessSpec, Report, Request};
use super::namespace;
use super::process_table::{Entry, MARK, ProcessTable, Root};
use super::stopping::{Stop, is_by_kill, is_program_error};
use crate::results::nofollow::{self, Access};

/// The hidden subcommand.
pub(crate) const COMMAND: &str = "__reaper";

/// How long a wrapper may take to die of a signal that it does not handle.
const WRAPPER_DIES: Duration = Duration::from_secs(1);

/// Runs the reaper, the launcher or a part of `namespace` if that is what this process was started as, else returns
/// `None`. Must be the first thing `main` does: before any thread, runtime or open file.
pub fn main() -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    let command = args.next()?;
    if command == launch::COMMAND {
        return Some(launch::main(args.collect()));
    }
    if command == namespace::COMMAND {
        return Some(namespace::main());
    }
    if command == namespace::ENTER {
        return Some(namespace::enter(args.collect()));
    }
    if command != COMMAND {
        return None;
    }
    let Ok(socket) = io::stdin().as_fd().try_clone_to_owned().map(UnixStream::from) else {
        return Some(ExitCode::FAILURE);
    };
    let code = match reap(socket) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    };
    Some(code)
}

fn reap(socket: UnixStream) -> io::Result<()> {
    // A session of its own: what a terminal sends to the harness does not reach it. It fails only
    // for a process group leader, which is as far from the harness's group as needed.
    let _ = setsid();
    prctl::set_child_subreaper(true)?;
    // Blocked and not ignored: the launcher unblocks all before a node runs, whereas an ignored
    // signal would stay ignored there.
    let signals = SigSet::from_iter([
        Signal::SIGCHLD,
        Signal::SIGINT,
        Signal::SIGTERM,
        Signal::SIGHUP,
        Signal::SIGQUIT,
    ]);
    signals.thread_block()?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    let reports = socket.try_clone()?;
    let mut owner = Owner { reports, children: BTreeMap::new(), since: SystemTime::now() };
    owner.serve(&mut BufReader::new(socket), &signals);
    owner.kill_all();
    // The harness may be gone; then nobody needs to know.
    let _ = owner.report(&Report::Empty);
    Ok(())
}

/// What the reaper knows.
struct Owner {
    reports: UnixStream,
    children: BTreeMap<u32, Child>,
    /// When the reaper started. None of its processes is older.
    since: SystemTime,
}

/// One process that the harness asked for. What nodes fork is not listed.
struct Child {
    /// What tells which other processes belong to it.
    root: Root,
    /// Lets the prepared process go; `None` once it runs.
    gate: Option<UnixStream>,
    /// When it was forked.
    since: SystemTime,
    /// Whether it was sent SIGKILL.
    killed: bool,
    /// The latest request to stop, and when it was sent.
    stop: Option<(Stop, Instant)>,
    /// How it ended, once it was collected. Its process group may live on.
    exit: Option<ExitStatus>,
}

impl Child {
    /// Whether a signal of ours explains its end.
    fn was_asked(&self, exit: ExitStatus) -> bool {
        self.killed && is_by_kill(exit)
            || self.stop.as_ref().is_some_and(|(stop, sent)| stop.explains(exit, sent.elapsed()))
    }

    /// Whether the end of an orphan of its process group is a crash. A wrapper such as `sh start.sh`
    /// leaves the server itself as an orphan when it ends first.
    fn is_crash_of_member(&self, exit: ExitStatus) -> bool {
        match (&self.stop, exit) {
            // Helpers may abort when their server is killed.
            _ if self.killed => false,
            (Some((stop, sent)), _) if self.exit == Some(ExitStatus::Signal(stop.signal)) => {
                stop.is_crash_behind_wrapper(exit, sent.elapsed())
            }
            (_, ExitStatus::Signal(signal)) => is_program_error(signal),
            (_, ExitStatus::Code(_)) => false,
        }
    }
}

impl Owner {
    /// Serves until the harness is gone or asks for the end.
    fn serve(&mut self, requests: &mut BufReader<UnixStream>, signals: &SignalFd) {
        loop {
            // What was read together with an earlier line does not wake poll again.
            while !requests.buffer().contains(&b'\n') {
                let mut ready = [
                    PollFd::new(requests.get_ref().as_fd(), PollFlags::POLLIN),
                    PollFd::new(signals.as_fd(), PollFlags::POLLIN),
                ];
                match poll(&mut ready, PollTimeout::NONE) {
                    Ok(_) | Err(Errno::EINTR) => {}
                    Err(_) => return,
                }
                let request = ready[0].revents().is_none_or(|flags| !flags.is_empty());
                while let Ok(Some(_)) = signals.read_signal() {}
                if self.collect().is_err() {
                    return;
                }
                if request {
                    break;
                }
            }
            let mut line = Vec::new();
            match requests.by_ref().take(LINE_LIMIT as u64).read_until(b'\n', &mut line) {
                Ok(_) if line.ends_with(b"\n") => {}
                // The end of the harness, or half a line of it.
                _ => return,
            }
            match serde_json::from_slice(&line) {
                Ok(Request::Shutdown) | Err(_) => return,
                Ok(request) => {
                    if self.answer(request).is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn answer(&mut self, request: Request) -> io::Result<()> {
        let (call, result) = match request {
            Request::Prepare { call, spec } => (call, self.prepare(&spec)),
            Request::Run { call, pid } => (call, self.run(pid)),
            Request::Signal { call, pid, signal } => (call, self.signal(pid, signal)),
            Request::Stop { call, pid, stop } => (call, self.stop(pid, stop)),
            Request::Shutdown => return Ok(()),
        };
        match result {
            Ok(pid) => self.report(&Report::Done { call, pid }),
            Err(error) => self.report(&Report::Failed { call, error }),
        }
    }

    fn prepare(&mut self, spec: &ProcessSpec) -> Result<u32, String> {
        let (gate, far) = UnixStream::pair().map_err(|error| format!("make a socket: {error}"))?;
        let since = SystemTime::now();
        // The running program itself, even if its file has been replaced since.
        let child = Command::new("/proc/self/exe")
            .arg0("splitbrain")
            .arg(launch::COMMAND)
            .arg(std::process::id().to_string())
            .arg(&spec.program)
            .args(&spec.args)
            .envs(&spec.env)
            .env(MARK, spec.folder())
            .current_dir(&spec.cwd)
            .stdin(Stdio::from(std::os::fd::OwnedFd::from(far)))
            .stdout(append(&spec.stdout)?)
            .stderr(append(&spec.stderr)?)
            .process_group(0)
            .spawn()
            .map_err(|error| format!("fork in {}: {error}", spec.cwd.display()))?;
        // Dropping the standard library's handle neither kills nor waits.
        let pid = child.id();
        let root = spec.root(pid, std::process::id());
        let child = Child { gate: Some(gate), root, since, killed: false, stop: None, exit: None };
        self.children.insert(pid, child);
        Ok(pid)
    }

    fn run(&mut self, pid: u32) -> Result<u32, String> {
        let gate = self.children.get_mut(&pid).and_then(|child| child.gate.take());
        let mut gate = gate.ok_or_else(|| format!("process {pid} does not wait to be run"))?;
        let mut error = String::new();
        // Exec takes about a millisecond; a launcher that is not scheduled for so long is as good
        // as none, and the reaper must go on.
        gate.set_read_timeout(Some(Duration::from_secs(10)))
            .and_then(|()| gate.write_all(b"!"))
            .and_then(|()| gate.read_to_string(&mut error))
            .map_err(|error| format!("start process {pid}: {error}"))?;
        if error.is_empty() { Ok(pid) } else { Err(error) }
    }

    /// The process groups of all that we were asked to start.
    fn started(&self) -> Vec<u32> {
        self.children.keys().copied().collect()
    }

    /// Signals a child of ours that is not yet wholly gone: only then does its id surely still name
    /// its process group.
    fn signal(&mut self, pid: u32, signal: i32) -> Result<u32, String> {
        let signal = Signal::try_from(signal).map_err(|_| format!("no signal {signal}"))?;
        let started = self.started();
        let child = self.children.get_mut(&pid).ok_or_else(|| format!("process {pid} is gone"))?;
        child.killed |= signal == Signal::SIGKILL;
        signal_all(&child.root, &started, signal);
        signal_group(pid, signal)
    }

    /// Asks a process group to end. Stopping what has left the group is up to the node.
    fn stop(&mut self, pid: u32, stop: Stop) -> Result<u32, String> {
        let signal =
            Signal::try_from(stop.signal).map_err(|_| format!("no signal {}", stop.signal))?;
        let child = self.children.get_mut(&pid).ok_or_else(|| format!("process {pid} is gone"))?;
        end_wrappers(&ProcessTable::read(), pid, signal);
        child.stop = Some((stop, Instant::now()));
        signal_group(pid, signal)
    }

    /// Collects every change of state that the kernel has for us, and reports those of nodes.
    fn collect(&mut self) -> io::Result<()> {
        let all = WaitPidFlag::WEXITED
            | WaitPidFlag::WSTOPPED
            | WaitPidFlag::WCONTINUED
            | WaitPidFlag::WNOHANG;
        loop {
            // Only look at first: the group of a process can be read until it is collected.
            let pid = match waitid(Id::All, all | WaitPidFlag::WNOWAIT).map(|status| status.pid()) {
                Ok(None) | Err(Errno::ECHILD) => break,
                Err(Errno::EINTR) => continue,
                Err(error) => return Err(error.into()),
                Ok(Some(pid)) => pid,
            };
            let group = Entry::of(pid.as_raw() as u32).map(|entry| entry.group);
            self.note(waitid(Id::Pid(pid), all)?, group)?;
        }
        let started = self.started();
        let is_left = |child: &Child| signal_all(&child.root, &started, Signal::SIGKILL) > 0;
        let gone: Vec<u32> = self
            .children
            .iter()
            .filter(|(pid, child)| child.exit.is_some() && group_is_empty(**pid))
            // What was forked while its parent was killed comes to us, and dies now.
            .filter(|(_, child)| !(child.killed && is_left(child)))
            .map(|(pid, _)| *pid)
            .collect();
        for pid in gone {
            ipc_cleanup::remove_segments(&[(pid, self.since(pid))]);
            self.children.remove(&pid);
            self.report(&Report::Gone { pid })?;
        }
        Ok(())
    }

    /// A time before which the process with this id was not one of ours.
    fn since(&self, pid: u32) -> SystemTime {
        self.children.get(&pid).map_or(self.since, |child| child.since)
    }

    fn note(&mut self, status: WaitStatus, group: Option<u32>) -> io::Result<()> {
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
            ipc_cleanup::remove(pid, child.since);
            let asked = child.was_asked(exit);
            return self.report(&Report::Exited { pid, status: exit, asked });
        }
        let has_crashed = |group: &u32| {
            self.children.get(group).is_some_and(|first| first.is_crash_of_member(exit))
        };
        match group.filter(has_crashed) {
            Some(group) => self.report(&Report::Crashed { pid: group, member: pid, status: exit }),
            None => Ok(()),
        }
    }

    fn report(&mut self, report: &Report) -> io::Result<()> {
        let mut line = serde_json::to_vec(report)?;
        line.push(b'\n');
        self.reports.write_all(&line)
    }

    /// Kills and collects until no child is left. Only direct children are killed, since their ids
    /// cannot be used again before we collect them; theirs become ours as soon as they die.
    fn kill_all(&mut self) {
        let me = std::process::id();
        let mut collected = Vec::new();
        loop {
            for child in ProcessTable::read().children(me) {
                let _ = kill(Pid::from_raw(child.pid as i32), Signal::SIGKILL);
            }
            loop {
                match waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG) {
                    Ok(WaitStatus::StillAlive) => break,
                    Err(Errno::ECHILD) => return ipc_cleanup::remove_segments(&collected),
                    Ok(status) => {
                        if let Some(pid) = status.pid() {
                            let pid = pid.as_raw() as u32;
                            ipc_cleanup::remove(pid, self.since(pid));
                            collected.push((pid, self.since(pid)));
                        }
                    }
                    Err(_) => {}
                }
            }
            // Death takes a moment; spinning would take the processor from the dying.
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn signal_group(group: u32, signal: Signal) -> Result<u32, String> {
    match killpg(Pid::from_raw(group as i32), signal) {
        // ESRCH: the process is dead and not yet collected; its exit is reported in a moment.
        Ok(()) | Err(Errno::ESRCH) => Ok(group),
        Err(error) => Err(format!("send {signal} to process group {group}: {error}")),
    }
}

/// Signals, from the top down, the parents in a group that will die of the signal, and waits for
/// each. Otherwise such a wrapper could collect its child just before it dies itself, and the exit
/// status of the real server would be lost.
fn end_wrappers(census: &ProcessTable, pid: u32, signal: Signal) {
    let Some(wrapper) = Entry::of(pid) else { return };
    let children = || census.children(pid).filter(|child| child.group == wrapper.group);
    if children().next().is_none() || wrapper.is_still() || wrapper.handles(signal) {
        return;
    }
    wrapper.signal(signal);
    let deadline = Instant::now() + WRAPPER_DIES;
    while Entry::of(pid).is_some_and(|now| !now.is_dead()) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
    children().for_each(|child| end_wrappers(census, child.pid, signal));
}

/// Signals every living process of a node, and says how many there were.
fn signal_all(root: &Root, started: &[u32], signal: Signal) -> usize {
    let mut living = ProcessTable::read().node(root, started);
    living.retain(|entry| !entry.is_dead());
    living.iter().for_each(|entry| entry.signal(signal));
    living.len()
}

/// Whether none of our children, alive or not collected, is in the process group.
fn group_is_empty(group: u32) -> bool {
    let look = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::PGid(Pid::from_raw(group as i32)), look) == Err(Errno::ECHILD)
}

fn append(path: &Path) -> Result<File, String> {
    nofollow::open(path, Access::Append)
        .map_err(|error| format!("open {}: {error}", path.display()))
}
