//! What `/proc` tells about processes: parents, groups, states, start times.
//!
//! A reading of the whole machine, one file per process, some milliseconds on a busy host; nothing
//! on a hot path calls it. Used to find all processes of a node, whatever sessions and parents they
//! have, and to see that all of them are stopped.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The environment variable that holds the folder of a node, in each of its processes. Other processes that
/// the harness starts have it without a folder.
pub(super) const MARK: &str = "SPLITBRAIN_FOLDER";

/// One line of the census.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Process id.
    pub pid: u32,
    /// Process id of its parent.
    pub parent: u32,
    /// Its process group.
    pub group: u32,
    /// The kernel's letter: `R`, `S`, `T` for stopped, `Z` for a zombie, ...
    pub state: char,
    /// When it started, in clock ticks since boot. Together with `pid` it names one process for
    /// ever, since ids are used again.
    pub started: u64,
    /// How long it used a processor, with those of its children that have ended and were waited for, in clock
    /// ticks.
    pub ticks: u64,
}

impl Entry {
    /// Reads the line of one process; `None` when there is no such process.
    pub fn of(pid: u32) -> Option<Entry> {
        parse(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    /// Whether it can run no more instruction, now: it is stopped, or dead, or stops as soon as the
    /// kernel is done with what it asked for. After a vfork(2) that is never, if the child is stopped.
    pub fn is_still(&self) -> bool {
        matches!(self.state, 'T' | 't')
            || self.is_dead()
            || self.state == 'D' && stops_next(self.pid)
    }

    /// Whether it catches, ignores or blocks a signal (proc_pid_status(5)).
    pub(super) fn handles(&self, signal: Signal) -> bool {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        ["SigCgt:", "SigIgn:", "SigBlk:"].iter().any(|mask| has_signal(&status, mask, signal))
    }

    /// Sends a signal, unless the process has ended since the census and its id names another one.
    pub(crate) fn signal(&self, signal: Signal) {
        if Entry::of(self.pid).is_some_and(|now| now.started == self.started) {
            // It may end at any moment.
            let _ = kill(Pid::from_raw(self.pid as i32), signal);
        }
    }

    /// Whether it is dead and at most waits for its parent to notice.
    pub fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X' | 'x')
    }
}

/// Whether a process has stopped, or has been sent SIGSTOP and does nothing else first (`ShdPnd` in
/// proc(5)).
fn stops_next(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    field(&status, "State:").is_some_and(|state| state.starts_with('T'))
        || has_signal(&status, "ShdPnd:", Signal::SIGSTOP)
}

fn field<'s>(status: &'s str, name: &str) -> Option<&'s str> {
    status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

/// Whether a signal is in one of the masks of `/proc/<pid>/status`.
fn has_signal(status: &str, mask: &str, signal: Signal) -> bool {
    let bits = field(status, mask).and_then(|bits| u64::from_str_radix(bits, 16).ok());
    bits.is_some_and(|bits| bits >> (signal as i32 - 1) & 1 == 1)
}

/// The inodes of the sockets that a process holds; none if we may not look.
pub(crate) fn sockets(pid: u32) -> impl Iterator<Item = u32> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|descriptor| {
        let target = fs::read_link(descriptor.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

/// Whether one of the descriptors of a process is the socket with this inode.
pub(crate) fn holds(pid: u32, inode: u32) -> bool {
    sockets(pid).any(|held| held == inode)
}

/// An address of `/proc/net/tcp` or `tcp6`: 32-bit words in host byte order, then the port.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let word = |at| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..ip.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let ip = v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()?;
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

/// The process that listens at an address, as far as we may look (proc_net(5)). Commands of the user
/// may kill it, so a local process with the same port is never taken for a node on another machine.
pub fn listening_at(address: SocketAddr) -> Option<Entry> {
    const LISTENS: &str = "0A";
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    let is_local = UdpSocket::bind((address.ip(), 0)).is_ok();
    let inodes = tables.iter().flatten().flat_map(|table| table.lines()).filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let bound = parse_address(fields.get(1)?)?;
        let is_here = bound.ip() == address.ip() || is_local && bound.ip().is_unspecified();
        let is_wanted = is_here && bound.port() == address.port();
        (is_wanted && fields.get(3) == Some(&LISTENS))
            .then_some(fields.get(9)?.parse::<u32>().ok()?)
    });
    let inodes: Vec<u32> = inodes.collect();
    let mut processes = ProcessTable::read().entries;
    processes.sort_by_key(|entry| entry.started);
    processes.into_iter().find(|entry| inodes.iter().any(|inode| holds(entry.pid, *inode)))
}

/// The first process of a node, and what tells that another one is of the same node: a daemon makes
/// a session of its own and leaves its parent, so that neither group nor parents lead to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    /// The process id, which is also that of its process group.
    pub pid: u32,
    /// The folder in which the node works, and nobody else. A process of the node works there too, or
    /// still has the environment that it was started with.
    pub folder: PathBuf,
    /// The process that inherits orphans; without it only descendants and the group are found.
    pub reaper: Option<u32>,
}

impl Root {
    /// A process that has no folder of its own.
    pub fn alone(pid: u32) -> Root {
        Root { pid, folder: PathBuf::new(), reaper: None }
    }

    /// Whether a process says that it is of this node, or works in its folder if it has forgotten its
    /// environment.
    fn has_marked(&self, pid: u32) -> bool {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        let mut variables = environment.split(|byte| *byte == 0);
        let is_mark =
            |it: &[u8]| it.strip_prefix(MARK.as_bytes())?.strip_prefix(b"=").map(Vec::from);
        match variables.find_map(is_mark) {
            Some(folder) => {
                // A script that sets the variable may know the folder through a link.
                let folder = std::path::Path::new(std::ffi::OsStr::from_bytes(&folder));
                let real = |path: &std::path::Path| path.canonicalize().ok();
                let is_same = || real(folder).is_some_and(|path| Some(path) == real(&self.folder));
                folder == self.folder
                    || (folder.file_name() == self.folder.file_name() && is_same())
            }
            None => fs::read_link(format!("/proc/{pid}/cwd"))
                .is_ok_and(|there| there.starts_with(&self.folder)),
        }
    }
}

/// All processes at about one moment; those that come or go while it is taken may be missed.
#[derive(Clone, Debug)]
pub struct ProcessTable {
    entries: Vec<Entry>,
}

impl ProcessTable {
    /// Takes the census. Without a readable `/proc` it is empty.
    pub fn read() -> ProcessTable {
        let entries = fs::read_dir("/proc")
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .filter_map(Entry::of)
            .collect();
        ProcessTable { entries }
    }

    /// A process, its descendants, and what is still in its process group though its parents are
    /// gone. Sorted by process id.
    pub fn family(&self, root: u32) -> Vec<Entry> {
        self.with_descendants(|entry| entry.pid == root || entry.group == root)
    }

    /// All processes of a node, whatever sessions, process groups and parents they have now. Sorted
    /// by process id. `started` are the process groups of all that the harness has started itself: an
    /// agent is no part of the node in whose folder it works.
    pub fn node(&self, root: &Root, started: &[u32]) -> Vec<Entry> {
        let ours: BTreeSet<u32> = match root.reaper {
            Some(reaper) => self.family(reaper).iter().map(|entry| entry.pid).collect(),
            None => BTreeSet::new(),
        };
        self.with_descendants(|entry| {
            let is_near = entry.pid == root.pid || entry.group == root.pid;
            let is_orphan = ours.contains(&entry.pid) && !started.contains(&entry.group);
            is_near || is_orphan && root.has_marked(entry.pid)
        })
    }

    fn with_descendants(&self, is_first: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        let first = self.entries.iter().filter(|entry| is_first(entry));
        let mut members: BTreeSet<u32> = first.map(|entry| entry.pid).collect();
        loop {
            let before = members.len();
            for entry in &self.entries {
                if members.contains(&entry.parent) {
                    members.insert(entry.pid);
                }
            }
            if members.len() == before {
                break;
            }
        }
        let mut family: Vec<Entry> =
            self.entries.iter().filter(|entry| members.contains(&entry.pid)).copied().collect();
        family.sort_by_key(|entry| entry.pid);
        family
    }

    /// The children of a process.
    pub fn children(&self, parent: u32) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.parent == parent)
    }
}

/// Parses `/proc/<pid>/stat` (proc_pid_stat(5)). The name stands in parentheses and may itself
/// hold spaces and parentheses, so counting starts after the last one.
fn parse(pid: u32, stat: &str) -> Option<Entry> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    Some(Entry {
        pid,
        state: fields.first()?.chars().next()?,
        parent: fields.get(1)?.parse().ok()?,
        group: fields.get(2)?.parse().ok()?,
        started: fields.get(19)?.parse().ok()?,
        ticks: fields.get(11..15)?.iter().filter_map(|field| field.parse::<u64>().ok()).sum(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let stat = "7 (a) b (c)) T 1 7 7 0 -1 4194304 1 2 3 4 5 6 7 8 20 0 1 0 4711 99";
        let entry = parse(7, stat).unwrap();
        let expected =
            Entry { pid: 7, parent: 1, group: 7, state: 'T', started: 4711, ticks: 5 + 6 + 7 + 8 };
        assert_eq!(entry, expected);
    }

    #[test]
    fn a_listener_is_found_only_at_an_address_that_leads_to_it() {
        let pid_at = |ip: [u8; 4], port| listening_at((ip, port).into()).map(|entry| entry.pid);
        // It accepts nothing, and lives for a moment.
        let any = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        let port = any.local_addr().unwrap().port();
        assert_eq!(pid_at([127, 0, 0, 1], port), Some(std::process::id()));
        assert_eq!(pid_at([203, 0, 113, 9], port), None, "that is another machine");
        let mapped = parse_address("0000000000000000FFFF00000100007F:0050");
        assert!(cfg!(target_endian = "big") || mapped == "127.0.0.1:80".parse().ok());
    }

    #[test]
    fn we_are_in_our_own_family() {
        let me = std::process::id();
        assert!(ProcessTable::read().family(me).iter().any(|entry| entry.pid == me));
    }
}
