//! The verdict, which is the last line on a screen.

use splitbrain_judge::ExitCode;
use splitbrain_record::{Purpose, RunResult, SuiteRecord, page, units};

use crate::text::layout::{table, words};

/// Renders an empty line and the verdict for an exit code. The last line always has the verdict. If
/// `reason` doesn't fit there, we print it above.
pub(crate) fn lines(code: u8, reason: &str) -> Vec<String> {
    const RESULTS: [RunResult; 5] = [
        RunResult::Pass,
        RunResult::Fail,
        RunResult::Undecided,
        RunResult::Environment,
        RunResult::HarnessBug,
    ];
    let result = RESULTS.into_iter().find(|result| ExitCode::from_result(*result) as u8 == code);
    let word = result.map_or("STOPPED", words::result);

    let line = format!("{word}  {reason}");
    if line.chars().count() <= page::width() && !line.contains('\n') {
        return vec![String::new(), line];
    }

    let mut lines = vec![String::new()];
    lines.extend(reason.lines().flat_map(|line| table::wrapped("", line)));
    lines.push(format!("{word}  see above"));
    lines
}

/// Renders a suite's verdict: `FAIL  1 of 6 tests failed in 41.2 s (seed 0x43d0c3ac)`.
pub(crate) fn suite_lines(suite: &SuiteRecord) -> Vec<String> {
    if suite.is_empty_part() {
        return table::paragraph("DONE  ", &suite.exit_reason);
    }
    if is_clean_by_hand(suite) {
        let operations = units::counted(words::operations(&suite.runs[0]), "operation");
        return lines(
            suite.exit_code,
            &format!("no anomalies in {operations}, but a pass needs `splitbrain run`"),
        );
    }

    // Missing runs and interrupts can decide a suite's result even though no run has that result.
    let deciding = suite.runs.iter().filter(|run| run.result == suite.result).count();
    if words::was_stopped(suite) || deciding == 0 {
        return lines(suite.exit_code, &suite.exit_reason);
    }

    let mut text = match suite.result {
        RunResult::Pass => format!("{} passed", tests(suite)),
        _ => outcomes(suite),
    };
    text.push_str(&format!(" in {}", units::duration(suite.took)));
    match &suite.part {
        _ if suite.database.is_some() => {}
        Some(part) => {
            text.push_str(&format!(" (only part {}/{} of the suite)", part.number, part.of))
        }
        None => text.push_str(&format!(" (seed {})", suite.seed)),
    }
    [failed_tests(suite), lines(suite.exit_code, &text)].concat()
}

/// Names the failed tests if there are several, since some may have scrolled off the screen by now.
fn failed_tests(suite: &SuiteRecord) -> Vec<String> {
    let failed = suite.runs.iter().filter(|run| run.result == RunResult::Fail);
    let names: Vec<&str> = failed.map(|run| run.name.as_str()).collect();
    if names.len() < 2 {
        return Vec::new();
    }
    table::paragraph("Failed: ", &names.join(", "))
}

/// Returns whether `check` at the interactive prompt found nothing. A few operations are never
/// enough for a pass.
pub(crate) fn is_clean_by_hand(suite: &SuiteRecord) -> bool {
    matches!(&suite.runs[..], [run] if run.by_hand && run.result == RunResult::Undecided)
        && !words::was_stopped(suite)
}

/// Counts the runs that have a line on the screen.
fn tests(suite: &SuiteRecord) -> String {
    let listed = suite.runs.iter().filter(|run| {
        matches!(run.purpose, Purpose::Test | Purpose::Canary) || run.result != RunResult::Pass
    });
    match listed.count() {
        0 => units::counted(suite.runs.len() as u64, "run"),
        count => units::counted(count as u64, "test"),
    }
}

fn outcomes(suite: &SuiteRecord) -> String {
    let mut parts = Vec::new();
    for (result, verb) in [
        (RunResult::Fail, "failed"),
        (RunResult::HarnessBug, "hit a bug in Splitbrain"),
        (RunResult::Environment, "could not run"),
        (RunResult::Undecided, "ended without a verdict"),
    ] {
        match suite.runs.iter().filter(|run| run.result == result).count() {
            0 => {}
            count if parts.is_empty() => parts.push(format!("{count} of {} {verb}", tests(suite))),
            count => parts.push(format!("{count} {verb}")),
        }
    }
    let not_started = suite.not_started().len();
    if not_started > 0 {
        parts.push(format!("{not_started} did not start"));
    }
    words::row(&parts)
}
