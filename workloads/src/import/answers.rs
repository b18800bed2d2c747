//! Reconciles an operation's completion with its invocation, in the same way for every model.
//!
//! Afterwards [`RawOperation::argument`] is what the operation actually did, a read that is `:ok`
//! with `nil` found nothing, and a compare-and-set or acquire that is `:ok` with `false` was
//! rejected.

use std::mem::discriminant;

use bumpalo::Bump;

use super::Remark;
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
    /// Whether any client tried to read.
    has_reads: bool,
    /// Whether any response revealed the state.
    reveals_state: bool,
    /// The line of the first indeterminate operation whose written value is unknown.
    unknown_effect: Option<u64>,
    /// Likewise for a write of `nil`, which is a delete unless this file's values appear only in
    /// completions.
    nil_write: Option<u64>,
    /// Whether any written value appears only in its completion.
    has_late_values: bool,
}

impl ResponseSummary {
    /// Adds a remark for each verdict that the responses cannot support.
    pub(crate) fn report_caveats(&self, remarks: &mut Vec<Remark>) {
        if self.has_reads && !self.reveals_state {
            let why =
                "clients asked what is there and no answer showed it, so nothing can be checked";
            remarks.push(Remark::NoPass(why.to_string()));
        }
        if let Some(line) = self.unknown_effect() {
            remarks.push(Remark::NoProof(format!(
                "the operation of line {line} has an unknown outcome and does not say what it wrote"
            )));
        }
    }

    /// Returns the line of an indeterminate operation that may have written any value.
    fn unknown_effect(&self) -> Option<u64> {
        if self.has_late_values {
            self.unknown_effect.or(self.nil_write)
        } else {
            self.unknown_effect
        }
    }

    /// Rewrites an operation into the form that the models expect, and adds it to this summary. Fails if
    /// the completion has another key or other steps than the invocation.
    pub(crate) fn normalize<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        resolve_alias(raw);
        interpret_status(raw);
        interpret_success_flag(raw, choices);
        self.record_unknown_effect(raw);

        match (raw.function, raw.end) {
            ("txn", _) => self.reconcile_transaction(raw, choices, arena)?,
            // A transaction under another name. `record_observation` would mistake it for a plain operation.
            ("read" | "write", _) if are_steps(&raw.argument) => {
                return self.reconcile_transaction(raw, choices, arena);
            }
            ("read" | "get", Completion::Ok(seen)) => {
                self.reconcile_read(raw, seen, choices, arena)?
            }
            ("dequeue" | "drain", Completion::Ok(seen)) => expect_same_key(raw, seen)?,
            // A rejected compare-and-set has written nothing.
            ("cas", Completion::Ok(Edn::Bool(false))) => {}
            ("cas", Completion::Ok(answer)) => {
                expect_confirmed_swap(raw, answer)?;
                self.reconcile_update(raw, answer, choices, arena)?;
            }
            ("delete", _) => self.reconcile_delete(raw),
            (
                "write" | "put" | "append" | "add" | "remove" | "enqueue" | "transfer" | "insert"
                | "init" | "add-job" | "submit",
                Completion::Ok(answer),
            ) => self.reconcile_update(raw, answer, choices, arena)?,
            _ => {}
        }

        self.record_observation(raw);
        Ok(())
    }

    /// Records an indeterminate update that does not say what it wrote.
    fn record_unknown_effect(&mut self, raw: &RawOperation<'_>) {
        if !raw.is_indeterminate() || !is_blank(&raw.argument) {
            return;
        }

        let first_line = match raw.function {
            "txn" | "enqueue" | "put" | "append" => &mut self.unknown_effect,
            "write" => &mut self.nil_write,
            _ => return,
        };
        first_line.get_or_insert(raw.position.line);
    }

    /// Records whether an operation tried to read, and whether it revealed the state.
    fn record_observation(&mut self, raw: &RawOperation<'_>) {
        let is_read = matches!(raw.function, "read" | "get" | "dequeue" | "drain" | "poll");
        self.has_reads |= is_read;
        if raw.is_ok() {
            self.has_values |= raw.function == "cas";
            self.reveals_state |= is_read || matches!(raw.function, "cas" | "txn" | "inc");
        }
    }

    /// Takes the key of a delete from its completion if the invocation has none.
    fn reconcile_delete(&mut self, raw: &mut RawOperation<'_>) {
        self.has_deletes |= raw.end != Completion::Fail;
        if raw.argument == Edn::Nil
            && let Completion::Ok(keyed @ Edn::Sequence([_, _])) = raw.end
        {
            raw.argument = keyed;
        }
    }

    /// Replaces the argument of an acknowledged update with the value that it wrote.
    fn reconcile_update<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        answer: Edn<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        if let (Edn::Sequence([key, _]), Edn::Sequence([other, _])) = (raw.argument, answer)
            && key != other
            && *key != Edn::Nil
            && *other != Edn::Nil
        {
            return Err(other_answer(raw, &raw.argument, &answer));
        }

        let written = written_value(raw, raw.argument, answer, choices, arena);
        if is_blank(&raw.argument) {
            self.has_late_values |= written != raw.argument;
            // A write of nil is a delete.
            self.has_deletes |= raw.function == "write" && written == raw.argument;
        }
        raw.argument = written;
        Ok(())
    }

    /// Separates the request of an acknowledged read from its result, and applies `--nil-read`.
    fn reconcile_read<'a>(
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
                raw.end = Completion::Info;
                raw.error = Some("nil");
            }
        } else {
            self.has_values = true;
        }
        Ok(())
    }

    /// Checks that each step of the completion answers that of the invocation, and puts the written
    /// values into the completion.
    fn reconcile_transaction<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        let answered = raw.answer().unwrap_or(Edn::Nil).items();
        // The steps of an interactive transaction appear only in its completion. Log steps have
        // different forms in the two events, so the log model reads both.
        if matches!(raw.argument, Edn::Nil | Edn::Sequence([])) && !answered.iter().any(is_of_log) {
            raw.argument = Edn::Sequence(answered);
        }

        // The completion is copied only if one of its steps changes.
        let mut corrected: Option<&mut [Edn<'a>]> = None;
        for (at, (step, answer)) in raw.argument.items().iter().zip(answered).enumerate() {
            if let Some(correction) = self.reconcile_step(raw, step, answer, choices, arena)? {
                let steps = corrected.get_or_insert_with(|| arena.alloc_slice_copy(answered));
                steps[at] = correction;
            }
        }

        if let Some(steps) = corrected {
            raw.end = Completion::Ok(Edn::Sequence(steps));
        }
        Ok(())
    }

    /// Checks the answer to one step, `[function key value]`. If the step is a write and the answer
    /// has another value, returns the step with the value that was written. For a read, records in
    /// the summary whether it returned `nil` or a value.
    fn reconcile_step<'a>(
        &mut self,
        raw: &RawOperation<'a>,
        step: &Edn<'a>,
        answer: &Edn<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<Option<Edn<'a>>, HistoryError> {
        let [function, key, rest @ ..] = step.items() else { return Ok(None) };
        if *key != Edn::Nil && !answer.items().starts_with(&[*function, *key]) {
            return Err(other_answer(raw, step, answer));
        }

        let answered = answer.items().get(2).copied().unwrap_or(Edn::Nil);
        // Only Knossos's `:read` counts here. With Elle's `:r`, nil always means absent.
        if function.is_named("read") {
            if answered == Edn::Nil {
                self.nil_read.get_or_insert(raw.end_line());
            } else {
                self.has_values = true;
            }
        }

        if let [invoked] = rest
            && *invoked != answered
            && is_step(step, &["w", "write", "append", "insert"])
        {
            let written = written_value(raw, *invoked, answered, choices, arena);
            return Ok(Some(Edn::Sequence(arena.alloc([*function, *key, written]))));
        }
        Ok(None)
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

/// Returns whether an argument has no value, apart from a key.
fn is_blank(argument: &Edn<'_>) -> bool {
    matches!(argument, Edn::Nil | Edn::Sequence([] | [_, Edn::Nil]))
}

/// Renames a function to the one that the models know.
fn resolve_alias(raw: &mut RawOperation<'_>) {
    match raw.function {
        // Maelstrom's broadcast is a set.
        "broadcast" => raw.function = "add",
        "final-read" => {
            raw.function = "read";
            raw.is_final = true;
        }
        _ => {}
    }
}

/// Interprets a status map that answers an update: `{:ok false}` means `false`, and `{:error ...}`
/// means an unknown outcome. A map that is the written document itself is not a status.
fn interpret_status(raw: &mut RawOperation<'_>) {
    // If both events have the form `[key value]` with the same key, look only at the values.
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

    let may_get_status = match raw.function {
        "acquire" | "release" | "delete" => true,
        // Without an argument, the map may be the written value.
        "write" | "put" | "append" | "cas" | "add" | "remove" | "enqueue" | "transfer" => {
            argument != Edn::Nil
        }
        _ => false,
    };
    if !may_get_status || argument.contains(&answer) {
        return;
    }

    let is_error = |error: &Edn<'_>| !matches!(error, Edn::Nil | Edn::Bool(false) | Edn::Text(""));
    if answer.get("error").is_some_and(is_error) {
        raw.end = Completion::Info;
        return;
    }

    // After a boolean argument, `interpret_success_flag` would take a boolean for the written value.
    let is_update = !matches!(raw.function, "acquire" | "release" | "delete");
    if is_update && matches!(argument, Edn::Bool(_)) {
        return;
    }

    if has_success_flag(entries, false) {
        raw.end = Completion::Ok(Edn::Bool(false));
    } else if has_success_flag(entries, true) && raw.function == "cas" {
        // Only a compare-and-set needs this: `expect_confirmed_swap` does not accept a map.
        raw.end = Completion::Ok(Edn::Bool(true));
    }
}

/// Returns whether a status map has a field such as `:ok` with the value `flag`.
fn has_success_flag(entries: &[(Edn<'_>, Edn<'_>)], flag: bool) -> bool {
    entries.iter().any(|(name, value)| {
        matches!(name, Edn::Keyword(name) | Edn::Text(name) if is_status(name.as_bytes()))
            && *value == Edn::Bool(flag)
    })
}

/// Treats a boolean result, possibly after a key, as a success flag unless the written value was a
/// boolean. `false` is a rejected compare-and-set or acquire, and an unknown outcome for other
/// writes.
fn interpret_success_flag(raw: &mut RawOperation<'_>, choices: &Choices<'_>) {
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

/// Rejects an answer to a compare-and-set that may be a row count or the old value. The two look
/// alike, and neither shows whether the swap happened.
fn expect_confirmed_swap<'a>(raw: &RawOperation<'a>, answer: Edn<'a>) -> Result<(), HistoryError> {
    if matches!(answer, Edn::Sequence(_))
        || is_acknowledgement(&answer)
        || new_value(&raw.argument) == Some(answer)
    {
        return Ok(());
    }

    let what = format!(
        "expected true, false or [from to] as the answer to a :cas, got {}",
        shortened(&answer)
    );
    Err(raw.end_position.unwrap_or(raw.position).malformed(what))
}

/// Returns the new value of a compare-and-set, with or without a key.
fn new_value<'a>(argument: &Edn<'a>) -> Option<Edn<'a>> {
    let last = argument.items().last()?;
    Some(*last.items().last().unwrap_or(last))
}

/// Returns the value that an update wrote, given the values of its invocation and of its completion.
/// Parts that are nil in the invocation come from the completion. If the two conflict, `--written` decides.
fn written_value<'a>(
    raw: &RawOperation<'a>,
    argument: Edn<'a>,
    answer: Edn<'a>,
    choices: &Choices<'_>,
    arena: &'a Bump,
) -> Edn<'a> {
    let value_in = |event| match event {
        Written::Invocation => argument,
        Written::Completion => answer,
    };

    match (argument, answer) {
        _ if argument == answer || is_acknowledgement(&answer) => argument,
        (Edn::Nil, _) => answer,
        (Edn::Sequence(argument), Edn::Sequence(answer)) if argument.len() == answer.len() => {
            let pairs = argument.iter().zip(answer);
            let parts: Vec<Edn<'a>> = pairs
                .map(|(argument, answer)| written_value(raw, *argument, *answer, choices, arena))
                .collect();
            Edn::Sequence(arena.alloc_slice_copy(&parts))
        }
        // An answer of another type, such as a revision number for a string, is not the value.
        _ if discriminant(&argument) != discriminant(&answer) => argument,
        // A row count of 1, or a status such as `{:ok 1}` that shares no key with the document, is
        // not ambiguous. So these use `get`, which unlike `ask` does not report an ambiguity.
        (_, Edn::Int(1)) => value_in(choices.get()),
        (Edn::Map(sent), Edn::Map(status))
            if !sent.iter().any(|(key, _)| status.iter().any(|(other, _)| key == other)) =>
        {
            value_in(choices.get())
        }
        _ => value_in(choices.ask(raw.end_line())),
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
