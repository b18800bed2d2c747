//! The limits of a check, and the caller's time limit.
//!
//! Checkers are pure functions, and this crate has no clock. By default a search ends after a fixed amount
//! of work, so a verdict is the same on every machine. A caller with a clock passes an observer instead.

/// The progress of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of answered calls in the longest legal order found so far.
    pub explained: usize,
    /// The number of all answered calls in the current partition.
    pub of: usize,
}

/// Receives the progress, if it is known, and returns whether the search may continue.
pub type Observer<'o> = &'o dyn Fn(Option<Progress>) -> bool;

/// The limits beyond which a check is undecided.
#[derive(Clone, Copy)]
pub struct Budget<'o> {
    /// The number of configurations in memory at once. Each takes about a hundred bytes, or more if
    /// many calls are unanswered.
    pub(crate) at_once: usize,
    /// The number of configurations visited in one window, that is, between two points that need
    /// only a few. A million take about a second. Other searches convert it to their own unit of work.
    pub(crate) in_all: u64,
    observer: Option<Observer<'o>>,
}

/// The work of [`Budget::brief`].
const BRIEF: u64 = 100_000;

impl Default for Budget<'_> {
    /// Allows some hundred megabytes, and some seconds per window.
    fn default() -> Self {
        Budget { at_once: 1_000_000, in_all: 2_000_000, observer: None }
    }
}

impl<'o> Budget<'o> {
    /// Returns a budget without a limit on work. Searches call `observer` many times a second, and continue
    /// as long as it returns `true`.
    pub fn observed(observer: Observer<'o>) -> Self {
        Budget { in_all: u64::MAX, observer: Some(observer), ..Budget::default() }
    }

    /// Returns a budget with other limits on memory and work, and the same time limit.
    pub(crate) fn limited(self, at_once: usize, in_all: u64) -> Self {
        Budget { at_once, in_all, ..self }
    }

    /// Returns a budget of a fraction of a second, for a search on which no verdict depends.
    pub fn brief(self) -> Self {
        self.limited(self.at_once, BRIEF)
    }

    /// Returns the limit of a search of which `steps` steps take as long as one configuration.
    pub(crate) fn work(self, steps: u64) -> u64 {
        self.in_all.saturating_mul(steps)
    }

    /// Returns whether the caller's time limit has passed; never without an observer. Every loop that
    /// can take more than about linear time must poll this, and then return what it has proven so far.
    pub(crate) fn is_time_over(self) -> bool {
        self.report(None)
    }

    /// Like [`Budget::is_time_over`], and also tells the observer the progress.
    pub(crate) fn report(self, progress: Option<Progress>) -> bool {
        self.observer.is_some_and(|observer| !observer(progress))
    }
}
