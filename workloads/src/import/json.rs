//! Reads JSON with `serde_json` into the forms that [`super::events`] works with.
//!
//! Values are taken apart from their raw text, because a number beyond 64 bits must stay distinct from its
//! neighbours, and `serde_json` would round it to a float.

use std::fmt;

use bumpalo::Bump;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::edn::{self, DEPTH_MAX, Edn, Parsed, Wrong};
use super::forms::{Event, Form};

/// Up to this, a float holds every integer exactly.
const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// The members of an object.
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

/// Reads the JSON values of a part of a file, one after the other.
pub(crate) struct Parser<'a> {
    bytes: &'a [u8],
    arena: &'a Bump,
    /// How many bytes were read.
    pub(crate) at: usize,
    /// Whether it reached the end of the bytes, so that a longer part may be read differently.
    pub(crate) is_out: bool,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(bytes: &'a [u8], arena: &'a Bump) -> Self {
        Parser { bytes, arena, at: 0, is_out: false }
    }

    /// Skips white space and the commas between events; gives the byte behind them.
    pub(crate) fn skip_space(&mut self) -> Option<u8> {
        let is_space = |byte: &&u8| byte.is_ascii_whitespace() || **byte == b',';
        self.at += self.bytes[self.at..].iter().take_while(is_space).count();
        self.is_out |= self.at == self.bytes.len();
        self.bytes.get(self.at).copied()
    }

    /// The next value, which must be there.
    pub(crate) fn value(&mut self) -> Parsed<Edn<'a>> {
        let raw = self.next()?;
        self.form(raw, 0)
    }

    /// An object with the fields of an event, or whatever else is there.
    pub(crate) fn event(&mut self) -> Parsed<Form<'a>> {
        let begin = self.at;
        if self.bytes.get(begin) == Some(&b'{') {
            let event = self.arena.alloc(Event::default());
            for (name, value) in self.next::<Members<'a>>()?.0 {
                let (name, form) = (self.string(name)?, self.form(value, 1)?);
                event.put(name.as_bytes(), form, value.get().as_bytes(), self.offset(value))?;
            }
            if event.is_event() {
                return Ok(Form::Event(event));
            }
        }
        self.at = begin;
        self.value().map(Form::Other)
    }

    fn next<T: Deserialize<'a>>(&mut self) -> Parsed<T> {
        let rest = &self.bytes[self.at..];
        let mut values = serde_json::Deserializer::from_slice(rest).into_iter();
        let next = match values.next() {
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => Err((error.is_eof(), invalid(rest, self.at, &error))),
            None => Err((true, Box::new(Wrong { at: self.at, what: "expected a value".into() }))),
        };
        self.at += values.byte_offset();
        self.is_out |= self.at == self.bytes.len();
        next.map_err(|(is_eof, wrong)| {
            // A number that is cut off behind its sign or point is reported as invalid.
            self.is_out |= is_eof || wrong.at + 1 >= self.bytes.len();
            wrong
        })
    }

    /// How many bytes stand before a value, which is a part of them.
    fn offset(&self, raw: &RawValue) -> usize {
        raw.get().as_ptr() as usize - self.bytes.as_ptr() as usize
    }

    fn parse<T: Deserialize<'a>>(&self, raw: &'a RawValue) -> Parsed<T> {
        let text = raw.get();
        serde_json::from_str(text)
            .map_err(|error| invalid(text.as_bytes(), self.offset(raw), &error))
    }

    fn string(&self, raw: &'a RawValue) -> Parsed<&'a str> {
        let text = raw.get();
        match text.contains('\\') {
            true => Ok(self.arena.alloc_str(&self.parse::<String>(raw)?)),
            false => Ok(&text[1..text.len() - 1]),
        }
    }

    fn form(&self, raw: &'a RawValue, depth: usize) -> Parsed<Edn<'a>> {
        if depth > DEPTH_MAX {
            let what = format!("brackets are nested deeper than {DEPTH_MAX} levels");
            return edn::wrong(self.offset(raw), what);
        }
        let part = |raw| self.form(raw, depth + 1);
        Ok(match raw.get().as_bytes()[0] {
            b'n' => Edn::Nil,
            b't' => Edn::Bool(true),
            b'f' => Edn::Bool(false),
            b'"' => Edn::Text(self.string(raw)?),
            b'[' => {
                let items = self.parse::<Vec<&RawValue>>(raw)?.into_iter().map(part);
                Edn::Sequence(self.arena.alloc_slice_try_fill_iter(items)?)
            }
            b'{' => {
                let members = self.parse::<Members<'a>>(raw)?.0.into_iter();
                let entries = members.map(|(name, value)| Ok((part(name)?, part(value)?)));
                let entries = self.arena.alloc_slice_try_fill_iter::<_, _, Box<Wrong>>(entries)?;
                entries.sort_unstable();
                Edn::Map(entries)
            }
            _ => self.number(raw.get()),
        })
    }

    /// JSON has one kind of number, so `1.0` is `1` and `1.50` is `1.5`.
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

/// An error of `serde_json` in `text`, before which `before` bytes stand.
fn invalid(text: &[u8], before: usize, error: &serde_json::Error) -> Box<Wrong> {
    let lines = text.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let at = lines.map(<[u8]>::len).sum::<usize>() + error.column().saturating_sub(1);
    // The position in the message counts from the beginning of `text`, not of the file.
    let position = format!(" at line {} column {}", error.line(), error.column());
    let what = format!("invalid JSON: {}", error.to_string().trim_end_matches(&position));
    Box::new(Wrong { at: before + at.min(text.len()), what })
}
