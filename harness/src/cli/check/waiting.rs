//! Whoever waits for a search sees how far it has come, on a terminal, and `--budget` ends it. Called by
//! `check` around everything that judges.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use splitbrain_workloads::checker::search::{Progress, observed};

use crate::config::units::Time;

/// Nobody wonders about a shorter silence, and nobody reads faster.
const EVERY: Duration = Duration::from_secs(1);

/// Judges for no longer than this, where searching takes long.
pub(super) fn judging<T>(budget: Time, judge: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let mut line = Line { told: io::stderr().is_terminal().then_some(began), is_there: false };
    let observer = move |progress: Option<Progress>| {
        if let Some(progress) = progress {
            line.tell(progress, began, budget);
        }
        began.elapsed() < budget.duration()
    };
    observed(observer, judge)
}

/// A line of the terminal that is written again and again, and is gone at the end.
struct Line {
    /// When it was written last; `None` if there is no terminal.
    told: Option<Instant>,
    is_there: bool,
}

impl Line {
    fn tell(&mut self, Progress { explained, of }: Progress, began: Instant, budget: Time) {
        let Some(told) = self.told.as_mut().filter(|told| told.elapsed() >= EVERY) else { return };
        *told = Instant::now();
        self.is_there = true;
        let seconds = began.elapsed().as_secs();
        write!(
            io::stderr().lock(),
            "\r\x1b[Ksearching for an order: {explained} of {of} answers explained, {seconds} s of {budget}"
        )
        .ok();
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.is_there {
            write!(io::stderr().lock(), "\r\x1b[K").ok();
        }
    }
}
