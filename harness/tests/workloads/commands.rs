//! Tests the `commands` workload on live clusters. The judge's rules have their own pure tests, and
//! the matrix covers more cases.

use std::fs;

use splitbrain_record::{CommandKind, ExecutionEnd};

use crate::support::scripts::{ASSERTING_NODE, BARE_TARGET, Project};

#[test]
#[ignore = "long"]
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
    let [first, load @ .., last] = &all[..] else { panic!("{all:?}") };
    assert!(first.kind == CommandKind::First && last.kind.is_final(), "{all:?}");
    assert!(load.iter().all(|other| other.kind.is_in_load()), "{all:?}");
    assert!(load.iter().all(|other| first.ended <= other.began && other.ended <= last.began));

    let drivers = || load.iter().filter(|execution| execution.kind.is_driver());
    for serial in drivers().filter(|driver| driver.kind == CommandKind::SerialDriver) {
        let overlapping =
            drivers().filter(|other| other.began < serial.ended && serial.began < other.ended);
        assert_eq!(overlapping.count(), 1, "{load:?}");
    }
}

#[test]
fn a_hung_command_is_killed_with_its_daemon_and_its_failure_is_shown() {
    let driver = "ask; setsid sh -c 'sleep 600 & echo $! >daemon'
                  yes | head -c 3000000; echo last words; report always 'sold once' false; sleep 600";
    let project = Project::new(&[("singleton_driver_a", driver)]);

    let shown = ["assertion failed: sold once", "{\"seat\": 7}", "at shop.py:3", "| last words"];
    let target = BARE_TARGET.replace("nodes: 1", "nodes: 1, timeouts: { settle: 3s }");
    project.run(&target, "workload: { commands: { timeout: 3s } }", 1, &shown);
    project.splitbrain("check runs/latest/r", 1, &shown);

    let daemon = fs::read_to_string(project.path("daemon")).unwrap();
    assert!(!fs::exists(format!("/proc/{}", daemon.trim())).unwrap());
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
    project.run(
        "{ store: { nodes: 1 } }",
        keys,
        0,
        &["17 (assert:flawed failed in r)", "no lost writes"],
    );
}

#[test]
fn the_commands_can_be_killed_paused_and_cut_off() {
    Project::new(&[]).splitbrain("run faults/commands", 0, &["and 3 faults"]);
}

#[test]
#[ignore = "long"]
fn the_sqlite_example_loses_commits_only_without_syncs() {
    needs!(Fuse);
    let project = Project::new(&[]);
    project.splitbrain("init --example sqlite", 0, &[]);
    project.splitbrain(
        "run sqlite/suite.yaml --only synchronous-off",
        1,
        &["committed orders are lost"],
    );
    project.splitbrain("run sqlite/suite.yaml --only synchronous-full", 0, &[]);
}

#[test]
fn faults_wait_for_the_first_request_and_an_endless_driver_is_stopped() {
    let project = Project::new(&[
        ("parallel_driver_a", "sleep 2; while sleep 0.02; do ask; done"),
        ("eventually_a", "ask"),
    ]);
    let keys = "workload: commands, faults: [{ pause: { node: n1, at: 500ms, for: 100ms } }]";
    project.run(BARE_TARGET, keys, 0, &[]);

    let ends: Vec<_> = project.executions().iter().map(|execution| execution.end).collect();
    assert_eq!(ends, [ExecutionEnd::Stopped, ExecutionEnd::Stopped, ExecutionEnd::Exited(0)]);
}

#[test]
fn a_command_line_runs_once_and_its_output_is_a_log() {
    let script = "for n in $(seq 150); do ask; echo step $n >/dev/stderr; sleep 0.02; done";
    let project = Project::new(&[("test.sh", script)]);
    let trigger = "trigger: { event: log-line, match: step 20, node: commands }";
    let keys = format!(
        "workload: {{ commands: {{ run: ./test.sh }} }}, duration: 20s, stop: after-faults, faults: [{{ pause: {{ node: n1, {trigger}, at: 0s, for: 100ms }} }}]"
    );
    project.run(BARE_TARGET, &keys, 0, &[]);

    assert_eq!(project.executions().len(), 1);
    project.splitbrain("logs --node commands", 0, &["| test.sh: step 1 ", "| test.sh: step 150"]);
}

#[test]
fn a_command_that_never_reaches_the_store_is_a_setup_error() {
    let project = Project::new(&[("test.sh", "echo connection refused; exit 1")]);
    let shown = ["no command reached the store", "$SPLITBRAIN_NODES", "connection refused"];
    project.run(BARE_TARGET, "workload: { commands: { run: ./test.sh } }", 4, &shown);
}

#[test]
#[ignore = "long"]
fn a_quiet_period_heals_the_faults_and_assertions_count_in_any_file() {
    let script = r#"while (ask); do sleep 0.02; done 2>/dev/null
        "$ANTITHESIS_STOP_FAULTS" 30
        until (ask); do sleep 0.1; done 2>/dev/null
        ANTITHESIS_SDK_LOCAL_OUTPUT=$ANTITHESIS_OUTPUT_DIR/other.jsonl report always 'is back' null"#;
    let project = Project::new(&[("test.sh", script)]);
    let keys = "workload: { commands: { run: ./test.sh } }, duration: 60s, stop: after-faults, \
                faults: [{ kill: { node: n1, at: 500ms, for: 59s } }]";
    project.run(BARE_TARGET, keys, 1, &["assertion failed: is back"]);

    let [execution] = &project.executions()[..] else { panic!() };
    assert!((execution.ended - execution.began).as_secs_f64() < 30.0);
}

/// Two workers that poll their database, which is a Raft cluster.
const APPLICATION: &str = "{ name: worker, nodes: 2, run: './worker.sh {db.client}', ready: { log: working }, \
                           services: { db: { like: store, nodes: 3, client-port: 7379 } } }";
const WORKER: &str =
    "echo working; while sleep 0.05; do (SPLITBRAIN_NODES=$1 ask); done 2>/dev/null";

#[test]
#[ignore = "long"]
fn an_application_can_lose_a_worker_its_link_and_its_databases_leader() {
    let driver = "while sleep 0.02; do for node in ${DB//,/ }; do (SPLITBRAIN_NODES=$node ask); done; done 2>/dev/null";
    let project = Project::new(&[
        ("worker.sh", WORKER),
        ("singleton_driver_a", driver),
        ("eventually_a", "true"),
    ]);
    let keys = "workload: { commands: { env: { DB: '{db.all.client}' } } }, duration: 20s, stop: after-faults, faults: [
        { kill: { node: worker-2, at: 500ms, for: 100ms } },
        { partition: { isolate: n1, scope: peers+services, at: 1s, for: 1s } },
        { kill: { node: db.leader, at: 3s, until: { other-leader: true }, at-most: 15s } }]";

    for links in ["auto", "proxies"] {
        let target = APPLICATION.replacen('{', &format!("{{ links: {links},"), 1);
        project.run(&target, keys, 0, &["and 3 faults"]);
    }
    project.splitbrain("replay runs/latest/r", 0, &[]);
    project.splitbrain("logs --node db", 0, &["db.n3"]);
}

#[test]
fn host_names_and_usual_ports_lead_to_the_nodes() {
    needs!(Namespaces);
    let script = "set -e; for round in 1 2 3 4; do for node in localhost db db-2 db3; do SPLITBRAIN_NODES=$node:7379 ask; done; done
                  getent hosts n2 worker1";
    let project = Project::new(&[("worker.sh", WORKER), ("test.sh", script)]);
    project.run(APPLICATION, "workload: { commands: { run: ./test.sh } }", 0, &[]);
}
