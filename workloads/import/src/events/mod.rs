//! Pairs the invocations and completions of Jepsen-style events into [`RawOperation`]s. The meaning
//! of functions and values is left to [`super::models`].
//!
//! ```text
//! {:process 0, :type :invoke, :f :cas, :value [1 2]}
//! {:process 0, :type :ok,     :f :cas, :value [1 2]}
//! ```
//!
//! - An event without `:time` is placed at its line number in milliseconds, so that it is easy to
//!   find.
//! - A process is a number or a name. All events without `:process` belong to one process.
//! - Fault events are skipped: those of the process `nemesis`, unless it was given a client's operation,
//!   and any `:info` that completes nothing and has no client function.
//! - An event without `:f` whose value is a list of steps is a transaction.
//! - `:index`, if present, must increase, which shows that the events were not reordered.
//!
//! Some histories have only completions, as in the tests of Elle and Maelstrom. An operation then
//! begins at the previous completion of its process, or at the start of the file. Final reads begin
//! at their own line. With `--sessions serial`, no two operations overlap.

mod client_event;
mod pairing;
mod processes;
mod raw_operation;
mod sessions;

use std::io::BufRead;

use bumpalo::Bump;
use splitbrain_history::HistoryError;

use super::answers::ResponseSummary;
use super::clients::ClientRenumbering;
use super::edn::{Edn, Notation};
use super::forms::{self, Event, FileEnd, Form, Position};
use super::jepsen_log;
use super::options::{Choices, EventOrder};
use super::timeline::Timeline;
use crate::Remark;
use client_event::{event_type, is_fault_event};
use pairing::Pairing;

pub(crate) use client_event::{ClientEvent, Process};
pub(crate) use processes::{Arguments, Invocation};
pub(crate) use raw_operation::{Completion, RawOperation};

/// Facts about a file that are known once all its events are read.
pub(crate) struct FileSummary {
    /// Whether the events were wrapped in one vector or list.
    pub(crate) are_enclosed: bool,
    /// The error for a truncated file.
    pub(crate) cut_off: Option<HistoryError>,
    /// Notes on how the events were interpreted.
    pub(crate) remarks: Vec<Remark>,
    pub(crate) renumbering: ClientRenumbering,
    pub(crate) answers: ResponseSummary,
}

/// Reads all events, and pairs each invocation with its completion. Calls `emit` for each operation when it
/// completes, and at the end for those that never do. Returns the facts about the whole file.
pub(crate) fn read(
    input: impl BufRead,
    notation: Notation,
    choices: &Choices<'_>,
    mut emit: impl FnMut(&RawOperation<'_>) -> Result<(), HistoryError>,
) -> Result<FileSummary, HistoryError> {
    let arena = Bump::new();
    let by_time = choices.get::<EventOrder>() == EventOrder::Time;
    let mut sorter = EventSorter { arena: &arena, by_time, is_decided: false, timeline: None };
    let mut pairing = Pairing::new(notation, choices);

    let end = each_event(input, notation, |position, event| {
        if sorter.skips_as_fault(position, event)? {
            return Ok(());
        }
        // A file that must be sorted by time is buffered, and paired below. Any other is paired at once.
        match sorter.timeline_for(event) {
            Some(timeline) => timeline.push(position, event),
            None => pairing.pair(position, event, &mut emit),
        }
    })?;

    if let Some(timeline) = sorter.timeline {
        pairing.pair_in_time_order(timeline, &mut emit)?;
    }
    pairing.finish(end, &mut emit)
}

/// Calls `emit` for each event in the order of the lines. Returns whether brackets enclosed the events, and
/// whether the file is truncated. Fails if the file has no events, unless it is a pair of empty brackets.
fn each_event(
    input: impl BufRead,
    notation: Notation,
    mut emit: impl FnMut(Position, &Event<'_>) -> Result<(), HistoryError>,
) -> Result<FileEnd, HistoryError> {
    let mut is_empty = true;
    let end = if notation == Notation::Log {
        jepsen_log::each(input, |position, event| {
            is_empty = false;
            emit(position, event)
        })?;
        FileEnd { are_enclosed: false, cut_off: None }
    } else {
        forms::each(input, notation, |position, form| match form {
            Form::Event(event) => {
                is_empty = false;
                emit(position, event)
            }
            // If the first form is not an event, the file is probably not a history at all.
            Form::Other(form) if is_empty => Err(no_history(position, notation, &form)),
            Form::Other(form) => Err(no_event(position, &form)),
        })?
    };

    if !is_empty {
        return Ok(end);
    }
    match end {
        FileEnd { cut_off: Some(error), .. } => Err(error),
        FileEnd { are_enclosed: false, .. } => Err(HistoryError::NoEvent),
        // Empty brackets are a valid, empty history.
        enclosed => Ok(enclosed),
    }
}

/// Decides at the first client event whether the file must be sorted by time before its events are
/// paired, and if so, holds them until then.
struct EventSorter<'a> {
    /// Holds the forms of the buffered events.
    arena: &'a Bump,
    /// Whether `--order time` was given.
    by_time: bool,
    /// Whether the first client event has been read.
    is_decided: bool,
    /// The buffered events; `None` if the line order is used.
    timeline: Option<Timeline<'a>>,
}

impl<'a> EventSorter<'a> {
    /// Returns whether this is a fault event, which must neither decide the order nor be buffered.
    /// Once the line order is chosen, [`Pairing`] skips fault events itself.
    fn skips_as_fault(&self, position: Position, event: &Event<'_>) -> Result<bool, HistoryError> {
        if self.is_decided && self.timeline.is_none() {
            return Ok(false);
        }

        let process = Process::from_event(position, event)?;
        let kind = event_type(position, event)?;
        // Buffered invocations are not paired yet, so any process may have an open operation.
        let may_be_open = self.timeline.as_ref().is_some_and(|timeline| !timeline.has_intervals);
        Ok(is_fault_event(process, kind, event.function, may_be_open))
    }

    /// Returns the timeline that must buffer a client event; `None` if it can be paired at once.
    fn timeline_for(&mut self, event: &Event<'_>) -> Option<&mut Timeline<'a>> {
        if !self.is_decided {
            self.is_decided = true;
            self.timeline = Timeline::for_first_event(event, self.by_time, self.arena);
        }
        self.timeline.as_mut()
    }
}

/// Returns the error for a file that is not a history, with an example event in its notation.
fn no_history(position: Position, notation: Notation, form: &Edn<'_>) -> HistoryError {
    let event = match notation {
        Notation::Edn => "{:process 0, :type :invoke, :f :read, :value nil}",
        Notation::Log => "0 :invoke :read nil",
        Notation::Json => r#"{"process": 0, "type": "invoke", "f": "read", "value": null}"#,
    };
    let what = format!("not a history: expected an event such as {event}, got {}", shortened(form));
    position.malformed(what).with_help("docs/reference/checker.md says which events are supported")
}

fn no_event(position: Position, form: &Edn<'_>) -> HistoryError {
    position.malformed(format!(
        "expected an event such as {{:process 0, :type :invoke, :f :read, :value nil}}, got {}",
        shortened(form)
    ))
}

/// Formats a form for a message, with at most 80 characters.
pub(crate) fn shortened(form: &Edn<'_>) -> String {
    let text = form.to_string();
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
