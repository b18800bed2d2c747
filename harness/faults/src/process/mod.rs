//! Faults that stop, pause or replace processes. For example, `kill` sends SIGKILL to a node, and
//! its heal restarts the node on the same data.

pub(crate) mod kill;
mod one_command;
pub(crate) mod pause;
pub(crate) mod restart;
pub(crate) mod slow;
pub(crate) mod stall;
pub(crate) mod stop;
