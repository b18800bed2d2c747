//! Registers, as Jepsen and Knossos write them:
//!
//! ```text
//! {:process 0, :type :ok, :f :write,  :value 3}
//! {:process 1, :type :ok, :f :cas,    :value [3 4]}
//! {:process 2, :type :ok, :f :read,   :value [7 {:name "x"}]}      of the register 7
//! {:process 2, :type :ok, :f :delete, :value [7 nil]}
//! ```
//!
//! One of many registers is named by `:key` or, as Jepsen's `independent` does, by a value `[key value]`.

use super::{Keys, no_answer, value_of};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::import::forms::Place;
use crate::import::options::{Choices, Pairs};
use crate::operation::{Consistency, Op, Outcome, Reason, Reply};

/// What the operations so far have shown of the form of keys and values.
#[derive(Default)]
pub(super) struct Registers {
    /// The first operation with a key, and the first without one.
    keyed: Option<Place>,
    unkeyed: Option<Place>,
    /// Whether a read was invoked with a key, which shows that pairs begin with keys.
    asks_by_key: bool,
    /// The first line in which only the answer to a read has a key.
    key_in_answer: Option<u64>,
    writes_collections: bool,
    /// The error for the first read of a collection, unless collections are written.
    read_collection: Option<HistoryError>,
}

impl Registers {
    /// An operation and how it ended.
    pub(super) fn operation(
        &mut self,
        told: &Told<'_>,
        keys: &mut Keys,
        pairs: Pairs,
    ) -> Result<(Op, Outcome), HistoryError> {
        let (key, value) = self.split(told, pairs)?;
        if value != Edn::Nil || told.function != "read" && matches!(told.end, End::Ok(_)) {
            let first = if key.is_some() { &mut self.keyed } else { &mut self.unkeyed };
            first.get_or_insert(told.place);
        }
        let key = keys.or_only(key);
        let (op, reply) =
            match (told.function, value_of(&value).filter(|_| told.function != "delete")) {
                ("read", seen) => {
                    if value.has_parts() && self.read_collection.is_none() {
                        let expected = "a number, a word or nil as the value of a register";
                        self.read_collection = Some(told.wrong(expected, &value));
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
                        return Err(told.wrong("two values, [from to]", &value));
                    };
                    self.writes_collections |= to.has_parts();
                    let expect = value_of(from);
                    let value = value_of(to).ok_or_else(|| told.wrong("a value to set", &value))?;
                    let reply = Reply::Compared { swapped: true, observed: expect };
                    (Op::CompareAndSet { key, expect, value }, reply)
                }
                _ => {
                    let expected = "a function of a register: read, write, cas or delete";
                    return Err(told.wrong(expected, &told.asked));
                }
            };
        let outcome = match told.end {
            End::Ok(Edn::Bool(false)) if told.function == "cas" => {
                Outcome::Fail(Reason::new(Reason::MISMATCH))
            }
            End::Ok(_) => Outcome::Ok(reply),
            _ => no_answer(told),
        };
        Ok((op, outcome))
    }

    /// The key, if there is one, and the value that was written or read.
    fn split<'t>(
        &mut self,
        told: &Told<'t>,
        pairs: Pairs,
    ) -> Result<(Option<Edn<'t>>, Edn<'t>), HistoryError> {
        let seen = match told.end {
            End::Ok(seen) => seen,
            _ => Edn::Nil,
        };
        if told.key.is_some() || pairs == Pairs::Values {
            return Ok((told.key, if told.function == "read" { seen } else { told.asked }));
        }
        Ok(match (told.function, told.asked, seen) {
            // Such as `[key [version value]]`, which is no register of plain values.
            ("read", Edn::Sequence([_, Edn::Sequence(parts)]), _) if parts.contains(&Edn::Nil) => {
                return Err(told.wrong("nil or [key nil] as the value of a read", &told.asked));
            }
            ("read", Edn::Sequence([key, _]), seen) => {
                self.asks_by_key = true;
                let value = if let Edn::Sequence([_, value]) = seen { *value } else { seen };
                (Some(*key), value)
            }
            ("read", _, Edn::Sequence([key, value])) => {
                if !told.repeats_result {
                    self.key_in_answer.get_or_insert(told.end_line());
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

    /// Checks what only the whole file shows.
    ///
    /// # Errors
    ///
    /// If only some operations have keys, or if reads return collections that no write has.
    pub(super) fn finish(self, choices: &Choices<'_>) -> Result<(), HistoryError> {
        if let (Some(keyed), Some(unkeyed)) = (self.keyed, self.unkeyed) {
            return Err(keyed.wrong(format!(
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
