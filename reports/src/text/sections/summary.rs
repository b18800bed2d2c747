//! The overview at the top of the full report: one line for each run, and a few lines for each
//! canary.

use std::collections::BTreeMap;

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{Opinion, Purpose, RunRecord, RunResult, SuiteRecord, page, units};

use crate::text::UnfinishedSuite;
use crate::text::layout::table;
use crate::text::layout::words::{self, CountRange};

/// Renders a suite's version, seed, time, directory and host.
pub(crate) fn head(suite: &SuiteRecord) -> Vec<String> {
    let what = format!(
        "splitbrain {} · suite {} · seed {} · {} · took {}",
        suite.version,
        suite.suite,
        suite.seed,
        suite.started,
        units::duration(suite.took)
    );
    let processors = units::counted(suite.host.processors.into(), "CPU");
    let place = format!("{} · {processors} · {}", suite.directory, suite.host.kernel);

    [table::wrapped("", &what), table::wrapped("", &place)].concat()
}

/// Renders an unfinished suite's progress and its failures so far.
pub(crate) fn so_far(suite: &SuiteRecord, unfinished: &UnfinishedSuite) -> Vec<String> {
    let word = if unfinished.alive { "STILL RUNNING" } else { "ENDED EARLY" };
    let text = format!("{}: {}", process_status(unfinished), progress(suite));
    let mut lines = table::paragraph(&format!("{word}  "), &text);

    let indent = " ".repeat(word.len() + 2);
    for run in suite.runs.iter().filter(|run| run.result != RunResult::Pass) {
        lines.extend(table::wrapped(&indent, &name_and_reason(run)));
    }

    for run in &unfinished.begun {
        if unfinished.alive {
            lines.push(format!("{indent}{run} has begun"));
        } else {
            let folder = words::quoted(&format!("{}/{run}", suite.directory));
            let check = format!("splitbrain check {folder}");
            lines.push(format!("{indent}{run} was cut short; to check what it recorded:"));
            lines.extend(page::command(&format!("{indent}  "), &check));
        }
    }
    lines
}

/// Names an unfinished suite's harness process: `process 77`, or `process 77 has ended`.
fn process_status(unfinished: &UnfinishedSuite) -> String {
    let process = match unfinished.process {
        Some(process) => format!("process {process}"),
        None => "its process".to_string(),
    };
    if unfinished.alive { process } else { format!("{process} has ended") }
}

/// Counts the finished runs: `3 of 9 runs done, 1 failed so far, 1 undecided`.
fn progress(suite: &SuiteRecord) -> String {
    let finished = suite.runs.len();
    let done = match suite.not_started().len() {
        0 => format!("{} done", units::counted(finished as u64, "run")),
        rest => format!("{finished} of {} done", units::counted((finished + rest) as u64, "run")),
    };

    let failed = with_result(suite, RunResult::Fail).len();
    let failures = if failed == 0 { "none failed".to_string() } else { format!("{failed} failed") };
    let mut text = format!("{done}, {failures} so far");

    let others = finished - failed - with_result(suite, RunResult::Pass).len();
    if others > 0 {
        text.push_str(&format!(", {others} undecided"));
    }
    text
}

fn name_and_reason(run: &RunRecord) -> String {
    format!("{}: {}", run.name, run.why)
}

/// Renders the table of runs.
pub(crate) fn runs(suite: &SuiteRecord) -> Vec<String> {
    const PURPOSE_COLUMN: usize = 2;
    const TARGET_COLUMN: usize = 3;

    if suite.runs.is_empty() {
        return Vec::new();
    }
    let mut header = vec!["result", "run", "purpose", "target", "operations", "faults", "found"];
    let mut rows: Vec<Vec<String>> = suite.runs.iter().map(|run| run_row(suite, run)).collect();

    // Rather than shorten names, drop the columns that each run's own block repeats.
    for column in [TARGET_COLUMN, PURPOSE_COLUMN] {
        if !table::fits(&header, &rows) {
            table::remove_column(&mut header, &mut rows, column);
        }
    }

    let ops_column = header.len() - 3;
    table::titled("RUNS", table::blank(&header, &rows, &[ops_column], 1))
}

fn run_row(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    vec![
        words::result(run.result).to_string(),
        run.name.clone(),
        words::purpose(&run.purpose).to_string(),
        words::target_and_settings(&run.target, &suite.runs),
        units::count(words::successes(run)),
        words::faults_cell(run),
        words::finding(run),
    ]
}

/// Renders each canary's finding, and the results from its control and fault-free run.
pub(crate) fn canaries(suite: &SuiteRecord) -> Vec<String> {
    let mut lines = Vec::new();
    for group in group_repetitions(suite) {
        let first = group[0];
        lines.extend(match first.expect.anomaly() {
            Some(kind) if group.len() > 1 => repeated_canary(suite, &group, kind),
            _ => single_canary(suite, first),
        });
    }
    table::titled("CANARIES  each must fail in the predicted way", lines)
}

/// Renders the entry for a canary that is not grouped with others.
fn single_canary(suite: &SuiteRecord, canary: &RunRecord) -> Vec<String> {
    let expected = canary.expect.anomaly().map_or("fail-check", AnomalyKind::name);
    let mut lines =
        table::wrapped(&format!("  {}: ", canary.name), &canary_result(canary, expected));

    for run in &suite.runs {
        if let Purpose::Control { of } | Purpose::FaultFree { of, .. } = &run.purpose
            && *of == canary.name
        {
            lines.extend(companion_lines(run, &single_result(run)));
        }
    }
    lines
}

/// Renders the `result` for a control or a fault-free run, below its canary.
fn companion_lines(run: &RunRecord, result: &str) -> Vec<String> {
    let target = words::target_in_full(&run.target);
    let sentence = match run.purpose {
        Purpose::Control { .. } => format!("control, {target} under the same plan: {result}"),
        _ => format!("fault-free run, {target}: {result}"),
    };
    table::wrapped("    ", &sentence)
}

/// Groups together a canary's passing repetitions.
fn group_repetitions(suite: &SuiteRecord) -> Vec<Vec<&RunRecord>> {
    let mut groups: Vec<Vec<&RunRecord>> = Vec::new();
    for run in suite.runs.iter().filter(|run| run.purpose == Purpose::Canary) {
        match groups.iter_mut().find(|group| is_passed_repetition(group[0], run)) {
            Some(group) => group.push(run),
            None => groups.push(vec![run]),
        }
    }
    groups
}

/// Returns a repeated run's name without its number.
fn base_name(run: &RunRecord) -> Option<&str> {
    let (base, number) = run.name.rsplit_once('-')?;
    number.chars().all(|glyph| glyph.is_ascii_digit()).then_some(base)
}

/// Whether `other` repeats the canary `first`, and both showed the anomaly that they expect.
fn is_passed_repetition(first: &RunRecord, other: &RunRecord) -> bool {
    base_name(first).is_some()
        && base_name(first) == base_name(other)
        && first.result == RunResult::Pass
        && other.result == RunResult::Pass
        && first.target == other.target
        && first.workload == other.workload
        && first.expectation == other.expectation
        && first.expect.anomaly().is_some()
}

/// Renders the repetitions of one canary as a single entry.
fn repeated_canary(suite: &SuiteRecord, canaries: &[&RunRecord], kind: AnomalyKind) -> Vec<String> {
    let first = canaries[0];
    let last = canaries[canaries.len() - 1];
    let last_number = last.name.rsplit_once('-').map_or("", |(_, number)| number);
    let label = format!("  {} to -{last_number}: ", first.name);

    // The total includes the repetitions that did not pass.
    let all_canaries = suite.runs.iter().filter(|run| run.purpose == Purpose::Canary);
    let total = all_canaries.filter(|run| base_name(run) == base_name(first)).count();
    let text = format!(
        "{} of {} on {}, as predicted ({kind}): {}{}",
        canaries.len(),
        units::count(total as u64),
        words::target_in_full(&first.target),
        found_in_each(canaries, kind),
        confirmations(canaries)
    );

    [table::wrapped(&label, &text), combined_companions(suite, canaries)].concat()
}

/// Formats how many anomalies of one kind the runs had: `3 to 57 lost writes`.
fn found_in_each(runs: &[&RunRecord], kind: AnomalyKind) -> String {
    let count = |run: &RunRecord| words::found(&run.judgements).get(&kind).copied().unwrap_or(0);
    let mut range = CountRange::new(count(runs[0]));
    for run in &runs[1..] {
        range = range.union(CountRange::new(count(run)));
    }

    let found = range.describe(kind);
    if range.is_constant() { format!("{found} in each") } else { found }
}

/// Says how many runs the second checker confirmed. Empty if it confirmed none.
fn confirmations(runs: &[&RunRecord]) -> String {
    match runs.iter().filter(|run| is_confirmed(run)).count() {
        0 => String::new(),
        confirmed if confirmed == runs.len() => "; each confirmed by brute force".to_string(),
        confirmed => format!("; {confirmed} of them confirmed by brute force"),
    }
}

/// Renders one sentence for all the canaries' controls, and one for their fault-free runs.
fn combined_companions(suite: &SuiteRecord, canaries: &[&RunRecord]) -> Vec<String> {
    let is_canary = |name: &str| canaries.iter().any(|canary| canary.name == name);
    let mut controls = Vec::new();
    let mut fault_free = Vec::new();
    for run in &suite.runs {
        match &run.purpose {
            Purpose::Control { of } if is_canary(of) => controls.push(run),
            Purpose::FaultFree { of, .. } if is_canary(of) => fault_free.push(run),
            _ => {}
        }
    }

    let mut lines = Vec::new();
    for runs in [controls, fault_free] {
        if let Some(first) = runs.first() {
            lines.extend(companion_lines(first, &combined_result(&runs)));
        }
    }
    lines
}

/// Summarizes several controls or fault-free runs, with the faults that had no effect in them.
fn combined_result(runs: &[&RunRecord]) -> String {
    if let [only] = runs {
        return single_result(only);
    }

    let mut missed: BTreeMap<String, u64> = BTreeMap::new();
    for why in runs.iter().filter_map(|run| words::missed(run)) {
        *missed.entry(why).or_default() += 1;
    }

    let passed = runs.iter().filter(|run| run.result == RunResult::Pass).count();
    let mut text = format!("{passed} of {} passed", runs.len());
    for (why, times) in missed {
        text.push_str(&format!("; in {times} of them, not all faults took effect: {why}"));
    }
    text
}

fn is_confirmed(run: &RunRecord) -> bool {
    run.recheck.as_ref().is_some_and(|recheck| recheck.opinion == Opinion::Confirmed)
}

/// Says what a canary found, or why it did not pass.
fn canary_result(canary: &RunRecord, expected: &str) -> String {
    if canary.result != RunResult::Pass {
        return format!("{}: {}", words::result(canary.result), canary.why);
    }

    let finding = words::finding(canary);
    let target = words::target_in_full(&canary.target);
    let opinion = if is_confirmed(canary) { "; confirmed by brute force" } else { "" };
    format!("{finding} on {target}, as predicted ({expected}){opinion}")
}

fn single_result(run: &RunRecord) -> String {
    match run.result {
        RunResult::Pass => match words::missed(run) {
            Some(missed) => format!("passed, although not all faults took effect: {missed}"),
            None => "passed".to_string(),
        },
        other => format!("{}: {}", words::result(other), run.why),
    }
}

fn with_result(suite: &SuiteRecord, result: RunResult) -> Vec<&RunRecord> {
    suite.runs.iter().filter(|run| run.result == result).collect()
}
