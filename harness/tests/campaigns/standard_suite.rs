//! Tests the standard suite on real processes.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use splitbrain_record::SuiteRecord;

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::program::{self, ends};
use crate::support::toy::{Toy, crashable_toy};

#[test]
fn a_store_that_fails_without_faults_gets_no_further_tests() {
    let directory = tempfile::tempdir().unwrap();
    let suite = Toy::new().flaw("stale-reads").write_to(&directory);
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    let expected = ["This failure needs no fault", "1 of 1 test failed"];
    ends(directory.path(), "run --standard suite.yaml", FAIL, &expected);
}

#[test]
fn a_user_can_build_on_a_shipped_target_whose_guarantees_include_a_single_node() {
    let directory = tempfile::tempdir().unwrap();
    for store in ["mariadb", "redis"] {
        let target = format!("{{ name: mine, like: {store} }}");
        std::fs::write(directory.path().join("mine.yaml"), target).unwrap();

        ends(directory.path(), "plan mine.yaml --standard", PASS, &["nothing-breaks"]);
    }
}

#[test]
#[ignore = "long"]
fn only_the_power_failure_shows_that_a_store_syncs_too_late() {
    needs!(Fuse);
    let directory = tempfile::tempdir().unwrap();
    let run = |test: &str| format!("run store --set bug=acknowledge-before-fsync --only {test}");

    ends(directory.path(), &run("kill"), PASS, &["no power failure was tested"]);
    ends(directory.path(), &run("power-failure"), FAIL, &["FAIL power-failure"]);
}

#[test]
#[ignore = "long"]
fn a_catch_up_is_interrupted_after_a_number_of_bytes() {
    let directory = tempfile::tempdir().unwrap();
    ends(directory.path(), "run store --standard --only interrupted-catch-up", PASS, &[]);

    let report = "report runs/latest/interrupted-catch-up --verbose";
    ends(directory.path(), report, PASS, &["had received 1,500 bytes"]);
}

#[test]
#[ignore = "long"]
fn a_failed_crash_image_stands_for_its_test_and_the_other_images_are_removed() {
    needs!(Fuse, Namespaces);
    let directory = tempfile::tempdir().unwrap();
    let suite = crashable_toy().flaw("empty-identity").write_to(&directory);
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    let run = "run --standard suite.yaml --only crash-images -j 2 --fail-fast";
    ends(directory.path(), run, FAIL, &["FAIL crash-images", "1 of 2 tests failed"]);

    let latest = directory.path().join("runs/latest");
    assert!(
        !latest.join(".recordings").exists()
            && !latest.join("crash-images.recording-0001").exists()
    );
    ends(&latest, "check .", FAIL, &[]);
    ends(&latest, "replay crash-images", FAIL, &["n1 crashed", "JSONDecodeError", "(FAIL) then"]);
}

#[test]
fn a_result_does_not_wait_for_an_earlier_test_but_the_summary_keeps_the_order() {
    let directory = tempfile::tempdir().unwrap();
    // We interrupt the first test as soon as either result has been printed.
    let mut suite = Toy::new().run("duration: 300s").write_to(&directory);
    suite += "- { name: quick, workload: set, duration: 1s }\n";
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    let mut command = program::command();
    command.args(["run", "suite.yaml", "-j", "2"]).current_dir(&directory).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.find(|line| line.contains("  only") || line.contains("  quick"));

    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    lines.for_each(drop);
    assert!(!child.wait().unwrap().success());
    assert!(first.as_ref().is_some_and(|line| line.contains("quick")), "{first:?}");

    let summary = std::fs::read(directory.path().join("runs/latest/summary.json")).unwrap();
    let summary: SuiteRecord = serde_json::from_slice(&summary).unwrap();
    let names: Vec<&str> = summary.runs.iter().map(|run| run.name.as_str()).collect();
    assert_eq!(names, ["only", "quick"]);
}

#[test]
#[ignore = "long"]
fn a_standard_test_goes_on_after_a_crash_unless_it_must_fail_fast() {
    let directory = tempfile::tempdir().unwrap();
    let suite = Toy::new().flaw("exit-after-pause=1").write_to(&directory);
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    let begun_pauses = |options: &str| {
        ends(
            directory.path(),
            &format!("run --standard suite.yaml --only pause {options}"),
            FAIL,
            &["crashed"],
        );
        let summary = std::fs::read_to_string(directory.path().join("runs/latest/summary.json"));
        let suite: SuiteRecord = serde_json::from_str(&summary.unwrap()).unwrap();
        let run = suite.runs.iter().find(|run| run.name == "pause").unwrap();
        run.faults.iter().filter(|fault| fault.began().is_some()).count()
    };

    assert_eq!(begun_pauses("--fail-fast"), 1);
    assert!(begun_pauses("--quiet") > 1);
}
