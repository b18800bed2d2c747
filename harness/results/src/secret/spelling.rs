//! Recognizes a secret in the encodings that programs print it in.
//!
//! For example, `p@ss` may appear as `p%40ss` in a URL, as `p\u0040ss` in JSON, and as `cEBzcw==`
//! in a header.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// Shorter values are not masked: they occur in ordinary text, and are too short for a password.
const LENGTH_MIN: usize = 4;

/// In a multi-line secret, we also mask each individual line that's at least this long.
const LINE_LENGTH_MIN: usize = 8;

/// The most bytes that an escape needs for one byte of a secret, as in `\\u0040`.
pub(super) const ESCAPE_MAX: usize = 7;

/// Returns the encodings that a program might print a value in. [`find`] also matches escaped
/// versions of each.
pub(super) fn spell(value: &str) -> Vec<String> {
    if value.len() < LENGTH_MIN {
        return Vec::new();
    }

    // A JSON response is escaped a second time if it is quoted in a JSON log line.
    let mut spellings = vec![
        value.to_string(),
        in_json(value),
        in_json(&in_json(value)),
        value.replace('\'', r"'\''"),
        BASE64.encode(value),
    ];

    // A logger may put a prefix before each line of a private key.
    let lines = value.lines().map(str::trim).filter(|line| line.len() >= LINE_LENGTH_MIN);
    spellings.extend(lines.map(String::from));

    // In a Basic authentication header, the value follows a user name, so it can start at any of
    // three offsets in a Base64 group. We drop the characters at each end that also depend on the
    // neighboring bytes.
    for offset in 0..3_usize {
        let encoded = BASE64.encode(" ".repeat(offset) + value);
        let inner = &encoded[(offset * 8).div_ceil(6)..(offset + value.len()) * 8 / 6];
        spellings.push(inner.to_string());
        spellings.push(inner.replace('+', "-").replace('/', "_"));
    }
    spellings
}

fn in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_string()
}

/// Finds all occurrences of `spelling` in `text`. URL and JSON encoders differ in what they escape,
/// so we allow any character except ASCII letters and digits to be escaped.
pub(super) fn find(text: &[u8], spelling: &str) -> Vec<Range<usize>> {
    let bytes = spelling.as_bytes();
    let literal = bytes.iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let finder = memchr::memmem::Finder::new(&bytes[..literal]);
    let next_candidate = |rest: &[u8]| match literal {
        0 => memchr::memchr3(bytes[0], b'%', b'\\', rest),
        _ => finder.find(rest),
    };

    let mut found = Vec::new();
    let mut at = 0;
    while let Some(skipped) = next_candidate(&text[at..]) {
        at += skipped;
        if let Match::Whole(length) = match_start(&text[at..], spelling) {
            found.push(at..at + length);
            at += length;
        } else {
            at += 1;
        }
    }
    found
}

/// If `text` ends in the middle of what may be `spelling`, returns where that begins.
pub(super) fn find_unfinished(text: &[u8], spelling: &str) -> Option<usize> {
    let from = text.len().saturating_sub(ESCAPE_MAX * spelling.len());
    let candidates = memchr::memchr3_iter(spelling.as_bytes()[0], b'%', b'\\', &text[from..]);
    candidates.map(|at| from + at).find(|at| match_start(&text[*at..], spelling) == Match::Cut)
}

/// How a text's beginning compares with a spelling.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Match {
    /// This many bytes match all of it.
    Whole(usize),
    /// The text ends too early to tell.
    Cut,
    Different,
}

fn match_start(text: &[u8], wanted: &str) -> Match {
    if text.starts_with(wanted.as_bytes()) {
        return Match::Whole(wanted.len());
    }
    if wanted.as_bytes().starts_with(text) {
        return Match::Cut;
    }

    let mut length = 0;
    for character in wanted.chars() {
        match match_character(&text[length..], character) {
            Match::Whole(more) => length += more,
            other => return other,
        }
    }
    Match::Whole(length)
}

fn match_character(text: &[u8], character: char) -> Match {
    match text.first() {
        Some(b'+') if character == ' ' => return Match::Whole(1),
        Some(b'%' | b'\\') if !character.is_ascii_alphanumeric() => {
            let escapes = escapes(character);
            let mut matches = escapes.iter().map(|escape| match_escape(text, escape.as_bytes()));
            if let Some(found) = matches.find(|found| *found != Match::Different) {
                return found;
            }
        }
        _ => {}
    }

    let mut buffer = [0; 4];
    let plain = character.encode_utf8(&mut buffer).as_bytes();
    if text.starts_with(plain) {
        Match::Whole(plain.len())
    } else if plain.starts_with(text) {
        Match::Cut
    } else {
        Match::Different
    }
}

/// Compares without regard to case, which hexadecimal digits may have either of.
fn match_escape(text: &[u8], escape: &[u8]) -> Match {
    let length = text.len().min(escape.len());
    if !text[..length].eq_ignore_ascii_case(&escape[..length]) {
        Match::Different
    } else if length < escape.len() {
        Match::Cut
    } else {
        Match::Whole(length)
    }
}

/// Returns a character's URL and JSON escapes, such as `%2f`, `\u002f` and `\/`, each applied once
/// and twice.
fn escapes(character: char) -> [String; 6] {
    let url: String = character.to_string().bytes().map(|byte| format!("%{byte:02x}")).collect();
    let json: String =
        character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect();
    let short = format!("\\{character}");

    let url_twice = url.replace('%', "%25");
    let json_twice = json.replace('\\', r"\\");
    let short_twice = format!("\\{short}");
    [url_twice, url, json_twice, json, short, short_twice]
}
