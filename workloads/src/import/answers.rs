//! Holds the completion of an operation against its invocation, the same way for every model.
//!
//! Afterwards [`Told::asked`] is what the operation did, a read that is `:ok` with `nil` found nothing, and
//! a compare-and-set or acquire that is `:ok` with `false` was refused. Called by [`super::events`].

use std::mem::discriminant;

use bumpalo::Bump;

use super::edn::Edn;
use super::events::{End, Told, shortened};
use super::forms::is_status;
use super::options::{Choices, NilRead, OkFalse, Written};
use crate::history::HistoryError;

/// What stores answer to a write instead of its value, in any case of letters.
const ACKNOWLEDGEMENTS: [&str; 8] =
    ["ok", "+ok", "done", "stored", "success", "ack", "acknowledged", "written"];

/// What the answers of a file have shown.
#[derive(Clone, Copy, Default)]
pub(crate) struct Answers {
    /// The line of the first read that was answered with `nil`.
    pub(crate) nil_read: Option<u64>,
    pub(crate) has_deletes: bool,
    /// Whether an answer showed anything but `nil`.
    pub(crate) has_values: bool,
    /// Whether a client asked what is there, and whether an answer showed it.
    asks: bool,
    shows: bool,
    /// The line of the first operation of unknown outcome that does not say what it wrote.
    unknown_effect: Option<u64>,
    /// The same for a write of `nil`, which is a delete unless completions bring the values.
    nil_write: Option<u64>,
    has_late_values: bool,
}

impl Answers {
    /// Whether clients asked what is there and were never told.
    pub(crate) fn show_nothing(&self) -> bool {
        self.asks && !self.shows
    }

    /// The line of an operation that may have written anything.
    pub(crate) fn unknown_effect(&self) -> Option<u64> {
        self.unknown_effect.or(self.nil_write.filter(|_| self.has_late_values))
    }

    /// Interprets an operation.
    ///
    /// # Errors
    ///
    /// If the completion is about another key or other steps than the invocation.
    pub(crate) fn take<'a>(
        &mut self,
        told: &mut Told<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        // Maelstrom's broadcast is a set.
        if told.function == "broadcast" {
            told.function = "add";
        }
        if told.function == "final-read" {
            (told.function, told.is_final) = ("read", true);
        }
        status(told);
        yes_or_no(told, choices);
        let is_unknown = matches!(told.end, End::Info | End::Open);
        let is_blank = matches!(told.asked, Edn::Nil | Edn::Sequence([] | [_, Edn::Nil]));
        let line = told.place.line;
        match told.function {
            "txn" | "enqueue" | "put" | "append" if is_unknown && is_blank => {
                self.unknown_effect.get_or_insert(line);
            }
            "write" if is_unknown && is_blank => drop(self.nil_write.get_or_insert(line)),
            _ => {}
        }
        match (told.function, told.end) {
            ("txn", _) => self.transaction(told, choices, arena)?,
            ("read" | "write", _) if are_steps(&told.asked) => {
                return self.transaction(told, choices, arena);
            }
            ("read" | "get", End::Ok(seen)) => self.read(told, seen, choices, arena)?,
            ("dequeue" | "drain", End::Ok(seen)) => expect_same_key(told, seen)?,
            ("cas", End::Ok(Edn::Bool(false))) => {}
            // A count of rows and the old value look alike, and do not show whether it swapped.
            ("cas", End::Ok(answer))
                if !matches!(answer, Edn::Sequence(_))
                    && !is_acknowledgement(&answer)
                    && new_value(&told.asked) != Some(answer) =>
            {
                let what = format!(
                    "expected true, false or [from to] as the answer to a :cas, got {}",
                    shortened(&answer)
                );
                return Err(told.end_place.unwrap_or(told.place).wrong(what));
            }
            ("delete", end) => {
                self.has_deletes |= end != End::Fail;
                if let (Edn::Nil, End::Ok(keyed @ Edn::Sequence([_, _]))) = (told.asked, end) {
                    told.asked = keyed;
                }
            }
            (
                "write" | "put" | "append" | "cas" | "add" | "remove" | "enqueue" | "transfer"
                | "insert" | "init" | "add-job" | "submit",
                End::Ok(answer),
            ) => {
                if let (Edn::Sequence([key, _]), Edn::Sequence([other, _])) = (told.asked, answer)
                    && key != other
                    && ![key, other].contains(&&Edn::Nil)
                {
                    return Err(other_answer(told, &told.asked, &answer));
                }
                let done = written(told, told.asked, answer, choices, arena);
                self.has_late_values |= is_blank && done != told.asked;
                self.has_deletes |= told.function == "write" && is_blank && done == told.asked;
                told.asked = done;
            }
            _ => {}
        }
        let asks = matches!(told.function, "read" | "get" | "dequeue" | "drain" | "poll");
        self.asks |= asks;
        self.has_values |= told.function == "cas" && matches!(told.end, End::Ok(_));
        self.shows |= matches!(told.end, End::Ok(_))
            && (asks || matches!(told.function, "cas" | "txn" | "inc"));
        Ok(())
    }

    fn read<'a>(
        &mut self,
        told: &mut Told<'a>,
        seen: Edn<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        expect_same_key(told, seen)?;
        // An invocation that already has the result asked for no more than its key.
        if told.asked == seen && seen != Edn::Nil {
            told.repeats_result = true;
            told.asked = match seen {
                Edn::Sequence([key, Edn::Nil | Edn::Sequence(_)]) if !key.has_parts() => {
                    Edn::Sequence(arena.alloc([*key, Edn::Nil]))
                }
                _ => Edn::Nil,
            };
        }
        if matches!(seen, Edn::Nil | Edn::Sequence([_, Edn::Nil])) {
            self.nil_read.get_or_insert(told.end_line());
            if choices.get::<NilRead>() == NilRead::Unknown {
                (told.end, told.error) = (End::Info, Some("nil"));
            }
        } else {
            self.has_values = true;
        }
        Ok(())
    }

    fn transaction<'a>(
        &mut self,
        told: &mut Told<'a>,
        choices: &Choices<'_>,
        arena: &'a Bump,
    ) -> Result<(), HistoryError> {
        let answered = match told.end {
            End::Ok(answer) => answer.items(),
            _ => &[],
        };
        // An interactive transaction knows its steps only at its end. The steps of a log differ in form
        // between invocation and completion, so its model looks at both.
        if matches!(told.asked, Edn::Nil | Edn::Sequence([])) && !answered.iter().any(is_of_log) {
            told.asked = Edn::Sequence(answered);
        }
        let asked = told.asked.items();
        let mut corrected: Option<&mut [Edn<'a>]> = None;
        for (at, (step, answer)) in asked.iter().zip(answered).enumerate() {
            let ([what, key, rest @ ..], words) = (step.items(), answer.items()) else { continue };
            if *key != Edn::Nil && words.get(..2) != Some(&[*what, *key]) {
                return Err(other_answer(told, step, answer));
            }
            let given = words.get(2).copied().unwrap_or(Edn::Nil);
            if what.is_named("read") {
                match given {
                    Edn::Nil => drop(self.nil_read.get_or_insert(told.end_line())),
                    _ => self.has_values = true,
                }
            }
            if let [value] = rest
                && *value != given
                && ["w", "write", "append", "insert"].iter().any(|name| what.is_named(name))
            {
                let done = written(told, *value, given, choices, arena);
                let steps = corrected.get_or_insert_with(|| arena.alloc_slice_copy(answered));
                steps[at] = Edn::Sequence(arena.alloc([*what, *key, done]));
            }
        }
        if let Some(steps) = corrected {
            told.end = End::Ok(Edn::Sequence(steps));
        }
        Ok(())
    }
}

/// Whether an operation changes nothing, so that it does not matter whether it happened.
pub(crate) fn only_reads(told: &Told<'_>) -> bool {
    let reads = |step: &Edn<'_>| is_step(step, &["r", "read", "rp"]);
    match told.function {
        "txn" => !told.asked.items().is_empty() && told.asked.items().iter().all(reads),
        function => matches!(function, "read" | "get"),
    }
}

/// Whether the operation belongs to a consumer or watcher, whose position is lost with an answer.
pub(crate) fn has_position(told: &Told<'_>) -> bool {
    match told.function {
        "txn" => told.asked.items().iter().any(is_of_log),
        "send" | "poll" | "assign" | "subscribe" | "crash" | "watch" | "final-watch" => true,
        _ => false,
    }
}

/// Whether a form is a step of a transaction with one of these names.
pub(crate) fn is_step(step: &Edn<'_>, names: &[&str]) -> bool {
    step.items().first().is_some_and(|what| names.iter().any(|name| what.is_named(name)))
}

/// Whether a value has steps on registers or lists.
pub(crate) fn are_steps(value: &Edn<'_>) -> bool {
    value.items().iter().any(|step| is_step(step, &["r", "w", "read", "write", "append"]))
}

fn is_of_log(step: &Edn<'_>) -> bool {
    is_step(step, &["send", "poll"])
}

/// Interprets a map that answers an update. `{:ok false}` stands for `false`, and `{:error ...}` leaves the
/// outcome unknown. A document that the invocation has, or left open, is no status.
fn status(told: &mut Told<'_>) {
    let (asked, answer) = match (told.asked, told.end) {
        (Edn::Sequence([key, asked]), End::Ok(Edn::Sequence([same, answer]))) if key == same => {
            (*asked, *answer)
        }
        (asked, End::Ok(answer)) => (asked, answer),
        _ => return,
    };
    let Edn::Map(entries) = answer else { return };
    let is_update = match told.function {
        "acquire" | "release" | "delete" => true,
        "write" | "put" | "append" | "cas" | "add" | "remove" | "enqueue" | "transfer" => {
            !matches!(asked, Edn::Nil | Edn::Bool(_))
        }
        _ => false,
    };
    if !is_update || asked.holds(&answer) {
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
        told.end = End::Info;
    } else if says(false) {
        told.end = End::Ok(Edn::Bool(false));
    } else if says(true) && told.function == "cas" {
        told.end = End::Ok(Edn::Bool(true));
    }
}

/// Interprets `true` or `false`, perhaps behind a key, as the answer to something that is no boolean: it says
/// whether the operation was done.
fn yes_or_no(told: &mut Told<'_>, choices: &Choices<'_>) {
    let done = match (told.end, told.asked) {
        (End::Ok(Edn::Bool(done)), asked) if !matches!(asked, Edn::Bool(_)) => done,
        (End::Ok(Edn::Sequence([key, Edn::Bool(done)])), Edn::Sequence([asked_key, asked]))
            if key == asked_key && !matches!(asked, Edn::Bool(_)) =>
        {
            *done
        }
        _ => return,
    };
    let refusal = |meaning| match meaning {
        OkFalse::Refused => End::Ok(Edn::Bool(false)),
        OkFalse::Failed => End::Fail,
    };
    told.end = match told.function {
        "read" | "get" | "dequeue" => told.end,
        _ if done => End::Ok(Edn::Bool(true)),
        "cas" => refusal(choices.get()),
        // Unlike a comparison, an attempt to lock commonly gives up for other reasons, such as a timeout.
        "acquire" => refusal(choices.ask(told.end_line())),
        // A set answers so if it has the element already, and others if they did nothing.
        _ => End::Info,
    };
}

/// Whether an answer says no more than that the operation was done.
fn is_acknowledgement(answer: &Edn<'_>) -> bool {
    match answer {
        Edn::Nil | Edn::Bool(true) => true,
        Edn::Text(word) | Edn::Keyword(word) | Edn::Symbol(word) => {
            ACKNOWLEDGEMENTS.iter().any(|known| known.eq_ignore_ascii_case(word))
        }
        _ => false,
    }
}

/// The value that a compare-and-set sets, with or without a key.
fn new_value<'a>(asked: &Edn<'a>) -> Option<Edn<'a>> {
    let last = asked.items().last()?;
    Some(*last.items().last().unwrap_or(last))
}

/// The value that was written: what the invocation left open is taken from the completion.
fn written<'a>(
    told: &Told<'a>,
    asked: Edn<'a>,
    answer: Edn<'a>,
    choices: &Choices<'_>,
    arena: &'a Bump,
) -> Edn<'a> {
    let of = |event| match event {
        Written::Invocation => asked,
        Written::Completion => answer,
    };
    match (asked, answer) {
        _ if asked == answer || is_acknowledgement(&answer) => asked,
        (Edn::Nil, _) => answer,
        (Edn::Sequence(asked), Edn::Sequence(answer)) if asked.len() == answer.len() => {
            let parts = asked.iter().zip(answer);
            let parts = parts.map(|(asked, answer)| written(told, *asked, *answer, choices, arena));
            Edn::Sequence(arena.alloc_slice_copy(&parts.collect::<Vec<_>>()))
        }
        _ if discriminant(&asked) != discriminant(&answer) => asked,
        // One row was written, or a status such as `{:ok 1}` has nothing in common with the document.
        (_, Edn::Int(1)) => of(choices.get()),
        (Edn::Map(sent), Edn::Map(status))
            if !sent.iter().any(|(key, _)| status.iter().any(|(other, _)| key == other)) =>
        {
            of(choices.get())
        }
        _ => of(choices.ask(told.end_line())),
    }
}

/// Refuses `[other value]` as the answer to `[key nil]`.
fn expect_same_key(told: &Told<'_>, seen: Edn<'_>) -> Result<(), HistoryError> {
    match (told.asked, seen) {
        (Edn::Sequence([key, Edn::Nil]), Edn::Sequence([other, _]))
            if key != other && *key != Edn::Nil =>
        {
            Err(other_answer(told, &told.asked, &seen))
        }
        _ => Ok(()),
    }
}

fn other_answer(told: &Told<'_>, asked: &Edn<'_>, answer: &Edn<'_>) -> HistoryError {
    told.end_place.unwrap_or(told.place).wrong(format!(
        "expected the answer to {} of line {}, got {}",
        shortened(asked),
        told.place.line,
        shortened(answer)
    ))
}
