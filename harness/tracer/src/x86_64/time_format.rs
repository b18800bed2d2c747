//! The two structures in which system calls take and return times.

use super::clocks::{Nanos, SECOND};
use super::memory::Memory;

/// A pair of words: seconds, and a fraction of a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeFormat {
    /// With nanoseconds.
    Timespec,
    /// With microseconds.
    Timeval,
}

impl TimeFormat {
    fn unit(self) -> Nanos {
        match self {
            TimeFormat::Timespec => 1,
            TimeFormat::Timeval => 1000,
        }
    }

    /// Returns `None` for an invalid address or time, which the kernel will refuse.
    pub(super) fn read(self, memory: &Memory, address: u64) -> Option<Nanos> {
        self.to_nanos(memory.read_words(address).ok()?)
    }

    /// Returns `None` for an invalid time.
    pub(super) fn to_nanos(self, words: [i64; 2]) -> Option<Nanos> {
        let [seconds, fraction] = words.map(Nanos::from);
        let fraction = fraction * self.unit();
        (seconds >= 0 && (0..SECOND).contains(&fraction)).then_some(seconds * SECOND + fraction)
    }

    /// Rounds up, because a timeout must not end early. A time in the past becomes 0.
    pub(super) fn to_words(self, time: Nanos) -> [i64; 2] {
        let time = time.max(0) + self.unit() - 1;
        let seconds = i64::try_from(time / SECOND).unwrap_or(i64::MAX);
        [seconds, (time % SECOND / self.unit()) as i64]
    }
}
