//! `explore --crash-points` against `toy_store.py`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::broken_stores::{FAIL, PASS, Toy, UNDECIDED};

/// Runs the program, and asserts its exit code and parts of its output with normalized whitespace.
#[track_caller]
pub(crate) fn ends(directory: &Path, arguments: &str, code: i32, expected: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_splitbrain"));
    let output = command.current_dir(directory).args(arguments.split(' ')).output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{report}");
    let normalized = report.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in expected {
        assert!(normalized.contains(part), "no {part:?} in\n{report}");
    }
}

/// Sweeps one phase without loss of power, because the toy store never syncs.
#[track_caller]
fn sweep(toy: Toy, phase: &str, code: i32, expected: &[&str]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = toy.target("refuses: { disk-loss: it never syncs }").write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    let arguments = format!("explore suite.yaml --crash-points --phase {phase}");
    ends(directory.path(), &arguments, code, expected);
    directory
}

fn toy() -> Toy {
    Toy::new().flaw("data-directory")
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
fn a_sweep_finds_the_one_point_after_which_a_node_does_not_start() {
    let rows = ["1 first-start write of identity FAIL", "2 first-start write of log.jsonl pass"];
    let directory = sweep(toy().flaw("empty-identity"), "first-start", FAIL, &rows);
    let replay = "replay runs/latest/1-first-start-kill";
    ends(directory.path(), replay, FAIL, &["crashed on restart"]);
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_correct_store_passes_and_the_report_says_what_was_not_tried() {
    let expected = ["1 load write of log.jsonl pass pass", "Power failures were not tried"];
    sweep(toy(), "load", PASS, &expected);
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_sweep_without_a_point_does_not_pass() {
    sweep(Toy::new(), "load", UNDECIDED, &["load has no file operation of its own"]);
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_known_crash_point_passes_only_beside_one_that_was_verified() {
    let known =
        "explore: { known: [{ symptoms: [came-back, no-crash, settled], issue: number-7 }] }";
    let toy = || toy().flaw("empty-identity").target(known);

    sweep(toy(), "first-start", PASS, &["Known bugs appeared in 1 of 2 crashes"]);
    sweep(toy(), "first-start --part 1/2", UNDECIDED, &["Known bugs appeared in 1 of 1 crashes"]);
}
