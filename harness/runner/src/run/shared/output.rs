//! Shortens the output of a user's command for an event.

use splitbrain_results::logs;

/// How many output lines an event keeps, and how many characters per line.
const LINES_MAX: usize = 20;

const LINE_LENGTH_MAX: usize = 300;

/// Returns a command's last output lines, without terminal control characters.
pub(crate) fn last_lines(output: &str) -> Vec<String> {
    let line = |line: &str| logs::printable(line, LINE_LENGTH_MAX);
    let mut lines: Vec<String> = output.lines().rev().take(LINES_MAX).map(line).collect();
    lines.reverse();
    lines
}
