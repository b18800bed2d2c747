//! Quotes the end of a log in an error message, so that the user doesn't have to open the file.
//!
//! For example, if a node prints `error: unknown flag --foo` followed by its usage text, we quote
//! the last five lines. None of them looks like an error, so we put the error line in front of
//! them.

use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use splitbrain_record::{Diagnostic, TargetFailure};
use splitbrain_results::nofollow::{self, Access};
use splitbrain_results::secret;
use splitbrain_targets::LOGS;

use super::stack_trace::own_frames;

/// How many lines we quote. Most programs report an error in one line, and a panic takes three.
const LINES: usize = 5;

/// How many bytes we search. Some programs print their whole usage text after the error.
const BYTES: u64 = 16 * 1024;

/// Substrings that mark a line as an error message.
const ERROR_MARKERS: [&str; 11] = [
    "error",
    "fatal",
    "panic",
    "invalid",
    "unknown",
    "unrecognized",
    "unexpected",
    "not defined",
    "cannot",
    "failed",
    "denied",
];

/// Substrings that mark a program's dying message. None of them appears in its stack frames.
const FATAL_MARKERS: [&str; 7] =
    ["panic: ", "fatal error: ", "panicked at ", "\"panic\"", "\"fatal\"", "[ftl]", "[fatal]"];

/// Returns the last fatal error message in `text`.
pub fn fatal_line(text: &str) -> Option<String> {
    let is_fatal =
        |line: &&str| FATAL_MARKERS.iter().any(|marker| line.to_lowercase().contains(marker));
    let lines: Vec<&str> = text.lines().collect();
    let index = lines.iter().rposition(is_fatal)?;

    // Rust prints a panic's location on one line, and its message on the next.
    let count = if lines[index].ends_with(':') { 2 } else { 1 };
    Some(lines[index..].iter().take(count).copied().collect::<Vec<_>>().join(" "))
}

/// Returns the line that most likely explains why the node in `directory` crashed. We search far
/// back, because the node may have restarted since. `is_routine` recognizes errors that a healthy
/// node also logs.
pub fn crash_line(directory: &Path, is_routine: impl Fn(&str) -> bool) -> Option<String> {
    let fatal = |file: &&str| fatal_line(&tail(&directory.join(file), 16 * BYTES).ok()?);
    let last_error = || {
        let text = LOGS.map(|log| output_since(&directory.join(log), 0)).join("\n");
        let errors =
            text.lines().filter(|line| is_shown(line) && is_error(line) && !is_routine(line));
        let errors: Vec<_> = errors.map(String::from).collect();
        most_telling(&errors[errors.len().saturating_sub(LINES)..]).cloned()
    };
    LOGS.iter().rev().find_map(fatal).or_else(last_error)
}

/// Returns the innermost frames in the store's own code, for the crash that logged `line`.
pub fn crash_frames(directory: &Path, line: &str) -> Vec<String> {
    let logs = LOGS.map(|log| tail(&directory.join(log), 16 * BYTES).unwrap_or_default());
    let mut frames = logs.iter().map(|log| own_frames(&secret::masked(log), &secret::masked(line)));
    frames.rfind(|frames| !frames.is_empty()).unwrap_or_default()
}

/// Returns whether a line looks like an error message.
pub fn is_error(line: &str) -> bool {
    let lowercase = line.to_lowercase();
    is_exception(line) || ERROR_MARKERS.iter().any(|error| lowercase.contains(error))
}

/// Returns a log's last lines, indented to continue an error message. If none of them looks like an
/// error, we prepend the most recent line that does.
pub fn log_tail(log: &Path) -> String {
    quote(&last_lines(&output_since(log, 0)))
}

fn quote(lines: &[String]) -> String {
    match lines {
        [] => "\n  it printed nothing".to_string(),
        _ => lines.iter().map(|line| format!("\n  | {line}")).collect(),
    }
}

/// Returns the tail of what was written to a log since the offset `since`.
fn output_since(log: &Path, since: u64) -> String {
    let added = log.metadata().map_or(0, |file| file.len().saturating_sub(since));
    secret::masked(&tail(log, added.min(BYTES)).unwrap_or_default())
}

/// Returns the lines that [`log_tail`] quotes.
fn last_lines(text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().map(str::trim_end).filter(|line| is_shown(line)).collect();
    let (before, last) = lines.split_at(lines.len().saturating_sub(LINES));

    let mut shown: Vec<&str> = Vec::new();
    if !last.iter().any(|line| is_error(line))
        && let Some(error) = before.iter().rfind(|line| is_error(line))
    {
        shown.extend([*error, "..."]);
    }
    shown.extend(last.iter().copied());
    shown.into_iter().map(str::to_string).collect()
}

/// Returns whether a line is worth showing: it is neither empty nor a stack frame.
fn is_shown(line: &str) -> bool {
    let line = line.trim_start();
    !line.is_empty() && !line.starts_with("at ") && !line.starts_with("... ")
}

/// Returns the line that most likely explains a failure. We prefer an exception, because programs
/// often follow it with a generic error that is the same for every cause.
fn most_telling(lines: &[String]) -> Option<&String> {
    let exception = lines.iter().rfind(|line| is_exception(line));
    exception.or_else(|| lines.iter().rfind(|line| is_error(line))).or(lines.last())
}

/// Returns whether a line starts with an exception name, as Java and Python print it.
fn is_exception(line: &str) -> bool {
    let line = line.strip_prefix("Caused by: ").unwrap_or(line);
    let name = line.split_once(": ").map_or(line, |(name, _)| name);
    !name.contains(' ') && (name.ends_with("Exception") || name.ends_with("Error"))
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
        let texts = [0, 1].map(|index| output_since(&directory.join(LOGS[index]), since[index]));
        let stdout = last_lines(&texts[0]);
        let stderr = last_lines(&texts[1]);
        let quoted = quote_logs(directory, &stdout, &stderr).to_string();

        let lines = [stdout, stderr].concat();
        let fatal = fatal_line(&texts.join("\n"));
        let error_line = fatal.or_else(|| most_telling(&lines).cloned());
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
    let mut file = nofollow::open(log, Access::Read)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(limit)))?;
    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns whether `text` appears in the last 16 MiB of either log in a node's `directory`.
pub fn contains(directory: &Path, text: &str) -> bool {
    let logs = LOGS.map(|log| tail(&directory.join(log), 16 << 20));
    logs.iter().flatten().any(|log| log.contains(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_of_an_exception_explains_more_than_a_later_error() {
        let lines = [
            "java.lang.RuntimeException: Unable to run the server",
            "Caused by: java.io.IOException: No snapshot found",
            "[main] ERROR Exiting with code 1",
        ];
        let lines = lines.map(String::from);

        assert_eq!(most_telling(&lines), Some(&lines[1]));
        assert!(is_error(&lines[1]));
        assert_eq!(most_telling(&lines[2..]), Some(&lines[2]));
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
