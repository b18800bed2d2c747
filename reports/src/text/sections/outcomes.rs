//! The line for each test:
//!
//! ```text
//! FAIL  leader-killed   1 lost write
//! PASS  leader-cut-off  162 operations, 1 fault, max downtime < 0.8 s
//! ```

use splitbrain_history::Micros;
use splitbrain_judge::verification::is_unverified;
use splitbrain_record::{Interval, Purpose, RunRecord, RunResult, SuiteRecord, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::{theme, words};

/// Adds the lines that `run` printed as the tests finished.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    let width = name_width(suite.runs.iter().map(|run| (run.title(), &run.purpose)));
    let mut lines: Vec<_> = suite.runs.iter().filter_map(|run| outcome_line(run, width)).collect();

    // A canary's control has no line of its own, but the user may have asked for just that run.
    if let ([run], []) = (&suite.runs[..], &lines[..]) {
        lines.push(format!("PASS  {}  a canary's {} run", run.name, words::purpose(&run.purpose)));
    }
    doc.gap();
    doc.code("text", lines);
}

/// Renders the line for a finished run: `PASS  leader-killed  1,345 operations, 2 faults`. Empty
/// for a canary's control or fault-free run that passed.
pub fn test_line(run: &RunRecord, name_width: usize, style: &Style) -> String {
    outcome_line(run, name_width).map(|line| theme::finish(&[line], style)).unwrap_or_default()
}

/// Like [`test_line`], but without the style.
fn outcome_line(run: &RunRecord, name_width: usize) -> Option<String> {
    let outcome = match (run.result, &run.purpose) {
        (RunResult::Pass, Purpose::Test) => effort(run),
        (RunResult::Pass, Purpose::Canary) => {
            format!("failed as expected: {}", words::finding(run))
        }
        (RunResult::Pass, _) => return None,
        (RunResult::Fail, Purpose::Canary) => "did not fail in the expected way".to_string(),
        (RunResult::Fail, _) => words::finding(run),
        // The reason is too long for this line, so we print it further down.
        _ => String::new(),
    };
    Some(format!("{}  {:name_width$}  {outcome}", words::result(run.result), run.title()))
}

/// Renders the line for a run that we will repeat because the machine was overloaded.
pub fn deferred_line(run: &RunRecord, name_width: usize, style: &Style) -> String {
    let why = "undecided while short of CPU time; will run again, alone";
    theme::finish(&[format!("BUSY  {:name_width$}  {why}", run.name)], style)
}

/// Returns how wide the name column must be in each [`test_line`] for these runs.
pub fn name_width<'r>(runs: impl Iterator<Item = (String, &'r Purpose)>) -> usize {
    let listed = runs.filter(|(_, purpose)| matches!(purpose, Purpose::Test | Purpose::Canary));
    listed.map(|(name, _)| name.len()).max().unwrap_or(0).min(26)
}

/// Counts the successful operations or, for commands, all executions. We can't just count
/// successful commands, since an endless driver does its work without ever exiting.
pub(crate) fn work_done(run: &RunRecord) -> u64 {
    if !run.commands.is_empty() {
        return words::operations(run);
    }
    run.workloads().filter(|workload| workload.commands.is_empty()).map(words::successes).sum()
}

/// Returns an outage's upper bound, if the lower bound supports it. Otherwise most of that time
/// passed without a request that could have succeeded, and the figure says nothing about the store.
fn measured_downtime(outage: Interval) -> Option<Micros> {
    const SLACK: Micros = Micros(5_000_000);
    outage.at_most.filter(|at_most| *at_most <= outage.at_least + outage.at_least + SLACK)
}

fn effort(run: &RunRecord) -> String {
    if let Some(images) = &run.crash_images {
        return images.to_string();
    }

    let (faults, _) = words::faults_seen(run);
    let mut text = format!(
        "{}, {}",
        units::counted(work_done(run), words::unit_of_load(&[run])),
        units::counted(faults, "fault")
    );

    let known = run.known_bugs_seen();
    if !known.is_empty() {
        text.push_str(&format!(", {}", units::counted(known.len() as u64, "known bug")));
        text.push_str(if is_unverified(run) { ", nothing verified" } else { "" });
    } else if let Some(longest) = run.unavailability.and_then(measured_downtime) {
        let rounded_up = Micros((longest.0 / 100_000 + 1) * 100_000);
        text.push_str(&format!(", max downtime < {}", words::seconds(rounded_up)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_downtime_is_printed_only_if_requests_failed_for_much_of_it() {
        let seconds = |count: u64| Micros(count * 1_000_000);
        let printed = |at_least, at_most| {
            measured_downtime(Interval {
                at_least: seconds(at_least),
                at_most: Some(seconds(at_most)),
            })
        };

        assert_eq!(printed(0, 1), Some(seconds(1)));
        assert_eq!(printed(18, 21), Some(seconds(21)));
        assert_eq!(printed(2, 114), None);
    }
}
