//! The verdict, which is the last line on a screen.

use splitbrain_record::{ExitCode, Purpose, RunRecord, RunResult, SuiteRecord, page, units};

use super::findings;
use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::words;

/// Renders an empty line and the verdict for an exit code.
pub fn verdict(code: u8, reason: &str, style: &Style) -> String {
    let mut doc = Document::default();
    last_line(&mut doc, code, reason);
    format!("\n{}", doc.text(style))
}

/// Adds the verdict for an exit code. If `reason` doesn't fit on that line, we put it above.
pub(crate) fn last_line(doc: &mut Document, code: u8, reason: &str) {
    const RESULTS: [RunResult; 5] = [
        RunResult::Pass,
        RunResult::Fail,
        RunResult::Undecided,
        RunResult::Environment,
        RunResult::HarnessBug,
    ];
    let result = RESULTS.into_iter().find(|result| ExitCode::from_result(*result) as u8 == code);
    let word = result.map_or("STOPPED", words::result);

    let label = format!("{word}  ");
    doc.gap();
    if label.len() + reason.chars().count() <= page::width() && !reason.contains('\n') {
        doc.item(&label, reason);
    } else {
        doc.items("", reason.lines());
        doc.item(&label, "see above");
    }
}

/// Adds a suite's verdict: `FAIL  1 of 6 tests failed in 41.2 s (seed 0x43d0c3ac)`.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    for earlier in splitbrain_judge::superseded(suite) {
        let why = match earlier.result {
            RunResult::Pass => "was scaled to outdated measurements".to_string(),
            _ => format!("had no result: {}", earlier.why.lines().next().unwrap_or_default()),
        };
        let directory = earlier.id.superseded_directory();
        let note =
            format!("{} ran again. An earlier attempt, in {directory}, {why}.", earlier.name);
        doc.paragraph("Note: ", &note);
    }

    let suite = &*findings::without_alternatives(suite);
    if suite.is_empty_part() {
        return doc.paragraph("DONE  ", &suite.exit_reason);
    }
    if is_clean_by_hand(suite) {
        let operations = units::counted(words::operations(&suite.runs[0]), "operation");
        let reason = format!("no anomalies in {operations}, but a pass needs `splitbrain run`");
        return last_line(doc, suite.exit_code, &reason);
    }

    // Missing runs and interrupts can decide a suite's result even though no run has that result.
    let deciding = suite.runs.iter().filter(|run| run.result == suite.result).count();
    if words::was_stopped(suite) || deciding == 0 || suite.plan.proof.is_some() {
        return last_line(doc, suite.exit_code, &suite.exit_reason);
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

    // Name the failed tests if there are several, since some may have scrolled off the screen by now.
    let failed = suite.runs.iter().filter(|run| run.result == RunResult::Fail);
    let mut names: Vec<String> = failed.map(RunRecord::title).collect();
    names.dedup();
    if names.len() > 1 {
        doc.paragraph("Failed: ", &names.join(", "));
    }
    last_line(doc, suite.exit_code, &text);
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
