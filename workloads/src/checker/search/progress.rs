//! The time limit of all checkers: the caller is told how far a search has come, and may end it.
//!
//! Checkers are plain functions of a history, and this crate has no clock. So a caller who has one says
//! once, for everything that it judges, how long a search may go on.

use std::cell::RefCell;

/// How far a search has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// How many answered calls have a place in an order that was found.
    pub explained: usize,
    /// Of how many: those of one key, if keys are judged one by one.
    pub of: usize,
}

/// Is told how far a search has come, if that is known, and says whether it may go on.
type Observer = Box<dyn FnMut(Option<Progress>) -> bool>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

/// Takes the observer away again, even if a checker panics.
struct Observed;

impl Drop for Observed {
    fn drop(&mut self) {
        OBSERVER.set(None);
    }
}

/// Judges something while `observer` is told, many times a second, how far the search has come. Searches
/// go on for as long as it says so, and [`super::Budget::in_all`] does not bound them. It is told only of
/// searches of this thread.
pub fn observed<T>(
    observer: impl FnMut(Option<Progress>) -> bool + 'static,
    judge: impl FnOnce() -> T,
) -> T {
    OBSERVER.set(Some(Box::new(observer)));
    let _observed = Observed;
    judge()
}

/// Tells the observer. Gives whether the search may go on, or nothing if nobody observes it.
pub(super) fn may_go_on(progress: Progress) -> Option<bool> {
    OBSERVER.with_borrow_mut(|observer| observer.as_mut().map(|observer| observer(Some(progress))))
}

/// Whether the caller's time limit is over. Every loop that can take more than about linear time asks,
/// and then ends with what is proven so far. Never true without an observer.
pub(in crate::checker) fn is_time_over() -> bool {
    OBSERVER.with_borrow_mut(|observer| observer.as_mut().is_some_and(|observer| !observer(None)))
}
