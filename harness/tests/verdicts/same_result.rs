//! Tests that every subcommand gives the same result for the same runs, including with known bugs
//! and after the final restart.

use std::fs;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED, USAGE};
use crate::support::program::ends;
use crate::support::toy::Toy;

/// Writes a suite for the toy store, with `rest` appended.
fn suite(toy: Toy, rest: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let text = toy.write_to(&directory) + rest;
    fs::write(directory.path().join("suite.yaml"), text).unwrap();
    directory
}

#[test]
fn a_store_that_refuses_writes_after_the_final_restart_fails() {
    let toy = Toy::new().flaw("read-only-after-restart").target("survives: kill");
    toy.target("timeouts: { settle: 2s }")
        .ends(FAIL, &["after the final restart of all nodes, no key accepted a write"]);
}

#[test]
#[ignore = "long"]
fn a_store_that_refuses_reads_after_the_final_restart_fails() {
    let toy = Toy::new().flaw("refuse-after-restart=.*").target("survives: kill");
    toy.target("timeouts: { settle: 2s }")
        .ends(FAIL, &["after the final restart of all nodes, reads failed"]);
}

#[test]
#[ignore = "long"]
fn nodes_restart_in_the_order_of_their_first_start() {
    let toy = Toy::new().nodes(3).flaw("needs-seed").target("one-by-one: true");
    toy.target("survives: kill")
        .run("faults: [{ kill: { node: all, at: 500ms, for: 100ms } }]")
        .ends(PASS, &["verified after restarting all nodes"]);
}

#[test]
#[ignore = "long"]
fn a_final_read_that_matches_a_known_bug_is_repeated() {
    let toy = Toy::new().flaw("stale-reads").target("survives: kill");
    toy.run("known: { symptoms: [stale-read, flip-flop], issue: '7' }")
        .ends(PASS, &["only known bugs: 7", "verified after restarting all nodes"]);
}

#[test]
#[ignore = "long"]
fn the_run_goes_on_after_a_known_crash() {
    let toy = |log: &str| {
        Toy::new()
            .flaw("panic-after-pause")
            .target("survives: kill")
            .run("faults: [{ pause: { node: n1, at: 500ms, for: 500ms } }]")
            .run(&format!("known: {{ symptoms: no-crash, log: {log}, issue: '7' }}"))
    };
    toy("the lease").ends(PASS, &["verified after restarting all nodes"]);
    toy("another panic").ends(FAIL, &["crashed"]);
}

#[test]
#[ignore = "long"]
fn the_others_are_judged_without_a_node_that_refuses_to_run_on_a_wiped_disk() {
    let toy = Toy::new().nodes(3).with_positions().flaw("data-directory").flaw("needs-data");
    toy.target("survives: kill")
        .run("faults: [{ wipe: { node: n3, at: 500ms, for: 100ms } }]")
        .ends(PASS, &["n3 refused to run on damaged data", "verified after restarting all nodes"]);
}

#[test]
#[ignore = "long"]
fn a_pass_says_that_no_node_took_over() {
    let toy = Toy::new().nodes(3).with_positions();
    toy.run("faults: [{ partition: { isolate: leader, scope: peers, at: 300ms, for: 1s } }]")
        .ends(PASS, &["no other node took over", "the isolated leader n1 acknowledged"]);
}

#[test]
#[ignore = "long"]
fn parts_merges_and_checks_agree_on_a_required_assertion() {
    let directory = suite(Toy::new(), "require-assertions: [a retry happened]\n");
    let ends = |arguments, code, text| ends(directory.path(), arguments, code, &[text]);

    ends("run suite.yaml --part 1/1 --seed 7", FAIL, "never held");
    ends("check runs/latest", FAIL, "never held");
    ends("check runs/latest/only", FAIL, "never held");

    ends("run suite.yaml --part 1/2 --seed 7 --out 1", UNDECIDED, "may hold in others");
    ends("run suite.yaml --part 2/2 --seed 7 --out 2", PASS, "is empty");
    ends("merge 1/latest 2/latest --out both", FAIL, "never held");
    ends("check both/latest", FAIL, "never held");
    ends("merge 1/latest --out one", UNDECIDED, "missing: part 2/2");
    ends("check one/latest", UNDECIDED, "missing: part 2/2");
}

#[test]
#[ignore = "long"]
fn parts_that_tested_different_scripts_do_not_merge() {
    let directory = suite(Toy::new(), "- { name: other, workload: set }\n");
    let store = directory.path().join("toy_store.py");

    ends(directory.path(), "run suite.yaml --part 1/2 --seed 7 --out 1", PASS, &[]);
    fs::write(&store, fs::read_to_string(&store).unwrap() + "# changed\n").unwrap();
    ends(directory.path(), "run suite.yaml --part 2/2 --seed 7 --out 2", PASS, &[]);
    ends(directory.path(), "merge 1/latest 2/latest", USAGE, &["the same scripts"]);
}

#[test]
#[ignore = "long"]
fn explore_check_and_replay_agree_on_a_known_bug() {
    let known = "known: [{ symptoms: [stale-read, flip-flop], issue: '7' }]";
    let directory = suite(Toy::new().flaw("stale-reads").target(known), "");
    let ends = |arguments, text| ends(directory.path(), arguments, PASS, &[text]);

    ends(
        "explore suite.yaml --focus single-fault --focus pause -n 1 --election 200ms --no-shrink",
        "only known bugs",
    );
    ends("check runs/latest", "same result");
    ends("replay runs/latest/explored-0001", "known bug");
}

#[test]
#[ignore = "long"]
fn a_run_that_the_machine_left_undecided_is_repeated_once() {
    let toy = Toy::new().flaw("starve-harness=2").run("duration: 4s").run("timeout: 3s");
    toy.run("liveness: 1500ms").ends(UNDECIDED, &["BUSY only", "only ran again.", "gate progress"]);
}
