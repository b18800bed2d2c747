//! The monotonic clock that timestamps a run's history and events, and the ticks on which observers
//! take their samples.

use std::sync::LazyLock;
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

/// Returns the first multiple of `interval` that is later than `after`.
///
/// All runs count from the same moment. Waking a thread costs more than most samples do, and this
/// way, one wake-up serves every observer that is due.
pub fn next_tick(after: Instant, interval: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

    let since_origin = after.saturating_duration_since(*ORIGIN);
    let ticks = since_origin.as_nanos() / interval.as_nanos() + 1;
    *ORIGIN + Duration::from_nanos((ticks * interval.as_nanos()) as u64)
}

/// Sleeps until the [`next_tick`], which is at most `interval` away.
pub async fn tick(interval: Duration) {
    tokio::time::sleep_until(next_tick(Instant::now(), interval).into()).await;
}

/// Converts a duration to microseconds, saturating on overflow.
pub fn micros(duration: Duration) -> Micros {
    Micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn observers_that_start_at_different_times_share_their_ticks() {
        let interval = Duration::from_millis(100);
        let first = next_tick(Instant::now(), interval);

        assert_eq!(next_tick(first, interval), first + interval);
        assert_eq!(next_tick(first + interval / 3, interval), first + interval);
        assert_eq!(next_tick(first + interval * 2 / 3, interval / 2), first + interval);
    }
}
