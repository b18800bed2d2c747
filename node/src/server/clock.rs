//! A node's monotonic clock, which counts from the node's start.
//!
//! Timers and leases use this clock, so it must keep counting while the machine is suspended. No
//! safeguard depends on the wall clock, which can jump.

use std::time::Duration;

use anyhow::{Context, Result};
use nix::time::{ClockId, clock_gettime};

use crate::types::Now;

#[derive(Debug)]
pub(crate) struct Clock {
    started: Now,
}

impl Clock {
    /// Starts the clock at zero.
    pub(crate) fn start() -> Result<Clock> {
        Ok(Clock { started: since_boot()? })
    }

    pub(crate) fn now(&self) -> Result<Now> {
        Ok(since_boot()?.saturating_sub(self.started))
    }

    /// Returns the time until the clock reaches `due`.
    pub(crate) fn until(&self, due: Now) -> Result<Duration> {
        Ok(due.saturating_sub(self.now()?))
    }
}

fn since_boot() -> Result<Now> {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).context("cannot read the clock")?;
    Ok(time.into())
}
