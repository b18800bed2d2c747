//! Starvation: the stretches in which Splitbrain itself did not get to run.
//!
//! Clients, timers and proxies are part of Splitbrain, and the nodes share its machine. Time in which
//! it stood still is in every latency and every outage of that moment, but says nothing of the store.

use splitbrain_workloads::history::Micros;

use super::Window;
use crate::record::{Event, EventRecord};

/// The stretches of one run, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starvation(Vec<Window>);

impl Starvation {
    /// Collects the stretches that end after `since`.
    pub fn of(events: &[EventRecord], since: Micros) -> Starvation {
        let stretch = |record: &EventRecord| match record.event {
            Event::Starved(length) if record.us > since => {
                Some(Window { from: Micros(record.us.0.saturating_sub(length.0)), to: record.us })
            }
            _ => None,
        };
        Starvation(events.iter().filter_map(stretch).collect())
    }

    /// The starved time within a window.
    pub fn within(&self, window: Window) -> Micros {
        let overlap = |stretch: &Window| {
            Window { from: stretch.from.max(window.from), to: stretch.to.min(window.to) }.length().0
        };
        Micros(self.0.iter().map(overlap).sum())
    }

    /// The most starved time that any window of this length contains.
    pub fn at_most_in(&self, length: Micros) -> Micros {
        let window = |from: Micros| Window { from, to: Micros(from.0.saturating_add(length.0)) };
        self.0.iter().map(|stretch| self.within(window(stretch.from))).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stretches_that_fit_into_one_window_add_up() {
        let starved =
            |us, length| EventRecord { us: Micros(us), event: Event::Starved(Micros(length)) };
        let events = [starved(50, 40), starved(200, 100), starved(300, 50), starved(900, 60)];
        let starvation = Starvation::of(&events, Micros(60));
        assert_eq!(starvation.at_most_in(Micros(30)), Micros(30));
        assert_eq!(starvation.at_most_in(Micros(200)), Micros(150));
        assert_eq!(starvation.at_most_in(Micros(5_000)), Micros(210));
    }
}
