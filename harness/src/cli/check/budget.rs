//! Enforces `--budget` on a checker's search, and shows its progress in a terminal.

use std::cell::RefCell;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use consistency_checker::search::{Budget, Progress};
use splitbrain_config::units::Time;

/// How often we update the status line, and how long we wait before first showing it.
const INTERVAL: Duration = Duration::from_secs(1);

/// Calls `judge` with a time limit of `budget`.
pub(super) fn within<T>(budget: Time, judge: impl FnOnce(Budget<'_>) -> T) -> T {
    let began = Instant::now();
    let line = RefCell::new(StatusLine::new(began, budget));

    // The search continues as long as this closure returns true.
    let observer = move |progress: Option<Progress>| {
        if let Some(progress) = progress {
            line.borrow_mut().update(progress);
        }
        began.elapsed() < budget.duration()
    };
    judge(Budget::observed(&observer))
}

/// A status line that is overwritten in place and erased at the end.
struct StatusLine {
    /// When the search started.
    began: Instant,
    budget: Time,
    /// Without a terminal, the line is never shown.
    has_terminal: bool,
    /// When we last updated the line.
    updated: Instant,
    is_shown: bool,
}

impl StatusLine {
    fn new(began: Instant, budget: Time) -> StatusLine {
        let has_terminal = io::stderr().is_terminal();
        StatusLine { began, budget, has_terminal, updated: began, is_shown: false }
    }

    fn update(&mut self, Progress { explained, of }: Progress) {
        if !self.has_terminal || self.updated.elapsed() < INTERVAL {
            return;
        }
        self.updated = Instant::now();
        self.is_shown = true;

        let seconds = self.began.elapsed().as_secs();
        let budget = self.budget;
        write!(
            io::stderr().lock(),
            "\r\x1b[Ksearching for an order: {explained} of {of} responses explained, {seconds} s \
             of {budget}"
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
