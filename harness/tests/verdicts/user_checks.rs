//! Tests the user's own checks: their inputs, and how their exit codes affect a run's result.

use std::fs;
use std::path::Path;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED, USAGE};
use crate::support::program;
use crate::support::toy::Toy;

#[test]
fn a_check_gets_the_whole_history_and_a_running_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let (script, copy) = (directory.path().join("check.py"), directory.path().join("copy"));
    let text = "import os, shutil, sys, urllib.request
run, nodes, copy = sys.argv[1:]
assert (run, nodes) == (os.environ['SPLITBRAIN_RUN'], os.environ['SPLITBRAIN_NODES'])
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f'http://{nodes}/status')
shutil.copy(f'{run}/history.jsonl', copy)";
    fs::write(&script, text).unwrap();
    let command = format!("python3 {} {{run}} {{all.client}} {}", script.display(), copy.display());
    Toy::new().run(&format!("checks: {{ mine: '{command}' }}")).ends(PASS, &["check:mine held"]);
    // A history without its trailer would be undecided.
    program::ends(directory.path(), "check copy", PASS, &[]);
}

#[test]
#[ignore = "long"]
fn any_nonzero_exit_code_fails_the_run() {
    for (command, code, expected) in [
        (r#"sh -c "echo two rows differ >&2; exit 1""#, FAIL, "| two rows differ"),
        (r#"sh -c "kill -SEGV $$""#, FAIL, "139"),
        ("no-such-program", ENVIRONMENT, "exit code 127"),
        ("echo {rum}", USAGE, "{rum}"),
    ] {
        Toy::new().run(&format!("checks: {{ mine: '{command}' }}")).ends(code, &[expected]);
    }
}

#[test]
#[ignore = "long"]
fn a_check_that_hangs_is_killed_with_its_children() {
    let directory = tempfile::tempdir().unwrap();
    let pid = directory.path().join("pid");
    let command = format!(r#"sh -c "sleep 600 & echo $! >{}; echo waiting; wait""#, pid.display());
    Toy::new()
        .run(&format!("checks: {{ mine: {{ command: '{command}', timeout: 3s }} }}"))
        .ends(UNDECIDED, &["killed after 3s", "| waiting"]);
    let pid = fs::read_to_string(pid).unwrap();
    let command_line = fs::read(Path::new("/proc").join(pid.trim()).join("cmdline"));
    assert_eq!(command_line.unwrap_or_default(), b"");
}

#[test]
#[ignore = "long"]
fn a_failed_check_is_expected_by_a_canary_and_found_again_by_check_and_replay() {
    let directory = tempfile::tempdir().unwrap();
    let suite = "suite: s
target: { store: { nodes: 1 } }
defaults:
  duration: 2s
  rate: 50
  checks: { one-node: 'sh -c \"echo found {nodes}; test {nodes} = 1\"' }
tests:
  - { name: canary, workload: set, target: { store: { nodes: 3 } },
      expect: { fail-check: one-node }, control: { store: { nodes: 1 } } }
  - { name: plain, workload: set, target: { store: { nodes: 3 } } }";
    fs::write(directory.path().join("s.yaml"), suite).unwrap();
    let read = |file: &str| fs::read_to_string(directory.path().join(file)).unwrap();
    for (arguments, code, expected) in [
        ("run s.yaml --only canary", PASS, "check script one-node failed"),
        ("run s.yaml --only plain", FAIL, "| found 3"),
        ("check runs/latest/plain", FAIL, "| found 3"),
        ("report runs/latest --format junit", PASS, "one-node: found 3"),
        ("replay runs/latest/plain", FAIL, "check script one-node failed"),
    ] {
        program::ends(directory.path(), arguments, code, &[expected]);
    }
    assert!(read("runs/latest/summary.json").contains("\"found 3\""));
}
