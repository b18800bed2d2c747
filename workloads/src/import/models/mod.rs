//! Converts [`RawOperation`]s to a [`ParsedHistory`], with one submodule for each model.
//!
//! | format | file | initial value of a register |
//! |---|---|---|
//! | `knossos` | one EDN vector or list of events | 0, unless a read finds it absent |
//! | `jepsen-edn`, `jepsen-log` | a sequence of events | absent |
//! | `jepsen-json` | JSON events, in an array or in sequence | absent |
//! | `porcupine-kv` | EDN events with `:key`: get, put and append of strings | the empty string |
//!
//! In all formats, `:fail` means that the operation had no effect, and reveals nothing about the
//! state, even for a compare-and-set. `:info` and unfinished operations may have taken effect.
//! Unless `--model` is given, the functions in the file determine the model.

mod bank;
mod collector;
mod counter;
mod ids;
mod initial;
mod insertion_order;
mod jobs;
mod list_append;
mod log;
mod monotonic;
mod mutex;
mod objects;
mod predicates;
mod queue;
mod register;
mod rw_register;
mod set;
mod watches;

use std::io::BufRead;
use std::sync::Arc;

use self::collector::{CollectedOperations, Collector};
use super::answers::{are_steps, is_step};
use super::edn::{Edn, Notation};
use super::events::{self, Completion, FileSummary, RawOperation};
use super::options::{Choices, NilRead};
use crate::checker::final_state::final_reads::{FinalOutcome, UnansweredFinals};
use crate::history::{
    Header, History, HistoryError, Kind, Micros, Operation, OperationId, Operations, Timestamp,
};
use crate::import::{Calls, Format, ModelName, ParsedHistory, Remark};
use crate::model::ONLY_KEY;
use bumpalo::Bump;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::model::key_value::{self, KeyValue};
use crate::model::{Call, CallOf, Model};
use crate::operation::{Key, Op, Outcome, Reason, Value};

/// Reads a file of events. Returns the history and the exact format, and adds remarks on its
/// interpretation.
pub(crate) fn read(
    input: impl BufRead,
    notation: Notation,
    choices: &Choices<'_>,
    remarks: &mut Vec<Remark>,
) -> Result<(ParsedHistory, Format), HistoryError> {
    let initial = choices.options.initial.as_deref();
    let arena = Bump::new();
    let mut collector = Collector::new(choices, &arena);
    let events = events::read(input, notation, choices, |raw| collector.take(raw))?;
    let FileSummary { are_enclosed, cut_off, remarks: found, renumbering, answers } = events;
    remarks.extend(found);
    let CollectedOperations { model, mut raw, operations, mut keys, is_elle } =
        collector.finish(&renumbering)?;
    let format = choices.options.format.unwrap_or(match (notation, model, are_enclosed) {
        (Notation::Json, ..) => Format::JepsenJson,
        (Notation::Log, ..) => Format::JepsenLog,
        (_, ModelName::KeyValue, _) => Format::PorcupineKv,
        (_, _, true) => Format::Knossos,
        (_, _, false) => Format::JepsenEdn,
    });
    let has_initial_value = {
        use ModelName::{Bank, BankWithDebts, Counter, KeyValue, MultiRegister, Mutex, Register};
        [Register, KeyValue, MultiRegister, Mutex, Bank, BankWithDebts, Counter].contains(&model)
    };
    if initial.is_some() && !has_initial_value {
        let what =
            format!("the model {} always begins empty; help: leave out --initial", model.name());
        return Err(incompatible(what));
    }
    if model != ModelName::KeyValue {
        objects::expect_one(model, &raw)?;
    }
    // Knossos initializes registers to 0, but enclosing brackets alone do not prove that a file is
    // from Knossos. With Elle's short step names, an unwritten key reads as nil.
    let is_knossos = choices.options.format == Some(Format::Knossos) && !is_elle;
    let of_registers =
        || initial::of_registers(&operations, is_knossos, answers.nil_read.is_some(), choices);
    let initial = match model {
        ModelName::Register | ModelName::MultiRegister => initial.or_else(of_registers),
        _ => initial,
    };
    let nil_read = match model {
        // If keys are deleted, a nil read shows the deletion.
        _ if answers.has_deletes => None,
        ModelName::Register
            if answers.has_values && !is_knossos && initial::value(initial).is_none() =>
        {
            answers.nil_read.and_then(|_| initial::late_nil_read(&operations))
        }
        _ => answers.nil_read,
    };
    if let Some(line) = nil_read {
        // If all reads are nil, even a pass depends on their meaning.
        choices.ask_with::<NilRead>(line, answers.has_values);
    }
    if answers.show_nothing() {
        let why = "clients asked what is there and no answer showed it, so nothing can be checked";
        remarks.push(Remark::NoPass(why.to_string()));
    }
    if let Some(line) = answers.unknown_effect() {
        remarks.push(Remark::NoProof(format!(
            "the operation of line {line} has an unknown outcome and does not say what it wrote"
        )));
    }
    match model {
        ModelName::FifoQueue | ModelName::UnorderedQueue => queue::empty_as_nil(&mut raw),
        ModelName::UniqueIds => remarks.extend(ids::no_pass_reason(&raw).map(Remark::NoPass)),
        _ => {}
    }
    let parsed = match model {
        ModelName::Register => {
            let history = history(Kind::Register, operations);
            ParsedHistory::Operations(initial::with(history, initial::value(initial)))
        }
        ModelName::KeyValue => {
            let model = KeyValue { initial: Arc::from(initial.unwrap_or_default()) };
            ParsedHistory::KeyValue(calls(model, &raw, |raw| key_value_call(raw, &mut keys))?)
        }
        ModelName::MultiRegister => {
            let history = history(Kind::RwRegister, operations);
            ParsedHistory::Operations(rw_register::with_initial(history, initial)?)
        }
        ModelName::Predicate => ParsedHistory::Operations(predicates::history(&raw)?),
        ModelName::Mutex => {
            let held = match initial {
                None | Some("free") => false,
                Some("held") => true,
                Some(other) => {
                    return Err(initial::invalid_value("free or held, for a mutex", other));
                }
            };
            ParsedHistory::Mutex(mutex::history(&raw, held)?)
        }
        ModelName::ListAppend => ParsedHistory::Operations(history(Kind::Append, operations)),
        ModelName::Set => {
            for raw in &mut raw {
                raw.function = match raw.function {
                    "write" => "add",
                    "delete" => "remove",
                    other => other,
                };
            }
            set::parsed(&raw, &mut keys)?
        }
        ModelName::UniqueIds => {
            let operations = raw.iter().map(ids::operation).collect::<Result<Vec<_>, _>>()?;
            ParsedHistory::Operations(history_of(Kind::UniqueIds, &raw, operations))
        }
        ModelName::Bank => ParsedHistory::Operations(bank::with_opening(
            history(Kind::SolventBank, operations),
            initial,
            remarks,
        )?),
        ModelName::BankWithDebts => ParsedHistory::Operations(bank::with_opening(
            history(Kind::Bank, operations),
            initial,
            remarks,
        )?),
        ModelName::Monotonic => ParsedHistory::Operations(monotonic::history(&raw, remarks)?),
        ModelName::Counter => ParsedHistory::Counter(counter::history(&raw, initial, &mut keys)?),
        ModelName::FifoQueue => ParsedHistory::Operations(queue::in_order(&raw)?),
        ModelName::UnorderedQueue => ParsedHistory::UnorderedQueue(queue::in_any_order(&raw)?),
        ModelName::InsertionOrder => {
            ParsedHistory::Operations(insertion_order::history(&raw, &arena)?)
        }
        ModelName::Log => ParsedHistory::Log(log::history(&raw)?),
        ModelName::Jobs => {
            let operations = raw.iter().filter_map(|raw| jobs::operation(raw).transpose());
            ParsedHistory::Jobs(operations.collect::<Result<_, _>>()?)
        }
        ModelName::Watch => {
            let operations = raw.iter().map(watches::operation).collect::<Result<_, _>>()?;
            ParsedHistory::Watch(operations)
        }
    };
    let parsed = match cut_off {
        None => parsed,
        Some(error) => {
            remarks.push(Remark::CutOff(error.to_string()));
            parsed.into_truncated().ok_or(error)?
        }
    };
    Ok((parsed, format))
}

/// Infers the model from the function names, and from the values where names such as `read` and
/// `add` are ambiguous.
fn model_of(raw: &[RawOperation<'_>]) -> Result<ModelName, HistoryError> {
    if raw.iter().any(|op| matches!(op.function, "watch" | "final-watch")) {
        return Ok(ModelName::Watch);
    }
    if raw.iter().any(|op| op.function == "init" || has_step(op, &["rp"])) {
        return Ok(ModelName::Predicate);
    }
    let mut named = raw.iter().filter(|raw| !matches!(raw.function, "read" | "delete"));
    let Some(first) = named.next() else {
        return Ok(if raw.iter().any(is_transaction) {
            ModelName::MultiRegister
        } else if raw.iter().any(reads_zeros) {
            ModelName::Monotonic
        } else if raw.iter().any(|op| matches!(op.end, Completion::Ok(Edn::Map(_)))) {
            ModelName::Bank
        } else if raw.iter().any(reads_all) {
            ModelName::Set
        } else {
            ModelName::Register
        });
    };
    Ok(match first.function {
        "txn" if raw.iter().any(|op| has_step(op, &["send", "poll"])) => ModelName::Log,
        "txn" if raw.iter().any(|op| has_step(op, &["append"]) || reads_list(op)) => {
            ModelName::ListAppend
        }
        "txn" | "insert" => ModelName::MultiRegister,
        "write" if raw.iter().any(is_transaction) => ModelName::MultiRegister,
        "write" if insertion_order::matches_model(raw) => ModelName::InsertionOrder,
        "write" | "cas" => ModelName::Register,
        "get" | "put" | "append" => ModelName::KeyValue,
        "acquire" | "release" => ModelName::Mutex,
        "transfer" => ModelName::Bank,
        "enqueue" | "dequeue" | "drain" => ModelName::UnorderedQueue,
        "remove" => ModelName::Set,
        "generate" => ModelName::UniqueIds,
        "inc" => ModelName::Monotonic,
        "send" | "poll" | "assign" | "subscribe" | "crash" | "debug-topic-partitions" => {
            ModelName::Log
        }
        "add-job" | "submit" | "run-job" | "run" => ModelName::Jobs,
        "add" if counter::matches_model(raw) => ModelName::Counter,
        "add" => ModelName::Set,
        other => {
            return Err(first.position.malformed(format!(
                "expected a function of a known model (read, write, cas, delete; get, put, append; txn; init; insert; \
                 acquire, release; add, broadcast, remove; transfer; inc; enqueue, dequeue, drain; generate; send, \
                 poll; add-job, run-job; watch), got :{other}"
            )));
        }
    })
}

/// Returns whether an operation read a collection, possibly after a key.
fn reads_all(raw: &RawOperation<'_>) -> bool {
    let Completion::Ok(Edn::Sequence(seen)) = &raw.end else { return false };
    match &raw.argument {
        Edn::Nil => true,
        Edn::Sequence(items) if items.len() == 2 => {
            matches!(seen, [_, Edn::Sequence(_)])
        }
        _ => false,
    }
}

/// Returns whether an operation read a map of zeros. Those are counters, since a bank has money.
fn reads_zeros(raw: &RawOperation<'_>) -> bool {
    let Completion::Ok(Edn::Map(seen)) = &raw.end else { return false };
    !seen.is_empty() && seen.iter().all(|(_, value)| *value == Edn::Int(0))
}

/// Returns whether a step of the transaction returned a list.
fn reads_list(raw: &RawOperation<'_>) -> bool {
    let Completion::Ok(Edn::Sequence(steps)) = &raw.end else { return false };
    steps.iter().any(|step| {
        matches!(step, Edn::Sequence(parts)
            if matches!(parts, [_, _, Edn::Sequence(_)]))
    })
}

/// Returns whether the operation is a transaction on registers or lists.
fn is_transaction(raw: &RawOperation<'_>) -> bool {
    are_steps(&raw.argument)
}

/// Returns whether the operation has a step with one of these names.
fn has_step(raw: &RawOperation<'_>, names: &[&str]) -> bool {
    raw.argument.items().iter().any(|step| is_step(step, names))
}

/// Builds a history from operations in invocation order.
fn history(kind: Kind, operations: Vec<Operation>) -> History {
    let header = Header::new(kind, 0);
    History { header, operations: Operations::in_order(operations), complete: true }
}

/// Builds a history from raw operations and their conversions.
fn history_of(kind: Kind, raw: &[RawOperation<'_>], encoded: Vec<(Op, Outcome)>) -> History {
    let operations = raw.iter().zip(encoded).zip(0..);
    let operations = operations
        .map(|((raw, encoded), id)| Operation { id: OperationId(id), ..operation(raw, encoded) });
    history(kind, operations.collect())
}

/// Combines the timing of a raw operation with its conversion.
fn operation(raw: &RawOperation<'_>, (op, outcome): (Op, Outcome)) -> Operation {
    Operation {
        id: OperationId(raw.number as u32),
        client: raw.client,
        node: None,
        op,
        is_final: raw.is_final,
        via: None,
        waited: Micros(0),
        invoked: Timestamp { seq: raw.began, at: raw.invoked_at },
        completed: raw.ended.map(|seq| Timestamp { seq, at: raw.completed_at }),
        outcome,
    }
}

/// Returns the outcome of an operation without a usable response.
fn no_answer(raw: &RawOperation<'_>) -> Outcome {
    let why = |otherwise: &str| match raw.error {
        // `MISMATCH` would claim something about the key's value, but `:fail` only means "no
        // effect".
        None | Some(Reason::MISMATCH) => Reason::new(otherwise),
        Some(error) => Reason::new(error),
    };
    match raw.end {
        Completion::Ok(_) => Outcome::Info(Reason::new("nil")),
        Completion::Fail => Outcome::Fail(why("fail")),
        Completion::Info => Outcome::Info(why("info")),
        Completion::Open => Outcome::Info(Reason::new("open")),
    }
}

fn incompatible(what: String) -> HistoryError {
    HistoryError::Incompatible { what }
}

/// Converts a value, treating nil as an ordinary value.
fn value_or_nil(edn: &Edn<'_>) -> Value {
    value_of(edn).unwrap_or_else(|| Value::intern("nil"))
}

/// Converts a value; `None` for nil. Non-integers are compared by their text.
#[inline]
fn value_of(edn: &Edn<'_>) -> Option<Value> {
    match edn {
        Edn::Int(number) => Some(Value::number(*number)),
        Edn::Nil => None,
        other => Some(Value::intern(&other.to_string())),
    }
}

/// Returns the key prefix of a set's elements. A name with a slash is quoted, so that no prefix is
/// a prefix of another.
fn prefix(set: &str) -> String {
    if set.contains(['/', '"']) { format!("{}/", Edn::Text(set)) } else { format!("{set}/") }
}

/// Interns the keys of a file, since many operations share few keys.
struct Keys {
    numbers: FxHashMap<i64, Key>,
    texts: FxHashMap<Arc<str>, Key>,
    keywords: FxHashMap<Arc<str>, Key>,
    others: FxHashMap<String, Key>,
    /// The names in use.
    taken: FxHashSet<Arc<str>>,
    /// The key for a history without keys.
    only: Key,
}

impl Keys {
    fn new() -> Self {
        Keys {
            numbers: FxHashMap::default(),
            texts: FxHashMap::default(),
            keywords: FxHashMap::default(),
            others: FxHashMap::default(),
            taken: FxHashSet::default(),
            only: Key::new(ONLY_KEY),
        }
    }

    #[inline]
    fn of(&mut self, key: &Edn<'_>) -> Key {
        let known = match key {
            Edn::Int(number) => self.numbers.get(number),
            Edn::Text(word) => self.texts.get(*word),
            Edn::Keyword(word) => self.keywords.get(*word),
            other => self.others.get(&other.to_string()),
        };
        known.cloned().unwrap_or_else(|| self.new_key(key))
    }

    /// Returns an operation's key, or the default key if it has none.
    fn or_only(&mut self, key: Option<Edn<'_>>) -> Key {
        match key {
            Some(key) => self.of(&key),
            None => self.only.clone(),
        }
    }

    /// Assigns a unique name. `"x"` and `:x` are different keys, and only the first to occur is
    /// named x.
    fn new_key(&mut self, key: &Edn<'_>) -> Key {
        let mut name = text(key);
        if self.taken.contains(&name) {
            name = Arc::from(key.to_string());
        }
        while !self.taken.insert(name.clone()) {
            name = Arc::from(format!("{name}'"));
        }
        let named = Key(name);
        match key {
            Edn::Int(number) => drop(self.numbers.insert(*number, named.clone())),
            Edn::Text(word) => drop(self.texts.insert(Arc::from(*word), named.clone())),
            Edn::Keyword(word) => drop(self.keywords.insert(Arc::from(*word), named.clone())),
            other => drop(self.others.insert(other.to_string(), named.clone())),
        }
        named
    }
}

fn text_key(key: &Edn<'_>) -> Key {
    Key(text(key))
}

fn text(edn: &Edn<'_>) -> Arc<str> {
    match edn {
        Edn::Text(word) | Edn::Keyword(word) => Arc::from(*word),
        other => Arc::from(other.to_string()),
    }
}

/// An input and its output, if known; `None` for an operation that carries no information.
type ModelCall<M> = Option<(<M as Model>::Input, Option<<M as Model>::Output>)>;

/// Converts each operation to a call of `model`.
fn calls<M: Model>(
    model: M,
    raw: &[RawOperation<'_>],
    mut encode: impl FnMut(&RawOperation<'_>) -> Result<ModelCall<M>, HistoryError>,
) -> Result<Calls<M>, HistoryError> {
    let mut calls: Vec<CallOf<M>> = Vec::with_capacity(raw.len());
    let mut finals = Vec::new();
    let mut unanswered = UnansweredFinals::default();
    for raw in raw {
        // Failed operations are dropped, but must still be well-formed.
        let encoded = encode(raw)?;
        let outcome = match raw.end {
            Completion::Ok(_) => FinalOutcome::Answered,
            Completion::Fail => FinalOutcome::Failed,
            _ => FinalOutcome::Unknown,
        };
        let key = encoded.as_ref().and_then(|(input, _)| model.partition(input));
        unanswered.record(raw.client, raw.is_final.then_some((key, outcome)));

        let Some((input, output)) = encoded.filter(|_| raw.end != Completion::Fail) else {
            continue;
        };
        let client = raw.client;
        finals.extend(raw.is_final.then_some(calls.len()));
        calls.push(Call { client, input, output, began: raw.began, ended: raw.ended });
    }

    let final_doubt = unanswered.doubt();
    Ok(Calls { model, calls, finals, final_doubt, operations: raw.len(), no_pass_reason: None })
}

fn key_value_call(
    raw: &RawOperation<'_>,
    keys: &mut Keys,
) -> Result<ModelCall<KeyValue>, HistoryError> {
    let malformed =
        |what: &str| raw.position.malformed(format!("expected {what}, got :{}", raw.function));
    let key = raw.key.as_ref().ok_or_else(|| malformed("an event with :key"))?;
    // An absent key holds the empty string.
    let string = |edn: &Edn<'_>| if *edn == Edn::Nil { Arc::from("") } else { text(edn) };
    let action = match (raw.function, &raw.argument) {
        ("get", _) => key_value::Action::Get,
        ("put", value) => key_value::Action::Put(string(value)),
        ("append", value) => key_value::Action::Append(string(value)),
        ("delete", _) => key_value::Action::Put(string(&Edn::Nil)),
        _ => return Err(malformed("a function of a map of strings: get, put, append or delete")),
    };
    let output = match (&action, &raw.end) {
        (key_value::Action::Get, Completion::Ok(seen)) => {
            Some(key_value::Output::Got(string(seen)))
        }
        (_, Completion::Ok(_)) => Some(key_value::Output::Done),
        _ => None,
    };
    Ok(Some((key_value::Input { key: keys.of(key), action }, output)))
}
