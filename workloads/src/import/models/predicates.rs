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

use super::{history_of, initial, outcome, text_key, value_or_nil};
use crate::history::{History, HistoryError, Kind};
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};

const STEPS: &str =
    "steps such as [:r :x nil], [:w :x 1], [:insert :x 1], [:delete :x] or [:rp :true nil]";

/// The values that a row can have. `nil` means absent.
#[derive(Default)]
struct Row<'t> {
    initial: Option<Edn<'t>>,
    written: Vec<Edn<'t>>,
}

/// The value that a response implies for a row's register.
enum RowValue {
    Held(Option<Value>),
    OneOfSeveral,
}

/// Converts transactions on rows to transactions on registers. A first pass collects every row and its
/// possible values, because a predicate read also says something about the rows that it did not return.
pub(super) fn history(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let (inits, transactions): (Vec<RawOperation<'_>>, Vec<RawOperation<'_>>) =
        raw.iter().copied().partition(|operation| operation.function == "init");
    let mut rows = initial_rows(&inits)?;
    for transaction in &transactions {
        add_rows(transaction, &mut rows)?;
    }

    // Set if an answer leaves the value of a row open. That read is dropped, so the history can still fail,
    // but not pass.
    let mut no_pass_reason = None;
    let mut operations = Vec::with_capacity(transactions.len());
    for transaction in &transactions {
        let converter = TransactionConverter::new(transaction, &rows, &mut no_pass_reason);
        operations.push(converter.convert()?);
    }

    let mut initial_writes = Vec::new();
    for (key, row) in &rows {
        if let Some(value) = &row.initial {
            initial_writes.push(Step::Write(key.clone(), value_or_nil(value)));
        }
    }

    let mut history = history_of(Kind::RwRegister, &transactions, operations);
    history.header.reads_by_condition = true;
    history.header.no_pass_reason = no_pass_reason;
    Ok(initial::prepend([initial::writes(initial_writes)], history))
}

/// Returns the rows that the `:init` operations create. One that failed creates none. One of unknown
/// outcome is an error, unless an acknowledged one creates the same rows.
fn initial_rows<'t>(inits: &[RawOperation<'t>]) -> Result<BTreeMap<Key, Row<'t>>, HistoryError> {
    let mut rows: BTreeMap<Key, Row<'t>> = BTreeMap::new();
    for init in inits.iter().filter(|init| init.end != Completion::Fail) {
        let Edn::Map(entries) = init.argument else {
            return Err(init.malformed("rows such as {:x 0}", &init.argument));
        };

        let is_acknowledged =
            inits.iter().any(|other| other.is_ok() && other.argument == init.argument);
        if !is_acknowledged {
            let what =
                "the outcome of this :init is unknown, so the first values of its rows are too";
            let help = "if it took effect, change its completion to :ok, and otherwise to :fail";
            return Err(init.position.malformed(what.to_string()).with_help(help));
        }

        for (key, value) in entries {
            let row = rows.entry(text_key(key)).or_default();
            row.initial = if *value == Edn::Nil { None } else { Some(*value) };
        }
    }
    Ok(rows)
}

/// Adds the rows that a transaction names, and the values that it writes to them.
fn add_rows<'t>(
    raw: &RawOperation<'t>,
    rows: &mut BTreeMap<Key, Row<'t>>,
) -> Result<(), HistoryError> {
    for step in steps(raw)? {
        match step.items() {
            // A predicate read, `[:rp condition rows]`, names the rows that it returned.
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
            _ => return Err(raw.malformed(STEPS, step)),
        }
    }
    Ok(())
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

/// Converts one transaction on rows to a transaction on registers.
struct TransactionConverter<'c, 't> {
    raw: &'c RawOperation<'t>,
    /// All rows of the history.
    rows: &'c BTreeMap<Key, Row<'t>>,
    /// Set if a read of the history had to be dropped.
    no_pass_reason: &'c mut Option<String>,
    /// The transaction's latest write to each row.
    own_writes: BTreeMap<Key, Edn<'t>>,
    converted: Vec<(Step, StepReply)>,
}

impl<'c, 't> TransactionConverter<'c, 't> {
    fn new(
        raw: &'c RawOperation<'t>,
        rows: &'c BTreeMap<Key, Row<'t>>,
        no_pass_reason: &'c mut Option<String>,
    ) -> Self {
        TransactionConverter {
            raw,
            rows,
            no_pass_reason,
            own_writes: BTreeMap::new(),
            converted: Vec::new(),
        }
    }

    /// Converts the transaction's steps on rows to reads and writes of registers, one register for each
    /// row. Returns them as a transaction, with its outcome.
    fn convert(mut self) -> Result<(Op, Outcome), HistoryError> {
        let raw = self.raw;
        for step in steps(raw)? {
            match step.items() {
                // A predicate read, `[:rp condition rows]`. Only an `:ok` transaction must have the rows.
                [what, condition, rest @ ..] if what.is_named("rp") => {
                    if let [Edn::Map(returned)] = rest {
                        self.read_by_condition(condition, returned)?;
                    } else if raw.is_ok() {
                        return Err(raw.malformed("the rows that match, such as {:x 1}", step));
                    }
                }
                [what, key, rest @ ..] if what.is_named("r") => {
                    self.read_row(&text_key(key), rest.first().unwrap_or(&Edn::Nil));
                }
                // `[:w key value]`, `[:insert key value]`, or `[:delete key]`, which writes nil.
                [what, key, rest @ ..] => {
                    let key = text_key(key);
                    // An insert shows that the row was absent, unless this transaction has changed it before.
                    if what.is_named("insert") && !self.own_writes.contains_key(&key) {
                        self.read_row(&key, &Edn::Nil);
                    }
                    self.write_row(key, rest.first().copied().unwrap_or(Edn::Nil));
                }
                _ => return Err(raw.malformed(STEPS, step)),
            }
        }

        let (then, results) = self.converted.into_iter().unzip();
        Ok((Op::transaction(then), outcome(raw, Reply::Transacted { succeeded: true, results })))
    }

    /// Converts a predicate read to a read of every row.
    fn read_by_condition(
        &mut self,
        condition: &Edn<'_>,
        returned: &[(Edn<'_>, Edn<'_>)],
    ) -> Result<(), HistoryError> {
        let rows = self.rows;
        for (key, row) in rows {
            let seen = match returned.iter().find(|(name, _)| text_key(name) == *key) {
                Some((_, value)) if matches(self.raw, condition, value)? => row.held(value),
                // A value that does not match cannot have been returned.
                Some((_, value)) => impossible(&format!("{value} for {condition}")),
                None => row.unmatched(self.raw, condition, self.own_writes.get(key))?,
            };
            self.read_register(key, seen);
        }
        Ok(())
    }

    fn read_row(&mut self, key: &Key, value: &Edn<'_>) {
        let seen = self.rows[key].held(value);
        self.read_register(key, seen);
    }

    /// Adds a read, unless the transaction has no answer or the value is not certain.
    fn read_register(&mut self, key: &Key, seen: RowValue) {
        match seen {
            RowValue::Held(_) if !self.raw.is_ok() => {}
            RowValue::Held(value) => {
                self.converted.push((Step::Read(key.clone()), StepReply::Read(value)))
            }
            RowValue::OneOfSeveral => {
                self.no_pass_reason.get_or_insert_with(|| {
                    format!("an answer does not show which value {key} had")
                });
            }
        }
    }

    /// Adds a write. A value of nil deletes the row.
    fn write_row(&mut self, key: Key, value: Edn<'t>) {
        let written = if value == Edn::Nil { deleted() } else { value_or_nil(&value) };
        self.own_writes.insert(key.clone(), value);
        self.converted.push((Step::Write(key, written), StepReply::Done));
    }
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

        // A row can be absent because it was not yet created, or because it was deleted.
        let is_ever_deleted = self.written.contains(&Edn::Nil);
        match (is_ever_deleted, self.initial) {
            (false, None) => RowValue::Held(None),
            (false, Some(_)) => impossible("absent"),
            (true, Some(_)) => RowValue::Held(Some(deleted())),
            (true, None) => RowValue::OneOfSeveral,
        }
    }

    /// Infers the value of a row that a predicate read did not return. The row was absent or did not match
    /// `condition`, so its value is known if only one of its possible values is like that. For example, if
    /// a row only ever holds 0 or 1, and `[:= 0]` did not return it, it held 1.
    ///
    /// `own` is the transaction's own earlier write to the row, which is then the only possible value.
    fn unmatched(
        &self,
        raw: &RawOperation<'_>,
        condition: &Edn<'_>,
        own: Option<&Edn<'t>>,
    ) -> Result<RowValue, HistoryError> {
        let mut possible = Vec::new();
        if let Some(own) = own {
            possible.push(*own);
        } else {
            possible.push(self.initial.unwrap_or(Edn::Nil));
            possible.extend_from_slice(&self.written);
        }

        // The distinct values that explain why the row was not returned. Nil stands for an absent row.
        let mut unmatched: Vec<Edn<'_>> = Vec::new();
        for value in possible {
            let is_new = !unmatched.contains(&value);
            if is_new && (value == Edn::Nil || !matches(raw, condition, &value)?) {
                unmatched.push(value);
            }
        }

        Ok(match *unmatched {
            // Every possible value matches, so the row should have been returned. A read of a value that
            // was never written makes the checker report this.
            [] => impossible("absent"),
            // For nil, `held` decides whether the row was not yet created or was deleted, if it can.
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
