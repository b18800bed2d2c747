//! Sorts events by time. We do this for `--order time`, and for files with one line per operation,
//! holding both its start and end time.
//!
//! Intervals are closed, as in Porcupine. For example, a write from 10 to 20 overlaps a read from
//! 20 to 30, unless both belong to the same process.

use bumpalo::Bump;
use rustc_hash::FxHashSet;
use splitbrain_history::HistoryError;

use super::edn::Edn;
use super::events::shortened;
use super::forms::{Event, Position};

/// A time in billionths of whatever unit the file uses. We only use it to order events.
pub(crate) type Time = i128;

const SCALE: Time = 1_000_000_000;

/// Parses a number, or a timestamp such as `2026-01-31T12:00:00.25Z`. The default zone is UTC.
pub(crate) fn time(form: Edn<'_>) -> Option<Time> {
    let text = match form {
        Edn::Int(number) => return Some(Time::from(number) * SCALE),
        Edn::Symbol(text) | Edn::Text(text) => text,
        _ => return None,
    };

    if let Ok(number) = text.parse::<i64>() {
        return time(Edn::Int(number));
    }
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => Some(scaled(number)),
        Ok(_) => None,
        Err(_) => parse_timestamp(text),
    }
}

fn scaled(number: f64) -> Time {
    (number * SCALE as f64) as Time
}

/// Parses a date and time, optionally followed by fractional seconds and a time zone.
fn parse_timestamp(text: &str) -> Option<Time> {
    let (date_time, rest) = text.split_at_checked("2026-01-31T12:00:00".len())?;
    let digits: String = date_time.chars().filter(char::is_ascii_digit).collect();
    if digits.len() != 14 {
        return None;
    }
    let local = seconds_of(digits.parse().ok()?);

    let zone = rest.trim_start_matches(|letter: char| matches!(letter, '.' | ',' | '0'..='9'));
    let fraction = &rest[..rest.len() - zone.len()];
    let seconds = Time::from(local - offset(zone)?);
    Some(seconds * SCALE + scaled(fraction.replace(',', ".").parse().unwrap_or(0.0)))
}

/// Returns the UTC offset in seconds for a zone such as `+01`, `+0100` or `+01:00`, or 0 if there's
/// no zone.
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
    // Start each year in March, so that the leap day comes last.
    let year = digits / 10i64.pow(10) - i64::from(month < 3);
    let months_since_march = (month + 9) % 12;

    let days_before_year = 365 * year + year / 4 - year / 100 + year / 400;
    let days_before_month = (153 * months_since_march + 2) / 5;
    let days = days_before_year + days_before_month + day;
    ((days * 24 + hour) * 60 + minute) * 60 + second
}

/// Buffers all events in a file for sorting.
pub(crate) struct Timeline<'a> {
    arena: &'a Bump,
    /// Whether each line is a whole operation.
    pub(crate) has_intervals: bool,
    events: Vec<TimedEvent<'a>>,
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
        Some(Timeline { arena, has_intervals, events: Vec::new() })
    }

    /// Buffers a line. Fails if it lacks a time that is needed to sort it.
    pub(crate) fn push(
        &mut self,
        position: Position,
        event: &Event<'_>,
    ) -> Result<(), HistoryError> {
        let event = Event { index: None, ..event.copied_to(self.arena) };
        if self.has_intervals {
            return self.push_interval(position, event);
        }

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
    form.and_then(time).ok_or_else(|| {
        let got = form.map_or("none".to_string(), |form| shortened(&form));
        position.malformed(format!("expected a number or a timestamp as :{field}, got {got}"))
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
}

impl TimeOrderCheck {
    pub(crate) fn take(&mut self, position: Position, is_invocation: bool, at: Option<Time>) {
        let Some(at) = at else {
            return;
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
