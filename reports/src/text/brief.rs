//! The one-screen summary that `run` prints: the evidence of a pass, or the cause of a failure, and
//! the commands to see either again.

use super::{
    RunDetail, answer, findings, gates, next, operations, regions, run, summary, table, theme,
    timeline, words,
};
use crate::record::{GateRecord, Purpose, RunRecord, RunResult, SuiteRecord};
use crate::units;

/// The number of failed runs that are shown. Further ones usually have the same cause.
const SHOWN_MAX: usize = 2;

pub(super) fn lines(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let mut lines = answer::section(suite, detail);
    let suite = &*answer::without_alternatives(suite);
    lines.extend(match suite.result {
        // An interrupted suite has nothing to show.
        _ if words::was_stopped(suite) => summary::verdict(suite, detail),
        // Counterexamples and timelines would push the answer off the screen.
        RunResult::Pass | RunResult::Fail if suite.has_answer => {
            [summary::verdict(suite, detail), close(suite)].concat()
        }
        RunResult::Pass => passed(suite, detail),
        _ => [summary::verdict(suite, detail), failed(suite, detail)].concat(),
    });
    // Every section begins with an empty line.
    lines.remove(0);
    lines.extend(next::again(suite));
    lines.extend(next::exit(suite.exit_code, &suite.exit_reason));
    lines
}

fn passed(suite: &SuiteRecord, detail: &dyn Fn(&RunRecord) -> Option<RunDetail>) -> Vec<String> {
    let (verdict, findings) = (summary::verdict(suite, detail), findings::section(suite, detail));
    let mut lines = match findings::come_first(suite) {
        true => [findings, verdict, tests(suite)].concat(),
        false => [verdict, tests(suite), findings].concat(),
    };
    lines.extend(close(suite));
    // Draw the timeline of the test with the most faults, or of a canary if there is no test.
    let part = |part: Purpose| suite.runs.iter().filter(move |run| run.purpose == part);
    let shown = part(Purpose::Test).rev().max_by_key(|run| words::faults_seen(run).0);
    if let Some(run) = shown.or(part(Purpose::Canary).next())
        && let Some(detail) = detail(run)
    {
        lines.extend(timeline::section_of(run, &detail));
        lines.extend(regions::section(run, &detail));
    }
    lines
}

/// A table with one row for each test.
fn tests(suite: &SuiteRecord) -> Vec<String> {
    let row = |run: &RunRecord| {
        let (seen, planned) = words::faults_seen(run);
        vec![
            run.name.clone(),
            units::count(words::successes(run)),
            if planned == 0 { "none".to_string() } else { format!("{seen} of {planned}") },
            words::finding(run),
        ]
    };
    let tests = suite.runs.iter().filter(|run| run.purpose == Purpose::Test);
    let rows: Vec<Vec<String>> = tests.map(row).collect();
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "RUNS".to_string()];
    lines.extend(table::blank(&["run", "ops ok", "faults", "found"], &rows, &[1], 0));
    lines
}

/// A table of the gates that held by a small margin.
fn close(suite: &SuiteRecord) -> Vec<String> {
    let gates = suite.runs.iter().flat_map(|run| run.gates.iter().map(move |gate| (run, gate)));
    let rows: Vec<Vec<String>> = gates
        .filter(|(_, gate)| gate.is_close)
        .map(|(run, GateRecord { name, rule, observed, .. })| {
            vec![run.name.clone(), name.clone(), rule.clone(), observed.clone()]
        })
        .collect();
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "CLOSE  gates that held with little to spare".to_string()];
    lines.extend(table::folded(&["run", "gate", "rule", "observed"], &rows));
    lines
}

fn failed(suite: &SuiteRecord, detail: &dyn Fn(&RunRecord) -> Option<RunDetail>) -> Vec<String> {
    let mut lines = Vec::new();
    let wrong: Vec<&RunRecord> =
        suite.runs.iter().filter(|run| run.result == suite.result).collect();
    for run in wrong.iter().take(SHOWN_MAX) {
        // The only run needs no name.
        if suite.runs.len() > 1 {
            lines.extend([String::new(), theme::rule(&run.name)]);
        }
        let detail = detail(run);
        lines.extend(run::shown_counterexample(run, detail.as_ref()));
        // Gates and evidence have no meaning in an aborted run.
        if run.result != RunResult::Environment {
            lines.extend(gates::not_held(run));
        }
        // The section OPERATIONS shows why too few operations succeeded.
        if run.evidence.iter().any(|evidence| evidence.name == "operations" && evidence.is_missed())
        {
            lines.extend(operations::section(run));
        }
        lines.extend(detail.iter().flat_map(|detail| timeline::section(run, detail)));
        lines.extend(next::run(suite, run));
    }
    if wrong.len() > SHOWN_MAX {
        let more = units::counted((wrong.len() - SHOWN_MAX) as u64, "run");
        lines.extend([String::new(), format!("The report has {more} more that did not pass.")]);
    }
    lines
}
