//! Enforces `--budget` on a checker's search, and shows its progress in a terminal.

use std::cell::RefCell;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use splitbrain_workloads::checker::search::{Budget, Progress};

use crate::config::units::Time;

/// The time before the first update of the status line, and between updates.
const INTERVAL: Duration = Duration::from_secs(1);

/// Calls `judge` with a budget that ends after `budget`.
pub(super) fn within<T>(budget: Time, judge: impl FnOnce(Budget<'_>) -> T) -> T {
    let began = Instant::now();
    let updated = io::stderr().is_terminal().then_some(began);
    let line = RefCell::new(StatusLine { updated, is_shown: false });
    let observer = move |progress: Option<Progress>| {
        if let Some(progress) = progress {
            line.borrow_mut().update(progress, began, budget);
        }
        began.elapsed() < budget.duration()
    };
    judge(Budget::observed(&observer))
}

/// A status line that is overwritten in place and erased at the end.
struct StatusLine {
    /// The time of the last update; `None` without a terminal.
    updated: Option<Instant>,
    is_shown: bool,
}

impl StatusLine {
    fn update(&mut self, Progress { explained, of }: Progress, began: Instant, budget: Time) {
        let Some(updated) = self.updated.as_mut().filter(|updated| updated.elapsed() >= INTERVAL)
        else {
            return;
        };
        *updated = Instant::now();
        self.is_shown = true;
        let seconds = began.elapsed().as_secs();
        write!(
            io::stderr().lock(),
            "\r\x1b[Ksearching for an order: {explained} of {of} answers explained, {seconds} s of {budget}"
        )
        .ok();
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.is_shown {
            write!(io::stderr().lock(), "\r\x1b[K").ok();
        }
    }
}
