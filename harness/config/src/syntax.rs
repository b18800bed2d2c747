//! Explains YAML syntax errors. The parser reports where it gave up, which is often a line past the
//! mistake, and it uses grammar jargon. So we search the nearby text for common mistakes instead.
//!
//! For example, if `kill: { node: leader` lacks its closing brace, the parser only fails further
//! down. We find the brace that's still open, point at it, and say "this `{` is not closed".

use saphyr_parser::{Marker, ScanError, Span};
use splitbrain_record::units;

use super::error::LocatedProblem;

/// How far into a line we look for a comment. Finding a column takes time, and a generated file can
/// have all its values on one line.
const COMMAND_COLUMNS_MAX: usize = 1000;

/// A position in the text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    /// The line number, starting at 1.
    line: usize,
    /// The column in characters, starting at 0.
    column: usize,
}

impl Position {
    /// A position after the end of any text.
    const END: Position = Position { line: usize::MAX, column: 0 };

    /// Returns another position on the same line.
    fn with_column(self, column: usize) -> Position {
        Position { column, ..self }
    }
}

/// The text, and the position at which the parser failed.
struct Context<'t> {
    lines: Vec<&'t str>,
    at: Position,
}

/// Returns the likely cause of a parser error, falling back to the parser's own message.
pub(super) fn explain(text: &str, error: &ScanError) -> Box<LocatedProblem> {
    let at = Position { line: error.marker().line(), column: error.marker().col() };
    let context = Context { lines: text.lines().collect(), at };

    let causes = [
        Context::code_fence,
        Context::foreign_comment,
        Context::tab,
        Context::missing_quotes,
        Context::unclosed_quote,
        Context::no_colon_before_bracket,
        Context::brackets,
        Context::colon_in_value,
        Context::missing_colon,
        Context::indentation,
    ];
    if let Some(problem) = causes.iter().find_map(|cause| cause(&context)) {
        return Box::new(problem);
    }

    let help = "compare colons, quotes, braces and indentation with an example in \
                docs/reference/suites.md";
    Box::new(context.error(at, format!("this is not valid YAML: {}", error.info()), help))
}

/// Returns the error for a second document in the file. `is_explicit` means that it starts with
/// `---`.
pub(super) fn second_document(span: Span, is_explicit: bool) -> Box<LocatedProblem> {
    if is_explicit {
        let help = "give each suite a file of its own, without `---`";
        return Box::new(LocatedProblem::new(span, "a second YAML document begins here", help));
    }

    let message = "this is not valid YAML: the text continues after the end of the document";
    let help = "write `key: value` on each line; `splitbrain init` writes a first suite";
    Box::new(LocatedProblem::new(span, message, help))
}

/// Fails if an unquoted `value` is followed on its last `line` by a comment that seems to be more of
/// a command, as in `run: kv --color #fff`. YAML would silently drop those arguments.
pub(super) fn check_comment_after(
    value: &str,
    span: Span,
    line: &str,
) -> Result<(), Box<LocatedProblem>> {
    let Some((_, last_word)) = value.rsplit_once(' ') else { return Ok(()) };
    if span.end.col() > COMMAND_COLUMNS_MAX {
        return Ok(());
    }

    let Some((end, _)) = line.char_indices().nth(span.end.col()) else { return Ok(()) };
    let Some(comment) = line[end..].trim_start().strip_prefix('#') else { return Ok(()) };
    let has_arguments =
        last_word.starts_with('-') || comment.contains(" -") || comment.contains('{');
    if !comment.starts_with(char::is_alphanumeric) || !has_arguments {
        return Ok(());
    }

    let message = format!("YAML reads `#{comment}` as a comment, not as part of this value");
    let help =
        "to pass it, write the value as `\"kv '#word'\"`; for a comment, put a space after the `#`";
    Err(Box::new(LocatedProblem::new(span, message, help)))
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

        let start = Marker::new(0, at.line, at.column);
        let end = Marker::new(0, at.line, at.column + token.chars().count().max(1));
        LocatedProblem::new(Span::new(start, end), message, help)
    }

    fn line(&self, number: usize) -> &'t str {
        self.lines.get(number.wrapping_sub(1)).copied().unwrap_or("")
    }

    /// Returns the text from `position` to the end of its line.
    fn after(&self, position: Position) -> &'t str {
        let line = self.line(position.line);
        line.char_indices().nth(position.column).map_or("", |(offset, _)| &line[offset..])
    }

    /// Returns the text that precedes the error on its line.
    fn before(&self) -> &'t str {
        let line = self.line(self.at.line);
        &line[..line.len() - self.after(self.at).len()]
    }

    /// Returns the nearest line number above the error, skipping blank lines and comments.
    fn line_above(&self) -> Option<usize> {
        let is_content = |line: &str| !line.is_empty() && !line.starts_with('#');
        (1..self.at.line).rev().find(|number| is_content(self.line(*number).trim()))
    }

    /// Returns the innermost bracket that is still open at `end`.
    fn open_bracket(&self, end: Position) -> Option<Position> {
        let mut open = Vec::new();
        for (number, line) in (1..).zip(&self.lines) {
            let code = line.split(" #").next().filter(|code| !code.starts_with('#')).unwrap_or("");
            for (column, c) in code.chars().enumerate() {
                let position = Position { line: number, column };
                match c {
                    _ if position >= end => break,
                    '{' | '[' => open.push(position),
                    '}' | ']' => drop(open.pop()),
                    _ => {}
                }
            }
        }
        open.pop()
    }

    /// Finds a Markdown code fence that was copied along with the YAML.
    fn code_fence(&self) -> Option<LocatedProblem> {
        let is_fence = self.after(self.at).starts_with("```");
        is_fence.then(|| self.error(self.at, "this line is a Markdown code fence", "delete it"))
    }

    /// Finds a comment in another language's syntax, such as `//`.
    fn foreign_comment(&self) -> Option<LocatedProblem> {
        let rest = self.after(self.at);
        if !["//", "/*", "--", ";"].into_iter().any(|sign| rest.starts_with(sign)) {
            return None;
        }
        Some(self.error(self.at, "this is not a YAML comment", "start comments with ` # `"))
    }

    /// Finds a line that is indented with a tab.
    fn tab(&self) -> Option<LocatedProblem> {
        let has_tab = |line: &&str| line[..indentation(line)].contains('\t');
        let index = self.lines.iter().take(self.at.line + 1).position(has_tab)?;

        let at = Position { line: index + 1, column: self.lines[index].find('\t')? };
        let help = "indent it with spaces; YAML does not allow tabs there";
        Some(self.error(at, "this line is indented with a tab", help))
    }

    /// Finds an unquoted value that starts with a special YAML character, such as `>` or `*`.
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

    /// Finds a quoted string that's never closed, or that has an invalid escape sequence.
    fn unclosed_quote(&self) -> Option<LocatedProblem> {
        let rest = self.after(self.at);
        let quote = rest.chars().next().filter(|c| ['"', '\''].contains(c))?;
        if !rest[1..].contains(quote) {
            let help = format!("write `{quote}` at the end of the string, or indent its next line");
            return Some(self.error(self.at, "this quote is not closed", help));
        }

        if quote == '"' && rest.contains('\\') {
            let help = "write `\\\\` for a backslash, or use single quotes";
            return Some(self.error(self.at, "this string has an unknown escape sequence", help));
        }
        None
    }

    /// Finds a key without its colon, as in `kill { node: leader }`.
    fn no_colon_before_bracket(&self) -> Option<LocatedProblem> {
        let line = self.line(self.at.line);
        let bracket = line.find(['{', '['])?;
        let before_bracket = line[..bracket].trim_start_matches([' ', '-']);
        let key = before_bracket.trim_end();
        let is_name = key.chars().all(|c| c.is_alphanumeric() || ['-', '_'].contains(&c));
        if key.is_empty() || !is_name {
            return None;
        }

        let at = self.at.with_column(bracket - before_bracket.len());
        let help = format!("write `{key}: {}`", &line[bracket..=bracket]);
        Some(self.error(at, format!("there is no colon after `{key}`"), help))
    }

    /// Finds unbalanced brackets, and mistakes between brackets.
    fn brackets(&self) -> Option<LocatedProblem> {
        match self.open_bracket(self.at) {
            Some(open) => self.unclosed_bracket().or_else(|| self.mistake_in_brackets(open)),
            None => self.extra_bracket(),
        }
    }

    /// Finds a closing bracket that has no matching opening bracket.
    fn extra_bracket(&self) -> Option<LocatedProblem> {
        let extra = self.after(self.at).chars().next().filter(|c| ['}', ']'].contains(c))?;
        Some(self.error(self.at, format!("this `{extra}` is unmatched"), "remove it"))
    }

    /// Finds a bracket that opens at or before the error and is never closed.
    fn unclosed_bracket(&self) -> Option<LocatedProblem> {
        let open = self.open_bracket(Position::END).filter(|open| *open <= self.at)?;
        let [opening, closing] =
            if self.after(open).starts_with('{') { ['{', '}'] } else { ['[', ']'] };

        let help = format!("write `{closing}` after its last entry");
        Some(self.error(open, format!("this `{opening}` is not closed"), help))
    }

    /// Finds too little indentation, an unquoted brace or a missing comma after the bracket at `open`.
    fn mistake_in_brackets(&self, open: Position) -> Option<LocatedProblem> {
        let before = self.before();
        if before.trim().is_empty() && before.len() <= indentation(self.line(open.line)) + 2 {
            let help = format!("indent it further than the key on line {}", open.line);
            return Some(self.error(self.at, "this line is not indented far enough", help));
        }

        match self.after(self.at).chars().next()? {
            '{' | '[' => {
                let up_to_colon = &before[..before.rfind(": ")?];
                let at = self.at.with_column(up_to_colon.chars().count() + 2);
                let help = "put the whole value in quotes";
                Some(self.error(at, "this value has a brace in it", help))
            }
            ':' => {
                let key = last_word(before);
                let at = self.at.with_column(self.at.column.saturating_sub(key.chars().count()));
                let help = format!("write a comma in front of it: `, {key}:`");
                Some(self.error(at, format!("there is no comma before `{key}`"), help))
            }
            _ => None,
        }
    }

    fn is_at_colon(&self) -> bool {
        self.after(self.at).starts_with(':')
    }

    /// Finds a second colon in a line, as in `key: a: b`.
    fn colon_in_value(&self) -> Option<LocatedProblem> {
        if !self.is_at_colon() {
            return None;
        }
        let (key, value) = self.before().split_once(": ")?;

        let word = last_word(value);
        let help = format!("put the value in quotes, or start a new line before `{word}`");
        let at = self.at.with_column(key.chars().count() + 2);
        Some(self.error(at, "this value has a colon in it", help))
    }

    /// Finds a missing colon, or a missing space after a colon, on the error's line or the line
    /// above.
    fn missing_colon(&self) -> Option<LocatedProblem> {
        let above = self.line_above().and_then(|number| self.missing_colon_in(number));
        above.or_else(|| self.missing_colon_in(self.at.line))
    }

    fn missing_colon_in(&self, number: usize) -> Option<LocatedProblem> {
        let line = self.line(number).trim_end();
        let text = line.trim_start_matches([' ', '-']);
        let is_item = line.trim_start().starts_with('-') && !self.is_at_colon();
        let is_key = text.starts_with(char::is_alphabetic) && !is_item;
        if !is_key || text.contains(": ") || text.ends_with(':') {
            return None;
        }

        let (key, value) = text.split_once([':', ' ']).unwrap_or((text, ""));
        let corrected = format!("{key}: {}", value.trim_matches([' ', '=']));
        let help = format!("write `{}`", corrected.trim_end());

        let missing = if text.contains(':') { "space after the colon" } else { "colon" };
        let at = Position { line: number, column: line.len() - text.len() };
        Some(self.error(at, format!("there is no {missing} in this line"), help))
    }

    /// Finds a line or list item that isn't aligned with the previous one.
    fn indentation(&self) -> Option<LocatedProblem> {
        let line = self.line(self.at.line);
        let is_item = |line: &&str| line.trim_start().starts_with("- ");
        let (noun, expected) = if is_item(&line) {
            let mut above = (1..self.at.line).rev().map(|number| self.line(number));
            ("item", indentation(above.find(is_item)?))
        } else {
            let above = self.line(self.line_above()?);
            ("line", above.len() - above.trim_start_matches([' ', '-']).len())
        };

        let got = indentation(line);
        if got == expected || line.trim().is_empty() {
            return None;
        }

        let spaces = units::counted(got as u64, "space");
        let message = format!("this {noun} is indented by {spaces}, the one above by {expected}");
        let help = match expected {
            0 => format!("remove the indentation to align it with the {noun} above"),
            _ => format!("indent it by {expected} to align it with the {noun} above"),
        };
        Some(self.error(self.at.with_column(got), message, help))
    }
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

fn last_word(text: &str) -> &str {
    text.rsplit(' ').next().unwrap_or(text)
}
