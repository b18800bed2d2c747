//! Cuts a run off at the point where one of our own instruments failed. Only what we observed
//! before then can count against the store.
//!
//! For example, if an instrument dies at 5 s, we drop the operations sent after 5 s, and treat the
//! operations still in flight as having an unknown outcome.

use splitbrain_history::operation::{Outcome, Reason};
use splitbrain_history::{History, Micros, Operations};
use splitbrain_record::{Event, EventRecord, units};

/// Returns the run as if the first instrument failure had aborted it, or `None` if no instrument
/// failed.
pub(crate) fn before_failure(
    events: &[EventRecord],
    history: &History,
) -> Option<(Vec<EventRecord>, History)> {
    let (end, why, noticed) = events.iter().find_map(|record| match &record.event {
        Event::InstrumentFailed { why, within } => {
            Some((record.us.saturating_sub(*within), why, record.us))
        }
        _ => None,
    })?;

    // Keep the fault records, which aren't written until the load ends.
    let is_kept = |record: &&EventRecord| {
        record.us <= end
            || matches!(record.event, Event::Setup(_) | Event::FaultEnded(_) | Event::Panicked(_))
    };
    let mut events: Vec<_> = events.iter().filter(is_kept).cloned().collect();
    let why = format!("{why}\n  = note: the checks ignore everything after {}", units::moment(end));
    events.push(EventRecord { us: noticed, event: Event::Aborted(why) });
    Some((events, truncated(history, end)))
}

fn truncated(history: &History, end: Micros) -> History {
    let earlier = history.operations.iter().take_while(|operation| operation.invoked.at <= end);
    let mut operations: Vec<_> = earlier.cloned().collect();
    for operation in &mut operations {
        if operation.completed.take_if(|completed| completed.at > end).is_some() {
            operation.outcome = Outcome::Info(Reason::new("open"));
        }
    }

    let operations = Operations::in_order(operations);
    History { header: history.header.clone(), operations, complete: false }.into_truncated()
}
