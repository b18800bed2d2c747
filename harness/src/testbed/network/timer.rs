//! A clock for delays: wakes at an instant, some ten microseconds late, where the runtime's own
//! timer rounds up to its next whole millisecond.
//!
//! One thread for the whole process, started with the first delay, sleeps on a condition variable
//! until the next instant (a futex with a timeout in nanoseconds; prctl(2), `PR_SET_TIMERSLACK`).
//! Used by [`pump`](super::pump) alone, for bytes that are to be late.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::thread;
use std::time::Instant;

use tokio::sync::oneshot;

/// Waits until an instant. Dropping it before costs nothing but an entry until then.
pub(crate) fn at(instant: Instant) -> oneshot::Receiver<()> {
    static THREAD: Once = Once::new();
    THREAD.call_once(|| {
        let thread = thread::Builder::new().name("delays".to_string()).spawn(serve);
        thread.expect("a process that runs a cluster can start one more thread");
    });
    let (wake, woken) = oneshot::channel();
    let mut alarms = alarms();
    alarms.count += 1;
    let place = (instant, alarms.count);
    alarms.waiting.insert(place, wake);
    let is_next = alarms.waiting.keys().next() == Some(&place);
    drop(alarms);
    if is_next {
        CHANGED.notify_one();
    }
    woken
}

struct Alarms {
    /// By their instants, and of two for the same instant by their number.
    waiting: BTreeMap<(Instant, u64), oneshot::Sender<()>>,
    /// How many there ever were.
    count: u64,
}

static ALARMS: Mutex<Alarms> = Mutex::new(Alarms { waiting: BTreeMap::new(), count: 0 });

/// Told when another alarm is the next one.
static CHANGED: Condvar = Condvar::new();

fn alarms() -> MutexGuard<'static, Alarms> {
    ALARMS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve() {
    // Fifty microseconds otherwise. Refused only where there is no such thing.
    let _ = nix::sys::prctl::set_timerslack(1);
    let mut alarms = alarms();
    loop {
        let now = Instant::now();
        while let Some(next) = alarms.waiting.first_entry()
            && next.key().0 <= now
        {
            // Who waited may have gone.
            let _ = next.remove().send(());
        }
        alarms = match alarms.waiting.keys().next().map(|(instant, _)| *instant - now) {
            Some(time) => {
                let waited = CHANGED.wait_timeout(alarms, time);
                waited.unwrap_or_else(PoisonError::into_inner).0
            }
            None => CHANGED.wait(alarms).unwrap_or_else(PoisonError::into_inner),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn alarms_ring_in_the_order_of_their_instants_and_never_early() {
        let now = Instant::now();
        let late = at(now + Duration::from_millis(12));
        let soon = at(now + Duration::from_millis(3));
        soon.await.unwrap();
        assert!(now.elapsed() >= Duration::from_millis(3));
        late.await.unwrap();
        assert!(now.elapsed() >= Duration::from_millis(12));
    }
}
