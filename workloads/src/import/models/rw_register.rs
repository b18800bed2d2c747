//! Imports the read-write register transactions of Elle and Knossos.
//!
//! ```text
//! {:process 0, :type :invoke, :f :txn, :value [[:w :x 1] [:r :y nil]]}
//! {:process 0, :type :ok,     :f :txn, :value [[:w :x 1] [:r :y 2]]}
//! {:process 1, :type :ok,     :f :txn, :value [[:write :x 1] [:read :y nil]]}
//! ```
//!
//! With Elle's short step names, `nil` means that the register was never written. With the long
//! names of Knossos it may also be an unknown result (`--nil-read`); the step is then dropped.
//!
//! Jepsen's test for predicate write skew (`jepsen.tests.adya`) inserts a row into one of two
//! tables if neither has a row with this key. That becomes a transaction that reads both as absent
//! and writes one:
//!
//! ```text
//! {:process 0, :type :ok, :f :insert, :value [7 [1 nil]]}      read 7/a, read 7/b, write 7/a=1
//! ```

use rustc_hash::FxHashSet;

use super::{Keys, initial, no_answer, value_of as value};
use crate::history::{History, HistoryError};
use crate::import::NilRead;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};

const EXPECTED: &str = "a :txn of steps such as [[:read :x nil] [:write :y 1]]";

/// Prepends a write of the initial values: `0` for all registers, or `x=0,y=1` for some.
pub(super) fn with_initial(
    history: History,
    initial: Option<&str>,
) -> Result<History, HistoryError> {
    let first = match initial {
        None => Vec::new(),
        Some(pairs) if pairs.contains('=') => {
            let pair = |pair: &str| match pair.split_once('=') {
                Some((key, value)) => {
                    Ok((Key::new(key.trim()), initial::value(Some(value.trim()))))
                }
                None => Err(initial::invalid_value("values such as x=0,y=0", pair)),
            };
            pairs.split(',').map(pair).collect::<Result<Vec<_>, _>>()?
        }
        Some(value) => {
            let value = initial::value(Some(value));
            let steps = history.operations.iter().filter_map(|operation| match &operation.op {
                Op::Transaction(transaction) => Some(&transaction.then),
                _ => None,
            });
            let keys: FxHashSet<&Key> = steps.flatten().map(Step::key).collect();
            let mut keys: Vec<Key> = keys.into_iter().cloned().collect();
            keys.sort();
            keys.into_iter().map(|key| (key, value)).collect()
        }
    };
    let write = |(key, value): (Key, Option<Value>)| Some(Step::Write(key, value?));
    let then: Vec<Step> = first.into_iter().filter_map(write).collect();
    if then.is_empty() {
        return Ok(history);
    }
    Ok(initial::prepend([initial::writes(then)].into_iter(), history))
}

/// Converts a conditional insert of `jepsen.tests.adya`.
fn insert(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<(Op, Outcome), HistoryError> {
    let malformed =
        || raw.malformed("a key and a row of one of two tables, [7 [1 nil]]", &raw.argument);
    let Edn::Sequence([key, Edn::Sequence([first, second])]) = &raw.argument else {
        return Err(malformed());
    };
    let [a, b] = ["a", "b"].map(|table| {
        let name = format!("{}/{table}", super::text(key));
        keys.of(&Edn::Text(&name))
    });
    let write = match (value(first), value(second)) {
        (Some(row), None) => Step::Write(a.clone(), row),
        (None, Some(row)) => Step::Write(b.clone(), row),
        _ => return Err(malformed()),
    };
    let then = vec![Step::Read(a), Step::Read(b), write];
    let results = vec![StepReply::Read(None), StepReply::Read(None), StepReply::Done];
    let outcome = match raw.end {
        Completion::Ok(_) => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
        _ => no_answer(raw),
    };
    Ok((Op::transaction(then), outcome))
}

/// Converts a transaction.
pub(super) fn operation(
    raw: &RawOperation<'_>,
    keys: &mut Keys,
    nil_read: NilRead,
) -> Result<(Op, Outcome), HistoryError> {
    if raw.function == "insert" {
        return insert(raw, keys);
    }
    let Edn::Sequence(argument) = &raw.argument else {
        return Err(raw.malformed(EXPECTED, &raw.argument));
    };
    let done = match &raw.end {
        Completion::Ok(Edn::Sequence(answered)) if answered.len() == argument.len() => answered,
        Completion::Ok(other) => return Err(raw.malformed(EXPECTED, other)),
        _ => argument,
    };
    let is_ok = matches!(raw.end, Completion::Ok(_));
    let (mut then, mut results) = (Vec::with_capacity(done.len()), Vec::with_capacity(done.len()));
    for step in done.iter() {
        let Edn::Sequence(parts) = step else { return Err(raw.malformed(EXPECTED, step)) };
        let (step, result) = match parts {
            [what, key] | [what, key, _] if what.is_named("r") || what.is_named("read") => {
                let seen = value(parts.get(2).unwrap_or(&Edn::Nil));
                if is_ok && seen.is_none() && what.is_named("read") && nil_read == NilRead::Unknown
                {
                    continue;
                }
                (Step::Read(keys.of(key)), StepReply::Read(seen))
            }
            [what, key, written] if what.is_named("w") || what.is_named("write") => {
                let key = keys.of(key);
                let step = match value(written) {
                    Some(value) => Step::Write(key, value),
                    None => Step::Delete(key),
                };
                (step, StepReply::Done)
            }
            [what, key] | [what, key, Edn::Nil] if what.is_named("delete") => {
                (Step::Delete(keys.of(key)), StepReply::Done)
            }
            _ => return Err(raw.malformed(EXPECTED, step)),
        };
        then.push(step);
        results.push(result);
    }
    let outcome = match is_ok {
        true => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
        false => no_answer(raw),
    };
    Ok((Op::transaction(then), outcome))
}
