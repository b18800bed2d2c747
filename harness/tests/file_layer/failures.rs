//! Tests that we don't blame the store when the file layer dies, doesn't support a call, or doesn't
//! cover the store's data.

use std::fs;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, UNDECIDED};
use crate::support::toy::Toy;
use crate::support::{process, program};

/// Returns a store that never syncs, and so loses data in a power failure. Each start first runs
/// the shell command `line`.
fn unsynced_store(line: &str) -> Toy {
    let script = serde_json::to_string(&format!("mkdir -p data; {line}\nexec \"$@\"")).unwrap();
    Toy::new()
        .flaw("data-directory")
        .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
        .target(&format!("files: {{ start.sh: {script} }}"))
        .run("faults: [{ power-failure: { node: n1, at: 1s, for: 100ms } }]")
}

#[test]
fn a_killed_layer_is_not_a_crash_of_the_store() {
    needs!(Fuse);
    let on_restart = "[ ! -e started ] || kill -9 $(ls -t disk/layer-*.log | head -n 1 | tr -dc 0-9); touch started";

    unsynced_store(on_restart).ends(ENVIRONMENT, &["the file layer of n1 failed: it was killed"]);
}

#[test]
fn an_error_of_the_layer_goes_to_its_own_log() {
    needs!(Fuse);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("orders"), "not JSON").unwrap();

    let mut command = program::command();
    command.args(["disk", "--data", "data", "--orders", ".", "--", "true"]);
    let output = command.current_dir(&directory).output().unwrap();

    assert!(!output.status.success() && output.stderr.is_empty(), "{output:?}");
    let mut files = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
    assert!(files.any(|file| {
        fs::read_to_string(file).is_ok_and(|log| log.contains("cannot read the orders"))
    }));
}

#[test]
#[ignore = "long"]
fn a_failure_after_an_unsupported_call_names_the_call() {
    needs!(Fuse, Seccomp);
    unsynced_store("fallocate -l 8192 data/x").ends(FAIL, &["lost-write fail"]);
    unsynced_store("fallocate -l 8192 data/x; fallocate --collapse-range -l 4096 data/x")
        .ends(ENVIRONMENT, &["does not support fallocate(FALLOC_FL_COLLAPSE_RANGE)"]);
    unsynced_store("touch x; ln x data/x || true").ends(ENVIRONMENT, &["rename() into or out of"]);
}

#[test]
fn a_power_failure_does_not_count_if_the_data_is_behind_a_link() {
    needs!(Fuse);
    // The store works in `volume`, while something else keeps changing the real data directory.
    let line = "mkdir -p volume; ln -sfn ../volume data/volume; while date >>data/log; do sleep 0.1; done & cd volume";
    unsynced_store(line).ends(UNDECIDED, &["the load wrote to nodes/n1/volume/"]);
}

#[test]
fn a_store_may_have_more_files_than_the_layer_has_descriptors() {
    needs!(Fuse);
    let directory = tempfile::tempdir().unwrap();
    let script = "cd data; exec 3>held; seq 500 | xargs touch; echo kept >&3; cat * && rm *";

    let mut command = process::command("prlimit");
    command.args(["--nofile=100", program::PATH, "disk", "--data", "data", "--orders", "orders"]);
    let output =
        command.args(["--", "sh", "-ec", script]).current_dir(&directory).output().unwrap();

    assert!(output.status.success() && output.stdout == b"kept\n", "{output:?}");
}

#[test]
fn a_timer_signal_does_not_interrupt_a_rename() {
    needs!(Fuse, Seccomp);
    let renames = "import os, signal; signal.signal(signal.SIGALRM, lambda *_: None); \
                   signal.setitimer(0, 0.0002, 0.0002); open('data/a', 'w'); \
                   [(os.rename('data/a', 'data/b'), os.rename('data/b', 'data/a')) for _ in range(500)]; \
                   signal.setitimer(0, 0)";
    unsynced_store(&format!("python3 -c \"{renames}\" || exit 1")).ends(FAIL, &["lost-write fail"]);
}
