//! Imports Elle's and Knossos's read-write register transactions.
//!
//! ```text
//! {:process 0, :type :invoke, :f :txn, :value [[:w :x 1] [:r :y nil]]}
//! {:process 0, :type :ok,     :f :txn, :value [[:w :x 1] [:r :y 2]]}
//! {:process 1, :type :ok,     :f :txn, :value [[:write :x 1] [:read :y nil]]}
//! ```
//!
//! With Elle's short step names, `nil` means that the register was never written. With Knossos's
//! long names, it may also be an unknown result (`--nil-read`), in which case we drop the step.
//!
//! Jepsen's test for predicate write skew (`jepsen.tests.adya`) inserts a row into one of two
//! tables if neither has a row with this key. That becomes a transaction that reads both as absent
//! and writes one:
//!
//! ```text
//! {:process 0, :type :ok, :f :insert, :value [7 [1 nil]]}      read 7/a, read 7/b, write 7/a=1
//! ```

use splitbrain_history::operation::{Key, Op, Outcome, Reply, Step, StepReply};
use splitbrain_history::{History, HistoryError};

use super::{Keys, initial, outcome, value_of};
use crate::NilRead;
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

const EXPECTED: &str = "a :txn of steps such as [[:read :x nil] [:write :y 1]]";

/// Prepends a transaction that writes the initial values: `0` for all registers, or `x=0,y=1` for
/// some.
pub(super) fn with_initial(
    history: History,
    initial: Option<&str>,
) -> Result<History, HistoryError> {
    let writes = match initial {
        None => Vec::new(),
        Some(pairs) if pairs.contains('=') => writes_of_pairs(pairs)?,
        Some(value) => writes_to_all_keys(&history, value),
    };
    if writes.is_empty() {
        return Ok(history);
    }
    Ok(initial::prepend([initial::writes(writes)], history))
}

/// Parses initial values such as `x=0,y=1`. An absent value needs no write.
fn writes_of_pairs(pairs: &str) -> Result<Vec<Step>, HistoryError> {
    let mut writes = Vec::new();
    for pair in pairs.split(',') {
        let Some((key, text)) = pair.split_once('=') else {
            return Err(initial::invalid_value("values such as x=0,y=0", pair));
        };
        if let Some(value) = initial::value(Some(text.trim())) {
            writes.push(Step::Write(Key::new(key.trim()), value));
        }
    }
    Ok(writes)
}

/// Returns steps that write the initial value `text` to every register in the history.
fn writes_to_all_keys(history: &History, text: &str) -> Vec<Step> {
    let Some(value) = initial::value(Some(text)) else { return Vec::new() };
    let steps = history.operations.iter().filter_map(|operation| match &operation.op {
        Op::Transaction(transaction) => Some(&transaction.then),
        _ => None,
    });

    let keys = initial::sorted_keys(steps.flatten().map(Step::key));
    keys.into_iter().map(|key| Step::Write(key, value)).collect()
}

/// Converts a conditional insert from `jepsen.tests.adya`.
fn insert(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<(Op, Outcome), HistoryError> {
    let malformed =
        || raw.malformed("a key and a row of one of two tables, [7 [1 nil]]", &raw.argument);
    let Edn::Sequence([key, Edn::Sequence([first, second])]) = &raw.argument else {
        return Err(malformed());
    };

    let [a, b] = ["a", "b"].map(|table| {
        let name = format!("{}/{table}", super::text(key));
        keys.intern(&Edn::Text(&name))
    });
    let write = match (value_of(first), value_of(second)) {
        (Some(row), None) => Step::Write(a.clone(), row),
        (None, Some(row)) => Step::Write(b.clone(), row),
        _ => return Err(malformed()),
    };

    let then = vec![Step::Read(a), Step::Read(b), write];
    let results = vec![StepReply::Read(None), StepReply::Read(None), StepReply::Done];
    Ok((Op::transaction(then), outcome(raw, Reply::Transacted { succeeded: true, results })))
}

/// Converts a transaction such as `[[:w :x 1] [:r :y nil]]`, or an `:insert`, and returns it with
/// its outcome. We leave out a read if `nil_read` says that its result is unknown.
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
    // An `:ok` completion repeats the steps, with the read results filled in.
    let steps = match &raw.end {
        Completion::Ok(Edn::Sequence(answered)) if answered.len() == argument.len() => answered,
        Completion::Ok(other) => return Err(raw.malformed(EXPECTED, other)),
        _ => argument,
    };

    let mut then = Vec::with_capacity(steps.len());
    let mut results = Vec::with_capacity(steps.len());
    for form in *steps {
        if let Some((step, result)) = step(raw, form, keys, nil_read)? {
            then.push(step);
            results.push(result);
        }
    }
    Ok((Op::transaction(then), outcome(raw, Reply::Transacted { succeeded: true, results })))
}

/// Converts a step and its result; `None` for a read whose result is unknown.
fn step(
    raw: &RawOperation<'_>,
    form: &Edn<'_>,
    keys: &mut Keys,
    nil_read: NilRead,
) -> Result<Option<(Step, StepReply)>, HistoryError> {
    // A step is `[function key value]`. A read or a delete may omit the value.
    let parts = form.items();

    Ok(Some(match parts {
        [what, key] | [what, key, _] if what.is_named("r") || what.is_named("read") => {
            let seen = parts.get(2).and_then(value_of);
            // `--nil-read` applies only to Knossos's `:read`. With Elle's `:r`, nil always means absent.
            let nil_is_unknown = what.is_named("read") && nil_read == NilRead::Unknown;
            if raw.is_ok() && seen.is_none() && nil_is_unknown {
                return Ok(None);
            }
            (Step::Read(keys.intern(key)), StepReply::Read(seen))
        }
        [what, key, written] if what.is_named("w") || what.is_named("write") => {
            let key = keys.intern(key);
            match value_of(written) {
                Some(value) => (Step::Write(key, value), StepReply::Done),
                None => (Step::Delete(key), StepReply::Done),
            }
        }
        [what, key] | [what, key, Edn::Nil] if what.is_named("delete") => {
            (Step::Delete(keys.intern(key)), StepReply::Done)
        }
        _ => return Err(raw.malformed(EXPECTED, form)),
    }))
}
