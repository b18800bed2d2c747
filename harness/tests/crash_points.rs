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

/// Runs `plans` plans that aim `harm` at the points of one state. Returns the normalized `report.txt`.
#[track_caller]
fn search(toy: Toy, state: &str, harm: &str, plans: u32, code: i32) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), toy.write_to(&directory)).unwrap();
    let arguments = format!(
        "explore suite.yaml --crash-points --shape {state} --shape {harm} -n {plans} --no-shrink"
    );
    ends(directory.path(), &arguments, code, &[]);

    let report = fs::read_to_string(directory.path().join("runs/latest/report.txt")).unwrap();
    (directory, Vec::from_iter(report.split_whitespace()).join(" "))
}

fn toy() -> Toy {
    Toy::new().flaw("data-directory")
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
fn a_search_finds_the_one_point_after_which_a_node_does_not_start() {
    let (directory, report) =
        search(toy().flaw("empty-identity"), "first-start", "restart", 2, FAIL);
    assert!(
        report.contains("write of identity FAIL - first-start write of log.jsonl pass -"),
        "{report}"
    );

    let page =
        fs::read_to_string(directory.path().join("runs/latest/explored-0002/finding.md")).unwrap();
    for part in ["toy_store.py", "when n1 is about to write `identity`, kill n1", "in 3 of 3 runs"]
    {
        assert!(page.contains(part), "{page}");
    }
    assert!(!page.contains(directory.path().to_str().unwrap()), "{page}");

    ends(directory.path(), "replay runs/latest/explored-0002", FAIL, &["crashed on restart"]);
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_correct_store_passes_and_the_report_counts_its_points() {
    let (_, report) = search(toy(), "serving", "restart", 1, PASS);
    assert!(report.contains("a crash at 1 of 1 recorded file operation"), "{report}");
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_crash_can_interrupt_a_shutdown() {
    let (_, report) = search(toy().flaw("rewrites-on-stop"), "stopping", "restart", 2, FAIL);
    assert!(report.contains("stopping write of state FAIL"), "{report}");
}

#[test]
#[cfg_attr(not(has_seccomp), ignore = "needs seccomp: Linux 5.19")]
#[cfg_attr(not(long_tests), ignore = "long")]
fn a_search_without_a_point_does_not_pass() {
    let (_, report) = search(Toy::new(), "serving", "restart", 1, UNDECIDED);
    assert!(report.contains("the nodes changed no file"), "{report}");
}
