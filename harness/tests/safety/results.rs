//! We destroy nothing of the user's, and a flood of output or a full disk erases no evidence.

use std::fs;
use std::path::Path;
use std::process::Command;

use indoc::indoc;
use tempfile::TempDir;

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::process;
use crate::support::program::{self, assert_ends, ends};
use crate::support::toy::{COMMAND, Toy};

fn project(toy: Toy) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = toy.write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    directory
}

/// Returns a shell that runs `script`, with the program as `$0`, on a disk of 200 MB at `runs`.
fn on_a_small_disk(directory: &TempDir, script: &str) -> Command {
    let script = format!("mkdir runs && mount -t tmpfs -o size=200m,mode=755 tmpfs runs\n{script}");
    let mut shell = process::command("unshare");
    shell.args(["--map-root-user", "--mount", "sh", "-c", &script, program::PATH]);
    shell.current_dir(directory);
    shell
}

fn shell(directory: &Path, script: &str) {
    assert_ends(process::command("sh").args(["-ec", script]).current_dir(directory), 0, &[]);
}

#[test]
fn prune_removes_only_results_that_are_as_we_left_them() {
    let directory = project(Toy::new().run("duration: 1s"));
    let runs = directory.path().join("runs");
    ends(directory.path(), "run suite.yaml --part 1/1 --seed 1", PASS, &[]);
    let original = runs.join("latest").canonicalize().unwrap();

    // Merging is the quickest way to get more results.
    let merge = || {
        ends(directory.path(), &format!("merge {}", original.display()), PASS, &[]);
        runs.join("latest").canonicalize().unwrap()
    };
    let edits = [
        "echo learned >notes.txt",
        "echo learned >only/nodes/n1/notes.txt",
        "echo learned >>report.txt",
        "rm only/log-index.txt",
        "touch -d 2001-01-01 ../old; cp -p ../old only/plan.yaml",
    ];
    let edited = edits.map(|_| merge());
    let [untouched, renamed, _latest] = [(); 3].map(|()| merge());

    for (results, edit) in edited.iter().zip(edits) {
        shell(results, edit);
    }
    let kept = format!("{}-keep", renamed.display());
    fs::rename(&renamed, &kept).unwrap();
    shell(&runs, &format!("cp -a {} 20250101-120000-toy", original.display()));
    ends(directory.path(), &format!("report {}", untouched.display()), PASS, &[]);

    let prune = "prune --keep-last 0 --keep-days 0";
    ends(directory.path(), prune, PASS, &["not as Splitbrain left it", "removed 2 results"]);
    assert!(!original.exists() && !untouched.exists());
    assert!(edited.iter().all(|results| results.exists()));
    assert!(Path::new(&kept).exists() && runs.join("20250101-120000-toy").exists());
}

#[test]
#[ignore = "long"]
fn a_flood_fits_on_a_small_disk_and_its_crash_line_still_fails_the_run() {
    needs!(Namespaces);
    let flood = indoc! {r#"
        noise() { yes "$(printf %0999d 0)" | head -n 120000; }
        noise; echo "CORRUPT page 7"; noise; echo "the last line"
        exec "$@"
    "#};
    let directory = project(
        Toy::new()
            .command(&format!("sh flood.sh {COMMAND}"))
            .target("crash: [CORRUPT]")
            .target("timeouts: { start: 2m }"),
    );
    fs::write(directory.path().join("flood.sh"), flood).unwrap();

    let script =
        r#""$0" run suite.yaml; code=$?; cp runs/latest/only/nodes/n1/stdout.log .; exit $code"#;
    assert_ends(&mut on_a_small_disk(&directory, script), FAIL, &["CORRUPT page 7"]);

    let log = fs::read_to_string(directory.path().join("stdout.log")).unwrap();
    assert!(log.len() < 18 << 20, "{} bytes", log.len());
    assert!(log.contains("\nthe last line\n") && log.contains("[splitbrain removed a part"));
}

#[test]
fn a_disk_that_fills_up_hides_no_failure() {
    needs!(Namespaces);
    let directory = project(Toy::new().flaw("stale-reads").run("duration: 1m"));

    // We pause the harness, or it would see the space shrink and stop while it can still write. The
    // hard links keep it from making room by removing its own files.
    let script = indoc! {r#"
        "$0" run suite.yaml >run.txt 2>&1 &
        until grep -qs violation-found runs/latest/only/events.jsonl; do kill -0 $! || exit 9; sleep 0.1; done
        kill -STOP $!; cp -al runs/latest/ runs/links; head -c 200M /dev/zero >runs/filler; kill -CONT $!
        wait $!; echo "run: $?"
        rm -r runs/filler runs/links
        "$0" report runs/latest
        "$0" check runs/latest
    "#};
    assert_ends(&mut on_a_small_disk(&directory, script), FAIL, &["run: 1", "ENDED EARLY"]);

    let screen = fs::read_to_string(directory.path().join("run.txt")).unwrap();
    let (before, _) = screen.split_once("error: cannot write").expect(&screen);
    assert!(before.contains("splitbrain replay"), "{screen}");
}
