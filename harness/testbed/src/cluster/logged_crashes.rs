//! Reads the reports of crashes and panics in the nodes' logs. The judge decides what they mean.
//!
//! For example, if a thread panics and its process lives on, only the log shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_record::log_line::{MEMORY_ERRORS, is_memory_error, template};
use splitbrain_results::{log_cap, logs, secret};
use splitbrain_targets::Target;
use splitbrain_targets::description::Description;
use tokio::task::spawn_blocking;

use super::Cluster;
use crate::host::log_tail;

/// How Rust, Python, Java and Go begin the report of a panic or an uncaught exception.
const RUNTIME_REPORTS: [&str; 5] = [
    "panicked at ",
    "Traceback (most recent call last):",
    "Exception in thread ",
    "panic: ",
    "panic serving ",
];

/// How Python says that the next traceback belongs to the same failure as the one before.
const CHAINED: [&str; 2] =
    ["During handling of the above exception", "The above exception was the direct cause"];

/// How many lines one report may span. Within them, a different marker does not begin a new report.
const REPORT_LINES: usize = 50;

/// How many distinct reports we keep from one log, of those that a `crash` string matches and of the others.
const REPORTS_MAX: usize = 100;

/// How many characters of a log line we keep in an event. The event reader rejects very long lines.
const LINE_MAX: usize = 2_000;

/// One report in a log.
#[derive(Debug, PartialEq, Eq)]
struct Report {
    /// Where it begins in the log.
    offset: u64,
    error: String,
    /// Whether one of the target's `crash` strings matched, or the report is about corrupted memory.
    is_listed: bool,
}

/// How far [`Cluster::has_new_crash_line`] has read each process's logs.
#[derive(Default)]
pub struct LogPositions(BTreeMap<NodeId, [u64; 2]>);

/// Keeps the cap on the logs from dropping a report that we will look for. Call this before the
/// target's first process starts.
pub fn keep_reports(target: &Target) {
    RUNTIME_REPORTS.into_iter().chain(MEMORY_ERRORS).for_each(log_cap::keep_lines_with);
    target.description().launch.crash.iter().for_each(|marker| log_cap::keep_lines_with(marker));
    target.services().values().for_each(|service| keep_reports(service));
}

/// Returns a target's `crash` strings as they would appear in a log, which is masked.
fn crash_strings(target: &Target) -> Vec<String> {
    target.description().launch.crash.iter().map(|marker| secret::masked(marker)).collect()
}

impl Cluster {
    /// Returns an [`Event::CrashLogged`] for each distinct report in the logs so far.
    pub async fn crashes_in_logs(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for node in self.layout.processes.clone() {
            let owner = self.owner(node);
            let listed = crash_strings(&owner.target);
            let (topology, folder) = (owner.topology.clone(), self.shared.directory.node(node));

            let search = move || {
                let mut events = Vec::new();
                for (index, log) in logs::LOGS.iter().enumerate() {
                    let start_at = |offset| topology.nodes[&node].start_at(index, offset);
                    let reports = reports(logs::byte_lines(&folder.join(log), 0), &listed);
                    let distinct = distinct(reports, start_at).into_iter();
                    events.extend(
                        distinct
                            .map(|report| event(node, start_at(report.offset), &report, &folder)),
                    );
                }
                events
            };
            events.extend(spawn_blocking(search).await.expect("the search does not panic"));
        }
        events
    }

    /// Returns the description of the cluster's target, which says what to look for in its logs.
    pub fn description(&self) -> &Description {
        self.target.description()
    }

    /// Returns whether a process has logged one of its `crash` strings since the last call.
    pub fn has_new_crash_line(&self, read: &mut LogPositions) -> bool {
        let mut is_found = false;
        for node in self.layout.processes.clone() {
            let listed = crash_strings(&self.owner(node).target);
            if listed.is_empty() {
                continue;
            }

            for (log, offset) in logs::LOGS.iter().zip(read.0.entry(node).or_default()) {
                let log = self.shared.directory.node(node).join(log);
                // Stop at the current end, so that a fast writer can't keep us here.
                let end = log.metadata().map_or(0, |file| file.len());
                while *offset < end {
                    let added = logs::next_chunk(&log, *offset);
                    if added.is_empty() {
                        break;
                    }

                    *offset += added.len() as u64;
                    let added = String::from_utf8_lossy(&added);
                    is_found |= listed.iter().any(|marker| added.contains(marker));
                }
            }
        }
        is_found
    }

    /// Returns an [`Event::CrashCause`] for one of a process's starts, if its log has a likely line. Other
    /// starts don't count, since they may have stopped for another reason.
    pub fn crash_cause(&self, node: NodeId, start: Option<usize>) -> Option<Event> {
        let written = self.owner(node).topology.nodes[&node].log_ranges(start.unwrap_or(1));
        let folder = self.shared.directory.node(node);

        let (line, clue) = log_tail::crash_line(&folder, written)?;
        let frames = log_tail::crash_frames(&folder, &line);
        let line = logs::printable(&line, LINE_MAX);
        Some(Event::CrashCause { node, start, line, frames, clue })
    }

    /// Returns which of a process's starts logged `text`, counting from 1.
    pub async fn starts_that_logged(&self, node: NodeId, text: &str) -> BTreeSet<usize> {
        let topology = self.owner(node).topology.clone();
        let text = text.to_string();
        let search = move || topology.nodes[&node].starts_that_logged(&text);
        spawn_blocking(search).await.expect("the search does not panic")
    }
}

fn event(node: NodeId, start: Option<usize>, report: &Report, folder: &Path) -> Event {
    let line = secret::masked(&report.error);
    // Finding the frames means reading the log again.
    let frames = if report.is_listed { log_tail::crash_frames(folder, &line) } else { Vec::new() };
    let line = logs::printable(&line, LINE_MAX);
    Event::CrashLogged { node, start, line, frames, is_listed: report.is_listed }
}

/// Leaves out the reports that a process has made before.
fn distinct(mut reports: Vec<Report>, start_at: impl Fn(u64) -> Option<usize>) -> Vec<Report> {
    let mut seen = [BTreeSet::new(), BTreeSet::new()];
    reports.retain(|report| {
        let seen = &mut seen[usize::from(report.is_listed)];
        seen.len() < REPORTS_MAX && seen.insert((start_at(report.offset), template(&report.error)))
    });
    reports
}

/// Returns the reports in a log's lines.
fn reports(lines: impl Iterator<Item = Vec<u8>>, listed: &[String]) -> Vec<Report> {
    let mut next_offset = 0;
    let mut lines = lines.enumerate().map(|(number, bytes)| {
        let offset = next_offset;
        next_offset += bytes.len() as u64;
        (number, offset, String::from_utf8_lossy(&bytes).trim_end().to_string())
    });

    let mut reports: Vec<Report> = Vec::new();
    let mut latest: Option<(usize, &str)> = None;
    let mut is_chained = false;
    while let Some((number, offset, line)) = lines.next() {
        is_chained |= CHAINED.iter().any(|text| line.starts_with(text));
        if is_memory_error(&line) {
            reports.push(Report { offset, error: line, is_listed: true });
            latest = Some((number, ""));
            continue;
        }

        let own = listed.iter().map(String::as_str).find(|marker| line.contains(marker));
        let Some(marker) = own.or(RUNTIME_REPORTS.into_iter().find(|marker| line.contains(marker)))
        else {
            continue;
        };

        // After Python's "Traceback" and Rust's "panicked at", the next line that isn't indented
        // names the error.
        let is_heading = line.ends_with(':');
        let next = is_heading.then(|| lines.find(|(.., next)| !next.starts_with(' '))).flatten();
        let error = match next {
            Some((.., error)) if line.starts_with("Traceback (") => error,
            Some((.., error)) => format!("{line} {error}"),
            None => line,
        };

        let is_listed = own.is_some() || listed.iter().any(|marker| error.contains(marker));
        let is_near =
            latest.is_some_and(|(first, other)| other != marker && number < first + REPORT_LINES);
        match reports.last_mut() {
            Some(report) if std::mem::take(&mut is_chained) && (is_listed || !report.is_listed) => {
                *report = Report { offset, error, is_listed };
            }
            Some(report)
                if report.is_listed && (is_near || log_tail::is_secondary_panic(&error)) => {}
            _ => {
                reports.push(Report { offset, error, is_listed });
                latest = Some((number, marker));
            }
        }
    }
    reports
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(log: &str, listed: &[&str]) -> Vec<(String, bool)> {
        let listed: Vec<String> = listed.iter().map(ToString::to_string).collect();
        let lines = log.split_inclusive('\n').map(|line| line.as_bytes().to_vec());
        reports(lines, &listed).into_iter().map(|report| (report.error, report.is_listed)).collect()
    }

    fn traceback(error: &str) -> String {
        format!("Traceback (most recent call last):\n  File \"a.py\"\n{error}\n")
    }

    #[test]
    fn each_traceback_is_reported_with_its_exception() {
        let log = traceback("OSError: [Errno 5]") + &traceback("KeyError: 7");

        let expected = ["OSError: [Errno 5]", "KeyError: 7"];
        assert_eq!(errors(&log, &["Traceback"]), expected.map(|error| (error.to_string(), true)));
        assert_eq!(
            errors(&log, &["KeyError"])
                .into_iter()
                .map(|(_, is_listed)| is_listed)
                .collect::<Vec<_>>(),
            [false, true]
        );
    }

    #[test]
    fn the_lines_of_one_crash_are_one_report() {
        let go = "panic: runtime error: nil\n[signal SIGSEGV: segmentation violation]\n";
        assert_eq!(
            errors(go, &["panic:", "SIGSEGV"]),
            [("panic: runtime error: nil".into(), true)]
        );

        let chained = traceback("KeyError: 7")
            + "\nDuring handling of the above exception, another\n\n"
            + &traceback("ValueError");
        assert_eq!(errors(&chained, &["Traceback"]), [("ValueError".into(), true)]);
    }
}
