//! Doubt: time for which the store may not be responsible, because TCP was backing off after a heal or the
//! machine was starved. It lowers the lower bound of a duration, and never touches the upper bound.

use splitbrain_history::Micros;
use splitbrain_record::{EventRecord, FaultRecord, Interval};

use super::starvation::Starvation;
use super::{END, Window};

/// The doubtful times of one run.
#[derive(Clone, Debug, Default)]
pub struct Doubt {
    /// Ordered by their starts. They may overlap.
    backoffs: Vec<Window>,
    /// The times in which the harness or a node waited for a processor.
    pub starvation: Starvation,
}

impl Doubt {
    /// Collects the doubtful times of a run.
    pub fn new(events: &[EventRecord], faults: &[FaultRecord]) -> Doubt {
        let backoff =
            |fault: &FaultRecord| Some(Window { from: fault.healed?, to: fault.ended()? });
        let mut backoffs: Vec<Window> = faults.iter().filter_map(backoff).collect();
        backoffs.sort_by_key(|backoff| backoff.from);

        Doubt { backoffs, starvation: Starvation::from_events(events, Micros(0)) }
    }

    /// Returns the duration of something that was seen to last for `certain`, and lay within `possible`.
    pub fn interval(&self, certain: Window, possible: Window) -> Interval {
        let mut doubtful = self.starvation.within(certain);
        let mut rest = certain;
        for backoff in &self.backoffs {
            doubtful = doubtful + backoff.within(rest).length();
            rest.from = rest.from.max(backoff.to);
        }

        Interval {
            at_least: certain.length().saturating_sub(doubtful),
            at_most: (possible.to != END).then(|| possible.length()),
        }
    }
}
