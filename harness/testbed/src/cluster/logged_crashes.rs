//! Searches a stopped cluster's logs for crashes that didn't show up in an exit status.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_results::{logs, secret};
use tokio::task::spawn_blocking;

use super::Cluster;

impl Cluster {
    /// Returns each node's first log line that contains one of the target's `crash` strings. Skips
    /// errors that a disk fault explains.
    pub async fn crashes_in_logs(&self) -> Vec<(NodeId, String)> {
        let mut crashes = Vec::new();
        for node in self.layout.processes.clone() {
            if let Some(line) = self.owner(node).first_crash_line(node).await {
                crashes.push((node, secret::masked(line.trim_end())));
            }
        }
        crashes
    }

    /// Returns where the output of one of a process's starts, counting from 1, begins in its logs.
    pub fn log_offsets_at(&self, node: NodeId, start: usize) -> [u64; 2] {
        self.owner(node).topology.nodes[&node].log_offsets_at(start)
    }

    /// Returns which of a process's starts logged `text`, counting from 1.
    pub async fn starts_that_logged(&self, node: NodeId, text: &str) -> BTreeSet<usize> {
        let topology = self.owner(node).topology.clone();
        let text = text.to_string();
        let search = move || topology.nodes[&node].starts_that_logged(&text);
        spawn_blocking(search).await.expect("the search does not panic")
    }

    async fn first_crash_line(&self, node: NodeId) -> Option<String> {
        let mut markers = self.target.description().launch.crash.clone();
        markers.extend(self.exits.expected().hidden_crash_marker(node).map(String::from));
        if markers.is_empty() {
            return None;
        }

        let exits = self.exits.clone();
        let paths = logs::LOGS.map(|log| self.shared.directory.node(node).join(log));
        let search = move || {
            let lines = paths.iter().flat_map(|log| logs::lines(log, 0));
            first_crash(lines, &markers, |error| exits.expected().excuses(node, error))
        };
        spawn_blocking(search).await.expect("the search does not panic")
    }
}

/// Returns the first line with one of the `markers`, unless its error `is_excused`.
fn first_crash(
    mut lines: impl Iterator<Item = String>,
    markers: &[String],
    is_excused: impl Fn(&str) -> bool,
) -> Option<String> {
    while let Some(line) = lines.find(|line| markers.iter().any(|marker| line.contains(marker))) {
        // After Python's "Traceback" and Rust's "panicked at", the next line that isn't indented
        // names the error.
        let is_heading = line.trim_end().ends_with(':');
        let error = if is_heading { lines.find(|line| !line.starts_with(' ')) } else { None };

        if !is_excused(error.as_ref().unwrap_or(&line)) {
            return Some(line);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_traceback_is_judged_by_its_exception() {
        let traceback =
            |error| format!("Traceback (most recent call last):\n  File \"a.py\"\n{error}\n");
        let is_crash = |log: String| {
            let lines = log.lines().map(String::from);
            first_crash(lines, &["Traceback".into()], |error| error.contains("Errno 5")).is_some()
        };

        assert!(!is_crash(traceback("OSError: [Errno 5]")));
        assert!(is_crash(traceback("OSError: [Errno 5]") + &traceback("KeyError: 7")));
    }
}
