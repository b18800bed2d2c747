//! Imports Elle's list-append transactions.
//!
//! ```text
//! {:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:r :y nil]]}
//! {:process 0, :type :ok,     :f :txn, :value [[:append :x 1] [:r :y [2 3]]]}
//! ```
//!
//! A successful read of `nil` is the empty list, which is the initial value of every list.

use splitbrain_history::HistoryError;
use splitbrain_history::operation::{Op, Outcome, Reply, Step, StepReply};

use super::{Keys, no_answer, value_of};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

const EXPECTED: &str = "transactions of steps such as [[:append :x 1] [:r :y nil]]";

/// Converts a transaction.
pub(super) fn operation(
    raw: &RawOperation<'_>,
    keys: &mut Keys,
) -> Result<(Op, Outcome), HistoryError> {
    let Edn::Sequence(argument) = &raw.argument else {
        return Err(raw.malformed(EXPECTED, &raw.argument));
    };
    // An `:ok` completion repeats the steps, with the read results filled in.
    let steps = match &raw.end {
        Completion::Ok(Edn::Sequence(answered)) if answered.len() == argument.len() => answered,
        Completion::Ok(other) => {
            return Err(raw.malformed("a response to each step of its transaction", other));
        }
        _ => argument,
    };

    // Allocate exactly: spare capacity adds up over a million transactions.
    let mut then = Vec::with_capacity(steps.len());
    for step in *steps {
        then.push(self::step(raw, step, keys)?);
    }

    let outcome = match &raw.end {
        Completion::Ok(_) => {
            let mut results = Vec::with_capacity(steps.len());
            for (step, answer) in then.iter().zip(*steps) {
                results.push(reply(raw, step, answer)?);
            }
            Outcome::Ok(Reply::Transacted { succeeded: true, results })
        }
        _ => no_answer(raw),
    };
    Ok((Op::transaction(then), outcome))
}

fn step(raw: &RawOperation<'_>, step: &Edn<'_>, keys: &mut Keys) -> Result<Step, HistoryError> {
    let Edn::Sequence(parts) = step else { return Err(raw.malformed(EXPECTED, step)) };
    match parts {
        [what, key, ..] if what.is_named("r") || what.is_named("read") => {
            Ok(Step::ReadList(keys.intern(key)))
        }
        [what, key, value] if what.is_named("append") => match value_of(value) {
            Some(value) => Ok(Step::Append(keys.intern(key), value)),
            None => Err(raw.malformed("a value to append", step)),
        },
        _ => Err(raw.malformed("a step such as [:append :x 1] or [:r :y nil]", step)),
    }
}

/// Converts a step's result.
fn reply(raw: &RawOperation<'_>, step: &Step, answer: &Edn<'_>) -> Result<StepReply, HistoryError> {
    let Step::ReadList(_) = step else { return Ok(StepReply::Done) };

    // The response is `[:r key list]`.
    match answer.items().get(2).unwrap_or(&Edn::Nil) {
        Edn::Nil => Ok(StepReply::Listed(Vec::new())),
        Edn::Sequence(elements) => {
            // Allocate once: list elements make up most of a file.
            let mut listed = Vec::with_capacity(elements.len());
            for element in *elements {
                let expected = "values other than nil as the elements of a list";
                listed.push(value_of(element).ok_or_else(|| raw.malformed(expected, element))?);
            }
            Ok(StepReply::Listed(listed))
        }
        other => Err(raw.malformed("a list as the read result", other)),
    }
}
