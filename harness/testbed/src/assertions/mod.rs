//! Reads the assertions that nodes and commands write in the format of the Antithesis SDKs.
//!
//! [`files`] gives each process start its own file, `line` parses one line, and [`Assertions`] turns the
//! lines into events. The format has no timestamps, so the files are read while they grow.

pub mod files;
mod line;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_record::{Assertion, AssertionState, Event, Reporter};

use self::files::Tail;
use crate::events::EventLog;
use crate::results::logs::printable;

/// The number of distinct messages after which only new failures are recorded.
const MESSAGES_MAX: usize = 2_000;
/// The number of further failures that are recorded then.
const EXTRA_FAILURES: usize = 100;

/// The assertions of one run. Its memory does not grow with the number of lines.
pub struct Assertions {
    events: Arc<EventLog>,
    recorded: Mutex<Recorded>,
}

#[derive(Default)]
struct Recorded {
    states: BTreeMap<String, BTreeSet<AssertionState>>,
    /// The process that reported each recorded failure.
    failed: Vec<Reporter>,
    has_malformed_line: bool,
}

impl Assertions {
    /// Creates a reader that emits to `events`.
    pub fn new(events: Arc<EventLog>) -> Assertions {
        Assertions { events, recorded: Mutex::default() }
    }

    /// Records the new lines of a file. With `is_complete`, the last line needs no newline. This blocks.
    pub fn read(&self, file: &mut Tail, reporter: Reporter, is_complete: bool) {
        let path = file.path().to_path_buf();
        for chunk in file.chunks(is_complete) {
            for text in String::from_utf8_lossy(&chunk).lines() {
                match line::parse(text, reporter) {
                    Ok(Some(report)) => self.record(report),
                    Ok(None) => {}
                    Err(error) => self.record_malformed(&path, text, &error),
                }
            }
        }
    }

    /// Records assertions again when they next hold, so that the judge can tell the load from its setup.
    pub fn begin_load(&self) {
        for states in self.recorded.lock().states.values_mut() {
            states.remove(&AssertionState::Held);
        }
    }

    /// Returns the processes that were the first to report a failure of some assertion.
    pub fn failed(&self) -> Vec<Reporter> {
        self.recorded.lock().failed.clone()
    }

    fn record(&self, report: Assertion) {
        let is_failure = report.state == AssertionState::Failed;
        let limit = MESSAGES_MAX + if is_failure { EXTRA_FAILURES } else { 0 };

        let mut recorded = self.recorded.lock();
        if recorded.states.len() >= limit && !recorded.states.contains_key(&report.message) {
            return;
        }

        let is_new =
            recorded.states.entry(report.message.clone()).or_default().insert(report.state);
        if is_new {
            recorded.failed.extend(is_failure.then_some(report.reporter));
            self.events.emit_own(Event::Assertion(report));
        }
    }

    fn record_malformed(&self, file: &Path, text: &str, error: &serde_json::Error) {
        if std::mem::replace(&mut self.recorded.lock().has_malformed_line, true) {
            return;
        }

        // The parser saw only this line, so its line number would mislead.
        let error = printable(&error.to_string().replace("at line 1 ", "at "), 200);
        let why = format!(
            "{} has a malformed assertion line ({error}): {}",
            file.display(),
            printable(text, 200)
        );
        self.events.emit_own(Event::MalformedAssertion(why));
    }
}
