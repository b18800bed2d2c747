//! Detects when the harness is starved of CPU, by measuring how late a timer fires.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use splitbrain_record::Event;
use splitbrain_testbed::clock::micros;
use splitbrain_testbed::events::EventLog;

const TICK: Duration = Duration::from_millis(20);

/// Delays shorter than this are just normal scheduling on a busy machine.
const LATE: Duration = Duration::from_millis(50);

/// Emits an [`Event::Starved`] whenever the timer is late.
pub(crate) async fn watch(events: &EventLog) -> Infallible {
    let mut last = Instant::now();
    loop {
        tokio::time::sleep(TICK).await;
        let previous = std::mem::replace(&mut last, Instant::now());
        let since = previous.elapsed();
        if since >= TICK + LATE {
            events.emit(Event::Starved(micros(since.saturating_sub(TICK))));
        }
    }
}
