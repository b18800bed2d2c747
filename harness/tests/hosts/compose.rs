//! Tests `compose` targets on a Docker engine that runs in its own namespaces. These tests need
//! root, etcd, and SPLITBRAIN_TEST_ENGINE (see scripts/dev/engine.sh). The harness itself runs as
//! the user `nobody`.

use std::fs;
use std::time::{Duration, Instant};

use crate::support::docker::Engine;
use crate::support::program;
use crate::support::root;
use crate::support::scripts::{ASSERTING_NODE, RUNS_WITH_RESTART};

fn until(what: &str, is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// The example's cluster, plus a dependency that sends datagrams to the first member as soon as it
/// starts.
const WITH_SENDER: &str = r#"
include: [compose.yaml]
services:
  sender:
    image: etcd-example
    command: [bash, -c, "while true; do echo hello >/dev/udp/etcd1/9; sleep 0.05; done"]
"#;

/// Like `WITH_SENDER`, but the sender briefly has an extra address.
const WITH_VIRTUAL_IP: &str = r#"
include: [compose.yaml]
services:
  sender:
    image: etcd-example
    cap_add: [NET_ADMIN]
    command:
      - bash
      - -c
      - ip address add 192.0.2.7/32 dev eth0; ip address delete 192.0.2.7/32 dev eth0;
        while true; do echo hello >/dev/udp/etcd1/9; sleep 0.05; done
"#;

const SUITE: &str = r#"
suite: containers
target: { like: etcd, compose: sender.yaml, containers: [etcd1, etcd2, etcd3], dependencies: [sender] }
tests:
  - name: faults
    workload: register
    clients: 12
    rate: 90
    timeout: 2s
    duration: 14s
    faults:
      - partition: { links: [n4->n1], at: 500ms, for: 8s }
      - kill: { node: n4, at: 1s, for: 200ms }
      - delay: { node: n2, by: 20ms, at: 1s, for: 2s }
      - reset: { node: n3, at: 2s, for: 500ms }
      - partition: { one-way: { node: n2, direction: inbound }, at: 4s, for: 800ms }
      - pause: { node: n3, at: 6s, for: 500ms }
      - stop: { node: n3, at: 8s, for: 500ms }
"#;

#[test]
fn faults_hit_containers_and_only_our_leftovers_are_removed() {
    needs!(Compose);
    let engine = Engine::start();
    fs::write(engine.path("sender.yaml"), WITH_SENDER).unwrap();
    fs::write(engine.path("suite.yaml"), SUITE).unwrap();
    engine.output("docker volume create theirs");
    engine.output("docker volume create --label splitbrain.owner=elsewhere/1/1/0 abandoned");

    let report = engine.output("./splitbrain run suite.yaml --verbose");
    for evidence in ["packets, nothing passed", "of n4 exited", "reported n3 as stopped"] {
        assert!(report.contains(evidence), "no {evidence:?} in\n{report}");
    }
    let log = fs::read_to_string(engine.path("runs/latest/faults/nodes/n3/stderr.log")).unwrap();
    assert_eq!(
        log.matches("ETCD_PRE_VOTE").count(),
        3,
        "the first start, the heal and the audit:\n{log}"
    );
    assert_eq!(engine.objects(), "theirs");
}

#[test]
#[ignore = "long"]
fn an_address_that_a_container_gives_itself_makes_a_cut_undecided() {
    needs!(Compose);
    let engine = Engine::start();
    let (only_the_cut, _) = SUITE.split_once("      - kill").unwrap();
    fs::write(engine.path("sender.yaml"), WITH_VIRTUAL_IP).unwrap();
    fs::write(engine.path("suite.yaml"), only_the_cut).unwrap();

    let report = engine.output("./splitbrain run suite.yaml; test $? = 3");

    assert!(report.contains("n4 gave itself the address 192.0.2.7"), "{report}");
}

#[test]
#[ignore = "long"]
fn the_switch_between_containers_behaves_like_a_bridge() {
    needs!(Compose);
    let engine = Engine::start();
    crate::support::probes::write_to(engine.directory.path());
    engine.output("/usr/bin/python3 compare.py compose ./splitbrain");
}

#[test]
#[ignore = "long"]
fn nothing_is_left_after_the_harness_is_killed() {
    needs!(Compose);
    let engine = Engine::start();
    let written = engine.output("./splitbrain init --compose compose.yaml");
    assert!(written.contains("3 nodes started"), "{written}");
    let mut harness =
        engine.command("exec ./splitbrain run suite.yaml >/dev/null").spawn().unwrap();
    until("three nodes, their agents and the switch run", || {
        engine.output("docker ps -q").split(' ').count() == 7
    });
    harness.kill().unwrap();
    harness.wait().unwrap();
    until("the project is removed", || engine.objects().is_empty());
}

/// etcd's `explore` key sets an option on its command line, which a container or a pod doesn't use.
#[test]
fn the_examples_have_a_standard_suite() {
    for example in ["compose", "kubernetes"] {
        let suite = root().join("workloads/examples").join(example).join("suite.yaml");
        let output = program::command().args(["plan", "--standard"]).arg(suite).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn the_examples_are_valid_and_impossible_faults_are_refused() {
    const PODS: &str =
        "kubernetes: { context: staging, namespace: test, pods: app=etcd, port: 2379 }";
    const REMOTE: &str =
        "addresses: ['192.0.2.1:1', '192.0.2.1:2', '192.0.2.1:3']\n  kill: echo\n  start: echo";

    let validate = |example: &str, from: &str, to: &str| {
        let directory = tempfile::tempdir().unwrap();
        let suite = root().join("workloads/examples").join(example).join("suite.yaml");
        let suite = fs::read_to_string(suite).unwrap().replace(from, to);
        fs::write(directory.path().join("suite.yaml"), suite).unwrap();
        let mut command = program::command();
        let output =
            command.args(["validate", "suite.yaml"]).current_dir(&directory).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    for example in ["compose", "kubernetes"] {
        assert_eq!(validate(example, "", ""), (true, String::new()));
    }
    for (example, from, to, expected) in [
        ("compose", "kill:", "power-failure:", "its nodes are containers"),
        (
            "compose",
            "reads: linearizable }\n  when",
            "options: x }\n  when",
            "would have no effect",
        ),
        ("compose", "like: etcd", "like: etcd\n  first: --new", "cannot be used with `compose`"),
        ("kubernetes", "kill:", "power-failure:", "its nodes are pods"),
        ("kubernetes", "kill:", "reset:", "can only be partitioned"),
        ("kubernetes", "context: staging, ", "", "`context`"),
        ("kubernetes", "app=etcd", "' '", "`pods` cannot be empty"),
        ("kubernetes", "like: etcd", "like: postgres", "needs a login"),
        ("kubernetes", PODS, REMOTE, "do not pass through splitbrain"),
        ("kubernetes", PODS, REMOTE, "`process`, to prove the effect"),
        (
            "kubernetes",
            PODS,
            &format!("{REMOTE}\n  process: echo\n  logs: echo {{pid}}"),
            "not local processes",
        ),
    ] {
        let (is_valid, errors) = validate(example, from, to);
        assert!(!is_valid && errors.contains(expected), "{to}: {errors}");
    }
}

#[test]
#[ignore = "long"]
fn commands_reach_a_container_and_its_assertions_come_back() {
    needs!(Compose);
    let engine = Engine::start();
    let project = serde_json::json!({ "services": { "db": {
        "image": "etcd-example",
        "entrypoint": ["bash", "-c", ASSERTING_NODE.replace('$', "$$"), "node"],
        "command": "etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://db:2379",
        "expose": ["2379"],
    } } });
    let target = "{ compose: compose.yaml, containers: [db], ready: { GET: /health } }";
    fs::write(engine.path("compose.yaml"), project.to_string()).unwrap();
    fs::write(engine.path("suite.yaml"), format!("suite: s\ntarget: {target}{RUNS_WITH_RESTART}"))
        .unwrap();

    engine.output("./splitbrain run suite.yaml");
    assert_eq!(engine.objects(), "");
}
