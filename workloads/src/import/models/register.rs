//! Imports the register histories of Jepsen and Knossos.
//!
//! ```text
//! {:process 0, :type :ok, :f :write,  :value 3}
//! {:process 1, :type :ok, :f :cas,    :value [3 4]}
//! {:process 2, :type :ok, :f :read,   :value [7 {:name "x"}]}      of the register 7
//! {:process 2, :type :ok, :f :delete, :value [7 nil]}
//! ```
//!
//! With several registers, `:key` names one, or the value is `[key value]` as with Jepsen's
//! `independent`.

use super::{Keys, no_answer, value_of};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::import::forms::Position;
use crate::import::options::{Choices, Pairs};
use crate::operation::{Consistency, Op, Outcome, Reason, Reply};

/// Converts register operations, and tracks how the file writes keys and values.
#[derive(Default)]
pub(super) struct RegisterConverter {
    /// The first operation with a key, and the first without one.
    keyed: Option<Position>,
    unkeyed: Option<Position>,
    /// Whether a read was invoked with a key, which shows that pairs begin with keys.
    asks_by_key: bool,
    /// The first line in which only a read's response has a key.
    key_in_answer: Option<u64>,
    writes_collections: bool,
    /// The error for the first read of a collection. It applies only if no collection is written.
    read_collection: Option<HistoryError>,
}

impl RegisterConverter {
    /// Converts an operation.
    pub(super) fn operation(
        &mut self,
        raw: &RawOperation<'_>,
        keys: &mut Keys,
        pairs: Pairs,
    ) -> Result<(Op, Outcome), HistoryError> {
        let (key, value) = self.split(raw, pairs)?;
        if value != Edn::Nil || raw.function != "read" && matches!(raw.end, Completion::Ok(_)) {
            let first = if key.is_some() { &mut self.keyed } else { &mut self.unkeyed };
            first.get_or_insert(raw.position);
        }
        let key = keys.or_only(key);
        let (op, reply) =
            match (raw.function, value_of(&value).filter(|_| raw.function != "delete")) {
                ("read", seen) => {
                    if value.has_parts() && self.read_collection.is_none() {
                        let expected = "a number, a word or nil as the value of a register";
                        self.read_collection = Some(raw.malformed(expected, &value));
                    }
                    (Op::Read { key, consistency: Consistency::Linearizable }, Reply::Read(seen))
                }
                ("write", Some(written)) => {
                    self.writes_collections |= value.has_parts();
                    (Op::Write { key, value: written }, Reply::Written)
                }
                ("write" | "delete", _) => (Op::Delete { key }, Reply::Deleted),
                ("cas", _) => {
                    let Edn::Sequence([from, to]) = value else {
                        return Err(raw.malformed("two values, [from to]", &value));
                    };
                    self.writes_collections |= to.has_parts();
                    let expect = value_of(from);
                    let value =
                        value_of(to).ok_or_else(|| raw.malformed("a value to set", &value))?;
                    let reply = Reply::Compared { swapped: true, observed: expect };
                    (Op::CompareAndSet { key, expect, value }, reply)
                }
                _ => {
                    let expected = "a function of a register: read, write, cas or delete";
                    return Err(raw.malformed(expected, &raw.argument));
                }
            };
        let outcome = match raw.end {
            Completion::Ok(Edn::Bool(false)) if raw.function == "cas" => {
                Outcome::Fail(Reason::new(Reason::MISMATCH))
            }
            Completion::Ok(_) => Outcome::Ok(reply),
            _ => no_answer(raw),
        };
        Ok((op, outcome))
    }

    /// Returns the key, if any, and the value that was written or read.
    fn split<'t>(
        &mut self,
        raw: &RawOperation<'t>,
        pairs: Pairs,
    ) -> Result<(Option<Edn<'t>>, Edn<'t>), HistoryError> {
        let seen = match raw.end {
            Completion::Ok(seen) => seen,
            _ => Edn::Nil,
        };
        if raw.key.is_some() || pairs == Pairs::Values {
            return Ok((raw.key, if raw.function == "read" { seen } else { raw.argument }));
        }
        Ok(match (raw.function, raw.argument, seen) {
            // For example `[key [version value]]`, which is not a register of plain values.
            ("read", Edn::Sequence([_, Edn::Sequence(parts)]), _) if parts.contains(&Edn::Nil) => {
                return Err(raw.malformed("nil or [key nil] as the value of a read", &raw.argument));
            }
            ("read", Edn::Sequence([key, _]), seen) => {
                self.asks_by_key = true;
                let value = if let Edn::Sequence([_, value]) = seen { *value } else { seen };
                (Some(*key), value)
            }
            ("read", _, Edn::Sequence([key, value])) => {
                if !raw.repeats_result {
                    self.key_in_answer.get_or_insert(raw.end_line());
                }
                (Some(*key), *value)
            }
            ("read", _, seen) => (None, seen),
            ("write" | "delete", Edn::Sequence([key, value]), _)
            | ("cas", Edn::Sequence([key, value @ Edn::Sequence([_, _])]), _) => {
                (Some(*key), *value)
            }
            ("delete", key, _) if key != Edn::Nil => (Some(key), Edn::Nil),
            (_, value, _) => (None, value),
        })
    }

    /// Runs the checks that need the whole file. Fails if only some operations have keys, or if
    /// reads return collections although no write has one.
    pub(super) fn finish(self, choices: &Choices<'_>) -> Result<(), HistoryError> {
        if let (Some(keyed), Some(unkeyed)) = (self.keyed, self.unkeyed) {
            return Err(keyed.malformed(format!(
                "expected a key in every operation or in none, but this one has a key and that of line {} \
                 has none; help: if [a b] is one value, say so with --pairs values",
                unkeyed.line
            )));
        }
        if let Some(line) = self.key_in_answer.filter(|_| !self.asks_by_key) {
            choices.ask::<Pairs>(line);
        }
        self.read_collection.filter(|_| !self.writes_collections).map_or(Ok(()), Err)
    }
}
