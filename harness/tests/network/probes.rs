//! Checks that each of our networks behaves like a real one. A table of probes must give the same
//! results on our networks as on a Linux bridge with nftables rules.
//!
//! The table is in `programs/probes/compare.py`. `hosts/compose.rs` has the test for containers.

use std::process::Command;

use crate::support::probes::write_to;
use crate::support::{process, program};

#[track_caller]
fn succeeds(command: &mut Command) {
    let directory = tempfile::tempdir().unwrap();
    write_to(directory.path());

    let output = command.current_dir(&directory).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}

/// Returns a command that runs its arguments as root in new namespaces. All its processes end with
/// it.
fn in_namespaces() -> Command {
    let mut command = process::command("unshare");
    command.args(["--user", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]);
    command
}

#[test]
#[ignore = "long"]
fn the_table_is_that_of_a_real_bridge() {
    needs!(Bridge);
    succeeds(in_namespaces().args(["python3", "compare.py", "bridge"]));
}

#[test]
fn the_switch_behaves_like_a_bridge() {
    needs!(Namespaces);
    succeeds(process::command("python3").args(["compare.py", "switch", program::PATH]));
}

#[test]
#[ignore = "long"]
fn the_proxies_behave_like_a_bridge_or_say_where_they_do_not() {
    succeeds(process::command("python3").args(["compare.py", "proxies", program::PATH]));
}

#[test]
#[ignore = "long"]
fn a_host_without_power_is_as_silent_as_on_a_bridge() {
    needs!(Namespaces);
    needs!(Fuse);
    let mut compare = process::command("python3");
    succeeds(compare.args(["compare.py", "switch", program::PATH]).env("POWER_FAILURE", "1"));
}
