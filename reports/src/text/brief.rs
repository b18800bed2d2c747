//! The one-screen summary that `run` prints: the evidence of a pass, or the cause of a failure, and
//! the commands to see either again.

use splitbrain_record::{
    Check, CheckName, Measurement, Metric, Purpose, RunRecord, RunResult, SuiteRecord, units,
};

use super::{
    RunDetail, answer, assertions, findings, gates, next, operations, regions, run, summary, table,
    theme, timeline, words,
};

/// The number of failed runs that are shown. Further ones usually have the same cause.
const SHOWN_MAX: usize = 2;

pub(super) fn lines(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let mut lines = answer::section(suite);

    let suite = &*answer::without_alternatives(suite);
    lines.extend(match suite.result {
        // An interrupted suite has nothing to show.
        _ if words::was_stopped(suite) => summary::verdict(suite, detail),
        // Counterexamples and timelines would push the answer off the screen.
        RunResult::Pass | RunResult::Fail if suite.has_answer => {
            [summary::verdict(suite, detail), close_gates(suite)].concat()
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
    let verdict = summary::verdict(suite, detail);
    let findings = findings::section(suite, detail);
    let mut lines = if findings::come_first(suite) {
        [findings, verdict, tests(suite)].concat()
    } else {
        [verdict, tests(suite), findings].concat()
    };
    lines.extend(close_gates(suite));

    if let Some(run) = run_to_draw(suite)
        && let Some(detail) = detail(run)
    {
        lines.extend(timeline::named_section(run, &detail));
        lines.extend(regions::section(run, &detail));
    }
    lines
}

/// Chooses the run whose timeline is shown: the first test with the most faults, or a canary if
/// there is no test.
fn run_to_draw(suite: &SuiteRecord) -> Option<&RunRecord> {
    let tests = suite.runs.iter().filter(|run| run.purpose == Purpose::Test);
    // `max_by_key` returns the last of equal elements.
    let test = tests.rev().max_by_key(|run| words::faults_seen(run).0);
    test.or_else(|| suite.runs.iter().find(|run| run.purpose == Purpose::Canary))
}

/// A table with one row for each test.
fn tests(suite: &SuiteRecord) -> Vec<String> {
    let mut rows = Vec::new();
    for run in suite.runs.iter().filter(|run| run.purpose == Purpose::Test) {
        let successes = units::count(words::successes(run));
        rows.push(vec![run.name.clone(), successes, words::faults_cell(run), words::finding(run)]);
    }
    if rows.is_empty() {
        return Vec::new();
    }

    table::titled("RUNS", table::blank(&["run", "ops ok", "faults", "found"], &rows, &[1], 0))
}

/// A table of the gates that held by a small margin.
fn close_gates(suite: &SuiteRecord) -> Vec<String> {
    let mut rows = Vec::new();
    for run in &suite.runs {
        for Check { name, rule, outcome, .. } in run.gates().filter(|gate| is_close(gate)) {
            rows.push(vec![
                run.name.clone(),
                name.to_string(),
                rule.clone(),
                outcome.text().to_string(),
            ]);
        }
    }

    let title = "CLOSE  gates that held with little to spare";
    table::folded_section(title, &["run", "gate", "rule", "observed"], &rows)
}

/// Returns whether one of the suite's gates held with a value within a fifth of its limit.
fn is_close(gate: &Check) -> bool {
    const CLOSE: f64 = 0.8;

    let (CheckName::Gate(metric), Some(measurement)) = (&gate.name, gate.measurement) else {
        return false;
    };
    let Measurement { limit, at_least, at_most, .. } = measurement;
    let is_near = match metric {
        Metric::Availability => limit > CLOSE * at_least,
        _ => at_most.is_some_and(|value| value > CLOSE * limit),
    };
    is_near && gate.outcome.is_held()
}

/// Renders the first of the runs that decided the result of a suite that did not pass.
fn failed(suite: &SuiteRecord, detail: &dyn Fn(&RunRecord) -> Option<RunDetail>) -> Vec<String> {
    let failing = summary::failing(suite);
    let mut lines = Vec::new();
    for run in failing.iter().take(SHOWN_MAX) {
        // The only run needs no name.
        if suite.runs.len() > 1 {
            lines.extend([String::new(), theme::rule(&run.name)]);
        }
        lines.extend(cause(run, detail(run).as_ref()));
        lines.extend(next::run(suite, run));
    }

    if failing.len() > SHOWN_MAX {
        let more = units::counted((failing.len() - SHOWN_MAX) as u64, "run");
        lines.extend([String::new(), format!("The report has {more} more that did not pass.")]);
    }
    lines
}

/// Renders the sections that show why a run did not pass.
fn cause(run: &RunRecord, detail: Option<&RunDetail>) -> Vec<String> {
    let mut lines = run::shown_counterexample(run, detail);
    for workload in run.workloads() {
        lines.extend(assertions::incidents(workload, summary::leading_incident(run)));
    }

    // Gates and evidence have no meaning in an aborted run.
    if run.result != RunResult::Environment {
        lines.extend(gates::not_held(run));
    }

    // The section OPERATIONS shows why too few operations succeeded.
    if run.lacks(&CheckName::Operations) {
        lines.extend(operations::section(run));
    }

    if let Some(detail) = detail {
        lines.extend(timeline::section(run, detail));
    }
    lines
}
