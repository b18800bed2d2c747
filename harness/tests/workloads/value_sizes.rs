//! Tests the setting `value-size`: mixed sizes, a target's maximum, and what `init` declares.

use std::collections::BTreeSet;
use std::{fs, io};

use indoc::{formatdoc, indoc};
use splitbrain_results::compressed;
use tempfile::TempDir;

use crate::support::exit_codes::{PASS, USAGE};
use crate::support::program;
use crate::support::suite::ends;

const TEST: &str = indoc! {"
    tests:
    - { name: only, workload: set, clients: 3, rate: 80, duration: 2s, timeout: 2s }
"};

fn directory_with_store() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("sized_store.py"), include_str!("../programs/sized_store.py"))
        .unwrap();
    directory
}

/// Runs `init` on `sized_store.py` with these arguments, and returns the suite that it wrote.
fn init(directory: &TempDir, arguments: &str) -> String {
    let run = format!("python3 sized_store.py {{client}} {arguments}");
    let requests = ["--read", "GET /{key}", "--write", "PUT /{key} {value}"];
    let init = [&["init", "--nodes", "1", "--run", &run], &requests[..]].concat();

    let (code, stdout, stderr) = program::run(directory.path(), &init);
    assert_eq!(code, PASS, "{stdout}{stderr}");
    fs::read_to_string(directory.path().join("suite.yaml")).unwrap()
}

#[test]
fn a_range_mixes_sizes_and_a_program_gets_the_largest() {
    let directory = directory_with_store();
    let suite = formatdoc! {r#"
        suite: sizes
        target:
          nodes: 1
          run: python3 sized_store.py {{client}} truncates {{value-size}}
          set: {{ value-size: 100..3000 }}
          http: {{ read: {{ GET: "/{{key}}" }}, write: {{ PUT: "/{{key}}", body: "{{value}}" }} }}
        {TEST}"#};
    ends(directory.path(), &suite, PASS, &[]);

    let log = directory.path().join("runs/latest/only/nodes/n1/stdout.log");
    let log = fs::read_to_string(log).unwrap();
    let sizes: BTreeSet<u32> = log.lines().filter_map(|line| line.parse().ok()).collect();
    assert_eq!((sizes.first(), sizes.last()), (Some(&100), Some(&3000)));
    assert!(sizes.len() > 2, "{sizes:?}");
}

#[test]
#[ignore = "long"]
fn comparisons_match_and_lists_fit_when_sizes_are_mixed() {
    let directory = tempfile::tempdir().unwrap();
    let suite = indoc! {"
        suite: sizes
        target: { store: { nodes: 1, value-size: 1..50000 } }
        defaults: { clients: 3, rate: 80, duration: 2s, timeout: 2s }
        tests:
        - { name: only, workload: register, alongside: [append, bank] }
    "};
    let report = ends(directory.path(), suite, PASS, &[]);
    assert!(!report.contains("too-large"), "{report}");

    let history = directory.path().join("runs/latest/only/history.jsonl");
    let history = io::read_to_string(compressed::open(&history).unwrap()).unwrap();
    assert!(history.contains(r#""swapped":true"#));
    assert!(history.lines().all(|line| line.len() < 1_000));
}

#[test]
fn a_size_must_be_valid_and_within_the_targets_maximum() {
    for (size, message) in [("1..70000", "within 0..65536"), ("50kB", "is not a size")] {
        let suite = format!("suite: sizes\ntarget: {{ store: {{ value-size: {size} }} }}\n{TEST}");
        ends(tempfile::tempdir().unwrap().path(), &suite, USAGE, &[message]);
    }
}

#[test]
fn init_declares_large_values_only_if_they_come_back_unchanged() {
    let unlimited = init(&directory_with_store(), "refuses 65536");
    assert!(unlimited.contains("value-size") && !unlimited.contains("1.."), "{unlimited}");

    let numbers = init(&directory_with_store(), "numbers 65536");
    assert!(!numbers.contains("value-size"), "{numbers}");
}

#[test]
#[ignore = "long"]
fn init_states_a_maximum_with_which_the_store_passes() {
    for habit in ["refuses", "truncates", "exits"] {
        let directory = directory_with_store();
        let suite = init(&directory, &format!("{habit} 4096"));
        assert!(suite.contains("1..3900"), "{suite}");

        fs::write(directory.path().join("suite.yaml"), suite + TEST).unwrap();
        program::ends(directory.path(), "run suite.yaml --set value-size=1..3900", PASS, &[]);
    }
}
