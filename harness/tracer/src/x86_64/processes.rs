//! What the tracer needs to know about the processes that its threads belong to.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::path::PathBuf;

use nix::libc::c_int;

use super::kernel::Tid;
use super::memory::Memory;

/// Each process's memory, opened on first use.
#[derive(Default)]
pub(super) struct Memories(HashMap<Tid, Memory>);

impl Memories {
    pub(super) fn get_or_open(&mut self, process: Tid) -> io::Result<&Memory> {
        Ok(match self.0.entry(process) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Memory::open(process)?),
        })
    }

    pub(super) fn opened(&self) -> impl Iterator<Item = &Memory> {
        self.0.values()
    }

    /// Forgets a process that exited or loaded another program.
    pub(super) fn forget(&mut self, process: Tid) {
        self.0.remove(&process);
    }
}

/// Returns the process that a thread belongs to.
pub(super) fn thread_owner(thread: Tid) -> io::Result<Tid> {
    status_field(thread, "Tgid")?.parse().map_err(io::Error::other)
}

/// Returns a process's program; `None` if it is exiting.
pub(super) fn program(process: Tid) -> Option<PathBuf> {
    std::fs::read_link(format!("/proc/{process}/exe")).ok()
}

/// Returns whether a thread has a handler for a signal.
pub(super) fn has_handler(thread: Tid, signal: c_int) -> bool {
    let caught =
        status_field(thread, "SigCgt").ok().and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    caught.is_some_and(|caught| caught >> (signal - 1) & 1 == 1)
}

/// Returns whether this process is being traced.
pub(super) fn is_traced() -> io::Result<bool> {
    Ok(status_field(std::process::id(), "TracerPid")? != "0")
}

/// Reads one line from `/proc/PID/status`. We avoid `procfs`, which would parse every line while
/// the thread waits.
fn status_field(thread: Tid, name: &str) -> io::Result<String> {
    let status = std::fs::read(format!("/proc/{thread}/status"))?;
    let status = String::from_utf8_lossy(&status);

    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value
        .map(|value| value.trim().to_string())
        .ok_or_else(|| io::Error::other(format!("no {name}")))
}
