//! Tests faults that are triggered by events, against `toy_store.py`.

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED, USAGE};
use crate::support::toy::Toy;
use crate::support::{process, program};

fn with_faults(faults: &str) -> Toy {
    let toy = Toy::new().flaw("data-directory").workload("set");
    toy.run("duration: 6s").run(&format!("faults: [{faults}]"))
}

#[test]
#[ignore = "long"]
fn a_kill_at_a_held_write_finds_a_store_that_acknowledges_first() {
    needs!(Seccomp);
    let trigger = "{ event: file-write, match: 'log.*', nth: 3, delay: 1s }";
    let kill = format!("kill: {{ node: source, trigger: {trigger}, for: 100ms }}");
    with_faults(&kill).ends(PASS, &["trigger: n1 began the write of log.jsonl at"]);
    with_faults(&kill).flaw("background-writes").ends(FAIL, &["acknowledged writes lost"]);
}

#[test]
#[ignore = "long"]
fn a_system_call_can_be_delayed() {
    needs!(Seccomp);
    with_faults("syscall: { trigger: { event: file-write }, for: 300ms }")
        .ends(PASS, &["effect: the write of log.jsonl waited for"]);
}

#[test]
#[ignore = "long"]
fn a_trigger_that_never_fires_makes_the_run_undecided() {
    needs!(Seccomp);
    with_faults("kill: { node: n1, trigger: { event: file-write, match: other }, for: 1s }")
        .ends(UNDECIDED, &["(on file-write `other`), but saw 0 matching events"]);
}

#[test]
#[ignore = "long"]
fn a_trigger_that_never_fires_is_undecided_beside_other_faults_and_in_a_replay() {
    let directory = tempfile::tempdir().unwrap();
    let trigger =
        "{ after: [{ event: acknowledged-write, nth: 9999 }], event: log-line, match: x }";
    let faults = format!(
        "{{ pause: {{ node: n1, at: 1s, for: 100ms }} }}, \
         {{ pause: {{ node: n1, trigger: {trigger}, for: 100ms }} }}"
    );
    with_faults(&faults).ends_in(
        &directory,
        UNDECIDED,
        &["fault 2 (pause) never began", "in step 1"],
    );
    program::ends(directory.path(), "replay runs/latest/only", UNDECIDED, &[]);
}

#[test]
#[ignore = "long"]
fn a_node_can_be_crashed_during_its_first_start() {
    needs!(Seccomp);
    let trigger = "{ during: first-start, event: file-write }";
    let kill = format!("kill: {{ node: source, trigger: {trigger}, for: 100ms }}");
    with_faults(&kill).run("stop: after-faults").ends(PASS, &["began the write of log.jsonl"]);
    with_faults(&kill.replace("source", "all")).ends(USAGE, &["cannot hit a first start"]);
}

#[test]
fn a_before_command_that_fails_after_a_crash_is_not_the_stores_fault() {
    needs!(Seccomp);
    let trigger = "{ during: first-start, event: file-write }";
    let await_crash = "until grep -q in-force {folder}/../../events.jsonl; do sleep 0.05; done";

    with_faults(&format!("kill: {{ node: source, trigger: {trigger}, for: 100ms }}"))
        .nodes(2)
        .flaw("writes-on-start")
        .target(&format!("before: [\"sh -c 'test {{node}} = n1 && exit; {await_crash}; exit 1'\"]"))
        .ends(ENVIRONMENT, &["`before` of n2 failed"]);
}

/// The results go to a small tmpfs in a mount namespace, and a second process fills it.
#[test]
#[ignore = "long"]
fn a_fault_of_the_first_start_keeps_its_record_if_the_disk_fills_up() {
    needs!(Namespaces, Seccomp);
    let directory = tempfile::tempdir().unwrap();
    let trigger = "{ during: first-start, event: file-write }";
    let kill = format!("kill: {{ node: source, trigger: {trigger}, for: 3s }}");
    let suite = with_faults(&kill).write_to(&directory);
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    let script = r#"mkdir runs && mount -t tmpfs -o size=200m tmpfs runs || exit
        (until grep -qs '"in-force"' runs/*/only/events.jsonl; do
            test -e ended && exit
            sleep 0.1
        done
        free=$(df --output=avail -k runs | tail -n 1)
        fallocate -l $((free - 10000))K runs/taken) &
        "$0" run suite.yaml --quiet
        code=$?
        touch ended
        cat runs/*/only/events.jsonl
        exit $code"#;
    let output = process::command("unshare")
        .args(["--user", "--map-root-user", "--mount"])
        .args(["sh", "-c", script, program::PATH])
        .current_dir(directory.path())
        .output()
        .unwrap();

    assert_eq!(output.status.code(), Some(ENVIRONMENT), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("\"fault-ended\""), "{printed}");
}

#[test]
fn faults_follow_a_write_a_log_line_and_another_fault() {
    with_faults(
        "kill: { node: source, trigger: { event: acknowledged-write, nth: 5 }, for: 100ms }, \
         pause: { node: source, trigger: { event: log-line, match: recovered }, for: 200ms }, \
         pause: { node: n1, trigger: { event: fault-healed, match: pause }, for: 200ms }",
    )
    .ends(PASS, &["n1 acknowledged a write", "n1 printed \"recovered", "n1 was healed of fault 2"]);
}

#[test]
fn a_fault_that_refers_to_a_missing_trigger_is_refused() {
    with_faults("kill: { node: source, at: 1s, for: 1s }").ends(USAGE, &["has no trigger"]);
    with_faults("syscall: { at: 1s, for: 1s }").ends(USAGE, &["which system call"]);
    with_faults("kill: { node: n1, trigger: { event: became-leader }, for: 1s }")
        .ends(USAGE, &["the leader is unknown"]);
}

#[test]
#[ignore = "long"]
fn steps_follow_one_another_and_go_on_after_a_wait_that_reaches_its_limit() {
    let steps = "steps: [ \
        { faults: [{ kill: { node: n1, trigger: { event: log-line, match: never }, at-most: 200ms, for: 1s } }] }, \
        { repeat: 2, faults: [ \
            { pause: { node: n1, when: { acknowledged: 5 }, at-most: 20s, for: 20s } }, \
            { kill: { node: source, at: 300ms, for: 100ms } } ] } ]";
    let toy = Toy::new().flaw("data-directory").workload("set");
    let toy = toy.run("duration: 60s").run("stop: after-faults").run(steps);

    // The first step misses, so it is tried three more times.
    toy.ends(UNDECIDED, &["fault 1 (kill) never began", "4 of 8 faults took effect"]);
}
