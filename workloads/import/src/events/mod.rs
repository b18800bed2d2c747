//! Pairs Jepsen-style invocation and completion events into [`RawOperation`]s. We leave it to
//! [`super::models`] to interpret the functions and values. For example, these two events become
//! one successful `cas` by process 0, with the argument `[1 2]`:
//!
//! ```text
//! {:process 0, :type :invoke, :f :cas, :value [1 2]}
//! {:process 0, :type :ok,     :f :cas, :value [1 2]}
//! ```
//!
//! - An event without `:time` uses its line number as its time in milliseconds, so that it's easy
//!   to find.
//! - A process is a number or a name. All events without `:process` belong to one process.
//! - We skip fault events. These are the `nemesis` process's events, unless it ran a client
//!   operation, and any `:info` that completes nothing and has no client function.
//! - An event without `:f` whose value is a list of steps is a transaction.
//! - `:index`, if present, must increase, which shows that the events were not reordered.
//!
//! Some histories have only completions, as in Elle's and Maelstrom's tests. We then assume that an
//! operation began at its process's previous completion, or else when the file starts. Final reads
//! begin on their own line. With `--sessions serial`, no two operations overlap.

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

/// What we know about a file once we've read all its events.
pub(crate) struct FileSummary {
    /// Whether the events were wrapped in one vector or list.
    pub(crate) are_enclosed: bool,
    /// The error to report, if the file is truncated.
    pub(crate) cut_off: Option<HistoryError>,
    /// Notes on how the events were interpreted.
    pub(crate) remarks: Vec<Remark>,
    pub(crate) renumbering: ClientRenumbering,
    pub(crate) answers: ResponseSummary,
}

/// Reads all events, and pairs each invocation with its completion. Calls `emit` for each operation
/// as it completes, and finally for any that never did. Returns a summary of the file.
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
        // If the file must be sorted by time, buffer its events and pair them below. Otherwise,
        // pair them right away.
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

/// Calls `emit` for each event in line order. Returns whether brackets enclosed the events, and
/// whether the file is truncated. Fails if the file has no events, unless it's just a pair of empty
/// brackets.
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

/// Buffers events if the file must be sorted by time before pairing. We decide this at the first
/// client event.
struct EventSorter<'a> {
    /// Storage for the buffered events' forms.
    arena: &'a Bump,
    /// Whether `--order time` was given.
    by_time: bool,
    /// Whether the first client event has been read.
    is_decided: bool,
    /// The buffered events; `None` if the line order is used.
    timeline: Option<Timeline<'a>>,
}

impl<'a> EventSorter<'a> {
    /// Returns whether to skip this event as a fault. Fault events must not be buffered, nor decide
    /// the order. Once we've chosen line order, [`Pairing`] skips them itself.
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

    /// Returns the timeline to buffer a client event in, or `None` if it can be paired right away.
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
    position.malformed(what).with_help("docs/reference/checkers.md says which events are supported")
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
