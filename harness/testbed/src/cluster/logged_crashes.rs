//! Searches a stopped cluster's logs for crashes that didn't show up in an exit status.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_results::{logs, secret};
use tokio::task::spawn_blocking;

use super::Cluster;
use crate::interface::Testbed as _;

impl Cluster {
    /// Returns each node's first log line that contains one of the target's `crash` strings. Skips
    /// errors that a disk fault explains.
    pub async fn crashes_in_logs(&self) -> Vec<(NodeId, String)> {
        let mut crashes = Vec::new();
        for node in self.all_processes() {
            if let Some(line) = self.owner(node).first_crash_line(node).await {
                crashes.push((node, secret::masked(line.trim_end())));
            }
        }
        crashes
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
        let shows_crash = move |line: &String| {
            markers.iter().any(|marker| line.contains(marker))
                && !exits.expected().excuses(node, line)
        };
        let paths = logs::LOGS.map(|log| self.directory.node(node).join(log));
        let search = move || paths.iter().flat_map(|log| logs::lines(log, 0)).find(shows_crash);
        spawn_blocking(search).await.expect("the search does not panic")
    }
}
