//! Tests the standard suite on real processes.

use crate::broken_stores::{FAIL, PASS, Toy};
use crate::program::ends;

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
