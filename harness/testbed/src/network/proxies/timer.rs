//! A timer for link delays that is precise to tens of microseconds. Tokio's own timer rounds up to
//! whole milliseconds.
//!
//! One thread per process, started on first use, waits on a condition variable until the next
//! deadline (a futex with a timeout in nanoseconds; see `PR_SET_TIMERSLACK` in prctl(2)).

use std::collections::BTreeMap;
use std::sync::Once;
use std::thread;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

/// Returns a receiver that completes at `instant`. It is fine to drop it before then.
pub(super) fn at(instant: Instant) -> oneshot::Receiver<()> {
    static THREAD: Once = Once::new();
    THREAD.call_once(|| {
        let thread = thread::Builder::new().name("delays".to_string()).spawn(serve);
        thread.expect("a process that runs a cluster can start one more thread");
    });

    let (wake, woken) = oneshot::channel();
    let is_next = ALARMS.lock().add(instant, wake);
    if is_next {
        CHANGED.notify_one();
    }
    woken
}

struct Alarms {
    /// The pending alarms, by deadline and sequence number.
    waiting: BTreeMap<(Instant, u64), oneshot::Sender<()>>,
    /// The last sequence number.
    count: u64,
}

impl Alarms {
    /// Adds an alarm, and returns whether it is the earliest.
    fn add(&mut self, deadline: Instant, wake: oneshot::Sender<()>) -> bool {
        self.count += 1;
        let key = (deadline, self.count);
        self.waiting.insert(key, wake);
        self.waiting.keys().next() == Some(&key)
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.waiting.keys().next().map(|(deadline, _)| *deadline)
    }

    fn fire_due(&mut self, now: Instant) {
        while let Some(next) = self.waiting.first_entry()
            && next.key().0 <= now
        {
            // The receiver may have been dropped.
            let _ = next.remove().send(());
        }
    }
}

static ALARMS: Mutex<Alarms> = Mutex::new(Alarms { waiting: BTreeMap::new(), count: 0 });

/// Notified when the earliest deadline changes.
static CHANGED: Condvar = Condvar::new();

fn serve() {
    // The default slack is 50 microseconds, which is acceptable if this fails.
    let _ = nix::sys::prctl::set_timerslack(1);

    let mut alarms = ALARMS.lock();
    loop {
        alarms.fire_due(Instant::now());
        match alarms.next_deadline() {
            Some(deadline) => _ = CHANGED.wait_until(&mut alarms, deadline),
            None => CHANGED.wait(&mut alarms),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn alarms_fire_in_order_and_never_early() {
        let now = Instant::now();
        let late = at(now + Duration::from_millis(12));
        let soon = at(now + Duration::from_millis(3));
        soon.await.unwrap();
        assert!(now.elapsed() >= Duration::from_millis(3));
        late.await.unwrap();
        assert!(now.elapsed() >= Duration::from_millis(12));
    }
}
