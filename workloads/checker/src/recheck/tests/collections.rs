//! Compares the list, counter, queue and transaction checkers with the brute-force checker, on
//! small random histories.

use std::sync::LazyLock;

use anyhow::bail;
use rand::RngExt;
use splitbrain_history::operation::{
    Consistency, Key, Op, Outcome, Reason, Reply, RequestKey, Step, StepReply, Transaction, Value,
};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::verdict::Verdict;
use splitbrain_history::{History, Operation, Origin};

use super::fuzz::agree;
use crate::check::check_run;
use crate::recheck::testing::{
    self, complete, file, invoked, is_possible, move_end, stamp, stays_proven,
};
use crate::search::Budget;

/// Enough cases to produce every anomaly often, within seconds.
static CASES: LazyLock<usize> = LazyLock::new(|| cases(15_000));

#[derive(Clone, Copy, PartialEq)]
enum Model {
    List,
    Counter,
    Transactions,
    Queue,
    /// A list whose appends are retried with idempotency keys.
    Retries,
}

/// Generates a correct history with at most eight operations, some with unknown outcomes. Then it
/// may alter responses and move events.
fn random(random: &mut Stream, model: Model) -> History {
    let count = random.random_range(3..=8);
    let mut times: Vec<u64> = (0..3 * count as u64).collect();
    // Each operation gets three nearby instants: invocation, effect and completion.
    for index in (1..times.len()).rev() {
        let other = random.random_range(index.saturating_sub(6)..=index);
        times.swap(index, other);
    }
    let mut operations: Vec<(u64, Operation)> = (0..count)
        .map(|index| {
            let mut at: Vec<u64> = times[3 * index..3 * index + 3].to_vec();
            at.sort_unstable();

            let operation = Operation {
                completed: Some(stamp(at[2])),
                ..invoked(
                    index as u32,
                    random_request(random, model, index as i64 + 1),
                    stamp(at[0]),
                )
            };
            (at[1], operation)
        })
        .collect();
    operations.sort_by_key(|(effect, _)| *effect);
    let (mut lists, mut sum) = ([Vec::new(), Vec::new()], 0);
    for (_, operation) in &mut operations {
        let unknown = random.random_range(0..7) == 0;
        if unknown && random.random_range(0..2) == 0 {
            continue;
        }
        let reply = answer(&operation.op, &mut lists, &mut sum);
        if !unknown {
            operation.outcome = Outcome::Ok(reply);
        }
    }
    let mut operations: Vec<Operation> = operations.into_iter().map(|pair| pair.1).collect();
    if model == Model::Queue && random.random_range(0..3) > 0 {
        operations.push(final_read(count, lists[0].clone()));
    }
    let least = usize::from(model == Model::Retries);
    for _ in 0..random.random_range(least..=4) {
        let index = random.random_range(0..operations.len());
        match random.random_range(0..3) {
            0 => move_end(random, &mut operations, index),
            _ => alter(random, &mut operations[index]),
        }
    }
    let workload = match model {
        Model::Counter => "counter",
        Model::Queue => "queue",
        Model::Retries => "idempotent-retry",
        Model::List | Model::Transactions => "append",
    };
    complete(workload, operations)
}

/// Returns the queue's final read.
fn final_read(count: usize, values: Vec<Value>) -> Operation {
    let op = Op::ReadQueue { queue: key(0), consistency: Consistency::Linearizable };
    Operation {
        origin: Origin::Final,
        completed: Some(stamp(3 * count as u64 + 1)),
        outcome: Outcome::Ok(Reply::Listed(values)),
        ..invoked(count as u32, op, stamp(3 * count as u64))
    }
}

fn key(number: usize) -> Key {
    testing::key(["x", "y"][number])
}

fn random_request(random: &mut Stream, model: Model, value: i64) -> Op {
    let is_read = random.random_range(0..2) == 0;
    let consistency = Consistency::Linearizable;
    match model {
        Model::Counter if is_read => Op::Read { key: key(0), consistency },
        Model::Counter => Op::Increment { key: key(0), by: 1 },
        Model::List if is_read => Op::ReadList { key: key(0), consistency },
        Model::List => Op::Append { key: key(0), value: Value(value) },
        Model::Retries if is_read => Op::ReadList { key: key(0), consistency },
        Model::Retries => {
            // Use few idempotency keys, so that some repeat.
            let request = random.random_range(1..=4);
            let op = Box::new(Op::Append { key: key(0), value: Value(request) });
            Op::Once { request: RequestKey(request as u64), op }
        }
        Model::Queue if random.random_range(0..2) == 0 => Op::Dequeue { queue: key(0), at: 0 },
        Model::Queue => Op::Enqueue { queue: key(0), value: Value(value), at: 0 },
        Model::Transactions => {
            let mut step = |place: i64| {
                let key = key(random.random_range(0..2));
                match random.random_range(0..2) {
                    0 => Step::ReadList(key),
                    _ => Step::Append(key, Value(10 * value + place)),
                }
            };
            let then = vec![step(0), step(1)];
            Op::Transaction(Box::new(Transaction { then, ..Transaction::default() }))
        }
    }
}

fn answer(op: &Op, lists: &mut [Vec<Value>; 2], sum: &mut i64) -> Reply {
    match op {
        Op::Read { .. } => Reply::Read((*sum > 0).then_some(Value(*sum))),
        Op::Increment { .. } => {
            *sum += 1;
            Reply::Incremented(Value(*sum))
        }
        Op::ReadList { .. } => Reply::Listed(lists[0].clone()),
        Op::Once { op, .. } => {
            // A repeated request has no effect, and gets the same reply.
            if let Op::Append { value, .. } = **op
                && !lists[0].contains(&value)
            {
                lists[0].push(value);
            }
            Reply::Appended
        }
        Op::Append { value, .. } => {
            lists[0].push(*value);
            Reply::Appended
        }
        Op::Transaction(transaction) => {
            let steps = transaction.then.iter().map(|step| {
                let list = &mut lists[usize::from(step.key().as_str() == "y")];
                match step {
                    Step::Append(_, value) => {
                        list.push(*value);
                        StepReply::Done
                    }
                    _ => StepReply::Listed(list.clone()),
                }
            });
            Reply::Transacted { succeeded: true, results: steps.collect() }
        }
        Op::Enqueue { value, .. } => {
            lists[0].push(*value);
            Reply::Enqueued
        }
        Op::Dequeue { .. } => {
            let first = (!lists[0].is_empty()).then(|| lists[0].remove(0));
            Reply::Dequeued(first)
        }
        other => panic!("no random history does {other}"),
    }
}

fn alter(random: &mut Stream, operation: &mut Operation) {
    let change = |random: &mut Stream, values: &mut Vec<Value>| match random.random_range(0..5) {
        0 if values.len() > 1 => values.swap(0, 1),
        1 => values.push(Value(99)),
        2 => values.extend(values.first().copied()),
        _ => {
            values.pop();
        }
    };
    match &mut operation.outcome {
        Outcome::Ok(Reply::Read(value)) => {
            let held = value.map_or(0, |value| value.0);
            let seen = held + [-1, 1][random.random_range(0..2)];
            *value = (seen != 0).then_some(Value(seen));
        }
        Outcome::Ok(Reply::Incremented(sum)) => sum.0 += [-1, 1][random.random_range(0..2)],
        Outcome::Ok(Reply::Listed(values)) => change(random, values),
        Outcome::Ok(Reply::Transacted { results, .. }) => {
            for result in results {
                if let StepReply::Listed(values) = result {
                    change(random, values);
                }
            }
        }
        Outcome::Ok(Reply::Dequeued(value)) => {
            *value = match (random.random_range(0..3), *value) {
                (0, Some(_)) => None,
                (0, None) => Some(Value(99)),
                _ => Some(Value(random.random_range(1..=8))),
            };
        }
        outcome => *outcome = Outcome::Fail(Reason::new("no-leader")),
    }
}

/// Judges one random history. Returns whether it is illegal, and whether the checkers found that.
fn judged(stream: &mut Stream, model: Model, case: usize) -> anyhow::Result<(bool, bool)> {
    let history = random(stream, model);
    stays_proven(&history, case)?;
    let is_impossible = !is_possible(&history, false, case)?;
    let checkers = crate::check::table::for_kind(&history.header.kind);
    let judges = if matches!(model, Model::Counter | Model::Queue) { 1 } else { 2 };
    let judgements: Vec<_> = checkers[..judges]
        .iter()
        .map(|checker| crate::check::run(checker, &history, Budget::default()))
        .collect();
    let text = || file(&history);
    for judgement in &judgements {
        if judgement.verdict == Verdict::Fail && !is_impossible {
            bail!("{judgement:#?}\n{}", text());
        }
        // Only confirm one anomaly out of the first three, because minimizing is slow.
        let listed = judgement.anomalies.len().min(3);
        let Some(anomaly) = judgement.anomalies.get(case % listed.max(1)) else { continue };
        if !anomaly.operations.contains(&anomaly.culprit) {
            bail!("no culprit: {anomaly:#?}\n{}", text());
        }
        let Ok(small) = crate::recheck::counterexample::minimal(&history, judgement, anomaly)
        else {
            continue;
        };
        if is_possible(&small, true, case)? {
            bail!("{anomaly:#?}\n{}\nof\n{}", file(&small), text());
        }
    }
    let is_found = judgements.iter().any(|judgement| judgement.verdict == Verdict::Fail);
    let is_complete = model != Model::Transactions;
    let is_known = judgements[0].verdict != Verdict::Unknown;
    if is_complete && is_known && is_found != is_impossible {
        bail!("{:#?}\n{}", judgements[0], text());
    }
    Ok((is_impossible, is_found))
}

pub(crate) fn list_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    judged(stream, Model::List, case).map(|(is_impossible, _)| is_impossible)
}

pub(crate) fn retry_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    judged(stream, Model::Retries, case).map(|(is_impossible, _)| is_impossible)
}

pub(crate) fn counter_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    judged(stream, Model::Counter, case).map(|(is_impossible, _)| is_impossible)
}

pub(crate) fn queue_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    judged(stream, Model::Queue, case).map(|(is_impossible, _)| is_impossible)
}

pub(crate) fn transactions_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    judged(stream, Model::Transactions, case).map(|(is_impossible, _)| is_impossible)
}

#[test]
fn lists_agree_with_the_brute_force() {
    agree("list", *CASES, list_case);
}

#[test]
fn lists_with_retries_agree_with_the_brute_force() {
    agree("idempotent-retry", *CASES, retry_case);
}

#[test]
fn queues_agree_with_the_brute_force() {
    agree("queue", *CASES, queue_case);
}

#[test]
fn counters_agree_with_the_brute_force() {
    agree("counter", *CASES, counter_case);
}

#[test]
fn the_search_decides_queues_with_unanswered_dequeues() {
    let mut stream = Seed(20_261_121).stream("undecided");
    let mut searched = 0;
    for _ in 0..*CASES {
        let judgement = check_run(&random(&mut stream, Model::Queue)).judgements.swap_remove(0);
        assert!(!judgement.summary.contains("undecided"), "{judgement:#?}");
        searched += usize::from(judgement.counts.contains_key("searched"));
    }
    assert!(searched > *CASES / 100, "only {searched} of {} were searched", *CASES);
}

#[test]
fn a_cycle_of_transactions_is_never_a_false_alarm_and_few_are_missed() {
    let mut stream = Seed(20_261_121).stream("transactions");
    let (mut impossible, mut found) = (0, 0);
    for case in 0..*CASES {
        let judged = judged(&mut stream, Model::Transactions, case);
        let (is_impossible, is_found) = judged.unwrap_or_else(|why| panic!("{case}: {why}"));
        impossible += usize::from(is_impossible);
        found += usize::from(is_found);
    }
    assert!(impossible * 3 > *CASES, "only {impossible} of {} are impossible", *CASES);
    // The check is incomplete, because elements that were never read have no known order.
    assert!(found * 100 > impossible * 90, "found {found} of {impossible}");
}
