//! Tests power failures, and the file access patterns that the differential tests leave out.

use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, thread};

use super::script;
use crate::support::exit_codes::{FAIL, UNDECIDED};
use crate::support::program;
use crate::support::toy::Toy;

#[test]
fn a_power_failure_loses_unsynced_changes() {
    needs!(Fuse);
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    fs::create_dir(directory.join("orders")).unwrap();
    script(
        directory,
        "mkdir a; printf one > a/log; ln -s log a/link; sync a/log
         printf kept | dd of=a/kept oflag=dsync status=none
         printf two >> a/log; mv a/log a/moved; printf lost > a/new
         test \"$(cat a/moved)\" = onetwo; test \"$(ls a)\" = \"$(printf 'kept\\nlink\\nmoved\\nnew')\"",
    );
    // Other processes see the real files, and no mount.
    assert_eq!(fs::read_to_string(directory.join("data/a/moved")).unwrap(), "onetwo");
    let mounts = fs::read_to_string("/proc/mounts").unwrap();
    assert!(!mounts.contains(directory.to_str().unwrap()), "{mounts}");

    let cut = r#"{"version":1,"power-failure":{"number":1}}"#;
    fs::write(directory.join("orders/orders"), cut).unwrap();
    let found = script(directory, "ls a; cat a/kept a/log");
    assert_eq!(String::from_utf8_lossy(&found.stdout), "kept\nlink\nlog\nkeptone");
}

#[test]
fn a_node_creates_its_data_directory_and_keeps_what_syncfs_has_synced() {
    needs!(Fuse, Seccomp);
    let initialize = "mkdir data && echo kept >data/meta && sync -f data/meta";
    let script = format!(r#"[ -e data ] || ({initialize}); grep kept data/meta && exec "$@""#);

    Toy::new()
        .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
        .target(&format!("files: {{ start.sh: '{script}' }}"))
        .run("duration: 4s")
        .run("sync-before-load: false")
        .run("faults: [{ power-failure: { node: n1, at: 1s, for: 100ms } }]")
        .ends(UNDECIDED, &["no-crash held", "had no effect: the load"]);
}

#[test]
#[ignore = "long"]
fn a_sync_before_the_load_keeps_the_files_of_the_first_start_but_not_those_of_the_load() {
    needs!(Fuse);
    let toy = || {
        let toy = Toy::new().flaw("data-directory").flaw("empty-identity");
        toy.run("duration: 4s").run("faults: [{ power-failure: { node: n1, at: 1s, for: 100ms } }]")
    };

    toy().ends(FAIL, &["lost-write fail", "no-crash held"]);
    toy().run("sync-before-load: false").ends(FAIL, &["identity"]);
}

#[test]
#[ignore = "long"]
fn a_power_failure_that_begins_during_a_restart_does_not_cancel_the_previous_one() {
    needs!(Fuse);
    let first = "{ power-failure: { node: n1, at: 1s, for: 200ms } }";
    let second = "{ power-failure: { node: n1, at: 1100ms, for: 3s } }";

    Toy::new()
        .flaw("data-directory")
        .run("duration: 7s")
        .run(&format!("faults: [{first}, {second}]"))
        .ends(FAIL, &["2 of 2 faults took effect"]);
}

#[test]
fn a_program_on_the_file_layer_can_listen_on_a_unix_socket() {
    needs!(Fuse);
    const LISTENING: &str = "SPLITBRAIN_TEST_LISTENS_UNDER_THE_LAYER";
    if std::env::var_os(LISTENING).is_some() {
        let listener = UnixListener::bind("socket").unwrap();
        UnixStream::connect("socket").unwrap().write_all(b"hello").unwrap();
        assert_eq!(std::io::read_to_string(listener.accept().unwrap().0).unwrap(), "hello");
    } else {
        let temporary = tempfile::tempdir().unwrap();
        fs::create_dir(temporary.path().join("orders")).unwrap();
        let this = std::env::current_exe().unwrap();
        let listen = format!("{LISTENING}=1 '{}' can_listen_on_a_unix_socket", this.display());
        script(temporary.path(), &format!("{listen}; rm socket; {listen}; test -S socket"));
        let cut = r#"{"version":1,"power-failure":{"number":1}}"#;
        fs::write(temporary.path().join("orders/orders"), cut).unwrap();
        script(temporary.path(), &format!("rm -f socket; {listen}"));
    }
}

/// The environment variable that tells a test process that it is running under the layer.
const UNDER_THE_LAYER: &str = "SPLITBRAIN_TEST_UNDER_THE_LAYER";

#[test]
#[ignore = "long"]
fn a_write_is_visible_while_other_threads_open_the_file() {
    needs!(Fuse);
    if std::env::var_os(UNDER_THE_LAYER).is_some() {
        return write_while_others_open_and_read(Path::new("data/log"));
    }
    let temporary = tempfile::tempdir().unwrap();
    fs::create_dir(temporary.path().join("orders")).unwrap();
    let mut command = program::command();
    command.args(["disk", "--data", "data", "--orders", "orders", "--"]);
    command.arg(std::env::current_exe().unwrap());
    command.args(["--include-ignored", "a_write_is_visible_while_other_threads_open_the_file"]);
    let run = command.env(UNDER_THE_LAYER, "1").current_dir(temporary.path()).output().unwrap();
    assert!(run.status.success(), "{run:?}");
    assert!(temporary.path().join("data/log").exists(), "it ran: {run:?}");
}

/// Mimics a database log, where several processes open the file and read each other's writes.
fn write_while_others_open_and_read(path: &Path) {
    const WRITES: u64 = 4000;
    fs::write(path, vec![0; 8 * WRITES as usize]).unwrap();
    let written = AtomicU64::new(0);
    let is_writing = || written.load(Ordering::SeqCst) < WRITES;
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while is_writing() {
                    fs::File::options().read(true).write(true).open(path).unwrap();
                }
            });
            scope.spawn(|| {
                let file = fs::File::open(path).unwrap();
                while is_writing() {
                    let number = written.load(Ordering::SeqCst);
                    let mut bytes = [0; 8];
                    file.read_exact_at(&mut bytes, 8 * number.saturating_sub(1)).unwrap();
                    assert!(
                        number == 0 || u64::from_le_bytes(bytes) == number,
                        "{number}: {bytes:?}"
                    );
                }
            });
        }
        let file = fs::File::options().write(true).open(path).unwrap();
        for number in 1..=WRITES {
            file.write_all_at(&number.to_le_bytes(), 8 * (number - 1)).unwrap();
            written.store(number, Ordering::SeqCst);
        }
    });
}
