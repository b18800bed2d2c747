//! The workload `commands` on live clusters. The judge's rules have pure tests, and the matrix has more rows.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use splitbrain_record::{CommandKind, Event, Execution};
use splitbrain_runner::run::evaluate::read_events;

/// A description with only a start command and a readiness check.
pub(crate) const BARE_TARGET: &str = "{ nodes: 1, ready: { GET: /status }, run: '{splitbrain} node --id {node} \
                           --data-dir {data} --client-listen {client} --peer-listen {peer}' }";

/// Functions for every script: `ask` sends a request, and `report TYPE MESSAGE CONDITION` an assertion.
const PRELUDE: &str = r#"#!/usr/bin/env bash
ask() { exec 3<>"/dev/tcp/${SPLITBRAIN_NODES/://}"; printf 'GET /status HTTP/1.0\r\n\r\n' >&3; read -r <&3; }
report() {
  printf '{"antithesis_assert": {"assert_type": "%s", "message": "%s", "condition": %s, %s}}\n' "$@" \
    '"details": {"seat": 7}, "location": {"file": "shop.py", "begin_line": 3}' >>"$ANTITHESIS_SDK_LOCAL_OUTPUT"
}
"#;

/// Makes a node fail an assertion on its first start, and truncate its file on every start.
pub(crate) const ASSERTING_NODE: &str = r#": >"$ANTITHESIS_SDK_LOCAL_OUTPUT"
[ -e asserted ] || echo '{"antithesis_assert": {"assert_type": "always", "message": "in a node", "condition": false}}' >>"$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"
: >asserted
exec "$@"
"#;

/// The runs of a suite that passes only if its command reaches n1, and [`ASSERTING_NODE`] is heard.
pub(crate) const RUNS_WITH_RESTART: &str = r#"
runs:
  - name: r
    workload: { commands: { run: 'bash -c "(echo GET / HTTP/1.0; echo; sleep 0.2) >/dev/tcp/{n1.client.host}/{n1.client.port}; true"' } }
    duration: 3s
    faults: [{ kill: { node: n1, at: 1s, for: 100ms } }]
    known: { symptoms: "assert:in a node", issue: planted }
"#;

struct Project(tempfile::TempDir);

impl Project {
    fn new(scripts: &[(&str, &str)]) -> Project {
        let project = Project(tempfile::tempdir().unwrap());
        for (name, body) in scripts {
            fs::write(project.path(name), format!("{PRELUDE}{body}\n")).unwrap();
            fs::set_permissions(project.path(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs a suite of one run with these keys.
    fn run(&self, target: &str, keys: &str, code: i32, expected: &[&str]) {
        let suite = format!(
            "suite: s\ntarget: {target}\ndefaults: {{ clients: 2, duration: 2s }}\nruns: [{{ name: r, {keys} }}]"
        );
        fs::write(self.path("suite.yaml"), suite).unwrap();
        self.splitbrain("run suite.yaml", code, expected);
    }

    fn splitbrain(&self, arguments: &str, code: i32, expected: &[&str]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_splitbrain"));
        let output = command.args(arguments.split(' ')).current_dir(&self.0).output().unwrap();
        let screen = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{screen}");

        let words = Vec::from_iter(screen.split_whitespace()).join(" ");
        for text in expected {
            assert!(words.contains(text), "expected {text:?} in\n{screen}");
        }
    }

    fn executions(&self) -> Vec<Execution> {
        let events = read_events(&self.path("runs/latest/r/events.jsonl")).unwrap().into_iter();
        events
            .filter_map(|record| match record.event {
                Event::Executed(execution) => Some(execution),
                _ => None,
            })
            .collect()
    }
}

#[test]
fn the_shell_example_fails_with_asynchronous_replication_and_passes_with_raft() {
    let project = Project::new(&[]);
    project.splitbrain("init --example order-numbers", 0, &[]);
    project.splitbrain(
        "run order-numbers/suite.yaml",
        0,
        &["failed as expected: finally_unique.sh"],
    );
}

#[test]
fn commands_run_as_their_prefixes_say() {
    let project = Project::new(&[
        ("first_a", "true"),
        ("first_b", "true"),
        ("parallel_driver_a", "ask; report sometimes rare false; sleep 0.05"),
        ("serial_driver_a", "ask; sleep 0.05"),
        ("anytime_a", "report always sane true"),
        ("finally_a", "true"),
        ("eventually_a", "true"),
        ("helper_a", "exit 1"),
    ]);
    project.run(BARE_TARGET, "workload: commands", 0, &["\"rare\" never held", "never ran"]);

    let all = project.executions();
    let [first, load @ .., finally, eventually] = &all[..] else { panic!("{all:?}") };
    let kinds = [first.kind, finally.kind, eventually.kind];
    assert_eq!(kinds, [CommandKind::First, CommandKind::Finally, CommandKind::Eventually]);
    assert!(load.iter().all(|other| first.ended <= other.began && other.ended <= finally.began));

    let drivers = || load.iter().filter(|execution| execution.kind.is_driver());
    for serial in drivers().filter(|driver| driver.kind == CommandKind::SerialDriver) {
        let overlapping =
            drivers().filter(|other| other.began < serial.ended && serial.began < other.ended);
        assert_eq!(overlapping.count(), 1, "{load:?}");
    }
}

#[test]
fn a_hung_command_is_killed_with_its_daemon_and_its_failure_is_shown() {
    let driver = "setsid sh -c 'sleep 600 & echo $! >daemon'
                  yes | head -c 3000000; echo last words; report always 'sold once' false; sleep 600";
    // The reaper would end the daemon after the run, so this looks for it earlier.
    let project = Project::new(&[
        ("singleton_driver_a", driver),
        ("eventually_a", "! kill -0 $(<daemon) && touch gone"),
    ]);

    let shown = ["assertion failed: sold once", "{\"seat\": 7}", "at shop.py:3", "| last words"];
    project.run(BARE_TARGET, "workload: { commands: { timeout: 3s } }", 1, &shown);
    project.splitbrain("check runs/latest/r", 1, &shown);

    assert!(project.path("gone").exists());
    let output = project.path("runs/latest/r/commands/00001-singleton_driver_a/output.log");
    assert!(output.metadata().unwrap().len() < 300_000);
}

#[test]
fn a_restart_does_not_erase_the_failed_assertion_of_a_node() {
    let project =
        Project::new(&[("node.sh", ASSERTING_NODE), ("serial_driver_a", "ask; sleep 0.1")]);
    let target = BARE_TARGET.replace("{splitbrain}", "./node.sh {splitbrain}");
    let keys = "workload: commands, faults: [{ kill: { node: n1, at: 500ms, for: 100ms } }]";
    project.run(&target, keys, 1, &["assertion failed: in a node", "in n1"]);
}

#[test]
fn a_workload_alongside_gets_the_gates_and_a_known_assertion_is_tolerated() {
    let project =
        Project::new(&[("parallel_driver_a", "ask; report always flawed false; sleep 0.1")]);
    let keys = "workload: commands, alongside: [set], rate: 100, gates: { lost-writes: '= 0' }, \
                known: { symptoms: 'assert:flawed', issue: '17' }";
    project.run("{ store: { nodes: 1 } }", keys, 0, &["a known bug", "no lost writes"]);
}

#[test]
fn a_command_can_be_killed_paused_and_cut_off() {
    Project::new(&[]).splitbrain("run faults/client", 0, &["and 3 faults"]);
}
