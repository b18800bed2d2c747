//! Matches each completion to its invocation, one event at a time.
//!
//! For example, process 0's `:invoke` on line 1 opens an operation, and its `:ok` on line 4 closes
//! it. We then emit the operation, with sequence numbers 1 and 4. Operations that are still open
//! when the file ends are emitted last, with an unknown outcome.

use bumpalo::Bump;
use splitbrain_history::level::Level;
use splitbrain_history::{HistoryError, Micros, Timestamp};

use super::client_event::{ClientEvent, Process, client_function, event_type};
use super::processes::{ProcessState, Processes};
use super::sessions::SessionTracker;
use super::{FileSummary, RawOperation};
use crate::answers::ResponseSummary;
use crate::edn::{Edn, Notation};
use crate::forms::{Event, FileEnd, Position};
use crate::indices::{IndexDisorder, Indices};
use crate::options::{Choices, EventOrder};
use crate::timeline::{TimeOrderCheck, Timeline};
use crate::{Remark, fields};

/// The state for matching completions to invocations.
pub(super) struct Pairing<'c> {
    notation: Notation,
    choices: &'c Choices<'c>,
    answers: ResponseSummary,
    processes: Processes,
    sessions: SessionTracker,
    indices: Indices,
    clock: EventClock,
    /// Notes on how the events were interpreted.
    remarks: Vec<Remark>,
    /// Storage for the current operation's forms.
    arena: Bump,
}

impl<'c> Pairing<'c> {
    pub(super) fn new(notation: Notation, choices: &'c Choices<'c>) -> Self {
        Pairing {
            notation,
            choices,
            answers: ResponseSummary::default(),
            processes: Processes::default(),
            sessions: SessionTracker::new(choices.get()),
            indices: Indices::default(),
            clock: EventClock { counts_lines: true, ..EventClock::default() },
            remarks: Vec::new(),
            arena: Bump::new(),
        }
    }

    /// Processes an event, and emits the operation that it completes, if any.
    pub(super) fn pair(
        &mut self,
        position: Position,
        event: &Event<'_>,
        emit: &mut impl FnMut(&RawOperation<'_>) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        let error = match self.process_event(position, event) {
            Ok(Some(raw)) => return emit(&raw),
            Ok(None) => return Ok(()),
            Err(error) => error,
        };
        Err(self.root_cause(error))
    }

    /// Sorts the buffered events by time, and processes them all.
    pub(super) fn pair_in_time_order(
        &mut self,
        timeline: Timeline<'_>,
        emit: &mut impl FnMut(&RawOperation<'_>) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        self.clock.counts_lines = false;
        if timeline.is_one_moment() && self.choices.needs_real_time() {
            let why = "all operations have the same times, so the file does not show their order";
            return Err(HistoryError::incompatible(why));
        }

        for (position, event) in timeline.sorted() {
            self.pair(position, &event, emit)?;
        }

        let order = "by time; a \"line\" below is an event's number in this order";
        self.remarks.push(Remark::Order(order.to_string()));
        Ok(())
    }

    /// Finishes pairing after the last event. Emits the operations that never completed, and
    /// returns the file's summary, with remarks on what we assumed about its order and clients.
    /// Fails if a process moved on without completing an operation, or if `:index` shows that
    /// events are out of order.
    pub(super) fn finish(
        mut self,
        end: FileEnd,
        emit: &mut impl FnMut(&RawOperation<'_>) -> Result<(), HistoryError>,
    ) -> Result<FileSummary, HistoryError> {
        if let Some(error) = self.processes.continued_without_completion() {
            // If `:index` shows events out of order, `root_cause` reports that instead.
            return Err(self.root_cause(error));
        }

        let mut remarks = self.remarks;
        if let Some(order) = self.indices.finish()? {
            remarks.push(Remark::Order(order));
        }
        self.clock.expect_readable_times(self.choices)?;
        self.clock.report_contradiction(self.choices, &mut remarks);
        self.sessions.report_assumptions(self.choices, &mut remarks);
        if self.clock.lacks_times {
            remarks.push(Remark::NoTimes);
        }

        for mut raw in self.processes.open_operations(self.notation, &self.arena) {
            self.answers.normalize(&mut raw, self.choices, &self.arena)?;
            emit(&raw)?;
        }

        Ok(FileSummary {
            are_enclosed: end.are_enclosed,
            cut_off: end.cut_off,
            remarks,
            renumbering: self.sessions.into_renumbering(),
            answers: self.answers,
        })
    }

    /// Returns the error to report. If the indices are out of order, that's the likely reason why
    /// events don't match, so we report it instead.
    fn root_cause(&mut self, error: HistoryError) -> HistoryError {
        self.indices.disorder.take().map_or(error, IndexDisorder::into_error)
    }

    /// Processes the file's next event. An invocation opens an operation for its process, and a
    /// completion closes one and returns it. Returns `None` for invocations and for non-client
    /// events such as faults.
    fn process_event<'a>(
        &'a mut self,
        position: Position,
        fields: &Event<'a>,
    ) -> Result<Option<RawOperation<'a>>, HistoryError> {
        let process = Process::from_event(position, fields)?;
        let ProcessState { session, open, last_index } = self.processes.state_of(process);
        if let Some(Edn::Int(index)) = fields.index {
            // The index must not decrease within a process. Events without `:process` may come from several
            // processes, so they are exempt.
            let previous = if process == Process::Unnamed { None } else { *last_index };
            self.indices.record(position, index, previous);
            *last_index = Some(index);
        }

        let kind = event_type(position, fields)?;
        let has_open_operation = open.latest.is_some();
        let Some(function) = client_function(position, fields, process, kind, has_open_operation)?
        else {
            return Ok(None);
        };
        fields::expect_known(position, fields, &self.choices.options.ignored_fields)?;
        let stamp = self.clock.stamp(position, kind == "invoke", fields);
        let event = ClientEvent { position, process, kind, function, stamp, fields };

        // If the process moves on after an indeterminate update, that update needs its own client.
        self.sessions.detach_indeterminate(session, &event);
        if event.is_invocation() {
            self.sessions.begin_operation(session, open, &event)?;
            return Ok(None);
        }

        let end = event.completion()?;
        // The arena only holds the previous operation, which we already emitted.
        self.arena.reset();
        let mut raw = match open.take_completed(&event, self.notation, &self.arena)? {
            Some(raw) => raw,
            // Some files record only completions. In any other file, this is an error.
            None => self.sessions.infer_invocation(session, &event)?,
        };

        event.complete(&mut raw, end, &self.arena)?;
        self.answers.normalize(&mut raw, self.choices, &self.arena)?;
        self.sessions.end_operation(session, &mut raw, &event);
        Ok(Some(raw))
    }
}

/// Gives each client event a sequence number and a time.
#[derive(Default)]
struct EventClock {
    /// The last event's sequence number.
    last: u64,
    /// Whether sequence numbers follow line numbers.
    counts_lines: bool,
    /// Whether any event lacks a time.
    lacks_times: bool,
    time_order: TimeOrderCheck,
}

impl EventClock {
    /// Returns the next event's sequence number and time.
    fn stamp(&mut self, position: Position, is_invocation: bool, event: &Event<'_>) -> Timestamp {
        // Line order is event order, but two events on one line need distinct sequence numbers.
        self.last += 1;
        if self.counts_lines {
            self.last = self.last.max(position.line);
        }

        self.time_order.take(position, is_invocation, event.moment());
        let at = match event.time {
            Some(Edn::Int(nanoseconds)) => Micros(u64::try_from(nanoseconds).unwrap_or(0) / 1000),
            _ => {
                self.lacks_times = true;
                Micros(self.last * 1000)
            }
        };
        Timestamp { seq: self.last, at }
    }

    /// Fails if we can't tell whether the times contradict the line order, unless the user vouches for it.
    fn expect_readable_times(&mut self, choices: &Choices<'_>) -> Result<(), HistoryError> {
        let matters = choices.options.order.is_none() && choices.needs_real_time();
        match self.time_order.unreadable.take() {
            Some(error) if matters => Err(error.with_help(
                "correct the times, or pass --order lines if the lines are in real-time order",
            )),
            _ => Ok(()),
        }
    }

    /// Reports an ambiguity if `:time` contradicts the line order.
    fn report_contradiction(&self, choices: &Choices<'_>, remarks: &mut Vec<Remark>) {
        let Some(line) = self.time_order.contradiction else { return };
        if choices.options.level.is_none_or(|level| !Level::SERIALIZABLE.implies(level)) {
            choices.ask::<EventOrder>(line);
        }
        let order = format!("by line, although :time runs backwards in line {line}");
        remarks.push(Remark::Order(order));
    }
}
