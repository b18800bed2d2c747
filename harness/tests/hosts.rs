//! Runs nodes on three hosts over SSH. The hosts are network namespaces, and the checks are in `hosts.sh`.

use std::path::Path;
use std::process::Command;

use crate::own_workload::{ASSERTING_NODE, BARE_TARGET, RUNS_WITH_RESTART};
use crate::program;

#[test]
fn faults_work_on_hosts_and_nothing_outlives_a_run() {
    needs!(Ssh);
    let directory = tempfile::tempdir().unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/hosts.sh");
    on_hosts(directory.path(), &[script, program::PATH]);
}

/// Runs a command that can reach the hosts `a`, `b` and `c`, and asserts that it succeeds.
pub(crate) fn on_hosts(directory: &Path, command: &[&str]) {
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/dev/three-hosts.sh"))
        .args(command)
        .current_dir(directory)
        .output()
        .unwrap();
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(output.status.success(), "{stdout}\n{stderr}");
}

#[test]
#[ignore = "long"]
fn commands_reach_a_host_and_its_assertions_come_back() {
    needs!(Ssh);
    let directory = tempfile::tempdir().unwrap();
    let files = serde_json::json!({ "node.sh": ASSERTING_NODE });
    let target =
        BARE_TARGET.replace("run: '", &format!("files: {files}, run: 'sh {{folder}}/node.sh "));
    let suite = format!("suite: s\nhosts: [a]\ntarget: {target}{RUNS_WITH_RESTART}");
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    on_hosts(directory.path(), &[program::PATH, "run", "suite.yaml"]);
}
