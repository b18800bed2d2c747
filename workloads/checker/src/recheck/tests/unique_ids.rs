//! Compares the unique-ID checker with a naive check over all pairs, on random histories.

use rand::RngExt;
use splitbrain_history::operation::{Key, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::seed::Stream;
use splitbrain_history::testing::long_tests::cases;

use super::fuzz::agree;
use crate::recheck::testing::{compare_verdict, complete, key, stays_proven, three_clients};
use crate::types::unique_ids;

#[test]
fn ids_agree_with_a_check_of_all_pairs() {
    agree("unique-ids", cases(5000), ids_case);
}

pub(crate) fn ids_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let width = stream.random_range(6..90);
    let operations = three_clients(stream, |stream, _| {
        let op = Op::Increment { key: key(["a", "b"][stream.random_range(0..2)]), by: 1 };
        let outcome = match stream.random_range(0..6) {
            0 => Outcome::Info(Reason::new("timeout")),
            _ => Outcome::Ok(Reply::Incremented(Value(stream.random_range(0..width)))),
        };
        (op, outcome)
    });
    let history = complete("unique-ids", operations);
    stays_proven(&history, case)?;
    let all: Vec<(&Key, &Reply)> = history
        .operations
        .iter()
        .filter_map(|operation| Some((operation.op.key(), operation.reply()?)))
        .collect();
    let is_broken = (0..all.len()).any(|index| all[..index].contains(&all[index]));
    let judgement = unique_ids::check(&history);
    compare_verdict(&history, judgement.verdict, is_broken, &judgement)
}
