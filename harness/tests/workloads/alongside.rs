//! Tests runs with several workloads. Each workload is judged, and none sees another's data.

use std::fs;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::program;
use crate::support::toy::Toy;

/// Returns a store that runs the register workload, with these workloads alongside.
fn with_alongside(workloads: &str) -> Toy {
    let toy = Toy::new().target("timeouts: { settle: 5s }").run("clients: 9").run("rate: 180");
    toy.run(&format!("alongside: [{workloads}]"))
}

#[test]
#[ignore = "long"]
fn three_workloads_pass_on_a_correct_cluster_under_a_fault() {
    with_alongside("set, append")
        .nodes(3)
        .run("duration: 4s")
        .run("faults: [{ kill: { node: n2, at: 1s, for: 500ms } }]")
        .ends(PASS, &["alongside set", "alongside append"]);
}

#[test]
fn a_flaw_that_only_a_further_workload_meets_fails_the_run() {
    let directory = tempfile::tempdir().unwrap();
    let toy = with_alongside("counter").flaw("drops-rewrites=n.*");

    toy.ends_in(&directory, FAIL, &["workload counter", "alongside register, 2 keys"]);

    assert!(directory.path().join("runs/latest/only/counterexample.txt").is_file());
}

#[test]
#[ignore = "long"]
fn a_flaw_that_only_the_first_workload_meets_fails_the_run() {
    let toy = with_alongside("counter").flaw("drops-rewrites=r.*");

    toy.ends(FAIL, &["workload register, 2 keys", "alongside counter"]);
}

#[test]
#[ignore = "long"]
fn a_run_does_not_pass_again_without_the_files_of_a_workload() {
    let directory = tempfile::tempdir().unwrap();
    with_alongside("set").ends_in(&directory, PASS, &[]);

    fs::remove_dir_all(directory.path().join("runs/latest/only/alongside-set")).unwrap();

    program::ends(directory.path(), "check runs/latest", UNDECIDED, &[]);
}
