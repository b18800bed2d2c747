//! Faults that end, pause or replace processes.

pub(crate) mod kill;
pub(crate) mod pause;
pub(crate) mod rolling_restart;
pub(crate) mod slow;
pub(crate) mod stall;
pub(crate) mod stop;
pub(crate) mod upgrade;
