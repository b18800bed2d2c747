//! Quotes the end of a log in an error message, so that the user doesn't have to open the file.
//!
//! For example, if a node prints `error: unknown flag --foo` followed by its usage text, we quote
//! the last five lines. None of them looks like an error, so we put the error line in front of
//! them.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use splitbrain_record::{Clue, Diagnostic, TargetFailure};
use splitbrain_results::nofollow::{self, Access};
use splitbrain_results::secret;
use splitbrain_targets::LOGS;

pub use super::crash_cause::is_error;
pub(crate) use super::crash_cause::is_secondary_panic;
use super::crash_cause::{error_line, fatal_line, is_shown};
use super::stack_trace::own_frames;

/// How many lines we quote. Most programs report an error in one line, and a panic takes three.
const LINES: usize = 5;

/// How many bytes we search. Some programs print their whole usage text after the error.
const BYTES: u64 = 16 * 1024;

/// How many bytes we search for a crash's cause. Go can print every goroutine's stack after it.
const CAUSE_BYTES: u64 = 1024 * 1024;

/// Returns the line that most likely explains why the node in `directory` crashed. `written` holds the
/// part of each log that the crashed process wrote.
pub(crate) fn crash_line(directory: &Path, written: [Range<u64>; 2]) -> Option<(String, Clue)> {
    let logs = [0, 1].map(|index| (directory.join(LOGS[index]), written[index].clone()));
    let last_line = |(log, part): &(PathBuf, Range<u64>)| {
        let text = output(log, part.clone(), BYTES);
        Some((text.lines().rfind(|line| is_shown(line))?.to_string(), Clue::LastLine))
    };
    clue_in(&logs).or_else(|| logs.iter().rev().find_map(last_line))
}

fn cause_in(logs: &[(PathBuf, Range<u64>)]) -> Option<String> {
    clue_in(logs).map(|(line, _)| line)
}

/// Returns the line that most likely explains a failure, given the logs and the parts to search. A
/// later log takes precedence.
fn clue_in(logs: &[(PathBuf, Range<u64>)]) -> Option<(String, Clue)> {
    let text = |(log, part): &(PathBuf, Range<u64>), limit| output(log, part.clone(), limit);
    let fatal = logs.iter().rev().find_map(|log| fatal_line(&text(log, CAUSE_BYTES)));
    fatal.map(|line| (line, Clue::Fatal)).or_else(|| {
        let texts: Vec<_> = logs.iter().map(|log| text(log, BYTES)).collect();
        Some((error_line(&texts.join("\n"))?, Clue::Error))
    })
}

/// Returns the innermost frames in the store's own code, for the crash that logged `line`.
pub(crate) fn crash_frames(directory: &Path, line: &str) -> Vec<String> {
    let logs = LOGS.map(|log| tail(&directory.join(log), CAUSE_BYTES).unwrap_or_default());
    let mut frames = logs.iter().map(|log| own_frames(&secret::masked(log), &secret::masked(line)));
    frames.rfind(|frames| !frames.is_empty()).unwrap_or_default()
}

/// Returns a log's last lines, indented to continue an error message. If the line that explains the
/// failure is not among them, we prepend it.
pub fn log_tail(log: &Path) -> String {
    quote(&last_lines(log, 0))
}

fn quote(lines: &[String]) -> String {
    match lines {
        [] => "\n  it printed nothing".to_string(),
        _ => lines.iter().map(|line| format!("\n  | {line}")).collect(),
    }
}

/// Returns the last `limit` bytes of a part of a log.
fn output(log: &Path, part: Range<u64>, limit: u64) -> String {
    secret::masked(&end_of(log, part, limit).unwrap_or_default())
}

/// Returns the lines that [`log_tail`] quotes.
fn last_lines(log: &Path, since: u64) -> Vec<String> {
    let text = output(log, since..u64::MAX, BYTES);
    let lines: Vec<&str> = text.lines().map(str::trim_end).filter(|line| is_shown(line)).collect();
    let last = &lines[lines.len().saturating_sub(LINES)..];

    let mut shown = Vec::new();
    // A Rust panic's cause is joined from two lines, so we only compare its beginning.
    if let Some(cause) = cause_in(&[(log.into(), since..u64::MAX)])
        && !last.iter().any(|line| cause.starts_with(line))
    {
        shown.extend([cause, "...".to_string()]);
    }
    shown.extend(last.iter().map(|line| line.to_string()));
    shown
}

/// The last lines from a node's logs.
#[derive(Clone, Debug)]
pub struct LogTail {
    /// The line that most likely explains a failure.
    pub error_line: Option<String>,
    /// The last lines and a help line that names the files, formatted to end an error message.
    pub quoted: String,
}

impl LogTail {
    /// Reads both logs in a node's directory. We need both, since many programs log to standard
    /// output and only print warnings to standard error. `since` holds the log offsets at which the
    /// latest process started.
    pub fn read(directory: &Path, since: [u64; 2]) -> LogTail {
        let logs = [0, 1].map(|index| (directory.join(LOGS[index]), since[index]));
        let [stdout, stderr] = logs.each_ref().map(|(log, since)| last_lines(log, *since));
        let quoted = quote_logs(directory, &stdout, &stderr).to_string();

        let last_line = stderr.last().or(stdout.last()).cloned();
        let error_line = cause_in(&logs.map(|(log, since)| (log, since..u64::MAX))).or(last_line);
        LogTail { error_line, quoted }
    }

    /// Describes a node failure. `note` goes between `summary` and the quoted lines.
    pub fn failure(self, summary: String, note: &str) -> TargetFailure {
        TargetFailure {
            summary,
            log_line: self.error_line,
            details: format!("{note}{}", self.quoted),
        }
    }
}

/// Quotes the last lines from a node's non-empty logs. The help text points to their files.
fn quote_logs(directory: &Path, stdout: &[String], stderr: &[String]) -> Diagnostic {
    let [stdout_name, stderr_name] = LOGS;
    let see = |path: &Path| format!("see {}", path.display());

    match (stdout, stderr) {
        ([], []) => Diagnostic::new(quote(&[]), see(directory)),
        (_, []) => Diagnostic::new(quote(stdout), see(&directory.join(stdout_name))),
        ([], _) => Diagnostic::new(quote(stderr), see(&directory.join(stderr_name))),
        _ => Diagnostic::new(
            format!("\n  {stdout_name}:{}\n  {stderr_name}:{}", quote(stdout), quote(stderr)),
            format!("{} and {stderr_name}", see(&directory.join(stdout_name))),
        ),
    }
}

/// Returns a file's last `limit` bytes.
pub fn tail(log: &Path, limit: u64) -> std::io::Result<String> {
    end_of(log, 0..u64::MAX, limit)
}

fn end_of(log: &Path, part: Range<u64>, limit: u64) -> std::io::Result<String> {
    read_end(nofollow::open(log, Access::Read)?, part, limit)
}

/// Returns the last `limit` bytes of a part of an open file.
pub(crate) fn read_end(mut file: File, part: Range<u64>, limit: u64) -> std::io::Result<String> {
    let end = part.end.min(file.metadata()?.len());
    let start = part.start.max(end.saturating_sub(limit));
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(end.saturating_sub(start)).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns whether `text` appears in the last 16 MiB of either log in a node's `directory`.
pub fn contains(directory: &Path, text: &str) -> bool {
    let logs = LOGS.map(|log| tail(&directory.join(log), 16 << 20));
    let text = secret::masked(text);
    logs.iter().flatten().any(|log| log.contains(&text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_go_crash_is_found_above_a_long_dump_of_goroutines() {
        let directory = tempfile::tempdir().unwrap();
        let dump = "goroutine 9 [select]:\nruntime.gopark(0x0)\n\t/go/proc.go:398\n".repeat(2_000);
        let cause = "fatal error: concurrent map writes";
        std::fs::write(directory.path().join(LOGS[1]), format!("{cause}\n\n{dump}")).unwrap();

        let tail = LogTail::read(directory.path(), [0, 0]);

        assert_eq!(tail.error_line.as_deref(), Some(cause));
        assert!(tail.quoted.contains(cause), "{}", tail.quoted);
    }

    #[test]
    fn an_earlier_start_does_not_explain_a_crash() {
        let directory = tempfile::tempdir().unwrap();
        let earlier = "fatal error: the disk failed\n";
        let log = format!("{earlier}ERROR the log is corrupt\n");
        std::fs::write(directory.path().join(LOGS[1]), log).unwrap();

        let line = crash_line(directory.path(), [0..0, earlier.len() as u64..u64::MAX]);

        assert_eq!(line, Some(("ERROR the log is corrupt".to_string(), Clue::Error)));
    }

    #[test]
    fn the_tail_has_the_last_lines_and_an_earlier_error() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("stderr.log");
        assert_eq!(log_tail(&log), "\n  it printed nothing");
        let lines: String = (1..=9).map(|number| format!("line {number}\n\n")).collect();
        std::fs::write(&log, lines).unwrap();
        let last = "\n  | line 5\n  | line 6\n  | line 7\n  | line 8\n  | line 9";
        assert_eq!(log_tail(&log), last);
        let options: String = (1..=9).map(|number| format!("  -{number}  an option\n")).collect();
        std::fs::write(&log, format!("start\nkv: Unknown option -x\n{options}")).unwrap();
        assert!(log_tail(&log).starts_with("\n  | kv: Unknown option -x\n  | ...\n  |   -5"));
        std::fs::write(&log, "Error: no data\n\tat Main.main(Main.java:7)\n\t... 4 more\n")
            .unwrap();
        assert_eq!(log_tail(&log), "\n  | Error: no data");
        std::fs::write(&log, "x".repeat(20_000)).unwrap();
        assert_eq!(log_tail(&log).len(), "\n  | ".len() + BYTES as usize);
    }
}
