//! The errors of all history readers.

use std::io;

use super::FORMAT_VERSION;

/// The reason why a history could not be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The file has no bytes.
    #[error("the file is empty: expected a history")]
    Empty,
    /// The file ends inside its first line.
    #[error(
        "line 1, column 1: the history is cut off inside its header, so nothing in it can be \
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
        with_help(found)
    )]
    UnknownFormat {
        /// A description of the start of the file.
        found: String,
    },
    /// A line is malformed or inconsistent.
    #[error("line {line}, column {column}: {}", with_help(what))]
    Malformed {
        /// Starts at 1.
        line: u64,
        /// In bytes; starts at 1.
        column: u64,
        /// The problem. It may quote the file, so it is escaped and shortened for display.
        what: String,
    },
    /// The file contains only whitespace and comments.
    #[error("the history is empty: expected at least one event")]
    NoEvent,
    /// The caller's options do not fit the history.
    #[error("{}", with_help(what))]
    Incompatible {
        /// The problem.
        what: String,
    },
    /// The input could not be read.
    #[error("cannot read the history: {0}")]
    Io(#[from] io::Error),
}

impl HistoryError {
    pub fn at_column(line: u64, column: usize, what: String) -> Self {
        HistoryError::Malformed { line, column: column as u64, what }
    }
}

/// How many characters of a long message are shown from its start and its end. The expectation is
/// at the start and the help at the end; the quoted input between them can be arbitrarily long.
const SHOWN_FIRST: usize = 400;
const SHOWN_LAST: usize = 200;

/// Formats a message, with its help on a separate line.
fn with_help(what: &str) -> String {
    on_one_line(what).replace("; help: ", "\n  = help: ")
}

/// Escapes control characters and shortens a message, so that quoted input cannot look like several
/// errors.
fn on_one_line(what: &str) -> String {
    let mut shown = String::new();
    for character in what.chars() {
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }

    let count = shown.chars().count();
    if count <= SHOWN_FIRST + SHOWN_LAST {
        return shown;
    }
    let first: String = shown.chars().take(SHOWN_FIRST).collect();
    let last: String = shown.chars().skip(count - SHOWN_LAST).collect();
    format!("{first} ... {last}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_input_is_escaped_and_shortened() {
        let quoted =
            format!("expected a number, got :{}\n\u{7}end; help: write one", "[".repeat(9000));
        let message = HistoryError::at_column(3, 7, quoted).to_string();
        assert!(message.starts_with("line 3, column 7: expected a number, got :[[["), "{message}");
        assert!(message.ends_with("[[[\\n\\u{7}end\n  = help: write one"), "{message}");
        assert!(message.len() < 700 && message.lines().count() == 2, "{message}");
    }
}
