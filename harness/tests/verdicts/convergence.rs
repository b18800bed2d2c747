//! Tests stores without a single leader, using `gossip_store.py`. A correct store passes however
//! slowly it replicates, and each flaw gets its own verdict.

use std::fs;

use indoc::formatdoc;
use tempfile::TempDir;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED};
use crate::support::program;
use crate::support::suite::{assert_failed_for, ends};

const COMMAND: &str = "python3 gossip_store.py {client} {others.dial} {data}";
const HTTP: &str = r#"http:
    read: { GET: "/kv/{key}", value: /value }
    write: { PUT: "/kv/{key}", body: "{value}" }
    list: { GET: "/list/{prefix}", values: /values }
  fails: [{ status: 503 }]
  survives: nothing"#;

const REGISTER: &str = "workload: { register: { keys: 2, compare-and-sets: 0 } }";
const SET: &str = "workload: { set: { lists: 0 } }";
/// A partition that lasts until the workload ends.
const CUT_OFF: &str = "faults: [{ partition: { isolate: n1, at: 1s, for: 5s } }]";
const MANY: &str = "leaders: many";
/// A short settle timeout for a store that never gets its data right, so that the test doesn't wait
/// long.
const IMPATIENT: &str = "leaders: many\n  timeouts: { settle: 4s }";

fn directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let store = include_str!("../programs/gossip_store.py");
    fs::write(directory.path().join("gossip_store.py"), store).unwrap();
    directory
}

/// Runs the store with `arguments`, and asserts the exit code and that the report contains each
/// expected string. `target` and `run` are extra keys for the target and the test.
#[track_caller]
fn gossip(arguments: &str, target: &str, run: &[&str], code: i32, expected: &[&str]) -> String {
    let suite = formatdoc! {"
        suite: gossip
        target:
          run: {COMMAND} {arguments}
          {HTTP}
          {target}
        consistency: eventual
        defaults: {{ clients: 3, rate: 30, duration: 6s, timeout: 1s }}
        tests:
        - name: only
          {}
    ", run.join("\n  ")};
    ends(directory().path(), &suite, code, expected)
}

#[test]
#[ignore = "long"]
fn a_correct_store_passes_although_it_replicates_slowly() {
    let run = [REGISTER, CUT_OFF, "conflicts: last-writer-wins", "gates: { convergence: <= 30s }"];
    let report = gossip("3 none", MANY, &run, PASS, &["convergence held", "keys differ"]);
    assert!(!report.contains("leading") && !report.contains("committed"), "{report}");
}

#[test]
#[ignore = "long"]
fn writes_that_leave_a_queue_late_delay_the_convergence_and_are_not_lost() {
    let report = gossip("0.2 queued", MANY, &[SET], PASS, &["lost-write pass"]);

    // The nodes immediately agree on an empty set, which must not count. We can't use a gate to
    // show that, since a busy machine would excuse the delay.
    let (_, rest) = report.split_once("all nodes held the same data ").expect(&report);
    let seconds = rest.split_once(" s after the heal").and_then(|(time, _)| time.parse().ok());
    assert!(seconds > Some(2.0), "{report}");
}

#[test]
#[ignore = "long"]
fn nodes_that_never_agree_have_diverged_and_lost_nothing() {
    gossip(
        "0.2 isolated",
        IMPATIENT,
        &[SET],
        FAIL,
        &["divergence", "convergence BROKEN", "lost-write pass"],
    );
    gossip("0.2 keeps-own", IMPATIENT, &[REGISTER, CUT_OFF], FAIL, &["divergence"]);
}

#[test]
#[ignore = "long"]
fn a_write_that_no_node_has_is_lost() {
    let target = "leaders: many\n  timeouts: { settle: 8s }";
    let report = gossip("0.2 drops", target, &[SET, CUT_OFF], FAIL, &["acknowledged writes lost"]);
    assert!(!report.contains("leading"), "{report}");
}

#[test]
#[ignore = "long"]
fn a_leader_must_accept_writes_while_it_is_cut_off() {
    let run = [SET, "duration: 9s", "faults: [{ partition: { isolate: n1, at: 1s, for: 8s } }]"];
    gossip("0.2 needs-peers", MANY, &run, FAIL, &["gate progress", "no write succeeded at n1 in"]);
    gossip("0.2 needs-peers", "leaders: many\n  progress: false", &run, PASS, &[]);
}

#[test]
#[ignore = "long"]
fn a_node_whose_ordinary_reads_stay_old_fails() {
    let suite = formatdoc! {"
        suite: gossip
        target:
          run: {COMMAND} 0.2 cached
          {}
          {IMPATIENT}
          consistency: {{ linearizable: any, local: local }}
        consistency: eventual
        tests:
        - name: only
          rate: 30
          duration: 4s
          {REGISTER}
    ", HTTP.replacen("{key}", "{key}?{consistency}", 1)};
    let directory = directory();

    ends(directory.path(), &suite, FAIL, &["n3"]);
    assert_failed_for(directory.path(), "divergence");
}

#[test]
#[ignore = "long"]
fn a_leader_that_fills_up_without_any_fault_fails() {
    let run = [SET, "liveness: 4s", "duration: 10s"];
    gossip("0.2 full", MANY, &run, FAIL, &["progress BROKEN"]);
}

#[test]
#[ignore = "long"]
fn discarded_writes_can_be_limited() {
    let run = [REGISTER, CUT_OFF, "gates: { discarded-writes: = 0 }"];
    gossip("0.2 none", MANY, &run, FAIL, &["gate discarded-writes: ", "Required: = 0"]);
}

#[test]
#[ignore = "long"]
fn without_local_reads_convergence_is_not_measured() {
    gossip("0.2 none", "leaders: none", &[SET], UNDECIDED, &["replicas not applicable"]);
}

#[test]
#[ignore = "long"]
fn a_wiped_node_gets_its_data_from_the_others() {
    // Any writes that only n2 had get overwritten before the workload ends.
    let run = [REGISTER, "duration: 10s", "faults: [{ wipe: { node: n2, at: 2s, for: 1s } }]"];
    gossip("0.2 none", MANY, &run, PASS, &["1 of 1 fault took effect", "convergence held"]);
}

#[test]
#[ignore = "long"]
fn a_node_can_be_wiped_while_its_clients_are_cut_off() {
    let faults = "faults:
      - partition: { isolate: all, scope: clients, at: 1s, until: { trigger: { event: fault-active, match: wipe } }, at-most: 8s }
      - wipe: { node: n2, at: 3s, for: 1s }";
    let run = [REGISTER, "duration: 10s", faults];
    gossip("0.2 none", MANY, &run, PASS, &["2 of 2 faults took effect"]);
}

#[test]
#[ignore = "long"]
fn a_description_that_expects_one_leader_is_told_of_leaders_many() {
    let target = "status: { GET: /status }\n  role: /role";
    let expected = ["3 nodes claim to be the leader", "add `leaders: many`"];
    gossip("0.2 none", target, &[SET], ENVIRONMENT, &expected);
}

#[test]
fn init_sees_that_all_nodes_lead() {
    let directory = directory();
    let splitbrain = |args: &[&str]| {
        program::assert_ends(program::command().current_dir(directory.path()).args(args), 0, &[]);
    };
    let run = format!("{COMMAND} 0.2 none");
    let requests = ["--read", "GET /kv/{key}", "--write", "PUT /kv/{key} {value}"];
    splitbrain(&[&["init", "--run", &run, "--status", "GET /status"], &requests[..]].concat());
    splitbrain(&["validate", "suite.yaml"]);
    let suite = fs::read_to_string(directory.path().join("suite.yaml")).unwrap();
    assert!(
        suite.contains("leaders: many") && suite.contains("# consistency: eventual"),
        "{suite}"
    );
    assert!(!suite.contains("role:"), "{suite}");
}

#[test]
fn a_store_must_resolve_its_peers_again_once_they_have_moved() {
    needs!(Namespaces);
    // The restart may lose a write, so the workload must overwrite it.
    let run = |flaw: &str, code, expected: &[&str]| {
        let suite = formatdoc! {"
            suite: moved
            target:
              run: python3 gossip_store.py {{client}} {{others.node}}:{{others.client.port}} {{data}} 0.2 {flaw}
              {HTTP}
              {IMPATIENT}
            consistency: eventual
            defaults: {{ clients: 3, rate: 30, duration: 3s, timeout: 1s }}
            tests:
            - name: only
              {REGISTER}
              faults: [restart: {{ node: n2, new-address: true, at: 0s }}]
        "};
        ends(directory().path(), &suite, code, expected);
    };

    run("none", PASS, &["address 127."]);
    run("resolves-once", FAIL, &["divergence"]);
}
