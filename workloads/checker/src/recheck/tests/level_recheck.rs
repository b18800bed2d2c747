//! Compares the consistency level checkers with the brute-force checker on random histories. The
//! brute-force checker must give the same verdicts, and confirm each counterexample.

use std::fmt::Write as _;

use anyhow::anyhow;
use rand::RngExt;
use splitbrain_history::History;
use splitbrain_history::level::{LEVELS, Level, LevelSpec, Rule};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

use super::level_definitions::random_history;
use crate::check::level::judge;
use crate::recheck::brute_force::levels::judge_file;
use crate::recheck::testing::{self, file};
use crate::search::Budget;

const CASES: usize = 6000;

/// Generates a history in which three replicas apply each other's writes late, and mostly in causal
/// order. `values` limits the number of distinct values.
fn replicated(stream: &mut Stream, is_single: bool, values: Option<u32>) -> History {
    let mut held = [[None::<u32>; 3]; 3];
    let mut log: Vec<Vec<(usize, u32)>> = Vec::new();
    let mut applied: [Vec<usize>; 3] = Default::default();
    let (mut lines, mut next) = (String::new(), 0);
    let (last_writer_wins, keys) = (stream.random_bool(0.5), stream.random_range(1..=3));
    for time in 1..=stream.random_range(4..=7) {
        let client = stream.random_range(0..3);
        for (index, writes) in log.iter().enumerate() {
            if !applied[client].contains(&index) && stream.random_bool(0.5) {
                applied[client].push(index);
                for (key, value) in writes {
                    let held = &mut held[client][*key];
                    let is_lost =
                        last_writer_wins && *held > Some(*value) || stream.random_bool(0.1);
                    *held = if is_lost { *held } else { Some(*value) };
                }
            }
        }
        write!(lines, "\nc{client} n1 {time}0-{time}5{}", if is_single { "" } else { " txn" })
            .unwrap();
        let mut writes = Vec::new();
        for _ in 0..if is_single { 1 } else { stream.random_range(1..=3) } {
            let key = stream.random_range(0..keys);
            let seen = held[client][key].map(|value| value.to_string());
            next += 1;
            let value = values.map_or(next, |values| stream.random_range(0..values));
            let is_write = stream.random_bool(0.5);
            match (is_single, is_write, seen) {
                (true, true, Some(seen)) if stream.random_bool(0.3) => {
                    write!(lines, " cas k{key} {seen}>{value}")
                }
                (true, true, _) => write!(lines, " write k{key}={value}"),
                (true, false, seen) => {
                    write!(lines, " read k{key}={}", seen.as_deref().unwrap_or("absent"))
                }
                (false, true, _) => write!(lines, " w:k{key}={value}"),
                (false, false, seen) => write!(lines, " r:k{key}={}", seen.unwrap_or_default()),
            }
            .unwrap();
            if is_write {
                held[client][key] = Some(value);
                writes.push((key, value));
            }
        }
        applied[client].push(log.len());
        log.push(writes);
    }
    testing::history(if is_single { "register" } else { "rw-register" }, &lines)
}

/// Generates concurrent transactions whose reads may see any write, committed or not.
fn without_isolation(stream: &mut Stream, is_list: bool) -> History {
    let mut written: [Vec<u32>; 2] = Default::default();
    let mut transactions: Vec<Vec<(usize, Option<u32>)>> = Vec::new();
    for number in 1..=stream.random_range(2..=3) {
        let steps = (0..stream.random_range(2..=3)).map(|step| {
            let (key, value) = (stream.random_range(0..2), 10 * number + step);
            let is_write = stream.random_bool(0.6);
            if is_write {
                let own = written[key].iter().rposition(|other| other / 10 == number);
                let place = stream.random_range(own.map_or(0, |own| own + 1)..=written[key].len());
                written[key].insert(place, value);
            }
            (key, is_write.then_some(value))
        });
        transactions.push(steps.collect());
    }
    let mut lines = String::new();
    for (client, steps) in transactions.iter().enumerate() {
        write!(lines, "\nc{client} n1 1{client}-5{client} txn").unwrap();
        for (key, value) in steps {
            let seen = &written[*key][..stream.random_range(0..=written[*key].len())];
            let seen: Vec<String> = seen.iter().map(u32::to_string).collect();
            match (value, is_list) {
                (Some(value), true) => write!(lines, " a:k{key}={value}"),
                (Some(value), false) => write!(lines, " w:k{key}={value}"),
                (None, true) => write!(lines, " l:k{key}={}", seen.join(",")),
                (None, false) => write!(lines, " r:k{key}={}", seen.last().map_or("", |last| last)),
            }
            .unwrap();
        }
        lines += if stream.random_bool(0.1) { " fail" } else { "" };
    }
    testing::history(if is_list { "append" } else { "rw-register" }, &lines)
}

#[derive(Debug, Default)]
struct Counts {
    passed: usize,
    failed: usize,
    /// Counterexamples that we could not pass to the second checker.
    unconfirmed: usize,
}

fn compare(stream: &mut Stream, case: usize, counts: &mut Counts) -> anyhow::Result<()> {
    let history = match case % 8 {
        0 => random_history(stream, true, 5),
        1 => random_history(stream, false, 5),
        2 | 3 => replicated(stream, false, None),
        4 => replicated(stream, true, None),
        5 => replicated(stream, case % 16 == 5, Some(3)),
        _ => without_isolation(stream, case % 32 == 6),
    };
    let text = file(&history);
    let found = judge(&history, Level::named("read-committed"), Budget::default()).found;
    let is_incompatible = found.contains_key(&AnomalyKind::IncompatibleOrder);
    let mut refuted: Vec<&LevelSpec> = Vec::new();
    for row in LEVELS
        .iter()
        .copied()
        .rev()
        .filter(|row| !matches!(row.rule, Rule::Stale | Rule::Convergence(_)))
    {
        let judgement = judge(&history, Level::named(row.name), Budget::default());
        let wrong = |what: &str| Err(anyhow!("{}: {what}: {judgement:#?}\n{text}", row.name));
        if judgement.summary.contains("crashed") {
            return wrong("the checker crashed");
        }
        let is_refuted = refuted.iter().any(|weaker| row.implies(weaker));
        if is_refuted && judgement.verdict != Verdict::Fail {
            return wrong("a weaker level is refuted");
        }
        if judgement.verdict == Verdict::Fail {
            refuted.push(row);
        }
        let Ok(second) = judge_file(&text, row.name) else { continue };
        match (judgement.verdict, second.possible) {
            (Verdict::Pass, true) => counts.passed += 1,
            (Verdict::Fail, false) => counts.failed += 1,
            (Verdict::Unknown, _) => {
                let is_exact = matches!(row.rule, Rule::CommitOrder { .. });
                let excuses =
                    ["nothing can be checked", "several operations wrote", "no order in common"];
                if is_exact && !excuses.iter().any(|excuse| judgement.summary.contains(excuse)) {
                    return wrong("a level that needs no search is undecided");
                }
            }
            _ => return wrong("the second checker disagrees"),
        }
        let level = crate::recheck::counterexample::level_judged(&history, &judgement);
        let Some((anomaly, level)) = judgement.anomalies.first().zip(level) else { continue };
        match crate::recheck::counterexample::minimal(&history, &judgement, anomaly) {
            Ok(part)
                if judge_file(&file(&part), level.name()).is_ok_and(|second| second.possible) =>
            {
                return wrong("the second checker contradicts the counterexample");
            }
            Ok(_) => {}
            // Shrinking lists whose reads disagree changes which read is the longest.
            Err(_) if !is_incompatible && matches!(row.rule, Rule::CommitOrder { .. }) => {
                return wrong("the counterexample lacks an operation");
            }
            Err(_) => counts.unconfirmed += 1,
        }
    }
    Ok(())
}

fn compare_all(count: usize) -> anyhow::Result<Counts> {
    let (mut stream, mut counts) = (Seed(20_261_226).stream("second checker"), Counts::default());
    for case in 0..count {
        compare(&mut stream, case, &mut counts).map_err(|why| anyhow!("{case}: {why}"))?;
    }
    Ok(counts)
}

#[test]
fn the_second_checker_agrees_at_every_level_and_confirms_the_counterexamples() {
    let counts = compare_all(cases(CASES)).unwrap_or_else(|why| panic!("{why}"));
    assert!(counts.failed * 6 > counts.passed && counts.passed > counts.failed, "{counts:?}");
    assert!(counts.unconfirmed * 50 < counts.failed, "{counts:?}");
}
