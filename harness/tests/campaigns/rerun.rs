//! Tests `run --failed`, `--resume` and `--budget`, and the reuse of measurements.

use std::fs;
use std::path::Path;

use splitbrain_record::SuiteRecord;
use splitbrain_results::directory::SuiteDirectory;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED, USAGE};
use crate::support::program::ends;
use crate::support::toy::Toy;

/// Writes the store, and a suite with the test `only` and the further tests in `more`.
fn write(directory: &tempfile::TempDir, toy: Toy, more: &[&str]) {
    let mut suite = toy.write_to(directory);
    for keys in more {
        let workload = "workload: { register: { keys: 2, compare-and-sets: 0 } }";
        suite += &format!("- {{ {keys}, {workload} }}\n");
    }
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
}

fn latest(directory: &Path) -> SuiteRecord {
    SuiteDirectory::at(&directory.join("runs/latest")).read_summary().unwrap()
}

fn runs(directory: &Path) -> Vec<String> {
    latest(directory).runs.into_iter().map(|run| run.name).collect()
}

#[test]
#[ignore = "long"]
fn a_failed_test_is_rerun_until_it_has_passed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    ends(path, "run --failed", USAGE, &["has no results"]);

    write(&directory, Toy::new().flaw("stale-reads"), &["name: other"]);
    ends(path, "run suite.yaml -j 2", FAIL, &["2 of 2 tests failed"]);
    ends(path, "run --failed -j 1", FAIL, &[]);

    write(&directory, Toy::new(), &["name: other", "name: new"]);
    ends(path, "run --failed --only only", PASS, &[]);
    assert_eq!(runs(path), ["only"]);
    ends(path, "run --failed", PASS, &[]);
    assert_eq!(runs(path), ["other"]);
    assert!(latest(path).command.starts_with("splitbrain run suite.yaml --only other --seed"));
    ends(path, "run --failed", USAGE, &["nothing to rerun"]);
}

#[test]
#[ignore = "long"]
fn a_budget_lists_what_does_not_fit_and_always_runs_one_fault() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let kill = "faults: [kill: { node: n1, at: 1s, for: 100ms }]";
    let (short, long) = (
        format!("name: short, duration: 4s, {kill}"),
        format!("name: long, duration: 10m, {kill}"),
    );
    write(&directory, Toy::new(), &[&short, &long]);

    ends(path, "run suite.yaml --budget 5m", PASS, &["Not tested:", "long: did not fit"]);
    assert_eq!(runs(path), ["only", "short"]);

    ends(path, "run suite.yaml --budget 1s", PASS, &["although the budget is 1 s", "for short"]);
    assert_eq!(runs(path), ["short"]);
}

#[test]
fn a_resumed_suite_runs_only_what_is_missing_from_the_same_suite() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let second = ["name: second, duration: 2s"];
    write(&directory, Toy::new(), &second);
    ends(path, "run suite.yaml --budget 1s", UNDECIDED, &["second: did not fit", "raise --budget"]);

    let resume = "run suite.yaml --resume runs/latest";
    ends(path, resume, PASS, &["2 tests passed"]);
    let began = latest(path).runs.remove(0).began;
    ends(path, resume, PASS, &["2 tests passed"]);
    assert_eq!(latest(path).runs[0].began, began);

    ends(path, &format!("{resume} --seed 1"), USAGE, &["the seed"]);
    write(&directory, Toy::new().flaw("stale-reads"), &second);
    ends(path, resume, USAGE, &["tested something else"]);
    write(&directory, Toy::new().instead_of("status: 503", "status: 502"), &second);
    ends(path, resume, USAGE, &["the description of the target differs"]);
    write(&directory, Toy::new(), &["name: other"]);
    ends(path, resume, USAGE, &["the plan differs"]);
    assert_eq!(latest(path).exit_code, 0);
}

#[test]
#[ignore = "long"]
fn a_selected_test_reuses_the_measurements_of_the_same_settings() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let run = "run store --standard --only partial-partition";
    ends(path, run, PASS, &[]);

    ends(path, run, PASS, &["measured in an earlier run"]);
    assert_eq!(runs(path), ["partial-partition"]);

    ends(path, &format!("{run} --set nodes=5"), PASS, &[]);
    assert_eq!(runs(path)[0], "nothing-breaks");
}
