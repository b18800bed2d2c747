//! The interface for tests: a recorder, the specifications that its calls can be checked against, and a report.

mod excerpt;
mod model;
mod recorder;
mod report;
mod request;
#[cfg(test)]
mod tests;

pub use model::{Model, NondeterministicModel};
pub use recorder::{Invocation, Recorder};
pub use report::Report;
pub use request::{Request, Response};

use crate::checker::search::Budget;

/// What calls with the inputs `I` and the outputs `O` can be checked against: a [`Level`](crate::Level), a
/// [`Model`] or a [`NondeterministicModel`].
pub trait Specification<I, O> {
    #[doc(hidden)]
    fn judge(&self, recorder: &Recorder<I, O>, budget: Budget<'_>) -> Report;
}

/// Checks the calls recorded so far. Those that are still open count as unknown.
///
/// A search gives up after a fixed amount of work, which takes some seconds. So the verdict does not depend
/// on the speed of the machine. A history without an answered call is undecided.
pub fn check<I, O>(specification: &impl Specification<I, O>, recorder: &Recorder<I, O>) -> Report {
    specification.judge(recorder, Budget::default())
}

/// Like [`check`], but searches for as long as `may_continue` returns `true`. It is asked many times a second.
pub fn check_while<I, O>(
    specification: &impl Specification<I, O>,
    recorder: &Recorder<I, O>,
    may_continue: impl Fn() -> bool,
) -> Report {
    specification.judge(recorder, Budget::observed(&|_| may_continue()))
}
