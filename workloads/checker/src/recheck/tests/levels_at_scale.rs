//! Checks that the weaker levels are decided on long histories.

use std::fmt::Write as _;

use rand::RngExt;
use splitbrain_history::History;
use splitbrain_history::seed::Seed;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

use crate::check::level::judge;
use crate::recheck::testing;
use crate::search::Budget;

#[track_caller]
fn assert_levels(history: &History, kept: &[&str], broken: &[&str]) {
    for (levels, expected) in [(kept, Verdict::Pass), (broken, Verdict::Fail)] {
        for level in levels {
            let judgement = judge(history, level.parse().unwrap(), Budget::default());
            assert_eq!(judgement.verdict, expected, "{level}: {judgement:#?}");
        }
    }
}

fn registers(lines: &str) -> History {
    testing::history("rw-register", lines)
}

/// Generates a serializable history that is listed client by client, so that its times are no help.
fn listed_by_client(transactions: usize, clients: usize, keys: usize) -> String {
    let mut stream = Seed(30).stream("listed by client");
    let (mut held, mut sessions) = (vec![0; keys], vec![Vec::new(); clients]);
    for _ in 0..transactions {
        let mut steps = String::new();
        for _ in 0..6 {
            let key = stream.random_range(0..keys);
            let kind = if stream.random_bool(0.5) { 'w' } else { 'r' };
            held[key] += u32::from(kind == 'w');
            let value = if held[key] == 0 { String::new() } else { held[key].to_string() };
            write!(steps, " {kind}:k{key}={value}").unwrap();
        }
        sessions[stream.random_range(0..clients)].push(steps);
    }
    let all = (0..)
        .zip(sessions)
        .flat_map(|(client, all)| all.into_iter().map(move |steps| (client, steps)));
    let line = |((client, steps), time): ((u32, String), u32)| {
        format!("c{client} n1 {time}0-{time}5 txn{steps}\n")
    };
    all.zip(1..).map(line).collect()
}

#[test]
fn every_level_is_decided_without_the_help_of_times() {
    let lines = listed_by_client(600, 12, 40);
    let kept = [
        "read-committed",
        "awdit-read-committed",
        "read-atomic",
        "causal",
        "snapshot-isolation",
        "strong-session-serializable",
    ];
    assert_levels(&registers(&lines), &kept, &[]);
    let lost_update = "
        c50 n1 90000-90001 txn w:z=1
        c51 n1 90002-90003 txn r:z=1 w:z=2
        c52 n1 90004-90005 txn r:z=1 w:z=3
        ";
    let history = registers(&(lines + lost_update));
    for level in ["snapshot-isolation", "serializable", "strong-session-snapshot-isolation"] {
        let judgement = judge(&history, level.parse().unwrap(), Budget::default());
        assert!(judgement.found.contains_key(&AnomalyKind::LostUpdate), "{level}: {judgement:?}");
    }
}

#[test]
fn causal_and_pram_are_decided_with_hundreds_of_sessions() {
    let lines = listed_by_client(1500, 300, 20);
    assert_levels(&registers(&lines), &["causal"], &[]);
    let stale = "c400 n1 90000-90001 txn w:z=1 \n c400 n1 90002-90003 txn r:z=";
    assert_levels(&registers(&(lines + stale)), &[], &["causal"]);
}

#[test]
fn no_level_passes_after_the_time_limit() {
    let history = registers(&listed_by_client(600, 12, 40));
    for level in ["serializable", "snapshot-isolation", "read-atomic", "causal"] {
        let judgement = judge(&history, level.parse().unwrap(), Budget::observed(&|_| false));
        assert_eq!(judgement.verdict, Verdict::Unknown, "{level}");
        assert!(judgement.summary.contains("time ran out"), "{level}: {}", judgement.summary);
    }
}
