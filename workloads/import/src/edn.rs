//! A parser for EDN, Clojure's data notation. It works on one block of input at a time.
//! [`super::json`] produces the same forms from JSON.
//!
//! Tags are ignored, `#_` discards the next form, and a number that isn't a 64-bit integer becomes
//! a symbol. Maps and sets are sorted, so that equal collections compare equal. For example, `#{2
//! 1}` parses like `[1 2]`, and `#my/tag [1 #_2 3]` like `[1 3]`.

use std::fmt::{self, Write as _};

use bumpalo::Bump;
use bumpalo::collections::Vec as BumpVec;

/// The maximum nesting depth, which bounds the recursion. Events need three levels.
pub(crate) const DEPTH_MAX: usize = 64;

/// A collection's initial capacity. Most are smaller, but the waste is harmless, since we reuse the
/// arena for each event.
const PARTS: usize = 16;

/// The number of parts after which an event counts as large. Its collections then start empty.
const LARGE: usize = 10_000;

/// The maximum number of items in one event's collections, at any depth. Two bytes of input can be an
/// item, which takes many more in memory.
pub(crate) const ITEMS_MAX: usize = 4_000_000;

/// Returns the error for an event with more than [`ITEMS_MAX`] items.
#[cold]
pub(crate) fn too_many_items<T>(at: usize) -> ParseResult<T> {
    malformed(at, format!("one event has more than {ITEMS_MAX} items"))
}

/// An EDN value. It borrows from the input or from an arena, so parsing doesn't have to allocate
/// each value separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Edn<'a> {
    Nil,
    Bool(bool),
    Int(i64),
    Text(&'a str),
    /// A keyword, without its colon.
    Keyword(&'a str),
    /// Any other token: a symbol, a character, or a number that is not a 64-bit integer.
    Symbol(&'a str),
    /// A vector, a list or a set.
    Sequence(&'a [Edn<'a>]),
    Map(&'a [(Edn<'a>, Edn<'a>)]),
}

impl<'a> Edn<'a> {
    /// Looks up a keyword in a map.
    pub(crate) fn get(&self, keyword: &str) -> Option<&'a Edn<'a>> {
        let Edn::Map(entries) = self else { return None };
        entries.iter().find(|(key, _)| key.is_named(keyword)).map(|(_, value)| value)
    }

    /// Returns a sequence's items, or an empty slice for any other form.
    pub(crate) fn items(&self) -> &'a [Edn<'a>] {
        match self {
            Edn::Sequence(items) => items,
            _ => &[],
        }
    }

    /// Returns whether this is a collection.
    pub(crate) fn has_parts(&self) -> bool {
        matches!(self, Edn::Sequence(_) | Edn::Map(_))
    }

    /// Returns whether this is neither nil nor a collection.
    pub(crate) fn is_scalar(&self) -> bool {
        !matches!(self, Edn::Nil | Edn::Sequence(_) | Edn::Map(_))
    }

    /// Splits `[key value]` into its parts. Any other form is a value without a key.
    pub(crate) fn split_key(self) -> (Option<Edn<'a>>, Edn<'a>) {
        match self {
            Edn::Sequence([key, value]) => (Some(*key), *value),
            value => (None, value),
        }
    }

    /// Returns whether this form equals `form` or contains it at any depth.
    pub(crate) fn contains(&self, form: &Edn<'_>) -> bool {
        self == form
            || match self {
                Edn::Sequence(items) => items.iter().any(|item| item.contains(form)),
                Edn::Map(entries) => {
                    entries.iter().any(|(key, value)| key.contains(form) || value.contains(form))
                }
                _ => false,
            }
    }

    /// Returns whether this is the keyword `name`, or its JSON equivalent, the string.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        matches!(self, Edn::Keyword(word) | Edn::Text(word) if *word == name)
    }

    /// Copies the form into an arena.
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
                let entries = entries
                    .iter()
                    .map(|(key, value)| (key.copied_to(arena), value.copied_to(arena)));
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

/// Writes a string with EDN escapes.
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

/// The syntax that a file's events use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notation {
    Edn,
    Json,
    /// One event per line, with EDN values; see [`super::jepsen_log`].
    Log,
}

/// A syntax error in a block of input.
#[derive(Debug)]
pub(crate) struct SyntaxError {
    /// The byte offset in the block.
    pub(crate) at: usize,
    pub(crate) what: String,
}

/// A parse result. The error is boxed to keep the common case small.
pub(crate) type ParseResult<T> = Result<T, Box<SyntaxError>>;

pub(crate) fn malformed<T>(at: usize, what: impl Into<String>) -> ParseResult<T> {
    Err(Box::new(SyntaxError { at, what: what.into() }))
}

#[cold]
fn unclosed(opened: usize, closing: u8) -> Box<SyntaxError> {
    let closing = char::from(closing);
    let what = format!("this bracket is not closed: the file ends before its '{closing}'");
    Box::new(SyntaxError { at: opened, what })
}

#[cold]
fn invalid_escape(at: usize) -> Box<SyntaxError> {
    let what = "expected one of \\n \\t \\r \\b \\f \\\\ \\\" \\uXXXX".to_string();
    Box::new(SyntaxError { at, what })
}

/// Byte classes: ends a token, is whitespace, may start a comment or a discarded form.
const ENDS: u8 = 1;
const SPACE: u8 = 2;
const MAY_SKIP: u8 = 4;

/// Builds the byte class table. A table lookup avoids branches in the hot loop.
const fn kinds() -> [u8; 256] {
    let mut kinds = [0; 256];

    let marks = b"[](){}\";";
    let mut index = 0;
    while index < marks.len() {
        kinds[marks[index] as usize] = ENDS;
        index += 1;
    }

    let spaces = b" ,\n\t\r\x0c";
    index = 0;
    while index < spaces.len() {
        kinds[spaces[index] as usize] = ENDS | SPACE;
        index += 1;
    }

    kinds[b';' as usize] |= MAY_SKIP;
    kinds[b'#' as usize] |= MAY_SKIP;
    kinds
}

static KINDS: [u8; 256] = kinds();

/// Returns whether a byte continues the current token. Whitespace, brackets, `"` and `;` don't.
#[inline]
fn continues_token(byte: &u8) -> bool {
    KINDS[usize::from(*byte)] & ENDS == 0
}

/// A parser for the forms in a block of input.
pub(crate) struct Parser<'b> {
    bytes: &'b [u8],
    at: usize,
    /// Storage for collection items.
    arena: &'b Bump,
    /// The current nesting depth.
    depth: usize,
    /// The number of items that we've put into collections.
    items: usize,
    /// Whether the parser hit the block's end, in which case more input could change the result.
    hit_end: bool,
}

impl<'b> Parser<'b> {
    pub(crate) fn new(bytes: &'b [u8], arena: &'b Bump) -> Self {
        Parser { bytes, at: 0, arena, depth: 0, items: 0, hit_end: false }
    }

    pub(crate) fn arena(&self) -> &'b Bump {
        self.arena
    }

    /// Returns the number of bytes consumed.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Consumes the byte that [`Parser::skip_space`] returned.
    pub(crate) fn skip_byte(&mut self) {
        self.at += 1;
    }

    /// Rewinds to an earlier offset.
    pub(crate) fn go_back(&mut self, at: usize) {
        self.at = at;
    }

    /// Returns the input consumed since an offset.
    pub(crate) fn text_since(&self, at: usize) -> &'b [u8] {
        &self.bytes[at..self.at]
    }

    pub(crate) fn hit_end(&self) -> bool {
        self.hit_end
    }

    /// Skips whitespace, comments and discarded forms. Returns the next byte without consuming it.
    #[inline]
    pub(crate) fn skip_space(&mut self) -> ParseResult<Option<u8>> {
        while let Some(byte) = self.bytes.get(self.at) {
            let kind = KINDS[usize::from(*byte)];
            if kind & SPACE != 0 {
                self.at += 1;
            } else if kind & MAY_SKIP == 0 || !self.skip_ignored()? {
                return Ok(Some(*byte));
            }
        }
        self.hit_end = true;
        Ok(None)
    }

    /// Skips a comment or a discarded form, and returns whether there was one.
    fn skip_ignored(&mut self) -> ParseResult<bool> {
        let rest = &self.bytes[self.at..];

        match rest {
            [b';', ..] => {
                self.at += rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len())
            }
            [b'#', b'_', ..] => {
                self.at += 2;
                self.inside(Parser::form)?;
            }
            _ => {
                // A `#` as the block's last byte could turn out to be `#_`.
                self.hit_end |= rest.len() < 2;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Parses the next form. Running out of input is an error.
    pub(crate) fn form(&mut self) -> ParseResult<Edn<'b>> {
        match self.skip_space()? {
            Some(b'0'..=b'9' | b'-') => match self.number() {
                Some(number) => Ok(Edn::Int(number)),
                None => self.word(),
            },
            Some(b':') => self.keyword(),
            next => self.inside(|parser| parser.form_with_parts(next)),
        }
    }

    /// Runs `read` one nesting level deeper.
    #[inline]
    fn inside<T>(&mut self, read: impl FnOnce(&mut Self) -> ParseResult<T>) -> ParseResult<T> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let what = format!("brackets are nested deeper than {DEPTH_MAX} levels");
            return malformed(self.at, what);
        }
        let read = read(self)?;
        self.depth -= 1;
        Ok(read)
    }

    /// Parses a form that starts with the byte `next` and may contain other forms.
    #[inline]
    fn form_with_parts(&mut self, next: Option<u8>) -> ParseResult<Edn<'b>> {
        match next {
            None => malformed(self.at, "the file ends in the middle of a value"),
            Some(b'[') => Ok(Edn::Sequence(self.forms(b']')?)),
            Some(b'(') => Ok(Edn::Sequence(self.forms(b')')?)),
            Some(b'{') => {
                let mut entries = self.collection();
                self.entries(Parser::form, |parser, key| {
                    entries.push((key, parser.form()?));
                    parser.count_item()
                })?;
                entries.sort_unstable();
                Ok(Edn::Map(entries.into_bump_slice()))
            }
            Some(b'"') => self.text(),
            Some(b'#') => self.dispatch(),
            Some(b'\'' | b'^' | b'`' | b'~' | b'@') => {
                malformed(self.at, "expected data, got a character of Clojure code")
            }
            Some(b']' | b')' | b'}') => {
                malformed(self.at, "this closing bracket has no opening bracket")
            }
            Some(_) => self.word(),
        }
    }

    /// Parses the map that starts at the next byte, calling `key` and `value` for each entry.
    pub(crate) fn entries<K>(
        &mut self,
        mut key: impl FnMut(&mut Self) -> ParseResult<K>,
        mut value: impl FnMut(&mut Self, K) -> ParseResult<()>,
    ) -> ParseResult<()> {
        let opened = self.at;
        self.at += 1;
        while !self.is_closed(b'}', opened)? {
            let key = key(self)?;
            if self.is_closed(b'}', opened)? {
                return malformed(opened, "expected a value for each key of this map");
            }
            value(self, key)?;
        }
        Ok(())
    }

    /// Parses the map key that starts at the next byte, and returns its name without copying:
    /// `type` for both `:type` and `"type"`. Other keys, including strings with escapes, return an
    /// empty name.
    #[inline]
    pub(crate) fn name(&mut self) -> ParseResult<&'b [u8]> {
        let begin = self.at;
        match self.bytes[begin] {
            b':' => {
                let word = self.bytes_of_word();
                if word.len() > 1 {
                    return Ok(&word[1..]);
                }
                // A lone colon isn't a keyword. Rewind, so that `form` reports the error below.
                self.at = begin;
            }
            b'"' => {
                let rest = &self.bytes[begin + 1..];
                if let Some(end) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))
                    && rest[end] == b'"'
                {
                    // Skip the name and both quotes.
                    self.at += end + 2;
                    return Ok(&rest[..end]);
                }
            }
            _ => {}
        }

        // Consume any other key, or report its syntax error.
        self.form()?;
        Ok(b"")
    }

    /// Skips any tags, and returns the next byte.
    pub(crate) fn skip_tags(&mut self) -> ParseResult<Option<u8>> {
        loop {
            let next = self.skip_space()?;
            if next != Some(b'#') {
                return Ok(next);
            }
            // This also skips a namespaced map's prefix, as in `#:ns{...}`.
            let is_tag =
                matches!(self.bytes.get(self.at + 1), Some(b':' | b'a'..=b'z' | b'A'..=b'Z'));
            if !is_tag {
                return Ok(next);
            }
            self.at += 1;
            self.bytes_of_word();
        }
    }

    /// Consumes the closing bracket if it is next, and returns whether it was.
    #[inline]
    fn is_closed(&mut self, closing: u8, opened: usize) -> ParseResult<bool> {
        let next = self.skip_space()?.ok_or_else(|| unclosed(opened, closing))?;
        self.at += usize::from(next == closing);
        Ok(next == closing)
    }

    /// Returns an empty collection in the arena.
    #[inline]
    fn collection<T>(&self) -> BumpVec<'b, T> {
        BumpVec::with_capacity_in(if self.items < LARGE { PARTS } else { 0 }, self.arena)
    }

    #[inline]
    fn count_item(&mut self) -> ParseResult<()> {
        self.items += 1;
        if self.items > ITEMS_MAX { too_many_items(self.at) } else { Ok(()) }
    }

    /// Parses the sequence that starts at the next byte.
    fn forms(&mut self, closing: u8) -> ParseResult<&'b mut [Edn<'b>]> {
        let opened = self.at;
        self.at += 1;
        let mut forms = self.collection();
        while !self.is_closed(closing, opened)? {
            // In a large file, most forms are numbers in lists, so try that first.
            match self.number() {
                Some(number) => forms.push(Edn::Int(number)),
                None => forms.push(self.form()?),
            }
            self.count_item()?;
        }
        Ok(forms.into_bump_slice_mut())
    }

    /// Parses a form that starts with `#`: a set, a symbolic value, or a tagged form. `#_` was
    /// already skipped.
    fn dispatch(&mut self) -> ParseResult<Edn<'b>> {
        let position = self.at;
        self.at += 1;

        match self.peek() {
            // A set becomes a sorted sequence, so that equal sets compare equal.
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
                    _ => malformed(position, "expected ##Inf, ##-Inf or ##NaN"),
                }
            }
            // A tag is ignored.
            Some(b':' | b'a'..=b'z' | b'A'..=b'Z') => {
                self.bytes_of_word();
                self.form()
            }
            _ => malformed(position, "expected a set or a tag after '#'"),
        }
    }

    /// Parses the string that starts at the next byte. It is copied only if it has escapes.
    fn text(&mut self) -> ParseResult<Edn<'b>> {
        let opened = self.at;
        self.at += 1;

        // Each round reads up to the next quote or backslash. `unescaped` collects the text up to and
        // including the last escape, and `last_part` is the text from there to the closing quote.
        let mut unescaped = BumpVec::new_in(self.arena);
        let last_part = loop {
            let rest = &self.bytes[self.at..];
            let Some(end) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\')) else {
                self.hit_end = true;
                return malformed(opened, "this string is not closed");
            };
            self.at += end + 1;
            if rest[end] == b'"' {
                break &rest[..end];
            }

            unescaped.extend_from_slice(&rest[..end]);
            let character = self.escape()?;
            unescaped.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        };

        let bytes = if unescaped.is_empty() {
            last_part
        } else {
            unescaped.extend_from_slice(last_part);
            unescaped.into_bump_slice()
        };
        match std::str::from_utf8(bytes) {
            Ok(text) => Ok(Edn::Text(text)),
            Err(_) => malformed(opened, "expected UTF-8 in this string"),
        }
    }

    /// Parses an escape sequence after its backslash.
    fn escape(&mut self) -> ParseResult<char> {
        let backslash = self.at - 1;
        let byte = self.peek().ok_or_else(|| invalid_escape(backslash))?;
        self.at += 1;

        Ok(match byte {
            b'n' => '\n',
            b't' => '\t',
            b'r' => '\r',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'\\' => '\\',
            b'"' => '"',
            b'u' => self.unicode_escape(backslash)?,
            _ => return Err(invalid_escape(backslash)),
        })
    }

    /// Parses the digits in `\uXXXX`, plus a second escape if the two form a surrogate pair.
    fn unicode_escape(&mut self, backslash: usize) -> ParseResult<char> {
        let first = self.code_unit().ok_or_else(|| invalid_escape(backslash))?;
        let is_surrogate = char::from_u32(first.into()).is_none();
        let has_second = is_surrogate && self.take(b'\\') && self.take(b'u');
        let second = if has_second { self.code_unit() } else { None };

        match char::decode_utf16([first].into_iter().chain(second)).next() {
            Some(Ok(character)) => Ok(character),
            _ => malformed(backslash, "expected both halves of a UTF-16 surrogate pair"),
        }
    }

    /// Parses four hexadecimal digits.
    fn code_unit(&mut self) -> Option<u16> {
        (0..4).try_fold(0, |code, _| {
            let digit = char::from(self.peek()?).to_digit(16)?;
            self.at += 1;
            Some(code * 16 + digit as u16)
        })
    }

    /// Consumes the next byte if it equals `byte`.
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// A fast path for the common case: parses the next token if it's an integer with at most 18
    /// characters. For any other token, such as `1.5` or `12N`, consumes nothing and returns
    /// `None`.
    #[inline]
    fn number(&mut self) -> Option<i64> {
        let rest = &self.bytes[self.at..];
        let is_negative = rest.first() == Some(&b'-');
        let first_digit = usize::from(is_negative);

        // With at most 18 digits, the number cannot overflow.
        let mut number = 0;
        let mut end = first_digit;
        while end < 18
            && let Some(digit @ b'0'..=b'9') = rest.get(end).copied()
        {
            number = number * 10 + i64::from(digit - b'0');
            end += 1;
        }

        let next = rest.get(end);
        let token_continues = next.is_some_and(continues_token);
        if end == first_digit || token_continues {
            return None;
        }

        // If the block ends here, more digits may follow in the next one.
        self.hit_end |= next.is_none();
        self.at += end;
        Some(if is_negative { -number } else { number })
    }

    #[inline]
    fn keyword(&mut self) -> ParseResult<Edn<'b>> {
        let at = self.at;
        match std::str::from_utf8(&self.bytes_of_word()[1..]) {
            Ok("") => malformed(at, "expected a keyword, got ':'"),
            Ok(name) => Ok(Edn::Keyword(name)),
            Err(_) => malformed(at, "expected UTF-8 in this word"),
        }
    }

    fn word(&mut self) -> ParseResult<Edn<'b>> {
        let at = self.at;
        let Ok(word) = std::str::from_utf8(self.bytes_of_word()) else {
            return malformed(at, "expected UTF-8 in this word");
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

    /// Consumes one token.
    #[inline]
    fn bytes_of_word(&mut self) -> &'b [u8] {
        let begin = self.at;
        // A character literal such as `\(` may contain a delimiter.
        if self.bytes[begin] == b'\\' {
            self.at = self.bytes.len().min(begin + 2);
        }
        while self.bytes.get(self.at).is_some_and(continues_token) {
            self.at += 1;
        }
        self.hit_end |= self.at == self.bytes.len();
        &self.bytes[begin..self.at]
    }

    fn peek(&mut self) -> Option<u8> {
        let byte = self.bytes.get(self.at).copied();
        self.hit_end |= byte.is_none();
        byte
    }
}
