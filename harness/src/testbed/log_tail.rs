//! What a process wrote last before it ended: the lines of its log that go into the error, so that
//! nobody has to look for a file to learn that a flag was wrong.

use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use splitbrain_reports::record::TargetFailure;

use crate::results::nofollow::{self, Access};

/// Lines that are shown. Most programs say what is wrong in one, and a panic in three.
const LINES: usize = 5;

/// Bytes at the end of the file that are looked at. Some programs print all of their options behind what
/// is wrong.
const BYTES: u64 = 16 * 1024;

/// Words of a line that says what is wrong.
const COMPLAINTS: [&str; 11] = [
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

/// Whether a line says what is wrong.
fn complains(line: &str) -> bool {
    let line = line.to_lowercase();
    COMPLAINTS.iter().any(|complaint| line.contains(complaint))
}

/// The last lines of a file, each indented as those of an error's help are, with the last line before them
/// that complains if none of them does; says so when there are no lines.
pub fn log_tail(log: &Path) -> String {
    quote(&last_lines(log))
}

fn quote(lines: &[String]) -> String {
    match lines {
        [] => "\n  it printed nothing".to_string(),
        _ => lines.iter().map(|line| format!("\n  | {line}")).collect(),
    }
}

fn last_lines(log: &Path) -> Vec<String> {
    let said = crate::results::secret::masked(&tail(log).unwrap_or_default());
    let is_shown = |line: &&str| {
        let line = line.trim_start();
        // Some programs print where in their code they were.
        !line.is_empty() && !line.starts_with("at ") && !line.starts_with("... ")
    };
    let lines: Vec<&str> = said.lines().map(str::trim_end).filter(is_shown).collect();
    let (before, last) = lines.split_at(lines.len().saturating_sub(LINES));
    let complaint = match last.iter().any(|line| complains(line)) {
        true => None,
        false => before.iter().rfind(|line| complains(line)),
    };
    let shown = complaint.into_iter().flat_map(|line| [*line, "..."]).chain(last.iter().copied());
    shown.map(str::to_string).collect()
}

/// The last lines of a node's standard output and standard error, and a help line that names the files.
/// Many programs log to the first and only warn on the second, so neither is enough.
pub fn tail_of_node(folder: &Path) -> String {
    let logs = ["stdout.log", "stderr.log"];
    let has_text =
        |log: &&str| std::fs::metadata(folder.join(log)).is_ok_and(|file| file.len() > 0);
    let (lines, help) = match logs.into_iter().filter(has_text).collect::<Vec<_>>()[..] {
        [] => (log_tail(&folder.join(logs[1])), folder.display().to_string()),
        [only] => (log_tail(&folder.join(only)), folder.join(only).display().to_string()),
        _ => (
            logs.map(|log| format!("\n  {log}:{}", log_tail(&folder.join(log)))).concat(),
            format!("{} and {}", folder.join(logs[0]).display(), logs[1]),
        ),
    };
    format!("{lines}\n  = help: see {help}")
}

/// Describes a failure of a node with the tails of its logs. `note` goes between `summary` and them.
pub fn node_failure(summary: String, note: &str, directory: &Path) -> TargetFailure {
    let lines = ["stdout.log", "stderr.log"].map(|log| last_lines(&directory.join(log))).concat();
    let log_line = lines.iter().rfind(|line| complains(line)).or(lines.last()).cloned();
    TargetFailure { summary, log_line, details: format!("{note}{}", tail_of_node(directory)) }
}

fn tail(log: &Path) -> std::io::Result<String> {
    let mut file = nofollow::open(log, Access::Read)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(BYTES)))?;
    let mut bytes = Vec::new();
    file.take(BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_shown_and_silence_is_said() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("stderr.log");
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
