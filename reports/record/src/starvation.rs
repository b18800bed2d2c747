//! Starvation: time when Splitbrain or a node needed a CPU and didn't get one.
//!
//! Starvation inflates latencies and outages through no fault of the store. For example, if a node
//! misses a 10 s restart timeout, but spent 4 s of it waiting for a CPU, it may just have been
//! late, so we don't fail the run. A store that is stuck but idle doesn't need a CPU, so a busy
//! machine does not excuse it.

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros, Operation};

use crate::{Event, EventRecord, Window};

/// If more than this share of a timed-out wait was starved, the store may just have been late.
const RELEVANT_SHARE: f64 = 0.25;

/// A period and how much of it was starved. We assume the starved time is evenly spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Period {
    window: Window,
    starved: Micros,
}

impl Period {
    fn from_event(record: &EventRecord) -> Option<Period> {
        let (starved, length) = match record.event {
            Event::Starved(length) | Event::PortForwardBroken(length) => (length, length),
            Event::NodeStarved { waited, during, .. } => (waited, during),
            _ => return None,
        };
        let from = record.us.saturating_sub(length);
        Some(Period { window: Window { from, to: record.us }, starved })
    }

    fn starved_within(&self, other: Window) -> u64 {
        let Window { from, to } = self.window;
        let overlap = Window { from: from.max(other.from), to: to.min(other.to) };
        self.starved.0.saturating_mul(overlap.length().0) / self.window.length().0.max(1)
    }
}

/// The starved periods in one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Starvation {
    /// The periods, ordered by end time.
    periods: Vec<Period>,
    /// The longest period's length.
    longest: Micros,
    /// Whether a broken port-forward caused any period.
    has_broken_forward: bool,
}

impl Starvation {
    /// Says what held us up, as a phrase that the caller completes with e.g. "for 3 s".
    pub fn cause(&self) -> &'static str {
        if self.has_broken_forward {
            "our port-forward was broken or the machine was overloaded"
        } else {
            "the machine was overloaded"
        }
    }

    /// Collects the periods that end after `since`.
    pub fn from_events(events: &[EventRecord], since: Micros) -> Starvation {
        Starvation::collect(events.iter().filter(|record| record.us > since))
    }

    /// Collects the periods in which one node waited for a CPU, or in which we could not reach it.
    pub fn of_node(events: &[EventRecord], node: NodeId) -> Starvation {
        Starvation::collect(events.iter().filter(|record| match record.event {
            Event::NodeStarved { node: starved, .. } => starved == node,
            ref event => matches!(event, Event::PortForwardBroken(_)),
        }))
    }

    fn collect<'e>(later: impl Iterator<Item = &'e EventRecord> + Clone) -> Starvation {
        let periods: Vec<Period> = later.clone().filter_map(Period::from_event).collect();
        let longest = periods.iter().map(|period| period.window.length()).max();
        let has_broken_forward =
            later.into_iter().any(|record| matches!(record.event, Event::PortForwardBroken(_)));
        Starvation { periods, longest: longest.unwrap_or_default(), has_broken_forward }
    }

    /// Returns the starved time within a wait that timed out, if it's enough that the store may
    /// just have been late. In that case, missing the limit proves nothing.
    pub fn explains(&self, wait: Window) -> Option<Micros> {
        let starved = self.within(wait);
        (starved.as_secs_f64() > RELEVANT_SHARE * wait.length().as_secs_f64()).then_some(starved)
    }

    /// Returns the starved time within a window, capped at the window's length.
    pub fn within(&self, window: Window) -> Micros {
        let latest_end = Micros(window.to.0.saturating_add(self.longest.0));
        let first = self.periods.partition_point(|period| period.window.to <= window.from);
        let near = self.periods[first..].iter().take_while(|period| period.window.to <= latest_end);

        Micros(near.map(|period| period.starved_within(window)).sum()).min(window.length())
    }

    /// Returns the maximum starved time in any window of this length.
    pub fn at_most_in(&self, length: Micros) -> Micros {
        let starts = self.periods.iter().map(|period| period.window.from);
        let windows =
            starts.map(|from| Window { from, to: Micros(from.0.saturating_add(length.0)) });
        windows.map(|window| self.within(window)).max().unwrap_or_default()
    }
}

/// Returns whether the other nodes served requests during `period`, and responded to nearly all of them
/// within half the `timeout`. The machine then had enough CPU time for us and for them.
pub fn has_prompt_peers(history: &History, node: NodeId, period: Window, timeout: Micros) -> bool {
    let is_elsewhere = |sent: &&Operation| sent.first_node().is_some_and(|other| other != node);
    let sent = history.operations.iter().filter(|sent| period.contains(sent.invoked.at));
    let others = sent.filter(is_elsewhere).filter(|sent| !sent.is_standing());

    let (mut ended, mut prompt, mut has_served) = (0, 0, false);
    for (sent, end) in others.filter_map(|sent| Some((sent, sent.completed?))) {
        ended += 1;
        prompt += usize::from((end.at - sent.invoked.at).0 < timeout.0 / 2);
        has_served |= sent.reply().is_some();
    }
    has_served && 10 * prompt >= 9 * ended
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intervals_within_one_window_add_up() {
        let starved =
            |us, length| EventRecord { us: Micros(us), event: Event::Starved(Micros(length)) };
        let events = [starved(50, 40), starved(200, 100), starved(300, 50), starved(900, 60)];
        let starvation = Starvation::from_events(&events, Micros(60));
        assert_eq!(starvation.at_most_in(Micros(30)), Micros(30));
        assert_eq!(starvation.at_most_in(Micros(200)), Micros(150));
        assert_eq!(starvation.at_most_in(Micros(5_000)), Micros(210));
    }

    #[test]
    fn a_node_is_excused_only_while_it_waits_for_a_processor() {
        let event =
            Event::NodeStarved { node: NodeId(1), waited: Micros(800), during: Micros(1_000) };
        let starvation =
            Starvation::from_events(&[EventRecord { us: Micros(1_000), event }], Micros(0));
        let explains =
            |from, to| starvation.explains(Window { from: Micros(from), to: Micros(to) });

        assert_eq!(explains(500, 1_500), Some(Micros(400)));
        assert_eq!(explains(0, 10_000), None, "it was idle for most of the wait");
        assert_eq!(explains(1_000, 2_000), None, "it had waited only earlier");
    }
}
