//! The two structures that system calls use for times: `timespec` and `timeval`.

use super::clocks::{Nanos, SECOND};
use super::memory::Memory;

/// A time as two words: whole seconds, and a fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeFormat {
    /// The fraction is in nanoseconds.
    Timespec,
    /// The fraction is in microseconds.
    Timeval,
}

impl TimeFormat {
    fn unit(self) -> Nanos {
        match self {
            TimeFormat::Timespec => 1,
            TimeFormat::Timeval => 1000,
        }
    }

    /// Reads a time from memory. Returns `None` for an invalid address or time, which the kernel
    /// will reject.
    pub(super) fn read(self, memory: &Memory, address: u64) -> Option<Nanos> {
        self.to_nanos(memory.read_words(address).ok()?)
    }

    /// Converts two words to nanoseconds. Returns `None` for an invalid time.
    pub(super) fn to_nanos(self, words: [i64; 2]) -> Option<Nanos> {
        let [seconds, fraction] = words.map(Nanos::from);
        let fraction = fraction * self.unit();
        (seconds >= 0 && (0..SECOND).contains(&fraction)).then_some(seconds * SECOND + fraction)
    }

    /// Converts nanoseconds to two words. We round up, because a timeout must not end early. A
    /// negative time becomes 0.
    pub(super) fn to_words(self, time: Nanos) -> [i64; 2] {
        let time = time.max(0) + self.unit() - 1;
        let seconds = i64::try_from(time / SECOND).unwrap_or(i64::MAX);
        [seconds, (time % SECOND / self.unit()) as i64]
    }
}
