//! Tests the changes that last: upgrades, new members and restored backups.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED};
use crate::support::suite::ends;
use crate::support::toy::{COMMAND, Toy};

/// Returns a store that keeps its files in a directory named after the setting `format`.
fn versioned() -> Toy {
    Toy::new()
        .workload("set")
        .command(&format!("sh {{folder}}/start.sh {COMMAND}"))
        .target("set: { format: v1, build: old, client-only: a }")
        .target(r#"files: { start.sh: 'mkdir -p {data}/{format} && cd {data}/{format} && BUILD={build} exec "$@"' }"#)
        .target("console: echo {client-only}")
}

fn upgraded_to(setting: &str) -> Toy {
    versioned().run(&format!("faults: [restart: {{ node: all, set: {{ {setting} }}, at: 1s }}]"))
}

#[test]
#[ignore = "long"]
fn the_audit_reads_from_the_new_version() {
    upgraded_to("build: new").ends(PASS, &["build old -> new"]);
    upgraded_to("format: v2").ends(FAIL, &["lost write"]);
}

#[test]
fn a_setting_that_the_node_never_sees_is_no_upgrade() {
    upgraded_to("client-only: b").ends(UNDECIDED, &["don't change n1's command line"]);
}

#[test]
fn a_missing_program_is_reported_before_anything_starts() {
    let directory = tempfile::tempdir().unwrap();
    let suite = "
suite: missing
target: { like: store, set: { program: sleep }, run: '{program} {client}' }
tests:
  - name: only
    workload: set
    faults: [restart: { node: n1, set: { program: ./nowhere }, at: 1s }]
";
    ends(directory.path(), suite, ENVIRONMENT, &["nowhere"]);
    assert!(!directory.path().join("runs").exists());
}

#[test]
#[ignore = "long"]
fn a_restored_backup_must_hold_only_what_came_before_it() {
    let restored = |save: &str| {
        versioned()
            .target(&format!(
                "restore: {{ save: \"{save}\", before: ['cp -r {{backup}} {{data}}'] }}"
            ))
            .run("duration: 3s")
            .run("faults: [restore: { node: n1, at: 1s }]")
    };

    restored("sh -c 'cp -r {data} {backup} && sleep 0.3'").ends(PASS, &["from the backup"]);
    restored("mkdir {backup}").ends(FAIL, &["lost write"]);
    restored("false").ends(UNDECIDED, &["`save` exited with code 1"]);
}

#[test]
fn a_dead_member_is_replaced_and_its_successor_gets_clients_and_faults() {
    let directory = tempfile::tempdir().unwrap();
    let suite = "
suite: replace
target: { store: { spares: 1 } }
defaults: { clients: 6, rate: 60, duration: 60s }
tests:
  - name: only
    workload: register
    stop: after-faults
    faults:
      - kill: { node: n3, at: 500ms, until: { trigger: &done { event: fault-healed, label: change } }, at-most: 50s }
      - membership: { change: replace, node: n3, at: 1s, must-succeed: true, label: change }
      - kill: { node: n4, trigger: *done, for: 200ms }
";
    ends(directory.path(), suite, PASS, &["n3 left the cluster"]);

    let file = directory.path().join("runs/latest/only/history.jsonl");
    let history = splitbrain_runner::evaluate::read_history(&file).unwrap();
    let at =
        |node| history.operations.iter().filter(move |operation| operation.node.unwrap().0 == node);
    assert!(at(4).any(|operation| operation.is_load()));
    assert!(at(4).any(|operation| operation.is_final()));
    assert!(!at(3).any(|operation| operation.is_final()));
}

/// An overloaded machine would excuse the missed deadline, so this can't run beside a build.
#[test]
#[ignore = "long"]
fn a_refused_change_fails_a_test_that_requires_it() {
    let suite = "
suite: refused
target: { like: store, remove: { DELETE: /nowhere } }
defaults: { clients: 3, rate: 60, duration: 17s }
tests:
  - name: only
    workload: register
    faults: [membership: { change: remove, node: n3, at: 500ms, for: 15s, must-succeed: true }]
";
    ends(tempfile::tempdir().unwrap().path(), suite, FAIL, &["the voters did not change"]);
}

/// Fails if the other copies of this command got far ahead while it slept.
const OVERTAKEN: &str = r#"#!/bin/sh
before=$(cat "$SPLITBRAIN_DATA"/ticks | wc -l)
sleep 0.1
echo >>"$SPLITBRAIN_DATA"/ticks
[ $(($(wc -l <"$SPLITBRAIN_DATA"/ticks) - before)) -lt 12 ]
"#;

#[test]
#[ignore = "long"]
fn a_fault_can_hit_one_command_while_the_others_go_on() {
    for (fault, victim, code) in [
        ("pause", "commands.random", FAIL),
        ("pause", "commands", PASS),
        ("kill", "commands.random", PASS),
    ] {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [("parallel_driver_tick", OVERTAKEN), ("eventually_ok", "#!/bin/sh")] {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let suite = format!(
            "
suite: one-command
defaults: {{ clients: 3, duration: 14s }}
tests:
  - name: only
    workload: commands
    faults: [{fault}: {{ node: {victim}, every: 3s, for: 2s }}]
"
        );
        ends(directory.path(), &suite, code, &[]);
    }
}

#[test]
fn a_removed_member_returns_and_stays_outside() {
    let suite = "
suite: return
target: store
defaults: { clients: 6, rate: 60, duration: 60s }
tests:
  - name: only
    workload: register
    stop: after-faults
    steps:
      - faults: [membership: { change: remove, node: n3, at: 500ms, for: 40s }]
      - faults: [membership: { change: return, node: source, at: 100ms, for: 1s }]
";
    ends(tempfile::tempdir().unwrap().path(), suite, PASS, &["n3 started on its old data"]);
}

#[test]
fn a_task_can_name_its_node_s_process() {
    let task = "{ steps: ['cp /proc/{pid}/cmdline {folder}/seen'], observe: 'find {folder} -name seen -size +0' }";
    Toy::new()
        .target(&format!("tasks: {{ note: {task} }}"))
        .run("faults: [task: { name: note, at: 500ms, for: 1s }]")
        .ends(PASS, &["before the task"]);
}
