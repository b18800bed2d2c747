//! Streams the top-level forms in an EDN or JSON file, along with their positions. The forms may be
//! wrapped in one vector or list.
//!
//! We only keep one block in memory at a time. For example, if a block ends in `{:process 0, :ty`,
//! the parser runs out of input, so we read more and parse that form again from its start.

use std::io::{BufRead, Read};

use bumpalo::Bump;
use splitbrain_history::{HistoryError, jsonl};

use super::edn::{self, Edn, Notation, ParseResult, Parser};
use super::events::shortened;
use super::fields::is_one_of;
use super::json;

/// A form's maximum size in bytes, including preceding whitespace. This bounds memory use for an
/// unterminated form. The longest real events are the final reads of large sets.
const FORM_MAX: usize = jsonl::LINE_MAX;

/// The minimum read size, chosen to fit into a core's cache.
const BLOCK: usize = 1 << 17;

/// How many extra field names we keep per event, which limits copying for huge maps. With this
/// many, we'll find an unknown field to reject anyway.
const OTHER_FIELDS_MAX: usize = 256;

/// A position in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The line number, starting at 1.
    pub(crate) line: u64,
    /// The column in bytes, starting at 1.
    pub(crate) column: usize,
}

impl Position {
    pub(crate) fn malformed(self, what: String) -> HistoryError {
        HistoryError::at_column(self.line, self.column, what)
    }

    /// Returns the position after `bytes`, which start at this position.
    pub(crate) fn advance(self, bytes: &[u8]) -> Position {
        // Counting in chunks whose sum fits into a byte is much faster.
        let count = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(*byte == b'\n')).sum::<u8>();
        match bytes.chunks(255).map(|chunk| usize::from(count(chunk))).sum::<usize>() {
            0 => Position { column: self.column + bytes.len(), ..self },
            lines => {
                let last = bytes.iter().rposition(|byte| *byte == b'\n').unwrap_or_default();
                Position { line: self.line + lines as u64, column: bytes.len() - last }
            }
        }
    }
}

/// A top-level form.
pub(crate) enum Form<'a> {
    Event(&'a Event<'a>),
    Other(Edn<'a>),
}

/// The fields of one event.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Event<'a> {
    pub(crate) process: Option<Edn<'a>>,
    pub(crate) kind: Option<Edn<'a>>,
    pub(crate) function: Option<Edn<'a>>,
    pub(crate) value: Option<Edn<'a>>,
    pub(crate) key: Option<Edn<'a>>,
    pub(crate) error: Option<Edn<'a>>,
    pub(crate) time: Option<Edn<'a>>,
    pub(crate) index: Option<Edn<'a>>,
    pub(crate) is_final: Option<Edn<'a>>,
    /// The start and end time, if one line holds a whole operation.
    pub(crate) start: Option<Edn<'a>>,
    pub(crate) end: Option<Edn<'a>>,
    /// A time from a field other than `:time`. We don't know its unit.
    pub(crate) timestamp: Option<Edn<'a>>,
    /// Whether a field such as `:success` is false.
    pub(crate) has_false_success_flag: bool,
    /// The process, from a field such as `:client` or `:thread`.
    pub(crate) client: Option<Edn<'a>>,
    /// The names of all other fields that are not nil.
    pub(crate) other_fields: &'a [&'a [u8]],
    pub(crate) consumer: ConsumerFields<'a>,
    /// The value's and the key's source text.
    pub(crate) value_text: &'a [u8],
    pub(crate) key_text: &'a [u8],
}

/// The event fields that only logs use.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ConsumerFields<'a> {
    /// An assignment's `:seek-to-beginning?`.
    pub(crate) from_beginning: bool,
    /// `:rebalance-log`.
    pub(crate) rebalances: Option<Edn<'a>>,
}

impl<'a> Form<'a> {
    /// Parses the next form, as an event if it is a map with event fields.
    fn read(parser: &mut Parser<'a>) -> ParseResult<Self> {
        let begin = parser.at();
        if parser.skip_tags()? == Some(b'{') {
            let event = parser.arena().alloc(Event::default());
            parser.entries(Parser::name, |parser, name| {
                let before = parser.at();
                let form = parser.form()?;
                event.put(name, form, parser.text_since(before), before, parser.arena())
            })?;
            if event.is_event() {
                return Ok(Form::Event(event));
            }
        }

        parser.go_back(begin);
        parser.form().map(Form::Other)
    }
}

/// Recognized field names for start time, end time, event time and client, in lower case and
/// without `-` and `_`.
const STARTS: [&str; 8] =
    ["start", "starttime", "begin", "call", "calltime", "invoke", "invoked", "invoketime"];
const ENDS: [&str; 8] =
    ["end", "endtime", "finish", "return", "returntime", "complete", "completed", "completetime"];
const TIMES: [&str; 5] = ["timestamp", "ts", "timens", "timeus", "timems"];
const CLIENTS: [&str; 8] =
    ["client", "clientid", "thread", "threadid", "worker", "workerid", "session", "sessionid"];

/// Returns whether a field with this name, in an event or a response, is a success flag.
pub(crate) fn names_success_flag(name: &[u8]) -> bool {
    const NAMES: [&str; 8] =
        ["ok", "success", "succeeded", "applied", "swapped", "acquired", "result", "output"];
    is_one_of(name, &NAMES)
}

impl<'a> Event<'a> {
    /// Stores the field `name` with the value `form`, which was parsed from `text` at byte offset
    /// `at`. Fails if a field such as `:type` occurs twice.
    #[inline]
    pub(crate) fn put(
        &mut self,
        name: &'a [u8],
        form: Edn<'a>,
        text: &'a [u8],
        at: usize,
        arena: &'a Bump,
    ) -> ParseResult<()> {
        let field = match name {
            b"process" => &mut self.process,
            b"type" => &mut self.kind,
            b"f" => &mut self.function,
            // Keep the source text for the value and the key. An invocation only stores that text,
            // and parses it again when its operation completes.
            b"value" => {
                self.value_text = text;
                &mut self.value
            }
            b"time" => &mut self.time,
            b"index" => &mut self.index,
            b"error" => &mut self.error,
            // A nil key counts as no key.
            b"key" | b"k" if form == Edn::Nil => return Ok(()),
            b"key" | b"k" => {
                self.key_text = text;
                &mut self.key
            }
            b"final?" | b"final" => &mut self.is_final,
            // These two fields are from the consumers in Jepsen's Kafka workload.
            b"rebalance-log" => &mut self.consumer.rebalances,
            b"seek-to-beginning?" => {
                self.consumer.from_beginning = form == Edn::Bool(true);
                return Ok(());
            }
            _ => {
                self.put_other(name, form, arena);
                return Ok(());
            }
        };

        match field.replace(form) {
            None => Ok(()),
            Some(_) => edn::malformed(at, "expected each key of an event only once"),
        }
    }

    /// Interprets a field that Jepsen doesn't define, if its name suggests a time, a client or a
    /// success flag, like `:start_time`, `:threadId` and `:success`. We ignore case, `-` and `_` in
    /// the name. If two fields have the same meaning, the first wins.
    fn put_other(&mut self, name: &'a [u8], form: Edn<'a>, arena: &'a Bump) {
        if form == Edn::Nil {
            return;
        }

        let is_named = |names| !form.has_parts() && is_one_of(name, names);
        if is_named(&STARTS) {
            self.start.get_or_insert(form);
        } else if is_named(&ENDS) {
            self.end.get_or_insert(form);
        } else if is_named(&CLIENTS) {
            self.client.get_or_insert(form);
        } else if is_named(&TIMES) {
            self.timestamp.get_or_insert(form);
        } else if let Edn::Bool(flag) = form
            && names_success_flag(name)
        {
            self.has_false_success_flag |= !flag;
        } else if self.other_fields.len() < OTHER_FIELDS_MAX {
            let earlier = self.other_fields;
            self.other_fields = arena.alloc_slice_fill_with(earlier.len() + 1, |at| {
                earlier.get(at).copied().unwrap_or(name)
            });
        }
    }

    /// Returns the event's time, from any recognized field.
    pub(crate) fn moment(&self) -> Option<Edn<'a>> {
        self.time.or(self.timestamp)
    }

    /// Returns whether the map has any field that identifies an event.
    pub(crate) fn is_event(&self) -> bool {
        self.process.is_some() || self.kind.is_some() || self.function.is_some()
    }

    pub(crate) fn is_invocation(&self) -> bool {
        self.kind.is_some_and(|kind| kind.is_named("invoke"))
    }

    /// Returns the event's process, from any recognized field.
    pub(crate) fn process(&self) -> Option<Edn<'a>> {
        self.process.filter(|process| *process != Edn::Nil).or(self.client)
    }

    /// Copies the event into an arena.
    pub(crate) fn copied_to<'b>(&self, arena: &'b Bump) -> Event<'b> {
        let copy = |form: Option<Edn<'_>>| form.map(|form| form.copied_to(arena));
        let bytes = |text: &[u8]| &*arena.alloc_slice_copy(text);
        Event {
            process: copy(self.process),
            kind: copy(self.kind),
            function: copy(self.function),
            value: copy(self.value),
            key: copy(self.key),
            error: copy(self.error),
            time: copy(self.time),
            index: copy(self.index),
            is_final: copy(self.is_final),
            start: copy(self.start),
            end: copy(self.end),
            timestamp: copy(self.timestamp),
            has_false_success_flag: self.has_false_success_flag,
            client: copy(self.client),
            other_fields: arena
                .alloc_slice_fill_iter(self.other_fields.iter().map(|name| bytes(name))),
            consumer: ConsumerFields {
                rebalances: copy(self.consumer.rebalances),
                ..self.consumer
            },
            value_text: bytes(self.value_text),
            key_text: bytes(self.key_text),
        }
    }

    /// Formats the event's main fields for a message.
    pub(crate) fn shown(&self) -> String {
        let fields = [
            ("process", self.process),
            ("type", self.kind),
            ("f", self.function),
            ("key", self.key),
            ("value", self.value),
        ];
        let entries: Vec<(Edn<'_>, Edn<'_>)> = fields
            .into_iter()
            .filter_map(|(name, form)| Some((Edn::Keyword(name), form?)))
            .collect();
        shortened(&Edn::Map(&entries))
    }
}

/// The parser's location in the file's structure.
#[derive(Clone, Copy)]
enum Section {
    Beginning,
    /// In a file of unwrapped forms.
    Plain,
    /// Inside the vector or list that wraps all forms.
    Enclosed {
        closing: u8,
        opened: Position,
    },
    /// After the closing bracket.
    Over,
}

impl Section {
    /// Returns the result for a file that ends at `position` in this section, between two forms.
    fn end_of_file(self, position: Position) -> FileEnd {
        match self {
            Section::Beginning | Section::Plain => FileEnd { are_enclosed: false, cut_off: None },
            Section::Over => FileEnd { are_enclosed: true, cut_off: None },
            Section::Enclosed { closing, opened } => {
                let error = position.malformed(format!(
                    "the history is truncated: expected '{}' to close the bracket of line {}, \
                     column {}",
                    char::from(closing),
                    opened.line,
                    opened.column
                ));
                FileEnd { are_enclosed: true, cut_off: Some(error) }
            }
        }
    }

    /// Returns the section that follows a token at `position`. Fails if there's input after the
    /// closing bracket.
    fn after(self, token: &Token<'_>, position: Position) -> Result<Section, HistoryError> {
        match (token, self) {
            (Token::Opening(bracket), _) => {
                let closing = if *bracket == b'[' { b']' } else { b')' };
                Ok(Section::Enclosed { closing, opened: position })
            }
            (Token::Closing, _) => Ok(Section::Over),
            (Token::Surplus, _) => {
                let what = "expected nothing after the end of the history";
                Err(position.malformed(what.to_string()))
            }
            (Token::Form(_), Section::Beginning) => Ok(Section::Plain),
            (Token::Form(_) | Token::End, _) => Ok(self),
        }
    }
}

/// The next top-level token.
enum Token<'a> {
    /// The end of the file.
    End,
    /// The bracket that wraps all forms.
    Opening(u8),
    Closing,
    /// Unexpected input after the closing bracket.
    Surplus,
    Form(Form<'a>),
}

/// The result of parsing one top-level token.
struct ParseStep<'a> {
    /// The token and its offset.
    next: ParseResult<(usize, Token<'a>)>,
    /// The offset at which the parser stopped.
    end: usize,
    /// Whether the parser hit the block's end, in which case more input could change the result.
    hit_end: bool,
}

impl<'a> ParseStep<'a> {
    fn read(bytes: &'a [u8], notation: Notation, section: Section, arena: &'a Bump) -> Self {
        if notation == Notation::Json {
            let mut parser = json::Parser::new(bytes, arena);
            let next = Token::read_json(&mut parser, section);
            ParseStep { next, end: parser.at, hit_end: parser.hit_end }
        } else {
            let mut parser = Parser::new(bytes, arena);
            let next = Token::read_edn(&mut parser, section);
            ParseStep { next, end: parser.at(), hit_end: parser.hit_end() }
        }
    }
}

impl<'a> Token<'a> {
    /// Parses the next JSON token, and returns it with its offset.
    fn read_json(parser: &mut json::Parser<'a>, section: Section) -> ParseResult<(usize, Self)> {
        let byte = parser.skip_space();
        let begin = parser.at;
        let Some(token) = Self::without_form(byte, section) else {
            return Ok((begin, Token::Form(parser.event()?)));
        };

        if token.is_bracket() {
            parser.at += 1;
        }
        Ok((begin, token))
    }

    /// Parses the next EDN token, and returns it with its offset.
    fn read_edn(parser: &mut Parser<'a>, section: Section) -> ParseResult<(usize, Self)> {
        let byte = parser.skip_space()?;
        let begin = parser.at();
        let Some(token) = Self::without_form(byte, section) else {
            return Ok((begin, Token::Form(Form::read(parser)?)));
        };

        if token.is_bracket() {
            parser.skip_byte();
        }
        Ok((begin, token))
    }

    /// Returns the token that starts with `byte`, or `None` if a form starts there.
    fn without_form(byte: Option<u8>, section: Section) -> Option<Self> {
        match (byte, section) {
            (None, _) => Some(Token::End),
            (Some(_), Section::Over) => Some(Token::Surplus),
            (Some(bracket @ (b'[' | b'(')), Section::Beginning) => Some(Token::Opening(bracket)),
            (Some(byte), Section::Enclosed { closing, .. }) if byte == closing => {
                Some(Token::Closing)
            }
            (Some(_), _) => None,
        }
    }

    fn is_bracket(&self) -> bool {
        matches!(self, Token::Opening(_) | Token::Closing)
    }
}

/// What we know about a file once we reach its end.
pub(crate) struct FileEnd {
    /// Whether the forms were wrapped in one vector or list.
    pub(crate) are_enclosed: bool,
    /// The error if the file ends inside a form or inside the wrapping brackets.
    pub(crate) cut_off: Option<HistoryError>,
}

/// Calls `emit` for each top-level form.
pub(crate) fn each(
    input: impl BufRead,
    notation: Notation,
    emit: impl FnMut(Position, Form<'_>) -> Result<(), HistoryError>,
) -> Result<FileEnd, HistoryError> {
    each_in_buffer(Buffer::new(input, BLOCK), notation, emit)
}

/// Calls `emit` for each top-level form, reading the file through `buffer` one block at a time.
/// Returns whether brackets enclosed the forms, and whether the file is truncated.
fn each_in_buffer(
    mut buffer: Buffer<impl BufRead>,
    notation: Notation,
    mut emit: impl FnMut(Position, Form<'_>) -> Result<(), HistoryError>,
) -> Result<FileEnd, HistoryError> {
    let mut arena = Bump::new();
    // Whether the parser is before, inside or after the brackets that may enclose all forms.
    let mut section = Section::Beginning;
    loop {
        // Parse one token: a whole form, an enclosing bracket, or the end of the file.
        arena.reset();
        let unparsed = &buffer.bytes[buffer.begin..];
        let ParseStep { next, end, hit_end } = ParseStep::read(unparsed, notation, section, &arena);

        // If the token reaches the block's end, it may be incomplete, so parse it again with more
        // input.
        let needs_more = hit_end && !buffer.is_exhausted;
        let is_too_long = end > FORM_MAX || (needs_more && unparsed.len() > FORM_MAX);
        if is_too_long {
            return Err(buffer.at.malformed(format!("one value is longer than {FORM_MAX} bytes")));
        }
        if needs_more {
            // `next` borrows the buffer that is about to be refilled.
            drop(next);
            buffer.read_more()?;
            continue;
        }

        let (begin, token) = match next.map_err(|error| buffer.locate(*error)) {
            Ok(next) => next,
            // A syntax error at the end of the input means that the file is truncated.
            Err(error) if hit_end => {
                let are_enclosed = matches!(section, Section::Enclosed { .. });
                return Ok(FileEnd { are_enclosed, cut_off: Some(error) });
            }
            Err(error) => return Err(error),
        };

        // The token is `unparsed[begin..end]`.
        let position = buffer.at.advance(&unparsed[..begin]);
        section = section.after(&token, position)?;
        match token {
            Token::End => return Ok(section.end_of_file(position)),
            Token::Form(form) => emit(position, form)?,
            _ => {}
        }

        buffer.at = position.advance(&unparsed[begin..end]);
        buffer.begin += end;
    }
}

/// The input that was read but not yet parsed.
struct Buffer<R> {
    input: R,
    /// The buffered input. Everything from `begin` on is unparsed.
    bytes: Vec<u8>,
    begin: usize,
    /// The file position of `begin`.
    at: Position,
    /// Whether the input is exhausted.
    is_exhausted: bool,
    /// The minimum read size.
    block: usize,
}

impl<R: BufRead> Buffer<R> {
    fn new(input: R, block: usize) -> Self {
        let at = Position { line: 1, column: 1 };
        Buffer { input, bytes: Vec::new(), begin: 0, at, is_exhausted: false, block }
    }

    /// Converts a syntax error in the unparsed input to an error with a line and a column.
    fn locate(&self, error: edn::SyntaxError) -> HistoryError {
        let unparsed = &self.bytes[self.begin..];
        self.at.advance(&unparsed[..error.at]).malformed(error.what)
    }

    /// Doubles the buffered input, by at least one block.
    fn read_more(&mut self) -> Result<(), HistoryError> {
        self.bytes.drain(..self.begin);
        self.begin = 0;
        let room = (FORM_MAX + 1).saturating_sub(self.bytes.len());
        let wanted = self.bytes.len().min(room).max(self.block);
        let count = self.input.by_ref().take(wanted as u64).read_to_end(&mut self.bytes)?;
        self.is_exhausted = count < wanted;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        let emit = |position: Position, form: Form<'_>| {
            let Form::Other(form) = form else { panic!("no event of a history was given") };
            all.push(format!("{}:{} {form}", position.line, position.column));
            Ok(())
        };
        match each(text.as_bytes(), Notation::Edn, emit) {
            Ok(FileEnd { cut_off: None, .. }) => Ok(all),
            Ok(FileEnd { cut_off: Some(error), .. }) | Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn forms_are_read_in_sequence_or_from_one_vector_or_list() {
        let forms =
            "{:a 1, :b [-2 \"x\\n\\u0041\"]} ; comment\n#{nil} #inst \"now\" #_ (3 4) #_#_ 1 2 5N";
        let expected = ["1:1 {:a 1, :b [-2 \"x\\nA\"]}", "2:1 [nil]", "2:8 \"now\"", "2:38 5"];
        assert_eq!(read(forms).unwrap(), expected);
        assert_eq!(read("; one\n([1 2] :a/b 1.5)").unwrap(), ["2:2 [1 2]", "2:8 :a/b", "2:13 1.5"]);
        assert_eq!(read("").unwrap(), [""; 0]);
    }

    /// Reads `text` with the given block size, and returns every form followed by the final result.
    fn in_blocks(text: &[u8], notation: Notation, block: usize) -> Vec<String> {
        let mut all = Vec::new();
        let ended = each_in_buffer(Buffer::new(text, block), notation, |position, form| {
            all.push(match form {
                Form::Event(event) => format!("{position:?} {event:?}"),
                Form::Other(form) => format!("{position:?} {form}"),
            });
            Ok(())
        });
        all.push(format!("{:?}", ended.map(|ended| (ended.are_enclosed, ended.cut_off))));
        all
    }

    #[test]
    fn block_size_and_truncation_do_not_change_earlier_forms() {
        let edn = r#"[#a/b{:f :r :value [##NaN ##-Inf -12 1.5 \a "\ud83d\ude00\n" #{2 1}]} ; c
            #_ 1 {"type" #:a{:b nil} :time 12N} 345]"#;
        let json = r#"[{"f": "r", "value": [-1.5e+2, "\ud83d\ude00é", {"b": null}], "time": 12},
            {"a": true}, 345]"#;
        for (text, notation) in [(edn, Notation::Edn), (json, Notation::Json)] {
            let whole = in_blocks(text.as_bytes(), notation, BLOCK);
            assert_eq!(whole[3..], ["Ok((true, None))"], "{whole:#?}");
            for length in 1..=text.len() {
                assert_eq!(
                    in_blocks(text.as_bytes(), notation, length),
                    whole,
                    "blocks of {length}"
                );
                let section = &text.as_bytes()[..length];
                let read = in_blocks(section, notation, BLOCK);
                assert_eq!(in_blocks(section, notation, 1), read, "the first {length} bytes");
                let is_cut_off = read.last().unwrap().starts_with("Ok((true, Some(");
                assert_eq!(is_cut_off, length < text.len(), "the first {length} bytes: {read:?}");
            }
        }
    }

    #[test]
    fn strings_round_trip() {
        let text = "a\"\\\n\t\r\u{1}\u{85}\u{e9}'";
        let written = Edn::Text(text).to_string();
        let arena = Bump::new();
        let mut parser = Parser::new(written.as_bytes(), &arena);
        assert_eq!(parser.form().unwrap(), Edn::Text(text));
    }

    #[test]
    fn syntax_errors_have_line_and_column() {
        let errors = [
            "[{:a 1}",
            "[{:a 1} {:b",
            "{:a}",
            "[1] 2",
            "\n \"abc",
            "\"\\x\"",
            "{:a ]}",
            ": 1",
            "#_#_1",
            "#<1>",
            "'a",
        ]
        .map(|text| read(text).unwrap_err());
        insta::assert_snapshot!(errors.join("\n"), @r#"
    line 1, column 8: the history is truncated: expected ']' to close the bracket of line 1, column 1
    line 1, column 9: this bracket is not closed: the file ends before its '}'
    line 1, column 1: expected a value for each key of this map
    line 1, column 5: expected nothing after the end of the history
    line 2, column 2: this string is not closed
    line 1, column 2: expected one of \n \t \r \b \f \\ \" \uXXXX
    line 1, column 5: this closing bracket has no opening bracket
    line 1, column 1: expected a keyword, got ':'
    line 1, column 6: the file ends in the middle of a value
    line 1, column 1: expected a set or a tag after '#'
    line 1, column 1: expected data, got a character of Clojure code
    "#);
        assert!(read(&"[".repeat(100_000)).unwrap_err().contains("nested deeper than 64"));
        assert!(read(&"{:a #_".repeat(100_000)).unwrap_err().contains("deeper"));
        let long = format!("\"{}\"", "x".repeat(FORM_MAX));
        assert!(read(&long).unwrap_err().contains("longer than"));
    }
}
