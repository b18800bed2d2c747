//! Tracks each process in a file: its session and its open operations.

use bumpalo::Bump;
use rustc_hash::FxHashMap;
use splitbrain_history::operation::ClientId;
use splitbrain_history::{HistoryError, Timestamp};

use super::{ClientEvent, Completion, Process, RawOperation};
use crate::edn::{Edn, Notation, Parser};
use crate::forms::{ConsumerFields, Event, Position};
use crate::json;
use crate::overlaps::Overlaps;

/// The state of all processes.
#[derive(Default)]
pub(super) struct Processes {
    numbered: FxHashMap<i64, ProcessState>,
    named: FxHashMap<String, ProcessState>,
    unnamed: ProcessState,
}

impl Processes {
    pub(super) fn state_of(&mut self, process: Process<'_>) -> &mut ProcessState {
        match process {
            Process::Number(number) => self.numbered.entry(number).or_default(),
            Process::Name(name) => {
                if !self.named.contains_key(name) {
                    self.named.insert(name.to_string(), ProcessState::default());
                }
                self.named.get_mut(name).expect("it was inserted if it was not there")
            }
            Process::Unnamed => &mut self.unnamed,
        }
    }

    fn all(&self) -> impl Iterator<Item = (Process<'_>, &ProcessState)> {
        let numbered =
            self.numbered.iter().map(|(number, state)| (Process::Number(*number), state));
        let named = self.named.iter().map(|(name, state)| (Process::Name(name), state));
        numbered.chain(named).chain([(Process::Unnamed, &self.unnamed)])
    }

    /// Returns an error if a numbered or named process moved on from an operation that never
    /// completed. Each of these processes is a single client, so the file must be missing a
    /// completion.
    pub(super) fn continued_without_completion(&self) -> Option<HistoryError> {
        let mut overtaken = Vec::new();
        for (process, state) in self.all().filter(|(process, _)| *process != Process::Unnamed) {
            for (invocation, _) in state.open.iter() {
                if let Some(next) = invocation.overtaken {
                    overtaken.push((process, invocation.position.line, next));
                }
            }
        }

        let (process, line, next) = overtaken.into_iter().min_by_key(|(_, _, next)| next.line)?;
        Some(next.malformed(format!("{process} still has an open operation from line {line}")))
    }

    /// Returns the operations that never completed, in invocation order.
    pub(super) fn open_operations<'a>(
        &'a self,
        notation: Notation,
        arena: &'a Bump,
    ) -> Vec<RawOperation<'a>> {
        let mut operations = Vec::new();
        for (_, state) in self.all() {
            for (invocation, arguments) in state.open.iter() {
                operations.push(invocation.to_raw(arguments, notation, arena));
            }
        }
        operations.sort_by_key(|raw| raw.number);
        operations
    }
}

/// The state of one process.
#[derive(Default)]
pub(super) struct ProcessState {
    pub(super) session: Session,
    pub(super) open: OpenOperations,
    /// The last `:index`.
    pub(super) last_index: Option<i64>,
}

/// A process's current session.
#[derive(Default)]
pub(super) struct Session {
    /// The session's client, or `None` between sessions.
    pub(super) client: Option<ClientId>,
    /// The last operation's number, if that operation is indeterminate.
    pub(super) indeterminate: Option<usize>,
    /// The session's last completion, in a completions-only history.
    pub(super) last_end: Option<Timestamp>,
}

/// The operations that a process has invoked but not completed.
#[derive(Default)]
pub(super) struct OpenOperations {
    pub(super) latest: Option<Invocation>,
    /// The arguments for `latest`.
    pub(super) arguments: Arguments,
    /// The other open operations.
    pub(super) overlaps: Overlaps,
}

impl OpenOperations {
    /// Returns all open operations with their arguments.
    fn iter(&self) -> impl Iterator<Item = (&Invocation, &Arguments)> {
        self.latest.iter().map(|latest| (latest, &self.arguments)).chain(self.overlaps.iter())
    }

    /// Removes and returns the operation that a completion belongs to; `None` if none is open.
    /// Fails if the match is ambiguous, or the functions differ.
    pub(super) fn take_completed<'a>(
        &'a mut self,
        completion: &ClientEvent<'_, '_>,
        notation: Notation,
        arena: &'a Bump,
    ) -> Result<Option<RawOperation<'a>>, HistoryError> {
        if !self.overlaps.is_empty() {
            self.overlaps.choose(completion, &mut self.latest, &mut self.arguments, notation)?;
        }
        let Some(invocation) = self.latest.take() else { return Ok(None) };

        let ClientEvent { position, function, .. } = *completion;
        if self.arguments.function != function {
            return Err(position.malformed(format!(
                ":{function} does not match the :{} that was invoked in line {}",
                self.arguments.function, invocation.position.line
            )));
        }

        let raw = invocation.to_raw(&self.arguments, notation, arena);
        Ok(Some(RawOperation { end_position: Some(position), ..raw }))
    }
}

/// An open operation.
#[derive(Clone, Copy)]
pub(crate) struct Invocation {
    client: ClientId,
    pub(crate) position: Position,
    /// If the process invoked another operation before this one completed, that invocation's
    /// position.
    pub(crate) overtaken: Option<Position>,
    is_final: bool,
    from_beginning: bool,
    /// The number of earlier invocations.
    pub(crate) number: usize,
    stamp: Timestamp,
}

impl Invocation {
    pub(super) fn new(event: &ClientEvent<'_, '_>, client: ClientId, number: usize) -> Self {
        Invocation {
            client,
            position: event.position,
            overtaken: None,
            is_final: event.is_final(),
            from_beginning: event.fields.consumer.from_beginning,
            number,
            stamp: event.stamp,
        }
    }

    /// Builds this invocation's operation, without a completion. We parse the source text in
    /// `arguments` again, into `arena`.
    fn to_raw<'a>(
        self,
        arguments: &'a Arguments,
        notation: Notation,
        arena: &'a Bump,
    ) -> RawOperation<'a> {
        RawOperation {
            client: self.client,
            position: self.position,
            function: &arguments.function,
            key: parse_again(&arguments.key, notation, arena),
            argument: arguments.value(notation, arena),
            repeats_result: false,
            end: Completion::Open,
            end_position: None,
            error: None,
            error_value: Edn::Nil,
            consumer: ConsumerFields { from_beginning: self.from_beginning, rebalances: None },
            is_final: self.is_final,
            number: self.number,
            began: self.stamp.seq,
            ended: None,
            invoked_at: self.stamp.at,
            completed_at: self.stamp.at,
        }
    }
}

/// An invocation's arguments, as source text. We store text because parsed forms don't outlive
/// their event. Each process reuses its buffers.
#[derive(Default)]
pub(crate) struct Arguments {
    pub(crate) function: String,
    value: Vec<u8>,
    key: Vec<u8>,
    /// The type and value that this operation must complete with. We set this when an identical,
    /// concurrent operation from the same process completes, because we can't tell the two apart.
    pub(crate) required_outcome: Option<String>,
}

impl Arguments {
    pub(crate) fn is_same(&self, other: &Arguments) -> bool {
        (&self.function, &self.value, &self.key) == (&other.function, &other.value, &other.key)
    }

    /// Replaces the contents with another invocation's arguments, reusing the buffers.
    pub(super) fn replace(&mut self, function: &str, event: &Event<'_>) {
        self.function.clear();
        self.function.push_str(function);
        self.value.clear();
        self.value.extend_from_slice(event.value_text);
        self.key.clear();
        self.key.extend_from_slice(event.key_text);
        self.required_outcome = None;
    }

    /// Parses the value; nil if there is none.
    pub(crate) fn value<'a>(&'a self, notation: Notation, arena: &'a Bump) -> Edn<'a> {
        parse_again(&self.value, notation, arena).unwrap_or(Edn::Nil)
    }
}

/// Parses argument text that we know to be valid. Returns `None` if it's empty.
fn parse_again<'a>(text: &'a [u8], notation: Notation, arena: &'a Bump) -> Option<Edn<'a>> {
    if text.is_empty() {
        return None;
    }

    let form = match notation {
        Notation::Json => json::Parser::new(text, arena).value(),
        Notation::Edn | Notation::Log => Parser::new(text, arena).form(),
    };
    Some(form.expect("it was read before"))
}
