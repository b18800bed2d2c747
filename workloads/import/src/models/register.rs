//! Imports Jepsen's and Knossos's register histories.
//!
//! ```text
//! {:process 0, :type :ok, :f :write,  :value 3}
//! {:process 1, :type :ok, :f :cas,    :value [3 4]}
//! {:process 2, :type :ok, :f :read,   :value [7 {:name "x"}]}      reads register 7
//! {:process 2, :type :ok, :f :delete, :value [7 nil]}
//! ```
//!
//! With several registers, `:key` names one, or the value is `[key value]` as with Jepsen's
//! `independent`.

use splitbrain_history::operation::{Consistency, Key, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::{History, HistoryError};

use super::{Keys, initial, outcome, value_of, value_or_nil};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};
use crate::fields::is_one_of;
use crate::forms::Position;
use crate::options::{Choices, Pairs};

/// Converts register operations, and tracks how the file represents keys and values.
#[derive(Default)]
pub(super) struct RegisterConverter {
    /// The first operation with a key, and the first without one.
    keyed: Option<Position>,
    unkeyed: Option<Position>,
    /// Whether a read was invoked with a key, which shows that pairs begin with keys.
    asks_by_key: bool,
    /// The first line where a read's response has a key but its request doesn't.
    key_in_answer: Option<u64>,
    writes_collections: bool,
    /// The error for the first read that returned a collection. We only report it if nobody writes
    /// a collection.
    read_collection: Option<HistoryError>,
}

impl RegisterConverter {
    /// Converts a register read, write, delete or compare-and-set, and returns it with its outcome.
    /// `pairs` says whether `[a b]` is a key and a value. Also records how the file represents keys
    /// and values, which `finish` checks.
    pub(super) fn operation(
        &mut self,
        raw: &RawOperation<'_>,
        keys: &mut Keys,
        pairs: Pairs,
    ) -> Result<(Op, Outcome), HistoryError> {
        let (key, value) = self.split(raw, pairs)?;
        if key.is_none() && pairs == Pairs::Keys {
            expect_no_hidden_key(raw, value)?;
        }
        self.record_use_of_key(raw, key.is_some(), value);

        // In a file without keys, all operations are on one register.
        let key = keys.or_only(key);
        let (op, reply) = match (raw.function, value_of(&value)) {
            ("read", seen) => {
                self.record_read(raw, value);
                (Op::Read { key, consistency: Consistency::Linearizable }, Reply::Read(seen))
            }
            ("write", Some(written)) => {
                self.writes_collections |= value.has_parts();
                (Op::Write { key, value: written }, Reply::Written)
            }
            // A write of nil is a delete.
            ("write" | "delete", _) => (Op::Delete { key }, Reply::Deleted),
            ("cas", _) => self.compare_and_set(raw, key, value)?,
            _ => {
                let expected = "a register function: read, write, cas or delete";
                return Err(raw.malformed(expected, &raw.argument));
            }
        };

        // `:ok` with `false` means that the comparison failed, so nothing was written.
        if raw.function == "cas" && raw.end == Completion::Ok(Edn::Bool(false)) {
            return Ok((op, Outcome::Fail(Reason::new(Reason::MISMATCH))));
        }
        Ok((op, outcome(raw, reply)))
    }

    /// Remembers the first operation with a key and the first without, so that a file with both can be
    /// rejected. Only an operation with a value, or an acknowledged update, shows which form the file uses.
    fn record_use_of_key(&mut self, raw: &RawOperation<'_>, has_key: bool, value: Edn<'_>) {
        let is_acknowledged_update = raw.function != "read" && raw.is_ok();
        if value != Edn::Nil || is_acknowledged_update {
            let first = if has_key { &mut self.keyed } else { &mut self.unkeyed };
            first.get_or_insert(raw.position);
        }
    }

    /// Prepares an error if this is the first read that returned a collection.
    fn record_read(&mut self, raw: &RawOperation<'_>, seen: Edn<'_>) {
        if seen.has_parts() && self.read_collection.is_none() {
            let expected = "a number, a word or nil as the value of a register";
            self.read_collection = Some(raw.malformed(expected, &seen));
        }
    }

    fn compare_and_set(
        &mut self,
        raw: &RawOperation<'_>,
        key: Key,
        pair: Edn<'_>,
    ) -> Result<(Op, Reply), HistoryError> {
        let Edn::Sequence([from, to]) = pair else {
            return Err(raw.malformed("two values, [from to]", &pair));
        };
        self.writes_collections |= to.has_parts();

        let expect = value_of(from);
        let value = value_or_nil(to);
        let reply = Reply::Compared { swapped: true, observed: expect };
        Ok((Op::CompareAndSet { key, expect, value }, reply))
    }

    /// Returns the key, if any, and the value that was written or read.
    fn split<'t>(
        &mut self,
        raw: &RawOperation<'t>,
        pairs: Pairs,
    ) -> Result<(Option<Edn<'t>>, Edn<'t>), HistoryError> {
        let seen = raw.answer().unwrap_or(Edn::Nil);
        let has_second_key =
            raw.function == "read" && !raw.repeats_result && raw.argument.split_key().0.is_some();
        if raw.key.is_some() && has_second_key {
            return Err(raw.malformed("either :key or [key nil], not both", &raw.argument));
        }
        if raw.key.is_some() || pairs == Pairs::Values {
            return Ok((raw.key, if raw.function == "read" { seen } else { raw.argument }));
        }

        Ok(match (raw.function, raw.argument) {
            ("read", _) => self.split_read(raw, seen)?,
            ("write" | "delete", Edn::Sequence([key, value]))
            | ("cas", Edn::Sequence([key, value @ Edn::Sequence([_, _])])) => (Some(*key), *value),
            ("delete", key) if key != Edn::Nil => (Some(key), Edn::Nil),
            (_, value) => (None, value),
        })
    }

    /// Returns a read's key and value. The key comes from the request, or else from the response
    /// `seen`.
    fn split_read<'t>(
        &mut self,
        raw: &RawOperation<'t>,
        seen: Edn<'t>,
    ) -> Result<(Option<Edn<'t>>, Edn<'t>), HistoryError> {
        let (requested_key, placeholder) = raw.argument.split_key();
        let (answered_key, value) = seen.split_key();

        if requested_key.is_some() {
            // For example `[key [version value]]`, which isn't a plain register.
            if placeholder.items().contains(&Edn::Nil) {
                return Err(raw.malformed("nil or [key nil] as the value of a read", &raw.argument));
            }
            self.asks_by_key = true;
            return Ok((requested_key, value));
        }

        if answered_key.is_some() && !raw.repeats_result {
            self.key_in_answer.get_or_insert(raw.end_line());
        }
        Ok((answered_key, value))
    }

    /// Runs the checks that need the whole file. Fails if only some operations have keys, or if
    /// reads return collections although no write has one.
    pub(super) fn finish(self, choices: &Choices<'_>) -> Result<(), HistoryError> {
        if let (Some(keyed), Some(unkeyed)) = (self.keyed, self.unkeyed) {
            let what = format!(
                "expected a key in every operation or in none, but this one has a key and the one \
                 on line {} has none",
                unkeyed.line
            );
            let help = "if [a b] is one value, say so with --pairs values";
            return Err(keyed.malformed(what).with_help(help));
        }

        if let Some(line) = self.key_in_answer
            && !self.asks_by_key
        {
            choices.ask::<Pairs>(line);
        }

        match self.read_collection {
            Some(error) if !self.writes_collections => Err(error),
            _ => Ok(()),
        }
    }
}

/// Fails if an operation without a key seems to name its register some other way: in a field inside
/// its value, or as a read's argument. Checking several registers as one would fail a correct
/// store.
fn expect_no_hidden_key(raw: &RawOperation<'_>, value: Edn<'_>) -> Result<(), HistoryError> {
    let names_key = |(field, _): &(Edn<'_>, Edn<'_>)| matches!(field, Edn::Keyword(name) | Edn::Text(name) if is_one_of(name.as_bytes(), &KEY_FIELDS));
    let has_key_field = matches!(value, Edn::Map(fields) if fields.iter().any(names_key));
    // Knossos allows a number as a placeholder for the result.
    let has_argument =
        raw.function == "read" && raw.is_ok() && !matches!(raw.argument, Edn::Nil | Edn::Int(_));
    if !has_key_field && !has_argument {
        return Ok(());
    }

    let suspect = if has_key_field { value } else { raw.argument };
    let error = raw.malformed("a register's key as :key or in a pair [key value]", &suspect);
    Err(error.with_help("if the file has only one register, add --pairs values"))
}

/// Field names inside a value that may identify a register.
const KEY_FIELDS: [&str; 5] = ["key", "k", "id", "register", "path"];

/// Prepends the initial value. Our compare-and-set can't delete, so if one sets nil, we treat nil
/// as an ordinary value throughout the history.
pub(super) fn with_initial(history: History, initial: Option<Value>) -> History {
    let nil = value_or_nil(&Edn::Nil);
    if !history
        .operations
        .iter()
        .any(|swap| matches!(swap.op, Op::CompareAndSet { value, .. } if value == nil))
    {
        return initial::prepend_to_all_keys(history, initial);
    }

    let mut operations = history.operations.into_vec();
    for operation in &mut operations {
        match &mut operation.op {
            Op::CompareAndSet { expect, .. } => *expect = expect.or(Some(nil)),
            Op::Delete { key } => operation.op = Op::Write { key: key.clone(), value: nil },
            _ => {}
        }
        match &mut operation.outcome {
            Outcome::Ok(Reply::Read(seen) | Reply::Compared { observed: seen, .. }) => {
                *seen = seen.or(Some(nil))
            }
            Outcome::Ok(reply @ Reply::Deleted) => *reply = Reply::Written,
            _ => {}
        }
    }
    initial::prepend_to_all_keys(
        super::history(history.header.kind, operations),
        initial.or(Some(nil)),
    )
}
