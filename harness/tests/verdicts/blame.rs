//! Tests that we don't blame a correct store for problems caused by the harness, the machine or the
//! target description.

use std::fs;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, USAGE};
use crate::support::suite::ends;
use crate::support::toy::Toy;
use crate::support::{process, program};

/// Returns a store that is almost always partway through several responses.
fn streaming(fault: &str, victim: &str) -> Toy {
    Toy::new()
        .flaw("streams")
        .instead_of(r#""{consistency}" }, value: /value }"#, r#""{consistency}" } }"#)
        .run("clients: 8")
        .run("duration: 4s")
        .run(&format!("faults: [{{ {fault}: {{ {victim}, at: 1500ms, for: 200ms }} }}]"))
}

#[test]
#[ignore = "long"]
fn a_response_that_a_kill_cuts_short_is_unknown() {
    streaming("kill", "node: n1").ends(PASS, &["connection-lost"]);
}

#[test]
#[ignore = "long"]
fn a_response_that_a_stop_or_a_reset_cuts_short_is_unknown() {
    streaming("stop", "node: n1").ends(PASS, &["connection-lost"]);
    streaming("reset", "node: n1, scope: clients").ends(PASS, &["connection-lost"]);
}

#[test]
#[ignore = "long"]
fn a_complete_response_without_a_length_is_still_checked() {
    streaming("kill", "node: n1").flaw("stale-reads").ends(FAIL, &["stale read"]);
}

fn exiting_after_pause(code: u8) -> Toy {
    Toy::new()
        .flaw(&format!("exit-after-pause={code}"))
        .target("exits-by-design: [3]")
        .target("timeouts: { settle: 5s }")
        .run("duration: 4s")
        .run("faults: [{ pause: { node: n1, at: 1s, for: 300ms } }]")
}

#[test]
fn a_node_is_restarted_after_a_declared_exit_that_follows_a_heal() {
    let directory = tempfile::tempdir().unwrap();
    exiting_after_pause(3).ends_in(&directory, PASS, &[]);

    let events =
        fs::read_to_string(directory.path().join("runs/latest/only/events.jsonl")).unwrap();
    assert!(events.contains(r#""status":"exit code 3","cause":"fault""#), "{events}");
}

#[test]
#[ignore = "long"]
fn an_undeclared_exit_after_a_heal_is_a_crash() {
    exiting_after_pause(4).ends(FAIL, &["no-crash BROKEN", "exit code 4"]);
}

#[test]
#[ignore = "long"]
fn an_exit_on_a_full_results_disk_is_not_a_crash() {
    needs!(Namespaces);
    // When the store is stopped, its wrapper fills the disk and exits at once.
    let fill_blocks = "fallocate -l 190M full";
    let fill_inodes = "i=0; while true >full$i; do i=$((i+1)); done; rm full?";
    for fill in [fill_blocks, fill_inodes] {
        let directory = tempfile::tempdir().unwrap();
        let suite = Toy::new()
            .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
            .target(&format!(r#"files: {{ start.sh: 'trap : TERM; "$@"; {fill}; exit 74' }}"#))
            .target("exits: [0]")
            .run("faults: [{ stop: { node: n1, at: 700ms, for: 100ms } }]")
            .write_to(&directory);
        fs::write(directory.path().join("suite.yaml"), suite).unwrap();

        let script = r#"mkdir runs && mount -t tmpfs -o size=200m,nr_inodes=100 results runs &&
            "$0" run suite.yaml; code=$?; cp runs/latest/only/events.jsonl .; exit $code"#;
        let mut command = process::command("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", script, program::PATH]);
        let output = command.current_dir(&directory).output().unwrap();

        assert_eq!(output.status.code(), Some(ENVIRONMENT), "{output:?}");
        let events = fs::read_to_string(directory.path().join("events.jsonl")).unwrap();
        assert!(events.contains("is full") && !events.contains(r#""cause":"crash""#), "{events}");
    }
}

#[test]
fn a_description_that_cannot_work_is_rejected_before_the_run() {
    let same_reads = Toy::new().nodes(3).instead_of("local: true", "local: false");
    same_reads.ends(USAGE, &["`local` is the same as `linearizable`"]);

    let no_level = Toy::new().nodes(3).instead_of(r#", local: "{consistency}""#, "");
    no_level.ends(USAGE, &["request for `read` lacks `{consistency}`"]);
}

#[test]
#[ignore = "long"]
fn a_second_disk_is_destroyed_only_when_the_first_node_has_caught_up() {
    for fault in ["wipe", "disk-truncate"] {
        let directory = tempfile::tempdir().unwrap();
        let suite = format!(
            "suite: twice\ntarget: store\ntests: [{{ name: only, workload: set, rate: 100, duration: 10s, \
             faults: [{{ {fault}: {{ node: n1, at: 2s, for: 200ms }} }}, \
             {{ {fault}: {{ node: n2, at: 2200ms, for: 200ms }} }}] }}]"
        );
        ends(directory.path(), &suite, PASS, &[]);

        let events =
            fs::read_to_string(directory.path().join("runs/latest/only/events.jsonl")).unwrap();
        let (before_second, _) = events.split_once(r#""fault":2,"#).unwrap();
        assert!(before_second.contains(r#""caught-up":{"fault":1,"node":"n1"}"#), "{events}");
    }
}

/// Returns a store behind `driver`, whose node is killed once.
fn behind_driver(driver: &str) -> Toy {
    Toy::new()
        .target(&format!("driver: {driver}"))
        .run("clients: 12")
        .run("duration: 2m")
        .run("stop: after-faults")
        .run("faults: [{ kill: { node: n1, at: 1s, for: 100ms } }]")
}

#[test]
#[ignore = "long"]
fn a_driver_that_waits_for_a_recovering_store_is_not_broken() {
    let toy = behind_driver("python3 toy_driver.py --waits").flaw("slow-recovery=8");
    toy.ends(PASS, &["driver-silent"]);
}

#[test]
#[ignore = "long"]
fn a_driver_that_stays_silent_after_the_recovery_is_broken() {
    let toy = behind_driver("python3 toy_driver.py --hangs");
    toy.ends(ENVIRONMENT, &["the driver is broken: it has not responded in time"]);
}
