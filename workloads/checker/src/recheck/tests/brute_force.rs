//! Tests the brute-force checker and minimal histories.

use crate::check::check_run;
use crate::recheck::brute_force;
use crate::recheck::testing::{self, file, history};

/// A read returns a value that two successive compare-and-sets had replaced.
const SUPERSEDED: &str = "
    c1 n1 10-20 write r1=1
    c2 n2 30-40 cas r1 1>2
    c1 n1 50-60 cas r1 2>3
    c3 n3 70-80 read r1=1
    ";

#[test]
fn a_minimal_history_omits_operations_that_only_the_explanation_needs() {
    let history = history("register", SUPERSEDED);
    let judgement = &check_run(&history).judgements[0];
    let stale = &judgement.anomalies[0];
    let minimal = crate::recheck::counterexample::minimal(&history, judgement, stale).unwrap();
    assert_eq!((stale.operations.len(), minimal.operations.len()), (4, 3));
}

#[test]
fn the_brute_force_supports_counters_lists_transactions_and_retries() {
    let possible =
        |lines: &str| brute_force::judge_file(&file(&history("any", lines))).unwrap().possible;
    assert!(possible("c1 n1 1-2 add n=1\n c1 n1 3-4 add n=2\n c1 n1 5-6 read n=2"));
    assert!(!possible("c1 n1 1-2 add n=1\n c1 n1 3-4 add n=1"), "each adds one");
    assert!(possible("c1 n1 1-2 append x=1\n c2 n1 3-4 append x=2\n c1 n1 5-6 elements x 1,2"));
    assert!(!possible("c1 n1 1-2 append x=1\n c2 n1 3-4 append x=2\n c1 n1 5-6 elements x 2,1"));
    assert!(possible("c1 n1 1-2 txn w:a=1 a:x=5 l:x=5\n c2 n1 3-4 txn if:a=1 d:a r:a="));
    assert!(possible("c1 n1 1-2 txn w:a=1\n c2 n1 3-4 txn if:a=2 w:a=3 else r:a=1"));
    assert!(!possible("c1 n1 1-2 txn w:a=1\n c2 n1 3-4 txn if:a=1 w:a=3 else r:a=1"), "it held");
    let twice = "c1 n1 1-2 once q1 append x=1\n c2 n1 3-4 once q1 append x=1\n";
    assert!(possible(&format!("{twice} c1 n1 5-6 elements x 1")));
    assert!(!possible(&format!("{twice} c1 n1 5-6 elements x 1,1")));
}

#[test]
fn the_brute_force_finds_nodes_that_diverge() {
    let ends = |second: &str| {
        let lines = format!(
            "c1 n1 10-20 write x=1
            c2 n1 30-40 final local read x=1
            c3 n2 31-41 final local read x={second}"
        );
        let text = file(&testing::history("register", &lines));
        brute_force::judge_whole_file(&text).unwrap().possible
    };
    assert!(ends("1") && !ends("2"));
}

#[test]
fn the_brute_force_imports_nothing_but_the_operations() {
    let root = include_str!("../brute_force/mod.rs");
    let parts = [
        include_str!("../brute_force/levels.rs"),
        include_str!("../brute_force/eventual.rs"),
        include_str!("../brute_force/unordered.rs"),
    ];
    assert!(!root.contains("use super::"));

    let lines = parts.into_iter().chain([root]).flat_map(str::lines);
    for line in lines.filter(|line| !line.trim().starts_with("//")) {
        let rest = line.replace("splitbrain_history::operation", "");
        assert!(
            ["crate::", "super::super", "splitbrain_"].iter().all(|path| !rest.contains(path)),
            "{line}"
        );
    }
}
