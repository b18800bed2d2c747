//! Transactions that read rows by a condition, as the closed-world model of Elle writes them
//! (`elle.closed-predicate`):
//!
//! ```text
//! {:process 0, :type :ok, :f :init, :value {:x 0, :y 0}}
//! {:process 0, :type :ok, :f :txn,  :value [[:rp [:= 0] {:x 0}] [:w :x 1]]}
//! {:process 1, :type :ok, :f :txn,  :value [[:delete :x] [:insert :z 2] [:rp :true {:z 2}]]}
//! ```
//!
//! Such a read shows the rows that match. It also shows of every other row of the file that it did not match,
//! and so which of its values it had, if only one does not match. Every row is a register that the transaction
//! read then. Where several values do not match, nobody knows which one was there: that is left out, and the
//! history cannot pass. An insert finds no row.
//!
//! Called by [`super`] alone.

use std::collections::BTreeMap;

use super::{history_of, initial, no_answer, text_key, whole_value};
use crate::history::Kind;
use crate::history::{History, HistoryError};
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::{Key, Op, Outcome, Reply, Step, StepReply, Transaction, Value};

const STEPS: &str =
    "steps such as [:r :x nil], [:w :x 1], [:insert :x 1], [:delete :x] or [:rp :true nil]";

/// What a row was and can have become. `nil` is that of one that is not there.
#[derive(Default)]
struct Row<'t> {
    first: Option<Edn<'t>>,
    written: Vec<Edn<'t>>,
}

/// What an answer says of the register of a row.
enum Seen {
    Held(Option<Value>),
    OneOfSeveral,
}

/// A history of rows.
pub(super) fn history(told: &[Told<'_>]) -> Result<History, HistoryError> {
    let mut rows: BTreeMap<Key, Row<'_>> = BTreeMap::new();
    let (opening, rest): (Vec<&Told<'_>>, Vec<&Told<'_>>) =
        told.iter().partition(|it| it.function == "init");
    for it in &opening {
        let Edn::Map(all) = &it.asked else {
            return Err(it.wrong("rows such as {:x 0}", &it.asked));
        };
        for (key, value) in *all {
            rows.entry(text_key(key)).or_default().first = Some(*value);
        }
    }
    for it in &rest {
        for step in steps(it)? {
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
                _ => return Err(it.wrong(STEPS, step)),
            }
        }
    }
    let mut doubt = None;
    let operations = rest.iter().map(|told| operation(told, &rows, &mut doubt));
    let operations = operations.collect::<Result<Vec<_>, _>>()?;
    let rest: Vec<Told<'_>> = rest.into_iter().copied().collect();
    let first = rows.iter().filter_map(|(key, row)| Some((key.clone(), row.first?)));
    let then: Vec<Step> = first.map(|(key, value)| Step::Write(key, whole_value(&value))).collect();
    let results = then.iter().map(|_| StepReply::Done).collect();
    let reply = Reply::Transacted { succeeded: true, results };
    let opening = Op::Transaction(Box::new(Transaction { then, ..Transaction::default() }));
    let mut history = history_of(Kind::RwRegister, &rest, operations);
    history.header.reads_by_condition = true;
    history.header.no_pass_reason = doubt;
    Ok(initial::behind([(opening, reply)].into_iter(), history))
}

/// The steps with their results, or as they were asked if there is no answer.
fn steps<'t>(told: &Told<'t>) -> Result<&'t [Edn<'t>], HistoryError> {
    match (told.asked, told.end) {
        (Edn::Sequence(asked), End::Ok(Edn::Sequence(done))) if asked.len() == done.len() => {
            Ok(done)
        }
        (_, End::Ok(other)) => Err(told.wrong("an answer to each step of its transaction", &other)),
        (Edn::Sequence(asked), _) => Ok(asked),
        (other, _) => Err(told.wrong(STEPS, &other)),
    }
}

/// A transaction and how it ended. `doubt` gets why something that it read is left out.
fn operation(
    told: &Told<'_>,
    rows: &BTreeMap<Key, Row<'_>>,
    doubt: &mut Option<String>,
) -> Result<(Op, Outcome), HistoryError> {
    let is_ok = matches!(told.end, End::Ok(_));
    let mut all: Vec<(Step, StepReply)> = Vec::new();
    let mut read = |all: &mut Vec<_>, key: &Key, seen: Seen| match seen {
        Seen::Held(_) if !is_ok => {}
        Seen::Held(value) => all.push((Step::Read(key.clone()), StepReply::Read(value))),
        Seen::OneOfSeveral => {
            doubt.get_or_insert_with(|| format!("an answer does not show which value {key} had"));
        }
    };
    let mut own: BTreeMap<Key, Edn<'_>> = BTreeMap::new();
    for step in steps(told)? {
        match step.items() {
            [what, condition, rest @ ..] if what.is_named("rp") => {
                let shown = match rest {
                    [Edn::Map(shown)] => *shown,
                    _ if is_ok => {
                        return Err(told.wrong("the rows that match, such as {:x 1}", step));
                    }
                    _ => continue,
                };
                for (key, row) in rows {
                    let seen = match shown.iter().find(|(shown, _)| text_key(shown) == *key) {
                        Some((_, value)) if matches(told, condition, value)? => row.held(value),
                        // No row can have had this value and matched.
                        Some((_, value)) => impossible(&format!("{value} for {condition}")),
                        None => row.unmatched(told, condition, own.get(key))?,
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
                let left = if value == Edn::Nil { deleted() } else { whole_value(&value) };
                own.insert(key.clone(), value);
                all.push((Step::Write(key, left), StepReply::Done));
            }
            _ => return Err(told.wrong(STEPS, step)),
        }
    }
    let (then, results) = all.into_iter().unzip();
    let outcome = match is_ok {
        true => Outcome::Ok(Reply::Transacted { succeeded: true, results }),
        false => no_answer(told),
    };
    Ok((Op::Transaction(Box::new(Transaction { then, ..Transaction::default() })), outcome))
}

/// What a register holds of which the row was deleted.
fn deleted() -> Value {
    Value::word("deleted")
}

/// What no register can have held.
fn impossible(what: &str) -> Seen {
    Seen::Held(Some(Value::word(what)))
}

impl<'t> Row<'t> {
    /// What the register held if the row had this value.
    fn held(&self, value: &Edn<'_>) -> Seen {
        if *value != Edn::Nil {
            return Seen::Held(Some(whole_value(value)));
        }
        match (self.written.contains(&Edn::Nil), self.first) {
            (false, None) => Seen::Held(None),
            (false, Some(_)) => impossible("absent"),
            (true, Some(_)) => Seen::Held(Some(deleted())),
            (true, None) => Seen::OneOfSeveral,
        }
    }

    /// What the register held if the row did not match a condition. `own` is what the transaction left there
    /// before.
    fn unmatched(
        &self,
        told: &Told<'_>,
        condition: &Edn<'_>,
        own: Option<&Edn<'t>>,
    ) -> Result<Seen, HistoryError> {
        let mut values = vec![self.first.unwrap_or(Edn::Nil)];
        values.extend(&self.written);
        if let Some(own) = own {
            values = vec![*own];
        }
        let mut unmatched: Vec<Edn<'_>> = Vec::new();
        for value in values {
            let is_new = !unmatched.contains(&value);
            if is_new && (value == Edn::Nil || !matches(told, condition, &value)?) {
                unmatched.push(value);
            }
        }
        Ok(match *unmatched {
            // It should have been there, whatever its value was.
            [] => impossible("absent"),
            [value] => self.held(&value),
            _ => Seen::OneOfSeveral,
        })
    }
}

/// Whether a value matches a condition: `:true`, `[:= 3]`, or `[:mod 2 1]` for odd numbers.
fn matches(told: &Told<'_>, condition: &Edn<'_>, value: &Edn<'_>) -> Result<bool, HistoryError> {
    match (condition.items(), value) {
        ([], _) if condition.is_named("true") => Ok(true),
        ([what, other], _) if what.is_named("=") => Ok(other == value),
        ([what, Edn::Int(by), Edn::Int(rest)], Edn::Int(number))
            if what.is_named("mod") && *by > 0 =>
        {
            Ok(number.rem_euclid(*by) == *rest)
        }
        _ => Err(told.wrong("a condition, :true, [:= 3] or [:mod 2 1]", condition)),
    }
}
