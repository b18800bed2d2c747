//! Tests that other users, and upgrades of the programs involved, cannot spoil a run.

use std::fs;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::support::exit_codes::{ENVIRONMENT, UNDECIDED};
use crate::support::program;
use crate::support::toy::{COMMAND, Toy, run_in_shell, store_after};

const KILL: &str = "faults: [{ kill: { node: n1, at: 700ms, for: 100ms } }]";
const POWER_FAILURE: &str = "faults: [{ power-failure: { node: n1, at: 700ms, for: 100ms } }]";

fn all_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_dir() {
            files.extend(all_files(&entry.path()));
        }
        files.push(entry.path());
    }
    files
}

#[test]
fn what_a_run_creates_is_private_under_any_umask() {
    needs!(Fuse);
    let directory = tempfile::tempdir().unwrap();
    let toy = store_after("true").flaw("data-directory").run(POWER_FAILURE);

    let script = r#"umask 0; "$0" run suite.yaml --keep-data"#;
    let output = run_in_shell(toy, &directory, script).output().unwrap();

    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    for file in all_files(&directory.path().join("runs")) {
        assert_eq!(mode(&file) & 0o022, 0, "{}", file.display());
        assert!(!file.metadata().unwrap().file_type().is_socket(), "{}", file.display());
    }

    let node = directory.path().join("runs/latest/only/nodes/n1");
    assert_eq!(mode(&node.join("data/splitbrain-unsynced")), 0o600, "{output:?}");
    assert_eq!(mode(&node.join("data/splitbrain-unsynced.kept")), 0o700);
}

#[test]
fn a_run_goes_on_when_splitbrain_is_replaced() {
    needs!(Fuse);
    let directory = tempfile::tempdir().unwrap();
    let copy = directory.path().join("splitbrain");
    let toy = store_after(&format!("rm -f {}", copy.display())).run(POWER_FAILURE);

    let script = r#"cp "$0" splitbrain && ./splitbrain run suite.yaml --verbose"#;
    let mut command = run_in_shell(toy, &directory, script);

    // The store keeps nothing in `{data}`, so the fault has no effect.
    program::assert_ends(&mut command, UNDECIDED, &["no-crash held", "had no effect: the load"]);
    assert!(!copy.exists());
}

/// Returns a store whose program is a script in `directory`. Its first start runs `line`, in which
/// `$0` is that script. Its interpreter is the link `sh` beside it.
fn store_that_changes_itself(directory: &Path, line: &str) -> Toy {
    let script = directory.join("server");
    let shell = directory.join("sh");
    std::os::unix::fs::symlink("/bin/sh", &shell).unwrap();
    fs::write(&script, format!("#!{}\n{line}\nexec \"$@\"\n", shell.display())).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    Toy::new().command(&format!("{} {COMMAND}", script.display())).run(KILL)
}

#[test]
fn a_program_that_is_replaced_is_not_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    store_that_changes_itself(directory.path(), r#"cp -p "$0" "$0.new"; mv "$0.new" "$0""#)
        .ends(ENVIRONMENT, &["was replaced while it was being tested"]);
}

#[test]
fn a_script_that_is_replaced_is_not_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("start.sh");
    fs::write(&script, r#"echo exit >"$0.new"; mv "$0.new" "$0"; exec "$@""#).unwrap();

    let toy = Toy::new().command(&format!("sh {} {COMMAND}", script.display())).run(KILL);
    toy.ends(ENVIRONMENT, &["start.sh was replaced while it was being tested"]);
}

#[test]
fn results_do_not_go_where_another_user_could_replace_them() {
    needs!(Namespaces);
    let directory = tempfile::tempdir().unwrap();
    let script =
        r#"mkdir -m 777 runs; unshare --map-user=1000 --map-group=1000 "$0" run suite.yaml"#;

    let mut command = run_in_shell(Toy::new(), &directory, script);
    program::assert_ends(&mut command, ENVIRONMENT, &["another user could replace the results"]);
}

#[test]
fn a_program_that_cannot_be_executed_is_not_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    store_that_changes_itself(directory.path(), r#"rm "${0%/*}/sh""#)
        .ends(ENVIRONMENT, &["No such file"]);
}
