//! Sorts events by time: for `--order time`, and for files with one line per operation that holds
//! both its start and its end time.
//!
//! Intervals are closed, as in Porcupine: an operation that ends when another begins overlaps with
//! it, unless both belong to one process.

use bumpalo::Bump;
use rustc_hash::FxHashSet;

use super::edn::Edn;
use super::events::shortened;
use super::forms::{Event, Position};
use crate::history::HistoryError;

/// A time in billionths of the file's unit. Used only to order events.
pub(crate) type Time = i128;

const SCALE: Time = 1_000_000_000;

/// Parses a number, or a timestamp such as `2026-01-31T12:00:00.25Z`. The default zone is UTC.
pub(crate) fn time(form: Edn<'_>) -> Option<Time> {
    let text = match form {
        Edn::Int(number) => return Some(Time::from(number) * SCALE),
        Edn::Symbol(text) | Edn::Text(text) => text,
        _ => return None,
    };
    let scaled = |number: f64| (number * SCALE as f64) as Time;
    if let Ok(number) = text.parse::<i64>() {
        return time(Edn::Int(number));
    }
    if let Ok(number) = text.parse::<f64>() {
        return number.is_finite().then(|| scaled(number));
    }
    let (seconds, rest) = text.split_at_checked("2026-01-31T12:00:00".len())?;
    let digits: String = seconds.chars().filter(char::is_ascii_digit).collect();
    let local = seconds_of(digits.parse().ok().filter(|_| digits.len() == 14)?);
    let is_of_fraction = |letter: char| matches!(letter, '.' | ',' | '0'..='9');
    let (fraction, zone) =
        rest.split_at(rest.len() - rest.trim_start_matches(is_of_fraction).len());
    let seconds = Time::from(local - offset(zone)?);
    Some(seconds * SCALE + scaled(fraction.replace(',', ".").parse().unwrap_or(0.0)))
}

/// Returns the UTC offset in seconds of a zone such as `+01`, `+0100` or `+01:00`; 0 if there is
/// none.
fn offset(zone: &str) -> Option<i64> {
    let zone = zone.split([' ', '[']).find(|word| !word.is_empty()).unwrap_or_default();
    if !zone.starts_with(['+', '-']) {
        return Some(0);
    }
    let number = i64::from(format!("{:0<5}", zone.replace(':', "")).parse::<i16>().ok()?);
    Some(number / 100 * 3600 + number % 100 * 60)
}

/// Converts the Gregorian `YYYYMMDDhhmmss` to seconds since an arbitrary epoch.
fn seconds_of(digits: i64) -> i64 {
    let [month, day, hour, minute, second] = [8, 6, 4, 2, 0].map(|n| digits / 10i64.pow(n) % 100);
    // Years begin in March, so that a leap day is the last day of its year.
    let (year, month) = (digits / 10i64.pow(10) - i64::from(month < 3), (month + 9) % 12);
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
    ((days * 24 + hour) * 60 + minute) * 60 + second
}

/// Buffers all events of a file for sorting.
pub(crate) struct Timeline<'a> {
    arena: &'a Bump,
    /// Whether each line is a whole operation.
    pub(crate) has_intervals: bool,
    /// Each event with the start time of its line, and its own time.
    events: Vec<(Time, Time, Position, Event<'a>)>,
}

impl<'a> Timeline<'a> {
    /// Returns a timeline if a file with this first client event needs sorting.
    pub(crate) fn of(first: &Event<'_>, by_time: bool, arena: &'a Bump) -> Option<Self> {
        let has_intervals = !first.is_invocation() && first.start.or(first.end).is_some();
        (has_intervals || by_time).then(|| Timeline { arena, has_intervals, events: Vec::new() })
    }

    pub(crate) fn push(
        &mut self,
        position: Position,
        event: &Event<'_>,
    ) -> Result<(), HistoryError> {
        let mut event = Event { index: None, ..event.copied_to(self.arena) };
        let time_of = |form: Option<Edn<'_>>, field: &str| {
            form.and_then(time).ok_or_else(|| {
                let got = form.map_or("none".to_string(), |form| shortened(&form));
                position
                    .malformed(format!("expected a number or a timestamp as :{field}, got {got}"))
            })
        };
        if !self.has_intervals {
            let at = time_of(event.moment(), "time")?;
            self.events.push((at, at, position, event));
            return Ok(());
        }
        let start = time_of(event.start.or(event.time), "start")?;
        let end = event.end.or(event.time.filter(|_| event.start.is_some()));
        let is_certain = event.kind.is_some_and(|kind| kind.is_named("ok"));
        // An operation without a response need not have an end time.
        let end = match is_certain {
            true => time_of(end, "end")?,
            false => end.and_then(time).unwrap_or(start).max(start),
        };
        if end < start || event.is_invocation() {
            let what = "expected a completed operation whose :end is not before its :start";
            return Err(position.malformed(what.to_string()));
        }
        if event.process().is_none() {
            let name = format!("of operation {}", self.events.len() / 2 + 1);
            event.process = Some(Edn::Text(self.arena.alloc_str(&name)));
        }
        // The unit is unknown, so reports cannot show these times.
        (event.time, event.timestamp) = (None, None);
        let invocation = Event { kind: Some(Edn::Keyword("invoke")), ..event };
        self.events.extend([(start, start, position, invocation), (start, end, position, event)]);
        Ok(())
    }

    /// Returns whether several operations all have the same time, as if the times were never filled
    /// in.
    pub(crate) fn is_one_moment(&self) -> bool {
        self.events.len() > 2 && self.events.iter().all(|event| event.1 == self.events[0].1)
    }

    /// Returns the events by time. At equal times, invocations precede completions as far as the
    /// order within each process allows.
    pub(crate) fn sorted(mut self) -> Vec<(Position, Event<'a>)> {
        self.events.sort_by_key(|(line_begins, at, ..)| (*at, *line_begins));
        let mut sorted = Vec::with_capacity(self.events.len());
        for tied in self.events.chunk_by(|one, other| one.1 == other.1) {
            let events = tied.iter().map(|(.., position, event)| (*position, *event));
            let mut events: Vec<(u8, Position, Event<'_>)> =
                events.map(|(position, event)| (1, position, event)).collect();
            let mut completed = FxHashSet::default();
            for (rank, _, event) in &mut events {
                match event.is_invocation() {
                    true if !completed.contains(&event.process()) => *rank = 0,
                    true => {}
                    false => completed.extend(event.process().map(Some)),
                }
            }
            let mut invokes = FxHashSet::default();
            for (rank, _, event) in events.iter_mut().rev() {
                match event.is_invocation() {
                    false if !invokes.contains(&event.process()) => *rank = 2,
                    false => {}
                    true => invokes.extend(event.process().map(Some)),
                }
            }
            events.sort_by_key(|(rank, ..)| *rank);
            sorted.extend(events.into_iter().map(|(_, position, event)| (position, event)));
        }
        sorted
    }
}

/// Finds the first event whose time contradicts the line order. Only the order between an
/// invocation and a completion matters, not that among invocations or among completions.
#[derive(Default)]
pub(crate) struct TimeOrderCheck {
    last_invocation: Option<Time>,
    last_completion: Option<Time>,
    /// The line of that event.
    pub(crate) contradiction: Option<u64>,
    /// The first line without a time.
    pub(crate) untimed: Option<u64>,
}

impl TimeOrderCheck {
    pub(crate) fn take(&mut self, position: Position, is_invocation: bool, at: Option<Time>) {
        let Some(at) = at else {
            self.untimed.get_or_insert(position.line);
            return;
        };
        let (own, other) = match is_invocation {
            true => (&mut self.last_invocation, self.last_completion),
            false => (&mut self.last_completion, self.last_invocation),
        };
        *own = Some(at).max(*own);
        if other > Some(at) {
            self.contradiction.get_or_insert(position.line);
        }
    }
}
