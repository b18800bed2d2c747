//! The monotonic clock that timestamps a run's history and events.

use std::time::{Duration, Instant};

use splitbrain_history::Micros;

/// A monotonic clock that counts from the start of the run.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    zero: Instant,
}

impl Clock {
    /// Starts a clock at zero.
    pub fn start() -> Clock {
        Clock { zero: Instant::now() }
    }

    /// Starts a clock that continues an earlier run from the time `at`.
    pub fn resume(at: Micros) -> Clock {
        Clock { zero: Instant::now() - Duration::from_micros(at.0) }
    }

    /// Returns the time since the start of the run.
    pub fn now(&self) -> Micros {
        micros(self.zero.elapsed())
    }

    /// Converts a time on this clock to an instant.
    pub fn instant(&self, at: Micros) -> Instant {
        self.zero + Duration::from_micros(at.0)
    }
}

/// Converts a duration to microseconds, saturating on overflow.
pub fn micros(duration: Duration) -> Micros {
    Micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}
