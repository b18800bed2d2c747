//! Reconciles an operation's completion with its invocation, so that the models don't have to deal
//! with the many ways in which stores respond.
//!
//! For example, a write invoked with `3` may complete as `:ok` with the value `3`, `"OK"` or
//! `{:error "timeout"}`. The first two become a successful write of 3, and the last gets an unknown
//! outcome.
//!
//! Afterwards, [`RawOperation::argument`] is what the operation actually did. A read that is `:ok`
//! with `nil` found nothing, and a compare-and-set or acquire that is `:ok` with `false` was
//! rejected.

use std::mem::discriminant;

use bumpalo::Bump;
use splitbrain_history::HistoryError;

use super::edn::Edn;
use super::events::{Completion, RawOperation, shortened};
use super::forms::names_success_flag;
use super::options::{Choices, NilRead, OkFalse, Pairs, Written};

/// Strings that stores return for a write instead of its value. Compared case-insensitively.
const ACKNOWLEDGEMENTS: [&str; 8] =
    ["ok", "+ok", "done", "stored", "success", "ack", "acknowledged", "written"];

/// The updates whose invocation has a value to write, and whose completion may only report a status.
const VALUE_UPDATES: [&str; 9] =
    ["write", "put", "append", "cas", "add", "remove", "enqueue", "transfer", "insert"];

/// The transaction steps that write a value.
const WRITE_STEPS: [&str; 4] = ["w", "write", "append", "insert"];

/// What we've learned from all the responses in a file.
#[derive(Clone, Copy, Default)]
pub(crate) struct ResponseSummary {
    /// The line where a read first returned `nil`.
    pub(crate) nil_read: Option<u64>,
    pub(crate) has_deletes: bool,
    /// Whether any response held a value other than `nil`.
    pub(crate) has_values: bool,
    /// Whether any client tried to read.
    has_reads: bool,
    /// Whether any response revealed the state.
    reveals_state: bool,
    /// The first line with an indeterminate operation whose key or written value is unknown.
    unknown_effect: Option<u64>,
    /// The first line with an indeterminate write of `nil`. That's normally a delete, but if this
    /// file's values only appear in completions, its value is unknown.
    nil_write: Option<u64>,
    /// Whether any written value appears only in its completion.
    has_late_values: bool,
    /// The first line with an indeterminate delete that has no key. That's fine if the file has
    /// only one register.
    keyless_delete: Option<u64>,
    /// Whether any delete's key appears only in its completion.
    has_late_delete_keys: bool,
}

impl ResponseSummary {
    /// Returns why the history can't pass with these responses, or `None` if it can.
    pub(crate) fn no_pass_reason(&self) -> Option<&'static str> {
        (self.has_reads && !self.reveals_state)
            .then_some("no read returned a result, so nothing can be checked")
    }

    /// Fails if we can't tell what some operation wrote, since that operation could explain any
    /// read.
    pub(crate) fn expect_known_effects(&self) -> Result<(), HistoryError> {
        let Some(line) = self.unknown_effect() else { return Ok(()) };
        let what = format!(
            "the operation on line {line} has an unknown outcome and does not say what it wrote"
        );
        Err(HistoryError::incompatible(what)
            .with_help("record its key and value in the :invoke or the :info event"))
    }

    /// Returns the line number of an indeterminate operation that could have written any value.
    fn unknown_effect(&self) -> Option<u64> {
        let unknown_write = if self.has_late_values { self.nil_write } else { None };
        let unknown_delete = if self.has_late_delete_keys { self.keyless_delete } else { None };
        self.unknown_effect.or(unknown_write).or(unknown_delete)
    }

    /// Rewrites an operation into the form that the models expect, and updates this summary.
    ///
    /// Afterwards, `raw.end` is the real outcome, even if an `:ok` carried an error, and
    /// `raw.argument` is the value that an acknowledged update wrote. Fails if the completion
    /// doesn't match the invocation, e.g. because it has a different key.
    pub(crate) fn normalize<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        // First normalize the function name, e.g. `:final-read` to `:read`. Then fix the outcome if
        // an `:ok` carries a boolean or a status map such as `{:error "timeout"}`.
        resolve_alias(raw);
        interpret_status(raw);
        interpret_success_flag(raw, choices);
        // An indeterminate update that names no value could have written anything.
        self.record_unknown_effect(raw, choices.get());

        self.has_deletes |= raw.function == "cas"
            && raw.end != Completion::Fail
            && new_value(&raw.argument) == Some(Edn::Nil);

        match (raw.function, raw.end) {
            ("txn", _) => self.reconcile_transaction(raw, choices, arena)?,
            // A value such as `[[:read :x nil]]` makes this a transaction. Return early, because
            // `record_observation` only looks at the function, and would count it as a plain read
            // or write.
            ("read" | "write", _) if are_steps(&raw.argument) => {
                return self.reconcile_transaction(raw, choices, arena);
            }
            ("read" | "get", Completion::Ok(seen)) => {
                self.reconcile_read(raw, seen, choices, arena)?
            }
            ("dequeue" | "drain", Completion::Ok(seen)) => expect_same_key(raw, seen)?,
            // A rejected compare-and-set wrote nothing.
            ("cas", Completion::Ok(Edn::Bool(false))) => {}
            ("cas", Completion::Ok(answer)) => {
                expect_confirmed_swap(raw, answer)?;
                self.reconcile_update(raw, answer, choices, arena)?;
            }
            ("delete", _) => self.reconcile_delete(raw),
            (function, Completion::Ok(answer)) if VALUE_UPDATES.contains(&function) => {
                self.reconcile_update(raw, answer, choices, arena)?
            }
            _ => {}
        }

        self.record_observation(raw);
        Ok(())
    }

    /// Records an indeterminate update that does not say what it wrote.
    fn record_unknown_effect(&mut self, raw: &RawOperation<'_>, pairs: Pairs) {
        if !raw.is_indeterminate() {
            return;
        }

        let has_no_value = is_blank(&raw.argument);
        let is_pair_keyed = pairs == Pairs::Keys && raw.key.is_none();
        let has_nil_key = is_pair_keyed && matches!(raw.argument, Edn::Sequence([Edn::Nil, _]));
        let first_line = match raw.function {
            "txn" | "enqueue" | "put" | "append" if has_no_value => &mut self.unknown_effect,
            "write" if has_nil_key => &mut self.unknown_effect,
            "write" if has_no_value => &mut self.nil_write,
            "delete" if raw.argument == Edn::Nil && raw.key.is_none() => &mut self.keyless_delete,
            _ => return,
        };
        first_line.get_or_insert(raw.position.line);
    }

    /// Records a step in the indeterminate transaction on `line`, if the step is an update that
    /// lacks a key or a value.
    fn record_unknown_step(&mut self, step: &Edn<'_>, line: u64) {
        if !is_step(step, &WRITE_STEPS) && !is_step(step, &["delete"]) {
            return;
        }

        let first_line = match step.items() {
            [_, Edn::Nil, ..] => &mut self.unknown_effect,
            [_, _, Edn::Nil] if is_step(step, &WRITE_STEPS) => &mut self.nil_write,
            _ => return,
        };
        first_line.get_or_insert(line);
    }

    /// Records whether an operation tried to read, and whether it revealed the state.
    fn record_observation(&mut self, raw: &RawOperation<'_>) {
        let is_read = matches!(raw.function, "read" | "get" | "dequeue" | "drain" | "poll");
        self.has_reads |= is_read;
        if raw.is_ok() {
            self.has_values |= raw.function == "cas";
            self.reveals_state |= is_read || matches!(raw.function, "cas" | "txn");
        }
    }

    /// Takes a delete's key from its completion if the invocation has none.
    fn reconcile_delete(&mut self, raw: &mut RawOperation<'_>) {
        self.has_deletes |= raw.end != Completion::Fail;
        if raw.argument == Edn::Nil
            && let Completion::Ok(keyed @ Edn::Sequence([_, _])) = raw.end
        {
            raw.argument = keyed;
            self.has_late_delete_keys = true;
        }
    }

    /// Replaces an acknowledged update's argument with the value that it wrote.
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

    /// Normalizes a successful read that returned `seen`, and records whether that was nil or a
    /// value. With `--nil-read unknown`, a nil read gets an unknown outcome. Fails if `seen` is for
    /// a different key.
    fn reconcile_read<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        seen: Edn<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        expect_same_key(raw, seen)?;

        // If the invocation is missing or was filled in afterwards, the argument is a copy of the
        // result. Restore what the client asked for: `[7 nil]` for the result `[7 [1 2]]`, and nil
        // for `3`.
        if raw.argument == seen && seen != Edn::Nil {
            raw.repeats_result = true;
            raw.argument = request_for(seen, arena);
        }

        // The result is either `value` or `[key value]`.
        let is_nil_read = matches!(seen, Edn::Nil | Edn::Sequence([_, Edn::Nil]));
        if is_nil_read {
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

    /// Checks that each step in a transaction's completion matches the same step in its invocation.
    ///
    /// The models take the steps from the completion, so if a write step returned something other
    /// than its value, we put the value back. For example, if `[:w :x 1]` completes as `[:w :x
    /// "OK"]`, it becomes `[:w :x 1]` again.
    fn reconcile_transaction<'a>(
        &mut self,
        raw: &mut RawOperation<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        if raw.is_indeterminate() {
            for step in raw.argument.items() {
                self.record_unknown_step(step, raw.position.line);
            }
        }

        let answered = raw.answer().unwrap_or(Edn::Nil).items();

        // An interactive transaction only lists its steps in its completion, so copy them from
        // there. We don't copy sends and polls, because their completions contain offsets, which an
        // invocation can't have.
        let is_invoked_without_steps = matches!(raw.argument, Edn::Nil | Edn::Sequence([]));
        if is_invoked_without_steps && !answered.iter().any(is_send_or_poll) {
            raw.argument = Edn::Sequence(answered);
        }

        // Only copy the completion if a step needs correcting.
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

    /// Checks that `answer` has the same function and key as the invoked `step`, `[function key
    /// value]`. A nil key matches any key. For a read, also records whether it returned nil or a
    /// value.
    ///
    /// If the step is a write and the two values differ, returns a replacement for `answer` with
    /// the value that was really written.
    fn reconcile_step<'a>(
        &mut self,
        raw: &RawOperation<'a>,
        step: &Edn<'a>,
        answer: &Edn<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<Option<Edn<'a>>, HistoryError> {
        let [function, key, rest @ ..] = step.items() else { return Ok(None) };
        // If the invocation left the key open, take it from the response, but only if the response
        // is complete. Otherwise, we can't tell which part is the key.
        let key = match answer.items() {
            [_, named, others @ ..] if *key == Edn::Nil && others.len() >= rest.len() => named,
            _ => key,
        };
        if !answer.items().starts_with(&[*function, *key]) {
            return Err(other_answer(raw, step, answer));
        }

        let answered = answer.items().get(2).copied().unwrap_or(Edn::Nil);
        // Only track nil for Knossos's `:read`, where it may mean "absent" or "unknown". In Elle's
        // `:r`, it always means "absent".
        if function.is_named("read") {
            if answered == Edn::Nil {
                self.nil_read.get_or_insert(raw.end_line());
            } else {
                self.has_values = true;
            }
        }

        if let [invoked] = rest
            && *invoked != answered
            && is_step(step, &WRITE_STEPS)
        {
            let written = written_value(raw, *invoked, answered, choices, arena);
            self.has_late_values |= *invoked == Edn::Nil && written != Edn::Nil;
            return Ok(Some(Edn::Sequence(arena.alloc([*function, *key, written]))));
        }
        Ok(None)
    }
}

/// Returns whether an operation is read-only, so that an unknown outcome does not matter.
pub(crate) fn is_read_only(raw: &RawOperation<'_>) -> bool {
    let reads = |step: &Edn<'_>| is_step(step, &["r", "read"]);
    match raw.function {
        "txn" => !raw.argument.items().is_empty() && raw.argument.items().iter().all(reads),
        function => matches!(function, "read" | "get"),
    }
}

/// Returns whether the operation belongs to a consumer, whose position is unknown after
/// a lost response.
pub(crate) fn has_position(raw: &RawOperation<'_>) -> bool {
    match raw.function {
        "txn" => raw.argument.items().iter().any(is_send_or_poll),
        "send" | "poll" | "assign" | "subscribe" | "crash" => true,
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

fn is_send_or_poll(step: &Edn<'_>) -> bool {
    is_step(step, &["send", "poll"])
}

/// Returns whether an argument has no value, apart from a key.
fn is_blank(argument: &Edn<'_>) -> bool {
    matches!(argument, Edn::Nil | Edn::Sequence([] | [_, Edn::Nil]))
}

/// Reconstructs the request for a read that returned `seen`. This is `[key nil]` if `seen` is a key
/// followed by nil or a sequence, as in `[7 [1 2]]`, and nil otherwise.
fn request_for<'a>(seen: Edn<'a>, arena: &'a Bump) -> Edn<'a> {
    match seen {
        Edn::Sequence([key, Edn::Nil | Edn::Sequence(_)]) if !key.has_parts() => {
            Edn::Sequence(arena.alloc([*key, Edn::Nil]))
        }
        _ => Edn::Nil,
    }
}

/// Replaces a function alias with the name that the models know.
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

/// Corrects the outcome when an update is `:ok` but its value is a status map. `{:error "timeout"}`
/// makes the outcome unknown. `{:ok false}` becomes plain `false`, which `interpret_success_flag`
/// handles next.
fn interpret_status(raw: &mut RawOperation<'_>) {
    let Some(answer) = raw.answer() else { return };
    let (argument, answer) = without_common_key(raw.argument, answer);
    let Edn::Map(entries) = answer else { return };
    if !is_status_map(raw.function, &argument, &answer) {
        return;
    }

    let is_error = |error: &Edn<'_>| !matches!(error, Edn::Nil | Edn::Bool(false) | Edn::Text(""));
    if answer.get("error").is_some_and(is_error) {
        raw.end = Completion::Info;
        return;
    }

    // If a boolean was written, plain `false` would be mistaken for the written value. So make the
    // outcome unknown here, as `interpret_success_flag` does for other writes that return `false`.
    let writes_value = !matches!(raw.function, "acquire" | "release" | "delete");
    if writes_value && matches!(argument, Edn::Bool(_)) {
        if has_success_flag(entries, false) {
            raw.end = Completion::Info;
        }
        return;
    }

    if has_success_flag(entries, false) {
        raw.end = Completion::Ok(Edn::Bool(false));
    } else if has_success_flag(entries, true) && raw.function == "cas" {
        // Other updates can keep a map that reports success, but for a compare-and-set,
        // `expect_confirmed_swap` would reject it as malformed.
        raw.end = Completion::Ok(Edn::Bool(true));
    }
}

/// If both forms are `[key value]` with the same key, returns just the two values. Otherwise,
/// returns the forms unchanged.
fn without_common_key<'a>(argument: Edn<'a>, answer: Edn<'a>) -> (Edn<'a>, Edn<'a>) {
    match (argument, answer) {
        (Edn::Sequence([key, sent]), Edn::Sequence([answered_key, answered]))
            if key == answered_key =>
        {
            (*sent, *answered)
        }
        _ => (argument, answer),
    }
}

/// Returns whether the map `answer` reports an update's outcome, as opposed to being a document
/// that was written or read.
fn is_status_map(function: &str, argument: &Edn<'_>, answer: &Edn<'_>) -> bool {
    let may_get_status = match function {
        "acquire" | "release" | "delete" => true,
        // Without an argument, the map may be the written value.
        _ => VALUE_UPDATES.contains(&function) && *argument != Edn::Nil,
    };
    may_get_status && !argument.contains(answer)
}

/// Returns whether a status map has a field such as `:ok` with the value `flag`.
fn has_success_flag(entries: &[(Edn<'_>, Edn<'_>)], flag: bool) -> bool {
    entries.iter().any(|(name, value)| {
        matches!(name, Edn::Keyword(name) | Edn::Text(name) if names_success_flag(name.as_bytes()))
            && *value == Edn::Bool(flag)
    })
}

/// Treats a boolean result, possibly after a key, as a success flag unless the written value was a
/// boolean. `false` means that a compare-and-set or acquire was rejected. For other writes, it
/// makes the outcome unknown.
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
        // Unlike a compare-and-set, an acquire often returns false for other reasons, such as a
        // timeout, so the user must choose.
        "acquire" => refusal(choices.ask(raw.end_line())),
        // A set returns false if the element is already present, while other stores do so if they
        // did nothing. We can't tell which.
        _ => Completion::Info,
    };
}

/// Returns whether a response only confirms success.
pub(crate) fn is_acknowledgement(answer: &Edn<'_>) -> bool {
    match answer {
        Edn::Nil | Edn::Bool(true) => true,
        Edn::Text(word) | Edn::Keyword(word) | Edn::Symbol(word) => {
            ACKNOWLEDGEMENTS.iter().any(|known| known.eq_ignore_ascii_case(word))
        }
        _ => false,
    }
}

/// Rejects a compare-and-set response that could be a row count or the old value. The two look
/// alike, so we can't tell whether the swap happened.
fn expect_confirmed_swap<'a>(raw: &RawOperation<'a>, answer: Edn<'a>) -> Result<(), HistoryError> {
    if matches!(answer, Edn::Sequence(_))
        || is_acknowledgement(&answer)
        || new_value(&raw.argument) == Some(answer)
    {
        return Ok(());
    }

    let what = format!(
        "expected true, false or [from to] as the response to a :cas, got {}",
        shortened(&answer)
    );
    Err(raw.end_position.unwrap_or(raw.position).malformed(what))
}

/// Returns a compare-and-set's new value, whether or not the argument has a key.
fn new_value<'a>(argument: &Edn<'a>) -> Option<Edn<'a>> {
    let last = argument.items().last()?;
    Some(*last.items().last().unwrap_or(last))
}

/// Returns the value that an update wrote, given its invocation and completion values. Parts that
/// are nil in the invocation come from the completion. If the two conflict, `--written` decides.
fn written_value<'a>(
    raw: &RawOperation<'a>,
    argument: Edn<'a>,
    answer: Edn<'a>,
    choices: &Choices<'_>,
    arena: &'a Bump,
) -> Edn<'a> {
    if argument == answer || is_acknowledgement(&answer) {
        return argument;
    }
    if argument == Edn::Nil {
        return answer;
    }

    // Handle sequences such as `[key value]` part by part.
    if let (Edn::Sequence(sent), Edn::Sequence(answered)) = (argument, answer)
        && sent.len() == answered.len()
    {
        let mut parts: Vec<Edn<'a>> = Vec::with_capacity(sent.len());
        for (sent_part, answered_part) in sent.iter().zip(answered) {
            parts.push(written_value(raw, *sent_part, *answered_part, choices, arena));
        }
        return Edn::Sequence(arena.alloc_slice_copy(&parts));
    }

    // A response with a different type can't be the value, e.g. a revision number when a string was
    // written.
    if discriminant(&argument) != discriminant(&answer) {
        return argument;
    }

    // The values conflict. `get` and `ask` both return the `--written` setting, which defaults to
    // the invocation, but `ask` also reports the line as ambiguous if the flag is missing. We don't
    // need to ask if the response clearly isn't a value, such as the row count 1 or `{:ok 1}`.
    let trusted_event: Written = if is_row_count_or_status(&answer, &argument) {
        choices.get()
    } else {
        choices.ask(raw.end_line())
    };
    match trusted_event {
        Written::Invocation => argument,
        Written::Completion => answer,
    }
}

/// Returns whether an update's response clearly isn't a value: it's the row count 1, or a map such
/// as `{:ok 1}` that shares no key with the document in `argument`.
fn is_row_count_or_status<'a>(answer: &Edn<'a>, argument: &Edn<'a>) -> bool {
    match (answer, argument) {
        (Edn::Int(1), _) => true,
        (Edn::Map(status), Edn::Map(document)) => {
            !document.iter().any(|(key, _)| status.iter().any(|(other, _)| key == other))
        }
        _ => false,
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
        "expected the response to {} of line {}, got {}",
        shortened(argument),
        raw.position.line,
        shortened(answer)
    ))
}
