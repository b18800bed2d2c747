//! Tells a slow store from a stalled one.
//!
//! The gate `progress` lets a write wait far longer than a client's timeout. If a store needed 2 s
//! for each request and every client gave up after 500 ms, we would see no acknowledgement, and
//! blame the store for our own impatience. So some clients wait longer the longer an outage lasts.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// An outage of fewer timeouts than this is probably an election.
const TIMEOUTS_BEFORE_BACKOFF: u32 = 4;

/// Chooses the timeout of a workload's patient clients.
pub(crate) struct Patience {
    usual: Duration,
    longest: Duration,
    /// When the first request since the last acknowledged write got no response.
    first_miss: Mutex<Option<Instant>>,
}

impl Patience {
    pub(crate) fn new(usual: Duration, longest: Duration) -> Patience {
        Patience { usual, longest: longest.max(usual), first_miss: Mutex::default() }
    }

    pub(crate) fn note_acknowledgement(&self) {
        *self.first_miss.lock() = None;
    }

    /// Notes that a request got no response, and returns the timeout for the client's next ones.
    pub(crate) fn after_miss(&self) -> Duration {
        let outage = self.usual + self.first_miss.lock().get_or_insert_with(Instant::now).elapsed();
        if outage < TIMEOUTS_BEFORE_BACKOFF * self.usual {
            return self.usual;
        }
        outage.min(self.longest)
    }
}
