//! The weaker levels on histories that were once judged wrongly or not at all, and on long ones.

use std::fmt::Write as _;

use rand::RngExt;

use crate::checker::consistency::judge;
use crate::checker::golden_levels::told;
use crate::checker::search::observed;
use crate::checker::testing;
use crate::history::History;
use crate::seed::Seed;
use crate::verdict::{AnomalyKind, Verdict};

fn verdict(history: &History, level: &str) -> Verdict {
    judge(history, level.parse().unwrap()).verdict
}

#[track_caller]
fn assert_levels(history: &History, kept: &[&str], broken: &[&str]) {
    for (levels, expected) in [(kept, Verdict::Pass), (broken, Verdict::Fail)] {
        for level in levels {
            let judgement = judge(history, level.parse().unwrap());
            assert_eq!(judgement.verdict, expected, "{level}: {judgement:#?}");
        }
    }
}

fn registers(lines: &str) -> History {
    testing::history("rw-register", lines)
}

/// A serializable history that is listed client by client, so that its times are of no help.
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
fn transactions_that_see_each_other_overwrite_their_writes_are_a_dirty_write() {
    let lines = "
        c1 n1 10-50 txn w:a=11 r:a=21 w:b=12
        c2 n2 11-51 txn w:b=22 r:b=12 w:a=21
        ";
    insta::assert_snapshot!(told("rw-register", "read-uncommitted", lines), @"
    fail: 1 g0
    read-uncommitted: g0 of a, culprit 1, operations 0 1
      T1: c1 wrote a=11, read a=21, wrote b=12 at n1, acknowledged at 0.050 s.
      T2: c2 wrote b=22, read b=12, wrote a=21 at n2, acknowledged at 0.051 s.
      T1 must come before T2, because T1 wrote a=11 and then read a=21, which T2 wrote.
      T2 must come before T1, because T2 wrote b=22 and then read b=12, which T1 wrote: a contradiction.
    ");
    let dirty_reads = registers("c1 n1 10-50 txn w:a=1 r:b=2 \n c2 n2 11-51 txn w:b=2 r:a=1");
    assert_levels(&dirty_reads, &["read-uncommitted"], &["read-committed"]);
    let updates =
        registers("c1 n1 10-50 txn w:a=1 r:b=2 w:b=3 \n c2 n2 11-51 txn w:b=2 r:a=1 w:a=4");
    assert_eq!(verdict(&updates, "read-uncommitted"), Verdict::Unknown);
}

#[test]
fn a_fractured_read_is_told_with_its_reader() {
    let lines = "
        c1 n1 10-20 txn w:a=11 w:b=12
        c2 n2 30-40 txn w:a=21 w:b=22
        c3 n3 50-60 txn r:a=11 r:b=22
        ";
    insta::assert_snapshot!(told("rw-register", "causal", lines), @"
    fail: 1 g-single
    causal: g-single of b, culprit 2, operations 0 1 2
      T1: c1 wrote a=11, wrote b=12 at n1, acknowledged at 0.020 s.
      T2: c2 wrote a=21, wrote b=22 at n2, acknowledged at 0.040 s.
      T3: c3 read a=11, read b=22 at n3 from 0.050 s to 0.060 s.
      T3 must see the writes of T1, because T3 read a=11, which T1 wrote.
      T3 must see the writes of T2, because T3 read b=22, which T2 wrote.
      T1 must come before T2, because T3 read b=22 of T2 and not b=12 of T1.
      T2 must come before T1, because T3 read a=11 of T1 and not a=21 of T2: a contradiction.
      This breaks both causal convergence and causal memory.
    ");
    assert_levels(&registers(lines), &["awdit-read-committed"], &["read-atomic"]);
}

#[test]
fn the_levels_of_awdit_ask_for_more_than_those_with_the_same_names() {
    let goes_back = "c1 n1 10-20 txn w:a=1 w:b=1 \n c2 n2 30-40 txn r:a=1 r:b=";
    assert_levels(&registers(goes_back), &["read-committed"], &["awdit-read-committed"]);
    let misses_own_write = registers("c1 n1 10-20 txn w:a=1 r:a=");
    assert_levels(&misses_own_write, &["read-uncommitted"], &["read-committed"]);
    let misses_session = registers("c1 n1 10-20 txn w:a=1 \n c1 n1 30-40 txn r:a=");
    assert_levels(
        &misses_session,
        &["read-atomic", "awdit-read-committed"],
        &["awdit-read-atomic"],
    );
}

#[test]
fn a_pass_of_causal_says_which_of_its_two_meanings_holds() {
    // The writes of c1 reach c2 late and in order, and b=2 loses against b=9.
    let convergent = "
        c1 n1 10-11 txn w:a=1
        c1 n1 12-13 txn w:b=2
        c1 n1 14-15 txn w:c=3
        c2 n2 20-21 txn w:b=9
        c2 n2 22-23 txn r:a=
        c2 n2 24-25 txn r:c=3
        c2 n2 26-27 txn r:b=9
        ";
    let divergent = "
        c3 n1 30-31 txn w:d=1
        c4 n2 32-33 txn w:d=2
        c3 n1 34-35 txn r:d=2
        c4 n2 36-37 txn r:d=1
        ";
    assert_levels(&registers(convergent), &["causal-convergence"], &["causal-memory"]);
    assert_levels(&registers(divergent), &["causal-memory"], &["causal-convergence"]);
    let said = [convergent, divergent].map(|lines| told("rw-register", "causal", lines));
    insta::assert_snapshot!(said.concat(), @"
    pass: 7 transactions keep the level causal (causal convergence; causal-memory is a level of its own)
    pass: 4 transactions keep the level causal (causal memory; causal-convergence is a level of its own)
    ");
    let neither = told("rw-register", "causal", &[convergent, divergent].concat());
    assert!(
        neither.contains("breaks causal convergence.") && neither.contains("breaks causal memory.")
    );
}

#[test]
fn levels_without_a_search_are_decided_where_the_search_gives_up() {
    let lines = listed_by_client(600, 12, 40);
    let weak = [
        "read-committed",
        "awdit-read-committed",
        "read-atomic",
        "causal-convergence",
        "causal-memory",
        "pram",
    ];
    assert_levels(&registers(&lines), &weak, &[]);
    let lost_update = "
        c50 n1 90000-90001 txn w:z=1
        c51 n1 90002-90003 txn r:z=1 w:z=2
        c52 n1 90004-90005 txn r:z=1 w:z=3
        ";
    let history = registers(&(lines + lost_update));
    for level in ["snapshot-isolation", "serializable", "strong-session-snapshot-isolation"] {
        let judgement = judge(&history, level.parse().unwrap());
        assert!(judgement.found.contains_key(&AnomalyKind::LostUpdate), "{level}: {judgement:?}");
    }
}

#[test]
fn causal_and_pram_are_decided_with_hundreds_of_sessions() {
    let lines = listed_by_client(1500, 300, 20);
    assert_levels(&registers(&lines), &["causal", "causal-memory", "pram"], &[]);
    let stale = "c400 n1 90000-90001 txn w:z=1 \n c400 n1 90002-90003 txn r:z=";
    assert_levels(&registers(&(lines + stale)), &[], &["causal", "causal-memory", "pram"]);
}

#[test]
fn no_level_is_searched_or_passed_after_the_time_is_over() {
    let history = registers(&listed_by_client(600, 12, 40));
    for level in ["serializable", "snapshot-isolation", "read-atomic", "causal", "pram"] {
        let judgement = observed(|_| false, || judge(&history, level.parse().unwrap()));
        assert_eq!(judgement.verdict, Verdict::Unknown, "{level}");
        assert!(judgement.summary.contains("the time was over"), "{level}: {}", judgement.summary);
    }
}

#[test]
fn a_repeated_value_does_not_hide_that_a_client_went_back() {
    let lines = "
        c1 n1 10-11 write x=4
        c1 n1 12-13 write x=0
        c1 n1 14-15 write x=4
        c1 n1 16-17 write x=2
        c2 n2 20-21 read x=2
        c2 n2 22-23 read x=4
        ";
    insta::assert_snapshot!(told("register", "sequential", lines), @"
    fail: 1 non-linearizable
    sequential: non-linearizable of x, culprit 5, operations 0 2 3 4 5
      c1 wrote x=4 at n1, acknowledged at 0.011 s.
      c1 wrote x=4 at n1, acknowledged at 0.015 s.
      c1 wrote x=2 at n1, acknowledged at 0.017 s.
      c2 read x=2 at n2 from 0.020 s to 0.021 s.
      c2 read x=4 at n2 from 0.022 s to 0.023 s.
      No order of these operations that keeps the order of each client explains the reads, whichever write of a repeated value they saw.
    ");
    let history = testing::history("register", lines);
    assert_levels(&history, &[], &["causal", "causal-convergence", "pram", "monotonic-reads"]);
}

/// As ZooKeeper without `sync`: one log of writes, of which each client reads an ever longer beginning.
#[test]
fn stale_reads_of_five_values_are_proven_sequential() {
    for seed in 0..crate::long_tests::cases(10) as u64 {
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
