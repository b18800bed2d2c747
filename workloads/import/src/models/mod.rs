//! Converts [`RawOperation`]s to a [`ParsedHistory`], with one submodule for each model.
//!
//! Unless `--model` is given, we infer the model from the file's functions. For example,
//! `:transfer` means a bank. `:add` means a counter if reads return a number, and a set otherwise.
//!
//! | format | file | a register's initial value |
//! |---|---|---|
//! | `knossos` | one EDN vector or list of events | 0, unless a read finds it absent |
//! | `jepsen-edn`, `jepsen-log` | a sequence of events | absent |
//! | `jepsen-json` | JSON events, in an array or in sequence | absent |
//! | `porcupine-kv` | EDN events with `:key`: get, put and append of strings | the empty string |
//!
//! In all formats, `:fail` means that the operation had no effect, and reveals nothing about the
//! state, even for a compare-and-set. `:info` and unfinished operations may have taken effect.

mod bank;
mod collector;
mod counter;
mod ids;
mod initial;
mod key_value;
mod list_append;
mod log;
mod mutex;
mod objects;
mod queue;
mod register;
mod rw_register;
mod set;

use std::io::BufRead;
use std::sync::Arc;

use bumpalo::Bump;
use consistency_checker::check::ModelHistory;
use consistency_checker::final_state::final_reads::{FinalOutcome, UnansweredFinals};
use consistency_checker::search::model::{Call, CallOf, Calls, Model, ONLY_KEY};
use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::level::Level;
use splitbrain_history::operation::{Key, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::{
    Header, History, HistoryError, Kind, Operation, OperationId, Operations, Origin, Timestamp,
};

use self::collector::{CollectedOperations, Collector};
use super::answers::{ResponseSummary, are_steps, is_step};
use super::edn::{Edn, Notation};
use super::events::{self, Completion, FileSummary, RawOperation};
use super::options::{Choices, NilRead};
use crate::{Format, ModelName, ParsedHistory, Remark};

/// Reads a file of Jepsen-style events, and converts it to a history for its model, such as
/// registers or a queue. Returns the history and the file's format, which for EDN we only know
/// after reading. Any assumptions that we made go in `remarks`.
pub(crate) fn read(
    input: impl BufRead,
    notation: Notation,
    choices: &Choices<'_>,
    remarks: &mut Vec<Remark>,
) -> Result<(ParsedHistory, Format), HistoryError> {
    let arena = Bump::new();
    let mut collector = Collector::new(choices, &arena);
    let events = events::read(input, notation, choices, |raw| collector.add(raw))?;
    let FileSummary { are_enclosed, cut_off, remarks: found, renumbering, answers } = events;
    remarks.extend(found);
    let collected = collector.finish(&renumbering)?;

    let model = collected.model;
    let format = choices.options.format.unwrap_or(exact_format(notation, model, are_enclosed));
    if choices.options.initial.is_some() {
        expect_initial_applies(model)?;
    }
    collected.raw.iter().try_for_each(objects::expect_no_argument)?;
    objects::expect_one_form_of_key(&collected.raw)?;
    // Among the models whose operations are still raw, only these two support several objects named
    // by `:key`.
    if !matches!(model, ModelName::KeyValue | ModelName::Mutex) {
        objects::expect_one(model, &collected.raw)?;
    }

    let initial = initial_value(&collected, &answers, choices);
    if let Some(line) = ambiguous_nil_read(&collected, initial, &answers, choices) {
        choices.ask::<NilRead>(line);
    }
    answers.expect_known_effects()?;

    let mut parsed = convert(collected, initial, remarks)?;
    if let Some(why) = answers.no_pass_reason().or(unprovable_level(model, choices.options.level)) {
        parsed = parsed.without_pass(why).ok_or(HistoryError::incompatible(why))?;
    }
    if let Some(error) = cut_off {
        remarks.push(Remark::CutOff(error.to_string()));
        // For a model whose checker needs the whole history, a truncated file is an error.
        parsed = parsed.into_truncated().ok_or(error)?;
    }
    Ok((parsed, format))
}

/// If this model's histories can refute the requested level but never prove it, returns why.
fn unprovable_level(model: ModelName, level: Option<Level>) -> Option<&'static str> {
    let is_bank = matches!(model, ModelName::Bank | ModelName::BankWithDebts);
    (is_bank && level.is_some()).then_some(
        "a bank's balances can refute a consistency level, but not prove it; omit --consistency \
         to check only the balances",
    )
}

/// Determines a file's exact format, after reading all of it.
fn exact_format(notation: Notation, model: ModelName, are_enclosed: bool) -> Format {
    match notation {
        Notation::Json => Format::JepsenJson,
        Notation::Log => Format::JepsenLog,
        Notation::Edn if model == ModelName::KeyValue => Format::PorcupineKv,
        Notation::Edn if are_enclosed => Format::Knossos,
        Notation::Edn => Format::JepsenEdn,
    }
}

/// Rejects `--initial` for a model that has no initial value.
fn expect_initial_applies(model: ModelName) -> Result<(), HistoryError> {
    use ModelName::{Bank, BankWithDebts, Counter, KeyValue, MultiRegister, Mutex, Register};
    if [Register, KeyValue, MultiRegister, Mutex, Bank, BankWithDebts, Counter].contains(&model) {
        return Ok(());
    }

    let what = format!("the model {} always starts empty", model.name());
    Err(HistoryError::incompatible(what).with_help("omit --initial"))
}

/// Returns whether the file follows Knossos, which initializes registers to 0. Enclosing brackets
/// alone do not prove that. With Elle's short step names, an unwritten key reads as nil.
fn is_knossos(collected: &CollectedOperations<'_>, choices: &Choices<'_>) -> bool {
    choices.options.format == Some(Format::Knossos) && !collected.is_elle
}

/// Returns the `--initial` argument. Without it, we infer the registers' initial value.
fn initial_value<'r>(
    collected: &CollectedOperations<'_>,
    answers: &ResponseSummary,
    choices: &Choices<'r>,
) -> Option<&'r str> {
    let given = choices.options.initial.as_deref();
    let has_registers = matches!(collected.model, ModelName::Register | ModelName::MultiRegister);
    if given.is_some() || !has_registers {
        return given;
    }

    let has_nil_reads = answers.nil_read.is_some();
    initial::infer(&collected.operations, is_knossos(collected, choices), has_nil_reads, choices)
}

/// Returns the first line with a nil read whose meaning could change the verdict.
fn ambiguous_nil_read(
    collected: &CollectedOperations<'_>,
    initial: Option<&str>,
    answers: &ResponseSummary,
    choices: &Choices<'_>,
) -> Option<u64> {
    // Only Knossos's registers use nil for an unknown result. If the file deletes keys, nil means
    // deleted.
    let has_registers = matches!(collected.model, ModelName::Register | ModelName::MultiRegister);
    if !has_registers || answers.has_deletes {
        return None;
    }

    if answers.has_values && !is_knossos(collected, choices) && initial::value(initial).is_none() {
        // The registers start out absent, which explains any nil reads before the first value.
        return answers.nil_read.and_then(|_| initial::late_nil_read(&collected.operations));
    }
    answers.nil_read
}

/// Builds the history in the representation that its model's checker needs.
fn convert(
    collected: CollectedOperations<'_>,
    initial: Option<&str>,
    remarks: &mut Vec<Remark>,
) -> Result<ParsedHistory, HistoryError> {
    let CollectedOperations { model, mut raw, operations, mut keys, .. } = collected;
    Ok(match model {
        // The collector has already converted the operations of these models.
        ModelName::Register => {
            let history = history(Kind::Register, operations);
            ParsedHistory::Operations(register::with_initial(history, initial::value(initial)))
        }
        ModelName::MultiRegister => {
            let history = history(Kind::RwRegister, operations);
            ParsedHistory::Operations(rw_register::with_initial(history, initial)?)
        }
        ModelName::ListAppend => ParsedHistory::Operations(history(Kind::Append, operations)),
        ModelName::Bank | ModelName::BankWithDebts => {
            let kind = if model == ModelName::Bank { Kind::SolventBank } else { Kind::Bank };
            let history = history(kind, operations);
            ParsedHistory::Operations(bank::with_opening(history, initial, remarks)?)
        }

        // These models convert all raw operations at once.
        ModelName::KeyValue => ParsedHistory::Model(ModelHistory::KeyValue(key_value::history(
            &raw, initial, &mut keys,
        )?)),
        ModelName::Mutex => {
            ParsedHistory::Model(ModelHistory::Mutex(mutex::history(&raw, initial, &mut keys)?))
        }
        ModelName::Set => ParsedHistory::Operations(set::history(raw, &mut keys)?),
        ModelName::UniqueIds => ParsedHistory::Operations(ids::history(&raw)?),
        ModelName::Counter => {
            ParsedHistory::Model(ModelHistory::Counter(counter::history(&raw, initial, &mut keys)?))
        }
        ModelName::FifoQueue => {
            queue::empty_as_nil(&mut raw);
            ParsedHistory::Operations(queue::in_order(&raw)?)
        }
        ModelName::UnorderedQueue => {
            queue::empty_as_nil(&mut raw);
            ParsedHistory::Model(ModelHistory::UnorderedQueue(queue::in_any_order(&raw)?))
        }
        ModelName::Log => ParsedHistory::Model(ModelHistory::Log(log::history(&raw)?)),
    })
}

/// Infers the model from the function names, and from the values where names such as `read` and
/// `add` are ambiguous.
fn infer_model(raw: &[RawOperation<'_>]) -> Result<ModelName, HistoryError> {
    // Many models have reads and deletes, so the first other function decides.
    let Some(first) = raw.iter().find(|op| !matches!(op.function, "read" | "delete")) else {
        return Ok(infer_model_from_reads(raw));
    };
    Ok(match first.function {
        "txn" if raw.iter().any(|op| has_step(op, &["send", "poll"])) => ModelName::Log,
        "txn" if raw.iter().any(|op| has_step(op, &["append"]) || reads_list(op)) => {
            ModelName::ListAppend
        }
        "txn" | "insert" => ModelName::MultiRegister,
        "write" if raw.iter().any(is_transaction) => ModelName::MultiRegister,
        "write" | "cas" => ModelName::Register,
        "get" | "put" | "append" => ModelName::KeyValue,
        "acquire" | "release" => ModelName::Mutex,
        "transfer" => ModelName::Bank,
        "enqueue" | "dequeue" | "drain" => ModelName::UnorderedQueue,
        "remove" => ModelName::Set,
        "generate" => ModelName::UniqueIds,
        "send" | "poll" | "assign" | "subscribe" | "crash" | "debug-topic-partitions" => {
            ModelName::Log
        }
        // A read returns a number, and not a collection.
        "add" if counter::matches_model(raw) => ModelName::Counter,
        "add" => ModelName::Set,
        other => {
            return Err(first.position.malformed(format!(
                "expected a function of a known model (read, write, cas, delete; get, put, append; txn; insert; \
                 acquire, release; add, broadcast; transfer; enqueue, dequeue, drain; generate; send, \
                 poll), got :{other}"
            )));
        }
    })
}

/// For a file with only reads and deletes, infers the model from the values' shape.
fn infer_model_from_reads(raw: &[RawOperation<'_>]) -> ModelName {
    if raw.iter().any(is_transaction) {
        ModelName::MultiRegister
    } else if raw.iter().any(|op| matches!(op.end, Completion::Ok(Edn::Map(_)))) {
        ModelName::Bank
    } else if raw.iter().any(reads_all) {
        ModelName::Set
    } else {
        ModelName::Register
    }
}

/// Returns whether an operation read a collection, possibly after a key.
fn reads_all(raw: &RawOperation<'_>) -> bool {
    let Completion::Ok(Edn::Sequence(seen)) = &raw.end else { return false };
    match &raw.argument {
        Edn::Nil => true,
        Edn::Sequence([_, _]) => matches!(seen, [_, Edn::Sequence(_)]),
        _ => false,
    }
}

/// Returns whether any step in the transaction returned a list.
fn reads_list(raw: &RawOperation<'_>) -> bool {
    let Completion::Ok(Edn::Sequence(steps)) = &raw.end else { return false };
    steps.iter().any(|step| matches!(step.items(), [_, _, Edn::Sequence(_)]))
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
    let numbered = raw.iter().zip(encoded).zip(0..);
    let operations = numbered
        .map(|((raw, encoded), id)| Operation { id: OperationId(id), ..operation(raw, encoded) });
    history(kind, operations.collect())
}

/// Combines a raw operation's timing with its converted request and outcome.
fn operation(raw: &RawOperation<'_>, (op, outcome): (Op, Outcome)) -> Operation {
    Operation {
        id: OperationId(raw.number as u32),
        client: raw.client,
        node: None,
        op,
        origin: Origin::final_if(raw.is_final),
        via: None,
        invoked: Timestamp { seq: raw.began, at: raw.invoked_at },
        completed: raw.ended.map(|seq| Timestamp { seq, at: raw.completed_at }),
        outcome,
    }
}

/// Returns an operation's outcome, using `reply` if it's `:ok`.
fn outcome(raw: &RawOperation<'_>, reply: Reply) -> Outcome {
    if raw.is_ok() { Outcome::Ok(reply) } else { no_answer(raw) }
}

/// Returns the outcome for an operation without a usable response.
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

/// Returns the key prefix for a set's elements. We quote names that contain a slash, so that one
/// set's prefix never matches another set's elements.
fn prefix(set: &str) -> String {
    if set.contains(['/', '"']) { format!("{}/", Edn::Text(set)) } else { format!("{set}/") }
}

/// Interns a file's keys, since many operations share a few keys.
struct Keys {
    numbers: FxHashMap<i64, Key>,
    texts: FxHashMap<Arc<str>, Key>,
    keywords: FxHashMap<Arc<str>, Key>,
    others: FxHashMap<String, Key>,
    /// The names in use.
    taken: FxHashSet<Arc<str>>,
    /// The key for a history without keys.
    only: Key,
    /// The first key that appeared both as a number and as text.
    in_two_forms: Option<i64>,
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
            in_two_forms: None,
        }
    }

    /// Fails once a key has appeared both as `7` and as `"7"`. As two keys, they could hide a stale read.
    fn expect_one_form(&self, latest: &RawOperation<'_>) -> Result<(), HistoryError> {
        let Some(key) = self.in_two_forms else { return Ok(()) };
        let what = format!("the key {key} appears both as a number and as the text \"{key}\"");
        Err(latest.position.malformed(what).with_help("write each key in one form"))
    }

    #[inline]
    fn intern(&mut self, key: &Edn<'_>) -> Key {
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
            Some(key) => self.intern(&key),
            None => self.only.clone(),
        }
    }

    /// Gives a key a unique name. `"x"` and `:x` are different keys, so only the first one that we
    /// see is named x.
    fn new_key(&mut self, key: &Edn<'_>) -> Key {
        let mut name = text(key);
        if self.taken.contains(&name) {
            self.in_two_forms = self.in_two_forms.or(name.parse().ok());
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

/// Converts the operations to `model` calls, which the linearizability search takes as input.
/// `encode` returns an operation's input and output, or `None` if it carries no information. We
/// leave out those operations, as well as failed ones.
///
/// The result also says which calls are final reads, and whether a final read got no response and
/// wasn't retried, which leaves a node's final state in doubt.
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

        // If a final read got no response, a later final read on the same key can replace it. That
        // read must come from the same client or, after an unknown outcome, from a new client. To
        // know which clients are new, `unanswered` must see every operation.
        let key = encoded.as_ref().and_then(|(input, _)| model.partition(input));
        let final_read = if raw.is_final { Some((key, final_outcome(raw))) } else { None };
        unanswered.record(raw.client, final_read);

        let Some((input, output)) = encoded else { continue };
        let call = Call { client: raw.client, input, output, began: raw.began, ended: raw.ended };
        if raw.end == Completion::Fail {
            continue;
        }
        if raw.is_final {
            finals.push(calls.len());
        }
        calls.push(call);
    }

    let final_doubt = unanswered.doubt();
    Ok(Calls { model, calls, finals, final_doubt, operations: raw.len(), no_pass_reason: None })
}

/// Returns how a final read ended.
fn final_outcome(raw: &RawOperation<'_>) -> FinalOutcome {
    match raw.end {
        Completion::Ok(_) => FinalOutcome::Answered,
        Completion::Fail => FinalOutcome::Failed,
        Completion::Info | Completion::Open => FinalOutcome::Unknown,
    }
}
