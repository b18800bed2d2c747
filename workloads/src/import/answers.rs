//! Reconciles an operation's completion with its invocation, in the same way for every model.
//!
//! Afterwards [`RawOperation::argument`] is what the operation actually did, a read that is `:ok`
//! with `nil` found nothing, and a compare-and-set or acquire that is `:ok` with `false` was
//! rejected.

use std::mem::discriminant;

use bumpalo::Bump;

use super::edn::Edn;
use super::events::{Completion, RawOperation, shortened};
use super::forms::is_status;
use super::options::{Choices, NilRead, OkFalse, Written};
use crate::history::HistoryError;

/// Strings that stores return for a write instead of its value. Compared case-insensitively.
const ACKNOWLEDGEMENTS: [&str; 8] =
    ["ok", "+ok", "done", "stored", "success", "ack", "acknowledged", "written"];

/// Facts about all responses of a file.
#[derive(Clone, Copy, Default)]
pub(crate) struct ResponseSummary {
    /// The line of the first read that returned `nil`.
    pub(crate) nil_read: Option<u64>,
    pub(crate) has_deletes: bool,
    /// Whether any response held a value other than `nil`.
    pub(crate) has_values: bool,
    /// Whether any client tried to read, and whether any response revealed the state.
    asks: bool,
    shows: bool,
    /// The line of the first indeterminate operation whose written value is unknown.
    unknown_effect: Option<u64>,
    /// Likewise for a write of `nil`, which is a delete unless this file's values appear only in
    /// completions.
    nil_write: Option<u64>,
    has_late_values: bool,
}

impl ResponseSummary {
    /// Returns whether clients tried to read, but no response revealed the state.
    pub(crate) fn show_nothing(&self) -> bool {
        self.asks && !self.shows
    }

    /// Returns the line of an indeterminate operation that may have written any value.
    pub(crate) fn unknown_effect(&self) -> Option<u64> {
        self.unknown_effect.or(self.nil_write.filter(|_| self.has_late_values))
    }

    /// Normalizes an operation. Fails if the completion has another key or other steps than the
    /// invocation.
    pub(crate) fn take<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        // Maelstrom's broadcast is a set.
        if raw.function == "broadcast" {
            raw.function = "add";
        }
        if raw.function == "final-read" {
            (raw.function, raw.is_final) = ("read", true);
        }
        status(raw);
        success_flag(raw, choices);
        let is_unknown = matches!(raw.end, Completion::Info | Completion::Open);
        let is_blank = matches!(raw.argument, Edn::Nil | Edn::Sequence([] | [_, Edn::Nil]));
        let line = raw.position.line;
        match raw.function {
            "txn" | "enqueue" | "put" | "append" if is_unknown && is_blank => {
                self.unknown_effect.get_or_insert(line);
            }
            "write" if is_unknown && is_blank => drop(self.nil_write.get_or_insert(line)),
            _ => {}
        }
        match (raw.function, raw.end) {
            ("txn", _) => self.transaction(raw, choices, arena)?,
            ("read" | "write", _) if are_steps(&raw.argument) => {
                return self.transaction(raw, choices, arena);
            }
            ("read" | "get", Completion::Ok(seen)) => self.read(raw, seen, choices, arena)?,
            ("dequeue" | "drain", Completion::Ok(seen)) => expect_same_key(raw, seen)?,
            ("cas", Completion::Ok(Edn::Bool(false))) => {}
            // A row count and the old value look alike, and neither shows whether the swap
            // happened.
            ("cas", Completion::Ok(answer))
                if !matches!(answer, Edn::Sequence(_))
                    && !is_acknowledgement(&answer)
                    && new_value(&raw.argument) != Some(answer) =>
            {
                let what = format!(
                    "expected true, false or [from to] as the answer to a :cas, got {}",
                    shortened(&answer)
                );
                return Err(raw.end_position.unwrap_or(raw.position).malformed(what));
            }
            ("delete", end) => {
                self.has_deletes |= end != Completion::Fail;
                if let (Edn::Nil, Completion::Ok(keyed @ Edn::Sequence([_, _]))) =
                    (raw.argument, end)
                {
                    raw.argument = keyed;
                }
            }
            (
                "write" | "put" | "append" | "cas" | "add" | "remove" | "enqueue" | "transfer"
                | "insert" | "init" | "add-job" | "submit",
                Completion::Ok(answer),
            ) => {
                if let (Edn::Sequence([key, _]), Edn::Sequence([other, _])) = (raw.argument, answer)
                    && key != other
                    && ![key, other].contains(&&Edn::Nil)
                {
                    return Err(other_answer(raw, &raw.argument, &answer));
                }
                let done = written(raw, raw.argument, answer, choices, arena);
                self.has_late_values |= is_blank && done != raw.argument;
                self.has_deletes |= raw.function == "write" && is_blank && done == raw.argument;
                raw.argument = done;
            }
            _ => {}
        }
        let asks = matches!(raw.function, "read" | "get" | "dequeue" | "drain" | "poll");
        self.asks |= asks;
        self.has_values |= raw.function == "cas" && matches!(raw.end, Completion::Ok(_));
        self.shows |= matches!(raw.end, Completion::Ok(_))
            && (asks || matches!(raw.function, "cas" | "txn" | "inc"));
        Ok(())
    }

    fn read<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        seen: Edn<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        expect_same_key(raw, seen)?;
        // If the invocation already contains the result, only its key is part of the request.
        if raw.argument == seen && seen != Edn::Nil {
            raw.repeats_result = true;
            raw.argument = match seen {
                Edn::Sequence([key, Edn::Nil | Edn::Sequence(_)]) if !key.has_parts() => {
                    Edn::Sequence(arena.alloc([*key, Edn::Nil]))
                }
                _ => Edn::Nil,
            };
        }
        if matches!(seen, Edn::Nil | Edn::Sequence([_, Edn::Nil])) {
            self.nil_read.get_or_insert(raw.end_line());
            if choices.get::<NilRead>() == NilRead::Unknown {
                (raw.end, raw.error) = (Completion::Info, Some("nil"));
            }
        } else {
            self.has_values = true;
        }
        Ok(())
    }

    fn transaction<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        let answered = match raw.end {
            Completion::Ok(answer) => answer.items(),
            _ => &[],
        };
        // The steps of an interactive transaction appear only in its completion. Log steps have
        // different forms in the two events, so the log model reads both.
        if matches!(raw.argument, Edn::Nil | Edn::Sequence([])) && !answered.iter().any(is_of_log) {
            raw.argument = Edn::Sequence(answered);
        }
        let argument = raw.argument.items();
        let mut corrected: Option<&mut [Edn<'a>]> = None;
        for (at, (step, answer)) in argument.iter().zip(answered).enumerate() {
            let ([what, key, rest @ ..], words) = (step.items(), answer.items()) else { continue };
            if *key != Edn::Nil && words.get(..2) != Some(&[*what, *key]) {
                return Err(other_answer(raw, step, answer));
            }
            let given = words.get(2).copied().unwrap_or(Edn::Nil);
            if what.is_named("read") {
                match given {
                    Edn::Nil => drop(self.nil_read.get_or_insert(raw.end_line())),
                    _ => self.has_values = true,
                }
            }
            if let [value] = rest
                && *value != given
                && ["w", "write", "append", "insert"].iter().any(|name| what.is_named(name))
            {
                let done = written(raw, *value, given, choices, arena);
                let steps = corrected.get_or_insert_with(|| arena.alloc_slice_copy(answered));
                steps[at] = Edn::Sequence(arena.alloc([*what, *key, done]));
            }
        }
        if let Some(steps) = corrected {
            raw.end = Completion::Ok(Edn::Sequence(steps));
        }
        Ok(())
    }
}

/// Returns whether an operation is read-only, so that an unknown outcome does not matter.
pub(crate) fn is_read_only(raw: &RawOperation<'_>) -> bool {
    let reads = |step: &Edn<'_>| is_step(step, &["r", "read", "rp"]);
    match raw.function {
        "txn" => !raw.argument.items().is_empty() && raw.argument.items().iter().all(reads),
        function => matches!(function, "read" | "get"),
    }
}

/// Returns whether the operation belongs to a consumer or watcher, whose position is unknown after
/// a lost response.
pub(crate) fn has_position(raw: &RawOperation<'_>) -> bool {
    match raw.function {
        "txn" => raw.argument.items().iter().any(is_of_log),
        "send" | "poll" | "assign" | "subscribe" | "crash" | "watch" | "final-watch" => true,
        _ => false,
    }
}

/// Returns whether a form is a transaction step with one of these names.
pub(crate) fn is_step(step: &Edn<'_>, names: &[&str]) -> bool {
    step.items().first().is_some_and(|what| names.iter().any(|name| what.is_named(name)))
}

/// Returns whether a value contains steps on registers or lists.
pub(crate) fn are_steps(value: &Edn<'_>) -> bool {
    value.items().iter().any(|step| is_step(step, &["r", "w", "read", "write", "append"]))
}

fn is_of_log(step: &Edn<'_>) -> bool {
    is_step(step, &["send", "poll"])
}

/// Interprets a status map that answers an update: `{:ok false}` means `false`, and `{:error ...}`
/// means an unknown outcome. A map that is the written document itself is not a status.
fn status(raw: &mut RawOperation<'_>) {
    let (argument, answer) = match (raw.argument, raw.end) {
        (Edn::Sequence([key, argument]), Completion::Ok(Edn::Sequence([same, answer])))
            if key == same =>
        {
            (*argument, *answer)
        }
        (argument, Completion::Ok(answer)) => (argument, answer),
        _ => return,
    };
    let Edn::Map(entries) = answer else { return };
    let is_update = match raw.function {
        "acquire" | "release" | "delete" => true,
        "write" | "put" | "append" | "cas" | "add" | "remove" | "enqueue" | "transfer" => {
            !matches!(argument, Edn::Nil | Edn::Bool(_))
        }
        _ => false,
    };
    if !is_update || argument.holds(&answer) {
        return;
    }
    let says = |done: bool| {
        entries.iter().any(|(name, value)| {
            matches!(name, Edn::Keyword(name) | Edn::Text(name) if is_status(name.as_bytes()))
                && *value == Edn::Bool(done)
        })
    };
    let is_error = |error: &Edn<'_>| !matches!(error, Edn::Nil | Edn::Bool(false) | Edn::Text(""));
    if answer.get("error").is_some_and(is_error) {
        raw.end = Completion::Info;
    } else if says(false) {
        raw.end = Completion::Ok(Edn::Bool(false));
    } else if says(true) && raw.function == "cas" {
        raw.end = Completion::Ok(Edn::Bool(true));
    }
}

/// Treats a boolean result, possibly after a key, as a success flag unless the written value was a
/// boolean. `false` is a rejected compare-and-set or acquire, and an unknown outcome for other
/// writes.
fn success_flag(raw: &mut RawOperation<'_>, choices: &Choices<'_>) {
    let done = match (raw.end, raw.argument) {
        (Completion::Ok(Edn::Bool(done)), argument) if !matches!(argument, Edn::Bool(_)) => done,
        (
            Completion::Ok(Edn::Sequence([key, Edn::Bool(done)])),
            Edn::Sequence([argument_key, argument]),
        ) if key == argument_key && !matches!(argument, Edn::Bool(_)) => *done,
        _ => return,
    };
    let refusal = |meaning| match meaning {
        OkFalse::Refused => Completion::Ok(Edn::Bool(false)),
        OkFalse::Failed => Completion::Fail,
    };
    raw.end = match raw.function {
        "read" | "get" | "dequeue" => raw.end,
        _ if done => Completion::Ok(Edn::Bool(true)),
        "cas" => refusal(choices.get()),
        // Unlike a comparison, an acquire often fails for other reasons, such as a timeout.
        "acquire" => refusal(choices.ask(raw.end_line())),
        // A set returns false if the element is already present; other stores if they did nothing.
        _ => Completion::Info,
    };
}

/// Returns whether a response only confirms success.
fn is_acknowledgement(answer: &Edn<'_>) -> bool {
    match answer {
        Edn::Nil | Edn::Bool(true) => true,
        Edn::Text(word) | Edn::Keyword(word) | Edn::Symbol(word) => {
            ACKNOWLEDGEMENTS.iter().any(|known| known.eq_ignore_ascii_case(word))
        }
        _ => false,
    }
}

/// Returns the new value of a compare-and-set, with or without a key.
fn new_value<'a>(argument: &Edn<'a>) -> Option<Edn<'a>> {
    let last = argument.items().last()?;
    Some(*last.items().last().unwrap_or(last))
}

/// Returns the written value. Parts that are nil in the invocation come from the completion.
fn written<'a>(
    raw: &RawOperation<'a>,
    argument: Edn<'a>,
    answer: Edn<'a>,
    choices: &Choices<'_>,
    arena: &'a Bump,
) -> Edn<'a> {
    let of = |event| match event {
        Written::Invocation => argument,
        Written::Completion => answer,
    };
    match (argument, answer) {
        _ if argument == answer || is_acknowledgement(&answer) => argument,
        (Edn::Nil, _) => answer,
        (Edn::Sequence(argument), Edn::Sequence(answer)) if argument.len() == answer.len() => {
            let parts = argument.iter().zip(answer);
            let parts =
                parts.map(|(argument, answer)| written(raw, *argument, *answer, choices, arena));
            Edn::Sequence(arena.alloc_slice_copy(&parts.collect::<Vec<_>>()))
        }
        _ if discriminant(&argument) != discriminant(&answer) => argument,
        // A row count of 1, or a status such as `{:ok 1}` that shares no key with the document, is
        // not ambiguous.
        (_, Edn::Int(1)) => of(choices.get()),
        (Edn::Map(sent), Edn::Map(status))
            if !sent.iter().any(|(key, _)| status.iter().any(|(other, _)| key == other)) =>
        {
            of(choices.get())
        }
        _ => of(choices.ask(raw.end_line())),
    }
}

/// Rejects `[other value]` as the response to `[key nil]`.
fn expect_same_key(raw: &RawOperation<'_>, seen: Edn<'_>) -> Result<(), HistoryError> {
    match (raw.argument, seen) {
        (Edn::Sequence([key, Edn::Nil]), Edn::Sequence([other, _]))
            if key != other && *key != Edn::Nil =>
        {
            Err(other_answer(raw, &raw.argument, &seen))
        }
        _ => Ok(()),
    }
}

fn other_answer(raw: &RawOperation<'_>, argument: &Edn<'_>, answer: &Edn<'_>) -> HistoryError {
    raw.end_position.unwrap_or(raw.position).malformed(format!(
        "expected the answer to {} of line {}, got {}",
        shortened(argument),
        raw.position.line,
        shortened(answer)
    ))
}
