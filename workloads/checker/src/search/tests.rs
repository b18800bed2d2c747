//! Compares the general search with the brute-force checker for registers, and with a direct search
//! over all orders for the other models.

use std::fmt::Debug;
use std::sync::{Arc, LazyLock};

use anyhow::{anyhow, bail};
use rand::RngExt;
use splitbrain_history::operation::{ClientId, Key, Value};
use splitbrain_history::seed::Stream;
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::{History, OperationId, Operations};

use super::{Budget, Decision, decide, minimize, witness};
use crate::recheck::testing::replay::{replay, replay_calls};
use crate::recheck::testing::{self, file, random, stays_proven};
use crate::recheck::tests::fuzz::agree;
use crate::search::model::counter::{self, Counter};
use crate::search::model::key_value::{self, KeyValue};
use crate::search::model::multi_register::{MultiRegister, Step};
use crate::search::model::mutex::{self, Mutex};
use crate::search::model::queue::{self, Order, Queue};
use crate::search::model::register::{self, Register};
use crate::search::model::{Call, CallOf, Model};

/// Enough cases to exercise every shortcut often, within seconds.
static CASES: LazyLock<usize> = LazyLock::new(|| cases(40_000));

fn register_calls(history: &History) -> (Vec<OperationId>, Vec<CallOf<Register>>) {
    let ids: Vec<OperationId> = history.operations.iter().map(|operation| operation.id).collect();
    register::calls(history, &ids).into_iter().unzip()
}

/// Judges one random register history with repeated values. Returns whether it is illegal.
pub(crate) fn repeats_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    searched(random(stream, testing::Model::Repeats { keys: 1 + case % 2 }), case)
}

/// Like [`repeats_case`], but with unique values, deletes, and failed compare-and-sets that don't
/// say what they saw.
pub(crate) fn residue_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    searched(random(stream, testing::Model::Residue { keys: 1 + case % 2 }), case)
}

fn searched(history: History, case: usize) -> anyhow::Result<bool> {
    stays_proven(&history, case)?;
    let is_possible = testing::is_possible(&history, true, case)?;
    let (ids, calls) = register_calls(&history);
    let text = || file(&history);
    agrees_under_small_budget(&Register, &calls, is_possible, case)
        .map_err(|why| anyhow!("{why}\n{}", text()))?;
    let dead_end = match decide(&Register, &calls, Budget::default()) {
        Decision::Possible if is_possible => {
            let orders = witness(&Register, &calls, Budget::default());
            let orders =
                orders.map_err(|decision| anyhow!("no witness: {decision:?}\n{}", text()))?;
            let named = |order: Vec<usize>| order.into_iter().map(|index| ids[index]).collect();
            let orders: Vec<Vec<OperationId>> = orders.into_iter().map(named).collect();
            return match replay(&history, &orders) {
                Ok(()) => Ok(false),
                Err(why) => Err(anyhow!("{why} in {orders:?}\n{}", text())),
            };
        }
        Decision::Impossible(dead_end) if !is_possible => dead_end,
        other => bail!("{other:?}, and {is_possible}\n{}", text()),
    };
    let counterexample = minimize(&Register, &calls, &dead_end, Budget::default());
    let kept: Vec<OperationId> = counterexample.calls.iter().map(|index| ids[*index]).collect();
    let few = history.operations.iter().filter(|operation| kept.contains(&operation.id));
    let operations = Operations::new(few.cloned().collect()).expect("a part is in order");
    let small = History { operations, ..history.clone() };
    if !counterexample.is_minimal || testing::is_possible(&small, true, case)? {
        bail!("{}\nproves nothing of\n{}", file(&small), text());
    }
    Ok(true)
}

/// Checks that a tiny budget can make the search undecided, but never wrong.
fn agrees_under_small_budget<M: Model>(
    model: &M,
    calls: &[CallOf<M>],
    is_possible: bool,
    case: usize,
) -> anyhow::Result<()> {
    let budget = Budget::default().limited(1 + case % 5, 100_000);
    match decide(model, calls, budget) {
        Decision::Possible if is_possible => {
            let orders = witness(model, calls, budget);
            orders
                .map(|_| ())
                .map_err(|decision| anyhow!("{decision:?} with {} at once", budget.at_once))
        }
        Decision::Impossible(_) if !is_possible => Ok(()),
        Decision::Undecided(_) => Ok(()),
        other => Err(anyhow!("{other:?} with {} at once, and {is_possible}", budget.at_once)),
    }
}

#[test]
fn deletes_and_silent_refusals_agree_with_the_brute_force() {
    agree("residue", *CASES, residue_case);
}

#[test]
fn repeated_values_agree_with_the_brute_force() {
    agree("repeats", *CASES, repeats_case);
}

/// Returns whether the calls outside the bit set `done` have a legal order, by trying every order.
pub(crate) fn any_order<M: Model, H>(
    reference: &impl Fn(&H, &M::Input, Option<&M::Output>) -> Option<H>,
    calls: &[CallOf<M>],
    done: u32,
    at: &H,
) -> bool {
    let left = || (0..calls.len()).filter(|index| done & 1 << index == 0);
    let Some(deadline) = left().filter_map(|index| calls[index].ended).min() else { return true };
    left().filter(|index| calls[*index].began <= deadline).any(|index| {
        let output = calls[index].ended.and(calls[index].output.as_ref());
        let state = reference(at, &calls[index].input, output);
        state.is_some_and(|state| any_order::<M, H>(reference, calls, done | 1 << index, &state))
    })
}

/// Generates calls against a correct object.
pub(crate) fn random_calls<M: Model>(
    stream: &mut Stream,
    model: &M,
    input: impl Fn(&mut Stream) -> M::Input,
    outputs: impl Fn(&mut Stream, &M::Input) -> Vec<M::Output>,
) -> Vec<CallOf<M>> {
    let count = stream.random_range(2..=7);
    let overlap = stream.random_range(1..30);
    let mut state = model.initial();
    let mut calls: Vec<CallOf<M>> = Vec::new();
    for index in 0..count {
        let mut wanted = input(stream);
        let mut answers = Vec::new();
        // A call that is illegal now, such as acquiring a held lock, would block, so draw another.
        for _ in 0..20 {
            answers = outputs(stream, &wanted);
            answers.retain(|output| model.step(&state, &wanted, Some(output)).is_some());
            if !answers.is_empty() {
                break;
            }
            wanted = input(stream);
        }
        let Some(output) = answers.pop() else { continue };
        let unknown = stream.random_range(0..5) == 0;
        if !unknown || stream.random_range(0..2) == 0 {
            state = model.step(&state, &wanted, Some(&output)).unwrap_or(state);
        }
        let place = 10 * index as u64 + 40;
        calls.push(Call {
            client: ClientId(index),
            input: wanted,
            output: Some(output),
            began: place - stream.random_range(0..overlap),
            ended: (!unknown).then(|| place + 1 + stream.random_range(0..overlap)),
        });
    }
    calls
}

/// Moves a call's start or end, alters a response, or leaves a call out.
pub(crate) fn edit<M: Model>(
    stream: &mut Stream,
    calls: &mut Vec<CallOf<M>>,
    outputs: impl Fn(&mut Stream, &M::Input) -> Vec<M::Output>,
) {
    if calls.is_empty() {
        return;
    }
    let index = stream.random_range(0..calls.len());
    let mut answers = outputs(stream, &calls[index].input);
    let call = &mut calls[index];
    match stream.random_range(0..6) {
        0 | 1 => {
            let moved = stream.random_range(0..100);
            call.began = call.ended.map_or(moved, |ended| ended.min(moved));
        }
        2 | 3 => {
            call.ended = call.ended.map(|ended| stream.random_range(call.began..=ended));
        }
        4 if answers.len() > 1 => {
            call.output = Some(answers.swap_remove(stream.random_range(0..answers.len())));
        }
        _ => {
            calls.remove(index);
        }
    }
}

/// Judges random calls, and returns whether they are illegal. `reference` implements the model
/// independently: it returns the state after a call, or `None` if the output is wrong.
fn case<M: Model, H>(
    stream: &mut Stream,
    model: &M,
    (empty, reference): (H, impl Fn(&H, &M::Input, Option<&M::Output>) -> Option<H>),
    input: impl Fn(&mut Stream) -> M::Input,
    outputs: impl Fn(&mut Stream, &M::Input) -> Vec<M::Output>,
) -> anyhow::Result<bool>
where
    M::Input: Debug,
{
    let any_order = |calls: &[CallOf<M>]| any_order::<M, H>(&reference, calls, 0, &empty);
    let mut calls = random_calls(stream, model, &input, &outputs);
    // Edit seven out of eight histories until they just become illegal.
    if stream.random_range(0..8) > 0 {
        for _ in 0..32 {
            edit::<M>(stream, &mut calls, &outputs);
            if !any_order(&calls) {
                break;
            }
        }
    }
    let is_possible = any_order(&calls);
    agrees_under_small_budget(model, &calls, is_possible, calls.len())
        .map_err(|why| anyhow!("{why}: {calls:#?}"))?;
    let dead_end = match (decide(model, &calls, Budget::default()), is_possible) {
        (Decision::Possible, true) => {
            let orders = witness(model, &calls, Budget::default());
            let orders = orders.map_err(|decision| anyhow!("{decision:?} {calls:#?}"))?;
            // Each partition has its own order.
            for (part, order) in super::parts(model, &calls).into_iter().zip(orders) {
                let alone: Vec<CallOf<M>> =
                    part.iter().map(|index| calls[*index].clone()).collect();
                let place =
                    |call| part.iter().position(|index| *index == call).unwrap_or(usize::MAX);
                let order: Vec<usize> = order.into_iter().map(place).collect();
                replay_calls(model, &alone, &order)
                    .map_err(|why| anyhow!("{why} in {order:?} of {alone:#?}"))?;
            }
            return Ok(false);
        }
        (Decision::Impossible(dead_end), false) => dead_end,
        (decision, truth) => bail!("{decision:?}, and {truth}: {calls:#?}"),
    };
    let counterexample = minimize(model, &calls, &dead_end, Budget::default());
    let few: Vec<CallOf<M>> =
        counterexample.calls.iter().map(|index| calls[*index].clone()).collect();
    if counterexample.is_minimal && !any_order(&few) {
        Ok(true)
    } else {
        Err(anyhow!("{few:#?} proves nothing of {calls:#?}"))
    }
}

#[test]
fn mutexes_agree_with_a_search_of_all_orders() {
    agree("mutex", *CASES / 4, mutex_case);
}

pub(crate) fn mutex_case(stream: &mut Stream, _: usize) -> anyhow::Result<bool> {
    let input = |stream: &mut Stream| match stream.random_range(0..2) {
        0 => mutex::Input { key: testing::key("l"), action: mutex::Action::Acquire },
        _ => mutex::Input { key: testing::key("l"), action: mutex::Action::Release },
    };
    let reference = |held: &bool, input: &mutex::Input, _: Option<&()>| {
        let takes = input.action == mutex::Action::Acquire;
        (takes != *held).then_some(takes)
    };
    case(stream, &Mutex::default(), (false, reference), input, |_, _| vec![()])
}

#[test]
fn appended_strings_agree_with_a_search_of_all_orders() {
    agree("key-value", *CASES / 4, key_value_case);
}

pub(crate) fn key_value_case(stream: &mut Stream, _: usize) -> anyhow::Result<bool> {
    static LETTERS: LazyLock<[Arc<str>; 3]> = LazyLock::new(|| ["a", "b", "ab"].map(Arc::from));
    let letter = |stream: &mut Stream| LETTERS[stream.random_range(0..3)].clone();
    let input = move |stream: &mut Stream| key_value::Input {
        key: testing::key("k"),
        action: match stream.random_range(0..6) {
            0 => key_value::Action::Put(letter(stream)),
            1 | 2 => key_value::Action::Append(letter(stream)),
            _ => key_value::Action::Get,
        },
    };
    // All strings of up to five letters; the generator picks the correct one.
    static STRINGS: LazyLock<Vec<key_value::Output>> = LazyLock::new(|| {
        let mut strings = vec![String::new()];
        for index in 0..31 {
            let longer: Vec<String> =
                ["a", "b"].map(|letter| format!("{}{letter}", strings[index])).into();
            strings.extend(longer);
        }
        strings.iter().map(|string| key_value::Output::Got(Arc::from(string.as_str()))).collect()
    });
    let reference =
        |held: &String, input: &key_value::Input, output: Option<&key_value::Output>| {
            let seen = match output {
                Some(key_value::Output::Got(seen)) => Some(seen),
                _ => None,
            };
            match &input.action {
                key_value::Action::Put(text) => Some(text.to_string()),
                key_value::Action::Append(text) => Some(held.clone() + text),
                key_value::Action::Get => {
                    seen.is_none_or(|seen| **seen == **held).then(|| held.clone())
                }
            }
        };
    case(stream, &KeyValue::default(), (String::new(), reference), input, |_, input| {
        match input.action {
            key_value::Action::Get => STRINGS.clone(),
            _ => vec![key_value::Output::Done],
        }
    })
}

#[test]
fn transactions_agree_with_a_search_of_all_orders() {
    agree("multi-register", *CASES / 4, multi_register_case);
}

pub(crate) fn multi_register_case(stream: &mut Stream, _: usize) -> anyhow::Result<bool> {
    let model = MultiRegister { initial: Default::default(), otherwise: Some(Arc::from("0")) };
    let input = |stream: &mut Stream| {
        let steps = stream.random_range(1..=2);
        (0..steps)
            .map(|_| {
                let key = testing::key(["x", "y"][stream.random_range(0..2)]);
                match stream.random_range(0..2) {
                    0 => Step::Read(key),
                    _ => Step::Write(key, Arc::from(["1", "2"][stream.random_range(0..2)])),
                }
            })
            .collect::<Vec<_>>()
    };
    let reference = |held: &[u8; 2], steps: &Vec<Step>, seen: Option<&Vec<Option<Arc<str>>>>| {
        let mut held = *held;
        let place = |key: &Key| usize::from(key.as_str() == "y");
        for (index, step) in steps.iter().enumerate() {
            match (step, seen.and_then(|seen| seen[index].as_ref())) {
                (Step::Write(key, value), _) => held[place(key)] = value.as_bytes()[0],
                (Step::Read(key), Some(value)) if value.as_bytes()[0] != held[place(key)] => {
                    return None;
                }
                (Step::Read(_), _) => {}
            }
        }
        Some(held)
    };
    case(stream, &model, ([b'0'; 2], reference), input, |stream, steps| {
        let mut all: Vec<Vec<Option<Arc<str>>>> = vec![Vec::new()];
        for step in steps {
            let answers: Vec<Option<Arc<str>>> = match step {
                Step::Read(_) if stream.random_range(0..5) == 0 => vec![None],
                Step::Read(_) => ["0", "1", "2"].map(|value| Some(Arc::from(value))).into(),
                Step::Write(..) => vec![None],
            };
            all = all
                .iter()
                .flat_map(|seen| {
                    answers
                        .iter()
                        .map(move |answer| [seen.as_slice(), std::slice::from_ref(answer)].concat())
                })
                .collect();
        }
        all
    })
}

#[test]
fn counters_agree_with_a_search_of_all_orders() {
    agree("sums", *CASES / 4, sums_case);
}

pub(crate) fn sums_case(stream: &mut Stream, _: usize) -> anyhow::Result<bool> {
    let input = |stream: &mut Stream| counter::Input {
        key: testing::key("n"),
        action: match stream.random_range(0..2) {
            0 => counter::Action::Read,
            _ => counter::Action::Add(stream.random_range(-1..=2)),
        },
    };
    let reference = |sum: &i64, input: &counter::Input, output: Option<&counter::Output>| {
        let counter::Action::Add(by) = input.action else {
            let is_correct = output.is_none_or(|output| *output == counter::Output::Sum(*sum));
            return is_correct.then_some(*sum);
        };
        Some(sum + by)
    };
    case(stream, &Counter::default(), (0, reference), input, |stream, input| match input.action {
        counter::Action::Add(_) => vec![counter::Output::Done],
        counter::Action::Read => {
            let mut sums: Vec<counter::Output> = (-7..=14).map(counter::Output::Sum).collect();
            // Prefer nearby sums, which are harder to tell from the correct one.
            if stream.random_range(0..2) == 0 {
                sums.retain(|sum| matches!(sum, counter::Output::Sum(-1..=4)));
            }
            sums
        }
    })
}

#[test]
fn queues_with_repeated_elements_agree_with_a_search_of_all_orders() {
    agree("fifo-queue", *CASES / 4, fifo_case);
    agree("unordered-queue", *CASES / 4, unordered_case);
}

pub(crate) fn fifo_case(stream: &mut Stream, _: usize) -> anyhow::Result<bool> {
    queue_case(stream, Order::FirstIn)
}

pub(crate) fn unordered_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    queue_case(stream, if case.is_multiple_of(3) { Order::AnyNeverEmpty } else { Order::Any })
}

#[expect(clippy::too_many_lines, reason = "one case after the other")]
fn queue_case(stream: &mut Stream, order: Order) -> anyhow::Result<bool> {
    let element = |stream: &mut Stream| testing::key(["a", "b", "c"][stream.random_range(0..3)]);
    let input = |stream: &mut Stream| match stream.random_range(0..2) {
        0 => queue::Input::Enqueue(element(stream)),
        _ if order != Order::AnyNeverEmpty && stream.random_range(0..5) == 0 => queue::Input::Read,
        _ if order == Order::FirstIn => queue::Input::Dequeue(None),
        _ => queue::Input::Dequeue(Some(element(stream))),
    };
    // Represent the queue as a string with one letter per element.
    let reference = |held: &String, input: &queue::Input, output: Option<&queue::Output>| {
        let mut held = held.clone();
        match (input, output) {
            (queue::Input::Enqueue(element), _) => held.push_str(element.as_str()),
            (_, Some(queue::Output::Took(Some(element)))) => {
                let at = held.find(element.as_str())?;
                if order == Order::FirstIn && at != 0 {
                    return None;
                }
                held.remove(at);
            }
            (queue::Input::Read, Some(queue::Output::Held(seen))) => {
                let letters = |text: String| {
                    let mut letters: Vec<char> = text.chars().collect();
                    if order == Order::Any {
                        letters.sort_unstable();
                    }
                    letters
                };
                let seen: String = seen.iter().map(Key::as_str).collect();
                if letters(seen) != letters(held.clone()) {
                    return None;
                }
            }
            (queue::Input::Read, _) => {}
            (_, Some(_)) if !held.is_empty() => return None,
            (_, None) if order == Order::FirstIn && !held.is_empty() => {
                held.remove(0);
            }
            // Importers omit this call for a queue that is never found empty; see the model.
            (queue::Input::Dequeue(Some(element)), None) => {
                if let Some(at) = held.find(element.as_str()) {
                    held.remove(at);
                }
            }
            _ => {}
        }
        Some(held)
    };
    let outputs = |_: &mut Stream, input: &queue::Input| match input {
        queue::Input::Enqueue(_) => vec![queue::Output::Done],
        queue::Input::Dequeue(Some(element)) if order == Order::AnyNeverEmpty => {
            vec![queue::Output::Took(Some(element.clone()))]
        }
        queue::Input::Dequeue(Some(element)) => {
            vec![queue::Output::Took(None), queue::Output::Took(Some(element.clone()))]
        }
        queue::Input::Dequeue(None) => {
            let mut all: Vec<queue::Output> =
                ["a", "b", "c"].map(|name| queue::Output::Took(Some(testing::key(name)))).into();
            all.insert(0, queue::Output::Took(None));
            all
        }
        queue::Input::Read => {
            let held: [&[&str]; 13] = [
                &[],
                &["a"],
                &["b"],
                &["c"],
                &["a", "b"],
                &["b", "a"],
                &["b", "c"],
                &["a", "c"],
                &["a", "a"],
                &["c", "b", "a"],
                &["a", "b", "c"],
                &["b", "b"],
                &["c", "a"],
            ];
            let keys =
                |names: &[&'static str]| names.iter().map(|name| testing::key(name)).collect();
            held.map(|names| queue::Output::Held(keys(names))).into()
        }
    };
    case(stream, &Queue { order }, (String::new(), reference), input, outputs)
}

fn write(client: u32, value: i64, began: u64, ended: Option<u64>) -> CallOf<Register> {
    call(client, register::Action::Write(Some(Value(value))), began, ended)
}

fn read(client: u32, value: i64, began: u64, ended: u64) -> CallOf<Register> {
    let seen = Some(Value(value));
    let output = Some(register::Output::Held(seen));
    Call { output, ..call(client, register::Action::Read, began, Some(ended)) }
}

fn call(client: u32, action: register::Action, began: u64, ended: Option<u64>) -> CallOf<Register> {
    let input = register::Input { key: Key::new("r"), action };
    let output = ended.map(|_| register::Output::Written);
    Call { client: ClientId(client), input, output, began, ended }
}

#[test]
fn a_thousand_unanswered_writes_of_four_values_need_a_small_budget() {
    let mut calls: Vec<CallOf<Register>> =
        (0..1000).map(|i| write(i, i64::from(i % 4), u64::from(i), None)).collect();
    for i in 0..1000_u32 {
        let began = 2000 + 2 * u64::from(i);
        calls.push(read(2000, i64::from(i * i % 7 % 4), began, began + 1));
    }
    let budget = Budget::default().limited(100, 100_000);
    // Each value was written often enough for most of these reads, but not for all of them.
    assert!(matches!(decide(&Register, &calls[..1400], budget), Decision::Possible));
    assert!(matches!(decide(&Register, &calls, budget), Decision::Impossible(_)));
}

#[test]
fn a_search_over_budget_reports_its_window() {
    let mut calls = vec![write(0, 1, 0, Some(1)), read(0, 1, 2, 3)];
    // Write each value twice and read it at the end, so that any write may still be needed.
    for i in 0..40 {
        calls.push(write(10 + i, i64::from(i % 20), 10, Some(100 + u64::from(i))));
    }
    calls.extend((0..20).map(|i| read(60 + i, i64::from(i), 200, 300 + u64::from(i))));
    let budget = Budget::default().limited(1000, 1_000_000);
    match decide(&Register, &calls, budget) {
        Decision::Undecided(overrun) => {
            assert_eq!((overrun.from, overrun.to), (139, 300), "{overrun:?}");
            let why = "more than 1000 configurations at once; an order explains the first 42 of 62 responses";
            assert_eq!(overrun.why, why);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_violation_reports_the_call_and_the_states_that_refuse_it() {
    let calls =
        [write(0, 0, 0, Some(1)), read(1, 3, 2, 10), write(2, 4, 3, Some(11)), read(3, 4, 12, 13)];
    let Decision::Impossible(dead_end) = decide(&Register, &calls, Budget::default()) else {
        panic!("3 was never written");
    };
    assert_eq!(dead_end.refused, 1);
    assert_eq!(dead_end.since, Some((1, "0".to_string())));
    let last: Vec<(&str, &[usize])> =
        dead_end.last.iter().map(|last| (last.state.as_str(), last.refuses.as_slice())).collect();
    assert_eq!(last, [("0", &[1][..]), ("4", &[1][..])]);
    let counterexample = minimize(&Register, &calls, &dead_end, Budget::default());
    assert_eq!(counterexample.calls, [1], "no client wrote what was read, whatever else happened");
}
