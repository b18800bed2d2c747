//! Reports a panic in any thread as a Splitbrain bug, and remembers that it happened.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Display;

use splitbrain_runner::panics;

use super::screen::eprint;

/// Replaces the default panic hook.
pub(super) fn install_hook() {
    std::panic::set_hook(Box::new(|panic| {
        panics::record(panic.to_string().replace('\n', " "));
        eprint(&report(panic));
    }));
}

/// Formats a panic with its backtrace, regardless of `RUST_BACKTRACE`. A run's timing can't be
/// reproduced, so we may not get a second chance.
fn report(panic: &dyn Display) -> String {
    let backtrace = Backtrace::force_capture();
    match backtrace.status() {
        BacktraceStatus::Captured => format!("error: a bug in splitbrain: {panic}\n{backtrace}"),
        _ => format!("error: a bug in splitbrain: {panic}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_backtrace_names_our_functions() {
        let report = super::report(&"index out of bounds");
        assert!(
            report.starts_with("error: a bug in splitbrain: index out of bounds\n"),
            "{report}"
        );
        assert!(report.contains("a_backtrace_names_our_functions"), "{report}");
    }
}
