//! The errors that all history readers share.

use std::io;

use super::FORMAT_VERSION;

/// Why a history couldn't be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The file has no bytes.
    #[error("the file is empty: expected a history")]
    Empty,
    /// The file ends inside its first line.
    #[error(
        "line 1, column 1: the history is truncated inside its header, so nothing in it can be \
         checked"
    )]
    HeaderCutOff,
    /// The file has an unsupported format version.
    #[error(
        "line 1, column 1: expected a history of version {FORMAT_VERSION}, got version {found}\n  \
         = help: use the release of splitbrain that wrote the history"
    )]
    Version {
        /// The version in the header.
        found: u64,
    },
    /// The format could not be detected.
    #[error(
        "line 1, column 1: not a history: expected a header such as \
         {{\"history\":{FORMAT_VERSION},\"workload\":\"register\",\"nodes\":3}}, a line of \
         jepsen.util, or EDN, got {}",
        describe(found, help)
    )]
    UnknownFormat {
        /// Describes what the file starts with.
        found: String,
        /// Advice on how to fix the error.
        help: Option<&'static str>,
    },
    /// A line is malformed or inconsistent.
    #[error("line {line}, column {column}: {}", describe(what, help))]
    Malformed {
        /// The line number, starting at 1.
        line: u64,
        /// The column in bytes, starting at 1.
        column: u64,
        /// The problem. It may quote the file, so it is escaped and shortened for display.
        what: String,
        /// Advice on how to fix the error.
        help: Option<&'static str>,
    },
    /// The file can be interpreted in two ways.
    #[error("line {line} can be read in two ways: {what}\n  = help: add {flag} {} or {flag} {}", values[0], values[1])]
    Ambiguous {
        /// The line number, starting at 1.
        line: u64,
        /// What's ambiguous about the line.
        what: &'static str,
        /// The flag that resolves the ambiguity.
        flag: &'static str,
        /// The flag's value for each interpretation.
        values: [String; 2],
    },
    /// The file contains only whitespace and comments.
    #[error("the history is empty: expected at least one event")]
    NoEvent,
    /// The caller's options do not fit the history.
    #[error("{}", describe(what, help))]
    Incompatible {
        /// The problem.
        what: String,
        /// Advice on how to fix the error.
        help: Option<&'static str>,
    },
    /// The input could not be read.
    #[error("cannot read the history: {0}")]
    Io(#[from] io::Error),
}

impl HistoryError {
    /// Creates a [`HistoryError::UnknownFormat`] without help.
    pub fn unknown_format(found: impl Into<String>) -> Self {
        HistoryError::UnknownFormat { found: found.into(), help: None }
    }

    /// Creates a [`HistoryError::Malformed`] without help.
    pub fn at_column(line: u64, column: usize, what: String) -> Self {
        HistoryError::Malformed { line, column: column as u64, what, help: None }
    }

    /// Creates a [`HistoryError::Incompatible`] without help.
    pub fn incompatible(what: impl Into<String>) -> Self {
        HistoryError::Incompatible { what: what.into(), help: None }
    }

    /// Adds help to the error. Variants without a `help` field are returned unchanged.
    #[must_use]
    pub fn with_help(mut self, advice: &'static str) -> Self {
        if let HistoryError::UnknownFormat { help, .. }
        | HistoryError::Malformed { help, .. }
        | HistoryError::Incompatible { help, .. } = &mut self
        {
            *help = Some(advice);
        }
        self
    }
}

/// How many characters we show from a long message's start and end. The help counts towards the
/// end. We cut the middle, because it may quote arbitrarily long input.
const SHOWN_FIRST: usize = 400;
const SHOWN_LAST: usize = 200;

/// Formats a message, with its help on a separate line.
fn describe(what: &str, help: &Option<&'static str>) -> String {
    let Some(help) = help else { return on_one_line(what, SHOWN_LAST) };

    let help = format!("= help: {help}");
    let shown_last = SHOWN_LAST.saturating_sub(help.chars().count());
    format!("{}\n  {help}", on_one_line(what, shown_last))
}

/// Escapes control characters and shortens a message, so that quoted input can't look like several
/// errors. A long message keeps its last `shown_last` characters.
fn on_one_line(what: &str, shown_last: usize) -> String {
    let mut shown = String::new();
    for character in what.chars() {
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }

    let count = shown.chars().count();
    if count <= SHOWN_FIRST + shown_last {
        return shown;
    }
    let first: String = shown.chars().take(SHOWN_FIRST).collect();
    let last: String = shown.chars().skip(count - shown_last).collect();
    format!("{first} ... {last}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_input_is_escaped_and_shortened() {
        let quoted = format!("expected a number, got :{}\n\u{7}end", "[".repeat(9000));
        let message = HistoryError::at_column(3, 7, quoted).with_help("write one").to_string();
        assert!(message.starts_with("line 3, column 7: expected a number, got :[[["), "{message}");
        assert!(message.ends_with("[[[\\n\\u{7}end\n  = help: write one"), "{message}");
        assert!(message.len() < 700 && message.lines().count() == 2, "{message}");
    }
}
