//! Tests of `scripts/install-targets.sh`, with a script in place of the package manager.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};

/// Creates the program of the package, and then fails unless the file `online` exists.
const MICROMAMBA: &str = r#"#!/bin/sh
mkdir -p "$4/bin" && install -m 755 /dev/null "$4/bin/kv"
[ -e online ] || { echo "connection timed out"; exit 7; }
"#;

/// Creates a copy of the installer that knows one store, `kv`.
fn create_project(root: &Path) {
    let installer = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/install-targets.sh");
    for directory in ["scripts", "bin", "workloads/stores/kv"] {
        fs::create_dir_all(root.join(directory)).unwrap();
    }
    fs::copy(installer, root.join("scripts/install-targets.sh")).unwrap();
    fs::write(root.join("workloads/stores/kv/install-kv.sh"), "need_from_conda_forge kv 1.0 kv")
        .unwrap();

    let micromamba = root.join("bin/micromamba");
    fs::write(&micromamba, MICROMAMBA).unwrap();
    fs::set_permissions(micromamba, fs::Permissions::from_mode(0o755)).unwrap();
}

fn install(root: &Path) -> Output {
    let path = format!("{}:{}", root.join("bin").display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.arg(root.join("scripts/install-targets.sh")).arg("kv");
    command.env("PATH", path).env("XDG_DATA_HOME", root.join("data")).output().unwrap()
}

#[test]
fn a_failed_step_is_named_with_its_output_and_the_next_call_repeats_it() {
    let project = tempfile::tempdir().unwrap();
    let root = project.path();
    create_project(root);

    let failed = install(root);
    let error = String::from_utf8_lossy(&failed.stderr);
    assert_eq!(failed.status.code(), Some(4), "{error}");
    assert!(error.contains("exit code 7: [1/1] kv=1.0"), "{error}");
    assert!(error.contains("| connection timed out"), "{error}");

    fs::write(root.join("online"), "").unwrap();
    let repeated = install(root);
    assert!(repeated.status.success());
    assert!(String::from_utf8_lossy(&repeated.stdout).contains("[1/1] kv=1.0"));

    assert_eq!(String::from_utf8_lossy(&install(root).stdout), "already installed: kv\n");
}
