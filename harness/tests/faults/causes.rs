//! Tests what a failure's screen, report and logs say about its cause, on real clusters.

use std::fs;

use crate::support::program;

const SUITE: &str = "\
suite: causes
defaults: { clients: 4, rate: 80, duration: 3s }
tests:
  - name: safe
    target: store
    workload: set
    faults: [{ disk-flip: { node: follower, at: 1s, for: 500ms } }]
  - name: unsynced
    target: { store: { set: { fsync: never } } }
    workload: set
    faults:
      - disk-torn: { node: all, at: 1s, for: 300ms, only-contents: true, seed: 1 }
";

#[test]
fn a_failure_names_its_log_lines_and_lost_bytes_and_keeps_the_files() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), SUITE).unwrap();
    let printed = |line: &str, expected| {
        let arguments: Vec<&str> = line.split(' ').collect();
        let (code, stdout, stderr) = program::run(directory.path(), &arguments);
        assert_eq!(code, expected, "{stdout}{stderr}");
        stdout
    };

    let screen = printed("run suite.yaml --seed 7", 1);
    assert!(screen.contains("Logged in this run, but not in 1 passing run:"), "{screen}");
    let report = printed("report runs/latest/unsynced", 0);
    for text in [
        "not in 1 passing run:",
        "Local reads on ",
        "\nDISKS ",
        " lost bytes ",
        "nodes/n1/damaged-1",
    ] {
        assert!(report.contains(text), "{text} in\n{report}");
    }

    let latest = directory.path().join("runs/latest");
    assert!(latest.join("unsynced/nodes/n1/damaged-1").is_dir());
    assert!(fs::read_to_string(latest.join("safe/events.jsonl")).unwrap().contains("damaged-1"));
    for node in ["n1", "n2", "n3"] {
        assert!(!latest.join("safe/nodes").join(node).join("damaged-1").exists());
    }

    // A script gets every line, and folding keeps every mark.
    let (whole, folded) = (printed("logs", 0), printed("logs --fold", 0));
    assert!(!whole.contains(" times, until "), "{whole}");
    assert!(whole.lines().filter(|line| line.contains(">>> ")).all(|mark| folded.contains(mark)));
}
