//! Compares the sample suites' reports with the files in `reports/samples/`.
//!
//! `SPLITBRAIN_UPDATE_SAMPLES=1 cargo test -p splitbrain-reports` updates the files.

use std::path::PathBuf;

use splitbrain_history::verdict::Verdict;
use splitbrain_history::{Micros, OperationId, Operations};
use splitbrain_record::{Effect, FaultId, FaultRecord, Purpose, RunRecord};

use super::samples::{self, Sample};
use crate::text::{self, Charset, Style, UnfinishedSuite};

const PLAIN: Style = Style { charset: Charset::Unicode, color: false };

fn render((suite, details): &Sample, style: &Style) -> String {
    text::suite(suite, &|run: &RunRecord| details.get(&run.name).cloned(), style)
}

fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Compares a report with its file, and checks the layout rules that every report must follow.
pub(super) fn golden(name: &str, text: &str) {
    for line in text.lines() {
        assert!(without_color(line).chars().count() <= 120, "{name}: too wide: {line}");
        assert_eq!(line, line.trim_end(), "{name}: trailing blanks");
        assert!(!line.contains('\x1b') || name.contains("color"), "{name}: an escape code");
    }
    compare(name, text);
}

/// The judge's tests read these two summaries.
#[test]
fn summaries() {
    for (name, suite) in [
        ("release-gate", samples::release_gate().0),
        ("lost-write", samples::lost_write_on_raft().0),
    ] {
        let mut text = Vec::new();
        splitbrain_record::json::write_suite(&suite, &mut text).unwrap();
        compare(&format!("summary-{name}.json"), &String::from_utf8(text).unwrap());
    }
}

fn compare(name: &str, text: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("samples").join(name);
    if std::env::var_os("SPLITBRAIN_UPDATE_SAMPLES").is_some() {
        std::fs::write(&path, text).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    if text != expected {
        let differs = text.lines().zip(expected.lines()).position(|(got, was)| got != was);
        panic!(
            "{name} differs from line {}\n\
             help: set SPLITBRAIN_UPDATE_SAMPLES=1 and read the diff\n{text}",
            differs.unwrap_or(text.lines().count().min(expected.lines().count())) + 1
        );
    }
}

/// Renders what `run` prints on a terminal with this many columns.
pub(super) fn on_screen((suite, details): &Sample, columns: usize, style: &Style) -> String {
    let detail = |run: &RunRecord| details.get(&run.name).cloned();
    let width = text::name_width(suite.runs.iter().map(|run| (run.title(), &run.purpose)));
    text::with_width(Some(columns), || {
        let tests = suite.runs.iter().filter(|_| suite.database.is_none());
        tests.map(|run| text::test_line(run, width, style)).collect::<String>()
            + &text::brief(suite, &detail, style)
    })
}

/// Returns a screen's lines apart from the entries for `known`, which must stay whole.
pub(super) fn wrapped_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.starts_with("  - { symptoms"))
}

pub(super) fn without_color(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next().unwrap_or_default().to_string();
    parts.fold(first, |plain, part| plain + part.split_once('m').map_or("", |(_, rest)| rest))
}

#[test]
fn the_screens_of_a_pass_and_a_failure_match_their_samples() {
    let (green, red) = (samples::release_gate(), samples::lost_write_on_raft());
    let short = |name: &str, text: &str, columns: usize| {
        golden(name, text);
        for line in wrapped_lines(text) {
            assert!(line.chars().count() <= columns, "{name}: too wide: {line}");
        }
    };
    for columns in [60, 120] {
        let text = on_screen(&green, columns, &PLAIN);
        assert!(text.lines().count() <= 24 || columns < 80, "{text}");
        short(&format!("screen-pass-{columns}.txt"), &text, columns);
        short(&format!("screen-fail-{columns}.txt"), &on_screen(&red, columns, &PLAIN), columns);
    }
    let red_screen = |columns| on_screen(&red, columns, &PLAIN);
    assert_eq!(red_screen(200), red_screen(120), "longer lines are hard to read");
}

#[test]
fn the_short_report_starts_with_the_story_and_the_proof() {
    let (mut suite, details) = samples::lost_write_on_raft();
    suite.runs.retain(|run| run.result == splitbrain_record::RunResult::Fail);
    suite.plan.goals.truncate(1);

    let report = text::digest(&suite, &|run: &RunRecord| details.get(&run.name).cloned(), &PLAIN);

    golden("report-fail.txt", &report);
    assert!(report.starts_with("FAIL") && report.lines().count() <= 60, "{report}");
    assert!(report.lines().take(20).any(|line| line.starts_with("COUNTEREXAMPLE")), "{report}");
}

#[test]
fn the_reports_of_a_multi_leader_store_match_their_samples() {
    let converged =
        samples::recorded("converged", 0, "every run ended as expected and every gate held");
    golden("multi-leader-pass.txt", &render(&converged, &PLAIN));
    let diverged = samples::recorded("diverged", 1, "a violation was proven");
    golden("screen-diverged-80.txt", &on_screen(&diverged, 80, &PLAIN));
}

#[test]
fn every_line_of_a_full_report_fits_the_screen() {
    let samples = [
        samples::release_gate(),
        samples::lost_write_on_raft(),
        samples::partition_without_effect(),
    ];
    for mut sample in samples {
        sample.0.directory = format!("{}/runs", "My Projects/store".repeat(6));
        sample.0.version = "0.1.0 (dev build, x86_64)".to_string();
        for columns in [60, 72, 80, 100] {
            let report = text::with_width(Some(columns), || render(&sample, &PLAIN));
            let too_wide = wrapped_lines(&report).find(|line| line.chars().count() > columns);
            assert_eq!(too_wide, None, "at {columns} columns");
        }
    }
}

#[test]
fn a_suite_of_canaries_shows_what_the_store_lost() {
    let (mut suite, details) = samples::release_gate();
    suite.runs.retain(|run| run.purpose != Purpose::Test);
    let screen = on_screen(&(suite, details), 80, &PLAIN);
    assert!(screen.contains("\nFINDINGS"), "{screen}");
    golden("screen-findings-80.txt", &screen);
}

#[test]
fn a_loss_with_default_settings_is_shown_beside_the_tests_that_passed() {
    let (mut suite, details) = samples::release_gate();
    let canary = suite.runs.iter_mut().find(|run| run.purpose == Purpose::Canary).unwrap();
    canary.target.defaults.insert("profile".to_string());
    let screen = on_screen(&(suite, details), 80, &PLAIN);
    assert!(screen.contains("\nFINDINGS"), "{screen}");
}

#[test]
fn a_pass_with_a_known_bug_does_not_claim_that_every_guarantee_was_kept() {
    let (mut suite, details) = samples::release_gate();
    let canary = suite.runs.iter().find(|run| run.purpose == Purpose::Canary).unwrap();
    suite.runs[0].judgements = canary.judgements.clone();
    suite.runs[0].verdict = Verdict::Fail;
    let screen = on_screen(&(suite, details), 120, &PLAIN);
    assert!(screen.contains("no anomalies apart from known bugs"), "{screen}");
    assert!(!screen.contains("no lost writes"), "{screen}");
}

#[test]
fn a_test_that_a_known_bug_kept_from_its_final_reads_is_listed_as_not_tested() {
    use splitbrain_record::{Cause, Check, CheckName, Outcome};

    let (mut suite, details) = samples::release_gate();
    let run = &mut suite.runs[0];
    run.known_bugs.insert("#7".to_string(), true);
    run.checks.retain(|check| check.name != CheckName::FinalReads);
    let unread = Outcome::Unknown(Cause::NoResponse, "0 of 9".to_string());
    let excuse = Some(splitbrain_record::Excuse::Unverified);
    run.checks.push(Check { excuse, ..Check::new(CheckName::FinalReads, "all", unread) });

    let screen = on_screen(&(suite, details), 120, &PLAIN);
    assert!(screen.contains("Not tested:") && screen.contains("from its final checks"), "{screen}");
}

#[test]
fn the_headline_counts_only_successful_operations() {
    let (mut suite, details) = samples::release_gate();
    suite.runs.truncate(1);
    suite.runs[0].operations.truncate(1);
    let counted = &mut suite.runs[0].operations[0];
    (counted.ok, counted.fail, counted.info) = (47, 1600, 74);
    let screen = on_screen(&(suite, details), 120, &PLAIN);
    assert!(screen.contains(" 47 operations "), "{screen}");
}

#[test]
fn a_suite_that_was_interrupted_says_how_far_it_came() {
    let (mut suite, details) = samples::release_gate();
    suite.runs.truncate(3);
    (suite.exit_code, suite.exit_reason) = (130, "interrupted; no violation was found".into());
    let screen = on_screen(&(suite, details), 80, &PLAIN);
    assert!(screen.lines().last().unwrap().starts_with("STOPPED"), "{screen}");
    golden("screen-stopped-80.txt", &screen);
}

#[test]
fn the_report_of_a_passing_gate_matches_its_sample() {
    golden("pass.txt", &render(&samples::release_gate(), &PLAIN));
}

#[test]
fn the_report_of_a_lost_write_matches_its_sample() {
    golden("fail.txt", &render(&samples::lost_write_on_raft(), &PLAIN));
}

#[test]
fn a_fault_without_effect_is_undecided_and_says_why() {
    golden("undecided.txt", &render(&samples::partition_without_effect(), &PLAIN));
}

#[test]
fn the_ascii_report_matches_its_sample() {
    let ascii = Style { charset: Charset::Ascii, color: false };
    let text = render(&samples::lost_write_on_raft(), &ascii);
    assert!(text.is_ascii());
    golden("fail-ascii.txt", &text);
}

#[test]
fn a_checked_history_names_the_stale_read() {
    golden("check.txt", &samples::stale_read_checked(&PLAIN));
}

#[test]
fn the_report_of_a_transaction_cycle_matches_its_sample() {
    golden("transactions.txt", &samples::read_skew_checked(&PLAIN));
}

#[test]
fn an_interrupted_suite_is_not_a_pass() {
    let (mut suite, details) = samples::release_gate();
    (suite.exit_code, suite.exit_reason) = (130, "interrupted".into());
    let text = render(&(suite, details), &PLAIN);
    assert!(text.contains("\nSTOPPED  interrupted\n"), "{text}");
    assert!(!text.contains("tests passed") && !text.contains("Results for"), "{text}");
}

#[test]
fn inconsistent_records_do_not_cause_a_panic() {
    let (mut suite, mut details) = samples::lost_write_on_raft();
    let run = &mut suite.runs[0];
    for anomaly in run.judgements.iter_mut().flat_map(|judgement| &mut judgement.anomalies) {
        anomaly.culprit = OperationId(u32::MAX);
        anomaly.operations.clear();
    }
    let healed = run.faults[0].healed;
    run.faults[0].healed = run.faults[0].requested;
    run.faults[0].in_force = healed;
    let text = render(&(suite.clone(), details.clone()), &PLAIN);
    assert!(text.contains("COUNTEREXAMPLE"));

    for detail in details.values_mut() {
        detail.history.operations = Operations::default();
        detail.events.clear();
    }
    let run = &mut suite.runs[0];
    (run.load, run.load_began) = (Micros(0), Micros(0));
    (run.operations, run.checks) = (vec![], vec![]);
    let text = render(&(suite, details), &PLAIN);
    assert!(text.contains("OPERATIONS  6 clients"));
    assert!(text.contains("none: no client sent an operation"));
}

#[test]
fn the_guide_quotes_only_lines_of_the_sample_reports() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let samples = [
        "pass.txt",
        "fail.txt",
        "undecided.txt",
        "check.txt",
        "screen-pass-80.txt",
        "screen-fail-80.txt",
        "screen-findings-80.txt",
        "key.txt",
        "multi-leader-pass.txt",
    ];
    let samples = samples.map(|name| std::fs::read_to_string(root.join("samples").join(name)));
    let samples: String = samples.into_iter().map(Result::unwrap).collect();
    let guide = std::fs::read_to_string(root.join("../docs/guides/failures.md")).unwrap();
    let reference = std::fs::read_to_string(root.join("../docs/reference/results.md")).unwrap();
    let pages = guide + &reference;
    let blocks: Vec<&str> = pages.split("```text\n").skip(1).collect();
    assert!(blocks.len() > 4, "the guide lost its examples");

    for block in blocks {
        let shown = block.split("```").next().unwrap_or_default();
        let line = shown.lines().next().unwrap_or_default();
        assert!(samples.contains(shown), "no sample holds the block that begins with: {line}");
    }
}

#[test]
fn a_control_with_a_skipped_fault_says_so() {
    let (mut suite, details) = samples::release_gate();
    let control = suite.runs.iter_mut().find(|run| matches!(run.purpose, Purpose::Control { .. }));
    let of = FaultRecord::pending(FaultId(4), splitbrain_record::FaultKind::Partition);
    let skipped =
        Effect::Skipped("the condition \"n3 leads\" did not become true within 2s".into());
    let skipped = FaultRecord { description: "n3 alone".into(), effect: skipped, ..of };
    control.unwrap().faults.push(skipped);
    let text = render(&(suite, details), &PLAIN);
    let told = "4 planned: n3 alone skipped: the condition \"n3 leads\" did not become true";
    assert!(unwrapped(&text).contains(told), "{text}");
    assert!(text.contains("FAULTS  1 of 2 faults took effect"), "{text}");
}

#[test]
fn an_unfinished_suite_shows_its_progress() {
    let (mut suite, details) = samples::lost_write_on_raft();
    for number in suite.runs.len()..59 {
        suite.plan.add_goal(splitbrain_record::Goal::test(&format!("test-{number}")));
    }
    let told = |alive| {
        let begun = vec!["leader-paused".to_string()];
        let unfinished = UnfinishedSuite { process: Some(4711), alive, begun };
        let detail = |run: &RunRecord| details.get(&run.name).cloned();
        text::unfinished(&suite, &unfinished, &detail, &PLAIN)
    };
    let running = told(true);
    let line = "\nSTILL RUNNING  process 4711: 2 of 59 runs done, 1 failed so far\n";
    assert_eq!(running.matches(line).count(), 1, "{running}");
    assert!(!running.contains(" tests failed") && !running.contains("\nexit "), "{running}");
    let killed = told(false);
    let line = "\nENDED EARLY  process 4711 has ended: 2 of 59 runs done, 1 failed so far\n";
    assert!(killed.contains(line), "{killed}");
    let line = "\n    splitbrain check runs/20261121-095148-leader-failover/leader-paused\n";
    assert!(killed.contains(line), "{killed}");
    assert!(running.contains(" leader-paused has begun\n"), "{running}");
}

#[test]
fn a_canary_that_was_repeated_is_one_entry() {
    let (mut suite, details) = samples::release_gate();
    let canaries: Vec<RunRecord> = suite.runs.drain(2..).collect();
    for number in 1..=3 {
        let mut canary = canaries[0].clone();
        canary.name.push_str(&format!("-{number}"));
        let mut control = canaries[1].clone();
        control.purpose = Purpose::Control { of: canary.name.clone() };
        control.name = format!("{}-control", canary.name);
        for found in canary.judgements.iter_mut().flat_map(|judgement| judgement.found.values_mut())
        {
            *found += number;
        }
        suite.runs.extend([canary, control]);
    }
    let text = render(&(suite, details), &PLAIN);
    let row =
        "prevented by profile=async partition of leader 32 to 34 lost writes profile=raft to see";
    assert!(unwrapped(&text).contains(row), "{text}");
}

#[test]
fn the_markdown_report_matches_its_sample() {
    let (suite, details) = samples::lost_write_on_raft();
    let text = crate::export::markdown::suite(&suite, &|run| details.get(&run.name).cloned());
    compare("fail.md", &text);
}

#[test]
fn color_changes_no_column() {
    let sample = samples::lost_write_on_raft();
    let painted = render(&sample, &Style { charset: Charset::Unicode, color: true });
    assert!(painted.contains("\x1b[31mFAIL\x1b[0m"));
    let mut bare = painted;
    for code in ["\x1b[0m", "\x1b[1m", "\x1b[31m", "\x1b[32m", "\x1b[33m"] {
        bare = bare.replace(code, "");
    }
    assert_eq!(bare, render(&sample, &PLAIN));
}

#[test]
fn a_run_without_its_files_is_still_reported() {
    let (suite, _) = samples::lost_write_on_raft();
    let text = text::suite(&suite, &|_| None, &PLAIN);
    assert!(text.contains("TIMELINE  not drawn"));
    assert!(text.contains("COUNTEREXAMPLE"));
    assert!(text.lines().last().unwrap().starts_with("FAIL  1 of 2 tests failed"));
}
