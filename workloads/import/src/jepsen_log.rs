//! Reads Jepsen's text logs. Each line is an event: process, type, function, value and an optional
//! error.
//!
//! ```text
//! INFO  jepsen.util - 4 :invoke :cas [3 0]
//! INFO [2026-01-01 00:00:00,001] jepsen worker 4 - jepsen.util 4  :ok  :cas  [3 0]
//! 4   :fail   :cas    [3 0]   :no-connection
//! ```
//!
//! We skip the prefix before the process, such as the time and thread, which varies between
//! versions. The events mean the same as in EDN.
//!
//! If the events name the logger `jepsen.util`, we skip lines from other loggers. We also skip an
//! error message's continuation lines.

use std::io::{BufRead, Read};

use bumpalo::Bump;
use splitbrain_history::HistoryError;

use splitbrain_history::jsonl::LINE_MAX;

use super::edn::{self, Edn, ParseResult, Parser};
use super::forms::{Event, Position};

/// The logger that Jepsen writes its events to.
const LOGGER: &[u8] = b"jepsen.util";

/// The maximum number of lines before the first event.
const HEAD_MAX: u64 = 10_000;

const TYPES: [&str; 4] = [":invoke", ":ok", ":fail", ":info"];

/// Returns whether a line contains an event.
pub(crate) fn is_line(line: &[u8]) -> bool {
    event_offset(line).is_some()
}

fn names_logger(line: &[u8]) -> bool {
    line.windows(LOGGER.len()).any(|window| window == LOGGER)
}

fn begins_with_event(line: &[u8]) -> bool {
    event_offset(line.trim_ascii_start()) == Some(0)
}

/// Returns whether a line starts like an event: a number, followed by a keyword or by nothing.
fn is_damaged_event(line: &[u8]) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.next().is_some_and(|process| process.iter().all(u8::is_ascii_digit))
        && words.next().is_none_or(|kind| kind.starts_with(b":"))
}

/// Returns the offset where a line's event starts. That's the process, i.e. the word before the
/// type.
fn event_offset(line: &[u8]) -> Option<usize> {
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

/// Calls `emit` for each event in a log.
pub(crate) fn each(
    mut input: impl BufRead,
    mut emit: impl FnMut(Position, &Event<'_>) -> Result<(), HistoryError>,
) -> Result<(), HistoryError> {
    let mut reader = LineReader::default();
    let mut arena = Bump::new();
    let mut bytes = Vec::new();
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

        arena.reset();
        if let Some((position, event)) = reader.read(bytes.trim_ascii_end(), line, &arena)? {
            emit(position, &event)?;
        }
    }
    reader.finish()
}

/// Separates a log's events from its other lines.
#[derive(Default)]
struct LineReader {
    /// Whether the log may contain lines from other loggers. `None` until we've seen the first
    /// event.
    has_other_loggers: Option<bool>,
    /// The error for the first non-event line. It is held back until the first event shows whether
    /// the log has other loggers.
    held_error: Option<HistoryError>,
    /// Whether an error message may continue on the next line.
    error_may_continue: bool,
    /// Whether event lines have no prefix, as in a history.txt.
    events_begin_lines: bool,
}

impl LineReader {
    /// Parses the event in `text`, which is line number `line`. Returns `None` if the line is
    /// empty, continues an error message, or may come from another logger.
    ///
    /// We only allow other loggers if the first event's line contains `jepsen.util`. Until we've
    /// seen that event, we hold back any error for earlier lines.
    fn read<'a>(
        &mut self,
        text: &'a [u8],
        line: u64,
        arena: &'a Bump,
    ) -> Result<Option<(Position, Event<'a>)>, HistoryError> {
        if text.is_empty() || self.continues_error_message(text) {
            return Ok(None);
        }

        let (position, event) = match parse_event(text, line, arena) {
            Ok(parsed) => parsed,
            Err(error) if self.may_be_of_other_logger(text, line) => {
                self.held_error.get_or_insert(error);
                return Ok(None);
            }
            Err(error) => return Err(error),
        };

        // The first event decides for the whole file.
        let has_other_loggers = *self.has_other_loggers.get_or_insert_with(|| names_logger(text));
        if !has_other_loggers && let Some(error) = self.held_error.take() {
            return Err(error);
        }

        // An `:info` or `:fail` event's error message may continue on the next line. To tell such a
        // line from an event, remember whether events have a prefix.
        self.events_begin_lines = begins_with_event(text);
        self.error_may_continue =
            event.kind.is_some_and(|kind| kind.is_named("info") || kind.is_named("fail"));
        Ok(Some((position, event)))
    }

    fn continues_error_message(&self, text: &[u8]) -> bool {
        let is_event =
            if self.events_begin_lines { begins_with_event(text) } else { is_line(text) };
        self.error_may_continue && !is_event && !names_logger(text) && !is_damaged_event(text)
    }

    fn may_be_of_other_logger(&self, text: &[u8], line: u64) -> bool {
        !is_line(text) && !names_logger(text) && self.has_other_loggers.unwrap_or(line <= HEAD_MAX)
    }

    /// Fails if the log had lines, but no event.
    fn finish(self) -> Result<(), HistoryError> {
        match self.held_error {
            Some(error) if self.has_other_loggers.is_none() => Err(error),
            _ => Ok(()),
        }
    }
}

/// Parses the event in a line.
fn parse_event<'a>(
    text: &'a [u8],
    line: u64,
    arena: &'a Bump,
) -> Result<(Position, Event<'a>), HistoryError> {
    let Some(at) = event_offset(text) else {
        let shown: String = String::from_utf8_lossy(text).chars().take(80).collect();
        let what = format!("expected an event such as \"0 :invoke :write 1\", got \"{shown}\"");
        let help = "keep only the jepsen.util lines";
        return Err(HistoryError::at_column(line, 1, what).with_help(help));
    };

    let position = Position { line, column: at + 1 };
    let event = parse_fields(&text[at..], arena).map_err(|error| {
        Position { line, column: position.column + error.at }.malformed(error.what)
    })?;
    Ok((position, event))
}

/// Parses an event such as `4 :fail :cas [3 0] :no-connection`: its process, type, function, value and
/// error. The last two are optional.
fn parse_fields<'a>(bytes: &'a [u8], arena: &'a Bump) -> ParseResult<Event<'a>> {
    let mut parser = Parser::new(bytes, arena);
    let mut event = Event {
        process: Some(required_form(&mut parser, "process")?),
        kind: Some(required_form(&mut parser, "type")?),
        function: Some(required_form(&mut parser, "f")?),
        ..Event::default()
    };
    let is_invoke_or_ok =
        event.kind.is_some_and(|kind| kind.is_named("invoke") || kind.is_named("ok"));

    // The error is whatever follows the value, or the function if there's no value.
    let after_function = parser.at();
    let error_start = match optional_form(&mut parser) {
        // In a `:fail` or `:info`, a keyword or any non-EDN text here isn't a value; it starts the
        // error.
        Ok(Some(Edn::Keyword(_))) | Err(_) if !is_invoke_or_ok => after_function,
        Ok(Some(value)) => {
            event.value = Some(value);
            event.value_text = parser.text_since(after_function);
            parser.at()
        }
        Ok(None) => parser.at(),
        Err(error) => return Err(error),
    };

    let rest =
        std::str::from_utf8(&bytes[error_start..]).unwrap_or("an error that is not UTF-8").trim();
    if rest.is_empty() {
        return Ok(event);
    }
    // In an `:invoke` or `:ok`, any text after the value must start with a keyword.
    if is_invoke_or_ok && !rest.starts_with(':') {
        let what = format!("expected one value and nothing after it, got {rest}");
        return edn::malformed(error_start, what);
    }
    event.error = Some(Edn::Text(rest.trim_start_matches(':')));
    Ok(event)
}

/// Parses the next form; `None` at the end of the line.
fn optional_form<'a>(parser: &mut Parser<'a>) -> ParseResult<Option<Edn<'a>>> {
    match parser.skip_space()? {
        Some(_) => parser.form().map(Some),
        None => Ok(None),
    }
}

/// Parses the next form, which is the event's field `name`.
fn required_form<'a>(parser: &mut Parser<'a>, name: &str) -> ParseResult<Edn<'a>> {
    match optional_form(parser)? {
        Some(form) => Ok(form),
        None => edn::malformed(0, format!("expected an event with :{name}")),
    }
}
