//! Reads the text logs of Jepsen, in which each line is an event: the process, the type, the function, the
//! value and perhaps an error.
//!
//! ```text
//! INFO  jepsen.util - 4 :invoke :cas [3 0]
//! INFO [2026-01-01 00:00:00,001] jepsen worker 4 - jepsen.util 4  :ok  :cas  [3 0]
//! 4   :fail   :cas    [3 0]   :no-connection
//! ```
//!
//! Whatever stands before the process, such as a time and a thread, differs from one version to the next
//! and is passed over. The events mean what they mean in EDN, so [`super::events`] gets them as such.
//!
//! Where events are said to come from `jepsen.util`, lines without that name and without an event are of
//! other parts of Jepsen, and are passed over, too. So are the further lines of an error, which Jepsen
//! writes as they are.

use std::io::{BufRead, Read};

use bumpalo::Bump;

use super::edn::{Edn, Parser};
use super::forms::{Event, Place};
use crate::history::HistoryError;

/// The longest line that is read.
const LINE_MAX: usize = 4 << 20;

/// The part of Jepsen that logs events.
const LOGGER: &[u8] = b"jepsen.util";

/// So many lines may come before the first event. A file with more is no log of Jepsen.
const HEAD_MAX: u64 = 10_000;

/// The types of events.
const TYPES: [&str; 4] = [":invoke", ":ok", ":fail", ":info"];

/// Whether a line has an event.
pub(crate) fn is_line(line: &[u8]) -> bool {
    event_of(line).is_some()
}

fn begins_with_event(line: &[u8]) -> bool {
    event_of(line.trim_ascii_start()) == Some(0)
}

/// Whether a line without an event is a number and perhaps a keyword, as the beginning of one is.
fn is_damaged_event(line: &[u8]) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.next().is_some_and(|process| process.iter().all(u8::is_ascii_digit))
        && words.next().is_none_or(|kind| kind.starts_with(b":"))
}

/// Where the event of a line begins: with its process, which is the word before the type.
fn event_of(line: &[u8]) -> Option<usize> {
    let mut before: Option<&[u8]> = None;
    for word in line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()) {
        if TYPES.iter().any(|it| it.as_bytes() == word) {
            let process = before?;
            let is_name = process != b"-"
                && process != b":type"
                && !process.ends_with(b":")
                && !process.iter().any(|byte| b"{}[]()\",".contains(byte));
            // Both are parts of the line.
            return is_name.then(|| process.as_ptr() as usize - line.as_ptr() as usize);
        }
        before = Some(word);
    }
    None
}

/// Gives away each event of a log with its place.
pub(crate) fn each(
    mut input: impl BufRead,
    mut give: impl FnMut(Place, &Event<'_>) -> Result<(), HistoryError>,
) -> Result<(), HistoryError> {
    let (mut arena, mut bytes) = (Bump::new(), Vec::new());
    let names_logger = |text: &[u8]| text.windows(LOGGER.len()).any(|it| it == LOGGER);
    // The first line that may be of another part of Jepsen, until an event says whether such are there.
    let (mut other, mut has_others) = (None, None);
    // Whether the last event may have an error, and whether events begin their lines, as in a history.txt.
    let (mut may_go_on, mut is_bare) = (false, false);
    for line in 1.. {
        bytes.clear();
        let mut limited = input.by_ref().take(LINE_MAX as u64 + 1);
        if limited.read_until(b'\n', &mut bytes)? == 0 {
            break;
        }
        if bytes.len() > LINE_MAX {
            let what = format!("the line is longer than {LINE_MAX} bytes");
            return Err(HistoryError::at_column(line, LINE_MAX + 1, what));
        }
        let text = bytes.trim_ascii_end();
        if text.is_empty() {
            continue;
        }
        let is_event = if is_bare { begins_with_event(text) } else { is_line(text) };
        if may_go_on && !is_event && !names_logger(text) && !is_damaged_event(text) {
            continue;
        }
        arena.reset();
        let event = event(text, line, &arena);
        let may_be_other = has_others.unwrap_or(line <= HEAD_MAX);
        if event.is_err() && !is_line(text) && !names_logger(text) && may_be_other {
            other = other.or(event.err());
            continue;
        }
        let (place, event) = event?;
        if !*has_others.get_or_insert_with(|| names_logger(text))
            && let Some(other) = other.take()
        {
            return Err(other);
        }
        is_bare = begins_with_event(text);
        may_go_on = event.kind.is_some_and(|kind| kind.is_named("info") || kind.is_named("fail"));
        give(place, &event)?;
    }
    match other {
        Some(other) if has_others.is_none() => Err(other),
        _ => Ok(()),
    }
}

/// The event of a line.
fn event<'a>(
    text: &'a [u8],
    line: u64,
    arena: &'a Bump,
) -> Result<(Place, Event<'a>), HistoryError> {
    let Some(at) = event_of(text) else {
        let shown: String = String::from_utf8_lossy(text).chars().take(80).collect();
        let what = format!(
            "expected an event such as \"0 :invoke :write 1\", got \"{shown}\"; help: keep only the \
             lines of jepsen.util"
        );
        return Err(HistoryError::at_column(line, 1, what));
    };
    let place = Place { line, column: at + 1 };
    let place_of = |at: usize| Place { column: place.column + at, ..place };
    let bytes = &text[at..];
    let mut parser = Parser::new(bytes, arena);
    let next = |parser: &mut Parser<'a>| match parser.skip_space()? {
        Some(_) => parser.form().map(Some),
        None => Ok(None),
    };
    let mut event = Event::default();
    let fields = [&mut event.process, &mut event.kind, &mut event.function];
    for (name, field) in ["process", "type", "f"].into_iter().zip(fields) {
        *field = next(&mut parser).map_err(|it| place_of(it.at).wrong(it.what))?;
        if field.is_none() {
            return Err(place.wrong(format!("expected an event with :{name}")));
        }
    }
    let is_certain = event.kind.is_some_and(|it| it.is_named("invoke") || it.is_named("ok"));
    let mut end = parser.at();
    match next(&mut parser) {
        // In place of a value there may be only the error.
        Ok(Some(Edn::Keyword(_))) | Err(_) if !is_certain => {}
        Ok(value) => {
            event.value = value;
            event.value_text = if value.is_some() { parser.text_since(end) } else { b"" };
            end = parser.at();
        }
        Err(wrong) => return Err(place_of(wrong.at).wrong(wrong.what)),
    }
    let rest = std::str::from_utf8(&bytes[end..]).unwrap_or("an error that is no UTF-8").trim();
    if is_certain && !rest.is_empty() && !rest.starts_with(':') {
        let what = format!("expected one value and nothing behind it, got {rest}");
        return Err(place_of(end).wrong(what));
    }
    if !rest.is_empty() {
        event.error = Some(Edn::Text(rest.trim_start_matches(':')));
    }
    Ok((place, event))
}
