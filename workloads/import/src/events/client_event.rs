//! Interprets an event's fields: its process, type, function and outcome.

use std::fmt;

use bumpalo::Bump;
use splitbrain_history::{HistoryError, Timestamp};

use super::{Completion, RawOperation, shortened};
use crate::edn::Edn;
use crate::forms::{Event, Position};

/// Every model's client functions. We leave out a consumer's `crash`, which more often names a
/// fault.
const FUNCTIONS: [&str; 24] = [
    "read",
    "write",
    "cas",
    "get",
    "put",
    "append",
    "txn",
    "acquire",
    "release",
    "add",
    "remove",
    "transfer",
    "enqueue",
    "dequeue",
    "drain",
    "generate",
    "send",
    "poll",
    "assign",
    "insert",
    "delete",
    "broadcast",
    "final-read",
    "subscribe",
];

/// An event's `:process`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Process<'a> {
    Number(i64),
    Name(&'a str),
    /// The process shared by all events without `:process`.
    Unnamed,
}

/// Jepsen's fault-injecting process.
pub(super) const NEMESIS: &str = "nemesis";

impl<'a> Process<'a> {
    pub(super) fn from_event(position: Position, event: &Event<'a>) -> Result<Self, HistoryError> {
        Ok(match event.process() {
            None | Some(Edn::Nil) => Process::Unnamed,
            Some(Edn::Int(number)) => Process::Number(number),
            Some(Edn::Keyword(name) | Edn::Text(name) | Edn::Symbol(name)) => Process::Name(name),
            Some(other) => {
                let got = shortened(&other);
                let what = format!("expected a number or a name as :process, got {got}");
                return Err(position.malformed(what));
            }
        })
    }
}

impl fmt::Display for Process<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Process::Number(number) => write!(f, "process {number}"),
            Process::Name(name) => write!(f, "process {name}"),
            Process::Unnamed => f.write_str("the single process of events without :process"),
        }
    }
}

/// A client operation's invocation or completion.
pub(crate) struct ClientEvent<'e, 'a> {
    pub(crate) position: Position,
    pub(super) process: Process<'a>,
    /// The `:type`, without its colon.
    pub(crate) kind: &'a str,
    /// The `:f`, without its colon.
    pub(crate) function: &'a str,
    /// The sequence number and the time.
    pub(super) stamp: Timestamp,
    /// All fields, as they were parsed.
    pub(super) fields: &'e Event<'a>,
}

impl<'a> ClientEvent<'_, 'a> {
    /// Returns the `:value`; nil if there is none.
    pub(crate) fn value(&self) -> Edn<'a> {
        self.fields.value.unwrap_or(Edn::Nil)
    }

    pub(super) fn is_invocation(&self) -> bool {
        self.kind == "invoke"
    }

    pub(super) fn is_final(&self) -> bool {
        self.fields.is_final == Some(Edn::Bool(true)) || self.function == "final-read"
    }

    /// Returns the outcome that a completion reports. Fails if its `:type` is unknown.
    pub(super) fn completion(&self) -> Result<Completion<'a>, HistoryError> {
        Ok(match self.kind {
            "ok" if self.fields.has_false_success_flag => match self.function {
                "cas" | "acquire" => Completion::Ok(Edn::Bool(false)),
                // For a read, the false field may be the value, or mean that the key was absent.
                "read" | "get" | "dequeue" => Completion::Ok(self.value()),
                _ => Completion::Info,
            },
            "ok" => Completion::Ok(self.value()),
            "fail" => Completion::Fail,
            "info" => Completion::Info,
            other => {
                return Err(self.position.malformed(format!(
                    "expected :invoke, :ok, :fail or :info as :type, got :{other}"
                )));
            }
        })
    }

    /// Completes an open operation with the outcome `end` and this event's fields. Fails if the
    /// event's key differs from the invocation's.
    pub(super) fn complete(
        &self,
        raw: &mut RawOperation<'a>,
        end: Completion<'a>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        let fields = self.fields;
        if let (Some(key), Some(other)) = (raw.key, fields.key)
            && key != other
        {
            let line = raw.position.line;
            let what = format!("expected the :key {key} of line {line}, got {other}");
            return Err(self.position.malformed(what));
        }

        raw.end = end;
        raw.completed_at = self.stamp.at;
        raw.key = raw.key.or(fields.key);
        raw.error = fields.error.map(|error| reason(error, arena));
        raw.is_final |= self.is_final();
        raw.consumer.from_beginning |= fields.consumer.from_beginning;
        raw.consumer.rebalances = fields.consumer.rebalances;

        raw.error_value = if raw.is_ok() { Edn::Nil } else { self.value() };
        // A `:fail` or `:info` usually repeats the argument as its value, so use that if the
        // invocation has none. A keyword such as `:timed-out` names an error instead.
        if raw.argument == Edn::Nil && !matches!(raw.error_value, Edn::Keyword(_)) {
            raw.argument = raw.error_value;
        }
        Ok(())
    }
}

/// Returns the event's `:type`.
pub(super) fn event_type<'a>(
    position: Position,
    event: &Event<'a>,
) -> Result<&'a str, HistoryError> {
    expect_keyword(position, event, "type", event.kind)
}

/// Returns the event's `:f`; `None` for a fault event. `is_open` says whether the process has an
/// open operation.
pub(super) fn client_function<'a>(
    position: Position,
    event: &Event<'a>,
    process: Process<'_>,
    kind: &str,
    is_open: bool,
) -> Result<Option<&'a str>, HistoryError> {
    if matches!(event.function, None | Some(Edn::Nil))
        && let Some(Edn::Sequence(steps)) = event.value
        && steps.iter().all(|step| matches!(step, Edn::Sequence(_)))
    {
        return Ok(Some("txn"));
    }
    if is_fault_event(process, kind, event.function, is_open) {
        return Ok(None);
    }
    expect_keyword(position, event, "f", event.function).map(Some)
}

/// Returns the keyword or string in `form`, the value of the event's `field`. Fails for anything
/// else.
fn expect_keyword<'a>(
    position: Position,
    event: &Event<'_>,
    field: &str,
    form: Option<Edn<'a>>,
) -> Result<&'a str, HistoryError> {
    match form {
        Some(Edn::Keyword(name) | Edn::Text(name)) => Ok(name),
        Some(other) => {
            let got = shortened(&other);
            Err(position.malformed(format!("expected a keyword as :{field}, got {got}")))
        }
        None => {
            let got = event.shown();
            Err(position.malformed(format!("expected an event with :{field}, got {got}")))
        }
    }
}

/// Returns whether an event describes a fault instead of a client operation.
pub(super) fn is_fault_event(
    process: Process<'_>,
    kind: &str,
    function: Option<Edn<'_>>,
    is_open: bool,
) -> bool {
    let is_client_function =
        || function.is_none_or(|f| FUNCTIONS.iter().any(|name| f.is_named(name)));
    match process {
        Process::Name(NEMESIS) => kind == "info" && !is_open || !is_client_function(),
        _ => kind == "info" && !is_open && !is_client_function(),
    }
}

/// Returns an `:error` as a short string.
fn reason<'a>(error: Edn<'a>, arena: &'a Bump) -> &'a str {
    match error {
        Edn::Keyword(word) | Edn::Text(word) if word.len() <= 80 => word,
        other => arena.alloc_str(&shortened(&other)),
    }
}
