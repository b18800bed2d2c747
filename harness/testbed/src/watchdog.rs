//! Watches our own instruments: the file layer, the packet switch, the tracer and the driver.
//!
//! When an instrument fails, the judge must know from what point on it can't blame the store. For
//! example, if a check succeeds at 5.0 s and the next fails at 5.2 s, we report that the failure
//! happened at some point since 4.0 s. The extra second allows for a check that succeeded before
//! anyone noticed the failure.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use splitbrain_record::Event;
use splitbrain_results::secret;

use super::clock::{micros, tick};
use super::events::EventLog;

/// How often we run the checks.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long a check may still succeed after a failure, because another thread or process often has
/// to notice the failure first.
const DETECTION_DELAY: Duration = Duration::from_secs(1);

/// Turns failed periodic checks into [`Event::InstrumentFailed`].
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

    /// Reports a failure that happened since the last successful check, unless we already reported
    /// it.
    pub(crate) fn report(&self, events: &EventLog, why: &str) {
        let ago = self.last_success.lock().elapsed();
        self.report_earlier(events, why, ago);
    }

    /// Like [`Watchdog::report`], for a failure that began this long `ago`.
    pub(crate) fn report_earlier(&self, events: &EventLog, why: &str, ago: Duration) {
        if self.reported.lock().insert(why.to_string()) {
            let within = micros(ago + DETECTION_DELAY);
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
        tick(INTERVAL).await;
    }
}
