//! Imports transactions with predicate reads, in Elle's closed-world model
//! (`elle.closed-predicate`).
//!
//! ```text
//! {:process 0, :type :ok, :f :init, :value {:x 0, :y 0}}
//! {:process 0, :type :ok, :f :txn,  :value [[:rp [:= 0] {:x 0}] [:w :x 1]]}
//! {:process 1, :type :ok, :f :txn,  :value [[:delete :x] [:insert :z 2] [:rp :true {:z 2}]]}
//! ```
//!
//! Each row becomes a register. A predicate read returns the matching rows, and shows that every
//! other row did not match. If only one of a row's possible values does not match, that becomes a
//! read of this value. If several do not, the read of the row is dropped and the history cannot
//! pass. An insert also reads its row as absent.

use std::collections::BTreeMap;

use super::{history_of, initial, no_answer, text_key, value_or_nil};
use crate::history::{History, HistoryError, Kind};
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};

const STEPS: &str =
    "steps such as [:r :x nil], [:w :x 1], [:insert :x 1], [:delete :x] or [:rp :true nil]";

/// The values that a row can have. `nil` means absent.
#[derive(Default)]
struct Row<'t> {
    first: Option<Edn<'t>>,
    written: Vec<Edn<'t>>,
}

/// The value that a response implies for a row's register.
enum RowValue {
    Held(Option<Value>),
    OneOfSeveral,
}

pub(super) fn history(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let mut rows: BTreeMap<Key, Row<'_>> = BTreeMap::new();
    let (opening, rest): (Vec<&RawOperation<'_>>, Vec<&RawOperation<'_>>) =
        raw.iter().partition(|operation| operation.function == "init");
    for operation in &opening {
        let Edn::Map(all) = &operation.argument else {
            return Err(operation.malformed("rows such as {:x 0}", &operation.argument));
        };
        for (key, value) in *all {
            rows.entry(text_key(key)).or_default().first = Some(*value);
        }
    }
    for operation in &rest {
        for step in steps(operation)? {
            match step.items() {
                [what, _, Edn::Map(seen)] if what.is_named("rp") => {
                    for (key, _) in *seen {
                        rows.entry(text_key(key)).or_default();
                    }
                }
                [what, _] | [what, _, Edn::Nil] if what.is_named("rp") => {}
                [what, key] | [what, key, _] if what.is_named("r") => {
                    rows.entry(text_key(key)).or_default();
                }
                [what, key, value] if what.is_named("w") || what.is_named("insert") => {
                    rows.entry(text_key(key)).or_default().written.push(*value);
                }
                [what, key] if what.is_named("delete") => {
                    rows.entry(text_key(key)).or_default().written.push(Edn::Nil);
                }
                _ => return Err(operation.malformed(STEPS, step)),
            }
        }
    }
    let mut no_pass_reason = None;
    let operations = rest.iter().map(|raw| operation(raw, &rows, &mut no_pass_reason));
    let operations = operations.collect::<Result<Vec<_>, _>>()?;
    let rest: Vec<RawOperation<'_>> = rest.into_iter().copied().collect();
    let first = rows.iter().filter_map(|(key, row)| Some((key.clone(), row.first?)));
    let then: Vec<Step> =
        first.map(|(key, value)| Step::Write(key, value_or_nil(&value))).collect();
    let mut history = history_of(Kind::RwRegister, &rest, operations);
    history.header.reads_by_condition = true;
    history.header.no_pass_reason = no_pass_reason;
    Ok(initial::prepend([initial::writes(then)].into_iter(), history))
}

/// Returns the steps of the completion, or those of the invocation if there is no response.
fn steps<'t>(raw: &RawOperation<'t>) -> Result<&'t [Edn<'t>], HistoryError> {
    match (raw.argument, raw.end) {
        (Edn::Sequence(argument), Completion::Ok(Edn::Sequence(done)))
            if argument.len() == done.len() =>
        {
            Ok(done)
        }
        (_, Completion::Ok(other)) => {
            Err(raw.malformed("an answer to each step of its transaction", &other))
        }
        (Edn::Sequence(argument), _) => Ok(argument),
        (other, _) => Err(raw.malformed(STEPS, &other)),
    }
}

/// Converts a transaction. Sets `no_pass_reason` if a read had to be dropped.
fn operation(
    raw: &RawOperation<'_>,
    rows: &BTreeMap<Key, Row<'_>>,
    no_pass_reason: &mut Option<String>,
) -> Result<(Op, Outcome), HistoryError> {
    let is_ok = matches!(raw.end, Completion::Ok(_));
    let mut all: Vec<(Step, StepReply)> = Vec::new();
    let mut read = |all: &mut Vec<_>, key: &Key, seen: RowValue| match seen {
        RowValue::Held(_) if !is_ok => {}
        RowValue::Held(value) => all.push((Step::Read(key.clone()), StepReply::Read(value))),
        RowValue::OneOfSeveral => {
            no_pass_reason
                .get_or_insert_with(|| format!("an answer does not show which value {key} had"));
        }
    };
    let mut own: BTreeMap<Key, Edn<'_>> = BTreeMap::new();
    for step in steps(raw)? {
        match step.items() {
            [what, condition, rest @ ..] if what.is_named("rp") => {
                let shown = match rest {
                    [Edn::Map(shown)] => *shown,
                    _ if is_ok => {
                        return Err(raw.malformed("the rows that match, such as {:x 1}", step));
                    }
                    _ => continue,
                };
                for (key, row) in rows {
                    let seen = match shown.iter().find(|(shown, _)| text_key(shown) == *key) {
                        Some((_, value)) if matches(raw, condition, value)? => row.held(value),
                        // A value that does not match cannot have been returned.
                        Some((_, value)) => impossible(&format!("{value} for {condition}")),
                        None => row.unmatched(raw, condition, own.get(key))?,
                    };
                    read(&mut all, key, seen);
                }
            }
            [what, key, rest @ ..] if what.is_named("r") => {
                let key = text_key(key);
                let seen = rows[&key].held(rest.first().unwrap_or(&Edn::Nil));
                read(&mut all, &key, seen);
            }
            [what, key, rest @ ..] => {
                let (key, value) = (text_key(key), rest.first().copied().unwrap_or(Edn::Nil));
                if what.is_named("insert") && !own.contains_key(&key) {
                    read(&mut all, &key, rows[&key].held(&Edn::Nil));
                }
                let left = if value == Edn::Nil { deleted() } else { value_or_nil(&value) };
                own.insert(key.clone(), value);
                all.push((Step::Write(key, left), StepReply::Done));
            }
            _ => return Err(raw.malformed(STEPS, step)),
        }
    }
    let (then, results) = all.into_iter().unzip();
    let outcome = match is_ok {
        true => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
        false => no_answer(raw),
    };
    Ok((Op::transaction(then), outcome))
}

/// Returns the register value of a deleted row.
fn deleted() -> Value {
    Value::intern("deleted")
}

/// Returns a read of a value that was never written, which the checker will report.
fn impossible(what: &str) -> RowValue {
    RowValue::Held(Some(Value::intern(what)))
}

impl<'t> Row<'t> {
    /// Returns the register value for a value of the row.
    fn held(&self, value: &Edn<'_>) -> RowValue {
        if *value != Edn::Nil {
            return RowValue::Held(Some(value_or_nil(value)));
        }
        match (self.written.contains(&Edn::Nil), self.first) {
            (false, None) => RowValue::Held(None),
            (false, Some(_)) => impossible("absent"),
            (true, Some(_)) => RowValue::Held(Some(deleted())),
            (true, None) => RowValue::OneOfSeveral,
        }
    }

    /// Returns the register value of a row that did not match `condition`. `own` is the
    /// transaction's own earlier write to the row.
    fn unmatched(
        &self,
        raw: &RawOperation<'_>,
        condition: &Edn<'_>,
        own: Option<&Edn<'t>>,
    ) -> Result<RowValue, HistoryError> {
        let mut values = vec![self.first.unwrap_or(Edn::Nil)];
        values.extend(&self.written);
        if let Some(own) = own {
            values = vec![*own];
        }
        let mut unmatched: Vec<Edn<'_>> = Vec::new();
        for value in values {
            let is_new = !unmatched.contains(&value);
            if is_new && (value == Edn::Nil || !matches(raw, condition, &value)?) {
                unmatched.push(value);
            }
        }
        Ok(match *unmatched {
            // Every possible value matches, so the row should have been returned.
            [] => impossible("absent"),
            [value] => self.held(&value),
            _ => RowValue::OneOfSeveral,
        })
    }
}

/// Evaluates a condition: `:true`, `[:= 3]`, or `[:mod 2 1]` for odd numbers.
fn matches(
    raw: &RawOperation<'_>,
    condition: &Edn<'_>,
    value: &Edn<'_>,
) -> Result<bool, HistoryError> {
    match (condition.items(), value) {
        ([], _) if condition.is_named("true") => Ok(true),
        ([what, other], _) if what.is_named("=") => Ok(other == value),
        ([what, Edn::Int(by), Edn::Int(rest)], Edn::Int(number))
            if what.is_named("mod") && *by > 0 =>
        {
            Ok(number.rem_euclid(*by) == *rest)
        }
        _ => Err(raw.malformed("a condition, :true, [:= 3] or [:mod 2 1]", condition)),
    }
}
