//! Starvation: the intervals in which Splitbrain itself got no CPU time.
//!
//! The clients and proxies run in Splitbrain, so such an interval lengthens latencies and outages
//! through no fault of the store.

use splitbrain_workloads::history::Micros;

use super::Window;
use crate::record::{Event, EventRecord};

/// The starved intervals of one run, ordered by time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starvation(Vec<Window>);

impl Starvation {
    /// Collects the intervals that end after `since`.
    pub fn of(events: &[EventRecord], since: Micros) -> Starvation {
        let interval = |record: &EventRecord| match record.event {
            Event::Starved(length) if record.us > since => {
                Some(Window { from: Micros(record.us.0.saturating_sub(length.0)), to: record.us })
            }
            _ => None,
        };
        Starvation(events.iter().filter_map(interval).collect())
    }

    /// The starved time within a window.
    pub fn within(&self, window: Window) -> Micros {
        let overlap = |interval: &Window| {
            Window { from: interval.from.max(window.from), to: interval.to.min(window.to) }
                .length()
                .0
        };
        Micros(self.0.iter().map(overlap).sum())
    }

    /// The most starved time that any window of this length contains.
    pub fn at_most_in(&self, length: Micros) -> Micros {
        let window = |from: Micros| Window { from, to: Micros(from.0.saturating_add(length.0)) };
        self.0.iter().map(|interval| self.within(window(interval.from))).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intervals_within_one_window_add_up() {
        let starved =
            |us, length| EventRecord { us: Micros(us), event: Event::Starved(Micros(length)) };
        let events = [starved(50, 40), starved(200, 100), starved(300, 50), starved(900, 60)];
        let starvation = Starvation::of(&events, Micros(60));
        assert_eq!(starvation.at_most_in(Micros(30)), Micros(30));
        assert_eq!(starvation.at_most_in(Micros(200)), Micros(150));
        assert_eq!(starvation.at_most_in(Micros(5_000)), Micros(210));
    }
}
