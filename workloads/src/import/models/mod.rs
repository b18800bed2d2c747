//! Histories of other tools: from the events that [`super::events`] pairs to operations of ours or to
//! the calls of a model, with the rules that each format's own tool has.
//!
//! | format | file | a register holds at first |
//! |---|---|---|
//! | `knossos` | one EDN vector or list of events | 0, unless one is found absent |
//! | `jepsen-edn` | EDN events, one after the other | nothing |
//! | `jepsen-json` | the same in JSON, in an array or one after the other | nothing |
//! | `porcupine-kv` | EDN events with `:key`; get, put, append of strings | the empty string |
//!
//! In all of them `:fail` certainly did not happen, a compare-and-set included, so that nothing is
//! known of what it saw; `:info` and what is still open at the end may have happened. A value of an
//! invocation is what is asked, and of a read it is not looked at; [`super::answers`] holds the completion
//! against it. The model is found out from the functions; what each means stands in the file of the model. The
//! text logs of [`super::jepsen_log`] are read as `jepsen-edn`.

mod bank;
mod counter;
mod ids;
mod initial;
mod insertion_order;
mod jobs;
mod kept;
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

use self::kept::{All, Kept};
use super::answers::{are_steps, is_step};
use super::edn::{Edn, Notation};
use super::events::{self, End, Events, Told};
use super::options::{Choices, NilRead};
use crate::history::HistoryError;
use crate::history::{Header, History, Kind, Micros, Operation, OperationId, Operations, Stamp};
use crate::import::{Format, Remark};
use bumpalo::Bump;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::import::{Calls, ModelName, ParsedHistory};
use crate::model::key_value::{self, KeyValue};
use crate::model::{Call, CallOf, Model};
use crate::operation::{Key, Op, Outcome, Reason, Value};

/// The name that the one register of a history without keys gets.
const KEY: &str = "register";

/// Reads events for a model; without one, for that which has these functions. Says in which of the
/// formats they were, and remarks how they were read where it is not as usual.
pub(crate) fn read(
    input: impl BufRead,
    notation: Notation,
    choices: &Choices<'_>,
    remarks: &mut Vec<Remark>,
) -> Result<(ParsedHistory, Format), HistoryError> {
    let initial = choices.reading.initial.as_deref();
    let arena = Bump::new();
    let mut kept = Kept::new(choices, &arena);
    let events = events::read(input, notation, choices, |told| kept.take(told))?;
    let Events { are_enclosed, cut_off, remarks: found, late, answers } = events;
    remarks.extend(found);
    let All { model, mut told, operations, mut keys, is_elle } = kept.finish(&late)?;
    let format = choices.reading.format.unwrap_or(match (notation, model, are_enclosed) {
        (Notation::Json, ..) => Format::JepsenJson,
        (Notation::Log, ..) => Format::JepsenLog,
        (_, ModelName::KeyValue, _) => Format::PorcupineKv,
        (_, _, true) => Format::Knossos,
        (_, _, false) => Format::JepsenEdn,
    });
    if initial.is_some()
        && matches!(
            model,
            ModelName::Set
                | ModelName::ListAppend
                | ModelName::Predicate
                | ModelName::FifoQueue
                | ModelName::UnorderedQueue
                | ModelName::UniqueIds
                | ModelName::InsertionOrder
                | ModelName::Log
                | ModelName::Jobs
                | ModelName::Watch
                | ModelName::Monotonic
        )
    {
        let what =
            format!("the model {} always begins empty; help: leave out --initial", model.name());
        return Err(unfit(what));
    }
    if model != ModelName::KeyValue {
        objects::expect_one(model, &told)?;
    }
    // Knossos begins registers at 0, but brackets around a file do not prove that it is from Knossos.
    // With the short names of Elle, a key that was never written is read as nil.
    let is_knossos = choices.reading.format == Some(Format::Knossos) && !is_elle;
    let of_registers =
        || initial::of_registers(&operations, is_knossos, answers.nil_read.is_some(), choices);
    let initial = match model {
        ModelName::Register | ModelName::MultiRegister => initial.or_else(of_registers),
        _ => initial,
    };
    let nil_read = match model {
        // Where keys are deleted, nil is how a read shows it.
        _ if answers.has_deletes => None,
        ModelName::Register
            if answers.has_values && !is_knossos && initial::value(initial).is_none() =>
        {
            answers.nil_read.and_then(|_| initial::late_nil_read(&operations))
        }
        _ => answers.nil_read,
    };
    if let Some(line) = nil_read {
        // If all reads are nil, a pass rests on what that means.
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
        ModelName::FifoQueue | ModelName::UnorderedQueue => queue::empty_as_nil(&mut told),
        ModelName::UniqueIds => remarks.extend(ids::doubt(&told).map(Remark::NoPass)),
        _ => {}
    }
    let recording = match model {
        ModelName::Register => {
            let history = history(Kind::Register, operations);
            ParsedHistory::Operations(initial::with(history, initial::value(initial)))
        }
        ModelName::KeyValue => {
            let model = KeyValue { initial: Arc::from(initial.unwrap_or_default()) };
            ParsedHistory::KeyValue(calls(model, &told, |told| key_value_call(told, &mut keys))?)
        }
        ModelName::MultiRegister => {
            let history = history(Kind::RwRegister, operations);
            ParsedHistory::Operations(rw_register::with_initial(history, initial)?)
        }
        ModelName::Predicate => ParsedHistory::Operations(predicates::history(&told)?),
        ModelName::Mutex => {
            let held = match initial {
                None | Some("free") => false,
                Some("held") => true,
                Some(other) => {
                    return Err(initial::unfit_value("free or held, for a mutex", other));
                }
            };
            ParsedHistory::Mutex(mutex::history(&told, held)?)
        }
        ModelName::ListAppend => ParsedHistory::Operations(history(Kind::Append, operations)),
        ModelName::Set => {
            for told in &mut told {
                told.function = match told.function {
                    "write" => "add",
                    "delete" => "remove",
                    other => other,
                };
            }
            set::recording(&told, &mut keys)?
        }
        ModelName::UniqueIds => {
            let operations = told.iter().map(ids::operation).collect::<Result<Vec<_>, _>>()?;
            ParsedHistory::Operations(history_of(Kind::UniqueIds, &told, operations))
        }
        ModelName::Bank => ParsedHistory::Operations(bank::opened(
            history(Kind::SolventBank, operations),
            initial,
            remarks,
        )?),
        ModelName::BankWithDebts => ParsedHistory::Operations(bank::opened(
            history(Kind::Bank, operations),
            initial,
            remarks,
        )?),
        ModelName::Monotonic => ParsedHistory::Operations(monotonic::history(&told, remarks)?),
        ModelName::Counter => ParsedHistory::Counter(counter::history(&told, initial, &mut keys)?),
        ModelName::FifoQueue => ParsedHistory::Operations(queue::in_order(&told)?),
        ModelName::UnorderedQueue => ParsedHistory::UnorderedQueue(queue::in_any_order(&told)?),
        ModelName::InsertionOrder => {
            ParsedHistory::Operations(insertion_order::history(&told, &arena)?)
        }
        ModelName::Log => ParsedHistory::Log(log::history(&told)?),
        ModelName::Jobs => {
            let operations = told.iter().filter_map(|told| jobs::operation(told).transpose());
            ParsedHistory::Jobs(operations.collect::<Result<_, _>>()?)
        }
        ModelName::Watch => {
            let operations = told.iter().map(watches::operation).collect::<Result<_, _>>()?;
            ParsedHistory::Watch(operations)
        }
    };
    let recording = match cut_off {
        None => recording,
        Some(error) => {
            remarks.push(Remark::CutOff(error.to_string()));
            recording.into_truncated().ok_or(error)?
        }
    };
    Ok((recording, format))
}

/// The model whose functions these are. Where a name says nothing, as `read` does, the others do, and
/// of sets and counters what was read.
fn model_of(told: &[Told<'_>]) -> Result<ModelName, HistoryError> {
    if told.iter().any(|it| matches!(it.function, "watch" | "final-watch")) {
        return Ok(ModelName::Watch);
    }
    if told.iter().any(|it| it.function == "init" || has_step(it, &["rp"])) {
        return Ok(ModelName::Predicate);
    }
    let mut named = told.iter().filter(|told| !matches!(told.function, "read" | "delete"));
    let Some(first) = named.next() else {
        return Ok(if told.iter().any(is_of_steps) {
            ModelName::MultiRegister
        } else if told.iter().any(reads_zeros) {
            ModelName::Monotonic
        } else if told.iter().any(|it| matches!(it.end, End::Ok(Edn::Map(_)))) {
            ModelName::Bank
        } else if told.iter().any(reads_all) {
            ModelName::Set
        } else {
            ModelName::Register
        });
    };
    Ok(match first.function {
        "txn" if told.iter().any(|it| has_step(it, &["send", "poll"])) => ModelName::Log,
        "txn" if told.iter().any(|it| has_step(it, &["append"]) || reads_list(it)) => {
            ModelName::ListAppend
        }
        "txn" | "insert" => ModelName::MultiRegister,
        "write" if told.iter().any(is_of_steps) => ModelName::MultiRegister,
        "write" if insertion_order::is_told(told) => ModelName::InsertionOrder,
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
        "add" if counter::is_told(told) => ModelName::Counter,
        "add" => ModelName::Set,
        other => {
            return Err(first.place.wrong(format!(
                "expected a function of a known model (read, write, cas, delete; get, put, append; txn; init; insert; \
                 acquire, release; add, broadcast, remove; transfer; inc; enqueue, dequeue, drain; generate; send, \
                 poll; add-job, run-job; watch), got :{other}"
            )));
        }
    })
}

/// Whether it read many values at once, as of a set, perhaps behind a key.
fn reads_all(told: &Told<'_>) -> bool {
    let End::Ok(Edn::Sequence(seen)) = &told.end else { return false };
    match &told.asked {
        Edn::Nil => true,
        Edn::Sequence(items) if items.len() == 2 => {
            matches!(seen, [_, Edn::Sequence(_)])
        }
        _ => false,
    }
}

/// Whether it read several counters that were all zero. A bank without any money is none.
fn reads_zeros(told: &Told<'_>) -> bool {
    let End::Ok(Edn::Map(seen)) = &told.end else { return false };
    !seen.is_empty() && seen.iter().all(|(_, value)| *value == Edn::Int(0))
}

/// Whether one of its steps was answered with a list.
fn reads_list(told: &Told<'_>) -> bool {
    let End::Ok(Edn::Sequence(steps)) = &told.end else { return false };
    steps.iter().any(|step| {
        matches!(step, Edn::Sequence(words)
            if matches!(words, [_, _, Edn::Sequence(_)]))
    })
}

/// Whether what was asked are the steps of a transaction.
fn is_of_steps(told: &Told<'_>) -> bool {
    are_steps(&told.asked)
}

/// Whether what was asked are the steps of a transaction, one of them of these.
fn has_step(told: &Told<'_>, names: &[&str]) -> bool {
    told.asked.items().iter().any(|step| is_step(step, names))
}

/// A history of ours, of operations by order of invocation.
fn history(kind: Kind, operations: Vec<Operation>) -> History {
    let header = Header::new(kind, 0);
    History { header, operations: Operations::in_order(operations), complete: true }
}

/// The same, of what was told and what each is in our vocabulary.
fn history_of(kind: Kind, told: &[Told<'_>], encoded: Vec<(Op, Outcome)>) -> History {
    let operations = told.iter().zip(encoded).zip(0..);
    let operations = operations
        .map(|((told, encoded), id)| Operation { id: OperationId(id), ..operation(told, encoded) });
    history(kind, operations.collect())
}

/// An operation of ours, of what was told and what it is in our vocabulary.
fn operation(told: &Told<'_>, (op, outcome): (Op, Outcome)) -> Operation {
    Operation {
        id: OperationId(told.number as u32),
        client: told.client,
        node: None,
        op,
        is_final: told.is_final,
        waited: Micros(0),
        invoked: Stamp { seq: told.began, at: told.invoked_at },
        completed: told.ended.map(|seq| Stamp { seq, at: told.completed_at }),
        outcome,
    }
}

/// The outcome of what was not answered, or with nothing.
fn no_answer(told: &Told<'_>) -> Outcome {
    let why = |otherwise: &str| match told.error {
        // That would say what the key held, and a failure says only that nothing was done.
        None | Some(Reason::MISMATCH) => Reason::new(otherwise),
        Some(error) => Reason::new(error),
    };
    match told.end {
        End::Ok(_) => Outcome::Info(Reason::new("nil")),
        End::Fail => Outcome::Fail(why("fail")),
        End::Info => Outcome::Info(why("info")),
        End::Open => Outcome::Info(Reason::new("open")),
    }
}

fn unfit(what: String) -> HistoryError {
    HistoryError::Incompatible { what }
}

/// Any value; nil is a word like others.
fn whole_value(edn: &Edn<'_>) -> Value {
    value_of(edn).unwrap_or_else(|| Value::word("nil"))
}

/// A value; `None` for nil. Whatever is no integer is compared by its text.
#[inline]
fn value_of(edn: &Edn<'_>) -> Option<Value> {
    match edn {
        Edn::Int(number) => Some(Value::number(*number)),
        Edn::Nil => None,
        other => Some(Value::word(&other.to_string())),
    }
}

/// The prefix of the keys of a set's elements. A name with a slash is quoted, so that no prefix begins
/// with another one.
fn prefix(set: &str) -> String {
    if set.contains(['/', '"']) { format!("{}/", Edn::Text(set)) } else { format!("{set}/") }
}

/// The keys of a file, each once: a million operations share ten of them.
struct Keys {
    numbers: FxHashMap<i64, Key>,
    texts: FxHashMap<Arc<str>, Key>,
    keywords: FxHashMap<Arc<str>, Key>,
    others: FxHashMap<String, Key>,
    /// The names that are taken.
    taken: FxHashSet<Arc<str>>,
    /// The one register of a history without keys.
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
            only: Key::new(KEY),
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

    /// The key of an operation, which need not have one.
    fn or_only(&mut self, key: Option<Edn<'_>>) -> Key {
        match key {
            Some(key) => self.of(&key),
            None => self.only.clone(),
        }
    }

    /// Names a key. `"x"` and `:x` are different ones, and only the first of them is called x.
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

/// An input and what is known of its output; `None` for what says nothing.
type Encoded<M> = Option<(<M as Model>::Input, Option<<M as Model>::Output>)>;

/// Calls of a model, encoded one by one.
fn calls<M: Model>(
    model: M,
    told: &[Told<'_>],
    mut encode: impl FnMut(&Told<'_>) -> Result<Encoded<M>, HistoryError>,
) -> Result<Calls<M>, HistoryError> {
    let mut calls: Vec<CallOf<M>> = Vec::with_capacity(told.len());
    for told in told {
        // What certainly did not happen must still be of the format.
        let encoded = encode(told)?;
        let Some((input, output)) = encoded.filter(|_| told.end != End::Fail) else { continue };
        let client = told.client;
        calls.push(Call { client, input, output, began: told.began, ended: told.ended });
    }
    Ok(Calls { model, calls, operations: told.len(), no_pass_reason: None })
}

fn key_value_call(told: &Told<'_>, keys: &mut Keys) -> Result<Encoded<KeyValue>, HistoryError> {
    let wrong = |what: &str| told.place.wrong(format!("expected {what}, got :{}", told.function));
    let key = told.key.as_ref().ok_or_else(|| wrong("an event with :key"))?;
    // An absent key holds the empty string.
    let string = |edn: &Edn<'_>| if *edn == Edn::Nil { Arc::from("") } else { text(edn) };
    let action = match (told.function, &told.asked) {
        ("get", _) => key_value::Action::Get,
        ("put", value) => key_value::Action::Put(string(value)),
        ("append", value) => key_value::Action::Append(string(value)),
        ("delete", _) => key_value::Action::Put(string(&Edn::Nil)),
        _ => return Err(wrong("a function of a map of strings: get, put, append or delete")),
    };
    let output = match (&action, &told.end) {
        (key_value::Action::Get, End::Ok(seen)) => Some(key_value::Output::Got(string(seen))),
        (_, End::Ok(_)) => Some(key_value::Output::Done),
        _ => None,
    };
    Ok(Some((key_value::Input { key: keys.of(key), action }, output)))
}
