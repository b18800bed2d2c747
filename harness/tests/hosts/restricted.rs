//! Tests that a restricted machine still tests what it can, and names the remedy for the rest.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use crate::support::exit_codes::{ENVIRONMENT, PASS, UNDECIDED};
use crate::support::toy::{run_in_shell, store_after};
use crate::support::{process, program};

const IMITATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/imitate.py");

/// The store only starts again if the file that it wrote and synced with syncfs(2) has survived.
const SYNCFS: &str = "[ -e started ] || (mkdir -p data; echo kept >data/meta; sync -f data/meta)
    touch started; grep kept data/meta || exit 1";

/// Runs a power failure under the shell command `prefix`, and checks that it took place.
fn assert_power_can_fail(prefix: &str) {
    let directory = tempfile::tempdir().unwrap();
    let toy = store_after(SYNCFS)
        .run("sync-before-load: false")
        .run("faults: [{ power-failure: { node: n1, at: 700ms, for: 100ms } }]");

    let script = format!(r#"{prefix} "$0" run suite.yaml --verbose"#);
    let expected = ["no-crash held", "had no effect: the load"];
    program::assert_ends(&mut run_in_shell(toy, &directory, &script), UNDECIDED, &expected);
}

#[test]
fn an_old_kernel_does_not_hide_syncfs() {
    needs!(Fuse);
    assert_power_can_fail(&format!("python3 '{IMITATE}' linux-5.15"));
}

/// Runs Splitbrain as if on another machine, and checks its exit code and its screen.
#[track_caller]
fn ends_on(machine: &str, line: &str, code: i32, expected: &[&str]) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = process::command("python3");
    command.args([IMITATE, machine, program::PATH]).args(line.split(' ')).current_dir(&directory);
    program::assert_ends(&mut command, code, expected);
}

#[test]
#[ignore = "long"]
fn the_standard_tests_pass_on_linux_5_15() {
    needs!(Fuse, Namespaces);
    let line = "run store --standard --only kill --only sole-witness";
    ends_on("linux-5.15", line, PASS, &["PASS kill", "PASS sole-witness"]);
}

#[test]
#[ignore = "long"]
fn default_docker_runs_what_it_can_and_names_the_options_for_the_rest() {
    // The built-in store needs no FUSE for a power failure, but it does for crash images.
    let line = "run store --standard --only partition --only crash-images";
    ends_on(
        "docker",
        line,
        UNDECIDED,
        &["PASS partition", "--device /dev/fuse", "--waive machine"],
    );
}

#[test]
fn an_old_kernel_lists_the_crashes_of_child_processes_as_not_tested() {
    let directory = tempfile::tempdir().unwrap();
    // The loop reaps each `sleep` at once, so its status is never in /proc.
    let toy = store_after("(while :; do sleep 3; done) &").run("duration: 6s");

    let script = format!(r#"python3 '{IMITATE}' linux-5.15 "$0" run suite.yaml"#);
    let expected = ["Not tested: - crashes of child processes"];
    program::assert_ends(&mut run_in_shell(toy, &directory, &script), PASS, &expected);
}

#[test]
fn the_advised_limit_on_open_files_is_enough() {
    let directory = tempfile::tempdir().unwrap();
    let test = "{ name: a, workload: set, duration: 2s, faults: [kill: { node: leader, at: 500ms, for: 300ms }] }";
    let suite = format!("suite: s\ntarget: {{ store: {{ nodes: 5 }} }}\ntests: [{test}]");
    std::fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    let ends_with_limit = |limit: &str, code| {
        let mut shell = process::command("sh");
        shell.args(["-c", r#"ulimit -n "$1" && exec "$0" run suite.yaml"#, program::PATH, limit]);
        program::assert_ends(shell.current_dir(&directory), code, &[])
    };

    let refusal = ends_with_limit("100", ENVIRONMENT);
    let (_, advice) = refusal.split_once("ulimit -Hn ").unwrap();
    ends_with_limit(advice.split('`').next().unwrap(), PASS);
}

#[test]
fn root_without_capabilities_uses_a_user_namespace() {
    needs!(Fuse, Namespaces);
    assert_power_can_fail(
        "unshare -r setpriv --bounding-set=-sys_admin,-net_admin --inh-caps=-all",
    );
}

#[test]
fn the_standard_suite_names_the_remedy_before_its_first_test() {
    needs!(Namespaces);
    let directory = tempfile::tempdir().unwrap();
    // The limit applies only within this user namespace.
    let script = r#"echo 0 >/proc/sys/user/max_mnt_namespaces && exec "$0" run store --standard"#;
    let mut command = process::command("unshare");
    command.args(["-r", "sh", "-c", script, program::PATH]).current_dir(&directory);
    let mut harness = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();

    let lines = BufReader::new(harness.stderr.take().unwrap()).lines().map(Result::unwrap);
    let warning: Vec<String> = lines.take_while(|line| !line.contains("--waive machine")).collect();
    harness.kill().unwrap();
    harness.wait().unwrap();

    let warning = warning.join("\n");
    assert!(warning.contains("crash-images: not possible on this machine"), "{warning}");
    assert!(warning.contains("sysctl user.max_mnt_namespaces=10000"), "{warning}");
    assert!(!warning.contains("PASS"), "{warning}");
}
