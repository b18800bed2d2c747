//! Finds the log lines that set one of a suite's failed runs apart.
//!
//! We rule out every line that a passing run of the same target also has, and every line that the run
//! itself logged before its first fault. If no run passed, only the second rule applies.

use std::collections::{HashMap, HashSet};
use std::io;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::END;
use splitbrain_record::{Purpose, RunRecord, RunResult, UnusualLine, UnusualLines};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::log_index;
use splitbrain_testbed::host::log_tail::is_error;

use super::LINES_QUOTED;
use super::log_lines::{is_message, pattern, quote};
use crate::campaign::trial::LinePattern;

/// How many different lines we remember from the failed run, before and after its first fault.
const PATTERNS_MAX: usize = 10_000;

/// Once we have read this many bytes from passing runs, we compare with no further run.
const COMPARED_MAX: usize = 32 << 20;

type Candidates = HashMap<LinePattern, UnusualLine>;

/// Returns the lines that only `run` has: errors first, and then the earliest. Returns `None` if it
/// did not fail, has no logs, or there is nothing to compare it with.
pub fn unusual_lines(suite: &SuiteDirectory, run: &RunRecord) -> Option<UnusualLines> {
    if run.result != RunResult::Fail {
        return None;
    }

    // If the failure needed no fault, the run had no healthy beginning.
    let failures = || run.workloads().flat_map(RunRecord::failures);
    let first_fault = run.faults.iter().filter_map(|fault| fault.requested).min();
    let healthy_until = first_fault.filter(|_| failures().all(|finding| !finding.is_baseline));
    let mut lines = new_lines(&suite.run(&run.directory), run, healthy_until).ok()?;

    // A fatal line is quoted with its crash.
    for message in failures().filter_map(|finding| finding.message.as_deref()) {
        lines.retain(|own, line| *own != pattern(message) && !message.contains(&line.text));
    }

    let passing_runs = rule_out_usual(&mut lines, suite, run);
    if passing_runs == 0 && healthy_until.is_none() {
        return None;
    }

    let mut lines: Vec<UnusualLine> = lines.into_values().collect();
    lines.sort_by_cached_key(|line| (!is_error(&line.text), line.at, line.text.clone()));
    lines.truncate(LINES_QUOTED);
    Some(UnusualLines { passing_runs, lines })
}

/// Returns a run's lines, except for those that it had already logged before `healthy_until`.
fn new_lines(
    directory: &RunDirectory,
    run: &RunRecord,
    healthy_until: Option<Micros>,
) -> io::Result<Candidates> {
    let mut usual = HashSet::new();
    let mut lines = Candidates::new();
    for_each_message(directory, run, |at, node, text| {
        let pattern = pattern(text);
        if healthy_until.is_some_and(|fault| at < fault) {
            if usual.len() < PATTERNS_MAX {
                usual.insert(pattern);
            }
        } else if let Some(line) = lines.get_mut(&pattern) {
            line.count += 1;
        } else if !usual.contains(&pattern) && lines.len() < PATTERNS_MAX {
            lines.insert(
                pattern,
                UnusualLine { at, node, text: quote(without_timestamp(text)), count: 1 },
            );
        }
    })?;

    // We can't call a line new if we have forgotten some of the earlier ones.
    if usual.len() == PATTERNS_MAX {
        lines.clear();
    }
    Ok(lines)
}

/// Removes the lines that passing runs have too, and returns how many runs we compared with.
fn rule_out_usual(lines: &mut Candidates, suite: &SuiteDirectory, failed: &RunRecord) -> u64 {
    // A canary or a known bug passes, although the store went wrong.
    let mut passed = suite.read_summary().map(|summary| summary.runs).unwrap_or_default();
    passed.retain(|run| {
        run.result == RunResult::Pass
            && run.purpose != Purpose::Canary
            && run.target.name == failed.target.name
            && run.workloads().all(|workload| workload.findings.is_empty())
    });

    // Runs with the same kinds of fault rule out the most.
    let is_shared = |kind| failed.faults.iter().any(|fault| fault.kind == kind);
    passed.sort_by_key(|run| !run.faults.iter().any(|fault| is_shared(fault.kind)));

    let mut compared = 0;
    let mut bytes = 0;
    for run in &passed {
        let read = for_each_message(&suite.run(&run.directory), run, |_, _, text| {
            bytes += text.len();
            lines.remove(&pattern(text));
        });
        compared += u64::from(read.is_ok());
        if bytes >= COMPARED_MAX {
            break;
        }
    }
    compared
}

/// Removes a leading date and time, since reports give the time in the run.
fn without_timestamp(line: &str) -> &str {
    let is_stamp = |word: &str| {
        word.contains([':', '-', '/'])
            && word.chars().all(|c| c.is_ascii_digit() || "TZ:-/+.,[]".contains(c))
    };

    let mut rest = line;
    while let Some((word, after)) = rest.split_once(' ')
        && is_stamp(word)
    {
        rest = after.trim_start();
    }
    rest
}

/// Visits the messages in all of a run's logs, in time order.
fn for_each_message(
    directory: &RunDirectory,
    run: &RunRecord,
    mut visit: impl FnMut(Micros, NodeId, &str),
) -> io::Result<()> {
    let nodes: Vec<NodeId> = NodeId::first(run.target.nodes).collect();
    log_index::merge(directory, &nodes, Micros(0)..=END, |at, node, line| {
        let line = String::from_utf8_lossy(line);
        if is_message(&line) {
            visit(at, node, &line);
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_timestamp_is_removed() {
        assert_eq!(without_timestamp("2027-01-09T01:31:47.35Z  WARN at 1:2"), "WARN at 1:2");
        assert_eq!(without_timestamp("2027/01/09 01:31:47 17 entries lost"), "17 entries lost");
    }
}
