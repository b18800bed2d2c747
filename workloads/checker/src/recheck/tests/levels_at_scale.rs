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
        assert!(judgement.summary.contains("the time was over"), "{level}: {}", judgement.summary);
    }
}

/// Models ZooKeeper without `sync`: one log of writes, of which each client reads a growing prefix.
#[test]
fn stale_reads_of_five_values_are_proven_sequential() {
    for seed in 0..splitbrain_history::testing::long_tests::cases(10) as u64 {
        let mut stream = Seed(seed).stream("five values");
        let (mut log, mut lines) = (vec![0], "c99 n1 1-2 write x=0\n".to_string());
        let (mut seen, mut clients) = ([0; 8], [0, 1, 2, 3, 4, 5, 6, 7]);
        for time in 1..1000 {
            let (at, value) = (stream.random_range(0..8), stream.random_range(0..5));
            let (client, last) = (clients[at], log[log.len() - 1]);
            // Three clients are cut off from the leader for a while.
            let is_cut_off = at < 3 && time % 300 > 150;
            let what = match stream.random_range(0..4) {
                0 if is_cut_off && stream.random_bool(0.2) => {
                    clients[at] += 100;
                    writeln!(lines, "c{client} n1 {time}0-? write x={value}").unwrap();
                    continue;
                }
                kind @ (0 | 1) if !is_cut_off => {
                    seen[at] = log.len();
                    log.push(value);
                    if kind == 0 {
                        format!("write x={value}")
                    } else {
                        format!("cas x {last}>{value}")
                    }
                }
                _ => {
                    let newest = if is_cut_off { seen[at] } else { log.len() - 1 };
                    seen[at] = stream.random_range(seen[at]..=newest);
                    format!("read x={}", log[seen[at]])
                }
            };
            writeln!(lines, "c{client} n1 {time}0-{time}5 {what}").unwrap();
        }
        let history = testing::history("register", &lines);
        assert_levels(&history, &["sequential", "causal"], &["linearizable"]);
    }
}
