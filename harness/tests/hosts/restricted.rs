//! Tests that a restricted machine still tests what it can, and names the remedy for the rest.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use crate::support::exit_codes::UNDECIDED;
use crate::support::program;
use crate::support::toy::{run_in_shell, store_after};

/// The store only starts again if the file that it wrote and synced with syncfs(2) has survived.
const SYNCFS: &str = "[ -e started ] || (mkdir -p data; echo kept >data/meta; sync -f data/meta)
    touch started; grep kept data/meta || exit 1";

/// Runs a power failure under the shell command `prefix`, and checks that it took place.
fn assert_power_can_fail(prefix: &str) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("old_kernel.py"), include_str!("../programs/old_kernel.py"))
        .unwrap();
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
    assert_power_can_fail("python3 old_kernel.py");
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
    let mut command = Command::new("unshare");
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
