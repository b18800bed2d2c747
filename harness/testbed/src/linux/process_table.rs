//! The kernel's process table, read from `/proc`.
//!
//! We use it to find all of a node's processes, even those that have left its process group. For
//! example, a start script may fork a daemon, which calls setsid(2) and is orphaned. The daemon
//! still has the node's directory in `SPLITBRAIN_FOLDER`, so we know which node it belongs to.
//!
//! Reading the table takes a few milliseconds on a busy machine, so code that runs often reads only
//! the part below one process.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::DirEntryExt as _;
use std::path::{Path, PathBuf};

use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use parking_lot::Mutex;
use procfs::FromRead as _;
use procfs::net::TcpState;
use procfs::process::{MMPermissions, MMapPath, Process, Stat, Status};

use super::limits;
use crate::host::ProcessInfo;

/// The environment variable that holds a node's directory, in all of the node's processes. A
/// workload's commands have it too. It is empty in other commands and in drivers.
pub(crate) const DIRECTORY_VARIABLE: &str = "SPLITBRAIN_FOLDER";

/// The `/proc/<pid>/stat` fields that the harness uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessStat {
    /// The process ID.
    pub pid: u32,
    /// The parent's process ID.
    pub parent: u32,
    /// The process group ID.
    pub group: u32,
    /// The state letter: `R`, `S`, `T` for stopped, `Z` for a zombie, and so on.
    pub state: char,
    /// The start time in clock ticks since boot. This distinguishes processes that had the same
    /// PID.
    pub started: u64,
    /// The CPU time in clock ticks, including time used by reaped children.
    pub ticks: u64,
}

impl ProcessStat {
    /// Reads one process's state; `None` if it does not exist.
    pub fn read(pid: u32) -> Option<ProcessStat> {
        let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;

        // The first thread may exit before the others. It then looks like a zombie, though the
        // process is alive.
        let state = if stat.state == 'Z' && stat.num_threads > 1 {
            state_of_live_thread(pid).unwrap_or(stat.state)
        } else {
            stat.state
        };

        Some(ProcessStat {
            pid: stat.pid as u32,
            parent: stat.ppid as u32,
            group: stat.pgrp as u32,
            state,
            started: stat.starttime,
            ticks: stat.utime + stat.stime + (stat.cutime + stat.cstime) as u64,
        })
    }

    /// Returns whether the process cannot execute another instruction: it is stopped or dead, or
    /// it will stop when its system calls return.
    pub fn is_stopped(&self) -> bool {
        matches!(self.state, 'T' | 't')
            || self.is_dead()
            || self.state == 'D' && self.is_stopped_in_system_call()
    }

    /// Returns whether only uninterruptible system calls keep a stop from completing. That can last
    /// forever: a thread stays in vfork(2) for as long as its child is stopped.
    pub(crate) fn is_stopped_in_system_call(&self) -> bool {
        let states: Vec<char> = threads(self.pid).map(|thread| thread.state).collect();
        let is_pending = |status: Status| contains(status.shdpnd, Signal::SIGSTOP);

        states.contains(&'D')
            && states.iter().all(|state| matches!(state, 'D' | 'T' | 'Z' | 'X'))
            && (states.contains(&'T') || status(self.pid).is_some_and(is_pending))
    }

    /// Returns whether the process has exited, even if it has not been reaped.
    pub fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X' | 'x')
    }

    /// Returns the process as a host reports it; `None` if it is dead.
    pub fn info(self) -> Option<ProcessInfo> {
        (!self.is_dead()).then(|| ProcessInfo {
            pid: self.pid,
            started: self.started,
            is_stopped: self.is_stopped(),
            may_write_files: limits::file_size(self.pid) != Some(0),
        })
    }

    /// Returns whether the process catches, ignores or blocks a signal.
    pub(crate) fn handles(&self, signal: Signal) -> bool {
        status(self.pid)
            .is_some_and(|status| contains(status.sigcgt | status.sigign | status.sigblk, signal))
    }

    /// Sends a signal, unless the process has exited and its ID has been reused.
    pub(crate) fn signal(&self, signal: Signal) {
        if ProcessStat::read(self.pid).is_none_or(|now| now.started != self.started) {
            return;
        }

        // The process may exit at any moment.
        let _ = kill(Pid::from_raw(self.pid as i32), signal);
        if signal == Signal::SIGSTOP {
            self.stop_other_threads();
        }
    }

    /// The kernel wakes only one thread for a signal, usually the first. If that thread is in an
    /// uninterruptible system call, the others run on, unless one of them gets its own SIGSTOP.
    #[expect(unsafe_code, reason = "neither nix nor rustix wraps tgkill(2)")]
    fn stop_other_threads(&self) {
        if ProcessStat::read(self.pid).is_none_or(|now| now.state != 'D') {
            return;
        }

        for thread in threads(self.pid).filter(|thread| matches!(thread.state, 'R' | 'S')) {
            // SAFETY: the call takes no pointer, and fails if the thread has left the process.
            unsafe { libc::syscall(libc::SYS_tgkill, self.pid, thread.pid, libc::SIGSTOP) };
        }
    }
}

/// Opens a process's `/proc` directory.
pub(crate) fn open(pid: u32) -> Option<Process> {
    Process::new(pid as i32).ok()
}

/// Returns the state letter for a process's first live thread.
fn state_of_live_thread(pid: u32) -> Option<char> {
    threads(pid).map(|thread| thread.state).find(|state| !matches!(state, 'Z' | 'X'))
}

fn threads(pid: u32) -> impl Iterator<Item = Stat> {
    let tasks = open(pid).and_then(|process| process.tasks().ok());
    tasks.into_iter().flatten().filter_map(|thread| thread.ok()?.stat().ok())
}

fn status(pid: u32) -> Option<Status> {
    open(pid)?.status().ok()
}

fn contains(mask: u64, signal: Signal) -> bool {
    mask >> (signal as i32 - 1) & 1 == 1
}

/// Returns the inodes of a process's sockets, or nothing if access is denied.
///
/// The proxies call this for every connection, so we avoid `procfs`, which would also stat every
/// descriptor. A new socket tends to have a high descriptor, so those come first.
pub(crate) fn sockets(pid: u32) -> impl Iterator<Item = u32> {
    descriptors(pid).into_iter().rev().filter_map(|descriptor| socket_inode(&descriptor))
}

/// Like [`sockets`], without those that the kernel says are Unix domain sockets.
pub(crate) fn network_sockets(pid: u32) -> impl Iterator<Item = u32> {
    descriptors(pid)
        .into_iter()
        .filter_map(|descriptor| socket_inode(&descriptor).filter(|_| !is_unix_socket(&descriptor)))
}

fn descriptors(pid: u32) -> Vec<PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

fn socket_inode(descriptor: &Path) -> Option<u32> {
    let target = fs::read_link(descriptor).ok()?;
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

fn is_unix_socket(descriptor: &Path) -> bool {
    let mut protocol = [0; 32];
    let read = rustix::fs::getxattr(descriptor, "system.sockprotoname", &mut protocol[..]);
    read.is_ok() && protocol.starts_with(b"UNIX")
}

/// Returns whether a process has the socket with this inode open.
pub(crate) fn holds(pid: u32, inode: u32) -> bool {
    sockets(pid).any(|held| held == inode)
}

/// Returns whether a process has a writable shared mapping of a file in `directory`, which must be
/// a canonical path. Returns `None` if we can't inspect the process.
pub(crate) fn maps_file_in(pid: u32, directory: &Path) -> Option<bool> {
    let writes_through = MMPermissions::WRITE | MMPermissions::SHARED;
    Some(open(pid)?.maps().ok()?.iter().any(|map| {
        map.perms.contains(writes_through)
            && matches!(&map.pathname, MMapPath::Path(path) if path.starts_with(directory))
    }))
}

/// Returns the oldest visible process that listens on an address.
///
/// The user's commands may kill this process, so we must never mistake a local wildcard listener
/// for a node on another machine.
pub(crate) fn listening_at(address: SocketAddr) -> Option<ProcessStat> {
    let is_local = UdpSocket::bind((address.ip(), 0)).is_ok();
    let table = [procfs::net::tcp(), procfs::net::tcp6()].into_iter().flatten().flatten();
    let listeners = table.filter(|socket| {
        let ip = socket.local_address.ip().to_canonical();
        socket.state == TcpState::Listen
            && socket.local_address.port() == address.port()
            && (ip == address.ip() || is_local && ip.is_unspecified())
    });
    let inodes: Vec<u64> = listeners.map(|socket| socket.inode).collect();

    let mut processes = ProcessTable::read().processes;
    processes.sort_by_key(|process| process.started);
    processes
        .into_iter()
        .find(|process| inodes.iter().any(|inode| holds(process.pid, *inode as u32)))
}

/// A node's main process, with what we need to recognize its daemons. A daemon leaves both its
/// parent and its process group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    /// The main process's ID, which is also its process group ID.
    pub pid: u32,
    /// The node's own working directory.
    pub directory: PathBuf,
    /// The process that inherits orphans. Without it, we only find descendants and the process
    /// group.
    pub reaper: Option<u32>,
}

impl Root {
    /// Returns the root for a process that has no directory of its own.
    pub fn alone(pid: u32) -> Root {
        Root { pid, directory: PathBuf::new(), reaper: None }
    }

    /// Returns whether an orphan belongs to this node. We go by its environment, or by its working
    /// directory if it has cleared its environment.
    pub(crate) fn includes_orphan(&self, pid: u32) -> bool {
        let Some(process) = open(pid) else { return false };
        let environment = process.environ().unwrap_or_default();
        let Some(directory) = environment.get(OsStr::new(DIRECTORY_VARIABLE)).map(Path::new) else {
            return process.cwd().is_ok_and(|cwd| cwd.starts_with(&self.directory));
        };

        // A script that sets the variable may refer to the directory through a symlink.
        let real = |path: &Path| path.canonicalize().ok();
        let is_same = || real(directory).is_some_and(|path| Some(path) == real(&self.directory));
        directory.starts_with(&self.directory)
            || directory.file_name() == self.directory.file_name() && is_same()
    }
}

/// Returns each process's ID, and the inode of its `/proc` directory.
fn list_processes() -> impl Iterator<Item = (u32, u64)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.ino())))
}

/// A snapshot of all processes. It may miss processes that start or exit while we read it.
#[derive(Clone, Debug)]
pub struct ProcessTable {
    processes: Vec<ProcessStat>,
}

impl ProcessTable {
    /// Reads the table. It is empty if `/proc` is unreadable.
    pub fn read() -> ProcessTable {
        let processes = list_processes().filter_map(|(pid, _)| ProcessStat::read(pid));
        ProcessTable { processes: processes.collect() }
    }

    /// Reads a partial table that includes at least `ancestor` and its descendants.
    ///
    /// A process that is no descendant can never become one, so we remember it and don't read it
    /// again. The inode of its `/proc` directory tells it from a later process with the same PID.
    pub(crate) fn read_below(ancestor: u32) -> ProcessTable {
        /// For each ancestor, the inodes of the unrelated processes, by PID.
        static UNRELATED: Mutex<BTreeMap<u32, BTreeMap<u32, u64>>> = Mutex::new(BTreeMap::new());

        let known = UNRELATED.lock().get(&ancestor).cloned().unwrap_or_default();
        let (mut unrelated, others): (BTreeMap<u32, u64>, BTreeMap<u32, u64>) =
            list_processes().partition(|(pid, inode)| known.get(pid) == Some(inode));

        let mut processes = Vec::new();
        for (pid, inode) in others {
            let Some(process) = ProcessStat::read(pid) else { continue };
            let has_unrelated_parent =
                process.parent == 0 || unrelated.contains_key(&process.parent);
            if has_unrelated_parent && pid != ancestor {
                unrelated.insert(pid, inode);
            } else {
                processes.push(process);
            }
        }

        // If procfs can't allocate a directory's inode, it lists the number 1.
        unrelated.retain(|_, inode| *inode > 1);
        UNRELATED.lock().insert(ancestor, unrelated);
        ProcessTable { processes }
    }

    /// Reads a table that includes at least the processes of `root`.
    pub(crate) fn read_for(root: &Root) -> ProcessTable {
        root.reaper.map_or_else(ProcessTable::read, ProcessTable::read_below)
    }

    /// Returns a process, the members of its process group and their descendants, sorted by ID.
    pub fn family(&self, root: u32) -> Vec<ProcessStat> {
        self.with_descendants(&|process| process.pid == root || process.group == root)
    }

    /// Returns all of a node's processes, including its daemons, sorted by ID.
    ///
    /// `started` lists the process groups that the harness started. We never mistake them for
    /// daemons, even though a sidecar may run in its node's directory. Only the reaper's children can
    /// be orphans, so we need not read the environment of each of a daemon's workers.
    pub fn node(&self, root: &Root, started: &[u32]) -> Vec<ProcessStat> {
        self.with_descendants(&|process| {
            let is_orphan =
                root.reaper == Some(process.parent) && !started.contains(&process.group);
            process.pid == root.pid
                || process.group == root.pid
                || is_orphan && root.includes_orphan(process.pid)
        })
    }

    /// Returns a process's children.
    pub fn children(&self, parent: u32) -> impl Iterator<Item = &ProcessStat> {
        self.processes.iter().filter(move |process| process.parent == parent)
    }

    /// Returns the processes for which `is_root` holds and their descendants, sorted by ID.
    fn with_descendants(&self, is_root: &dyn Fn(&ProcessStat) -> bool) -> Vec<ProcessStat> {
        let (mut family, mut others): (Vec<_>, Vec<_>) =
            self.processes.iter().partition(|process| is_root(process));

        // A breadth-first search, with `family` as its queue.
        let mut next = 0;
        while let Some(&ProcessStat { pid, .. }) = family.get(next) {
            family.extend(others.extract_if(.., |process| process.parent == pid));
            next += 1;
        }

        family.sort_by_key(|process| process.pid);
        family
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl ProcessTable {
        /// Builds a table from each process's ID, parent and process group.
        pub fn from_ids(processes: impl IntoIterator<Item = (u32, u32, u32)>) -> ProcessTable {
            let stat = |(pid, parent, group)| ProcessStat {
                pid,
                parent,
                group,
                state: 'S',
                started: 0,
                ticks: 0,
            };
            ProcessTable { processes: processes.into_iter().map(stat).collect() }
        }
    }

    #[test]
    fn a_wildcard_listener_is_found_only_at_a_local_address() {
        let pid_at = |ip: [u8; 4], port| listening_at((ip, port).into()).map(|process| process.pid);
        // This listener accepts no connections, and only lives for a moment.
        let wildcard = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        let port = wildcard.local_addr().unwrap().port();
        assert_eq!(pid_at([127, 0, 0, 1], port), Some(std::process::id()));
        assert_eq!(pid_at([203, 0, 113, 9], port), None, "that is another machine");
    }

    #[test]
    fn network_sockets_include_tcp_but_not_unix_sockets() {
        let inode =
            |socket: &dyn std::os::fd::AsFd| rustix::fs::fstat(socket).unwrap().st_ino as u32;
        let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (unix, _peer) = std::os::unix::net::UnixStream::pair().unwrap();

        let found: Vec<u32> = network_sockets(std::process::id()).collect();
        assert!(found.contains(&inode(&tcp)));
        assert!(!found.contains(&inode(&unix)));
        assert!(holds(std::process::id(), inode(&unix)));
    }

    #[test]
    fn a_partial_table_finds_a_new_child_and_omits_unrelated_processes() {
        let own = std::process::id();
        ProcessTable::read_below(own);
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let table = ProcessTable::read_below(own);
        child.kill().unwrap();
        child.wait().unwrap();

        assert!(table.children(own).any(|process| process.pid == child.id()));
        assert!(table.processes.iter().all(|process| process.pid != 1 || own == 1));
    }

    #[test]
    fn a_family_has_the_process_group_and_all_descendants() {
        let table = ProcessTable::from_ids([(2, 9, 2), (5, 1, 5), (6, 1, 5), (7, 1, 7), (9, 6, 9)]);
        let family = table.family(5);
        assert_eq!(family.iter().map(|process| process.pid).collect::<Vec<_>>(), [2, 5, 6, 9]);
    }
}
