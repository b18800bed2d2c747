//! Limits how much memory, work and time a check may use.
//!
//! Checkers are pure functions, and this crate has no clock. By default, a search ends after a
//! fixed amount of work, so the verdict is the same on every machine. A caller that has a clock can
//! pass an observer instead. For example, an observer that returns `false` after one minute stops
//! the search at that point, and leaves it undecided.

/// How far a search has gotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of completed calls in the longest legal order found so far.
    pub explained: usize,
    /// The total number of completed calls in the current partition.
    pub of: usize,
}

/// Receives the progress, if it is known, and returns whether the search may continue.
pub type Observer<'o> = &'o dyn Fn(Option<Progress>) -> bool;

/// The limits beyond which a check is undecided.
#[derive(Clone, Copy)]
pub struct Budget<'o> {
    /// The most configurations to keep in memory at once. Each takes about a hundred bytes, or more
    /// if many calls got no response.
    pub(crate) at_once: usize,
    /// The most configurations to visit in one window, that is, between two points where only a few
    /// are needed. A million take about a second. Other searches convert this to their own unit of
    /// work.
    pub(crate) in_all: u64,
    observer: Option<Observer<'o>>,
}

/// The work limit for [`Budget::brief`].
const BRIEF: u64 = 100_000;

impl Default for Budget<'_> {
    /// Allows a few hundred megabytes, and a few seconds per window.
    fn default() -> Self {
        Budget { at_once: 1_000_000, in_all: 2_000_000, observer: None }
    }
}

impl<'o> Budget<'o> {
    /// Returns a budget with no work limit. Searches call `observer` many times per second, and
    /// continue as long as it returns `true`.
    pub fn observed(observer: Observer<'o>) -> Self {
        Budget { in_all: u64::MAX, observer: Some(observer), ..Budget::default() }
    }

    /// Returns a budget with different memory and work limits, but the same time limit.
    pub(crate) fn limited(self, at_once: usize, in_all: u64) -> Self {
        Budget { at_once, in_all, ..self }
    }

    /// Returns a budget that lasts a fraction of a second, for searches that no verdict depends on.
    pub fn brief(self) -> Self {
        self.limited(self.at_once, BRIEF)
    }

    /// Returns the work limit for a search in which `steps` steps take as long as one
    /// configuration.
    pub(crate) fn work(self, steps: u64) -> u64 {
        self.in_all.saturating_mul(steps)
    }

    /// Returns whether the caller's time limit has passed. Without an observer, it never does.
    /// Every loop that can take more than roughly linear time must poll this, and return what it
    /// has proven so far once time is up.
    pub(crate) fn is_time_over(self) -> bool {
        self.report(None)
    }

    /// Like [`Budget::is_time_over`], but also reports progress to the observer.
    pub(crate) fn report(self, progress: Option<Progress>) -> bool {
        self.observer.is_some_and(|observer| !observer(progress))
    }
}
