//! Parses JSON into [`Edn`] forms, with `serde_json`.
//!
//! We convert values from their raw text, because `serde_json` rounds integers beyond 64 bits to
//! floats. That could make different values equal, such as 18446744073709551616 and
//! 18446744073709551617.

use std::cell::Cell;
use std::fmt;

use bumpalo::Bump;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::edn::{self, DEPTH_MAX, Edn, ITEMS_MAX, ParseResult, SyntaxError};
use super::forms::{Event, Form};

/// The limit up to which an `f64` represents every integer exactly.
const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// A JSON object's members.
struct Members<'a>(Vec<(&'a RawValue, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::with_capacity(8)))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// A parser for the JSON values in a block of input.
pub(crate) struct Parser<'a> {
    bytes: &'a [u8],
    arena: &'a Bump,
    /// The number of bytes consumed.
    pub(crate) at: usize,
    /// Whether the parser hit the block's end, in which case more input could change the result.
    pub(crate) hit_end: bool,
    /// The number of items that we've put into collections.
    items: Cell<usize>,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(bytes: &'a [u8], arena: &'a Bump) -> Self {
        Parser { bytes, arena, at: 0, hit_end: false, items: Cell::new(0) }
    }

    /// Skips whitespace and the commas between events. Returns the next byte without consuming it.
    pub(crate) fn skip_space(&mut self) -> Option<u8> {
        let is_space = |byte: &&u8| byte.is_ascii_whitespace() || **byte == b',';
        self.at += self.bytes[self.at..].iter().take_while(is_space).count();
        self.hit_end |= self.at == self.bytes.len();
        self.bytes.get(self.at).copied()
    }

    /// Parses the next value. Running out of input is an error.
    pub(crate) fn value(&mut self) -> ParseResult<Edn<'a>> {
        let raw = self.next()?;
        self.form(raw, 0)
    }

    /// Parses the next value, as an event if it is an object with event fields.
    pub(crate) fn event(&mut self) -> ParseResult<Form<'a>> {
        let begin = self.at;
        if self.bytes.get(begin) == Some(&b'{') {
            let event = self.arena.alloc(Event::default());
            for (name, value) in self.next::<Members<'a>>()?.0 {
                let name = self.string(name)?;
                let form = self.form(value, 1)?;
                event.put(
                    name.as_bytes(),
                    form,
                    value.get().as_bytes(),
                    self.offset(value),
                    self.arena,
                )?;
            }
            if event.is_event() {
                return Ok(Form::Event(event));
            }
        }

        self.at = begin;
        self.value().map(Form::Other)
    }

    /// Deserializes the next value, and consumes it.
    fn next<T: Deserialize<'a>>(&mut self) -> ParseResult<T> {
        let begin = self.at;
        let rest = &self.bytes[begin..];
        let mut values = serde_json::Deserializer::from_slice(rest).into_iter::<T>();
        let next = values.next();
        self.at += values.byte_offset();
        self.hit_end |= self.at == self.bytes.len();

        match next {
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => {
                let malformed = invalid(rest, begin, &error);
                // A number that is truncated after its sign or point is reported as invalid, not as
                // EOF.
                self.hit_end |= error.is_eof() || malformed.at + 1 >= self.bytes.len();
                Err(malformed)
            }
            None => {
                self.hit_end = true;
                edn::malformed(begin, "expected a value")
            }
        }
    }

    /// Returns a raw value's offset. The value must point into the input.
    fn offset(&self, raw: &RawValue) -> usize {
        raw.get().as_ptr() as usize - self.bytes.as_ptr() as usize
    }

    fn parse<T: Deserialize<'a>>(&self, raw: &'a RawValue) -> ParseResult<T> {
        let text = raw.get();
        serde_json::from_str(text)
            .map_err(|error| invalid(text.as_bytes(), self.offset(raw), &error))
    }

    fn string(&self, raw: &'a RawValue) -> ParseResult<&'a str> {
        let text = raw.get();
        if text.contains('\\') {
            return Ok(self.arena.alloc_str(&self.parse::<String>(raw)?));
        }
        // Without escapes, the string is the text between its quotes.
        Ok(&text[1..text.len() - 1])
    }

    /// Converts a value that is nested `depth` levels deep. It's valid JSON, so its first byte
    /// tells us its type.
    fn form(&self, raw: &'a RawValue, depth: usize) -> ParseResult<Edn<'a>> {
        if depth > DEPTH_MAX {
            let what = format!("brackets are nested deeper than {DEPTH_MAX} levels");
            return edn::malformed(self.offset(raw), what);
        }

        let part = |raw| self.form(raw, depth + 1);
        Ok(match raw.get().as_bytes()[0] {
            b'n' => Edn::Nil,
            b't' => Edn::Bool(true),
            b'f' => Edn::Bool(false),
            b'"' => Edn::Text(self.string(raw)?),
            b'[' => {
                let items = self.parse::<Vec<&RawValue>>(raw)?;
                self.count_items(items.len(), raw)?;
                let items = items.into_iter().map(part);
                Edn::Sequence(self.arena.alloc_slice_try_fill_iter(items)?)
            }
            b'{' => {
                let members = self.parse::<Members<'a>>(raw)?.0.into_iter();
                self.count_items(members.len(), raw)?;
                let converted = members.map(|(name, value)| Ok((part(name)?, part(value)?)));
                let entries =
                    self.arena.alloc_slice_try_fill_iter::<_, _, Box<SyntaxError>>(converted)?;
                entries.sort_unstable();
                Edn::Map(entries)
            }
            _ => self.number(raw.get()),
        })
    }

    /// Counts the items of the collection `raw`, before we allocate them.
    fn count_items(&self, count: usize, raw: &RawValue) -> ParseResult<()> {
        self.items.set(self.items.get() + count);
        if self.items.get() > ITEMS_MAX { edn::too_many_items(self.offset(raw)) } else { Ok(()) }
    }

    /// Converts a number. JSON has only one number type, so `1.0` equals `1`, and `1.50` equals
    /// `1.5`.
    fn number(&self, text: &'a str) -> Edn<'a> {
        if let Ok(number) = text.parse() {
            return Edn::Int(number);
        }
        match text.parse::<f64>() {
            Ok(number) if number.abs() < EXACT_MAX && number.fract() == 0.0 => {
                Edn::Int(number as i64)
            }
            Ok(number) if number.abs() < EXACT_MAX => {
                Edn::Symbol(self.arena.alloc_str(&number.to_string()))
            }
            _ => Edn::Symbol(text),
        }
    }
}

/// Converts a `serde_json` error in `text`, which starts at offset `before`.
fn invalid(text: &[u8], before: usize, error: &serde_json::Error) -> Box<SyntaxError> {
    let lines = text.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let at = lines.map(<[u8]>::len).sum::<usize>() + error.column().saturating_sub(1);
    // The position in the message is relative to `text`, not to the file.
    let position = format!(" at line {} column {}", error.line(), error.column());
    let what = format!("invalid JSON: {}", error.to_string().trim_end_matches(&position));
    Box::new(SyntaxError { at: before + at.min(text.len()), what })
}
