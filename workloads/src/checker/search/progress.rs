//! The time limit of all checkers. The caller receives progress reports and may stop the search.
//!
//! Checkers are pure functions, and this crate has no clock. A caller with a clock installs one
//! observer for everything that it judges.

use std::cell::RefCell;

/// The progress of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of answered calls in the longest legal order found so far.
    pub explained: usize,
    /// The number of all answered calls in the current partition.
    pub of: usize,
}

/// Receives the progress, if it is known, and returns whether the search may continue.
type Observer = Box<dyn FnMut(Option<Progress>) -> bool>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

/// Removes the observer when dropped, even if a checker panics.
struct ObserverGuard;

impl Drop for ObserverGuard {
    fn drop(&mut self) {
        OBSERVER.set(None);
    }
}

/// Runs `judge`, and calls `observer` many times a second from the searches on this thread. They
/// continue as long as it returns true, regardless of [`super::Budget::in_all`].
pub fn observed<T>(
    observer: impl FnMut(Option<Progress>) -> bool + 'static,
    judge: impl FnOnce() -> T,
) -> T {
    OBSERVER.set(Some(Box::new(observer)));
    let _guard = ObserverGuard;
    judge()
}

/// Reports progress, and returns whether the search may continue; `None` without an observer.
pub(super) fn may_go_on(progress: Progress) -> Option<bool> {
    OBSERVER.with_borrow_mut(|observer| observer.as_mut().map(|observer| observer(Some(progress))))
}

/// Returns whether the caller's time limit has passed; never without an observer. Every loop that
/// can take more than about linear time must poll this, and then return what it has proven so far.
pub(in crate::checker) fn is_time_over() -> bool {
    OBSERVER.with_borrow_mut(|observer| observer.as_mut().is_some_and(|observer| !observer(None)))
}
