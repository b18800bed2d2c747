//! Tracks the page width, and breaks lines that are too long for it.
//!
//! For example, on a 60-column terminal, prose wraps between words, and a long `splitbrain replay`
//! command continues after a backslash so that it can still be pasted. In a file or a pipe, the
//! command stays on one line.
//!
//! The width is a thread-local setting, because nearly every function in `text` needs it.

use std::cell::Cell;

/// The minimum page width. A narrower timeline or table would be useless.
const NARROWEST: usize = 60;

/// The maximum page width. Longer lines are hard to read.
const WIDEST: usize = 120;

/// The extra indentation for a broken line's continuation lines.
const HANGING_INDENT: usize = 4;

/// Ends a command line that continues on the next line.
const CONTINUATION: &str = " \\";

/// Begins each line that quotes another program's output, after the indentation.
pub const QUOTE_MARK: &str = "| ";

thread_local! {
    /// The screen width in columns, or `None` for a file or a pipe.
    static COLUMNS: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Returns the width in columns for prose, tables and timelines.
pub fn width() -> usize {
    COLUMNS.get().map_or(WIDTH, |columns| columns.min(WIDEST))
}

/// Calls `lay_out` with the screen width set to `columns` (at least 60). No line will be wider.
///
/// Pass `None` for a file or a pipe. The page then has [`WIDTH`] columns, and commands and paths
/// stay on one line, so that `grep` finds them.
pub fn with_width<T>(columns: Option<usize>, lay_out: impl FnOnce() -> T) -> T {
    let before = COLUMNS.replace(columns.map(|columns| columns.max(NARROWEST)));
    let text = lay_out();
    COLUMNS.set(before);
    text
}

/// The report width in a file or a pipe. Commands and paths may exceed it.
pub const WIDTH: usize = 100;

/// Wraps `text` to the page width, without breaking words. The first line starts with `first`, and
/// the other lines are indented to match.
pub fn wrapped(first: &str, text: &str) -> Vec<String> {
    wrapped_to(first, text, width())
}

/// Like [`wrapped`], to a given width.
pub fn wrapped_to(first: &str, text: &str, width: usize) -> Vec<String> {
    let indent = " ".repeat(first.chars().count());
    let options = textwrap::Options::new(width)
        .initial_indent(first)
        .subsequent_indent(&indent)
        .word_splitter(textwrap::WordSplitter::NoHyphenation)
        .break_words(false);
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    textwrap::wrap(&text, options).into_iter().map(Into::into).collect()
}

/// Breaks every line in `text` that is wider than the screen. `text` must not contain escape codes.
pub fn fitted(text: &str) -> String {
    text.split('\n').flat_map(fit).collect::<Vec<_>>().join("\n")
}

/// Breaks a line at spaces. Only breaks a word if the word alone is wider than the screen. Each
/// piece of a quoted line keeps its [`QUOTE_MARK`].
pub fn fit(line: &str) -> Vec<String> {
    let Some(limit) = COLUMNS.get() else { return vec![line.to_string()] };
    if length(line.trim_end()) <= limit {
        return vec![line.trim_end().to_string()];
    }

    let blanks = line.len() - line.trim_start_matches(' ').len();
    if let Some(quoted) = line[blanks..].strip_prefix(QUOTE_MARK) {
        let margin = " ".repeat(blanks.min(limit / 2)) + QUOTE_MARK;
        let pieces = break_line(quoted, "", limit - margin.len());
        return pieces.iter().map(|piece| format!("{margin}{piece}")).collect();
    }

    // Indent less rather than break a word, such as a path, that fits on a line of its own.
    let longest = line.split(' ').map(length).filter(|word| *word <= limit).max().unwrap_or(0);
    let indent = " ".repeat((blanks + HANGING_INDENT).min(limit / 2).min(limit - longest));
    break_line(line, &indent, limit)
}

/// Breaks a line into pieces of at most `limit` columns. All but the first start with `indent`.
fn break_line(line: &str, indent: &str, limit: usize) -> Vec<String> {
    let options = textwrap::Options::new(limit)
        .subsequent_indent(indent)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(line, options).into_iter();
    lines.filter(|line| !line.trim().is_empty()).map(Into::into).collect()
}

/// Formats a shell command after a label. If it is too long for the screen, we continue it after a
/// backslash, so that it can still be copied.
pub fn command(label: &str, command: &str) -> Vec<String> {
    let whole = format!("{label}{command}");
    match COLUMNS.get() {
        Some(limit) if length(&whole) > limit => break_command(label, &arguments(command), limit),
        _ => vec![whole],
    }
}

/// Spreads a shell command's arguments over lines of at most `limit` columns. The first line starts
/// with `label`, and every line but the last ends with a backslash.
fn break_command(label: &str, arguments: &[String], limit: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = label.to_string();
    for (index, argument) in arguments.iter().enumerate() {
        // We may break the line after any argument but the last, so leave room for the backslash.
        let is_last = index + 1 == arguments.len();
        let room = if is_last { limit } else { limit - CONTINUATION.len() };

        let separator = if index == 0 { "" } else { " " };
        if index == 0 || length(&line) + separator.len() + length(argument) <= room {
            line = format!("{line}{separator}{argument}");
            continue;
        }

        lines.push(line + CONTINUATION);
        if let Some(spare) = room.checked_sub(length(argument)) {
            // Align the argument with the command's start, if it fits there.
            let indent = if length(label) <= spare { length(label) } else { HANGING_INDENT };
            line = " ".repeat(indent.min(spare)) + argument;
        } else {
            // The argument is longer than a line. The shell only joins its pieces if there is no
            // space between them.
            let mut pieces = pieces(argument, limit - CONTINUATION.len());
            line = pieces.pop().unwrap_or_default();
            lines.extend(pieces.into_iter().map(|piece| piece + "\\"));
        }
    }

    lines.push(line);
    lines
}

/// Splits a command into its arguments as written, keeping their quotes.
fn arguments(command: &str) -> Vec<String> {
    let mut arguments: Vec<String> = Vec::new();
    for word in command.split(' ') {
        match arguments.last_mut() {
            // The previous argument has an unclosed quote, so the space belongs to it.
            Some(open) if shlex::split(open).is_none() => *open = format!("{open} {word}"),
            _ => arguments.push(word.to_string()),
        }
    }
    arguments
}

/// Splits one argument into separately quoted pieces of at most `room` columns.
fn pieces(argument: &str, room: usize) -> Vec<String> {
    let value = shlex::split(argument).map_or_else(|| argument.to_string(), |words| words.concat());
    let mut pieces: Vec<String> = Vec::new();
    for glyph in value.chars() {
        match pieces.last_mut() {
            Some(piece) if length(&quoted(&format!("{piece}{glyph}"))) <= room => {
                piece.push(glyph);
            }
            _ => pieces.push(glyph.to_string()),
        }
    }
    pieces.iter().map(|piece| quoted(piece)).collect()
}

/// Replaces control characters other than line feeds and tabs with spaces. Results may come from
/// someone else, and must not be able to send commands to the reader's terminal.
pub fn without_controls(text: &str) -> String {
    text.replace(is_control, " ")
}

/// Returns whether a terminal would obey a character instead of showing it.
pub fn is_control(glyph: char) -> bool {
    let reorders_text = matches!(glyph, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    reorders_text || (glyph.is_control() && !matches!(glyph, '\n' | '\t'))
}

/// Disarms the text that a CI runner would obey in a job's log. `text` must already be wrapped.
///
/// GitHub's runner obeys `::name` at the start of a line, even after whitespace, so we mark such a
/// line as a quotation. It obeys `##[name]` anywhere, as Azure's does with `##vso[name]`, so we put
/// a space before that bracket.
pub fn without_workflow_commands(text: &str) -> String {
    let mut disarmed = String::new();
    for line in text.split_inclusive('\n') {
        let content = line.trim_start();
        disarmed += &line[..line.len() - content.len()];

        // An IPv6 address such as `::1` is not a command.
        if content.strip_prefix("::").is_some_and(|name| name.starts_with(char::is_alphabetic)) {
            disarmed += QUOTE_MARK;
        }
        disarmed += content;
    }
    disarmed.replace("##[", "## [").replace("##vso[", "##vso [")
}

/// Quotes a path for a shell command.
pub fn quoted(path: &str) -> String {
    shlex::try_quote(path).map_or_else(|_| path.to_string(), Into::into)
}

fn length(text: &str) -> usize {
    text.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_command_fits_and_means_the_same_to_a_shell() {
        for repeats in 0..30 {
            for directory in ["runs/", "My Projects/", "it's/"] {
                let path = quoted(&format!("{}run", directory.repeat(repeats)));
                let whole = format!("splitbrain replay {path} -n 20");
                let lines = with_width(Some(60), || command("  again  ", &whole));
                assert!(lines.iter().all(|line| length(line) <= 60), "{lines:#?}");
                // A shell removes a backslash-newline pair, except between single quotes.
                let is_closed = |line: &String| shlex::split(line.trim_end_matches('\\')).is_some();
                assert!(lines.iter().all(is_closed), "{lines:#?}");
                let copied = lines.join("\n").replacen("  again  ", "", 1).replace("\\\n", "");
                assert_eq!(shlex::split(&copied), shlex::split(&whole), "{copied}");
            }
        }
    }

    #[test]
    fn a_broken_line_fits_and_loses_only_blanks() {
        for (indent, word) in [(0, 5), (10, 58), (2, 61), (70, 3), (4, 200)] {
            let line = format!("{}{}", " ".repeat(indent), vec!["é".repeat(word); 9].join(" "));
            let lines = with_width(Some(60), || fit(&line));
            assert!(lines.iter().all(|line| length(line) <= 60), "{lines:#?}");
            assert_eq!(lines.concat().replace(' ', ""), line.replace(' ', ""));
        }
    }

    #[test]
    fn nothing_is_broken_for_a_file() {
        let long = format!("splitbrain check {}", "runs/".repeat(40));
        assert_eq!(command("", &long), [long.as_str()]);
        assert_eq!(fitted(&long), long);
    }
}
