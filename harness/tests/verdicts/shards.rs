//! Tests sharded stores. A correct store must pass, and a flaw in one group must be found and
//! attributed to that group. We use the example store in `workloads/examples/sharded-store/`, which
//! has three groups and a router.

use std::fs;
use std::path::Path;

use indoc::formatdoc;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED};
use crate::support::suite::ends;

/// Runs the store with a bug, and asserts the exit code and that the report contains each expected
/// string. `edit` is a text replacement in the target file or the program, and `run` has the test's
/// keys.
#[track_caller]
fn sharded(bug: &str, edit: (&str, &str), run: &[&str], code: i32, expected: &[&str]) -> String {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("workloads/examples/sharded-store");
    let directory = tempfile::tempdir().unwrap();
    let mut is_edited = false;
    for file in ["store.py", "target.yaml"] {
        let text = fs::read_to_string(example.join(file)).unwrap();
        is_edited |= text.contains(edit.0);
        fs::write(directory.path().join(file), text.replacen(edit.0, edit.1, 1)).unwrap();
    }
    assert!(is_edited, "the example has no `{}`", edit.0);
    let suite = formatdoc! {"
        suite: sharded
        target: {{ target.yaml: {{ bug: {bug} }} }}
        defaults: {{ clients: 8, rate: 40, duration: 8s, timeout: 1s }}
        tests:
        - name: only
          {}
    ", run.join("\n  ")};
    ends(directory.path(), &suite, code, expected)
}

const UNCHANGED: (&str, &str) = ("", "");
const REGISTER: &str = "workload: { register: { compare-and-sets: 0 } }";
const MOVE: &str = "faults: [{ task: { name: move-slot, at: 500ms, for: 7s } }]";

#[test]
#[ignore = "long"]
fn a_correct_store_passes_while_keys_move_and_a_group_is_down() {
    let faults = "faults: [{ task: { name: move-slot, at: 500ms, for: 7s } }, \
                  { pause: { node: leader of r0, at: 4s, for: 2s } }]";
    let expected = ["n3 (leader of g3)", "agreement pass", "3 of 3 groups served", "keys moved"];
    // A move is only visible on a key that is used afterwards, and the fault retires some keys, so
    // use plenty.
    let workload = "workload: { register: { keys: 40, compare-and-sets: 0 } }";
    // The timeline ends with the workload, and a busy store takes seconds to report every key's
    // owner.
    let run = [workload, faults, "duration: 20s", "rate: 20"];
    sharded("none", UNCHANGED, &run, PASS, &expected);
}

#[test]
fn writes_that_stay_behind_in_a_move_are_lost_in_the_former_group() {
    // One in six elements is in the slot that moves, and a slow copy makes a loss certain.
    let slow = ("run: python3", "env: { COPY_SECONDS: '4' }\nrun: python3");
    let expected = ["lost-write fail", "in group g1 (led by n1)"];
    sharded("no-freeze", slow, &["workload: set", MOVE], FAIL, &expected);
}

#[test]
#[ignore = "long"]
fn a_dead_group_fails_liveness_while_the_others_serve() {
    // The group keeps one in six keys, and must get writes continuously. On a busy machine, the
    // move alone takes half the default duration.
    let workload = "workload: { register: { keys: 60, reads: 20, compare-and-sets: 0 } }";
    let run = [workload, MOVE, "liveness: 2s", "duration: 14s"];
    let expected = ["no write succeeded in group g1 at n1", "serving BROKEN", "linearizable pass"];
    sharded("stays-frozen", UNCHANGED, &run, FAIL, &expected);
}

#[test]
#[ignore = "long"]
fn a_pointer_that_finds_no_group_is_reported_before_the_load() {
    let typo = ("replicas: /replicas", "replicas: /shards");
    sharded("none", typo, &[REGISTER], ENVIRONMENT, &["`replicas: /shards` finds no replica"]);
}

#[test]
#[ignore = "long"]
fn a_slot_that_stays_frozen_fails_liveness_while_its_group_serves() {
    let one_slot = ("if frozen:", "if frozen or slot[\"moves\"] > 0:");
    let run = ["workload: { register: { keys: 40, compare-and-sets: 0 } }", MOVE, "liveness: 3s"];
    sharded("none", one_slot, &run, FAIL, &["serving BROKEN", ": frozen"]);
}

#[test]
#[ignore = "long"]
fn a_node_that_restarts_without_its_replica_does_not_pass() {
    let forgets = (
        "slots = json.load(file)",
        "slots = json.load(file)\n    GROUPS = 2 if ME == 3 else GROUPS",
    );
    let run = [REGISTER, "faults: [{ kill: { node: n3, at: 3s, for: 1s } }]"];
    sharded("none", forgets, &run, UNDECIDED, &["group g3 has 0 of its 1"]);
}
