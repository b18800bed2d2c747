//! Compares the checker for equal additions with a search over all orders, and checks that each
//! counterexample is impossible from any initial sum.

use std::sync::LazyLock;

use anyhow::{anyhow, bail};
use rand::RngExt;
use splitbrain_history::seed::Stream;
use splitbrain_history::testing::long_tests::cases;

use super::{Decision, decide, explain};
use crate::recheck::testing::key;
use crate::recheck::tests::fuzz::agree;
use crate::search::Budget;
use crate::search::model::CallOf;
use crate::search::model::counter::{Action, Counter, Input, Output};
use crate::search::tests::{any_order, edit, random_calls};

static CASES: LazyLock<usize> = LazyLock::new(|| cases(40_000));

#[test]
fn counters_of_equal_additions_agree_with_a_search_of_all_orders() {
    agree("additions", *CASES, additions_case);
}

fn is_possible(initial: i64, calls: &[CallOf<Counter>]) -> bool {
    let reference = |sum: &i64, input: &Input, output: Option<&Output>| match input.action {
        Action::Add(by) => Some(sum + by),
        Action::Read => output.is_none_or(|output| *output == Output::Sum(*sum)).then_some(*sum),
    };
    any_order::<Counter, i64>(&reference, calls, 0, &initial)
}

pub(crate) fn additions_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    let (by, initial) = ([1, 1, 2, -3][case % 4], [0, 5][case % 2]);
    let model = Counter { initial };
    let input = |stream: &mut Stream| Input {
        key: key("n"),
        action: if stream.random_range(0..2) == 0 { Action::Read } else { Action::Add(by) },
    };
    let outputs = |stream: &mut Stream, input: &Input| match input.action {
        Action::Add(_) => vec![Output::Done],
        // The correct sum is among these.
        Action::Read => {
            let odd = stream.random_range(0..40) == 0;
            (-1..=7).map(|times| Output::Sum(initial + times * by + i64::from(odd))).collect()
        }
    };
    let mut calls = random_calls(stream, &model, input, outputs);
    if stream.random_range(0..8) > 0 {
        for _ in 0..32 {
            edit::<Counter>(stream, &mut calls, outputs);
            if !is_possible(initial, &calls) {
                break;
            }
        }
    }
    let dead_end = match (decide(&model, &calls, Budget::default()), is_possible(initial, &calls)) {
        (Decision::Possible, true) => return Ok(false),
        (Decision::Impossible(dead_end), false) => dead_end,
        (decision, truth) => bail!("{decision:?}, and {truth}: {calls:#?}"),
    };
    let contradiction = explain(&model, &calls, &dead_end)
        .ok_or_else(|| anyhow!("no explanation of {calls:#?}"))?;
    let counterexample: Vec<CallOf<Counter>> =
        contradiction.calls.iter().map(|index| calls[*index].clone()).collect();
    // A counterexample with two reads must not depend on the initial sum.
    let reads = counterexample.iter().filter(|call| call.input.action == Action::Read).count();
    let mut initials = if reads == 2 { initial - 30..=initial + 30 } else { initial..=initial };
    if initials.any(|initial| is_possible(initial, &counterexample)) {
        Err(anyhow!(
            "{counterexample:#?} proves nothing of {calls:#?}: {:?}",
            contradiction.sentences
        ))
    } else {
        Ok(true)
    }
}
