//! Detects when the harness is starved of CPU, by measuring how late a timer fires.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use splitbrain_record::Event;
use splitbrain_testbed::clock::{micros, next_tick};
use splitbrain_testbed::events::EventLog;

const TICK: Duration = Duration::from_millis(20);

/// Delays shorter than this are just normal scheduling on a busy machine.
const LATE: Duration = Duration::from_millis(50);

/// Emits an [`Event::Starved`] whenever the timer is late.
pub(crate) async fn watch(events: &EventLog) -> Infallible {
    let mut now = Instant::now();
    loop {
        let due = next_tick(now, TICK);
        tokio::time::sleep_until(due.into()).await;

        now = Instant::now();
        let delay = now.saturating_duration_since(due);
        if delay >= LATE {
            events.emit(Event::Starved(micros(delay)));
        }
    }
}
