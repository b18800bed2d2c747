//! The evidence for clock faults: which programs have read a clock since it last changed.
//!
//! We track this per program rather than per process, because a server may do all its work in
//! short-lived processes.

use std::collections::HashSet;
use std::path::PathBuf;

use super::kernel::Tid;
use super::other_clocks::Unshifted;
use super::processes::program;
use crate::ClockKind;

#[derive(Default)]
pub(super) struct Readings {
    /// The readings that we already recorded, to avoid looking up a process's program again, which
    /// takes microseconds.
    by_process: HashSet<(Tid, ClockKind)>,
    by_program: HashSet<(PathBuf, ClockKind)>,
    /// The unshifted time sources, such as `/proc/uptime`, that any process has used.
    pub unshifted: HashSet<Unshifted>,
}

impl Readings {
    /// Records that a process read a clock, or used it for a timeout.
    pub(super) fn note(&mut self, process: Tid, clock: ClockKind) {
        let is_new = self.by_process.insert((process, clock));
        if is_new && let Some(program) = program(process) {
            self.by_program.insert((program, clock));
        }
    }

    /// Forgets a process that exited or loaded another program.
    pub(super) fn forget(&mut self, process: Tid) {
        for clock in ClockKind::ALL {
            self.by_process.remove(&(process, clock));
        }
    }

    pub(super) fn read_by_any_program(&self) -> Vec<ClockKind> {
        let is_read = |clock: &ClockKind| self.by_program.iter().any(|(_, read)| read == clock);
        ClockKind::ALL.into_iter().filter(is_read).collect()
    }

    /// Returns the clocks that were read by any process running the same program as `process`.
    pub(super) fn read_by_program(&self, process: Tid) -> Vec<ClockKind> {
        let Some(program) = program(process) else { return Vec::new() };
        ClockKind::ALL
            .into_iter()
            .filter(|clock| self.by_program.contains(&(program.clone(), *clock)))
            .collect()
    }
}
