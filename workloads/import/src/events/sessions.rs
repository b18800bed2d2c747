//! Gives each operation a number and a client, and infers when it began if the file has no
//! invocations.
//!
//! For example, if a file only has completions, and process 0 completes operations on lines 2 and
//! 5, we assume that the second operation began right after line 2. Both belong to one session, and
//! so get the same client.

use splitbrain_history::operation::ClientId;
use splitbrain_history::{HistoryError, Micros, OPERATIONS_MAX, Timestamp, completion_seq};

use super::processes::{Invocation, OpenOperations, Session};
use super::{ClientEvent, Completion, Process, RawOperation};
use crate::clients::{ClientRenumbering, Clients};
use crate::edn::Edn;
use crate::forms::{ConsumerFields, Position};
use crate::options::{Choices, Sessions};
use crate::{Remark, answers};

/// Groups each process's operations into sessions, and remembers any assumptions that we made.
pub(super) struct SessionTracker {
    /// The `--sessions` setting.
    mode: Sessions,
    /// The number of operations so far.
    count: usize,
    clients: Clients,
    /// Set if the first event is a completion. Either the history only has completions, or its
    /// start is missing. If an invocation turns up later, the start was missing, and we return this
    /// error.
    completions_only: Option<HistoryError>,
    /// In a completions-only history, the latest completion from any process.
    last_end: Option<Timestamp>,
    /// In a completions-only history, the first line whose operation is assumed to overlap its
    /// predecessor.
    assumed_overlap: Option<u64>,
    /// The first process that continued its session after an indeterminate operation.
    continued_after_info: Option<String>,
    /// The first process that had several operations open at once.
    overlapping: Option<String>,
}

impl SessionTracker {
    pub(super) fn new(mode: Sessions) -> Self {
        SessionTracker {
            mode,
            count: 0,
            clients: Clients::default(),
            completions_only: None,
            last_end: None,
            assumed_overlap: None,
            continued_after_info: None,
            overlapping: None,
        }
    }

    /// If the event starts a new operation after an indeterminate one, moves the indeterminate
    /// operation to its own client. It may still take effect, and a client can only have one open
    /// operation.
    pub(super) fn detach_indeterminate(
        &mut self,
        session: &mut Session,
        event: &ClientEvent<'_, '_>,
    ) {
        let begins_operation = event.is_invocation() || self.completions_only.is_some();
        if begins_operation && let Some(number) = session.indeterminate.take() {
            self.clients.detach(number);
            self.continued_after_info.get_or_insert_with(|| event.process.to_string());
        }
    }

    /// Handles an invocation: gives the operation a client and a number, and adds it to `open`, its
    /// process's open operations.
    pub(super) fn begin_operation(
        &mut self,
        session: &mut Session,
        open: &mut OpenOperations,
        event: &ClientEvent<'_, '_>,
    ) -> Result<(), HistoryError> {
        // A file may only start with a completion if it has no invocations at all. We just found
        // one, so return the error that we held back.
        if let Some(error) = self.completions_only.take() {
            return Err(error);
        }

        // If the process's previous operation is still open, move it to `overlaps`. We remember the
        // first process that does this, for a remark.
        if let Some(earlier) = open.latest.take() {
            self.overlapping.get_or_insert_with(|| event.process.to_string());
            open.overlaps.put_aside(earlier, &mut open.arguments, event.position)?;
        }

        // A client has one open operation at a time, so one that overlaps others gets a new client.
        let client = if open.overlaps.is_empty() {
            self.client_of(session, event.process)
        } else {
            self.clients.next(event.process)
        };
        let number = self.allocate_number(event.position)?;
        open.arguments.replace(event.function, event.fields);
        open.latest = Some(Invocation::new(event, client, number));
        Ok(())
    }

    /// Returns the open operation for a completion without an invocation. Fails unless the history
    /// has only completions.
    pub(super) fn infer_invocation<'a>(
        &mut self,
        session: &mut Session,
        event: &ClientEvent<'_, 'a>,
    ) -> Result<RawOperation<'a>, HistoryError> {
        self.expect_completions_only(event)?;

        let number = self.allocate_number(event.position)?;
        if event.process == Process::Unnamed || self.mode == Sessions::None {
            // The operation gets its own session.
            session.client = Some(ClientId(number as u32));
            session.last_end = None;
        }
        let client = self.client_of(session, event.process);

        let predecessor = self.record_completion(session, event);
        Ok(without_invocation(event, client, number, predecessor))
    }

    /// Sets `raw.ended` to the completion's sequence number, unless the outcome is unknown. Then
    /// decides whether the process's next operation continues `session`. A session is a series of
    /// operations from one process that share a client in the history.
    pub(super) fn end_operation(
        &self,
        session: &mut Session,
        raw: &mut RawOperation<'_>,
        event: &ClientEvent<'_, '_>,
    ) {
        let has_only_completions = self.completions_only.is_some();
        let seq = event.stamp.seq;
        // In a file without invocations, the numbers are spread out to make room for inferred ones.
        let ended = if has_only_completions { completion_seq(seq) } else { seq };
        raw.ended = if raw.is_indeterminate() { None } else { Some(ended) };

        // An operation that overlapped others from its process has its own client, outside the
        // session.
        if session.client != Some(raw.client) {
            return;
        }

        // After an unknown outcome, a process becomes a new client under `--sessions until-info`.
        // So does a log consumer or a watcher, because its position in the stream is no longer
        // known.
        let is_unknown = raw.end == Completion::Info;
        let reconnects =
            is_unknown && (self.mode == Sessions::UntilInfo || answers::has_position(raw));
        // There are no sessions with `--sessions none`, or if neither invocations nor `:process` show which
        // operations belong together.
        let is_only_operation_of_session = self.mode == Sessions::None
            || (has_only_completions && event.process == Process::Unnamed);

        if is_only_operation_of_session || reconnects {
            // End the session, so that the process's next operation gets a new client.
            session.client = None;
        } else if is_unknown && !answers::is_read_only(raw) {
            // The update may still take effect during the process's next operation, but a client
            // can only have one open operation. If the process does continue, the update gets its
            // own client.
            session.indeterminate = Some(raw.number);
        }
    }

    /// Reports what we assumed about the operations' order and clients.
    pub(super) fn report_assumptions(&self, choices: &Choices<'_>, remarks: &mut Vec<Remark>) {
        if self.completions_only.is_some() {
            let order = "by completion, because the file has no invocations";
            remarks.push(Remark::Order(order.to_string()));
            if let Some(line) = self.assumed_overlap
                && choices.needs_real_time()
            {
                choices.ask::<Sessions>(line);
            }
        }

        if let Some(process) = &self.overlapping {
            remarks.push(Remark::Clients(format!(
                "{process} had several operations open at once, so each of them counts as a client"
            )));
        }
        if let Some(process) = &self.continued_after_info {
            remarks.push(Remark::Clients(format!(
                "{process} continues after an operation of unknown outcome and stays one session; \
                 if it reconnected, say so with --sessions until-info"
            )));
        }
    }

    pub(super) fn into_renumbering(self) -> ClientRenumbering {
        self.clients.renumbering()
    }

    /// Returns a session's client, allocating one on first use.
    fn client_of(&mut self, session: &mut Session, process: Process<'_>) -> ClientId {
        *session.client.get_or_insert_with(|| self.clients.next(process))
    }

    /// Allocates the next operation number.
    fn allocate_number(&mut self, position: Position) -> Result<usize, HistoryError> {
        if self.count == OPERATIONS_MAX {
            return Err(position.malformed(format!("more than {OPERATIONS_MAX} operations")));
        }
        self.count += 1;
        Ok(self.count - 1)
    }

    /// Accepts a completion without an invocation only if the first client event was one too.
    fn expect_completions_only(&mut self, event: &ClientEvent<'_, '_>) -> Result<(), HistoryError> {
        if self.completions_only.is_some() {
            return Ok(());
        }

        let process = event.process;
        let what = format!("{process} completes an operation that it never invoked");
        let help = "a line before this one may be missing";
        let error = event.position.malformed(what).with_help(help);
        if self.count > 0 {
            return Err(error);
        }
        self.completions_only = Some(error);
        Ok(())
    }

    /// Records a completion without an invocation. Returns the earlier completion after which we
    /// assume that the operation began.
    fn record_completion(
        &mut self,
        session: &mut Session,
        event: &ClientEvent<'_, '_>,
    ) -> Option<Timestamp> {
        let previous_of_process = session.last_end.replace(event.stamp);
        let previous_of_file = self.last_end.replace(event.stamp);

        if self.mode == Sessions::Serial {
            return previous_of_file;
        }
        if previous_of_process != previous_of_file {
            self.assumed_overlap.get_or_insert(event.position.line);
        }
        previous_of_process
    }
}

/// Builds the open operation that `event` completes, in a file without invocations.
///
/// We have to guess when it began: just after the completion `predecessor`, or else when the file
/// starts. A final read begins just before it ends. `completion_seq` leaves a free sequence number
/// before and after each completion for this purpose.
fn without_invocation<'a>(
    event: &ClientEvent<'_, 'a>,
    client: ClientId,
    number: usize,
    predecessor: Option<Timestamp>,
) -> RawOperation<'a> {
    let (began, invoked_at) = match predecessor {
        _ if event.is_final() => (completion_seq(event.stamp.seq) - 1, event.stamp.at),
        Some(Timestamp { seq, at }) => (completion_seq(seq) + 1, at),
        // The operation's number works as a sequence number: it's unique, and precedes all
        // completions.
        None => (number as u64, Micros(0)),
    };

    RawOperation {
        client,
        position: event.position,
        function: event.function,
        key: None,
        argument: event.value(),
        repeats_result: false,
        end: Completion::Open,
        end_position: None,
        error: None,
        error_value: Edn::Nil,
        consumer: ConsumerFields::default(),
        // Set later, when the event completes this operation.
        is_final: false,
        number,
        began,
        ended: None,
        invoked_at,
        completed_at: event.stamp.at,
    }
}
