//! Tests `explore --crash-points` against `toy_store.py`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::broken_stores::{FAIL, PASS, Toy, UNDECIDED};

/// Runs the program, and asserts its exit code and that its output contains each expected string,
/// ignoring differences in whitespace.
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

/// Searches a store's crash images. Returns the directory, and the report with normalized
/// whitespace.
#[track_caller]
fn search(toy: Toy, options: &str, code: i32) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), toy.write_to(&directory)).unwrap();
    ends(directory.path(), &format!("explore suite.yaml --crash-points -j 2 {options}"), code, &[]);

    let report = fs::read_to_string(directory.path().join("runs/latest/report.txt")).unwrap();
    (directory, Vec::from_iter(report.split_whitespace()).join(" "))
}

/// The toy store never syncs.
const KILLS_ONLY: &str = "refuses: { power-failure: it never syncs }";

fn toy() -> Toy {
    let toy = Toy::new().flaw("data-directory").target("env: { DATA: '{data}' }");
    toy.target("survives: kill").target(KILLS_ONLY)
}

#[test]
fn a_search_finds_the_one_moment_after_which_a_node_does_not_start() {
    needs!(Fuse, Namespaces);
    let (directory, report) = search(toy().flaw("empty-identity"), "--first", FAIL);
    assert!(report.contains("a crash on recovery from a"), "{report}");

    let pattern = format!("{}/runs/latest/image-*/finding.md", directory.path().display());
    let path = glob::glob(&pattern).unwrap().next().unwrap().unwrap();
    let page = fs::read_to_string(&path).unwrap();
    assert!(page.contains("identity") && page.contains("sh image/start.sh"), "{page}");
    assert!(!page.contains(directory.path().to_str().unwrap()), "{page}");

    ends(path.parent().unwrap(), "replay .", FAIL, &["n1 crashed", "JSONDecodeError"]);
}

#[test]
#[ignore = "long"]
fn a_crash_can_interrupt_a_shutdown() {
    needs!(Fuse, Namespaces);
    let (_, report) = search(toy().flaw("rewrites-on-stop"), "--first", FAIL);
    assert!(report.contains("state"), "{report}");
}

#[test]
#[ignore = "long"]
fn a_correct_store_passes_and_the_report_counts_its_classes() {
    needs!(Fuse, Namespaces);
    let (_, report) = search(toy(), "--budget 10m", PASS);
    assert!(report.contains("Crash images: all"), "{report}");
}

#[test]
fn a_recording_that_is_cut_short_leaves_the_search_undecided() {
    needs!(Fuse, Namespaces);
    search(toy(), "--budget 1s", UNDECIDED);
}
