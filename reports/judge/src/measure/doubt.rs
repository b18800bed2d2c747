//! Doubt: time that we can't blame on the store, because TCP was backing off after a heal or the
//! machine was starved of CPU. Doubt reduces a duration's lower bound, and never changes its upper
//! bound.
//!
//! For example, if writes failed for 3 s, but the machine was starved for 1 s of that time, we only
//! claim an outage of at least 2 s.

use splitbrain_history::Micros;
use splitbrain_record::starvation::Starvation;
use splitbrain_record::{EventRecord, FaultRecord, Interval, Window};

use super::END;

/// The periods in one run that we can't blame on the store.
#[derive(Clone, Debug, Default)]
pub struct Doubt {
    /// The TCP backoff periods, ordered by start time. They may overlap.
    backoffs: Vec<Window>,
    /// The periods when the harness or a node was waiting for CPU.
    pub starvation: Starvation,
}

impl Doubt {
    /// Collects a run's backoff and starvation periods.
    pub fn new(events: &[EventRecord], faults: &[FaultRecord]) -> Doubt {
        let backoff =
            |fault: &FaultRecord| Some(Window { from: fault.healed?, to: fault.ended()? });
        let mut backoffs: Vec<Window> = faults.iter().filter_map(backoff).collect();
        backoffs.sort_by_key(|backoff| backoff.from);

        Doubt { backoffs, starvation: Starvation::from_events(events, Micros(0)) }
    }

    /// Returns bounds on how long something lasted, given that it covered all of `certain` and
    /// stayed within `possible`.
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
