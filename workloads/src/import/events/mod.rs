//! The events of Jepsen and of the tools around it: maps that say which process invoked or completed
//! which function with which value. Completions are paired with their invocations here; what a
//! function means, and what a value, is the affair of [`super::models`].
//!
//! ```text
//! {:process 0, :type :invoke, :f :cas, :value [1 2]}
//! {:process 0, :type :ok,     :f :cas, :value [1 2]}
//! ```
//!
//! An event without `:time` of line 12 stands at 12 milliseconds, so that it can be found.
//! A process may have a number or a name. Events that tell of faults are skipped: those of the process
//! `nemesis`, and an `:info` that ends no operation and has a function that no client has. Events
//! without `:process` are all of one process; without `:f`, steps in their value make them
//! transactions. `:index`, where there is one, must grow from event to event: it says that nobody put
//! them in another order.
//!
//! Histories are also written as completions alone, as in the tests of Elle and Maelstrom. An operation then
//! counts as open from the last completion of its process on, or from the beginning of the file. Reads that
//! are marked as final begin in their own line. With [`Sessions::Serial`] no two operations overlap.

mod raw_operation;

use std::fmt;
use std::io::BufRead;

use bumpalo::Bump;
use rustc_hash::FxHashMap;

use super::answers::{self, Answers};
use super::clients::{Clients, Late};
use super::edn::{Edn, Notation, Parser};
use super::forms::{self, Consumed, Event, Form, Place};
use super::indices::{Disorder, Indices};
use super::options::{Choices, EventOrder, Sessions};
use super::overlaps::Overlaps;
use super::timeline::{self, Clock, Timeline};
use super::{jepsen_log, json};
use crate::history::HistoryError;
use crate::history::Micros;
use crate::import::Remark;
use crate::operation::ClientId;

pub(crate) use raw_operation::{End, Told};

/// The functions that clients have in the models of [`super::models`].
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

/// More operations than this are refused: they are held in memory, and their numbers must fit.
const OPERATIONS_MAX: usize = 100_000_000;

/// What is to be known of a file whose events were all read.
pub(crate) struct Events {
    /// Whether they stood in one vector or list.
    pub(crate) are_enclosed: bool,
    /// That the file ends too early, behind an event or in the middle of one.
    pub(crate) cut_off: Option<HistoryError>,
    /// What is to be known of how they were read.
    pub(crate) remarks: Vec<Remark>,
    pub(crate) late: Late,
    pub(crate) answers: Answers,
}

/// Reads all events, of which none need be a client's, and gives away each operation once it has ended,
/// and at the end those that have not.
pub(crate) fn read(
    input: impl BufRead,
    notation: Notation,
    choices: &Choices<'_>,
    mut give: impl FnMut(&Told<'_>) -> Result<(), HistoryError>,
) -> Result<Events, HistoryError> {
    let mut pairing = Pairing::new(notation, choices);
    let arena = Bump::new();
    let by_time = choices.get::<EventOrder>() == EventOrder::Time;
    // Set by the first event of a client.
    let mut timeline: Option<Option<Timeline<'_>>> = None;
    let mut is_empty = true;
    let mut take = |place: Place, event: &Event<'_>| {
        is_empty = false;
        if matches!(timeline, Some(None)) {
            return pairing.pair(place, event, &mut give);
        }
        let (process, kind) = (Process::of(place, event.process())?, name(place, "type", event)?);
        let is_open = timeline.iter().flatten().any(|timeline| !timeline.has_intervals);
        if tells_of_fault(process, kind, event.function, is_open) {
            return Ok(());
        }
        match timeline.get_or_insert_with(|| Timeline::of(event, by_time, &arena)) {
            Some(timeline) => timeline.push(place, event),
            None => pairing.pair(place, event, &mut give),
        }
    };
    let (mut are_enclosed, mut cut_off) = (false, None);
    if notation == Notation::Log {
        jepsen_log::each(input, take)?;
    } else {
        let mut is_first = true;
        let read = forms::each(input, notation, |place, form| {
            let is_first = std::mem::replace(&mut is_first, false);
            match form {
                Form::Event(event) => take(place, event),
                // Of a file that begins with no event, nobody said that it is a history at all.
                Form::Other(form) if is_first => Err(no_history(place, notation, &form)),
                Form::Other(form) => Err(no_event(place, &form)),
            }
        })?;
        (are_enclosed, cut_off) = (read.are_enclosed, read.cut_off);
    }
    if is_empty && let Some(cut_off) = cut_off {
        return Err(cut_off);
    }
    // Brackets without events are a history, of which nothing can be said.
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
        for (place, event) in timeline.sorted() {
            pairing.pair(place, &event, &mut give)?;
        }
        let order = "that of their times; a \"line\" below is the number of an event in this order";
        remarks.push(Remark::Order(order.to_string()));
    }
    if let Some(lost) = pairing.lost() {
        return Err(pairing.indices.disorder.take().map_or(lost, Disorder::into_error));
    }
    remarks.extend(std::mem::take(&mut pairing.indices).finish()?.map(Remark::Order));
    if let Some(line) = pairing.clock.contradiction {
        choices.ask::<EventOrder>(line);
        let order = format!("that of the lines, although :time runs backwards in line {line}");
        remarks.push(Remark::Order(order));
        // The file cannot be judged by its times, so the judge cannot compare the two readings.
        if let Some(untimed) = pairing.clock.untimed.filter(|_| choices.reading.order.is_none()) {
            let why = format!(
                "in line {line} :time contradicts the order of the lines, and line {untimed} has no \
                 time; if the lines are in order, say so with --order lines"
            );
            remarks.extend([Remark::NoPass(why.clone()), Remark::NoProof(why)]);
        }
    }
    if pairing.uninvoked.is_some() {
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
    remarks.extend(pairing.goes_on.take().map(|process| {
        Remark::Clients(format!(
            "{process} goes on after an operation of unknown outcome and stays one session; if it \
             connected again, say so with --sessions until-info"
        ))
    }));
    remarks.extend(pairing.lacks_times.then_some(Remark::NoTimes));
    let mut answers = pairing.answers;
    for mut told in pairing.open() {
        answers.take(&mut told, choices, &pairing.arena)?;
        give(&told)?;
    }
    Ok(Events { are_enclosed, cut_off, remarks, late: pairing.clients.late(), answers })
}

/// Completions find their invocations.
struct Pairing<'c> {
    notation: Notation,
    choices: &'c Choices<'c>,
    answers: Answers,
    processes: Processes,
    /// How many operations were invoked.
    count: usize,
    clients: Clients,
    /// The place of the last event, and whether places are lines.
    last: u64,
    counts_lines: bool,
    indices: Indices,
    /// That the first event completes what was never invoked: the history is one of completions alone, or
    /// else its beginning is missing.
    uninvoked: Option<HistoryError>,
    /// In such a history, the first line that is not the first of its process.
    second_completion: Option<u64>,
    /// In such a history, the place and time of the last completion, and the first line whose operation is
    /// taken to overlap the one before it.
    last_end: Option<(u64, Micros)>,
    assumed_overlap: Option<u64>,
    /// The first process that went on in its session after an unknown outcome.
    goes_on: Option<String>,
    /// The first process that had several operations open at once.
    overlapping: Option<String>,
    /// Whether an event says no time.
    lacks_times: bool,
    clock: Clock,
    /// For what is told of the operation at hand.
    arena: Bump,
}

/// What is known of each process.
#[derive(Default)]
struct Processes {
    numbered: FxHashMap<i64, Client>,
    named: FxHashMap<String, Client>,
    unnamed: Client,
}

impl Processes {
    fn client(&mut self, process: Process<'_>) -> &mut Client {
        match process {
            Process::Number(number) => self.numbered.entry(number).or_default(),
            Process::Name(name) => {
                if !self.named.contains_key(name) {
                    self.named.insert(name.to_string(), Client::default());
                }
                self.named.get_mut(name).expect("it was inserted if it was not there")
            }
            Process::Unnamed => &mut self.unnamed,
        }
    }

    fn all(&self) -> impl Iterator<Item = (Process<'_>, &Client)> {
        let numbered = self.numbered.iter().map(|(number, it)| (Process::Number(*number), it));
        let named = self.named.iter().map(|(name, it)| (Process::Name(name), it));
        numbered.chain(named).chain([(Process::Unnamed, &self.unnamed)])
    }
}

/// What is known of a process.
#[derive(Default)]
struct Client {
    /// Its number; `None` between sessions.
    id: Option<ClientId>,
    /// The number of its last operation, if that may still take effect.
    unknown: Option<usize>,
    /// In a history of completions alone, the place and time of its last one.
    last_end: Option<(u64, Micros)>,
    open: Option<Invoked>,
    /// What it asked.
    asked: Asked,
    /// What is open besides.
    overlaps: Overlaps,
    /// The last `:index`.
    index: Option<i64>,
}

impl Client {
    /// All operations that have not ended, and what they asked.
    fn open(&self) -> impl Iterator<Item = (&Invoked, &Asked)> {
        self.open.iter().map(|open| (open, &self.asked)).chain(self.overlaps.iter())
    }
}

/// An operation that has not ended.
#[derive(Clone, Copy)]
pub(crate) struct Invoked {
    client: ClientId,
    pub(crate) place: Place,
    /// Where its process began another operation before this one had ended.
    pub(crate) overtaken: Option<Place>,
    is_final: bool,
    from_beginning: bool,
    pub(crate) number: usize,
    began: u64,
    at: Micros,
}

/// What an invocation asked, as it is written: its forms last no longer than the event. Each process
/// uses the same memory again and again.
#[derive(Default)]
pub(crate) struct Asked {
    pub(crate) function: String,
    value: Vec<u8>,
    key: Vec<u8>,
    /// How another operation of the same process ended that was open at the same time and asked the same.
    pub(crate) twin: Option<String>,
}

impl Asked {
    pub(crate) fn is_same(&self, other: &Asked) -> bool {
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

    /// The value, nil if there is none.
    pub(crate) fn value<'a>(&'a self, notation: Notation, arena: &'a Bump) -> Edn<'a> {
        form(&self.value, notation, arena).unwrap_or(Edn::Nil)
    }
}

/// A form that was read before, of what an invocation asked.
fn form<'a>(text: &'a [u8], notation: Notation, arena: &'a Bump) -> Option<Edn<'a>> {
    let form = (!text.is_empty()).then(|| match notation {
        Notation::Json => json::Parser::new(text, arena).value(),
        Notation::Edn | Notation::Log => Parser::new(text, arena).form(),
    });
    form.map(|form| form.expect("it was read before"))
}

impl Invoked {
    /// The operation, as long as nothing is known of its end.
    fn told<'a>(self, asked: &'a Asked, notation: Notation, arena: &'a Bump) -> Told<'a> {
        Told {
            client: self.client,
            place: self.place,
            function: &asked.function,
            key: form(&asked.key, notation, arena),
            asked: asked.value(notation, arena),
            repeats_result: false,
            end: End::Open,
            end_place: None,
            error: None,
            again: Edn::Nil,
            consumed: Consumed { from_beginning: self.from_beginning, rebalances: None },
            is_final: self.is_final,
            number: self.number,
            began: self.began,
            ended: None,
            invoked_at: self.at,
            completed_at: self.at,
        }
    }
}

/// Who says that an event is theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Process<'a> {
    Number(i64),
    Name(&'a str),
    /// The process of events that name none.
    Unnamed,
}

/// The process of Jepsen that injects faults.
const NEMESIS: &str = "nemesis";

impl<'a> Process<'a> {
    fn of(place: Place, process: Option<Edn<'a>>) -> Result<Self, HistoryError> {
        Ok(match process {
            None | Some(Edn::Nil) => Process::Unnamed,
            Some(Edn::Int(number)) => Process::Number(number),
            Some(Edn::Keyword(name) | Edn::Text(name) | Edn::Symbol(name)) => Process::Name(name),
            Some(other) => {
                let got = shortened(&other);
                let what = format!("expected a number or a name as :process, got {got}");
                return Err(place.wrong(what));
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

/// The word that an event has as its type or its function.
fn name<'a>(place: Place, field: &str, event: &Event<'a>) -> Result<&'a str, HistoryError> {
    match if field == "type" { event.kind } else { event.function } {
        Some(Edn::Keyword(name) | Edn::Text(name)) => Ok(name),
        Some(other) => {
            let got = shortened(&other);
            Err(place.wrong(format!("expected a keyword as :{field}, got {got}")))
        }
        None => {
            let got = event.shown();
            Err(place.wrong(format!("expected an event with :{field}, got {got}")))
        }
    }
}

impl<'c> Pairing<'c> {
    fn new(notation: Notation, choices: &'c Choices<'c>) -> Self {
        Pairing {
            notation,
            choices,
            answers: Answers::default(),
            processes: Processes::default(),
            count: 0,
            clients: Clients::default(),
            last: 0,
            counts_lines: true,
            indices: Indices::default(),
            uninvoked: None,
            second_completion: None,
            last_end: None,
            assumed_overlap: None,
            goes_on: None,
            overlapping: None,
            lacks_times: false,
            clock: Clock::default(),
            arena: Bump::new(),
        }
    }

    /// Takes an event, and gives away the operation that it ends.
    fn pair(
        &mut self,
        place: Place,
        event: &Event<'_>,
        give: &mut impl FnMut(&Told<'_>) -> Result<(), HistoryError>,
    ) -> Result<(), HistoryError> {
        let error = match self.take(place, event) {
            Ok(Some(told)) => return give(&told),
            Ok(None) => return Ok(()),
            Err(error) => error,
        };
        // Indices that are out of order explain best why events do not fit together.
        Err(self.indices.disorder.take().map_or(error, Disorder::into_error))
    }

    /// Takes an event; gives the operation that it ends.
    fn take<'a>(
        &'a mut self,
        place: Place,
        event: &Event<'a>,
    ) -> Result<Option<Told<'a>>, HistoryError> {
        let process = Process::of(place, event.process())?;
        let Client { id, unknown, last_end, open, asked, overlaps, index } =
            self.processes.client(process);
        if let Some(Edn::Int(next)) = event.index {
            let before = index.replace(next).filter(|_| process != Process::Unnamed);
            self.indices.take(place, next, before);
        }
        let kind = name(place, "type", event)?;
        let are_steps = || {
            matches!(event.value, Some(Edn::Sequence(steps))
                if steps.iter().all(|step| matches!(step, Edn::Sequence(_))))
        };
        let function = match event.function {
            None | Some(Edn::Nil) if are_steps() => "txn",
            function if tells_of_fault(process, kind, function, open.is_some()) => return Ok(None),
            _ => name(place, "f", event)?,
        };
        // The order of lines is the order of events; two on one line need a place each.
        self.last = (self.last + 1).max(if self.counts_lines { place.line } else { 0 });
        self.clock.take(place, kind == "invoke", event.moment().and_then(timeline::time));
        let at = match event.time {
            Some(Edn::Int(nanoseconds)) => Micros(u64::try_from(nanoseconds).unwrap_or(0) / 1000),
            _ => {
                self.lacks_times = true;
                Micros(self.last * 1000)
            }
        };
        let sessions = self.choices.get::<Sessions>();
        if let Some(number) = unknown.take_if(|_| kind == "invoke" || self.uninvoked.is_some()) {
            self.clients.detach(number);
            self.goes_on.get_or_insert_with(|| process.to_string());
        }
        let value = event.value.unwrap_or(Edn::Nil);
        // What was asked, where it is said again.
        let (end, again) = match kind {
            "invoke" => {
                if let Some(error) = self.uninvoked.take() {
                    return Err(error);
                }
                if let Some(open) = open.take() {
                    self.overlapping.get_or_insert_with(|| process.to_string());
                    overlaps.put_aside(open, asked, place)?;
                }
                asked.replace(function, event);
                // One client does one thing at a time.
                let client = match overlaps.is_empty() {
                    true => *id.get_or_insert_with(|| self.clients.next(process)),
                    false => self.clients.next(process),
                };
                *open = Some(Invoked {
                    client,
                    place,
                    overtaken: None,
                    is_final: event.is_final == Some(Edn::Bool(true)),
                    from_beginning: event.consumed.from_beginning,
                    number: next(&mut self.count, place)?,
                    began: self.last,
                    at,
                });
                return Ok(None);
            }
            "ok" if event.is_denied => match function {
                "cas" | "acquire" => (End::Ok(Edn::Bool(false)), Edn::Nil),
                // The field may be the value, or say that the key was absent.
                "read" | "get" | "dequeue" => (End::Ok(value), Edn::Nil),
                _ => (End::Info, value),
            },
            "ok" => (End::Ok(value), Edn::Nil),
            "fail" => (End::Fail, value),
            "info" => (End::Info, value),
            other => {
                return Err(place.wrong(format!(
                    "expected :invoke, :ok, :fail or :info as :type, got :{other}"
                )));
            }
        };
        if !overlaps.is_empty() {
            overlaps.choose((place, kind, function, &value), open, asked, self.notation)?;
        }
        self.arena.reset();
        let mut told = match open.take() {
            Some(invoked) if asked.function != function => {
                return Err(place.wrong(format!(
                    ":{function} does not match the :{} that was invoked in line {}",
                    asked.function, invoked.place.line
                )));
            }
            Some(invoked) => {
                let told = invoked.told(asked, self.notation, &self.arena);
                Told { end_place: Some(place), ..told }
            }
            None => {
                if self.uninvoked.is_none() {
                    let error = place.wrong(format!(
                        "{process} ends an operation that it has not begun; help: a line before this one \
                         may be missing"
                    ));
                    if self.count > 0 {
                        return Err(error);
                    }
                    self.uninvoked = Some(error);
                }
                expect_no_other_times(place, event)?;
                let number = next(&mut self.count, place)?;
                if process == Process::Unnamed || sessions == Sessions::None {
                    (*id, *last_end) = (Some(ClientId(number as u32)), None);
                }
                let client = *id.get_or_insert_with(|| self.clients.next(process));
                let mut before = last_end.replace((self.last, at));
                if before.is_some() {
                    self.second_completion.get_or_insert(place.line);
                }
                let of_any_process = self.last_end.replace((self.last, at));
                if sessions == Sessions::Serial {
                    before = of_any_process;
                } else if before != of_any_process {
                    self.assumed_overlap.get_or_insert(place.line);
                }
                uninvoked(place, function, event, (client, number), before, (self.last, at))
            }
        };
        if let (Some(key), Some(other)) = (told.key, event.key)
            && key != other
        {
            let line = told.place.line;
            let what = format!("expected the :key {key} of line {line}, got {other}");
            return Err(place.wrong(what));
        }
        // What may have been written is also said only then.
        if told.asked == Edn::Nil && !matches!(again, Edn::Keyword(_)) {
            told.asked = again;
        }
        told.key = told.key.or(event.key);
        told.error = event.error.map(|error| reason(error, &self.arena));
        told.is_final |= event.is_final == Some(Edn::Bool(true));
        told.consumed.from_beginning |= event.consumed.from_beginning;
        told.consumed.rebalances = event.consumed.rebalances;
        (told.end, told.again, told.completed_at) = (end, again, at);
        self.answers.take(&mut told, self.choices, &self.arena)?;
        let ended = if self.uninvoked.is_some() { completion(self.last) } else { self.last };
        told.ended = matches!(told.end, End::Ok(_) | End::Fail).then_some(ended);
        if *id == Some(told.client) {
            let is_unknown = told.end == End::Info;
            let connects_again = sessions == Sessions::UntilInfo || answers::has_position(&told);
            let is_own = self.uninvoked.is_some() && process == Process::Unnamed;
            if sessions == Sessions::None || is_own || is_unknown && connects_again {
                *id = None;
            } else if is_unknown && !answers::only_reads(&told) {
                *unknown = Some(told.number);
            }
        }
        Ok(Some(told))
    }

    /// That a process with a number or a name went on without an answer. Such a process is one client, so the
    /// answer is missing in the file.
    fn lost(&self) -> Option<HistoryError> {
        let named = self.processes.all().filter(|(process, _)| *process != Process::Unnamed);
        let lost = named.flat_map(|(process, client)| {
            client.open().filter_map(move |(it, _)| Some((process, it.place, it.overtaken?)))
        });
        let (process, place, next) = lost.min_by_key(|(_, _, next)| next.line)?;
        let line = place.line;
        Some(next.wrong(format!("{process} still has an open operation from line {line}")))
    }

    /// The operations that never ended.
    fn open(&self) -> Vec<Told<'_>> {
        let open = self.processes.all().flat_map(|(_, client)| client.open());
        let open = open.map(|(open, asked)| open.told(asked, self.notation, &self.arena));
        let mut open: Vec<Told<'_>> = open.collect();
        open.sort_by_key(|told| told.number);
        open
    }
}

/// From here on are the places of completions without invocations. Each line has three: for the beginning of
/// a final read, for the completion, and for the beginning of the next operation of its process.
const BEHIND_ALL: u64 = OPERATIONS_MAX as u64;

fn completion(line: u64) -> u64 {
    BEHIND_ALL + 3 * line + 1
}

/// The line of a place in the order of events.
pub(crate) fn line(place: u64) -> u64 {
    if place > BEHIND_ALL { (place - BEHIND_ALL) / 3 } else { place }
}

/// The beginning of an operation of which only the completion is there. `before` is the line and time of the
/// last completion of its process.
fn uninvoked<'a>(
    place: Place,
    function: &'a str,
    event: &Event<'a>,
    (client, number): (ClientId, usize),
    before: Option<(u64, Micros)>,
    (line, at): (u64, Micros),
) -> Told<'a> {
    let (began, invoked_at) = match before {
        _ if event.is_final == Some(Edn::Bool(true)) => (completion(line) - 1, at),
        Some((line, at)) => (completion(line) + 1, at),
        None => (number as u64, Micros(0)),
    };
    Told {
        client,
        place,
        function,
        key: None,
        asked: event.value.unwrap_or(Edn::Nil),
        repeats_result: false,
        end: End::Open,
        end_place: None,
        error: None,
        again: Edn::Nil,
        consumed: Consumed::default(),
        is_final: false,
        number,
        began,
        ended: None,
        invoked_at,
        completed_at: at,
    }
}

/// Refuses a completion without an invocation that seems to say when its operation began. If that were
/// ignored, all operations would overlap and nearly every history would pass.
fn expect_no_other_times(place: Place, event: &Event<'_>) -> Result<(), HistoryError> {
    let time = event.time.map(|_| &b"time"[..]);
    let mut names = time.into_iter().chain(event.unknown_numbers.into_iter().flatten());
    let (Some(one), Some(other)) = (names.next(), names.next()) else { return Ok(()) };
    let [one, other] = [one, other].map(String::from_utf8_lossy);
    Err(place.wrong(format!(
        "this operation has no invocation, and it is not known whether :{one} and :{other} say when it \
         ran; help: name the times of invocation and completion :start and :end, or remove the fields"
    )))
}

/// The number of the next operation.
fn next(count: &mut usize, place: Place) -> Result<usize, HistoryError> {
    if *count == OPERATIONS_MAX {
        return Err(place.wrong(format!("more than {OPERATIONS_MAX} operations")));
    }
    *count += 1;
    Ok(*count - 1)
}

/// Whether an event is none of a client: it tells what was done to the system, not asked of it.
fn tells_of_fault(
    process: Process<'_>,
    kind: &str,
    function: Option<Edn<'_>>,
    is_open: bool,
) -> bool {
    let is_of_client = || function.is_none_or(|f| FUNCTIONS.iter().any(|it| f.is_named(it)));
    match process {
        Process::Name(NEMESIS) => kind == "info" || !is_of_client(),
        _ => kind == "info" && !is_open && !is_of_client(),
    }
}

/// That a file is something else, with an event as its notation has it.
fn no_history(place: Place, notation: Notation, form: &Edn<'_>) -> HistoryError {
    let event = match notation {
        Notation::Edn => "{:process 0, :type :invoke, :f :read, :value nil}",
        Notation::Log => "0 :invoke :read nil",
        Notation::Json => r#"{"process": 0, "type": "invoke", "f": "read", "value": null}"#,
    };
    place.wrong(format!(
        "not a history: expected an event such as {event}, got {}; help: docs/checker.md says \
         which events are supported",
        shortened(form)
    ))
}

fn no_event(place: Place, form: &Edn<'_>) -> HistoryError {
    place.wrong(format!(
        "expected an event such as {{:process 0, :type :invoke, :f :read, :value nil}}, got {}",
        shortened(form)
    ))
}

/// An `:error` in a few words.
fn reason<'a>(error: Edn<'a>, arena: &'a Bump) -> &'a str {
    match error {
        Edn::Keyword(word) | Edn::Text(word) if word.len() <= 80 => word,
        other => arena.alloc_str(&shortened(&other)),
    }
}

/// A form for a message.
pub(crate) fn shortened(form: &Edn<'_>) -> String {
    let text = form.to_string();
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
