//! Decides whether a driver that has stopped responding is broken.
//!
//! A stuck driver must not look like an outage of the store. But a client library may also block
//! for longer than `timeout_ms` while the store recovers, for example from a power failure. So we
//! only blame a driver whose silence outlasts the recovery, and we do so before any time limit
//! could blame the store.

use std::time::{Duration, Instant};

use anyhow::bail;
use parking_lot::Mutex;
use splitbrain_record::units;

use super::Cluster;
use crate::clock::micros;
use crate::host::log_tail::log_tail;

/// When the store was last known to be under a fault, or starting.
#[derive(Default)]
pub(super) struct Recovery(Mutex<Option<Instant>>);

impl Recovery {
    /// Notes that the store has not recovered yet.
    pub(super) fn goes_on(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    fn time_since(&self) -> Option<Duration> {
        self.0.lock().map(|at| at.elapsed())
    }
}

impl Cluster {
    /// Fails if the driver is silent, although the store has had time to recover.
    pub(super) fn check_driver_silence(&self) -> anyhow::Result<()> {
        if self.exits.expected().is_under_fault() {
            self.recovery.goes_on();
        }
        if self.driver_silence().is_none() {
            return Ok(());
        }

        // A wait for a node renews the recovery once for each of its requests.
        let grace = self.silence_limit() + self.layout.timeouts.status;
        if self.recovery.time_since().is_none_or(|time| self.unstarved(time) >= grace) {
            self.require_responsive_driver()?;
        }
        Ok(())
    }

    /// Fails if the driver is silent.
    pub(super) fn require_responsive_driver(&self) -> anyhow::Result<()> {
        let Some(silence) = self.driver_silence() else { return Ok(()) };
        if self.unstarved(silence) < self.silence_limit() {
            return Ok(());
        }

        let why = format!(
            "the driver is broken: it has not responded in time for {}; it is stuck, or it ignores \
             `timeout_ms`{}",
            units::duration(micros(silence)),
            log_tail(&self.topology.run_directory().join("driver.log"))
        );
        self.watchdog.report_earlier(&self.shared.events, &why, silence);
        bail!(why)
    }

    fn driver_silence(&self) -> Option<Duration> {
        self.topology.driver.as_ref()?.silent_for()
    }

    /// Returns how much of the last `time` was not lost to an overloaded machine.
    fn unstarved(&self, time: Duration) -> Duration {
        let events = &self.shared.events;
        let starved = events.starved_since(events.now().saturating_sub(micros(time)));
        time.saturating_sub(Duration::from_micros(starved.0))
    }

    /// The `serving` gate needs failures for twice as long.
    fn silence_limit(&self) -> Duration {
        self.layout.timeouts.settle / 4
    }
}
