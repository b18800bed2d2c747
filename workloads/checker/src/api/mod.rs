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

use std::time::{Duration, Instant};

use splitbrain_history::verdict::Verdict;

use crate::search::Budget;

const TIME_LIMIT: Duration = Duration::from_secs(5);

const TOO_SLOW: &str = "write each value only once, spread the calls over more keys, or use fewer clients; \
                        `check_while` can search for longer";

/// What calls with the inputs `I` and the outputs `O` can be checked against: a [`Level`](crate::Level), a
/// [`Model`] or a [`NondeterministicModel`].
pub trait Specification<I, O> {
    #[doc(hidden)]
    fn judge(&self, recorder: &Recorder<I, O>, budget: Budget<'_>) -> Report;
}

/// Checks the calls recorded so far. Those that are still open count as unknown.
///
/// A search that takes more than five seconds ends undecided, with advice; [`check_while`] sets another limit.
/// A history without an answered call is undecided too.
pub fn check<I, O>(specification: &impl Specification<I, O>, recorder: &Recorder<I, O>) -> Report {
    let deadline = Instant::now() + TIME_LIMIT;
    let report = check_while(specification, recorder, || Instant::now() < deadline);
    if report.verdict() == Verdict::Unknown && Instant::now() >= deadline {
        return report.with_help(TOO_SLOW);
    }
    report
}

/// Like [`check`], but searches for as long as `may_continue` returns `true`. It is asked many times a second.
pub fn check_while<I, O>(
    specification: &impl Specification<I, O>,
    recorder: &Recorder<I, O>,
    may_continue: impl Fn() -> bool,
) -> Report {
    specification.judge(recorder, Budget::observed(&|_| may_continue()))
}
