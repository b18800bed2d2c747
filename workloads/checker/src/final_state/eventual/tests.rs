//! Compares these checkers with the second checker's definitions, on random histories.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_history::level::{Conflicts, EVENTUAL, REGULAR};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_history::{History, Operations};
use strum::IntoEnumIterator as _;

use crate::check::check_run;
use crate::recheck::brute_force::levels::judge_file;
use crate::recheck::testing::{self, file, stays_proven};

/// A register workload with few values and many compare-and-sets with no response, some of which
/// cannot take effect.
const SWAPS: &str = "swaps";

/// Returns a few overlapping operations on one key or set, followed by final reads.
fn random_history(workload: &str, random: &mut Stream) -> History {
    let count = random.random_range(2..9);
    // Shuffling neighboring times makes some operations overlap.
    let mut times: Vec<usize> = (1..=2 * count).collect();
    for _ in 0..random.random_range(0..4) {
        let from = random.random_range(0..2 * count - 3);
        times[from..from + 4].shuffle(random);
    }
    let (mut lines, mut sent) = (Vec::new(), Vec::new());
    for (client, times) in times.chunks(2).enumerate() {
        let (began, ended) = (times[0].min(times[1]), times[0].max(times[1]));
        let mut ended = ended.to_string();
        let value = match workload {
            "deletes" if random.random_ratio(1, 6) => 1,
            SWAPS => random.random_range(1..5),
            _ => client + 1,
        };
        let mut request = match (workload, random.random_range(0..10)) {
            (_, 0..3) => read(workload, &sent, random),
            ("set", _) => format!("write s/{value}={value}"),
            ("append", _) => format!("append x={value}"),
            (SWAPS, 3..5) => format!("cas x {}>{value}", recent(&sent, random)),
            (SWAPS, 5..7) => {
                ended = "?".to_string();
                format!("cas x {}>{value}", random.random_range(1..5))
            }
            ("deletes", 3..5) => "delete x".to_string(),
            (_, 5) => format!("cas x {}>{value}", recent(&sent, random)),
            (_, 6) => format!("cas x 99>{value} saw {}", recent(&sent, random)),
            _ => format!("write x={value}"),
        };
        match random.random_range(0..14) {
            0 => ended = "?".to_string(),
            1 if ended != "?" => request.push_str(" fail"),
            _ => {}
        }
        let is_write = ["write", "append", "cas"].iter().any(|name| request.starts_with(name));
        if is_write
            && (!request.contains(" saw") && !request.ends_with("fail")
                || random.random_ratio(1, 8))
        {
            sent.push(value);
        }
        lines.push(format!("c{client} n{} {began}-{ended} {request}", random.random_range(1..3)));
    }
    let (state, is_imported) = (read(workload, &sent, random), random.random_ratio(1, 4));
    let (earlier, ordinary) = (random.random_range(1..4), random.random_range(1..4));
    // The first response is superseded by a later response from the same node.
    for (step, node) in [earlier, 1, 2, 3, ordinary].into_iter().enumerate() {
        let differs = step == 0 || random.random_ratio(1, 20);
        let answer = if differs { read(workload, &sent, random) } else { state.clone() };
        let local = if is_imported || step == 4 { "" } else { "local" };
        let began = 100 + 2 * step;
        lines.push(format!("c{} n{node} {began}-{} final {local} {answer}", 20 + node, began + 1));
    }
    let workload = if workload == SWAPS { "register" } else { workload };
    let mut history = testing::history(workload, &lines.join("\n"));
    if is_imported {
        let mut operations = history.operations.into_vec();
        operations.iter_mut().for_each(|operation| operation.node = None);
        (history.operations, history.header.nodes) = (Operations::new(operations).unwrap(), 0);
    }
    history
}

/// Picks a value for a read to return, usually a recently sent one.
fn recent(sent: &[usize], random: &mut Stream) -> String {
    let age = *[0, 0, 0, 1, 1, 2, 9].choose(random).unwrap();
    match sent.iter().rev().nth(age) {
        _ if random.random_ratio(1, 40) => random.random_range(1..9).to_string(),
        Some(value) => value.to_string(),
        None => "absent".to_string(),
    }
}

fn read(workload: &str, sent: &[usize], random: &mut Stream) -> String {
    let mut elements = sent.to_vec();
    elements.retain(|_| random.random_ratio(11, 12));
    elements.extend(random.random_ratio(1, 30).then(|| random.random_range(1..9)));
    match workload {
        "append" if random.random_ratio(1, 4) => elements.shuffle(random),
        _ => elements.sort_unstable(),
    }
    let elements = elements.iter().map(usize::to_string).collect::<Vec<_>>().join(",");
    match workload {
        "set" => format!("list s/ {elements}"),
        "append" => format!("elements x {elements}"),
        _ => format!("read x={}", recent(sent, random)),
    }
}

/// Judges random histories at all levels, and checks that they cover both verdicts and `kinds`.
fn agrees_with_the_brute_force(workload: &str, kinds: &[AnomalyKind]) {
    let cases = splitbrain_history::testing::long_tests::cases(30_000);
    let mut random = Seed(1).stream(workload);
    let (mut passed, mut failed, mut found) = (0, 0, BTreeMap::new());
    for case in 0..cases {
        let mut history = random_history(workload, &mut random);
        let level = [&EVENTUAL, &REGULAR][case % 2]
            .level()
            .with_conflicts(Conflicts::iter().nth(case / 2 % 3).unwrap());
        history.header.consistency = level;
        let is_possible = |history: &History| {
            judge_file(&file(history), &level.unwrap().to_string()).unwrap().possible
        };
        let judgements = check_run(&history).judgements;
        let verdict =
            judgements.iter().map(|judgement| judgement.verdict).reduce(Verdict::and).unwrap();
        testing::compare_verdict(&history, verdict, !is_possible(&history), &judgements)
            .unwrap_or_else(|why| panic!("{why}"));
        passed += usize::from(verdict == Verdict::Pass);
        failed += usize::from(verdict == Verdict::Fail);
        for judgement in &judgements {
            assert!(!judgement.summary.contains("crashed"), "{}", file(&history));
            for anomaly in &judgement.anomalies {
                let excerpt =
                    crate::recheck::counterexample::minimal(&history, judgement, anomaly).unwrap();
                assert!(
                    !is_possible(&excerpt),
                    "{anomaly:?}\n{}{}",
                    file(&history),
                    file(&excerpt)
                );
                *found.entry(anomaly.kind).or_insert(0) += 1;
            }
        }
        stays_proven(&history, random.random_range(0..100)).unwrap_or_else(|why| panic!("{why}"));
    }
    assert!(passed > cases / 5 && failed > cases / 3, "{passed} passed, {failed} failed");
    assert!(kinds.iter().all(|kind| found.contains_key(kind)), "{found:?}");
}

const COMMON_ANOMALIES: [AnomalyKind; 6] = {
    use AnomalyKind::*;
    [LostWrite, Divergence, StaleRead, Phantom, AbortedRead, FutureRead]
};

#[test]
fn registers_agree_with_the_brute_force() {
    agrees_with_the_brute_force("register", &COMMON_ANOMALIES);
}

#[test]
fn deletes_and_repeated_values_agree_with_the_brute_force() {
    agrees_with_the_brute_force("deletes", &[AnomalyKind::Resurrected, AnomalyKind::LostWrite]);
}

#[test]
fn unanswered_compare_and_sets_agree_with_the_brute_force() {
    agrees_with_the_brute_force(SWAPS, &COMMON_ANOMALIES);
}

#[test]
fn sets_agree_with_the_brute_force() {
    agrees_with_the_brute_force("set", &COMMON_ANOMALIES);
}

#[test]
fn lists_agree_with_the_brute_force() {
    agrees_with_the_brute_force("append", &COMMON_ANOMALIES);
}
