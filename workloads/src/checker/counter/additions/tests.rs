//! Counters to which every addition adds the same, against every order; and that the few calls of a
//! contradiction contradict each other whatever was added before.

use std::sync::LazyLock;

use rand::RngExt;

use super::{Decision, decide, explain};
use crate::checker::search::Budget;
use crate::checker::search::tests::{any_order, edit, random_calls};
use crate::checker::testing::key;
use crate::checker::tests::fuzz::agree;
use crate::long_tests::cases;
use crate::model::CallOf;
use crate::model::counter::{Action, Counter, Input, Output};
use crate::seed::Stream;

static CASES: LazyLock<usize> = LazyLock::new(|| cases(40_000));

#[test]
fn counters_of_equal_additions_are_judged_as_every_order_judges_them() {
    agree("additions", *CASES, additions_case);
}

fn is_possible(initial: i64, calls: &[CallOf<Counter>]) -> bool {
    let plain = |sum: &i64, input: &Input, output: Option<&Output>| match input.action {
        Action::Add(by) => Some(sum + by),
        Action::Read => output.is_none_or(|output| *output == Output::Sum(*sum)).then_some(*sum),
    };
    any_order::<Counter, i64>(&plain, calls, 0, &initial)
}

pub(in crate::checker) fn additions_case(stream: &mut Stream, case: usize) -> Result<bool, String> {
    let (by, initial) = ([1, 1, 2, -3][case % 4], [0, 5][case % 2]);
    let model = Counter { initial };
    let input = |stream: &mut Stream| Input {
        key: key("n"),
        action: if stream.random_range(0..2) == 0 { Action::Read } else { Action::Add(by) },
    };
    let outputs = |stream: &mut Stream, input: &Input| match input.action {
        Action::Add(_) => vec![Output::Done],
        // The right sum is among them; of a wrong one, any will do.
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
    let refusal = match (decide(&model, &calls, Budget::default()), is_possible(initial, &calls)) {
        (Decision::Possible, true) => return Ok(false),
        (Decision::Impossible(refusal), false) => refusal,
        (decision, truth) => return Err(format!("{decision:?}, and {truth}: {calls:#?}")),
    };
    let told = explain(&model, &calls, &refusal).ok_or(format!("no explanation of {calls:#?}"))?;
    let few: Vec<CallOf<Counter>> = told.calls.iter().map(|index| calls[*index].clone()).collect();
    // Between two reads, it does not matter what the sum was before.
    let reads = few.iter().filter(|call| call.input.action == Action::Read).count();
    let mut initials = if reads == 2 { initial - 30..=initial + 30 } else { initial..=initial };
    match initials.any(|initial| is_possible(initial, &few)) {
        true => Err(format!("{few:#?} proves nothing of {calls:#?}: {:?}", told.sentences)),
        false => Ok(true),
    }
}
