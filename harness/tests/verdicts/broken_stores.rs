//! Tests stores that have one flaw each, and stores that are awkward but correct. Each must get the
//! right exit code.
//!
//! All of them are `toy_store.py` with flaw switches. We keep the runs short, because every test
//! starts a cluster.

use std::fs;

use indoc::indoc;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED};
use crate::support::suite::ends;
use crate::support::toy::{COMMAND, Toy};

#[test]
fn a_correct_cluster_passes_under_a_fault() {
    Toy::new()
        .nodes(3)
        .workload("{ register: { keys: 2 } }")
        .with_positions()
        .run("gates: { recovery: <= 10s }")
        .run("duration: 3s")
        .run("faults: [{ pause: { node: n2, at: 1s, for: 500ms } }]")
        .ends(PASS, &["settled held", "serving held", "recovery held"]);
}

#[test]
fn a_value_that_is_no_integer_is_a_phantom() {
    let garbage = || Toy::new().flaw(r#"answer-read={"value": "\u0001junk"}"#);
    garbage().ends(FAIL, &["phantom", r#"with the value "\u0001junk""#]);
    garbage().with_driver().ends(FAIL, &["phantom"]);
}

#[test]
#[ignore = "long"]
fn a_value_of_the_wrong_type_is_a_phantom_in_a_list_and_in_a_sum() {
    Toy::new().workload("set").flaw(r#"answer-list={"values": [1, {}]}"#).ends(FAIL, &["phantom"]);
    let counter = Toy::new().workload("counter");
    counter.flaw(r#"answer-increment={"value": true}"#).ends(FAIL, &["phantom"]);
}

#[test]
#[ignore = "long"]
fn broken_json_with_status_200_is_a_malformed_answer() {
    let broken = |kind: &str| Toy::new().flaw(&format!(r#"answer-{kind}={{"value": 1"#));
    broken("read").ends(FAIL, &["malformed response", r#"sent {"value": 1."#]);
    broken("write").ends(FAIL, &["malformed response"]);
    broken("read").with_driver().ends(FAIL, &["malformed response"]);
}

#[test]
#[ignore = "long"]
fn a_missing_or_mistyped_field_is_a_malformed_answer() {
    let counter = || Toy::new().workload("counter").flaw("answer-increment={}");
    counter().ends(FAIL, &["malformed response"]);
    counter().with_driver().ends(FAIL, &["malformed response"]);
    let swaps = Toy::new().workload("{ register: { keys: 2 } }");
    swaps
        .flaw(r#"answer-compare-and-set={"swapped": "maybe"}"#)
        .ends(FAIL, &["malformed response"]);
}

#[test]
#[ignore = "long"]
fn non_http_bytes_are_a_malformed_answer_but_a_closed_connection_is_not() {
    Toy::new().flaw("raw=+PONG\r\n\r\n").ends(FAIL, &["bytes that are not HTTP"]);
    Toy::new().flaw("raw=HTTP/1.0 200 OK\r\n\r\n").ends(PASS, &["connection-lost"]);
}

#[test]
#[ignore = "long"]
fn integers_that_come_back_as_doubles_pass() {
    Toy::new().flaw("doubles").ends(PASS, &["linearizable pass"]);
}

#[test]
#[ignore = "long"]
fn empty_bodies_pass_if_the_description_reads_no_field_from_them() {
    let toy = Toy::new().workload("{ register: { keys: 2 } }").flaw("terse");
    toy.instead_of("done: { /swapped: true }", "refused: { status: 409 }").ends(PASS, &[]);
}

#[test]
#[ignore = "long"]
fn a_pointer_that_never_finds_its_field_is_not_charged_to_the_store() {
    let toy = Toy::new().workload("counter");
    toy.instead_of(r#""{by}" }, value: /value"#, r#""{by}" }, value: /sum"#)
        .target("timeouts: { settle: 2s }")
        .ends(ENVIRONMENT, &["before any fault", "malformed-response"]);
}

#[test]
#[ignore = "long"]
fn a_description_that_misreads_absent_keys_is_not_charged_to_the_store() {
    Toy::new()
        .flaw("absent=no such key")
        .target("timeouts: { settle: 2s }")
        .ends(ENVIRONMENT, &["its target is wrong"]);
}

#[test]
fn an_error_for_an_absent_key_is_a_mistake_in_the_target() {
    Toy::new()
        .flaw("absent-is-500=no such key")
        .target("timeouts: { settle: 2s }")
        .ends(ENVIRONMENT, &["status 500 and no such key", "with `absent` in `http.read`"]);
}

#[test]
#[ignore = "long"]
fn a_store_that_no_longer_serves_is_quoted() {
    Toy::new()
        .flaw("dead-after-restart=the quorum\nis gone")
        .target("timeouts: { settle: 2s }")
        .run("faults: [{ kill: { node: n1, at: 1s, for: 100ms } }]")
        .ends(FAIL, &["the last attempt at n1 was `write", "`: status-503: the quorum is gone"]);
}

#[test]
#[ignore = "long"]
fn a_driver_keeps_its_connection_after_an_unknown_outcome() {
    let report = Toy::new().flaw("unsure-writes").with_driver().ends(PASS, &["unconfirmed"]);
    assert!(!report.contains("disconnected"), "{report}");
}

#[test]
#[ignore = "long"]
fn a_failed_backup_hides_no_violation() {
    let failing = || Toy::new().target("backup: \"false\"").run("backup: 1s");
    failing().flaw("stale-reads").ends(FAIL, &["stale read"]);
    failing().flaw("read-only-after=40").run("liveness: 1s").ends(FAIL, &["serving BROKEN"]);
    failing().ends(ENVIRONMENT, &["the backup failed"]);
}

#[test]
#[ignore = "long"]
fn a_backup_waits_until_the_store_acknowledges_writes() {
    let directory = tempfile::tempdir().unwrap();
    // The command reports whether n1 is stopped (state T in proc_pid_stat(5)).
    let script = "cut -d ' ' -f 3 /proc/$(cat pid)/stat | sed 's/^[^T]$/running/'; exit 1";
    fs::write(directory.path().join("backup.sh"), script).unwrap();
    let pause = "inject: \"sh -c 'echo {pid} >pid; kill -STOP {pid}'\", heal: 'kill -CONT {pid}', \
                 proof: 'grep -q stopped /proc/{pid}/status'";
    Toy::new()
        .target("backup: sh backup.sh")
        .run("duration: 10s")
        .run("backup: 3s")
        .run(&format!("faults: [{{ command: {{ node: n1, at: 500ms, for: 4s, {pause} }} }}]"))
        .ends_in(&directory, ENVIRONMENT, &["exit code 1: running"]);
    let read_only = Toy::new().target("backup: 'false'").flaw("read-only-after=40");
    let read_only = read_only.target("final-write: false").run("duration: 8s").run("backup: 7s");
    read_only.ends(UNDECIDED, &["no write succeeded after its time"]);
}

#[test]
#[ignore = "long"]
fn a_store_that_guarantees_progress_and_becomes_read_only_fails_in_a_short_run() {
    let toy = Toy::new().workload("{ register: { keys: 2 } }").target("progress: true");
    toy.flaw("read-only-after=30").ends(FAIL, &["progress BROKEN", "serving BROKEN"]);
}

#[test]
#[ignore = "long"]
fn a_long_outage_breaks_the_default_bound_of_progress_even_if_it_ends() {
    let toy = Toy::new().target("progress: true").run("duration: 12s").run("rate: 40");
    toy.flaw("outage=1-10").ends(FAIL, &["progress BROKEN", "serving held"]);
}

#[test]
#[ignore = "long"]
fn a_store_that_is_read_only_after_a_restart_fails() {
    let killed = || {
        let toy = Toy::new().flaw("read-only-after-restart");
        toy.run("faults: [{ kill: { node: n1, at: 1500ms, for: 100ms } }]")
    };
    killed()
        .run("liveness: 1s")
        .ends(FAIL, &["serving BROKEN", "the last attempt at n1 was `write", "`: read-only"]);
    killed().target("final-write: false").ends(PASS, &["serving not applicable"]);
}

#[test]
#[ignore = "long"]
fn a_store_that_serves_nothing_around_a_fault_is_undecided() {
    Toy::new()
        .flaw("outage=1-5")
        .run("duration: 7s")
        .run("faults: [{ pause: { node: n1, at: 4500ms, for: 200ms } }]")
        .ends(UNDECIDED, &["not enough evidence for served-around-faults"]);
}

#[test]
#[ignore = "long"]
fn a_lag_that_falls_to_zero_settles() {
    Toy::new().flaw("lingering-lag").target("lag: /lag").ends(PASS, &["settled held"]);
}

#[test]
#[ignore = "long"]
fn a_slow_replica_is_no_divergence_without_positions() {
    let slow = Toy::new().nodes(2).flaw("slow-replica=1.5");
    slow.ends(PASS, &["none reports a log", "2 nodes hold the same data"]);
}

#[test]
#[ignore = "long"]
fn a_replica_that_never_catches_up_breaks_settled_and_is_no_divergence() {
    let stuck = Toy::new().nodes(2).with_positions().flaw("stuck-replica");
    let report = stuck.ends(FAIL, &["gate settled", "n2 has applied"]);
    assert!(!report.contains("divergence"), "{report}");
}

#[test]
#[ignore = "long"]
fn recovery_is_not_measured_without_positions() {
    Toy::new()
        .nodes(2)
        .run("faults: [{ pause: { node: n2, at: 1s, for: 200ms } }]")
        .run("gates: { recovery: <= 10s }")
        .ends(UNDECIDED, &["recovery UNKNOWN"]);
}

#[test]
#[ignore = "long"]
fn a_starved_harness_is_not_charged_to_the_store() {
    Toy::new()
        .flaw("starve-harness=2")
        .run("duration: 4s")
        .run("timeout: 3s")
        .run("liveness: 1500ms")
        .ends(UNDECIDED, &["progress UNKNOWN", "the machine was overloaded for"]);
}

#[test]
#[ignore = "long"]
fn a_short_pause_is_not_charged_for_a_long_one_that_overlaps_it() {
    let suite = indoc! {"
        suite: overlap
        target: { store: { nodes: 5, profile: raft } }
        tests:
        - name: only
          workload: register
          clients: 5
          rate: 50
          duration: 9s
          timeout: 300ms
          gates: { recovery: <= 4s }
          faults:
          - pause: { node: follower, at: 800ms, for: 400ms }
          - pause: { node: follower, at: 1s, for: 6s }
    "};
    ends(tempfile::tempdir().unwrap().path(), suite, UNDECIDED, &["recovery UNKNOWN"]);
}

#[test]
#[ignore = "long"]
fn an_error_field_that_reports_no_error_hides_no_answer() {
    Toy::new().flaw("error-field=false").ends(PASS, &[]);
    for none in ["0", r#""""#, "[]"] {
        let answer = format!(r#"answer-read={{"value": 987654, "error": {none}}}"#);
        Toy::new().flaw(&answer).ends(FAIL, &["phantom"]);
    }
}

#[test]
#[ignore = "long"]
fn a_broken_chunk_is_a_malformed_answer_and_a_cut_chunk_is_not() {
    let chunked = |body: &str| {
        Toy::new().flaw(&format!("raw=HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{body}"))
    };
    chunked("xyz\r\n").ends(FAIL, &["bytes that are not HTTP"]);
    chunked("9\r\n{").ends(PASS, &["connection-lost"]);
}

#[test]
#[ignore = "long"]
fn a_typo_in_the_pointer_of_a_list_is_no_loss_of_writes() {
    for workload in ["set", "append"] {
        let toy = Toy::new().workload(workload).instead_of("/values", "/valeus");
        toy.target("timeouts: { settle: 2s }").ends(ENVIRONMENT, &["expected the value 7001"]);
    }
}

#[test]
#[ignore = "long"]
fn a_store_is_named_after_its_script_and_not_after_an_option_of_the_interpreter() {
    let command = COMMAND.replace("python3", "python3 -u");
    Toy::new().command(&command).ends(PASS, &["test on toy_store.py"]);
}

#[test]
#[ignore = "long"]
fn a_write_that_a_follower_misses_after_its_catch_up_is_not_overwritten() {
    Toy::new()
        .nodes(3)
        .with_positions()
        .flaw("skips-after-catch-up")
        .target("timeouts: { settle: 5s }")
        .run("duration: 6s")
        .run("faults: [{ kill: { node: n3, at: 1s, for: 500ms } }]")
        .ends(FAIL, &["diverge"]);
}
