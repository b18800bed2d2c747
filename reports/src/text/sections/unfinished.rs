//! How far a suite has come, which replaces the verdict until the suite has finished.

use splitbrain_record::{RunResult, SuiteRecord, units};

use crate::text::layout::document::Document;
use crate::text::layout::words;

/// A suite that is still running, or whose harness was killed.
#[derive(Clone, Debug)]
pub struct UnfinishedSuite {
    /// The harness's process ID, if known.
    pub process: Option<u32>,
    /// Whether the harness is still running.
    pub alive: bool,
    /// The directories for runs that started but didn't finish, relative to the suite's directory.
    pub begun: Vec<String>,
}

pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord, unfinished: &UnfinishedSuite) {
    let process =
        unfinished.process.map_or("its process".to_string(), |id| format!("process {id}"));
    if unfinished.alive {
        doc.paragraph("STILL RUNNING  ", &format!("{process}: {}", progress(suite)));
        doc.items("  ", unfinished.begun.iter().map(|run| format!("{run} has begun")));
        return;
    }

    doc.paragraph("ENDED EARLY  ", &format!("{process} has ended: {}", progress(suite)));
    for run in &unfinished.begun {
        let folder = words::quoted(&format!("{}/{run}", suite.directory));
        doc.item("  ", &format!("{run} was cut short; to check what it recorded:"));
        doc.command("    ", &format!("splitbrain check {folder}"));
    }
}

/// Counts the finished runs: `3 of 9 runs done, 1 failed so far, 1 undecided`.
fn progress(suite: &SuiteRecord) -> String {
    let finished = suite.runs.len();
    let done = match suite.not_started().len() {
        0 => format!("{} done", units::counted(finished as u64, "run")),
        rest => format!("{finished} of {} done", units::counted((finished + rest) as u64, "run")),
    };

    let count = |result| suite.runs.iter().filter(|run| run.result == result).count();
    let failed = count(RunResult::Fail);
    let failures = if failed == 0 { "none failed".to_string() } else { format!("{failed} failed") };
    let mut text = format!("{done}, {failures} so far");

    let others = finished - failed - count(RunResult::Pass);
    if others > 0 {
        text.push_str(&format!(", {others} undecided"));
    }
    text
}
