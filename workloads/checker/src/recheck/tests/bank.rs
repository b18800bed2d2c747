//! Compares the bank checker with simply summing every read, on random histories.

use rand::RngExt;
use splitbrain_history::operation::{
    Condition, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};
use splitbrain_history::seed::Stream;
use splitbrain_history::testing::long_tests::cases;

use super::fuzz::agree;
use crate::recheck::testing::{compare_verdict, complete, key, stays_proven, three_clients};
use crate::types::bank;

#[test]
fn banks_agree_with_the_sum_of_every_read() {
    agree("bank", cases(5000), bank_case);
}

pub(crate) fn bank_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let names = ["a", "b", "c"];
    let mut held: Vec<Option<Value>> = vec![None; 3];
    let is_careless = stream.random_range(0..6) > 0;
    let operations = three_clients(stream, |stream, _| {
        let draw = stream.random_range(0..3);
        let transaction = if held.iter().any(Option::is_none) {
            let then = names.map(|name| Step::Write(key(name), Value(10))).into();
            let conditions = names.map(|name| Condition(key(name), None)).into();
            held = vec![Some(Value(10)); 3];
            Transaction { conditions, then, ..Transaction::default() }
        } else if draw == 0 {
            let (from, to) = (stream.random_range(0..3), stream.random_range(0..3));
            let add = |value: Option<Value>, by: i64| value.map(|value| Value(value.0 + by));
            held[from] = add(held[from], -3);
            // Sometimes a transfer loses money.
            let lost = i64::from(is_careless && stream.random_range(0..2) == 0);
            held[to] = add(held[to], 3 - lost);
            let then =
                vec![Step::Increment(key(names[from]), -3), Step::Increment(key(names[to]), 3)];
            Transaction { then, ..Transaction::default() }
        } else {
            let then = names.map(|name| Step::Read(key(name))).into();
            Transaction { then, ..Transaction::default() }
        };
        let reads = transaction.then.iter().all(|step| matches!(step, Step::Read(_)));
        let results = match (&transaction.then[0], reads) {
            (_, true) => {
                let mut seen = held.clone();
                if stream.random_range(0..20) == 0 {
                    seen = vec![None; 3];
                }
                seen.into_iter().map(StepReply::Read).collect()
            }
            (Step::Increment(..), _) => vec![StepReply::Incremented(Value(0)); 2],
            _ => vec![StepReply::Done; 3],
        };
        let outcome = match stream.random_range(0..8) {
            0 => Outcome::Info(Reason::new("timeout")),
            _ => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
        };
        (Op::Transaction(Box::new(transaction)), outcome)
    });
    let history = complete("bank", operations);
    stays_proven(&history, case)?;
    let mut is_broken = false;
    for operation in &history.operations {
        let Some(Reply::Transacted { results, .. }) = operation.reply() else { continue };
        let seen: Vec<i64> = results
            .iter()
            .filter_map(|result| if let StepReply::Read(seen) = result { *seen } else { None })
            .map(|value| value.0)
            .collect();
        is_broken |= !seen.is_empty() && seen.iter().sum::<i64>() != 30;
    }
    let judgement = bank::check(&history);
    compare_verdict(&history, judgement.verdict, is_broken, &judgement)
}
