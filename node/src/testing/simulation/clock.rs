//! A simulated node's monotonic clock, whose rate can change. No node sees the true time.

use std::time::Duration;

use crate::types::Now;

#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// The true time when the rate last changed.
    since: Now,
    /// The clock's reading at `since`.
    showed: Now,
    /// How many seconds this clock advances per true second.
    rate: f64,
}

impl Clock {
    pub(super) const TRUE: Clock =
        Clock { since: Duration::ZERO, showed: Duration::ZERO, rate: 1.0 };

    /// The reading at a true time.
    pub(super) fn shows(&self, at: Now) -> Now {
        if self.rate == 1.0 {
            return self.showed + at.saturating_sub(self.since);
        }
        self.showed + at.saturating_sub(self.since).mul_f64(self.rate)
    }

    /// The true time when the clock reads `shown`.
    pub(super) fn when(&self, shown: Now) -> Now {
        if self.rate == 1.0 {
            return self.since + shown.saturating_sub(self.showed);
        }
        self.since + shown.saturating_sub(self.showed).div_f64(self.rate)
    }

    /// Sets the reading to zero, for a new process.
    pub(super) fn restart(&mut self, at: Now) {
        *self = Clock { since: at, showed: Duration::ZERO, rate: self.rate };
    }

    pub(super) fn change_rate(&mut self, at: Now, rate: f64) {
        *self = Clock { since: at, showed: self.shows(at), rate };
    }
}
