//! Elements in the order of their insertion, as the tests around Jepsen write them:
//!
//! ```text
//! {:process 0, :type :ok, :f :write, :value 2}
//! {:process 1, :type :ok, :f :read,  :value [1 2]}
//! ```
//!
//! These are `causal-reverse`, and with a key before each value `comments` of CockroachDB and TiDB. Their test
//! `sequential` inserts several rows for each write, one after the other, and looks for them in the opposite
//! order, for `nil` where there was none:
//!
//! ```text
//! {:process 0, :type :ok, :f :write, :value 7}
//! {:process 1, :type :ok, :f :read,  :value [7 [nil "7_1" "7_0"]]}
//! ```
//!
//! There a row that came later was looked for earlier, so what was found is a beginning of the rows, as if all
//! had been looked for at once. Called by [`super`] alone.

use bumpalo::Bump;
use rustc_hash::FxHashMap;

use super::{KEY, history_of, no_answer, prefix, whole_value};
use crate::history::Kind;
use crate::history::{History, HistoryError};
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::{Consistency, Key, Op, Outcome, Reply};

/// Whether several values were written and every read lists values. A single write could as well be of
/// a register that was read wrongly.
pub(super) fn is_told(told: &[Told<'_>]) -> bool {
    let is_known = |it: &Told<'_>| match (it.function, &it.end) {
        ("write", _) => !matches!(unkeyed(&it.asked).1, Edn::Nil | Edn::Sequence(_) | Edn::Map(_)),
        ("read", End::Ok(seen)) => *seen == Edn::Nil || listed(it).is_some(),
        (function, _) => function == "read",
    };
    // Where writes have keys and a read asks for none, its pair is a key and a value.
    let is_keyed = |told: &Told<'_>| told.function == "write" && unkeyed(&told.asked).0.is_some();
    let has_no_key = |told: &Told<'_>| told.asked == Edn::Nil && listed(told).is_some();
    told.iter().filter(|it| it.function == "write").count() > 1
        && !(told.iter().any(is_keyed) && told.iter().any(has_no_key))
        && told.iter().any(|it| listed(it).is_some())
        && told.iter().all(is_known)
}

/// A history of sets.
pub(super) fn history<'f>(told: &[Told<'f>], arena: &'f Bump) -> Result<History, HistoryError> {
    let rows = told.iter().filter_map(rows).map(<[_]>::len).max();
    let expanded = rows.map(|rows| one_by_one(told, rows, arena));
    let told = expanded.as_deref().unwrap_or(told);
    let operations = told.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    Ok(history_of(Kind::InsertionOrder, told, operations))
}

/// A value behind the key of its set, if it has one.
fn unkeyed<'t, 'f>(value: &'t Edn<'f>) -> (Option<&'t Edn<'f>>, &'t Edn<'f>) {
    match value {
        Edn::Sequence(pair) if pair.len() == 2 => (Some(&pair[0]), &pair[1]),
        value => (None, value),
    }
}

/// What a read listed, of the set that it asked for.
fn listed<'f>(told: &Told<'f>) -> Option<&'f [Edn<'f>]> {
    let End::Ok(seen) = &told.end else { return None };
    let seen = if told.asked == Edn::Nil { seen } else { unkeyed(seen).1 };
    match seen {
        Edn::Sequence(elements) if told.function == "read" => Some(*elements),
        _ => None,
    }
}

/// The rows that were looked for one by one, if a read asked for a key alone.
fn rows<'f>(told: &Told<'f>) -> Option<&'f [Edn<'f>]> {
    let is_key = !matches!(told.asked, Edn::Nil | Edn::Sequence(_) | Edn::Map(_));
    listed(told).filter(|_| is_key)
}

/// Makes an operation for each row that was inserted.
fn one_by_one<'f>(told: &[Told<'f>], rows: usize, arena: &'f Bump) -> Vec<Told<'f>> {
    // How many rows somebody found of each key. All but the last of them had been acknowledged.
    let mut found: FxHashMap<String, usize> = FxHashMap::default();
    for it in told {
        let first = self::rows(it).and_then(|rows| rows.iter().position(|row| *row != Edn::Nil));
        if let Some(first) = first {
            let found = found.entry(it.asked.to_string()).or_default();
            *found = (*found).max(rows - first);
        }
    }
    // Room for the beginnings and ends of all rows behind the beginning of their write.
    let room = 2 * rows as u64 + 1;
    let mut all = Vec::new();
    for it in told {
        let keyed = |value| Edn::Sequence(arena.alloc([it.asked, value]));
        let row = |row: usize| Edn::Text(arena.alloc_str(&format!("{}_{row}", it.asked)));
        let (began, ended) = (it.began * room, it.ended.map(|ended| ended * room));
        if it.function != "write" {
            let end = match self::rows(it) {
                Some(rows) => {
                    let found = rows.iter().rev().enumerate().filter(|(_, row)| **row != Edn::Nil);
                    let found: Vec<Edn<'_>> = found.map(|(place, _)| row(place)).collect();
                    End::Ok(keyed(Edn::Sequence(arena.alloc_slice_copy(&found))))
                }
                None => it.end,
            };
            all.push(Told { asked: keyed(Edn::Nil), end, began, ended, ..*it });
            continue;
        }
        let found = found.get(&it.asked.to_string()).copied().unwrap_or(0);
        for place in 0..rows {
            let asked = keyed(row(place));
            let end = match &it.end {
                End::Ok(_) => End::Ok(asked),
                _ if place + 1 < found => End::Ok(asked),
                End::Fail if found == 0 => End::Fail,
                _ => End::Info,
            };
            let began = began + 2 * place as u64 + 1;
            let ended = (end != End::Info).then_some(began + 1);
            all.push(Told { asked, end, began, ended, ..*it });
        }
    }
    all
}

fn operation(told: &Told<'_>) -> Result<(Op, Outcome), HistoryError> {
    let name = |key: Option<&Edn<'_>>| match key {
        Some(key) => prefix(&super::text(key)),
        None => prefix(KEY),
    };
    let (op, reply) = match told.function {
        "write" | "add" => {
            let (key, value) = unkeyed(&told.asked);
            let value = match value {
                Edn::Nil => return Err(told.wrong("an element to insert", value)),
                value => whole_value(value),
            };
            let key = Key::new(format!("{}{value}", name(key)));
            (Op::Write { key, value }, Some(Reply::Written))
        }
        "read" => {
            let key = unkeyed(&told.asked).0;
            let seen = match &told.end {
                End::Ok(Edn::Nil) => Some(Vec::new()),
                End::Ok(seen) => match listed(told) {
                    Some(elements) => Some(elements.iter().map(whole_value).collect()),
                    None => return Err(told.wrong("the elements that were read", seen)),
                },
                _ => None,
            };
            let prefix = Key::new(name(key));
            let op = Op::List { prefix, consistency: Consistency::Linearizable };
            (op, seen.map(Reply::Listed))
        }
        _ => {
            let expected = "a function of elements that are inserted: write or read";
            return Err(told.wrong(expected, &told.asked));
        }
    };
    let outcome = match (&told.end, reply) {
        (End::Ok(_), Some(reply)) => Outcome::Ok(reply),
        _ => no_answer(told),
    };
    Ok((op, outcome))
}
