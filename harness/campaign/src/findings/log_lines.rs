//! Compares logs across runs, to find the lines that only failed runs have.
//!
//! We reduce each line to a pattern that ignores numbers and paths. For example, `panic: no entry
//! 17` and `panic: no entry 123` have the same pattern. If no passing run has that pattern, the
//! line is worth quoting in a finding.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use splitbrain_history::operation::NodeId;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::hash::sha256;
use splitbrain_results::secret;
use splitbrain_targets::LOGS;
use splitbrain_testbed::host::log_tail::{self, is_error};

use crate::campaign::log::Log;
use crate::campaign::trial::{LinePattern, LogLine};

/// How many bytes we read from the end of each log.
const BYTES_MAX: u64 = 256 * 1024;

/// How many leading words make up a line's pattern. Later words are mostly parameters.
const WORDS: usize = 16;

/// How many characters we quote from a line.
const QUOTED_MAX: usize = 300;

/// Returns a line's pattern, which hashes its first words and skips any word that contains a digit
/// or a slash.
pub(super) fn pattern(line: &str) -> LinePattern {
    let is_separator =
        |byte: &u8| matches!(byte, b' ' | b'\t' | b'"' | b',' | b':' | b'=' | b'(' | b')');
    let varies = |byte: &u8| matches!(byte, b'0'..=b'9' | b'/');
    let words = line.as_bytes().split(is_separator);
    let constant = words.filter(|word| !word.is_empty() && !word.iter().any(varies));

    let digest = sha256(constant.take(WORDS).collect::<Vec<_>>().concat());
    LinePattern(u64::from_le_bytes(digest[..8].try_into().expect("these are eight bytes")))
}

/// Returns the patterns that occur in passing runs.
pub(super) fn usual_patterns(log: &Log) -> HashSet<LinePattern> {
    log.trials.iter().flat_map(|trial| &trial.new_patterns).copied().collect()
}

/// Returns a run's lines whose patterns are not `usual`. Errors come first, followed by the most
/// frequent lines.
pub(super) fn unusual(
    run: &RunDirectory,
    nodes: u16,
    usual: &HashSet<LinePattern>,
) -> Vec<LogLine> {
    let mut by_pattern = HashMap::new();
    for node in NodeId::first(nodes) {
        let logs = LOGS.map(|file| log_tail::tail(&run.node(node).join(file), BYTES_MAX));
        let all_lines = logs.iter().flatten().flat_map(|log| log.lines());

        for line in all_lines.filter(|line| is_message(line)) {
            let pattern = pattern(line);
            if !usual.contains(&pattern) {
                let new =
                    || LogLine { pattern, example: format!("{node}: {}", quote(line)), count: 0 };
                by_pattern.entry(pattern).or_insert_with(new).count += 1;
            }
        }
    }

    let mut lines: Vec<LogLine> = by_pattern.into_values().collect();
    lines.sort_by_cached_key(|line| (!is_error(&line.example), Reverse(line.count), line.pattern));
    lines
}

/// Returns whether a line looks like a log message. This is `false` for most stack trace lines.
pub(super) fn is_message(line: &str) -> bool {
    let is_call =
        line.ends_with(')') && line.split('(').next().is_some_and(|name| !name.contains(' '));
    line.contains(' ') && !line.starts_with(char::is_whitespace) && !is_call
}

/// Returns a line for quoting, truncated and with secrets masked.
pub(super) fn quote(line: &str) -> String {
    secret::masked(line.trim()).chars().take(QUOTED_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_paths_do_not_change_the_pattern_of_a_line() {
        let first = pattern("12:00:01 panic: open /tmp/abc/wal: no entry 17 at n1");

        assert_eq!(first, pattern("9:15:59 panic: open /var/x/y/snap: no entry 123456 at n2"));
        assert_ne!(first, pattern("12:00:01 panic: open /tmp/abc/wal: no term 17 at n1"));
    }
}
