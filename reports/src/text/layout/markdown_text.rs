//! Escapes text for GitHub Flavored Markdown, so that it renders as it was written.
//!
//! Our sentences embed a store's log lines and responses. For example, `![x](x.png)` in a response
//! must not become an image in a job summary. The only markup that a sentence keeps is a word or
//! phrase between single backticks, which renders as code.

/// The characters that can begin or end inline markup, a heading or a table cell. `$` delimits
/// math on GitHub.
const MARKUP: &str = "\\`*[]<&~|#$";

/// The characters that only have a meaning at the start of a line.
const BLOCK_MARKERS: [char; 4] = ['-', '+', '>', '='];

/// Escapes prose that starts a paragraph or a list item.
pub(super) fn paragraph(text: &str) -> String {
    let mut text = inline(text, Place::Line);

    let after_number = text.trim_start_matches(|glyph: char| glyph.is_ascii_digit());
    let first_word = after_number.split(' ').next().unwrap_or_default();
    if text.starts_with(BLOCK_MARKERS) || matches!(first_word, "." | ")") {
        text.insert(text.len() - after_number.len(), '\\');
    }
    text
}

/// Where inline text appears.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Line,
    /// A table cell, which a `|` ends even inside a code span.
    Cell,
}

/// Escapes prose, and puts it on one line.
pub(super) fn inline(text: &str, place: Place) -> String {
    let text = one_line(text);
    let mut rest = text.trim();

    let mut escaped = String::new();
    while let Some(span) = next_code_span(rest) {
        escaped += &literal(span.before);
        escaped += &code_span(span.code, place);
        rest = span.after;
    }
    escaped + &literal(rest)
}

/// Formats any text as a code span.
pub(crate) fn code_span(code: &str, place: Place) -> String {
    let code = one_line(code);
    let code = if place == Place::Cell { code.replace('|', "\\|") } else { code };

    // A parser strips one space from each end, if both ends have one.
    let needs_padding = code.starts_with(['`', ' ']) || code.ends_with(['`', ' ']);
    let padding = if needs_padding { " " } else { "" };
    let delimiter = delimiter(&code, 1);
    format!("{delimiter}{padding}{code}{padding}{delimiter}")
}

/// Returns at least `shortest` backticks, and more than `code` has in a row.
pub(super) fn delimiter(code: &str, shortest: usize) -> String {
    let longest = code.split(|glyph| glyph != '`').map(str::len).max().unwrap_or(0);
    "`".repeat(shortest.max(longest + 1))
}

fn one_line(text: &str) -> String {
    splitbrain_record::page::without_controls(text).replace(['\n', '\t'], " ")
}

struct CodeSpan<'a> {
    before: &'a str,
    code: &'a str,
    after: &'a str,
}

/// Splits prose at its first two backticks, if each stands alone and they enclose a phrase.
fn next_code_span(text: &str) -> Option<CodeSpan<'_>> {
    let (before, rest) = text.split_once('`')?;
    let (code, after) = rest.split_once('`')?;

    let is_phrase = !code.is_empty() && code == code.trim();
    (is_phrase && !after.starts_with('`')).then_some(CodeSpan { before, code, after })
}

/// Escapes every character that could be markup. We leave the others alone, because people also
/// read `finding.md` as plain text.
fn literal(text: &str) -> String {
    let mut escaped = String::new();
    for (at, glyph) in text.char_indices() {
        let before = &text[..at];
        let after = &text[at + glyph.len_utf8()..];
        let is_markup = match glyph {
            '_' => {
                !before.ends_with(char::is_alphanumeric)
                    || !after.starts_with(char::is_alphanumeric)
            }
            // GitHub turns `https://a.b` and `www.a.b` into links.
            ':' => after.starts_with("//"),
            '.' => before.ends_with("www"),
            _ => MARKUP.contains(glyph),
        };

        if is_markup {
            escaped.push('\\');
        }
        escaped.push(glyph);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parser in our property test doesn't have this extension.
    #[test]
    fn a_bare_address_is_not_a_link() {
        assert_eq!(paragraph("see https://a.b or www.a.b"), r"see https\://a.b or www\.a.b");
    }

    #[test]
    fn ordinary_prose_needs_no_escapes() {
        let text = "3.0 s after `kill -9 *`, eventually_done.py failed (exit code 1): x=2!";
        assert_eq!(paragraph(text), text);
    }
}
