//! Remembers the panics of all threads. A run can survive one, because tasks are joined and checkers are
//! guarded, but it must not pass.

use std::sync::{Mutex, MutexGuard, PoisonError};

static MESSAGES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Notes a panic. The panic hook calls this.
pub fn record(message: String) {
    messages().push(message);
}

/// Returns the number of panics so far.
pub fn count() -> usize {
    messages().len()
}

/// Returns the first panic since [`count`] returned `earlier`. It may stem from a parallel run.
pub(crate) fn first_after(earlier: usize) -> Option<String> {
    messages().get(earlier).cloned()
}

fn messages() -> MutexGuard<'static, Vec<String>> {
    MESSAGES.lock().unwrap_or_else(PoisonError::into_inner)
}
