//! The API for other projects' tests: a recorder, specifications to check its calls against, and a
//! report.
//!
//! For example, a test calls `recorder.invoke` before it sends a write, and `ok` when the response
//! arrives. It then records a read in the same way. If the read misses the write, `check` at the
//! linearizable level returns a failing report that shows both calls.

mod excerpt;
mod invalid_calls;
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

/// A specification for calls with input type `I` and output type `O`: a [`Level`](crate::Level), a
/// [`Model`] or a [`NondeterministicModel`].
pub trait Specification<I, O> {
    #[doc(hidden)]
    fn judge(&self, recorder: &Recorder<I, O>, budget: Budget<'_>) -> Report;
}

/// Checks the calls recorded so far. Calls that are still open count as having an unknown outcome.
///
/// If the search takes more than five seconds, the result is undecided and the report gives advice;
/// use [`check_while`] to set a different limit. The result is also undecided if no call got a
/// response.
pub fn check<I, O>(specification: &impl Specification<I, O>, recorder: &Recorder<I, O>) -> Report {
    let deadline = Instant::now() + TIME_LIMIT;
    let report = check_while(specification, recorder, || Instant::now() < deadline);
    if report.verdict() == Verdict::Unknown && Instant::now() >= deadline {
        return report.with_help(TOO_SLOW);
    }
    report
}

/// Like [`check`], but searches for as long as `may_continue` returns `true`. The closure is called
/// many times per second.
pub fn check_while<I, O>(
    specification: &impl Specification<I, O>,
    recorder: &Recorder<I, O>,
    may_continue: impl Fn() -> bool,
) -> Report {
    specification.judge(recorder, Budget::observed(&|_| may_continue()))
}
