//! Compares the bounded staleness checker with a brute-force search, on random histories.

use std::collections::BTreeMap;

use rand::RngExt;
use splitbrain_history::Timestamp;
use splitbrain_history::operation::{Outcome, Reply, Value};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;

use super::*;
use crate::check::level as consistency;
use crate::recheck::brute_force;
use crate::recheck::testing::{self, Model, compare_verdict, complete, file, move_end};
use crate::recheck::tests::fuzz::agree;
use crate::search::Budget;

/// Three sequential writes, then a read that returns the first value.
const STALE: &str = "
    c1 n1 10-20 write r1=1
    c1 n1 30-40 write r1=2
    c1 n1 50-60 write r1=3
    c2 n2 100-110 read r1=1
    c3 n3 120-130 read r1=3
    ";

#[test]
fn each_read_is_judged_by_its_own_bound() {
    let judged = |within: &str| {
        let lines = STALE.replace("read r1=1", &format!("read r1=1 {within}"));
        let history = testing::history("bounded-reads", &lines);
        let judgement = check_bounds(&history, Budget::default());
        // The brute-force checker must confirm the minimal history.
        for anomaly in &judgement.anomalies {
            let minimal =
                crate::recheck::counterexample::minimal(&history, &judgement, anomaly).unwrap();
            assert!(!brute_force::judge_file(&file(&minimal)).unwrap().possible);
        }
        assert_eq!(
            brute_force::judge_whole_file(&file(&history)).unwrap().possible,
            judgement.verdict == Verdict::Pass
        );
        judgement.verdict
    };
    assert_eq!(judged(""), Verdict::Fail, "a read without a bound is to be the newest");
    assert_eq!(judged("within=59"), Verdict::Fail);
    assert_eq!(judged("within=60"), Verdict::Pass);
}

#[test]
fn backdated_histories_agree_with_the_brute_force() {
    let mut stream = Seed(20_261_121).stream("promise");
    let mut failed: BTreeMap<Option<u64>, usize> = BTreeMap::new();
    for case in 0..3000 {
        let model = if case % 3 == 0 { Model::Set } else { Model::Registers { keys: 1 } };
        let history = testing::random(&mut stream, model);
        let mut before = None;
        // Events are a millisecond apart.
        for bound in [Some(1), Some(2500), Some(8000), None] {
            let (backdated, _) = backdate_reads(&history, all_reads(bound.map(Micros)));
            let judged = check_linearizable(&backdated, Budget::default()).verdict == Verdict::Fail;
            let small = file(&backdated);
            assert_eq!(judged, !brute_force::judge_file(&small).unwrap().possible, "{small}");
            assert!(
                before != Some(false) || !judged,
                "a longer time is broken: {}",
                file(&history)
            );
            before = Some(judged);
            *failed.entry(bound).or_default() += usize::from(judged);
        }
        let strict = check_linearizable(&history, Budget::default()).verdict == Verdict::Fail;
        assert_eq!(
            strict,
            check_linearizable(
                &backdate_reads(&history, all_reads(Some(Micros(1)))).0,
                Budget::default()
            )
            .verdict
                == Verdict::Fail
        );
    }
    let failed: Vec<usize> =
        [Some(1), Some(2500), Some(8000), None].map(|bound| failed[&bound]).into();
    assert!(failed.is_sorted_by(|a, b| a > b) && failed[3] > 300, "{failed:?}");
}

#[test]
fn stale_reads_agree_with_a_search_of_all_orders() {
    agree("old-reads", cases(5000), old_reads_case);
}

/// Judges one random history with a random bound, or none.
pub(crate) fn old_reads_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let history = testing::random(stream, Model::Registers { keys: 1 });
    let mut operations = history.operations.into_vec();
    for _ in 0..stream.random_range(0..4) {
        let index = stream.random_range(0..operations.len());
        move_end(stream, &mut operations, index);
    }
    // Events are a millisecond apart.
    for operation in &mut operations {
        let time = |stamp: &mut Timestamp| stamp.at = Micros(stamp.seq * 1000);
        time(&mut operation.invoked);
        operation.completed.as_mut().map(time);
    }
    let history = complete("register", operations);
    let bound = match case % 8 {
        0 => None,
        1 => Some(Micros(stream.random_range(1..12_000))),
        index => Some(Micros([1, 1, 1000][index % 3])),
    };
    let promised = match bound {
        None => "consistent-prefix".to_string(),
        Some(Micros(bound)) => format!("bounded-staleness={bound}us"),
    };
    let since = |operation: &Operation| match (&operation.op, operation.reply(), bound) {
        (Op::Read { .. }, Some(_), None) => 0,
        (Op::Read { .. }, Some(_), Some(bound)) => operation.invoked.at.0.saturating_sub(bound.0),
        _ => operation.invoked.at.0,
    };
    let mut left: Vec<&Operation> = history
        .operations
        .iter()
        .filter(|operation| !matches!(operation.outcome, Outcome::Fail(_)))
        .collect();
    let is_broken = !any_order(&mut left, &since, None);
    let judgement = consistency::judge(&history, promised.parse()?, Budget::default());
    compare_verdict(&history, judgement.verdict, is_broken, &judgement)
}

/// Returns whether the remaining operations have a legal order, starting from the value `held`.
fn any_order(
    left: &mut Vec<&Operation>,
    since: &impl Fn(&Operation) -> u64,
    held: Option<Value>,
) -> bool {
    let ends = |operation: &&&Operation| operation.reply().is_some();
    let first_end = left
        .iter()
        .filter(ends)
        .filter_map(|operation| operation.completed)
        .map(|stamp| stamp.at.0)
        .min();
    let Some(first_end) = first_end else { return true };
    (0..left.len()).any(|index| {
        let operation = left[index];
        if since(operation) > first_end {
            return false;
        }
        let after = match (&operation.op, operation.reply()) {
            (Op::Read { .. }, Some(Reply::Read(seen))) if *seen == held => held,
            (Op::Read { .. }, None) => held,
            (Op::Write { value, .. }, _) => Some(*value),
            (Op::CompareAndSet { expect, value, .. }, reply) => {
                let swapped = *expect == held;
                let right =
                    reply.is_none_or(|reply| *reply == Reply::Compared { swapped, observed: held });
                if !right {
                    return false;
                }
                if swapped { Some(*value) } else { held }
            }
            _ => return false,
        };
        left.swap_remove(index);
        let found = any_order(left, since, after);
        left.push(operation);
        let last = left.len() - 1;
        left.swap(index, last);
        found
    })
}
