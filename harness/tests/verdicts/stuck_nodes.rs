//! Tests that a node whose writes hang fails, and that a suite names each of its causes.

use std::fs;

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::program::ends;
use crate::support::toy::Toy;

const PAUSE: &str = "{ pause: { node: n2, at: 1s, for: 100ms } }";

fn hangs_after_a_pause() -> Toy {
    Toy::new().nodes(2).flaw("hangs-after-pause").target("timeouts: { settle: 2s }")
}

#[test]
#[ignore = "long"]
fn prompt_reads_do_not_hide_writes_that_hang() {
    hangs_after_a_pause()
        .workload("{ register: { keys: 2, reads: 85, compare-and-sets: 0 } }")
        .run("clients: 16")
        .run("duration: 120s")
        .run("stop: after-faults")
        .run("faults: [pause: { node: n2, when: { acknowledged: 30 }, at-most: 100s, for: 100ms }]")
        .ends(FAIL, &["gate serving", "n2 served 0 of", "(write)"]);
}

fn paused_and_then_killed() -> Toy {
    let kill = "{ kill: { node: n2, at: 500ms, for: 100ms } }";
    hangs_after_a_pause()
        .run("clients: 8")
        .run("duration: 120s")
        .run("stop: after-faults")
        .run(&format!("steps: [{{ faults: [{PAUSE}] }}, {{ faults: [{kill}] }}]"))
}

#[test]
fn the_next_step_does_not_cure_a_stuck_node() {
    paused_and_then_killed().ends(FAIL, &["gate serving", "n2 served 0 of"]);
}

#[test]
fn the_next_step_does_not_cure_a_replica_that_serves_but_applies_nothing() {
    let kill = "{ kill: { node: n2, at: 500ms, for: 100ms } }";
    Toy::new()
        .nodes(2)
        .flaw("deaf-after-pause")
        .target("timeouts: { settle: 2s }")
        .run(&format!("steps: [{{ faults: [{PAUSE}] }}, {{ faults: [{kill}] }}]"))
        .ends(FAIL, &["diverge"]);
}

#[test]
#[ignore = "long"]
fn the_steps_that_a_known_hang_prevents_are_listed() {
    paused_and_then_killed()
        .run("known: [{ symptoms: serving, issue: number-7 }]")
        .ends(PASS, &["Not tested:", "some of its faults never began (kill)"]);
}

#[test]
#[ignore = "long"]
fn three_unrelated_flaws_get_three_rows() {
    let directory = tempfile::tempdir().unwrap();
    let toy = Toy::new().nodes(2).flaw("hangs-after-pause").flaw("on-stop=SIGSEGV");
    let toy = toy.flaw("drops-after-restart").target("timeouts: { settle: 2s }");
    let suite = toy.run(&format!("faults: [{PAUSE}]")).write_to(&directory)
        + "- { name: stopped, workload: set, faults: [{ stop: { node: n2, at: 1s, for: 100ms } }] }\n\
           - { name: killed, workload: set, faults: [{ kill: { node: n1, at: 1s, for: 100ms } }] }\n";
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    let screen = ends(directory.path(), "run suite.yaml", FAIL, &["3 reasons"]);
    let rows = screen.split("CAUSES").last().unwrap();
    let words = [
        "(lost-write), in killed",
        "before it: kill.",
        "killed --prove",
        "crashed, in stopped",
        "serving failed, in only",
    ];
    let places = words.map(|text| rows.find(text).expect(rows));
    assert!(places.is_sorted(), "{rows}");
}
