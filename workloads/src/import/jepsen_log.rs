//! Reads Jepsen's text logs. Each line is an event: process, type, function, value and an optional
//! error.
//!
//! ```text
//! INFO  jepsen.util - 4 :invoke :cas [3 0]
//! INFO [2026-01-01 00:00:00,001] jepsen worker 4 - jepsen.util 4  :ok  :cas  [3 0]
//! 4   :fail   :cas    [3 0]   :no-connection
//! ```
//!
//! The prefix before the process, such as time and thread, varies between versions and is skipped.
//! The events mean the same as in EDN.
//!
//! If the events name the logger `jepsen.util`, lines of other loggers are skipped. So are the
//! continuation lines of an error message.

use std::io::{BufRead, Read};

use bumpalo::Bump;

use super::edn::{Edn, Parser};
use super::forms::{Event, Position};
use crate::history::HistoryError;

/// The maximum line length in bytes.
const LINE_MAX: usize = 4 << 20;

/// The logger of Jepsen's events.
const LOGGER: &[u8] = b"jepsen.util";

/// The maximum number of lines before the first event.
const HEAD_MAX: u64 = 10_000;

const TYPES: [&str; 4] = [":invoke", ":ok", ":fail", ":info"];

/// Returns whether a line contains an event.
pub(crate) fn is_line(line: &[u8]) -> bool {
    event_of(line).is_some()
}

fn begins_with_event(line: &[u8]) -> bool {
    event_of(line.trim_ascii_start()) == Some(0)
}

/// Returns whether a line starts like an event: a number, followed by a keyword or by nothing.
fn is_damaged_event(line: &[u8]) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.next().is_some_and(|process| process.iter().all(u8::is_ascii_digit))
        && words.next().is_none_or(|kind| kind.starts_with(b":"))
}

/// Returns the offset of a line's event. It starts with the process, which is the word before the
/// type.
fn event_of(line: &[u8]) -> Option<usize> {
    let mut before: Option<&[u8]> = None;
    for word in line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()) {
        if TYPES.iter().any(|kind| kind.as_bytes() == word) {
            let process = before?;
            let is_name = process != b"-"
                && process != b":type"
                && !process.ends_with(b":")
                && !process.iter().any(|byte| b"{}[]()\",".contains(byte));
            // `process` is a subslice of `line`.
            return is_name.then(|| process.as_ptr() as usize - line.as_ptr() as usize);
        }
        before = Some(word);
    }
    None
}

/// Calls `emit` for each event of a log.
pub(crate) fn each(
    mut input: impl BufRead,
    mut emit: impl FnMut(Position, &Event<'_>) -> Result<(), HistoryError>,
) -> Result<(), HistoryError> {
    let (mut arena, mut bytes) = (Bump::new(), Vec::new());
    let names_logger = |text: &[u8]| text.windows(LOGGER.len()).any(|window| window == LOGGER);
    // The error for the first non-event line. It is held back until the first event shows whether
    // the log has other loggers.
    let (mut other, mut has_others) = (None, None);
    // Whether an error message may continue on the next line, and whether events start their lines,
    // as in a history.txt.
    let (mut may_continue, mut is_bare) = (false, false);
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
        if may_continue && !is_event && !names_logger(text) && !is_damaged_event(text) {
            continue;
        }
        arena.reset();
        let event = event(text, line, &arena);
        let may_be_other = has_others.unwrap_or(line <= HEAD_MAX);
        if event.is_err() && !is_line(text) && !names_logger(text) && may_be_other {
            other = other.or(event.err());
            continue;
        }
        let (position, event) = event?;
        if !*has_others.get_or_insert_with(|| names_logger(text))
            && let Some(other) = other.take()
        {
            return Err(other);
        }
        is_bare = begins_with_event(text);
        may_continue =
            event.kind.is_some_and(|kind| kind.is_named("info") || kind.is_named("fail"));
        emit(position, &event)?;
    }
    match other {
        Some(other) if has_others.is_none() => Err(other),
        _ => Ok(()),
    }
}

/// Parses the event in a line.
fn event<'a>(
    text: &'a [u8],
    line: u64,
    arena: &'a Bump,
) -> Result<(Position, Event<'a>), HistoryError> {
    let Some(at) = event_of(text) else {
        let shown: String = String::from_utf8_lossy(text).chars().take(80).collect();
        let what = format!(
            "expected an event such as \"0 :invoke :write 1\", got \"{shown}\"; help: keep only the \
             lines of jepsen.util"
        );
        return Err(HistoryError::at_column(line, 1, what));
    };
    let position = Position { line, column: at + 1 };
    let position_of = |at: usize| Position { column: position.column + at, ..position };
    let bytes = &text[at..];
    let mut parser = Parser::new(bytes, arena);
    let next = |parser: &mut Parser<'a>| match parser.skip_space()? {
        Some(_) => parser.form().map(Some),
        None => Ok(None),
    };
    let mut event = Event::default();
    let fields = [&mut event.process, &mut event.kind, &mut event.function];
    for (name, field) in ["process", "type", "f"].into_iter().zip(fields) {
        *field = next(&mut parser).map_err(|error| position_of(error.at).malformed(error.what))?;
        if field.is_none() {
            return Err(position.malformed(format!("expected an event with :{name}")));
        }
    }
    let is_certain = event.kind.is_some_and(|kind| kind.is_named("invoke") || kind.is_named("ok"));
    let mut end = parser.at();
    match next(&mut parser) {
        // The error may take the place of the value.
        Ok(Some(Edn::Keyword(_))) | Err(_) if !is_certain => {}
        Ok(value) => {
            event.value = value;
            event.value_text = if value.is_some() { parser.text_since(end) } else { b"" };
            end = parser.at();
        }
        Err(malformed) => return Err(position_of(malformed.at).malformed(malformed.what)),
    }
    let rest = std::str::from_utf8(&bytes[end..]).unwrap_or("an error that is no UTF-8").trim();
    if is_certain && !rest.is_empty() && !rest.starts_with(':') {
        let what = format!("expected one value and nothing after it, got {rest}");
        return Err(position_of(end).malformed(what));
    }
    if !rest.is_empty() {
        event.error = Some(Edn::Text(rest.trim_start_matches(':')));
    }
    Ok((position, event))
}
