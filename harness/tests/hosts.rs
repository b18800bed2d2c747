//! Runs nodes on three hosts over SSH. The hosts are network namespaces, and the checks are in `hosts.sh`.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

/// The exit code of `three-hosts.sh` if this machine cannot make the hosts.
const UNAVAILABLE: i32 = 77;

#[test]
fn faults_work_on_hosts_and_nothing_outlives_a_run() {
    let directory = tempfile::tempdir().unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/hosts.sh");
    on_hosts(directory.path(), &[script, env!("CARGO_BIN_EXE_splitbrain")]);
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
    if output.status.code() == Some(UNAVAILABLE) {
        let why = stderr.lines().last().unwrap_or_default();
        // The test runner would capture `eprintln!`.
        let mut stderr = std::io::stderr();
        return writeln!(stderr, "SKIPPED ssh: {why}").unwrap();
    }
    assert!(output.status.success(), "{stdout}\n{stderr}");
}
