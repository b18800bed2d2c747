//! Finds the log lines that set one of a suite's failed runs apart.
//!
//! We rule out every line that a passing run of the same target also has, and every line that the run
//! itself logged before its first fault. If no run passed, only the second rule applies.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeSet, HashMap, HashSet};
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

/// Compares one suite's failed runs with its passing runs, whose logs it reads only once.
pub struct LogComparison<'s> {
    suite: &'s SuiteDirectory,
    runs: OnceCell<Vec<RunRecord>>,
    /// By the target's name.
    usual: RefCell<HashMap<String, UsualLines>>,
}

/// The lines in one target's passing runs.
#[derive(Default)]
struct UsualLines {
    patterns: HashSet<LinePattern>,
    runs: u64,
}

impl LogComparison<'_> {
    /// Reads nothing until a run has failed.
    pub fn new(suite: &SuiteDirectory) -> LogComparison<'_> {
        LogComparison { suite, runs: OnceCell::new(), usual: RefCell::default() }
    }

    /// Returns the lines that only `run` has: errors first, and then the earliest. Returns `None` if it
    /// did not fail, has no logs, or there is nothing to compare it with.
    pub fn unusual_lines(&self, run: &RunRecord) -> Option<UnusualLines> {
        if run.result != RunResult::Fail {
            return None;
        }

        // If the failure needed no fault, the run had no healthy beginning.
        let failures = || run.workloads().flat_map(RunRecord::failures);
        let first_fault = run.faults.iter().filter_map(|fault| fault.requested).min();
        let healthy_until = first_fault.filter(|_| failures().all(|finding| !finding.is_baseline));
        let mut lines = new_lines(&self.suite.run(&run.directory), run, healthy_until).ok()?;

        // A fatal line is quoted with its crash.
        for message in failures().filter_map(|finding| finding.message.as_deref()) {
            lines.retain(|own, line| *own != pattern(message) && !message.contains(&line.text));
        }

        let passing_runs = self.rule_out_usual(&mut lines, &run.target.name);
        if passing_runs == 0 && healthy_until.is_none() {
            return None;
        }

        let mut lines: Vec<UnusualLine> = lines.into_values().collect();
        lines.sort_by_cached_key(|line| (!is_error(&line.text), line.at, line.text.clone()));
        lines.truncate(LINES_QUOTED);
        Some(UnusualLines { passing_runs, lines })
    }

    /// Removes the lines that passing runs have too, and returns how many runs we compared with.
    fn rule_out_usual(&self, lines: &mut Candidates, target: &str) -> u64 {
        let read_runs =
            || self.suite.read_summary().map(|summary| summary.runs).unwrap_or_default();
        let mut all = self.usual.borrow_mut();
        let usual = all
            .entry(target.to_string())
            .or_insert_with(|| usual_lines(self.suite, self.runs.get_or_init(read_runs), target));

        lines.retain(|pattern, _| !usual.patterns.contains(pattern));
        usual.runs
    }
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

/// Reads the logs of a target's passing runs.
fn usual_lines(suite: &SuiteDirectory, runs: &[RunRecord], target: &str) -> UsualLines {
    // A canary or a known bug passes, although the store went wrong.
    let own = runs.iter().filter(|run| run.target.name == target);
    let (mut passed, others): (Vec<_>, Vec<_>) = own.partition(|run| {
        run.result == RunResult::Pass
            && run.purpose != Purpose::Canary
            && run.workloads().all(|workload| workload.findings.is_empty())
    });

    // Runs with the same kinds of fault as the failed runs rule out the most.
    let failed = others.iter().filter(|run| run.result == RunResult::Fail);
    let kinds: BTreeSet<_> = failed.flat_map(|run| &run.faults).map(|fault| fault.kind).collect();
    passed.sort_by_key(|run| !run.faults.iter().any(|fault| kinds.contains(&fault.kind)));

    let mut usual = UsualLines::default();
    let mut bytes = 0;
    for run in passed {
        let read = for_each_message(&suite.run(&run.directory), run, |_, _, text| {
            bytes += text.len();
            usual.patterns.insert(pattern(text));
        });
        usual.runs += u64::from(read.is_ok());
        if bytes >= COMPARED_MAX {
            break;
        }
    }
    usual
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
