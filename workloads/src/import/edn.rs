//! A reader of EDN, the notation in which Clojure's tools write data, for what [`super::forms`] has of a
//! file at hand. [`super::json`] reads JSON into the same forms.
//!
//! It reads what histories of other tools are made of, and knows no operations; [`super::events`] makes
//! operations of the forms. A tag is read and dropped, `#_` drops the form behind it, a number that is no
//! 64-bit integer stays a symbol. Maps and sets are sorted, so that equal ones are equal forms.

use std::fmt::{self, Write as _};

use bumpalo::Bump;
use bumpalo::collections::Vec as BumpVec;

/// Forms inside forms, at most. Events have three levels; a recursive reader must have some end.
pub(crate) const DEPTH_MAX: usize = 64;

/// For how many parts of a form there is room at first. Most lists have fewer, and the memory is used again for
/// the next event.
const PARTS: usize = 16;

/// One form. Its words and parts are in the text that it was read from, or in an arena, which costs a
/// file of a hundred million numbers no allocation for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Edn<'a> {
    Nil,
    Bool(bool),
    Int(i64),
    Text(&'a str),
    /// Without its colon.
    Keyword(&'a str),
    /// Whatever else is one word: symbols, other numbers, characters.
    Symbol(&'a str),
    /// A vector, a list or a set.
    Sequence(&'a [Edn<'a>]),
    Map(&'a [(Edn<'a>, Edn<'a>)]),
}

impl<'a> Edn<'a> {
    /// The value of a keyword in a map.
    pub(crate) fn get(&self, keyword: &str) -> Option<&'a Edn<'a>> {
        let Edn::Map(entries) = self else { return None };
        entries.iter().find(|(key, _)| key.is_named(keyword)).map(|(_, value)| value)
    }

    /// What a sequence holds; nothing of another form.
    pub(crate) fn items(&self) -> &'a [Edn<'a>] {
        match self {
            Edn::Sequence(items) => items,
            _ => &[],
        }
    }

    /// Whether it is a collection.
    pub(crate) fn has_parts(&self) -> bool {
        matches!(self, Edn::Sequence(_) | Edn::Map(_))
    }

    /// Whether a form is this one or somewhere in it.
    pub(crate) fn holds(&self, form: &Edn<'_>) -> bool {
        self == form
            || match self {
                Edn::Sequence(items) => items.iter().any(|item| item.holds(form)),
                Edn::Map(entries) => {
                    entries.iter().any(|(key, value)| key.holds(form) || value.holds(form))
                }
                _ => false,
            }
    }

    /// Whether it is a name of a step or kind, which is a keyword, and in JSON a string.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        matches!(self, Edn::Keyword(word) | Edn::Text(word) if *word == name)
    }

    /// A copy that lives as long as an arena.
    pub(crate) fn copied_to<'b>(&self, arena: &'b Bump) -> Edn<'b> {
        match *self {
            Edn::Nil => Edn::Nil,
            Edn::Bool(is) => Edn::Bool(is),
            Edn::Int(number) => Edn::Int(number),
            Edn::Text(text) => Edn::Text(arena.alloc_str(text)),
            Edn::Keyword(name) => Edn::Keyword(arena.alloc_str(name)),
            Edn::Symbol(word) => Edn::Symbol(arena.alloc_str(word)),
            Edn::Sequence(items) => {
                let items = items.iter().map(|item| item.copied_to(arena));
                Edn::Sequence(arena.alloc_slice_fill_iter(items))
            }
            Edn::Map(entries) => {
                let entries = entries.iter();
                let entries = entries.map(|(key, it)| (key.copied_to(arena), it.copied_to(arena)));
                Edn::Map(arena.alloc_slice_fill_iter(entries))
            }
        }
    }
}

impl fmt::Display for Edn<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Edn::Nil => f.write_str("nil"),
            Edn::Bool(is) => write!(f, "{is}"),
            Edn::Int(number) => write!(f, "{number}"),
            Edn::Text(text) => quoted(f, text),
            Edn::Keyword(name) => write!(f, ":{name}"),
            Edn::Symbol(word) => f.write_str(word),
            Edn::Sequence(items) => {
                let items: Vec<String> = items.iter().map(Edn::to_string).collect();
                write!(f, "[{}]", items.join(" "))
            }
            Edn::Map(entries) => {
                let entries: Vec<String> =
                    entries.iter().map(|(key, value)| format!("{key} {value}")).collect();
                write!(f, "{{{}}}", entries.join(", "))
            }
        }
    }
}

/// A string with the escapes that a reader of EDN knows.
fn quoted(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for letter in text.chars() {
        match letter {
            '"' | '\\' => write!(f, "\\{letter}")?,
            '\n' => f.write_str("\\n")?,
            '\t' => f.write_str("\\t")?,
            '\r' => f.write_str("\\r")?,
            other if other.is_control() => write!(f, "\\u{:04x}", u32::from(other))?,
            other => f.write_char(other)?,
        }
    }
    f.write_char('"')
}

/// How events are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notation {
    Edn,
    Json,
    /// One a line, see [`super::jepsen_log`]; its values are EDN.
    Log,
}

/// What is wrong with a part of a file.
#[derive(Debug)]
pub(crate) struct Wrong {
    /// How many bytes stand before it.
    pub(crate) at: usize,
    pub(crate) what: String,
}

/// What was read, or what is wrong. The mistake is boxed because nearly nothing has one.
pub(crate) type Parsed<T> = Result<T, Box<Wrong>>;

pub(crate) fn wrong<T>(at: usize, what: impl Into<String>) -> Parsed<T> {
    Err(Box::new(Wrong { at, what: what.into() }))
}

#[cold]
fn unclosed(opened: usize, closing: u8) -> Box<Wrong> {
    let closing = char::from(closing);
    let what = format!("this bracket is not closed: the file ends before its '{closing}'");
    Box::new(Wrong { at: opened, what })
}

/// What a byte is: it ends a word, it is space, or a comment or a dropped form may begin with it.
const ENDS: u8 = 1;
const SPACE: u8 = 2;
const REMARK: u8 = 4;

/// What each byte is. A look at a table takes no longer for the one byte than for the other.
const fn kinds() -> [u8; 256] {
    let mut kinds = [0; 256];
    let (spaces, marks) = (b" ,\n\t\r\x0c", b"[](){}\";");
    let mut index = 0;
    while index < marks.len() {
        kinds[marks[index] as usize] = ENDS;
        index += 1;
    }
    index = 0;
    while index < spaces.len() {
        kinds[spaces[index] as usize] = ENDS | SPACE;
        index += 1;
    }
    kinds[b';' as usize] |= REMARK;
    kinds[b'#' as usize] |= REMARK;
    kinds
}

static KINDS: [u8; 256] = kinds();

/// Reads the forms of a part of a file, one after the other.
pub(crate) struct Parser<'b> {
    bytes: &'b [u8],
    at: usize,
    /// Where the parts of forms are.
    arena: &'b Bump,
    /// How many forms are being read, one inside the other.
    depth: usize,
    /// Whether it looked for a byte behind the last one, so that a longer part may be read otherwise.
    is_out: bool,
}

impl<'b> Parser<'b> {
    pub(crate) fn new(bytes: &'b [u8], arena: &'b Bump) -> Self {
        Parser { bytes, at: 0, arena, depth: 0, is_out: false }
    }

    /// Where the parts of its forms are.
    pub(crate) fn arena(&self) -> &'b Bump {
        self.arena
    }

    /// How many bytes were read.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Takes the next byte, which was looked at.
    pub(crate) fn skip_byte(&mut self) {
        self.at += 1;
    }

    /// Goes back to a place where it was.
    pub(crate) fn go_back(&mut self, at: usize) {
        self.at = at;
    }

    /// The text from a place on.
    pub(crate) fn text_since(&self, at: usize) -> &'b [u8] {
        &self.bytes[at..self.at]
    }

    /// Whether what was read so far may be read otherwise if more bytes follow.
    pub(crate) fn is_out(&self) -> bool {
        self.is_out
    }

    /// Skips spaces, comments and dropped forms; gives the byte behind them.
    #[inline]
    pub(crate) fn skip_space(&mut self) -> Parsed<Option<u8>> {
        while let Some(byte) = self.bytes.get(self.at) {
            let kind = KINDS[usize::from(*byte)];
            if kind & SPACE != 0 {
                self.at += 1;
            } else if kind & REMARK == 0 || !self.skip_remark()? {
                return Ok(Some(*byte));
            }
        }
        self.is_out = true;
        Ok(None)
    }

    /// Skips a comment or a dropped form; says whether there was one.
    fn skip_remark(&mut self) -> Parsed<bool> {
        let rest = &self.bytes[self.at..];
        match rest {
            [b';', ..] => self.at += rest.iter().position(|it| *it == b'\n').unwrap_or(rest.len()),
            [b'#', b'_', ..] => {
                self.at += 2;
                self.inside(Parser::form)?;
            }
            _ => {
                self.is_out |= rest.len() < 2;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The next form, which must be there.
    pub(crate) fn form(&mut self) -> Parsed<Edn<'b>> {
        match self.skip_space()? {
            Some(b'0'..=b'9' | b'-') => match self.number() {
                Some(number) => Ok(Edn::Int(number)),
                None => self.word(),
            },
            Some(b':') => self.keyword(),
            next => self.inside(|parser| parser.form_with_parts(next)),
        }
    }

    /// Reads what stands inside another form.
    #[inline]
    fn inside<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let what = format!("brackets are nested deeper than {DEPTH_MAX} levels");
            return wrong(self.at, what);
        }
        let read = read(self)?;
        self.depth -= 1;
        Ok(read)
    }

    #[inline]
    fn form_with_parts(&mut self, next: Option<u8>) -> Parsed<Edn<'b>> {
        match next {
            None => wrong(self.at, "the file ends in the middle of a value"),
            Some(b'[') => Ok(Edn::Sequence(self.forms(b']')?)),
            Some(b'(') => Ok(Edn::Sequence(self.forms(b')')?)),
            Some(b'{') => {
                let mut entries = BumpVec::with_capacity_in(PARTS, self.arena);
                self.entries(Parser::form, |parser, key| {
                    entries.push((key, parser.form()?));
                    Ok(())
                })?;
                entries.sort_unstable();
                Ok(Edn::Map(entries.into_bump_slice()))
            }
            Some(b'"') => self.text(),
            Some(b'#') => self.dispatch(),
            Some(b'\'' | b'^' | b'`' | b'~' | b'@') => {
                wrong(self.at, "expected data, got a character of Clojure code")
            }
            Some(b']' | b')' | b'}') => {
                wrong(self.at, "this closing bracket has no opening bracket")
            }
            Some(_) => self.word(),
        }
    }

    /// Reads a map, whose bracket is next: its keys with `key`, and whatever belongs to each with `value`.
    pub(crate) fn entries<K>(
        &mut self,
        mut key: impl FnMut(&mut Self) -> Parsed<K>,
        mut value: impl FnMut(&mut Self, K) -> Parsed<()>,
    ) -> Parsed<()> {
        let opened = self.at;
        self.at += 1;
        while !self.is_closed(b'}', opened)? {
            let key = key(self)?;
            if self.is_closed(b'}', opened)? {
                return wrong(opened, "expected a value for each key of this map");
            }
            value(self, key)?;
        }
        Ok(())
    }

    /// The key of an entry, if it is a plain keyword or string; else it is read and is nothing.
    #[inline]
    pub(crate) fn name(&mut self) -> Parsed<&'b [u8]> {
        let begin = self.at;
        match self.bytes[begin] {
            b':' => {
                let word = self.bytes_of_word();
                if word.len() > 1 {
                    return Ok(&word[1..]);
                }
                self.at = begin;
            }
            b'"' => {
                let rest = &self.bytes[begin + 1..];
                if let Some(end) = rest.iter().position(|it| matches!(it, b'"' | b'\\'))
                    && rest[end] == b'"'
                {
                    self.at += end + 2;
                    return Ok(&rest[..end]);
                }
            }
            _ => {}
        }
        self.form()?;
        Ok(b"")
    }

    /// Reads the tags of a form.
    pub(crate) fn skip_tags(&mut self) -> Parsed<Option<u8>> {
        loop {
            let next = self.skip_space()?;
            if next != Some(b'#') {
                return Ok(next);
            }
            // Of a map of keywords of one namespace, too.
            let is_tag =
                matches!(self.bytes.get(self.at + 1), Some(b':' | b'a'..=b'z' | b'A'..=b'Z'));
            if !is_tag {
                return Ok(next);
            }
            self.at += 1;
            self.bytes_of_word();
        }
    }

    /// Whether the next thing is a closing bracket, which is taken.
    #[inline]
    fn is_closed(&mut self, closing: u8, opened: usize) -> Parsed<bool> {
        let next = self.skip_space()?.ok_or_else(|| unclosed(opened, closing))?;
        self.at += usize::from(next == closing);
        Ok(next == closing)
    }

    /// The forms up to a closing bracket; the opening one is next.
    fn forms(&mut self, closing: u8) -> Parsed<&'b mut [Edn<'b>]> {
        let opened = self.at;
        self.at += 1;
        let mut forms = BumpVec::with_capacity_in(PARTS, self.arena);
        while !self.is_closed(closing, opened)? {
            // Most forms of a large file are numbers in lists.
            match self.number() {
                Some(number) => forms.push(Edn::Int(number)),
                None => forms.push(self.form()?),
            }
        }
        Ok(forms.into_bump_slice_mut())
    }

    /// What follows a `#`: a set, or a tag and its form. `#_` is space and has been skipped.
    fn dispatch(&mut self) -> Parsed<Edn<'b>> {
        let place = self.at;
        self.at += 1;
        match self.peek() {
            Some(b'{') => {
                let elements = self.forms(b'}')?;
                elements.sort_unstable();
                Ok(Edn::Sequence(elements))
            }
            // ##Inf, ##NaN.
            Some(b'#') => {
                self.at += 1;
                match self.peek() {
                    Some(b'A'..=b'Z' | b'-') => self.word(),
                    _ => wrong(place, "expected ##Inf, ##-Inf or ##NaN"),
                }
            }
            Some(b':' | b'a'..=b'z' | b'A'..=b'Z') => {
                self.bytes_of_word();
                self.form()
            }
            _ => wrong(place, "expected a set or a tag after '#'"),
        }
    }

    fn text(&mut self) -> Parsed<Edn<'b>> {
        let opened = self.at;
        self.at += 1;
        let mut escaped = BumpVec::new_in(self.arena);
        loop {
            let rest = &self.bytes[self.at..];
            let Some(end) = rest.iter().position(|it| matches!(it, b'"' | b'\\')) else {
                self.is_out = true;
                return wrong(opened, "this string is not closed");
            };
            self.at += end + 1;
            let is_end = rest[end] == b'"';
            if !is_end || !escaped.is_empty() {
                escaped.extend_from_slice(&rest[..end]);
            }
            if is_end {
                let bytes =
                    if escaped.is_empty() { &rest[..end] } else { escaped.into_bump_slice() };
                return match std::str::from_utf8(bytes) {
                    Ok(text) => Ok(Edn::Text(text)),
                    Err(_) => wrong(opened, "expected UTF-8 in this string"),
                };
            }
            escaped.extend_from_slice(self.escape()?.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    /// The character of an escape, of which the backslash was taken.
    fn escape(&mut self) -> Parsed<char> {
        let at = self.at - 1;
        let expected = || {
            let what = "expected one of \\n \\t \\r \\b \\f \\\\ \\\" \\uXXXX".to_string();
            Box::new(Wrong { at, what })
        };
        let byte = self.peek().ok_or_else(expected)?;
        self.at += 1;
        Ok(match byte {
            b'n' => '\n',
            b't' => '\t',
            b'r' => '\r',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'\\' => '\\',
            b'"' => '"',
            b'u' => {
                let first = self.code_unit().ok_or_else(expected)?;
                let is_half = char::from_u32(first.into()).is_none();
                let has_second = is_half && self.take(b'\\') && self.take(b'u');
                let second = if has_second { self.code_unit() } else { None };
                match char::decode_utf16([first].into_iter().chain(second)).next() {
                    Some(Ok(character)) => character,
                    _ => return wrong(at, "expected both halves of a UTF-16 surrogate pair"),
                }
            }
            _ => return Err(expected()),
        })
    }

    /// Four hexadecimal digits.
    fn code_unit(&mut self) -> Option<u16> {
        (0..4).try_fold(0, |code, _| {
            let digit = char::from(self.peek()?).to_digit(16)?;
            self.at += 1;
            Some(code * 16 + digit as u16)
        })
    }

    /// Takes the next byte if it is this one.
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// The next word, if it is a number of at most eighteen digits, as nearly all are.
    #[inline]
    fn number(&mut self) -> Option<i64> {
        let rest = &self.bytes[self.at..];
        let sign = usize::from(rest.first() == Some(&b'-'));
        let (mut number, mut end) = (0, sign);
        while let Some(digit) = rest.get(end).map(|byte| byte.wrapping_sub(b'0'))
            && digit <= 9
            && end < 18
        {
            number = number * 10 + i64::from(digit);
            end += 1;
        }
        let next = rest.get(end);
        if end == sign || next.is_some_and(|byte| KINDS[usize::from(*byte)] & ENDS == 0) {
            return None;
        }
        self.is_out |= next.is_none();
        self.at += end;
        Some(if sign == 1 { -number } else { number })
    }

    #[inline]
    fn keyword(&mut self) -> Parsed<Edn<'b>> {
        let at = self.at;
        match std::str::from_utf8(&self.bytes_of_word()[1..]) {
            Ok("") => wrong(at, "expected a keyword, got ':'"),
            Ok(name) => Ok(Edn::Keyword(name)),
            Err(_) => wrong(at, "expected UTF-8 in this word"),
        }
    }

    fn word(&mut self) -> Parsed<Edn<'b>> {
        let at = self.at;
        let Ok(word) = std::str::from_utf8(self.bytes_of_word()) else {
            return wrong(at, "expected UTF-8 in this word");
        };
        Ok(match word {
            "nil" => Edn::Nil,
            "true" => Edn::Bool(true),
            "false" => Edn::Bool(false),
            _ => match word.strip_suffix('N').unwrap_or(word).parse() {
                Ok(number) => Edn::Int(number),
                Err(_) => Edn::Symbol(word),
            },
        })
    }

    /// Takes a word up to what ends it.
    #[inline]
    fn bytes_of_word(&mut self) -> &'b [u8] {
        let begin = self.at;
        // A character may be one of the bytes that otherwise end a word.
        if self.bytes[begin] == b'\\' {
            self.at = self.bytes.len().min(begin + 2);
        }
        let is_word = |byte: &u8| KINDS[usize::from(*byte)] & ENDS == 0;
        while self.bytes.get(self.at).is_some_and(is_word) {
            self.at += 1;
        }
        self.is_out |= self.at == self.bytes.len();
        &self.bytes[begin..self.at]
    }

    fn peek(&mut self) -> Option<u8> {
        let byte = self.bytes.get(self.at).copied();
        self.is_out |= byte.is_none();
        byte
    }
}
