//! Tests the features for third-party stores: external clusters, drivers, and `splitbrain init`.
//! The built-in store stands in for a third-party store.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use indoc::{formatdoc, indoc};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::root;
use crate::support::toy::{COMMAND, Toy};
use crate::support::{process, program};

fn splitbrain(directory: &Path, args: &[&str]) -> (i32, String) {
    let (code, stdout, stderr) = program::run(directory, args);
    (code, stdout + &stderr)
}

/// Runs a suite, and asserts the exit code and some strings in the output.
fn run(directory: &Path, suite: &str, code: i32, texts: &[&str]) {
    fs::write(directory.join("suite.yaml"), suite).unwrap();
    let (status, text) = splitbrain(directory, &["run", "suite.yaml", "--seed", "1", "--verbose"]);
    assert_eq!(status, code, "{text}");
    for expected in texts {
        assert!(text.contains(expected), "no {expected:?} in\n{text}");
    }
}

/// An external cluster, started by a script.
struct ExternalCluster {
    directory: tempfile::TempDir,
    /// A loopback address that is unique to this test process.
    host: String,
}

impl ExternalCluster {
    fn start() -> ExternalCluster {
        let directory = tempfile::tempdir().unwrap();
        let [.., high, low] = std::process::id().to_be_bytes();
        let host = format!("127.99.{high}.{low}");
        let splitbrain = program::PATH;
        let script = format!(
            r#"set -eu
cd "$(dirname "$0")"
case $1 in
start)
    peers=
    for n in 1 2 3; do [ n$n = $2 ] || peers="$peers --peer=n$n={host}:800$n"; done
    port=${{2#n}}
    setsid "{splitbrain}" node --id $2 --cluster elsewhere --data-dir $2 --profile raft \
        --client-listen {host}:700$port --peer-listen {host}:800$port $peers >$2.log 2>&1 &
    echo $! >$2.pid ;;
process) ! grep -qs '^State:.[RSDT]' /proc/$(cat $2.pid)/status || cat $2.pid ;;
paused) grep -q '^State:.T' /proc/$(cat $2.pid)/status ;;
*) kill -$1 $(cat $2.pid) ;;
esac
"#
        );
        fs::write(directory.path().join("cluster.sh"), script).unwrap();
        for node in ["n1", "n2", "n3"] {
            let mut command = process::command("sh");
            let command = command.current_dir(&directory).args(["cluster.sh", "start", node]);
            assert!(command.status().unwrap().success());
        }
        ExternalCluster { directory, host }
    }
}

impl Drop for ExternalCluster {
    fn drop(&mut self) {
        for node in ["n1.pid", "n2.pid", "n3.pid"] {
            let pid = fs::read_to_string(self.directory.path().join(node)).unwrap();
            // Any nodes that the harness restarted have already exited along with it.
            kill(Pid::from_raw(pid.trim().parse().unwrap()), Signal::SIGKILL).ok();
        }
    }
}

const REQUESTS: &str = r#"
  status: { GET: /status }
  role: /role
  http:
    read: { GET: "/kv/{key}", value: /value }
    write: { PUT: "/kv/{key}", body: { value: "{value}" } }
    compare-and-set:
      POST: "/compare-and-set/{key}"
      body: { expect: "{expect}", value: "{value}" }
      done: { /swapped: true }
  fails: [{ /definite: true }]
"#;

#[test]
#[ignore = "long"]
fn an_external_cluster_is_cut_off_from_clients_killed_and_paused() {
    let cluster = ExternalCluster::start();
    let host = &cluster.host;
    let suite = format!(
        r#"suite: elsewhere
target:
  addresses: ["{host}:7001", "{host}:7002", "{host}:7003"]
  start: sh cluster.sh start {{node}}
  kill: sh cluster.sh KILL {{node}}
  pause: sh cluster.sh STOP {{node}}
  resume: sh cluster.sh CONT {{node}}{REQUESTS}
tests:
- name: everything-it-allows
  workload: {{ register: {{ keys: 8 }} }}
  clients: 9
  rate: 100
  duration: 10s
  faults:
  - partition: {{ isolate: leader, scope: clients, at: 1s, for: 1s }}
  - kill: {{ node: leader, at: 3s, for: 1s }}
  - pause: {{ node: leader, at: 6s, for: 1s }}
"#
    );
    // This case must go first, because a node that the harness restarts exits along with the
    // harness. The kill fails here, so we must not start the node again. That would replace its pid
    // file, and the node would outlive the test.
    let typo = suite[..suite.find("  duration").unwrap()]
        .replace(".sh KILL", ".sh KLIL")
        .replace("sh cluster.sh start", "echo")
        + "  duration: 2s\n  faults: [{ kill: { node: n1, at: 500ms, for: 100ms } }]\n";
    run(cluster.directory.path(), &typo, 4, &["KLIL"]);
    // Each run finds the data from earlier runs, which its key prefix must hide.
    run(cluster.directory.path(), &suite, 0, &["linearizable"]);
    let by_command = "\n  process: sh cluster.sh process {node}\n  paused: sh cluster.sh paused {node}\n  start:";
    let by_command = suite[..suite.find("  duration").unwrap()].replace("\n  start:", by_command)
        + "  duration: 6s\n  faults: [{ pause: { node: follower, at: 500ms, for: 200ms } }, \
           { kill: { node: follower, at: 2s, for: 200ms } }]\n";
    run(cluster.directory.path(), &by_command, 0, &["`process` command", "`paused` command"]);
    // Text on stderr must not count as a process ID, but must appear in the error.
    let warns = by_command.replace("sh cluster.sh process {node}", "sh -c 'echo expired >&2'");
    run(cluster.directory.path(), &warns, 4, &["printed no ID for n1", "(exit code 0): expired"]);
    let refused = suite.replace("- pause: {", "- wipe: {").replace("fault: pause", "fault: wipe");
    run(cluster.directory.path(), &refused, 2, &["does not support this wipe"]);
}

fn with_driver(directory: &Path, driver: &str) -> String {
    if driver.ends_with(".py") {
        fs::copy(root().join("workloads/drivers").join(driver), directory.join(driver)).unwrap();
        return format!("python3 {driver}");
    }
    fs::write(directory.join("driver.sh"), driver).unwrap();
    "sh driver.sh".to_string()
}

#[test]
#[ignore = "long"]
fn drivers_in_python_run_registers_and_transactions_on_lists() {
    let directory = tempfile::tempdir().unwrap();
    for (driver, can, workload) in [
        ("register.py", "compare-and-set", "register"),
        ("append.py", "list-append, transaction", "append"),
    ] {
        let driver = with_driver(directory.path(), driver);
        let suite = format!(
            r#"suite: driver
target: {{ like: store, driver: "{driver}", can: [{can}] }}
tests:
- name: leader-killed
  workload: {workload}
  clients: 9
  rate: 100
  duration: 5s
  timeout: 1s
  faults: [{{ kill: {{ node: leader, at: 1s, for: 1s }} }}]
"#
        );
        run(directory.path(), &suite, 0, &["PASS"]);
    }
}

#[test]
fn final_reads_are_marked_for_the_driver() {
    let directory = tempfile::tempdir().unwrap();
    let requests = directory.path().join("requests");
    let register = root().join("workloads/drivers/register.py");
    let script = format!("tee '{}' | python3 '{}'\n", requests.display(), register.display());
    let driver = with_driver(directory.path(), &script);
    let suite = formatdoc! {"
        suite: driver
        target: {{ like: store, driver: {driver} }}
        tests:
        - name: calm
          workload: {{ register: {{ keys: 4, compare-and-sets: 0 }} }}
          duration: 2s
    "};
    run(directory.path(), &suite, 0, &["PASS"]);
    let requests = fs::read_to_string(requests).unwrap();
    let client_requests = requests.lines().filter(|line| line.contains(r#""key":"r"#));
    let are_final: Vec<bool> =
        client_requests.map(|line| line.contains(r#""final":true"#)).collect();
    let first = are_final.iter().position(|is_final| *is_final).expect("some reads are final");
    let finals = are_final[first..].iter().take_while(|is_final| **is_final).count();
    assert!(first > 0 && finals >= 4, "{are_final:?}");

    // First the workload and then two rounds of rewrites, each followed by final reads.
    let mut rounds = are_final;
    rounds.dedup();
    assert_eq!(rounds, [false, true, false, true, false, true]);
}

#[test]
#[ignore = "long"]
fn a_broken_driver_is_blamed_and_not_the_store() {
    let directory = tempfile::tempdir().unwrap();
    for (driver, expected) in [
        ("echo no such module >&2; exit 3", "it exited unexpectedly (exit code 3)"),
        (
            "while read -r line; do echo hello; done",
            "it wrote a line that is not a response: hello",
        ),
        (r#"while read -r line; do echo '{"id":1000000,"ok":true}'; done"#, "never given"),
    ] {
        let driver = with_driver(directory.path(), driver);
        let suite = formatdoc! {"
            suite: driver
            target: {{ like: store, driver: {driver} }}
            tests:
            - name: broken
              workload: {{ register: {{ compare-and-sets: 0 }} }}
              duration: 2s
              timeout: 100ms
        "};
        run(directory.path(), &suite, 4, &["the driver is broken", expected]);
    }
}

#[test]
fn driver_test_checks_a_driver_without_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let test = |driver: &str, code: i32, expected: &str| {
        let driver = with_driver(directory.path(), driver);
        let mut args = vec!["driver", "test", "--"];
        args.extend(driver.split(' '));
        let (status, text) = splitbrain(directory.path(), &args);
        assert_eq!(status, code, "{text}");
        assert!(text.contains(expected), "no {expected:?} in\n{text}");
    };
    test("register.py", 0, "claimed no success without a node");
    test("while read -r line; do :; done", 1, "it did not respond to `read r0`");
    test(
        r#"while read -r line; do i=${line#*:}; echo "{\"id\":${i%%,*},\"ok\":true}"; done"#,
        1,
        r#"it returned {"id":1,"ok":true} for"#,
    );
}

#[test]
fn validate_accepts_a_description_and_reports_its_errors_at_their_lines() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("base.yml"), "run: kv\ndriver: d\n").unwrap();
    fs::write(directory.path().join("kv.yaml"), "like: base.yml\nbefore: [a && b]\n").unwrap();

    let (code, text) = splitbrain(directory.path(), &["validate", "base.yml", "kv.yaml"]);

    assert_eq!(code, 2, "{text}");
    for expected in ["ok: base.yml, a target", "kv.yaml:2", "`&&` needs a shell"] {
        assert!(text.contains(expected), "no {expected:?} in\n{text}");
    }

    let (code, text) = splitbrain(directory.path(), &["run", "kv.yaml"]);
    assert!(code == 2 && text.contains("kv.yaml:2"), "{text}");
}

#[test]
fn init_writes_a_valid_suite() {
    let directory = tempfile::tempdir().unwrap();
    let run = "{splitbrain} node --id {node} --cluster {cluster} --data-dir {data} --client-listen \
               {client} --peer-listen {peer} --profile raft --peer={others.node}={others.dial}...";
    let args = [
        "init",
        "--run",
        run,
        "--read",
        "GET /kv/{key}",
        "--write",
        r#"PUT /kv/{key} {"value":"{value}"}"#,
        "--status",
        "GET /status",
        "first.yaml",
    ];
    let (code, text) = splitbrain(directory.path(), &args);
    assert_eq!(code, 0, "{text}");
    let suite = fs::read_to_string(directory.path().join("first.yaml")).unwrap();
    for found in ["value: /value", "role: /role", "epoch: /epoch", "value-size:"] {
        assert!(suite.contains(found), "no {found} in\n{suite}");
    }
    let (code, text) = splitbrain(directory.path(), &["validate", "first.yaml"]);
    assert_eq!(code, 0, "{text}");
    let (code, text) =
        splitbrain(directory.path(), &[&args[..], &["--force", "--nodes", "1"]].concat());
    assert_eq!(code, 0, "{text}");
}

#[test]
#[ignore = "long"]
fn the_suite_of_init_sees_wrong_answers_that_come_late() {
    let read = r#"POST /read {"key":"{key}"}"#;
    let write = r#"POST /write {"key":"{key}","value":"{value}"}"#;
    let init = ["init", "--run", COMMAND, "--read", read, "--write", write];

    for (toy, expected) in [(Toy::new(), PASS), (Toy::new().flaw("late-fallback"), FAIL)] {
        let directory = tempfile::tempdir().unwrap();
        toy.write_to(&directory);
        let (code, text) = splitbrain(directory.path(), &init);
        assert_eq!(code, 0, "{text}");
        let suite = directory.path().join("suite.yaml");
        fs::write(&suite, fs::read_to_string(&suite).unwrap() + "  failover: none\n").unwrap();

        let run = ["run", "suite.yaml", "--only", "long-partition", "--seed", "1"];
        let (code, text) = splitbrain(directory.path(), &run);
        assert_eq!(code, expected, "{text}");
    }
}

#[test]
fn init_connects_a_store_with_a_seed_another_port_and_files_in_its_working_directory() {
    let directory = tempfile::tempdir().unwrap();
    Toy::new().flaw("needs-leader").write_to(&directory);
    let run =
        "python3 toy_store.py {node} {client} {peer} [n1={seed.dial}] --flaw unused={metrics}";
    let read = r#"POST /read {"key":"{key}"}"#;
    let write = r#"POST /write {"key":"{key}","value":"{value}"}"#;

    let args = ["init", "--run", run, "--read", read, "--write", write];
    let (code, text) = splitbrain(directory.path(), &args);

    assert!(code == 0 && text.contains("the store wrote no file in `{data}`"), "{text}");
    let suite = fs::read_to_string(directory.path().join("suite.yaml")).unwrap();
    assert!(suite.contains("ports:\n  - metrics\n"), "{suite}");
}

#[test]
#[ignore = "long"]
fn a_store_that_numbers_its_nodes_from_zero_names_its_leader_by_index() {
    Toy::new()
        .nodes(2)
        .command(&format!("{COMMAND} --flaw unused={{index}}"))
        .flaw("leader-index")
        .target("leader: /leader")
        .ends(PASS, &[]);
}

#[test]
fn init_writes_the_file_that_its_error_points_into() {
    let directory = tempfile::tempdir().unwrap();
    let args = ["init", "--run", "false {clinet}", "--driver", "driver.py"];

    let (code, text) = splitbrain(directory.path(), &args);

    assert!(code == 2 && text.contains("did you mean `{client}`?"), "{text}");
    assert!(directory.path().join("suite.yaml").exists());
}

#[test]
fn init_writes_a_driver_that_works_and_never_replaces_it() {
    let directory = tempfile::tempdir().unwrap();
    let run = "{splitbrain} node --id {node} --data-dir {data} --client-listen {client} \
               --peer-listen {peer} --peer={others.node}={others.dial}...";
    let args = ["init", "--run", run, "--driver", "driver.py", "--force"];

    let (code, text) = splitbrain(directory.path(), &args);
    assert!(code == 0 && text.contains("a written value was read back"), "{text}");
    assert!(!text.contains("wrote no file"), "{text}");
    let (code, text) = splitbrain(directory.path(), &["validate", "suite.yaml"]);
    assert_eq!(code, 0, "{text}");

    // Any other file is a program of its own.
    let wrapper = directory.path().join("wrapper");
    let driver = directory.path().join("driver.py");
    fs::write(&wrapper, format!("#!/bin/sh\nexec python3 {}\n", driver.display())).unwrap();
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    let (code, text) =
        splitbrain(directory.path(), &["init", "--run", run, "--driver", "wrapper", "--force"]);
    assert!(code == 0 && text.contains("a written value was read back"), "{text}");

    let edited = "import sys; sys.exit('not finished')";
    fs::write(directory.path().join("driver.py"), edited).unwrap();
    let (code, text) = splitbrain(directory.path(), &args);
    assert!(code == 4 && text.contains("| not finished"), "{text}");
    assert_eq!(fs::read_to_string(directory.path().join("driver.py")).unwrap(), edited);
}

#[test]
#[ignore = "long"]
fn init_says_that_the_driver_must_be_edited_for_another_store() {
    let directory = tempfile::tempdir().unwrap();
    let run = "python3 -m http.server --bind {client.host} {client.port}";

    let (code, text) =
        splitbrain(directory.path(), &["init", "--run", run, "--driver", "driver.py"]);

    assert!(code == 4 && text.contains("does not work with your store yet"), "{text}");
    assert!(text.contains("next: edit driver.py"), "{text}");
    assert!(text.contains("did not succeed: JSONDecodeError: Expecting value"), "{text}");
    assert!(directory.path().join("suite.yaml").exists());
}

#[test]
fn init_writes_its_file_and_names_the_line_if_the_store_does_not_start() {
    let directory = tempfile::tempdir().unwrap();
    let args = [
        "init",
        "--run",
        "false {client}",
        "--nodes=1",
        "--read",
        "GET /{key}",
        "--write",
        "PUT /{key} {value}",
    ];

    let (code, text) = splitbrain(directory.path(), &args);

    assert!(code == 4 && text.contains("correct `run` at suite.yaml:5"), "{text}");
    let suite = fs::read_to_string(directory.path().join("suite.yaml")).unwrap();
    assert_eq!(suite.lines().nth(4), Some("  run: false {client}"));
}

#[test]
fn the_examples_work_without_the_repository() {
    let directory = tempfile::tempdir().unwrap();
    for (line, expected_code) in [
        ("init --example sharded-store", 0),
        ("validate sharded-store/suite.yaml", 0),
        ("init --example sharded-store", 2),
        ("check write-skew", 1),
        ("check write-skew --consistency snapshot-isolation", 0),
    ] {
        let (code, text) = splitbrain(directory.path(), &line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, expected_code, "{line}: {text}");
    }
}

#[test]
fn init_refuses_a_missing_directory_before_it_starts_a_node() {
    let directory = tempfile::tempdir().unwrap();
    let args = ["init", "--run", "false", "--read", "GET /{key}", "--write", "PUT /{key} {value}"];

    let (code, text) = splitbrain(directory.path(), &[&args[..], &["tests/first.yaml"]].concat());

    assert_eq!(code, 2, "{text}");
    assert!(text.contains("there is no directory tests"), "{text}");
}

#[test]
#[ignore = "long"]
fn a_known_anomaly_passes_whether_or_not_it_appears() {
    let directory = tempfile::tempdir().unwrap();
    for (bug, expected) in [("stale-follower-read", "example.org/issues/7"), ("", "no anomalies")] {
        let suite = formatdoc! {r#"
            suite: known
            target: {{ store: {{ bug: "{bug}" }} }}
            tests:
            - name: reads
              workload: {{ set: {{ by-key: true }} }}
              duration: 8s
              rate: 100
              faults: [{{ delay: {{ node: follower, by: 120ms, at: 1s, for: 6s }} }}]
              known: {{ symptoms: stale-read, issue: "https://example.org/issues/7" }}
        "#};
        run(directory.path(), &suite, 0, &[expected]);
    }
}

#[test]
#[ignore = "long"]
fn a_service_that_exits_during_the_start_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let description = "like: store\nservices: { cache: { run: 'false' } }\n";
    fs::write(directory.path().join("with-cache.yaml"), description).unwrap();
    let suite = indoc! {"
        suite: beside
        target: with-cache.yaml
        tests: [{ name: any, workload: { register: {} } }]
    "};
    run(directory.path(), suite, 4, &["the service `cache` did not start"]);
}

#[test]
fn a_sidecar_and_a_service_can_be_hit_alone() {
    let directory = tempfile::tempdir().unwrap();
    let description = "like: store\nsidecars: { agent: sleep 1000 }\n";
    fs::write(directory.path().join("with-agent.yaml"), description).unwrap();
    let suite = indoc! {"
        suite: beside
        target: { with-agent.yaml: { set: { election: lease } } }
        tests:
        - name: locks-and-agent
          workload: { register: { keys: 4 } }
          duration: 30s
          stop: after-faults
          clients: 6
          rate: 100
          faults:
          - kill: { node: locks, at: 1s, for: 1s }
          - partition: { isolate: locks, at: 2500ms, for: 1s }
          - kill: { node: agent-2, at: 4s, for: 1s }
          - pause: { node: n1, at: 5500ms, for: 1s }
    "};
    run(directory.path(), suite, 0, &["of n7 exited", "of n5 exited", "nothing passed"]);
    let refused = suite.replace("kill: { node: agent-2", "partition: { isolate: n5");
    run(directory.path(), &refused, 2, &["no node `n5`"]);
}

/// `n4`, `n5` and `n6` are the sidecars for `n1`, `n2` and `n3`.
#[test]
#[ignore = "long"]
fn faults_on_a_node_and_on_its_sidecar_follow_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let description = "like: store\nsidecars: { agent: sleep 1000 }\n";
    fs::write(directory.path().join("with-agent.yaml"), description).unwrap();
    let suite = indoc! {"
        suite: beside
        target: with-agent.yaml
        tests:
        - name: both
          workload: { register: { keys: 4 } }
          duration: 30s
          stop: after-faults
          clients: 6
          rate: 100
          faults:
          - kill: { node: n4, at: 1s, for: 1s }
          - pause: { node: n1, at: 1200ms, for: 1s }
          - pause: { node: n2, at: 4s, for: 1s }
          - kill: { node: n5, at: 4200ms, for: 1s }
    "};

    run(directory.path(), suite, 0, &["4 of 4 faults took effect"]);

    let too_long = suite.replace("at: 4s, for: 1s", "at: 4s, for: 10s");
    run(directory.path(), &too_long, 2, &["this kill cannot hit a node while an earlier pause"]);
}

/// Runs the suite with network namespaces forbidden. The limit is set in a nested user namespace,
/// so it affects no other process.
fn without_namespaces(directory: &Path) -> (i32, String) {
    let script = "echo 0 >/proc/sys/user/max_net_namespaces && \"$0\" validate suite.yaml && \
                  exec \"$0\" run suite.yaml";
    let mut command = process::command("unshare");
    command.args(["--user", "--map-root-user", "sh", "-c", script, program::PATH]);
    let output = command.current_dir(directory).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(text).unwrap())
}

/// The nodes know each other by their listen addresses, and all use the same ports.
#[test]
#[ignore = "long"]
fn links_between_nodes_in_namespaces_can_be_cut() {
    needs!(Namespaces);
    let directory = tempfile::tempdir().unwrap();
    let command = "\"{splitbrain}\" node --id {node} --cluster {cluster} --profile raft --data-dir {data} \
                   --client-listen {client} --peer-listen {peer} --peer={others.node}={others.peer}...";
    let suite = formatdoc! {"
        suite: apart
        target:
          run: '{command}'
          links: namespaces
        {}
        tests:
          - name: links
            workload: {{ register: {{ keys: 4 }} }}
            duration: 6s
            clients: 6
            rate: 100
            faults:
            - partition: {{ links: [n1->n2, n2->n1, n1->n3, n3->n1], at: 1s, for: 2s }}
            - kill: {{ node: follower, at: 4s, for: 500ms }}
    ", REQUESTS.trim_end()};
    run(directory.path(), &suite, 0, &["nothing passed", "2 of 2 faults took effect"]);
    let (status, text) = without_namespaces(directory.path());
    assert_eq!(status, 4, "{text}");
    let why = "links: `links: namespaces` needs a separate network for each node: ";
    assert!(text.contains(&format!("but it cannot run on this machine: {why}")), "{text}");
    assert!(text.contains(&format!("error: {why}")), "{text}");
    assert_eq!(text.matches("sysctl user.max_net_namespaces=10000").count(), 2, "{text}");
}
