//! Records panics from all threads. A run can survive a panic, because we join tasks and guard
//! checkers, but it must not pass.

use parking_lot::Mutex;

static MESSAGES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Notes a panic. The panic hook calls this.
pub fn record(message: String) {
    MESSAGES.lock().push(message);
}

/// Returns the number of panics so far.
pub fn count() -> usize {
    MESSAGES.lock().len()
}

/// Returns the first panic since [`count`] returned `earlier`. It may come from a parallel run.
pub(crate) fn first_after(earlier: usize) -> Option<String> {
    MESSAGES.lock().get(earlier).cloned()
}
