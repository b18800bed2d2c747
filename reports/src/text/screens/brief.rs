//! The screen that `run` prints: a line for each test, then the failures, and the verdict on the
//! last line. For example:
//!
//! ```text
//! FAIL  leader-killed   1 lost write
//! PASS  leader-cut-off  162 operations, 1 fault, max downtime < 0.8 s
//! ...
//! FAIL  1 of 2 tests failed in 22.8 s (seed 0x5eed1234)
//! ```

use std::collections::BTreeSet;

use splitbrain_history::Micros;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_record::{Purpose, RunRecord, RunResult, SuiteRecord, Symptom, page, units};

use super::database;
use crate::text::failure::story;
use crate::text::layout::{table, theme, words};
use crate::text::sections::{answer, checked, findings, standard, verdict, warnings};
use crate::text::{RunDetail, Style};

/// Renders the line for a finished run: `PASS  leader-killed  1,345 operations, 2 faults`. Empty
/// for a canary's control or fault-free run that passed.
pub fn test_line(run: &RunRecord, name_width: usize, style: &Style) -> String {
    outcome_line(run, name_width).map(|line| theme::finish(&[line], style)).unwrap_or_default()
}

/// Like [`test_line`], but without the style.
pub(crate) fn outcome_line(run: &RunRecord, name_width: usize) -> Option<String> {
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
    Some(format!("{}  {:name_width$}  {outcome}", words::result(run.result), run.name))
}

/// Renders the line for a run that we will repeat because the machine was overloaded.
pub fn deferred_line(run: &RunRecord, name_width: usize, style: &Style) -> String {
    let why = "undecided, perhaps for lack of CPU time; will run again, alone";
    theme::finish(&[format!("BUSY  {:name_width$}  {why}", run.name)], style)
}

/// Returns how wide the name column must be in each [`test_line`] for these runs.
pub fn name_width<'r>(runs: impl Iterator<Item = (&'r str, &'r Purpose)>) -> usize {
    let listed = runs.filter(|(_, purpose)| matches!(purpose, Purpose::Test | Purpose::Canary));
    listed.map(|(name, _)| name.len()).max().unwrap_or(0).min(26)
}

/// Counts the successful operations or, for commands, all executions. We can't just count
/// successful commands, since an endless driver does its work without ever exiting.
fn work_done(run: &RunRecord) -> u64 {
    if !run.commands.is_empty() {
        return words::operations(run);
    }
    run.workloads().filter(|workload| workload.commands.is_empty()).map(words::successes).sum()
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
        text.push_str(&format!(
            ", known bug {}",
            known.into_iter().collect::<Vec<_>>().join(" and ")
        ));
    } else if let Some(longest) = run.unavailability.and_then(|outage| outage.at_most) {
        let rounded_up = Micros((longest.0 / 100_000 + 1) * 100_000);
        text.push_str(&format!(", max downtime < {}", words::seconds(rounded_up)));
    }
    text
}

/// Renders everything below the test lines.
pub(crate) fn lines(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let own = &*answer::without_alternatives(suite);
    let body = match &suite.database {
        _ if words::was_stopped(suite)
            || suite.is_empty_part()
            || verdict::is_clean_by_hand(suite) =>
        {
            details(suite)
        }
        Some(record) => [database::section(suite, record), details(suite)].concat(),
        None if suite.result == RunResult::Pass => {
            [passed(own, detail), standard::scope(suite), details(suite)].concat()
        }
        None => [standard::scope(suite), stories(suite, own, detail)].concat(),
    };
    [body, repetitions(suite), verdict::suite_lines(own)].concat()
}

/// Lists what held in a suite that passed, with its warnings.
pub(crate) fn passed(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let with_purpose =
        |purpose| suite.runs.iter().filter(|run| run.purpose == purpose).collect::<Vec<_>>();
    let tests = with_purpose(Purpose::Test);

    let mut lines = Vec::new();
    if !tests.is_empty() {
        // A later standard test may change settings, but only to make snapshots frequent.
        let mut named = tests.clone();
        named.retain(|test| test.resources.is_some() || !suite.is_standard(test));

        let operations = units::counted(
            tests.iter().map(|run| work_done(run)).sum(),
            words::unit_of_load(&tests),
        );
        let faults =
            units::counted(tests.iter().map(|run| words::faults_seen(run).0).sum(), "fault");
        lines.extend(table::paragraph(
            "",
            &format!("Results for {} after {operations} and {faults}:", words::targets(&named)),
        ));
        lines.extend(
            checked::guarantees(&tests).iter().flat_map(|held| table::wrapped("  ✓ ", held)),
        );
    }

    if findings::come_first(suite) {
        lines.extend(findings::section(suite));
    } else if !with_purpose(Purpose::Canary).is_empty() {
        lines.extend(table::wrapped(
            "  ✓ ",
            "every canary (a test with a safeguard turned off) failed as expected",
        ));
    }

    lines.extend(warnings::lines(suite, detail));
    lines
}

/// Explains every run that did not pass. The worst run comes last, so that it stays on the screen.
fn stories(
    suite: &SuiteRecord,
    own: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let mut runs: Vec<_> = own.runs.iter().filter(|run| run.result != RunResult::Pass).collect();

    // One flaw often fails most standard tests, so we skip a test that shows nothing new.
    let mut explained = BTreeSet::new();
    runs.retain(|run| {
        let symptoms = unexpected_symptoms(run);
        let is_familiar = !symptoms.is_empty() && symptoms.is_subset(&explained);
        explained.extend(symptoms);
        !(is_familiar && suite.is_standard(run))
    });

    runs.sort_by_key(|run| run.result);
    runs.iter().flat_map(|run| story::lines(suite, run, detail(run).as_ref())).collect()
}

/// Returns the main anomaly and the broken gates that failed a run. Its other anomalies are usually
/// side effects.
fn unexpected_symptoms(run: &RunRecord) -> BTreeSet<Symptom> {
    let main = main_anomaly(&run.judgements, run.main_kind()).map(|main| main.anomaly.kind);
    let all = run.checks.iter().flat_map(|check| run.expectation.unexpected(check));
    all.filter(|symptom| symptom.anomaly().is_none_or(|kind| Some(kind) == main)).collect()
}

fn repetitions(suite: &SuiteRecord) -> Vec<String> {
    if suite.repeated.is_empty() {
        return Vec::new();
    }
    let names = words::row(&suite.repeated);
    table::paragraph(
        "Note: ",
        &format!("{names} had no result while short of CPU time, and ran again alone."),
    )
}

fn details(suite: &SuiteRecord) -> Vec<String> {
    let command = format!("splitbrain report {}", words::quoted(&suite.directory));
    [vec![String::new()], page::command("Details: ", &command)].concat()
}
