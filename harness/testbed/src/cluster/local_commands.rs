//! Tracks the user's commands that run on this machine, so that a fault can hit one of them.

use std::collections::{BTreeMap, BTreeSet};

use nix::sys::signal::{Signal as UnixSignal, killpg};
use nix::unistd::Pid;

use crate::interface::CommandProcess;

/// The local commands that a fault can hit one at a time.
#[derive(Default)]
pub(super) struct Executions {
    pub running: BTreeMap<u32, CommandProcess>,
    /// The executions that a fault has killed, so that their exit codes mean nothing.
    pub killed: BTreeSet<u32>,
}

impl Executions {
    pub(super) fn running(&self) -> Vec<CommandProcess> {
        self.running.values().cloned().collect()
    }

    pub(super) fn signal(&mut self, command: &CommandProcess, signal: UnixSignal) {
        // After its exit, another process may have the command's ID.
        if !self.running.contains_key(&command.number) && signal != UnixSignal::SIGCONT {
            return;
        }
        if signal == UnixSignal::SIGKILL {
            self.killed.insert(command.number);
        }

        // The group's signal can't miss a new child, but a child may have left the group.
        let family = command.family();
        killpg(Pid::from_raw(command.pid as i32), signal).ok();
        family.iter().for_each(|process| process.signal(signal));
    }
}
