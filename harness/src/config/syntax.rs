//! Explains YAML syntax errors. The parser reports where it gave up, which is often a line after the
//! mistake, and in the terms of its grammar. So the text around that place is searched for the
//! mistakes that people commonly make.

use saphyr_parser::{Marker, ScanError, Span};
use splitbrain_reports::units;

use super::error::LocatedProblem;

/// A line, from one, and a column in characters, from zero.
type Position = (usize, usize);

/// The text, and the position at which the parser failed.
struct Context<'t> {
    lines: Vec<&'t str>,
    at: Position,
}

/// Returns the likely cause of a parser error, or else the parser's own message.
pub(super) fn explain(text: &str, error: &ScanError) -> Box<LocatedProblem> {
    let at = (error.marker().line(), error.marker().col());
    let context = Context { lines: text.lines().collect(), at };
    let causes = [
        Context::foreign_comment,
        Context::tab,
        Context::missing_quotes,
        Context::unclosed_quote,
        Context::no_colon_before_bracket,
        Context::brackets,
        Context::colon,
        Context::indentation,
    ];
    Box::new(causes.iter().find_map(|cause| cause(&context)).unwrap_or_else(|| {
        let help = "compare colons, quotes, braces and indentation with an example in \
                    docs/suite-reference.md";
        context.error(at, format!("this is not valid YAML: {}", error.info()), help)
    }))
}

/// Returns the error for a second document, which begins with `---` if it is explicit.
pub(super) fn second_document(span: Span, is_explicit: bool) -> Box<LocatedProblem> {
    Box::new(match is_explicit {
        true => LocatedProblem::new(
            span,
            "a second YAML document begins here",
            "give each suite a file of its own, without `---`",
        ),
        false => LocatedProblem::new(
            span,
            "this is not valid YAML: the text continues after the end of the document",
            "write `key: value` in each line; `splitbrain init` writes a first suite",
        ),
    })
}

impl<'t> Context<'t> {
    /// Creates an error that underlines the text from `at` to the next punctuation.
    fn error(
        &self,
        at: Position,
        message: impl Into<String>,
        help: impl Into<String>,
    ) -> LocatedProblem {
        let rest = self.after(at);
        let ends = [",", " }", "}", "]", ": ", " #"].into_iter().filter_map(|end| rest.find(end));
        let token = rest[..ends.min().unwrap_or(rest.len())].trim_end_matches(':');
        let marker = |column| Marker::new(0, at.0, column);
        let end = at.1 + token.chars().count().max(1);
        LocatedProblem::new(Span::new(marker(at.1), marker(end)), message, help)
    }

    fn line(&self, number: usize) -> &'t str {
        self.lines.get(number.wrapping_sub(1)).copied().unwrap_or("")
    }

    /// Returns the rest of the line from a position on.
    fn after(&self, (line, column): Position) -> &'t str {
        let line = self.line(line);
        line.char_indices().nth(column).map_or("", |(offset, _)| &line[offset..])
    }

    /// Returns the line of the error up to the error.
    fn before(&self) -> &'t str {
        let line = self.line(self.at.0);
        &line[..line.len() - self.after(self.at).len()]
    }

    /// Returns the number of the last line above the error that is neither blank nor a comment.
    fn line_above(&self) -> Option<usize> {
        let is_content = |line: &str| !line.is_empty() && !line.starts_with('#');
        (1..self.at.0).rev().find(|number| is_content(self.line(*number).trim()))
    }

    /// Returns the innermost bracket that is still open at `end`.
    fn open_bracket(&self, end: Position) -> Option<Position> {
        let mut open = Vec::new();
        for (number, line) in (1..).zip(&self.lines) {
            let code = line.split(" #").next().filter(|code| !code.starts_with('#')).unwrap_or("");
            for (column, c) in code.chars().enumerate() {
                match c {
                    _ if (number, column) >= end => break,
                    '{' | '[' => open.push((number, column)),
                    '}' | ']' => drop(open.pop()),
                    _ => {}
                }
            }
        }
        open.pop()
    }

    fn foreign_comment(&self) -> Option<LocatedProblem> {
        let is_comment = |sign: &&str| self.after(self.at).starts_with(sign);
        ["//", "/*", "--", ";"]
            .iter()
            .any(is_comment)
            .then(|| self.error(self.at, "this is not a YAML comment", "begin comments with ` # `"))
    }

    fn tab(&self) -> Option<LocatedProblem> {
        let has_tab = |line: &&str| line[..indentation(line)].contains('\t');
        let index = self.lines.iter().take(self.at.0 + 1).position(has_tab)?;
        let at = (index + 1, self.lines[index].find('\t')?);
        let help = "indent it with spaces; YAML allows no tabs there";
        Some(self.error(at, "this line is indented with a tab", help))
    }

    /// Finds a value that begins with one of YAML's indicators.
    fn missing_quotes(&self) -> Option<LocatedProblem> {
        let value = self.after(self.at).split([',', '}', ']']).next()?.trim_end();
        let sign = value.chars().next()?;
        let meaning = match sign {
            '>' | '|' => "the start of a multi-line string",
            '*' | '&' => "a reference to another value",
            '%' | '@' | '`' => "a reserved character",
            _ => return None,
        };
        let message = format!("without quotes, YAML reads `{sign}` as {meaning}");
        Some(self.error(self.at, message, format!("put the value in quotes: `\"{value}\"`")))
    }

    fn unclosed_quote(&self) -> Option<LocatedProblem> {
        let rest = self.after(self.at);
        let quote = rest.chars().next().filter(|c| ['"', '\''].contains(c))?;
        if !rest[1..].contains(quote) {
            let help = format!("write `{quote}` at the end of the string, or indent its next line");
            return Some(self.error(self.at, "this quote is not closed", help));
        }
        let help = "write `\\\\` for a backslash, or use single quotes";
        let has_escape = quote == '"' && rest.contains('\\');
        has_escape.then(|| self.error(self.at, "this string has an unknown escape sequence", help))
    }

    /// Finds a key without its colon, as in `kill { node: leader }`.
    fn no_colon_before_bracket(&self) -> Option<LocatedProblem> {
        let line = self.line(self.at.0);
        let bracket = line.find(['{', '['])?;
        let key = line[..bracket].trim_start_matches([' ', '-']);
        let column = bracket - key.len();
        let key = key.trim_end();
        let is_name = key.chars().all(|c| c.is_alphanumeric() || ['-', '_'].contains(&c));
        (is_name && !key.is_empty()).then(|| {
            let help = format!("write `{key}: {}`", &line[bracket..=bracket]);
            self.error((self.at.0, column), format!("there is no colon after `{key}`"), help)
        })
    }

    /// Finds unbalanced brackets, and mistakes between brackets.
    fn brackets(&self) -> Option<LocatedProblem> {
        let (before, next) = (self.before(), self.after(self.at).chars().next());
        let Some(open) = self.open_bracket(self.at) else {
            let extra = next.filter(|c| ['}', ']'].contains(c))?;
            return Some(self.error(
                self.at,
                format!("this `{extra}` closes nothing"),
                "remove it",
            ));
        };
        if let Some(open) = self.open_bracket((usize::MAX, 0)).filter(|open| *open <= self.at) {
            let pair = if self.after(open).starts_with('{') { ['{', '}'] } else { ['[', ']'] };
            let help = format!("write `{}` after its last entry", pair[1]);
            return Some(self.error(open, format!("this `{}` is not closed", pair[0]), help));
        }
        if before.trim().is_empty() && before.len() <= indentation(self.line(open.0)) + 2 {
            let help = format!("indent it further than the key in line {}", open.0);
            return Some(self.error(self.at, "this line is not indented far enough", help));
        }
        match next? {
            '{' | '[' => {
                let at = (self.at.0, before[..before.rfind(": ")?].chars().count() + 2);
                Some(self.error(
                    at,
                    "this value has a brace in it",
                    "put the whole value in quotes",
                ))
            }
            ':' => {
                let key = last_word(before);
                let at = (self.at.0, self.at.1 - key.chars().count().min(self.at.1));
                let help = format!("write a comma in front of it: `, {key}:`");
                Some(self.error(at, format!("there is no comma before `{key}`"), help))
            }
            _ => None,
        }
    }

    /// Finds a colon too many, a missing one, or a missing space after one.
    fn colon(&self) -> Option<LocatedProblem> {
        let is_at_colon = self.after(self.at).starts_with(':');
        if let Some((key, value)) = self.before().split_once(": ").filter(|_| is_at_colon) {
            let word = last_word(value);
            let help = format!("put the value in quotes, or begin a new line before `{word}`");
            let at = (self.at.0, key.chars().count() + 2);
            return Some(self.error(at, "this value has a colon in it", help));
        }
        [self.line_above(), Some(self.at.0)].into_iter().flatten().find_map(|number| {
            let line = self.line(number).trim_end();
            let text = line.trim_start_matches([' ', '-']);
            let is_item = line.trim_start().starts_with('-') && !is_at_colon;
            let is_key = text.starts_with(char::is_alphabetic) && !is_item;
            if !is_key || text.contains(": ") || text.ends_with(':') {
                return None;
            }
            let (key, value) = text.split_once([':', ' ']).unwrap_or((text, ""));
            let help = format!(
                "write `{}`",
                format!("{key}: {}", value.trim_matches([' ', '='])).trim_end()
            );
            let missing = if text.contains(':') { "space after the colon" } else { "colon" };
            let at = (number, line.len() - text.len());
            Some(self.error(at, format!("there is no {missing} in this line"), help))
        })
    }

    /// Finds a line that is not aligned with the line above, or an item not with the item above.
    fn indentation(&self) -> Option<LocatedProblem> {
        let line = self.line(self.at.0);
        let is_item = |line: &&str| line.trim_start().starts_with("- ");
        let (noun, expected) = if is_item(&line) {
            let mut above = (1..self.at.0).rev().map(|number| self.line(number));
            ("item", indentation(above.find(is_item)?))
        } else {
            let above = self.line(self.line_above()?);
            ("line", above.len() - above.trim_start_matches([' ', '-']).len())
        };
        let got = indentation(line);
        (got != expected && !line.trim().is_empty()).then(|| {
            let spaces = units::counted(got as u64, "space");
            let message =
                format!("this {noun} is indented by {spaces}, the one above by {expected}");
            let help = match expected {
                0 => format!("remove the indentation to align it with the {noun} above"),
                _ => format!("indent it by {expected} to align it with the {noun} above"),
            };
            self.error((self.at.0, got), message, help)
        })
    }
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

fn last_word(text: &str) -> &str {
    text.rsplit(' ').next().unwrap_or(text)
}
