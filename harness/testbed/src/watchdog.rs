//! Watches our own instruments: the file layer, the packet switch, the tracer and the driver. When one fails,
//! the judge must know from when on it cannot blame the store.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use splitbrain_record::Event;
use splitbrain_results::secret;

use super::clock::micros;
use super::events::EventLog;

/// The time between two checks.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long a check may still succeed after a failure. Another thread or process often has to notice it first.
const DETECTION_DELAY: Duration = Duration::from_secs(1);

/// Turns the results of periodic checks into [`Event::InstrumentFailed`].
pub(crate) struct Watchdog {
    last_success: Mutex<Instant>,
    reported: Mutex<BTreeSet<String>>,
}

impl Default for Watchdog {
    fn default() -> Watchdog {
        Watchdog { last_success: Mutex::new(Instant::now()), reported: Mutex::default() }
    }
}

impl Watchdog {
    /// Runs a check, and reports its error.
    pub(crate) fn check(
        &self,
        events: &EventLog,
        check: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        check().inspect_err(|error| self.report(events, &format!("{error:#}")))?;
        *self.last_success.lock() = began;
        Ok(())
    }

    /// Reports a failure since the last successful check, unless it is known already.
    pub(crate) fn report(&self, events: &EventLog, why: &str) {
        if self.reported.lock().insert(why.to_string()) {
            let within = micros(self.last_success.lock().elapsed() + DETECTION_DELAY);
            events.emit(Event::InstrumentFailed { why: secret::masked(why), within });
        }
    }
}

/// Repeats a check until it fails, and returns the error.
pub(crate) async fn poll(check: impl Fn() -> anyhow::Result<()>) -> anyhow::Error {
    loop {
        if let Err(error) = check() {
            return error;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
