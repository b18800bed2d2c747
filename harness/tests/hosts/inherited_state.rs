//! Runs Splitbrain with what it may inherit: ignored signals, a proxy, passwords in the environment,
//! no temporary directory, or no symbolic links.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS};
use crate::support::process;
use crate::support::program::{self, assert_ends};
use crate::support::toy::{COMMAND, Toy};

/// Writes `suite.yaml` into a new directory.
fn project(toy: Toy) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = toy.write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    directory
}

/// Returns the command that runs the suite in `directory`, behind the words in `wrapper`.
fn run(directory: &TempDir, wrapper: &[&str]) -> Command {
    let words = [wrapper, &[program::PATH, "run", "suite.yaml"]].concat();
    let mut command = process::command(words[0]);
    command.args(&words[1..]).current_dir(directory);
    command
}

/// Returns a toy store whose nodes first run `script`.
fn starting_with(script: &str) -> Toy {
    let file = serde_json::to_string(&format!("{script}\nexec \"$@\"\n")).unwrap();
    Toy::new()
        .command(&format!("sh {{folder}}/start.sh {COMMAND}"))
        .target(&format!("files: {{ start.sh: {file} }}"))
}

fn read(directory: &TempDir, file: &str) -> String {
    fs::read_to_string(directory.path().join("runs/latest").join(file)).unwrap()
}

#[test]
fn ignored_signals_stay_ignored_but_not_in_the_nodes() {
    let script = "grep SigIgn /proc/self/status\nfor signal in HUP INT TERM; do kill -s $signal $HARNESS; done";
    let directory = project(starting_with(script));

    let ignoring = "trap '' HUP INT TERM QUIT CHLD; HARNESS=$$ exec \"$@\"";
    assert_ends(&mut run(&directory, &["bash", "-c", ignoring, "bash"]), PASS, &[]);

    // The C library reserves the signals above 31 for itself.
    let log = read(&directory, "only/nodes/n1/stdout.log");
    let ignored = u64::from_str_radix(log.split_whitespace().nth(1).unwrap(), 16).unwrap();
    assert_eq!(ignored & 0x7fff_ffff, 0, "{log}");
}

#[test]
fn no_process_sends_the_traffic_of_the_run_to_a_proxy() {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", proxy.local_addr().unwrap());
    drop(proxy);

    let fetch = "python3 -c 'import sys, urllib.request as r; r.urlopen(sys.argv[1])' http://{client}/status";
    let toy = starting_with("echo \"$no_proxy $NO_PROXY $http_proxy\"");
    let directory = project(toy.target(&format!("after: [{{ command: \"{fetch}\" }}]")));
    assert_ends(run(&directory, &[]).env("http_proxy", &url).env("no_proxy", ".corp"), PASS, &[]);

    let log = read(&directory, "only/nodes/n1/stdout.log");
    let [lower, upper, kept] = log.lines().next().unwrap().split(' ').collect::<Vec<_>>()[..]
    else {
        panic!("{log}")
    };
    assert!(lower.contains(".corp") && lower == upper && kept == url, "{log}");
}

/// Returns the files below `directory` that contain `text`.
fn files_with(directory: &Path, text: &str) -> Vec<String> {
    let files = glob::glob(&format!("{}/2*/**/*", directory.display())).unwrap().flatten();
    let has_text =
        |file: &Path| String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).contains(text);
    files.filter(|file| has_text(file)).map(|file| file.display().to_string()).collect()
}

#[test]
fn the_password_in_a_url_is_in_no_result() {
    // The node crashes on its restart, and also prints a decoded password without its URL.
    let crash = "[ -e started ] && echo \"fatal error: $DATABASE_URL $CACHE_URL\" tiger/'lily-7' >&2 && exit 1\ntouch started";
    let directory = project(
        starting_with(crash).run("faults: [{ kill: { node: n1, at: 500ms, for: 200ms } }]"),
    );

    let mut command = run(&directory, &[]);
    command
        .env("DATABASE_URL", "postgres://app:tiger%2Flily-7@db/shop")
        .env("CACHE_URL", "redis://:marigold@cache");
    let screen = assert_ends(&mut command, FAIL, &["a node crashed"]);
    assert!(
        read(&directory, "only/nodes/n1/stderr.log")
            .contains("redis://:{env.CACHE_URL.password}@cache")
    );
    assert!(read(&directory, "summary.json").contains("redis://:{env.CACHE_URL.password}@cache"));

    for password in ["tiger/lily-7", "tiger%2Flily-7", "marigold"] {
        assert!(!screen.contains(password), "{screen}");
        assert_eq!(files_with(&directory.path().join("runs"), password), [""; 0]);
    }
}

#[test]
fn a_missing_temporary_directory_is_either_not_needed_or_named() {
    let directory = project(Toy::new().target("version: python3 --version"));
    assert_ends(run(&directory, &[]).env("TMPDIR", "/nonexistent"), PASS, &[]);
    assert_ends(program::command().arg("validate").env("TMPDIR", "/nonexistent"), PASS, &[]);

    let directory = project(Toy::new().target("check: ls {folder}"));
    let expected = ["temporary directory /nonexistent", "TMPDIR"];
    let screen =
        assert_ends(run(&directory, &[]).env("TMPDIR", "/nonexistent"), ENVIRONMENT, &expected);
    assert!(!screen.contains("refuses"), "{screen}");
}

#[test]
fn a_run_needs_no_symbolic_links() {
    needs!(Seccomp);
    let directory = project(Toy::new().target("sidecars: { agent: sleep 1000 }"));

    let without_links = ["python3", "-c", include_str!("../programs/no_symlinks.py")];
    assert_ends(&mut run(&directory, &without_links), PASS, &["cannot create the symbolic link"]);
    program::ends(directory.path(), "report", PASS, &["only"]);
}
