//! Tests the commands that build on a recorded run, on real clusters: `replay`, `shrink`,
//! `explore` and `merge`.
//!
//! The tests share one short run that reliably fails: an isolated leader with asynchronous
//! replication keeps acknowledging writes, which are lost when the partition heals.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;

use indoc::indoc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::program;
use crate::support::suite::newest;

const SUITE: &str = "\
suite: unsafe
target: { store: { nodes: 3, profile: async } }
tests:
  - name: cut-off
    workload: set
    clients: 6
    rate: 100
    duration: 6s
    faults:
      - pause: { node: follower, at: 500ms, for: 300ms }
      - partition:
          isolate: leader
          at: 1200ms
          until: { acknowledged-by-victim: 20, other-leader: true }
          at-most: 4s
";

/// Returns a directory with the suite and, in `first`, its recorded run.
fn directory() -> &'static Path {
    static DIRECTORY: OnceLock<tempfile::TempDir> = OnceLock::new();
    let directory = DIRECTORY.get_or_init(|| {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("unsafe.yaml"), SUITE).unwrap();
        let (code, stdout, stderr) = program::run(
            directory.path(),
            &["run", "unsafe.yaml", "--seed", "5", "--out", "first"],
        );
        assert_eq!(code, 1, "{stdout}\n{stderr}");
        assert!(stdout.contains("lost write"), "{stdout}");
        directory
    });
    directory.path()
}

/// Returns the first line that begins with `word`, ignoring indentation.
fn line<'t>(text: &'t str, word: &str) -> &'t str {
    let found = text.lines().find(|line| line.trim_start().starts_with(word));
    found.unwrap_or_else(|| panic!("no line begins with {word}:\n{text}"))
}

#[test]
fn a_replay_has_the_recorded_order_and_the_same_binary() {
    let arguments = ["replay", "first/latest", "--out", "replayed", "--quiet"];
    let (code, stdout, stderr) = program::run(directory(), &arguments);
    assert_eq!(code, 1, "{stdout}\n{stderr}");
    assert!(line(&stdout, "binary").ends_with("the same"), "{stdout}");
    assert!(line(&stdout, "order").contains("the same, 2 faults"), "{stdout}");
    let saved =
        fs::read_to_string(newest(&directory().join("replayed")).join("replay.txt")).unwrap();
    assert!(stdout.contains(&saved), "replay.txt has the printed comparison");
    assert!(!directory().join("replayed/latest").exists(), "a replay is not the latest run");
}

#[test]
#[ignore = "long"]
fn a_replay_needs_no_summary() {
    // Copy only two of the run's files, as if they came from another machine.
    let copy = tempfile::tempdir().unwrap();
    let run = directory().join("first/latest/cut-off");
    for file in ["plan.yaml", "events.jsonl"] {
        fs::copy(run.join(file), copy.path().join(file)).unwrap();
    }
    let path = copy.path().to_str().unwrap();
    let arguments = ["replay", path, "--out", "copied", "--quiet"];
    let (code, stdout, stderr) = program::run(directory(), &arguments);
    assert_eq!(code, 1, "{stdout}\n{stderr}");
    assert!(line(&stdout, "binary").ends_with("is unknown"), "{stdout}");
}

#[test]
fn junit_names_the_anomaly() {
    let arguments = ["report", "first/latest", "--format", "junit"];
    let (code, stdout, _) = program::run(directory(), &arguments);
    assert_eq!(code, 0);
    assert!(stdout.starts_with("<?xml"), "{stdout}");
    assert!(stdout.contains("<failure ") && stdout.contains(" type=\"lost-write\""), "{stdout}");
}

#[test]
#[ignore = "long"]
fn a_suite_can_be_repeated_split_into_parts_and_merged() {
    let suite = indoc! {"
        suite: two
        target: store
        defaults: { duration: 1s, rate: 100 }
        tests:
        - { name: one, workload: set }
        - { name: two, workload: register }
    "};
    fs::write(directory().join("two.yaml"), suite).unwrap();
    let run = ["run", "two.yaml", "--quiet", "--part"];
    for (part, out) in [("1/2", "one"), ("2/2", "two")] {
        let options = [part, "--repeat", "2", "--seed", "7", "--out", out];
        let (code, stdout, stderr) = program::run(directory(), &[&run[..], &options].concat());
        assert_eq!(code, 0, "{stdout}\n{stderr}");
    }
    for (name, exists) in [("two-1", true), ("two-2", true), ("one-1", false), ("two", false)] {
        assert_eq!(directory().join("two/latest").join(name).is_dir(), exists, "{name}");
    }

    let merge = ["merge", "two/latest", "one/latest", "--out", "whole"];
    let (code, stdout, stderr) = program::run(directory(), &merge);
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    let whole = newest(&directory().join("whole"));
    let whole = whole.to_str().unwrap();
    let (code, report, stderr) = program::run(directory(), &["report", whole]);
    assert!(code == 0 && report.contains("one-1") && report.contains("two-2"), "{stderr}");
    let (_, checked, _) = program::run(directory(), &["check", whole]);
    for name in ["one-1", "one-2", "two-1", "two-2"] {
        assert!(checked.contains(&format!("{name}  same result as in the run")), "{checked}");
    }
    let (code, stdout, _) = program::run(directory(), &["merge", "two/latest", "--out", "half"]);
    assert_eq!(code, 3, "{stdout}");
    let missing = "missing: part 1/2; 2 of 4 runs did not start: one-1, one-2";
    let flattened = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(flattened.contains(missing), "{stdout}");
    let (code, _, stderr) = program::run(directory(), &["merge", "two/latest", "first/latest"]);
    assert_eq!(code, 2);
    assert!(stderr.contains("first/latest is not a part of a suite"), "{stderr}");

    for (part, why) in [("2/1", "expected a part such as `2/5`"), ("2/2", "--part needs a seed")] {
        let (code, _, stderr) = program::run(directory(), &[&run[..], &[part]].concat());
        assert_eq!(code, 2);
        assert!(stderr.contains(why), "{stderr}");
    }
}

#[test]
#[ignore = "long"]
fn a_path_without_a_recorded_run_is_refused_with_help() {
    let directory = directory();
    let (code, _, stderr) = program::run(directory, &["replay", "."]);
    assert_eq!(code, 2);
    assert!(stderr.contains("no plan.yaml") && stderr.contains("help:"), "{stderr}");
    let (code, _, stderr) =
        program::run(directory, &["replay", "first/latest", "--only", "cut-of"]);
    assert_eq!(code, 2);
    assert!(stderr.contains("it has no run `cut-of`"), "{stderr}");
    assert!(stderr.contains("choose one that failed with --only: cut-off"), "{stderr}");
}

#[test]
#[ignore = "long"]
fn parallel_replays_give_a_failure_rate_and_all_are_saved() {
    let arguments = ["replay", "first/latest", "-n", "3", "-j", "2", "--out", "rate", "--fresh"];
    let (code, stdout, stderr) = program::run(directory(), &arguments);
    assert_eq!(code, 1, "{stdout}\n{stderr}");
    assert!(
        line(&stdout, "REPLAY").contains("-unsafe/cut-off, 2 at a time, a fresh seed"),
        "{stdout}"
    );
    // A busy machine can leave a run undecided, and such runs are not counted.
    let failed = line(&stdout, "failed");
    let counts = ["1 of 1", "1 of 2", "2 of 2", "1 of 3", "2 of 3", "3 of 3"];
    assert!(counts.iter().any(|count| failed.contains(&format!("failed {count} ("))), "{failed}");
    assert!(line(&stdout, "first anomaly").contains("after the start of the load"), "{stdout}");
    assert_eq!(stderr.lines().filter(|line| line.starts_with("run ")).count(), 3, "{stderr}");
    let suite = newest(&directory().join("rate"));
    assert_eq!(fs::read_to_string(suite.join("report.txt")).unwrap(), stdout);
    let plans: Vec<String> = (1..=3)
        .map(|number| {
            fs::read_to_string(suite.join(format!("cut-off-{number}/plan.yaml"))).unwrap()
        })
        .collect();
    let seed = |plan: &String| line(plan, "seed:").to_string();
    assert_ne!(seed(&plans[0]), seed(&plans[1]), "a seed of its own for each");
    let (code, stdout, _) = program::run(directory(), &["check", suite.to_str().unwrap()]);
    assert_eq!(code, 1, "{stdout}");
    assert!(stdout.contains("same result as in the run"), "{stdout}");
}

#[test]
#[ignore = "long"]
fn a_failing_run_shrinks_to_the_fault_that_breaks_it_and_the_search_can_be_resumed() {
    // With this budget only the recorded plan is run.
    let shrink = ["shrink", "first/latest", "-j", "2", "--out", "small", "--budget"];
    let (code, stdout, stderr) = program::run(directory(), &[&shrink[..], &["1s"]].concat());
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    assert!(stdout.contains("the --budget time limit was reached"), "{stdout}");
    let search = newest(&directory().join("small"));
    let before = fs::read_to_string(search.join("campaign.jsonl")).unwrap();
    assert!(before.lines().skip(1).all(|line| line.contains(r#""plan":"recorded""#)), "{before}");

    // How long the next steps take depends on the machine, so the test ends the search itself.
    let mut command = program::command();
    command.args(shrink).args(["20m", "--resume", search.to_str().unwrap()]);
    let mut child = command.current_dir(directory()).stdout(Stdio::piped()).spawn().unwrap();
    while child.try_wait().unwrap().is_none() {
        let shrunk = fs::read_to_string(search.join("shrunk.yaml")).unwrap_or_default();
        if shrunk.contains("partition") && !shrunk.contains("pause") {
            kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
            break;
        }
        std::thread::sleep(Duration::from_millis(50));
    }

    let output = child.wait_with_output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!([0, 130].contains(&output.status.code().unwrap()), "{stdout}");
    let after = fs::read_to_string(search.join("campaign.jsonl")).unwrap();
    assert!(after.starts_with(&before) && after.len() > before.len(), "{after}");
    assert!(stdout.contains("FAULTS LEFT\n"), "{stdout}");
    let shrunk = fs::read_to_string(search.join("shrunk.yaml")).unwrap();
    assert!(shrunk.contains("partition") && !shrunk.contains("pause"), "{shrunk}");
    let suite = search.join("shrunk.yaml");
    let (code, _, stderr) = program::run(directory(), &["validate", suite.to_str().unwrap()]);
    assert_eq!(code, 0, "{stderr}");

    let other = directory().join("other");
    fs::create_dir(&other).unwrap();
    fs::write(other.join("campaign.jsonl"), before.replace(r#"["plan",""#, r#"["plan","0"#))
        .unwrap();
    let (code, _, stderr) =
        program::run(directory(), &["shrink", "first/latest", "--resume", "other"]);
    assert_eq!(code, 2);
    assert!(stderr.contains("holds a different search"), "{stderr}");
}

#[test]
fn a_run_that_did_not_fail_is_not_shrunk() {
    let copy = tempfile::tempdir().unwrap();
    fs::copy(directory().join("first/latest/cut-off/plan.yaml"), copy.path().join("plan.yaml"))
        .unwrap();
    let (code, _, stderr) = program::run(directory(), &["shrink", copy.path().to_str().unwrap()]);
    assert_eq!(code, 2);
    assert!(stderr.contains("did not fail") && stderr.contains("help:"), "{stderr}");
}

#[test]
#[ignore = "long"]
fn interrupted_replays_print_the_rate_so_far() {
    let mut command = program::command();
    command.args(["replay", "first/latest", "-n", "100", "--out", "stopped"]);
    command.current_dir(directory()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // Wait until the first run has ended.
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().starts_with("run   1 of 100"));
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    let output = child.wait_with_output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert!([1, 130].contains(&output.status.code().unwrap()), "{stdout}");
    assert!(stdout.contains("  failed "), "{stdout}");
    assert!(
        line(&stdout, "not run").ends_with("of 100, because the command ended early"),
        "{stdout}"
    );
}

#[test]
#[ignore = "long"]
fn explore_confirms_a_finding_and_its_parts_can_be_resumed_and_merged() {
    let explore = |more: &[&str]| {
        // With the delay, the bug shows in every plan that reads.
        let common = "explore store --set bug=stale-follower-read --set apply-delay=100ms --no-shrink \
                      --focus pause --workload register --election 300ms --runs 1 --set nodes=3";
        let arguments: Vec<&str> = common.split(' ').chain(more.iter().copied()).collect();
        program::run(directory(), &arguments)
    };
    let (code, stdout, stderr) = explore(&["--part", "1/2", "--out", "explored"]);
    assert_eq!(code, 1, "{stdout}\n{stderr}");
    assert!(stdout.contains("\nFOUND  ") && stderr.contains("-again-1"), "{stdout}\n{stderr}");
    let findings = fs::read_to_string(directory().join("explored/latest/findings.json")).unwrap();
    assert!(findings.contains("explored-0001"), "{findings}");

    // The failed run can be used like any recorded run.
    let (code, report, stderr) =
        program::run(directory(), &["report", "explored/latest/explored-0001"]);
    assert!(code == 0 && report.contains("\nFAIL  "), "{report}\n{stderr}");

    let (code, stdout, stderr) = explore(&["--part", "1/2", "--resume", "explored/latest"]);
    assert!(code == 1 && stderr.contains("explored-0003"), "{stdout}\n{stderr}");
    let (code, _, stderr) = explore(&["--part", "2/2", "--resume", "explored/latest"]);
    assert!(code == 2 && stderr.contains("holds a different search"), "{stderr}");

    let (code, stdout, stderr) =
        program::run(directory(), &["merge", "explored/latest", "--out", "explored-whole"]);
    assert!(code == 1 && stdout.contains("Tried 2 plans in"), "{stdout}\n{stderr}");
    let (code, _, stderr) =
        program::run(directory(), &["merge", "explored/latest", "explored/latest"]);
    assert!(code == 2 && stderr.contains("are both part 1/2"), "{stderr}");
}
