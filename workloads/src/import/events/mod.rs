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
//! at their own line. With [`Sessions::Serial`], no two operations overlap.

mod raw_operation;

use std::fmt;
use std::io::BufRead;

use bumpalo::Bump;
use rustc_hash::FxHashMap;

use super::answers::{self, ResponseSummary};
use super::clients::{ClientRenumbering, Clients};
use super::edn::{Edn, Notation, Parser};
use super::forms::{self, ConsumerFields, Event, Form, Position};
use super::indices::{IndexDisorder, Indices};
use super::options::{Choices, EventOrder, Sessions};
use super::overlaps::Overlaps;
use super::timeline::{self, TimeOrderCheck, Timeline};
use super::{jepsen_log, json};
use crate::history::{HistoryError, Micros};
use crate::import::Remark;
use crate::operation::ClientId;

pub(crate) use raw_operation::{Completion, RawOperation};

/// The client functions of all models in [`super::models`].
const FUNCTIONS: [&str; 26] = [
    "read",
    "write",
    "cas",
    "get",
    "put",
    "append",
    "txn",
    "init",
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
    "add-job",
    "run-job",
    "watch",
    "insert",
    "delete",
    "broadcast",
];

/// The maximum number of operations. All are held in memory, and their IDs must fit into 32 bits.
const OPERATIONS_MAX: usize = 100_000_000;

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

/// Reads all events. Emits each operation when it completes, and the open ones at the end.
pub(crate) fn read(
    input: impl BufRead,
    notation: Notation,
    choices: &Choices<'_>,
    mut emit: impl FnMut(&RawOperation<'_>) -> Result<(), HistoryError>,
) -> Result<FileSummary, HistoryError> {
    let mut pairing = Pairing::new(notation, choices);
    let arena = Bump::new();
    let by_time = choices.get::<EventOrder>() == EventOrder::Time;
    // Decided at the first client event: `Some(None)` if the line order is used.
    let mut timeline: Option<Option<Timeline<'_>>> = None;
    let mut is_empty = true;
    let mut take = |position: Position, event: &Event<'_>| {
        is_empty = false;
        if matches!(timeline, Some(None)) {
            return pairing.pair(position, event, &mut emit);
        }
        let (process, kind) =
            (Process::of(position, event.process())?, name(position, "type", event)?);
        let is_open = timeline.iter().flatten().any(|timeline| !timeline.has_intervals);
        if is_fault_event(process, kind, event.function, is_open) {
            return Ok(());
        }
        match timeline.get_or_insert_with(|| Timeline::of(event, by_time, &arena)) {
            Some(timeline) => timeline.push(position, event),
            None => pairing.pair(position, event, &mut emit),
        }
    };
    let (mut are_enclosed, mut cut_off) = (false, None);
    if notation == Notation::Log {
        jepsen_log::each(input, take)?;
    } else {
        let mut is_first = true;
        let read = forms::each(input, notation, |position, form| {
            let is_first = std::mem::replace(&mut is_first, false);
            match form {
                Form::Event(event) => take(position, event),
                // If the first form is not an event, the file is probably not a history at all.
                Form::Other(form) if is_first => Err(no_history(position, notation, &form)),
                Form::Other(form) => Err(no_event(position, &form)),
            }
        })?;
        (are_enclosed, cut_off) = (read.are_enclosed, read.cut_off);
    }
    if is_empty && let Some(cut_off) = cut_off {
        return Err(cut_off);
    }
    // Empty brackets are a valid, empty history.
    if is_empty && !are_enclosed {
        return Err(HistoryError::NoEvent);
    }
    let mut remarks = Vec::new();
    if let Some(timeline) = timeline.flatten() {
        pairing.counts_lines = false;
        if timeline.is_one_moment() {
            let why = "all operations have the same times, so the file does not show their order";
            remarks.push(Remark::NoPass(why.to_string()));
        }
        for (position, event) in timeline.sorted() {
            pairing.pair(position, &event, &mut emit)?;
        }
        let order = "that of their times; a \"line\" below is the number of an event in this order";
        remarks.push(Remark::Order(order.to_string()));
    }
    if let Some(lost) = pairing.lost() {
        return Err(pairing.indices.disorder.take().map_or(lost, IndexDisorder::into_error));
    }
    remarks.extend(std::mem::take(&mut pairing.indices).finish()?.map(Remark::Order));
    if let Some(line) = pairing.clock.contradiction {
        choices.ask::<EventOrder>(line);
        let order = format!("that of the lines, although :time runs backwards in line {line}");
        remarks.push(Remark::Order(order));
        // Without all times the file cannot be judged in time order, so the two orders cannot be
        // compared.
        if let Some(untimed) = pairing.clock.untimed.filter(|_| choices.options.order.is_none()) {
            let why = format!(
                "in line {line} :time contradicts the order of the lines, and line {untimed} has no \
                 time; if the lines are in order, say so with --order lines"
            );
            remarks.extend([Remark::NoPass(why.clone()), Remark::NoProof(why)]);
        }
    }
    if pairing.completions_only.is_some() {
        let order = "that in which operations ended, as nothing says when they began";
        remarks.push(Remark::Order(order.to_string()));
        if let Some(line) = pairing.second_completion {
            choices.ask::<Sessions>(line);
        }
        if let Some(line) = pairing.assumed_overlap {
            choices.ask_serial(line);
        }
    }
    remarks.extend(pairing.overlapping.take().map(|process| {
        Remark::Clients(format!(
            "{process} had several operations open at once, so each of them counts as a client"
        ))
    }));
    remarks.extend(pairing.continued_after_info.take().map(|process| {
        Remark::Clients(format!(
            "{process} goes on after an operation of unknown outcome and stays one session; if it \
             connected again, say so with --sessions until-info"
        ))
    }));
    remarks.extend(pairing.lacks_times.then_some(Remark::NoTimes));
    let mut answers = pairing.answers;
    for mut raw in pairing.open() {
        answers.take(&mut raw, choices, &pairing.arena)?;
        emit(&raw)?;
    }
    Ok(FileSummary {
        are_enclosed,
        cut_off,
        remarks,
        renumbering: pairing.clients.renumbering(),
        answers,
    })
}

/// The state for matching completions to invocations.
struct Pairing<'c> {
    notation: Notation,
    choices: &'c Choices<'c>,
    answers: ResponseSummary,
    processes: Processes,
    /// The number of invocations so far.
    count: usize,
    clients: Clients,
    /// The sequence number of the last event, and whether sequence numbers follow line numbers.
    last: u64,
    counts_lines: bool,
    indices: Indices,
    /// Set if the first event is a completion. Either the history has only completions, or its
    /// start is missing; a later invocation shows the latter and raises this error.
    completions_only: Option<HistoryError>,
    /// In a completions-only history, the first line that is not the first of its process.
    second_completion: Option<u64>,
    /// In a completions-only history, the sequence number and time of the last completion, and the
    /// first line whose operation is assumed to overlap its predecessor.
    last_end: Option<(u64, Micros)>,
    assumed_overlap: Option<u64>,
    /// The first process that continued its session after an indeterminate operation.
    continued_after_info: Option<String>,
    /// The first process that had several operations open at once.
    overlapping: Option<String>,
    /// Whether any event lacks a time.
    lacks_times: bool,
    clock: TimeOrderCheck,
    /// Holds the forms of the current operation.
    arena: Bump,
}

/// The state of all processes.
#[derive(Default)]
struct Processes {
    numbered: FxHashMap<i64, ProcessState>,
    named: FxHashMap<String, ProcessState>,
    unnamed: ProcessState,
}

impl Processes {
    fn client(&mut self, process: Process<'_>) -> &mut ProcessState {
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
}

/// The state of one process.
#[derive(Default)]
struct ProcessState {
    /// Its client; `None` between sessions.
    id: Option<ClientId>,
    /// The number of its last operation, if that is indeterminate.
    unknown: Option<usize>,
    /// In a completions-only history, the sequence number and time of its last completion.
    last_end: Option<(u64, Micros)>,
    open: Option<Invocation>,
    /// The arguments of `open`.
    argument: Arguments,
    /// Its other open operations.
    overlaps: Overlaps,
    /// The last `:index`.
    index: Option<i64>,
}

impl ProcessState {
    /// Returns all open operations with their arguments.
    fn open(&self) -> impl Iterator<Item = (&Invocation, &Arguments)> {
        self.open.iter().map(|open| (open, &self.argument)).chain(self.overlaps.iter())
    }
}

/// An open operation.
#[derive(Clone, Copy)]
pub(crate) struct Invocation {
    client: ClientId,
    pub(crate) position: Position,
    /// Where its process invoked another operation before this one completed.
    pub(crate) overtaken: Option<Position>,
    is_final: bool,
    from_beginning: bool,
    pub(crate) number: usize,
    began: u64,
    at: Micros,
}

/// The source text of an invocation's arguments. Text is stored because parsed forms do not outlive
/// their event. Each process reuses its buffers.
#[derive(Default)]
pub(crate) struct Arguments {
    pub(crate) function: String,
    value: Vec<u8>,
    key: Vec<u8>,
    /// The completion of a concurrent operation of the same process with the same arguments.
    pub(crate) twin: Option<String>,
}

impl Arguments {
    pub(crate) fn is_same(&self, other: &Arguments) -> bool {
        (&self.function, &self.value, &self.key) == (&other.function, &other.value, &other.key)
    }

    fn replace(&mut self, function: &str, event: &Event<'_>) {
        self.function.clear();
        self.function.push_str(function);
        self.value.clear();
        self.value.extend_from_slice(event.value_text);
        self.key.clear();
        self.key.extend_from_slice(event.key_text);
        self.twin = None;
    }

    /// Parses the value; nil if there is none.
    pub(crate) fn value<'a>(&'a self, notation: Notation, arena: &'a Bump) -> Edn<'a> {
        form(&self.value, notation, arena).unwrap_or(Edn::Nil)
    }
}

/// Parses argument text again that was already parsed once.
fn form<'a>(text: &'a [u8], notation: Notation, arena: &'a Bump) -> Option<Edn<'a>> {
    let form = (!text.is_empty()).then(|| match notation {
        Notation::Json => json::Parser::new(text, arena).value(),
        Notation::Edn | Notation::Log => Parser::new(text, arena).form(),
    });
    form.map(|form| form.expect("it was read before"))
}

impl Invocation {
    /// Returns the operation as still open.
    fn to_raw<'a>(
        self,
        argument: &'a Arguments,
        notation: Notation,
        arena: &'a Bump,
    ) -> RawOperation<'a> {
        RawOperation {
            client: self.client,
            position: self.position,
            function: &argument.function,
            key: form(&argument.key, notation, arena),
            argument: argument.value(notation, arena),
            repeats_result: false,
            end: Completion::Open,
            end_position: None,
            error: None,
            error_value: Edn::Nil,
            consumer: ConsumerFields { from_beginning: self.from_beginning, rebalances: None },
            is_final: self.is_final,
            number: self.number,
            began: self.began,
            ended: None,
            invoked_at: self.at,
            completed_at: self.at,
        }
    }
}

/// The `:process` of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Process<'a> {
    Number(i64),
    Name(&'a str),
    /// The process of all events without `:process`.
    Unnamed,
}

/// Jepsen's fault-injecting process.
const NEMESIS: &str = "nemesis";

impl<'a> Process<'a> {
    fn of(position: Position, process: Option<Edn<'a>>) -> Result<Self, HistoryError> {
        Ok(match process {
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

/// Returns the event's `:type` or `:f`.
fn name<'a>(position: Position, field: &str, event: &Event<'a>) -> Result<&'a str, HistoryError> {
    match if field == "type" { event.kind } else { event.function } {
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

impl<'c> Pairing<'c> {
    fn new(notation: Notation, choices: &'c Choices<'c>) -> Self {
        Pairing {
            notation,
            choices,
            answers: ResponseSummary::default(),
            processes: Processes::default(),
            count: 0,
            clients: Clients::default(),
            last: 0,
            counts_lines: true,
            indices: Indices::default(),
            completions_only: None,
            second_completion: None,
            last_end: None,
            assumed_overlap: None,
            continued_after_info: None,
            overlapping: None,
            lacks_times: false,
            clock: TimeOrderCheck::default(),
            arena: Bump::new(),
        }
    }

    /// Processes an event, and emits the operation that it completes.
    fn pair(
        &mut self,
        position: Position,
        event: &Event<'_>,
        emit: &mut impl FnMut(&RawOperation<'_>) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        let error = match self.take(position, event) {
            Ok(Some(raw)) => return emit(&raw),
            Ok(None) => return Ok(()),
            Err(error) => error,
        };
        // Misordered indices are the best explanation for events that do not match.
        Err(self.indices.disorder.take().map_or(error, IndexDisorder::into_error))
    }

    /// Processes an event. Returns the operation that it completes.
    fn take<'a>(
        &'a mut self,
        position: Position,
        event: &Event<'a>,
    ) -> Result<Option<RawOperation<'a>>, HistoryError> {
        let process = Process::of(position, event.process())?;
        let ProcessState { id, unknown, last_end, open, argument, overlaps, index } =
            self.processes.client(process);
        if let Some(Edn::Int(next)) = event.index {
            let before = index.replace(next).filter(|_| process != Process::Unnamed);
            self.indices.take(position, next, before);
        }
        let kind = name(position, "type", event)?;
        let are_steps = || {
            matches!(event.value, Some(Edn::Sequence(steps))
                if steps.iter().all(|step| matches!(step, Edn::Sequence(_))))
        };
        let function = match event.function {
            None | Some(Edn::Nil) if are_steps() => "txn",
            function if is_fault_event(process, kind, function, open.is_some()) => return Ok(None),
            _ => name(position, "f", event)?,
        };
        // Line order is event order, but two events on one line need distinct sequence numbers.
        self.last = (self.last + 1).max(if self.counts_lines { position.line } else { 0 });
        self.clock.take(position, kind == "invoke", event.moment().and_then(timeline::time));
        let at = match event.time {
            Some(Edn::Int(nanoseconds)) => Micros(u64::try_from(nanoseconds).unwrap_or(0) / 1000),
            _ => {
                self.lacks_times = true;
                Micros(self.last * 1000)
            }
        };
        let sessions = self.choices.get::<Sessions>();
        if let Some(number) =
            unknown.take_if(|_| kind == "invoke" || self.completions_only.is_some())
        {
            self.clients.detach(number);
            self.continued_after_info.get_or_insert_with(|| process.to_string());
        }
        let value = event.value.unwrap_or(Edn::Nil);
        // The value of a completion that is not `:ok` usually repeats the arguments.
        let (end, error_value) = match kind {
            "invoke" => {
                if let Some(error) = self.completions_only.take() {
                    return Err(error);
                }
                if let Some(open) = open.take() {
                    self.overlapping.get_or_insert_with(|| process.to_string());
                    overlaps.put_aside(open, argument, position)?;
                }
                argument.replace(function, event);
                // A client has one open operation at a time.
                let client = match overlaps.is_empty() {
                    true => *id.get_or_insert_with(|| self.clients.next(process)),
                    false => self.clients.next(process),
                };
                *open = Some(Invocation {
                    client,
                    position,
                    overtaken: None,
                    is_final: event.is_final == Some(Edn::Bool(true)),
                    from_beginning: event.consumer.from_beginning,
                    number: next(&mut self.count, position)?,
                    began: self.last,
                    at,
                });
                return Ok(None);
            }
            "ok" if event.is_denied => match function {
                "cas" | "acquire" => (Completion::Ok(Edn::Bool(false)), Edn::Nil),
                // For a read, the false field may be the value, or mean that the key was absent.
                "read" | "get" | "dequeue" => (Completion::Ok(value), Edn::Nil),
                _ => (Completion::Info, value),
            },
            "ok" => (Completion::Ok(value), Edn::Nil),
            "fail" => (Completion::Fail, value),
            "info" => (Completion::Info, value),
            other => {
                return Err(position.malformed(format!(
                    "expected :invoke, :ok, :fail or :info as :type, got :{other}"
                )));
            }
        };
        if !overlaps.is_empty() {
            overlaps.choose((position, kind, function, &value), open, argument, self.notation)?;
        }
        self.arena.reset();
        let mut raw = match open.take() {
            Some(invoked) if argument.function != function => {
                return Err(position.malformed(format!(
                    ":{function} does not match the :{} that was invoked in line {}",
                    argument.function, invoked.position.line
                )));
            }
            Some(invoked) => {
                let raw = invoked.to_raw(argument, self.notation, &self.arena);
                RawOperation { end_position: Some(position), ..raw }
            }
            None => {
                if self.completions_only.is_none() {
                    let error = position.malformed(format!(
                        "{process} ends an operation that it has not begun; help: a line before this one \
                         may be missing"
                    ));
                    if self.count > 0 {
                        return Err(error);
                    }
                    self.completions_only = Some(error);
                }
                expect_no_other_times(position, event)?;
                let number = next(&mut self.count, position)?;
                if process == Process::Unnamed || sessions == Sessions::None {
                    (*id, *last_end) = (Some(ClientId(number as u32)), None);
                }
                let client = *id.get_or_insert_with(|| self.clients.next(process));
                let mut before = last_end.replace((self.last, at));
                if before.is_some() {
                    self.second_completion.get_or_insert(position.line);
                }
                let of_any_process = self.last_end.replace((self.last, at));
                if sessions == Sessions::Serial {
                    before = of_any_process;
                } else if before != of_any_process {
                    self.assumed_overlap.get_or_insert(position.line);
                }
                without_invocation(
                    position,
                    function,
                    event,
                    (client, number),
                    before,
                    (self.last, at),
                )
            }
        };
        if let (Some(key), Some(other)) = (raw.key, event.key)
            && key != other
        {
            let line = raw.position.line;
            let what = format!("expected the :key {key} of line {line}, got {other}");
            return Err(position.malformed(what));
        }
        // The completion may be the only event that has the value to be written.
        if raw.argument == Edn::Nil && !matches!(error_value, Edn::Keyword(_)) {
            raw.argument = error_value;
        }
        raw.key = raw.key.or(event.key);
        raw.error = event.error.map(|error| reason(error, &self.arena));
        raw.is_final |= event.is_final == Some(Edn::Bool(true));
        raw.consumer.from_beginning |= event.consumer.from_beginning;
        raw.consumer.rebalances = event.consumer.rebalances;
        (raw.end, raw.error_value, raw.completed_at) = (end, error_value, at);
        self.answers.take(&mut raw, self.choices, &self.arena)?;
        let ended = if self.completions_only.is_some() { completion(self.last) } else { self.last };
        raw.ended = matches!(raw.end, Completion::Ok(_) | Completion::Fail).then_some(ended);
        if *id == Some(raw.client) {
            let is_unknown = raw.end == Completion::Info;
            let connects_again = sessions == Sessions::UntilInfo || answers::has_position(&raw);
            let is_own = self.completions_only.is_some() && process == Process::Unnamed;
            if sessions == Sessions::None || is_own || is_unknown && connects_again {
                *id = None;
            } else if is_unknown && !answers::is_read_only(&raw) {
                *unknown = Some(raw.number);
            }
        }
        Ok(Some(raw))
    }

    /// Returns an error if a numbered or named process continued although an operation never
    /// completed. Such a process is a single client, so a completion is missing from the file.
    fn lost(&self) -> Option<HistoryError> {
        let named = self.processes.all().filter(|(process, _)| *process != Process::Unnamed);
        let lost = named.flat_map(|(process, client)| {
            client
                .open()
                .filter_map(move |(open, _)| Some((process, open.position, open.overtaken?)))
        });
        let (process, position, next) = lost.min_by_key(|(_, _, next)| next.line)?;
        let line = position.line;
        Some(next.malformed(format!("{process} still has an open operation from line {line}")))
    }

    /// Returns the operations that never completed.
    fn open(&self) -> Vec<RawOperation<'_>> {
        let open = self.processes.all().flat_map(|(_, client)| client.open());
        let open = open.map(|(open, argument)| open.to_raw(argument, self.notation, &self.arena));
        let mut open: Vec<RawOperation<'_>> = open.collect();
        open.sort_by_key(|raw| raw.number);
        open
    }
}

/// The first sequence number of the completions in a completions-only history. Each line has three:
/// the invocation of a final read, the completion, and the invocation of the process's next
/// operation.
const COMPLETIONS_BASE: u64 = OPERATIONS_MAX as u64;

fn completion(line: u64) -> u64 {
    COMPLETIONS_BASE + 3 * line + 1
}

/// Returns the line of the event with a sequence number.
pub(crate) fn line(seq: u64) -> u64 {
    if seq > COMPLETIONS_BASE { (seq - COMPLETIONS_BASE) / 3 } else { seq }
}

/// Builds the open operation for a completion without an invocation. `before` is the line and time
/// of its process's previous completion.
fn without_invocation<'a>(
    position: Position,
    function: &'a str,
    event: &Event<'a>,
    (client, number): (ClientId, usize),
    before: Option<(u64, Micros)>,
    (line, at): (u64, Micros),
) -> RawOperation<'a> {
    let (began, invoked_at) = match before {
        _ if event.is_final == Some(Edn::Bool(true)) => (completion(line) - 1, at),
        Some((line, at)) => (completion(line) + 1, at),
        None => (number as u64, Micros(0)),
    };
    RawOperation {
        client,
        position,
        function,
        key: None,
        argument: event.value.unwrap_or(Edn::Nil),
        repeats_result: false,
        end: Completion::Open,
        end_position: None,
        error: None,
        error_value: Edn::Nil,
        consumer: ConsumerFields::default(),
        is_final: false,
        number,
        began,
        ended: None,
        invoked_at,
        completed_at: at,
    }
}

/// Rejects a completion without an invocation whose unknown fields look like start and end times.
/// Ignoring them would make all operations overlap, and nearly every history would pass.
fn expect_no_other_times(position: Position, event: &Event<'_>) -> Result<(), HistoryError> {
    let time = event.time.map(|_| &b"time"[..]);
    let mut names = time.into_iter().chain(event.unknown_numbers.into_iter().flatten());
    let (Some(one), Some(other)) = (names.next(), names.next()) else { return Ok(()) };
    let [one, other] = [one, other].map(String::from_utf8_lossy);
    Err(position.malformed(format!(
        "this operation has no invocation, and it is not known whether :{one} and :{other} say when it \
         ran; help: name the times of invocation and completion :start and :end, or remove the fields"
    )))
}

/// Allocates the next operation number.
fn next(count: &mut usize, position: Position) -> Result<usize, HistoryError> {
    if *count == OPERATIONS_MAX {
        return Err(position.malformed(format!("more than {OPERATIONS_MAX} operations")));
    }
    *count += 1;
    Ok(*count - 1)
}

/// Returns whether an event describes a fault instead of a client operation.
fn is_fault_event(
    process: Process<'_>,
    kind: &str,
    function: Option<Edn<'_>>,
    is_open: bool,
) -> bool {
    let is_of_client = || function.is_none_or(|f| FUNCTIONS.iter().any(|name| f.is_named(name)));
    match process {
        Process::Name(NEMESIS) => kind == "info" && !is_open || !is_of_client(),
        _ => kind == "info" && !is_open && !is_of_client(),
    }
}

/// Returns the error for a file that is not a history, with an example event in its notation.
fn no_history(position: Position, notation: Notation, form: &Edn<'_>) -> HistoryError {
    let event = match notation {
        Notation::Edn => "{:process 0, :type :invoke, :f :read, :value nil}",
        Notation::Log => "0 :invoke :read nil",
        Notation::Json => r#"{"process": 0, "type": "invoke", "f": "read", "value": null}"#,
    };
    position.malformed(format!(
        "not a history: expected an event such as {event}, got {}; help: docs/checker.md says \
         which events are supported",
        shortened(form)
    ))
}

fn no_event(position: Position, form: &Edn<'_>) -> HistoryError {
    position.malformed(format!(
        "expected an event such as {{:process 0, :type :invoke, :f :read, :value nil}}, got {}",
        shortened(form)
    ))
}

/// Returns an `:error` as a short string.
fn reason<'a>(error: Edn<'a>, arena: &'a Bump) -> &'a str {
    match error {
        Edn::Keyword(word) | Edn::Text(word) if word.len() <= 80 => word,
        other => arena.alloc_str(&shortened(&other)),
    }
}

/// Formats a form for a message, with at most 80 characters.
pub(crate) fn shortened(form: &Edn<'_>) -> String {
    let text = form.to_string();
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
