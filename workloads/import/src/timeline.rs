//! Sorts events by time. We do this for `--order time`, and for files with one line per operation,
//! holding both its start and end time.
//!
//! Intervals are closed, as in Porcupine. For example, a write from 10 to 20 overlaps a read from
//! 20 to 30, unless both belong to the same process.

use bumpalo::Bump;
use chrono::{DateTime, NaiveDateTime, Timelike as _};
use rustc_hash::FxHashSet;
use splitbrain_history::HistoryError;

use super::edn::Edn;
use super::events::shortened;
use super::forms::{Event, Position};

/// A time in billionths of whatever unit the file uses. We only use it to order events.
pub(crate) type Time = i128;

const SCALE: Time = 1_000_000_000;

/// The timestamps that we read, without their zones.
const FORMATS: [&str; 6] = [
    "%Y-%m-%dT%H:%M:%S%.f",
    "%Y-%m-%d %H:%M:%S%.f",
    "%Y-%m-%d_%H:%M:%S%.f",
    "%Y/%m/%d %H:%M:%S%.f",
    "%Y/%m/%d-%H:%M:%S%.f",
    "%Y.%m.%d %H:%M:%S%.f",
];

/// How a time is written. Times in different forms can't be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
enum Form {
    #[strum(to_string = "a number")]
    Number,
    #[strum(to_string = "a timestamp without a zone")]
    Local,
    #[strum(to_string = "a timestamp with a zone")]
    Zoned,
}

/// How a file's first time was written.
#[derive(Default)]
struct OneForm(Option<Form>);

impl OneForm {
    /// Fails if `time` is written in another form.
    fn require(&mut self, position: Position, time: Option<Edn<'_>>) -> Result<(), HistoryError> {
        match time.map(read_time) {
            Some(Ok((_, form))) => self.admit(position, form),
            _ => Ok(()),
        }
    }

    fn admit(&mut self, position: Position, form: Form) -> Result<(), HistoryError> {
        let first = *self.0.get_or_insert(form);
        if form == first {
            return Ok(());
        }
        let what =
            format!("this time is {form}, but an earlier one is {first}, so we cannot order them");
        Err(position.malformed(what))
    }
}

/// Parses a number, or a timestamp such as `2026-01-31T12:00:00.25Z`.
fn time(form: Edn<'_>) -> Option<Time> {
    read_time(form).ok().map(|(time, _)| time)
}

/// Like [`time`]. The error says what is wrong with the text, if it is more than no time at all.
fn read_time(form: Edn<'_>) -> Result<(Time, Form), Option<&'static str>> {
    let text = match form {
        Edn::Int(number) => return Ok((Time::from(number) * SCALE, Form::Number)),
        Edn::Symbol(text) | Edn::Text(text) => text,
        _ => return Err(None),
    };

    if let Ok(number) = text.parse::<i64>() {
        return read_time(Edn::Int(number));
    }
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok(((number * SCALE as f64) as Time, Form::Number)),
        Err(_) if text.contains(':') => parse_timestamp(text).map_err(Some),
        _ => Err(None),
    }
}

/// Parses a date that begins with its year, a time, and perhaps a zone.
fn parse_timestamp(text: &str) -> Result<(Time, Form), &'static str> {
    // Java's loggers put a comma before the fraction.
    let text = text.replacen(',', ".", 1);
    let parse = |format| NaiveDateTime::parse_and_remainder(&text, format).ok();
    let has_year = text.bytes().take_while(u8::is_ascii_digit).count() == 4;
    let (local, zone) = FORMATS.into_iter().find_map(parse).filter(|_| has_year).ok_or(
        "a timestamp needs a date that begins with its year, as in 2026-01-31T12:00:00.25Z",
    )?;

    // A name may follow the offset, as in Go's `+0100 CET` and Java's `+01:00[Europe/Paris]`.
    let (offset, form) = match zone.split([' ', '[']).find(|word| !word.is_empty()) {
        None => (0, Form::Local),
        Some("Z" | "z" | "UTC" | "GMT" | "{UTC}" | "{GMT}") => (0, Form::Zoned),
        Some(zone) => {
            let parsed = DateTime::parse_from_str(&format!("0 {zone}"), "%s %#z");
            let parsed = parsed.or(Err("a zone other than UTC needs its offset, as in +01:00"))?;
            (parsed.offset().local_minus_utc(), Form::Zoned)
        }
    };

    let seconds = local.and_utc().timestamp() - i64::from(offset);
    Ok((Time::from(seconds) * SCALE + Time::from(local.nanosecond()), form))
}

/// Buffers all events in a file for sorting.
pub(crate) struct Timeline<'a> {
    arena: &'a Bump,
    /// Whether each line is a whole operation.
    pub(crate) has_intervals: bool,
    events: Vec<TimedEvent<'a>>,
    form: OneForm,
}

/// A buffered event.
struct TimedEvent<'a> {
    at: Time,
    /// The operation's start time if the line is a whole operation; otherwise the same as `at`.
    start: Time,
    position: Position,
    event: Event<'a>,
}

impl<'a> Timeline<'a> {
    /// Returns a timeline if a file with this first client event needs sorting.
    pub(crate) fn for_first_event(
        first: &Event<'_>,
        by_time: bool,
        arena: &'a Bump,
    ) -> Option<Self> {
        let has_intervals = !first.is_invocation() && first.start.or(first.end).is_some();
        if !has_intervals && !by_time {
            return None;
        }
        Some(Timeline { arena, has_intervals, events: Vec::new(), form: OneForm::default() })
    }

    /// Buffers a line. Fails if it lacks a time that is needed to sort it.
    pub(crate) fn push(
        &mut self,
        position: Position,
        event: &Event<'_>,
    ) -> Result<(), HistoryError> {
        let event = Event { index: None, ..event.copied_to(self.arena) };
        if self.has_intervals {
            // An operation without a response may have a placeholder for its end.
            let end = event.end.filter(|_| event.kind.is_some_and(|kind| kind.is_named("ok")));
            self.form.require(position, event.start.or(event.time))?;
            self.form.require(position, end)?;
            return self.push_interval(position, event);
        }

        self.form.require(position, event.moment())?;
        let at = expect_time(position, event.moment(), "time")?;
        self.events.push(TimedEvent { at, start: at, position, event });
        Ok(())
    }

    /// Buffers a line that is a whole operation, as an invocation and a completion.
    fn push_interval(
        &mut self,
        position: Position,
        mut event: Event<'a>,
    ) -> Result<(), HistoryError> {
        let (start, end) = interval(position, &event)?;
        if event.process().is_none() {
            let name = format!("of operation {}", self.events.len() / 2 + 1);
            event.process = Some(Edn::Text(self.arena.alloc_str(&name)));
        }

        // The unit is unknown, so reports cannot show these times.
        event.time = None;
        event.timestamp = None;

        let invocation = Event { kind: Some(Edn::Keyword("invoke")), ..event };
        self.events.push(TimedEvent { at: start, start, position, event: invocation });
        self.events.push(TimedEvent { at: end, start, position, event });
        Ok(())
    }

    /// Returns whether several operations all have the same time, as if the times were never filled
    /// in.
    pub(crate) fn is_one_moment(&self) -> bool {
        self.events.len() > 2 && self.events.iter().all(|event| event.at == self.events[0].at)
    }

    /// Returns the events in time order. At equal times, invocations precede completions, as far as
    /// each process's own order allows.
    pub(crate) fn sorted(mut self) -> Vec<(Position, Event<'a>)> {
        self.events.sort_by_key(|timed| (timed.at, timed.start));

        let mut sorted = Vec::with_capacity(self.events.len());
        for tied in self.events.chunk_by(|left, right| left.at == right.at) {
            for (_, timed) in break_ties(tied) {
                sorted.push((timed.position, timed.event));
            }
        }
        sorted
    }
}

/// Returns the start and end time for a line that is a whole operation. If either is missing, we
/// use `:time` instead.
fn interval(position: Position, event: &Event<'_>) -> Result<(Time, Time), HistoryError> {
    let start = expect_time(position, event.start.or(event.time), "start")?;

    let end_field = if event.start.is_some() { event.end.or(event.time) } else { event.end };
    let end = if event.kind.is_some_and(|kind| kind.is_named("ok")) {
        expect_time(position, end_field, "end")?
    } else {
        // An operation without a response need not have an end time.
        end_field.and_then(time).unwrap_or(start).max(start)
    };

    if end < start || event.is_invocation() {
        let what = "expected a completed operation whose :end is not before its :start";
        return Err(position.malformed(what.to_string()));
    }
    Ok((start, end))
}

/// Parses the time in `form`, which came from the event's `field`.
fn expect_time(
    position: Position,
    form: Option<Edn<'_>>,
    field: &str,
) -> Result<Time, HistoryError> {
    form.map_or(Err(None), read_time).map(|(time, _)| time).map_err(|why| {
        let got = form.map_or("none".to_string(), |form| shortened(&form));
        let why = why.map(|why| format!("; {why}")).unwrap_or_default();
        position.malformed(format!("expected a number or a timestamp as :{field}, got {got}{why}"))
    })
}

/// Where an event goes among events with the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TieRank {
    /// An invocation with no earlier completion from its process.
    First,
    /// An event that must keep its place among its process's other events.
    Middle,
    /// A completion with no later invocation from its process.
    Last,
}

/// Sorts events with the same time so that as many operations as possible overlap: invocations go
/// first and completions last, unless that would reorder a process's own events.
fn break_ties<'t, 'a>(tied: &'t [TimedEvent<'a>]) -> Vec<(TieRank, &'t TimedEvent<'a>)> {
    let mut ranked: Vec<_> = tied.iter().map(|timed| (TieRank::Middle, timed)).collect();

    // An invocation moves to the front unless its process has a completion before it.
    let mut completed_earlier: FxHashSet<Edn<'a>> = FxHashSet::default();
    for (rank, timed) in &mut ranked {
        let process = timed.event.process();
        if !timed.event.is_invocation() {
            completed_earlier.extend(process);
        } else if process.is_none_or(|process| !completed_earlier.contains(&process)) {
            *rank = TieRank::First;
        }
    }

    // A completion moves to the back unless its process has an invocation after it.
    let mut invokes_later: FxHashSet<Edn<'a>> = FxHashSet::default();
    for (rank, timed) in ranked.iter_mut().rev() {
        let process = timed.event.process();
        if timed.event.is_invocation() {
            invokes_later.extend(process);
        } else if process.is_none_or(|process| !invokes_later.contains(&process)) {
            *rank = TieRank::Last;
        }
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    ranked
}

/// Finds the first event whose time contradicts the line order. We only compare invocations with
/// completions, since the order between two invocations or two completions doesn't matter.
#[derive(Default)]
pub(crate) struct TimeOrderCheck {
    last_invocation: Option<Time>,
    last_completion: Option<Time>,
    /// The line number of that first contradicting event, if any.
    pub(crate) contradiction: Option<u64>,
    form: OneForm,
    /// The error for the first time that we could not compare with the others.
    pub(crate) unreadable: Option<HistoryError>,
}

impl TimeOrderCheck {
    pub(crate) fn take(&mut self, position: Position, is_invocation: bool, time: Option<Edn<'_>>) {
        let at = match time.map(read_time) {
            None | Some(Err(None)) => return,
            Some(Ok((at, form))) => self.form.admit(position, form).map(|()| at),
            Some(Err(Some(_))) => expect_time(position, time, "time"),
        };
        let at = match at {
            Ok(at) => at,
            Err(error) => {
                self.unreadable.get_or_insert(error);
                return;
            }
        };

        let (own, other) = if is_invocation {
            (&mut self.last_invocation, self.last_completion)
        } else {
            (&mut self.last_completion, self.last_invocation)
        };
        *own = Some(at).max(*own);
        if other > Some(at) {
            self.contradiction.get_or_insert(position.line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_read_exactly_or_refused() {
        let noon = time(Edn::Text("2027-01-09T12:00:00.25Z")).unwrap();
        for same in [
            "2027-01-09 12:00:00,250",
            "2027/01/09 12:00:00.25 UTC",
            "2027-01-09 13:00:00.25 +0100 CET m=+0.5",
            "2027-01-09T13:00:00.25+01:00[Europe/Paris]",
            "2027-01-09 08:30:00.25-03:30",
            "2027-01-09 13:00:00.25+01",
        ] {
            assert_eq!(time(Edn::Text(same)), Some(noon), "{same}");
        }

        for (text, cause) in [
            ("31.01.2027 23:59:55", "begins with its year"),
            ("01/02/27 23:59:55", "begins with its year"),
            ("10:00:01.123", "needs a date"),
            ("2027-01-09 12:00:01 CET", "needs its offset"),
        ] {
            assert!(read_time(Edn::Text(text)).unwrap_err().unwrap().contains(cause), "{text}");
        }
    }
}
