//! Reads the assertions that nodes and commands write in the Antithesis SDK format.
//!
//! [`files`] gives each process start its own directory, `line` parses one line, and [`Assertions`]
//! turns the lines into events. The format has no timestamps, so we read the files as they grow and
//! timestamp the lines ourselves.
//!
//! We only record the first time an assertion reaches each state. For example, if "balance is never
//! negative" holds 1,000 times during the load and then fails twice, we emit two events: one that
//! it held, and one that it failed.

pub mod files;
mod line;

pub use self::files::{FILE, Tails};

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use splitbrain_record::{Assertion, AssertionState, Event, Reporter};
use splitbrain_results::logs::printable;
use tokio::sync::watch;

use self::line::Message;
use crate::events::EventLog;

/// Once we have seen this many distinct messages, we only record new ones if they are failures.
const MESSAGES_MAX: usize = 2_000;
/// How many more failures we record beyond that limit.
const EXTRA_FAILURES: usize = 100;

/// Collects a run's assertions. Memory use doesn't grow with the number of lines.
pub struct Assertions {
    events: Arc<EventLog>,
    recorded: Mutex<Recorded>,
    /// The messages that we record even beyond [`MESSAGES_MAX`].
    required: BTreeSet<String>,
    is_setup_complete: watch::Sender<bool>,
    quiet_until: watch::Sender<Instant>,
}

/// The state of the process whose files we are reading.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Writer {
    /// The process is running, so a line only counts once it ends in a newline.
    Running,
    /// The process has exited, so the last line needs no newline.
    Exited,
    /// Like `Exited`, but our signal may have cut off the last line.
    Killed,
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
    pub fn new(events: Arc<EventLog>, required: BTreeSet<String>) -> Assertions {
        Assertions {
            events,
            recorded: Mutex::default(),
            required,
            is_setup_complete: watch::Sender::new(false),
            quiet_until: watch::Sender::new(Instant::now()),
        }
    }

    /// Records the new lines in one process's files. This blocks.
    pub fn read(&self, files: &mut Tails, reporter: Reporter, writer: Writer) {
        for file in files.all() {
            let path = file.path().to_path_buf();
            for chunk in file.chunks(writer != Writer::Running) {
                for line in String::from_utf8_lossy(&chunk).split_inclusive('\n') {
                    self.read_line(line, &path, reporter, writer);
                }
            }
        }
    }

    fn read_line(&self, line: &str, file: &Path, reporter: Reporter, writer: Writer) {
        match line::parse(line, reporter) {
            Ok(Some(Message::Assertion(report))) => self.record(report),
            Ok(Some(Message::SetupComplete)) => _ = self.is_setup_complete.send_replace(true),
            Ok(Some(Message::StopFaults(time))) => {
                self.quiet_until.send_modify(|until| *until = (Instant::now() + time).max(*until));
            }
            Ok(None) => {}
            Err(_) if writer == Writer::Killed && !line.ends_with('\n') => {}
            // Programs may also keep their own logs in the output directory.
            Err(_) if !file.ends_with(files::FILE) && !line.contains("antithesis_assert") => {}
            Err(error) => self.record_malformed(file, line.trim_end(), &error),
        }
    }

    /// Waits until some process sends the SDK's "setup complete" message.
    pub async fn await_setup(&self) {
        self.is_setup_complete.subscribe().wait_for(|is_complete| *is_complete).await.ok();
    }

    /// Returns the time until which the workload wants faults suspended.
    pub fn quiet_until(&self) -> watch::Receiver<Instant> {
        self.quiet_until.subscribe()
    }

    /// Forgets which assertions have held, so that we record them again during the load. This lets
    /// the judge tell the load from its setup.
    pub fn begin_load(&self) {
        for states in self.recorded.lock().states.values_mut() {
            states.remove(&AssertionState::Held);
        }
    }

    /// Returns the process that first reported each failed assertion.
    pub fn failed(&self) -> Vec<Reporter> {
        self.recorded.lock().failed.clone()
    }

    fn record(&self, report: Assertion) {
        let is_failure = report.state == AssertionState::Failed;
        let limit = MESSAGES_MAX + if is_failure { EXTRA_FAILURES } else { 0 };

        let mut recorded = self.recorded.lock();
        let is_kept = recorded.states.contains_key(&report.message)
            || self.required.contains(&report.message);
        if recorded.states.len() >= limit && !is_kept {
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
