//! The evidence of clock faults: which programs have read a clock since its latest change.
//!
//! It is kept by program, because a server may do all its work in processes that live for a moment.

use std::collections::HashSet;
use std::path::PathBuf;

use super::kernel::Tid;
use super::other_clocks::Unshifted;
use super::processes::program;
use crate::ClockKind;

#[derive(Default)]
pub(super) struct Readings {
    /// What is noted already. Asking for the program of a process takes microseconds.
    by_process: HashSet<(Tid, ClockKind)>,
    by_program: HashSet<(PathBuf, ClockKind)>,
    /// The sources of the real time that any process has used.
    pub unshifted: HashSet<Unshifted>,
}

impl Readings {
    /// Notes that a process has read a clock, or has waited by it.
    pub(super) fn note(&mut self, process: Tid, clock: ClockKind) {
        let is_new = self.by_process.insert((process, clock));
        if is_new && let Some(program) = program(process) {
            self.by_program.insert((program, clock));
        }
    }

    /// Forgets a process that has exited, or has loaded another program.
    pub(super) fn forget(&mut self, process: Tid) {
        for clock in ClockKind::ALL {
            self.by_process.remove(&(process, clock));
        }
    }

    /// Returns the clocks that any process with the same program as this one has read.
    pub(super) fn read_by_program(&self, process: Tid) -> Vec<ClockKind> {
        let Some(program) = program(process) else { return Vec::new() };
        ClockKind::ALL
            .into_iter()
            .filter(|clock| self.by_program.contains(&(program.clone(), *clock)))
            .collect()
    }
}
