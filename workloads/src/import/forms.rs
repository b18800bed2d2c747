//! The forms of a file, one after the other or out of the one vector or list that the file is, with the
//! line and column of whatever is wrong.
//!
//! It holds no more of the file than a block of it. A form that ends behind what was read so far is read
//! again once there is more of it.

use std::io::{BufRead, Read};

use bumpalo::Bump;

use super::edn::{self, Edn, Notation, Parsed, Parser};
use super::events::shortened;
use super::json;
use crate::history::HistoryError;

/// The bytes of one form, at most, with the space before it. The longest events are transactions of some
/// thousand steps; a form without end would fill the memory.
const FORM_MAX: usize = 4 << 20;

/// How much is read at once, at least. A block stays in the cache of a core.
const BLOCK: usize = 1 << 17;

/// Where a form begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// Counted from one.
    pub(crate) line: u64,
    /// In bytes, counted from one.
    pub(crate) column: usize,
}

impl Place {
    pub(crate) fn wrong(self, what: String) -> HistoryError {
        HistoryError::at_column(self.line, self.column, what)
    }

    /// The place behind these bytes, which begin at this one.
    pub(crate) fn behind(self, bytes: &[u8]) -> Place {
        // So few bytes at a time that their count fits into a byte, which is much faster.
        let count = |part: &[u8]| part.iter().map(|byte| u8::from(*byte == b'\n')).sum::<u8>();
        match bytes.chunks(255).map(|part| usize::from(count(part))).sum::<usize>() {
            0 => Place { column: self.column + bytes.len(), ..self },
            lines => {
                let last = bytes.iter().rposition(|byte| *byte == b'\n').unwrap_or_default();
                Place { line: self.line + lines as u64, column: bytes.len() - last }
            }
        }
    }
}

/// What stands where an event is expected.
pub(crate) enum Form<'a> {
    Event(&'a Event<'a>),
    Other(Edn<'a>),
}

/// One event, as it is written.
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
    /// The two times of a line that stands for a whole operation.
    pub(crate) start: Option<Edn<'a>>,
    pub(crate) end: Option<Edn<'a>>,
    /// Another name for the time, whose unit is not known.
    pub(crate) timestamp: Option<Edn<'a>>,
    /// Whether a field such as `:success` is false.
    pub(crate) is_denied: bool,
    /// Another name for the process.
    pub(crate) client: Option<Edn<'a>>,
    /// The names of the first two unknown fields that have numbers or times.
    pub(crate) unknown_numbers: [Option<&'a [u8]>; 2],
    pub(crate) consumed: Consumed<'a>,
    /// The texts of the value and of the key.
    pub(crate) value_text: &'a [u8],
    pub(crate) key_text: &'a [u8],
}

/// What events of logs say in fields that no other model has, see [`super::models`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Consumed<'a> {
    /// `:seek-to-beginning?` of an assignment.
    pub(crate) from_beginning: bool,
    /// `:rebalance-log`.
    pub(crate) rebalances: Option<Edn<'a>>,
}

impl<'a> Form<'a> {
    /// Reads a map with names of an event, or whatever else is there.
    fn read(parser: &mut Parser<'a>) -> Parsed<Self> {
        let begin = parser.at();
        if parser.skip_tags()? == Some(b'{') {
            let event = parser.arena().alloc(Event::default());
            parser.entries(Parser::name, |parser, name| {
                let before = parser.at();
                let form = parser.form()?;
                event.put(name, form, parser.text_since(before), before)
            })?;
            if event.is_event() {
                return Ok(Form::Event(event));
            }
        }
        parser.go_back(begin);
        parser.form().map(Form::Other)
    }
}

/// Names of the times of invocation, completion and event, and of the client, in lower case and without `-` and `_`.
const STARTS: [&str; 8] =
    ["start", "starttime", "begin", "call", "calltime", "invoke", "invoked", "invoketime"];
const ENDS: [&str; 8] =
    ["end", "endtime", "finish", "return", "returntime", "complete", "completed", "completetime"];
const TIMES: [&str; 5] = ["timestamp", "ts", "timens", "timeus", "timems"];
const CLIENTS: [&str; 8] =
    ["client", "clientid", "thread", "threadid", "worker", "workerid", "session", "sessionid"];

/// Whether a field of this name, in an event or in an answer, says if the operation was done.
pub(crate) fn is_status(name: &[u8]) -> bool {
    const NAMES: [&str; 8] =
        ["ok", "success", "succeeded", "applied", "swapped", "acquired", "result", "output"];
    let letters = name.iter().filter(|byte| byte.is_ascii_alphanumeric());
    NAMES.iter().any(|known| known.bytes().eq(letters.clone().map(u8::to_ascii_lowercase)))
}

impl<'a> Event<'a> {
    /// Takes a field, whose value has this text and stands `at` so many bytes.
    #[inline]
    pub(crate) fn put(
        &mut self,
        name: &'a [u8],
        form: Edn<'a>,
        text: &'a [u8],
        at: usize,
    ) -> Parsed<()> {
        let field = match name {
            b"process" => &mut self.process,
            b"type" => &mut self.kind,
            b"f" => &mut self.function,
            b"value" => {
                self.value_text = text;
                &mut self.value
            }
            b"time" => &mut self.time,
            b"index" => &mut self.index,
            b"error" => &mut self.error,
            b"key" | b"k" if form == Edn::Nil => return Ok(()),
            b"key" | b"k" => {
                self.key_text = text;
                &mut self.key
            }
            b"final?" | b"final" => &mut self.is_final,
            b"rebalance-log" => &mut self.consumed.rebalances,
            b"seek-to-beginning?" => {
                self.consumed.from_beginning = form == Edn::Bool(true);
                return Ok(());
            }
            _ => {
                self.put_other(name, form);
                return Ok(());
            }
        };
        match field.replace(form) {
            None => Ok(()),
            Some(_) => edn::wrong(at, "expected each key of an event only once"),
        }
    }

    /// Takes a field that Jepsen does not have.
    fn put_other(&mut self, name: &'a [u8], form: Edn<'a>) {
        if form == Edn::Nil || form.has_parts() {
            return;
        }
        let letters = name.iter().filter(|byte| !b"-_".contains(byte)).map(u8::to_ascii_lowercase);
        let is_one_of =
            |names: &[&str]| names.iter().any(|known| known.bytes().eq(letters.clone()));
        if is_one_of(&STARTS) {
            self.start.get_or_insert(form);
        } else if is_one_of(&ENDS) {
            self.end.get_or_insert(form);
        } else if is_one_of(&CLIENTS) {
            self.client.get_or_insert(form);
        } else if form == Edn::Bool(false) {
            self.is_denied |= is_status(name);
        } else if super::timeline::time(form).is_some() {
            if is_one_of(&TIMES) {
                self.timestamp.get_or_insert(form);
            }
            if let Some(free) = self.unknown_numbers.iter_mut().find(|name| name.is_none()) {
                *free = Some(name);
            }
        }
    }

    /// The time of the event under any of its names.
    pub(crate) fn moment(&self) -> Option<Edn<'a>> {
        self.time.or(self.timestamp)
    }

    /// Whether the map had any of the fields that make an event.
    pub(crate) fn is_event(&self) -> bool {
        self.process.is_some() || self.kind.is_some() || self.function.is_some()
    }

    pub(crate) fn is_invocation(&self) -> bool {
        self.kind.is_some_and(|kind| kind.is_named("invoke"))
    }

    /// Its process, unless it names none.
    pub(crate) fn process(&self) -> Option<Edn<'a>> {
        self.process.filter(|process| *process != Edn::Nil).or(self.client)
    }

    /// A copy that lives as long as an arena.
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
            is_denied: self.is_denied,
            client: copy(self.client),
            unknown_numbers: self.unknown_numbers.map(|name| name.map(bytes)),
            consumed: Consumed { rebalances: copy(self.consumed.rebalances), ..self.consumed },
            value_text: bytes(self.value_text),
            key_text: bytes(self.key_text),
        }
    }

    /// The event without what its readers do not know, for a message.
    pub(crate) fn shown(&self) -> String {
        let fields = [
            ("process", self.process),
            ("type", self.kind),
            ("f", self.function),
            ("key", self.key),
            ("value", self.value),
        ];
        let entries = fields.into_iter().filter_map(|(name, it)| Some((Edn::Keyword(name), it?)));
        let entries: Vec<(Edn<'_>, Edn<'_>)> = entries.collect();
        shortened(&Edn::Map(&entries))
    }
}

/// The part of a file that is being read.
#[derive(Clone, Copy)]
enum Part {
    Beginning,
    /// Forms one after the other.
    Plain,
    /// The inside of the vector or list that the file is.
    Enclosed {
        closing: u8,
        opened: Place,
    },
    /// What is behind that.
    Over,
}

/// What comes next.
enum Next<'a> {
    /// Nothing; the file ends.
    End,
    /// The bracket that encloses everything.
    Opening(u8),
    Closing,
    /// Something behind the last bracket.
    Surplus,
    Form(Form<'a>),
}

/// What was read at the beginning of some bytes.
struct Step<'a> {
    /// Where it begins, and what it is.
    next: Parsed<(usize, Next<'a>)>,
    end: usize,
    /// Whether more bytes could change it.
    is_out: bool,
}

impl<'a> Step<'a> {
    fn read(bytes: &'a [u8], notation: Notation, part: Part, arena: &'a Bump) -> Self {
        if notation == Notation::Json {
            let mut parser = json::Parser::new(bytes, arena);
            let (byte, begin) = (parser.skip_space(), parser.at);
            let next = match Next::without_form(byte, part) {
                Some(next) => {
                    parser.at += usize::from(next.is_bracket());
                    Ok(next)
                }
                None => parser.event().map(Next::Form),
            };
            let next = next.map(|next| (begin, next));
            return Step { next, end: parser.at, is_out: parser.is_out };
        }
        let mut parser = Parser::new(bytes, arena);
        let next = parser.skip_space().and_then(|byte| {
            let begin = parser.at();
            match Next::without_form(byte, part) {
                Some(next) => {
                    if next.is_bracket() {
                        parser.skip_byte();
                    }
                    Ok((begin, next))
                }
                None => Ok((begin, Next::Form(Form::read(&mut parser)?))),
            }
        });
        Step { next, end: parser.at(), is_out: parser.is_out() }
    }
}

impl Next<'_> {
    /// What begins with a byte, unless that is a form.
    fn without_form(byte: Option<u8>, part: Part) -> Option<Self> {
        match (byte, part) {
            (None, _) => Some(Next::End),
            (Some(_), Part::Over) => Some(Next::Surplus),
            (Some(bracket @ (b'[' | b'(')), Part::Beginning) => Some(Next::Opening(bracket)),
            (Some(byte), Part::Enclosed { closing, .. }) if byte == closing => Some(Next::Closing),
            (Some(_), _) => None,
        }
    }

    fn is_bracket(&self) -> bool {
        matches!(self, Next::Opening(_) | Next::Closing)
    }
}

/// What there was in a file.
pub(crate) struct Ended {
    /// Whether the forms stood in one vector or list.
    pub(crate) are_enclosed: bool,
    /// That the file ends in the middle of a form, or of the vector or list.
    pub(crate) cut_off: Option<HistoryError>,
}

/// Gives away each form of a file with its place, one after the other.
pub(crate) fn each(
    input: impl BufRead,
    notation: Notation,
    give: impl FnMut(Place, Form<'_>) -> Result<(), HistoryError>,
) -> Result<Ended, HistoryError> {
    each_of(Text::new(input, BLOCK), notation, give)
}

fn each_of(
    mut text: Text<impl BufRead>,
    notation: Notation,
    mut give: impl FnMut(Place, Form<'_>) -> Result<(), HistoryError>,
) -> Result<Ended, HistoryError> {
    let mut arena = Bump::new();
    let mut part = Part::Beginning;
    loop {
        arena.reset();
        let bytes = &text.bytes[text.begin..];
        let Step { next, end, is_out } = Step::read(bytes, notation, part, &arena);
        let is_cut = is_out && !text.is_last;
        if end > FORM_MAX || is_cut && bytes.len() > FORM_MAX {
            return Err(text.at.wrong(format!("one value is longer than {FORM_MAX} bytes")));
        }
        if is_cut {
            drop(next);
            text.read_more()?;
            continue;
        }
        let wrong = |it: Box<edn::Wrong>| text.at.behind(&bytes[..it.at]).wrong(it.what);
        let (begin, next) = match next.map_err(wrong) {
            Err(error) if is_out => {
                let are_enclosed = matches!(part, Part::Enclosed { .. });
                return Ok(Ended { are_enclosed, cut_off: Some(error) });
            }
            next => next?,
        };
        let place = text.at.behind(&bytes[..begin]);
        match (next, part) {
            (Next::End, Part::Enclosed { closing, opened }) => {
                let error = place.wrong(format!(
                    "the history is cut off: expected '{}' to close the bracket of line {}, column {}",
                    char::from(closing),
                    opened.line,
                    opened.column
                ));
                return Ok(Ended { are_enclosed: true, cut_off: Some(error) });
            }
            (Next::End, _) => {
                let are_enclosed = matches!(part, Part::Over);
                return Ok(Ended { are_enclosed, cut_off: None });
            }
            (Next::Opening(bracket), _) => {
                let closing = if bracket == b'[' { b']' } else { b')' };
                part = Part::Enclosed { closing, opened: place };
            }
            (Next::Closing, _) => part = Part::Over,
            (Next::Surplus, _) => {
                let what = "expected nothing after the end of the history";
                return Err(place.wrong(what.to_string()));
            }
            (Next::Form(form), _) => {
                give(place, form)?;
                if matches!(part, Part::Beginning) {
                    part = Part::Plain;
                }
            }
        }
        text.at = place.behind(&bytes[begin..end]);
        text.begin += end;
    }
}

/// What was read of a file and not given away yet.
struct Text<R> {
    input: R,
    /// From `begin` on.
    bytes: Vec<u8>,
    begin: usize,
    /// The place of `begin`.
    at: Place,
    /// Whether that is all there is.
    is_last: bool,
    /// How much is read at once, at least.
    block: usize,
}

impl<R: BufRead> Text<R> {
    fn new(input: R, block: usize) -> Self {
        let at = Place { line: 1, column: 1 };
        Text { input, bytes: Vec::new(), begin: 0, at, is_last: false, block }
    }

    /// Reads as much again as is at hand.
    fn read_more(&mut self) -> Result<(), HistoryError> {
        self.bytes.drain(..self.begin);
        self.begin = 0;
        let wanted = self.bytes.len().clamp(self.block, FORM_MAX);
        let count = self.input.by_ref().take(wanted as u64).read_to_end(&mut self.bytes)?;
        self.is_last = count < wanted;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        let give = |place: Place, form: Form<'_>| {
            let Form::Other(form) = form else { panic!("no event of a history was given") };
            all.push(format!("{}:{} {form}", place.line, place.column));
            Ok(())
        };
        match each(text.as_bytes(), Notation::Edn, give) {
            Ok(Ended { cut_off: None, .. }) => Ok(all),
            Ok(Ended { cut_off: Some(error), .. }) | Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn forms_are_read_one_by_one_or_out_of_one_vector_or_list() {
        let forms =
            "{:a 1, :b [-2 \"x\\n\\u0041\"]} ; comment\n#{nil} #inst \"now\" #_ (3 4) #_#_ 1 2 5N";
        let expected = ["1:1 {:a 1, :b [-2 \"x\\nA\"]}", "2:1 [nil]", "2:8 \"now\"", "2:38 5"];
        assert_eq!(read(forms).unwrap(), expected);
        assert_eq!(read("; one\n([1 2] :a/b 1.5)").unwrap(), ["2:2 [1 2]", "2:8 :a/b", "2:13 1.5"]);
        assert_eq!(read("").unwrap(), [""; 0]);
    }

    /// Everything that is read of a text in blocks of a size, and how it ends.
    fn in_blocks(text: &[u8], notation: Notation, block: usize) -> Vec<String> {
        let mut all = Vec::new();
        let ended = each_of(Text::new(text, block), notation, |place, form| {
            all.push(match form {
                Form::Event(event) => format!("{place:?} {event:?}"),
                Form::Other(form) => format!("{place:?} {form}"),
            });
            Ok(())
        });
        all.push(format!("{:?}", ended.map(|ended| (ended.are_enclosed, ended.cut_off))));
        all
    }

    #[test]
    fn neither_the_size_of_blocks_nor_a_truncation_changes_what_is_read_before_it() {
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
                let part = &text.as_bytes()[..length];
                let read = in_blocks(part, notation, BLOCK);
                assert_eq!(in_blocks(part, notation, 1), read, "the first {length} bytes");
                let is_cut_off = read.last().unwrap().starts_with("Ok((true, Some(");
                assert_eq!(is_cut_off, length < text.len(), "the first {length} bytes: {read:?}");
            }
        }
    }

    #[test]
    fn a_string_is_written_as_it_is_read() {
        let text = "a\"\\\n\t\r\u{1}\u{85}\u{e9}'";
        let written = Edn::Text(text).to_string();
        let arena = Bump::new();
        let mut parser = Parser::new(written.as_bytes(), &arena);
        assert_eq!(parser.form().unwrap(), Edn::Text(text));
    }

    #[test]
    fn what_is_wrong_is_told_with_its_line_and_column() {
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
    line 1, column 8: the history is cut off: expected ']' to close the bracket of line 1, column 1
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
