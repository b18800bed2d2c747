//! Notices when Splitbrain itself does not get to run, by how late a timer fires.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use splitbrain_reports::record::Event;

use crate::testbed::clock::micros;
use crate::testbed::events::EventLog;

const TICK: Duration = Duration::from_millis(20);

/// A shorter delay is an ordinary turn of the scheduler on a busy machine.
const LATE: Duration = Duration::from_millis(50);

/// Reports an [`Event::Starved`] whenever a timer is late.
pub(super) async fn watch(events: &EventLog) -> Infallible {
    let mut last = Instant::now();
    loop {
        tokio::time::sleep(TICK).await;
        let since = std::mem::replace(&mut last, Instant::now()).elapsed();
        if since >= TICK + LATE {
            events.emit(Event::Starved(micros(since.saturating_sub(TICK))));
        }
    }
}
