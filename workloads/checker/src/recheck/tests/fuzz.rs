//! Fuzzes the checkers against reference checkers that try every order.
//!
//! The fuzzing script runs [`a_batch_of_random_histories_is_judged_as_every_order_judges_it`]
//! repeatedly with different seeds.

use std::fs::OpenOptions;
use std::io::Write;

use anyhow::{anyhow, bail};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::verdict::Verdict;

use super::bank::bank_case;
use super::collections::{counter_case, list_case, queue_case, retry_case, transactions_case};
use super::sessions::sessions_case;
use super::unique_ids::ids_case;
use crate::linearizable::staleness::bounded::tests::old_reads_case;
use crate::linearizable::testing::witness_registers;
use crate::linearizable::{check_registers, check_set, witness_set};
use crate::recheck::testing::replay;
use crate::recheck::testing::{Model, file, is_possible, random, stays_proven};
use crate::search::Budget;
use crate::search::tests::{
    fifo_case, key_value_case, multi_register_case, mutex_case, repeats_case, residue_case,
    sums_case, unordered_case,
};
use crate::types::lock::tests::lock_case;

/// Generates and judges one history. Returns whether it is illegal, or how the checkers disagree.
type Case = fn(&mut Stream, usize) -> anyhow::Result<bool>;

/// Each model's case generator.
const MODELS: [(&str, Case); 20] = [
    ("register", register_case),
    ("set", set_case),
    ("repeats", repeats_case),
    ("residue", residue_case),
    ("list", list_case),
    ("transactions", transactions_case),
    ("idempotent-retry", retry_case),
    ("counter", counter_case),
    ("queue", queue_case),
    ("unique-ids", ids_case),
    ("bank", bank_case),
    ("sessions", sessions_case),
    ("old-reads", old_reads_case),
    ("key-value", key_value_case),
    ("multi-register", multi_register_case),
    ("mutex", mutex_case),
    ("sums", sums_case),
    ("fifo-queue", fifo_case),
    ("unordered-queue", unordered_case),
    ("lock", lock_case),
];

fn register_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    history_case(stream, case, Model::Registers { keys: 1 + case % 2 })
}

fn set_case(stream: &mut Stream, case: usize) -> anyhow::Result<bool> {
    history_case(stream, case, Model::Set)
}

fn history_case(stream: &mut Stream, case: usize, model: Model) -> anyhow::Result<bool> {
    let history = random(stream, model);
    stays_proven(&history, case)?;
    let is_possible = is_possible(&history, true, case)?;
    let is_set = matches!(model, Model::Set);
    let judgement =
        if is_set { check_set(&history) } else { check_registers(&history, Budget::default()) };
    let is_impossible = match judgement.verdict {
        Verdict::Fail => true,
        Verdict::Pass => false,
        // No operation observed anything, so every order is legal.
        Verdict::Unknown if judgement.summary.contains("nothing can be checked") => false,
        Verdict::Unknown => bail!("{judgement:#?}\n{}", file(&history)),
    };
    if is_impossible == is_possible {
        bail!("{judgement:#?}, and {is_possible}\n{}", file(&history));
    }
    if !is_impossible {
        let orders = if is_set {
            vec![witness_set(&history)?]
        } else {
            let orders = witness_registers(&history, Budget::default())?;
            orders.into_iter().map(|(_, order)| order).collect()
        };
        let replayed = replay::replay(&history, &orders);
        replayed.map_err(|why| anyhow!("{why} in {orders:?}\n{}", file(&history)))?;
    }
    Ok(is_impossible)
}

/// Runs cases until the checkers disagree. Returns the number of illegal histories.
fn run(name: &str, seed: u64, cases: usize, case: Case) -> anyhow::Result<usize> {
    let mut stream = Seed(seed).stream(name);
    let mut impossible = 0;
    for index in 0..cases {
        let judged = case(&mut stream, index);
        impossible += usize::from(judged.map_err(|why| anyhow!("{name} {index}: {why}"))?);
    }
    Ok(impossible)
}

/// Runs cases, and asserts that the checkers agree and that legal and illegal histories are both
/// common.
pub(crate) fn agree(name: &str, cases: usize, case: Case) {
    let impossible = run(name, 20_261_121, cases, case).unwrap_or_else(|why| panic!("{why}"));
    assert!(impossible * 3 > cases, "{name}: only {impossible} of {cases} are impossible");
    assert!(impossible * 5 < cases * 4, "{name}: {impossible} of {cases} are impossible");
}

#[test]
fn a_pass_of_registers_comes_with_an_order_that_the_replayer_accepts() {
    agree("register", 20_000, register_case);
}

#[test]
fn a_pass_of_a_set_comes_with_an_order_that_the_replayer_accepts() {
    agree("set", 20_000, set_case);
}

/// Reads `SPLITBRAIN_FUZZ="MODEL SEED CASES"`, and appends a line to the file
/// `SPLITBRAIN_FUZZ_RECORD`.
#[test]
#[ignore = "runs the batch in SPLITBRAIN_FUZZ; see scripts/dev/fuzz-checker.sh"]
fn a_batch_of_random_histories_is_judged_as_every_order_judges_it() {
    let batch = std::env::var("SPLITBRAIN_FUZZ").expect("SPLITBRAIN_FUZZ=\"MODEL SEED CASES\"");
    let record = std::env::var("SPLITBRAIN_FUZZ_RECORD").expect("SPLITBRAIN_FUZZ_RECORD=FILE");
    let fields: Vec<&str> = batch.split_whitespace().collect();
    let [model, seed, cases] = fields[..] else { panic!("expected a model, a seed and a number") };
    let (name, case) = MODELS.into_iter().find(|(name, _)| *name == model).expect("a known model");
    let (seed, cases) = (seed.parse().expect("a seed"), cases.parse().expect("a number"));
    let impossible = run(name, seed, cases, case).unwrap_or_else(|why| panic!("{why}"));
    // A batch with few illegal histories would prove little.
    assert!(impossible * 3 > cases, "{name}: only {impossible} of {cases} are impossible");
    let line = format!("{name} {seed} {cases} {impossible}\n");
    OpenOptions::new().append(true).open(record).unwrap().write_all(line.as_bytes()).unwrap();
}
