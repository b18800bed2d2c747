//! Transactions that append to lists and read them, as Elle and the tests around it write them, as a
//! history of ours:
//!
//! ```text
//! {:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:r :y nil]]}
//! {:process 0, :type :ok,     :f :txn, :value [[:append :x 1] [:r :y [2 3]]]}
//! ```
//!
//! `nil` as what a transaction read that is `:ok` is the empty list, with which every list begins.
//! Called by [`super`] alone.

use super::{Keys, no_answer, value_of};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::{Op, Outcome, Reply, Step, StepReply, Transaction};

const EXPECTED: &str = "transactions of steps such as [[:append :x 1] [:r :y nil]]";

/// A transaction and how it ended.
pub(super) fn operation(told: &Told<'_>, keys: &mut Keys) -> Result<(Op, Outcome), HistoryError> {
    let Edn::Sequence(asked) = &told.asked else { return Err(told.wrong(EXPECTED, &told.asked)) };
    let done = match &told.end {
        End::Ok(Edn::Sequence(answered)) if answered.len() == asked.len() => answered,
        End::Ok(other) => {
            return Err(told.wrong("an answer to each step of its transaction", other));
        }
        _ => asked,
    };
    // A million transactions with room for steps that they do not have take a lot of memory.
    let mut then = Vec::with_capacity(done.len());
    for step in *done {
        then.push(self::step(told, step, keys)?);
    }
    let outcome = match &told.end {
        End::Ok(_) => {
            let mut results = Vec::with_capacity(done.len());
            for (step, answer) in then.iter().zip(*done) {
                results.push(reply(told, step, answer)?);
            }
            Outcome::Ok(Reply::Transacted { succeeded: true, results })
        }
        _ => no_answer(told),
    };
    let transaction = Transaction { then, ..Transaction::default() };
    Ok((Op::Transaction(Box::new(transaction)), outcome))
}

fn step(told: &Told<'_>, step: &Edn<'_>, keys: &mut Keys) -> Result<Step, HistoryError> {
    let Edn::Sequence(words) = step else { return Err(told.wrong(EXPECTED, step)) };
    match words {
        [what, key, ..] if what.is_named("r") || what.is_named("read") => {
            Ok(Step::ReadList(keys.of(key)))
        }
        [what, key, value] if what.is_named("append") => match value_of(value) {
            Some(value) => Ok(Step::Append(keys.of(key), value)),
            None => Err(told.wrong("a value to append", step)),
        },
        _ => Err(told.wrong("a step such as [:append :x 1] or [:r :y nil]", step)),
    }
}

/// What a step was answered.
fn reply(told: &Told<'_>, step: &Step, answer: &Edn<'_>) -> Result<StepReply, HistoryError> {
    let Step::ReadList(_) = step else { return Ok(StepReply::Done) };
    let seen = match answer {
        Edn::Sequence(words) => words.get(2).unwrap_or(&Edn::Nil),
        _ => &Edn::Nil,
    };
    match seen {
        Edn::Nil => Ok(StepReply::Listed(Vec::new())),
        Edn::Sequence(elements) => {
            // With room for all at once: the elements of lists are most of a file.
            let mut listed = Vec::with_capacity(elements.len());
            for element in *elements {
                let expected = "values other than nil as the elements of a list";
                listed.push(value_of(element).ok_or_else(|| told.wrong(expected, element))?);
            }
            Ok(StepReply::Listed(listed))
        }
        other => Err(told.wrong("a list as what was read", other)),
    }
}
