//! A period of time on a run's clock.

use splitbrain_history::Micros;

use crate::FaultRecord;

/// A half-open period of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The start, inclusive.
    pub from: Micros,
    /// The end, exclusive.
    pub to: Micros,
}

impl Window {
    /// Returns an empty window at `time`.
    pub fn at(time: Micros) -> Window {
        Window { from: time, to: time }
    }

    /// Returns the part of this window that is also in `other`.
    pub fn within(self, other: Window) -> Window {
        let from = self.from.max(other.from);
        Window { from, to: self.to.min(other.to).max(from) }
    }

    /// Whether the window contains `at`.
    pub fn contains(self, at: Micros) -> bool {
        self.from <= at && at < self.to
    }

    /// Whether the window overlaps the closed interval from `from` to `to`.
    pub fn touches(self, from: Micros, to: Micros) -> bool {
        self.from <= to && from < self.to
    }

    /// Returns the window's duration.
    pub fn length(self) -> Micros {
        self.to.saturating_sub(self.from)
    }

    /// Returns the interval from a fault's request to its confirmed heal, which is unbounded if it
    /// was never healed. Returns `None` if the fault never started.
    pub fn from_fault(fault: &FaultRecord) -> Option<Window> {
        let from = fault.requested.or(fault.in_force)?;
        Some(Window { from, to: fault.healed.unwrap_or(Micros(u64::MAX)) })
    }
}
