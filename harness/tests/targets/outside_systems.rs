//! What we assume about other programs agrees with their manuals.

use std::fs;

use indoc::indoc;

use crate::support::docker::Engine;
use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS};
use crate::support::scripts::{BARE_TARGET, Project};
use crate::support::toy::Toy;

/// What version 0.9.0 of the Go SDK writes when a program without cgo starts, without the details.
const GO_SDK_LINE: &str = r#"{"antithesis_assert":{"assert_type":"always","condition":false,"display_type":"Always","hit":true,"id":"Go application under test compiled with CGO enabled","location":{"begin_column":0,"begin_line":0,"class":"","file":"","function":""},"message":"Go application under test compiled with CGO enabled","must_hit":true}}"#;

#[test]
fn a_template_that_passes_in_antithesis_passes_here() {
    let driver =
        format!("echo '{GO_SDK_LINE}' >>\"$ANTITHESIS_SDK_LOCAL_OUTPUT\"; ask; sleep 0.05");
    // Each final command expects to be the only one.
    let drain = "mkdir \"$SPLITBRAIN_SCRATCH/drained\"";
    let project = Project::new(&[
        ("parallel_driver_a", &driver),
        ("finally_a", drain),
        ("finally_b", drain),
        ("eventually_a", drain),
    ]);

    project.run(BARE_TARGET, "workload: commands", PASS, &["3 tests passed"]);
}

#[test]
#[ignore = "long"]
fn a_test_does_not_pass_without_each_of_its_final_commands() {
    for (first, second) in [("true", "false"), ("false", "true")] {
        let driver = ("parallel_driver_a", "ask; sleep 0.05");
        let project = Project::new(&[driver, ("eventually_a", first), ("eventually_b", second)]);
        project.run(BARE_TARGET, "workload: commands", FAIL, &[]);
    }
}

#[test]
#[ignore = "long"]
fn a_target_named_store_is_not_called_the_built_in_store() {
    let report = Toy::new().target("name: store").ends(PASS, &["your store"]);
    assert!(!report.contains("built-in"), "{report}");
}

/// A node that only starts if it has the override's variable and the user's files, with their
/// owner. It then overwrites them all.
const PROJECT: &str = indoc! {r#"
    services:
      db:
        image: etcd-example
        user: "1234"
        expose: ["2379"]
        volumes: ["./da,ta$$:/data", "./settings:/settings", "precious:/precious", "./new:/new"]
        command:
          - bash
          - -ec
          - |
            [ "$$FROM" = override ]
            for file in /data/file /settings /precious/file; do [ -s $$file ]; echo changed >$$file; done
            echo $$$$ >/data/pid
            exec etcd --data-dir /data/etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://db:2379
    volumes:
      precious: { external: true }
"#};

/// The hooks write to the node's log.
const OVERRIDE: &str = indoc! {r#"
    services:
      db:
        environment: { FROM: override }
        pre_stop:
          - command: [bash, -c, &log 'echo hook $$EVENT >/proc/$$(</data/pid)/fd/1']
            environment: { EVENT: pre_stop }
        post_start:
          - command: [bash, -c, 'until [ -s /data/pid ] && kill -0 $$(</data/pid); do sleep 0.05; done']
          - command: [bash, -c, *log]
            environment: { EVENT: post_start }
"#};

const SUITE: &str = indoc! {r#"
    suite: s
    target:
      compose: project/compose.yaml
      containers: [db]
      ready: { GET: /health }
    tests:
      - name: r
        workload: { commands: { run: 'bash -c "(echo GET / HTTP/1.0; echo; sleep 0.1) >/dev/tcp/{n1.client.host}/{n1.client.port}; true"', repeat: true } }
        duration: 2s
        faults: [{ stop: { node: n1, at: 500ms, for: 100ms } }]
"#};

/// Creates the project, with files and a volume that only the container's user can change.
fn engine_with_project(overrides: &str) -> Engine {
    let engine = Engine::start();
    fs::create_dir_all(engine.path("project/da,ta$")).unwrap();
    fs::write(engine.path("project/compose.yaml"), PROJECT).unwrap();
    fs::write(engine.path("project/compose.override.yaml"), overrides).unwrap();
    fs::write(engine.path("suite.yaml"), SUITE).unwrap();

    engine.output("docker run --rm --network none -v precious:/precious etcd-example bash -c 'echo original >/precious/file'");
    for file in ["project/da,ta$/file", "project/settings"] {
        fs::write(engine.path(file), "original\n").unwrap();
    }
    for path in FILES.into_iter().chain(["project/da,ta$"]) {
        std::os::unix::fs::chown(engine.path(path), Some(1234), None).unwrap();
    }
    engine
}

const FILES: [&str; 3] =
    ["project/da,ta$/file", "project/settings", "docker/volumes/precious/_data/file"];

#[test]
fn a_compose_run_has_the_override_and_the_hooks_and_only_changes_copies() {
    needs!(Compose);
    let engine = engine_with_project(OVERRIDE);

    engine.output("./splitbrain run suite.yaml");

    let log = fs::read_to_string(engine.path("runs/latest/r/nodes/n1/stdout.log")).unwrap();
    let hooks: Vec<_> = log.lines().filter(|line| line.starts_with("hook ")).collect();
    assert_eq!(hooks, ["hook post_start", "hook pre_stop", "hook post_start"], "{log}");

    for file in FILES {
        assert_eq!(fs::read_to_string(engine.path(file)).unwrap(), "original\n", "{file}");
    }
    assert!(!engine.path("project/new").exists() && !engine.path("project/da,ta$/etcd").exists());
    assert_eq!(engine.objects(), "precious");
}

#[test]
#[ignore = "long"]
fn a_hook_that_fails_after_a_restart_is_a_setup_error() {
    needs!(Compose);
    let only_once = "'[ ! -e /data/once ] && : >/data/once'";
    let engine = engine_with_project(&OVERRIDE.replace("*log", only_once).replace("&log ", ""));

    let report = engine.output(&format!("./splitbrain run suite.yaml; test $? = {ENVIRONMENT}"));

    assert!(report.contains("`post_start` hook failed after a restart"), "{report}");
}
