//! Brings a node back once its disk has healed.
//!
//! After an I/O error, a store can no longer tell what its files contain, so a good one stops. For
//! example, one store aborts after a failed sync, and another keeps running but closes its port. An
//! operator would restart both, and so do we. A follower has stopped in the same way if it
//! responds, but stores no more entries. A node that hangs without a response is left alone, so that it
//! fails the run.

use std::time::{Duration, Instant};

use anyhow::bail;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_record::log_line::disk_error_in;
use splitbrain_results::logs;
use splitbrain_targets::{Membership, Position};

use super::Cluster;
use super::control::EXIT_GRACE;
use super::refusals::is_prompt;
use crate::host::{POLL_INTERVAL, Signal};
use crate::interface::Testbed as _;

/// How long a node may go on refusing after its disk has healed, before we restart it.
const PATIENCE: Duration = Duration::from_secs(2);

/// How many characters of a node's message we quote.
const QUOTED_MAX: usize = 160;

impl Cluster {
    /// Implements [`NodeChange::ExpectExit`](crate::NodeChange::ExpectExit).
    pub(super) async fn expect_exit(&self, node: NodeId) {
        let pid = self.process(node).await.map(|process| process.pid);
        self.exits.expected().begin(node, pid);
        self.refusals.watch(node, self.leads(node));
    }

    /// Implements [`NodeChange::Revive`](crate::NodeChange::Revive).
    pub(super) async fn revive(&self, node: NodeId) -> anyhow::Result<()> {
        let healed = Instant::now();
        let had_failing_disk = self.exits.expected().may_stop_safely(node);
        if self.host.exit_status(node, EXIT_GRACE).await.is_some() {
            self.start_after_exit(node).await?;
        } else if let Some(how) = self.has_stopped(node, healed).await? {
            self.record_safe_stop(node, how.to_string()).await;
            self.signal(node, Signal::Kill).await?;
            self.start_node(node).await?;
        }

        // The fault may still bring the node down one more time. On a healed disk, any further exit
        // is a crash.
        if !self.wait_until_ready(node).await? {
            self.start_after_exit(node).await?;
            if had_failing_disk {
                self.exits.expected().end(node);
            }
            if !self.wait_until_ready(node).await? {
                let tail = self.latest_output(node).await;
                bail!(tail.failure(format!("{node} crashes on every restart"), ""));
            }
        }

        self.exits.expected().end(node);
        Ok(())
    }

    /// Starts a node that has exited by itself. If that was a safe stop, records it first.
    pub(super) async fn start_after_exit(&self, node: NodeId) -> anyhow::Result<()> {
        let safe_stop = self.exits.expected().safe_stop(node);
        if let Some(status) = safe_stop {
            self.record_safe_stop(node, format!("stopped ({status})")).await;
        }
        self.start_node(node).await
    }

    /// Says how a process that met the failing disk has stopped working, although it is still running.
    async fn has_stopped(&self, node: NodeId, healed: Instant) -> anyhow::Result<Option<&str>> {
        if self.keeps_refusing(node, healed).await? {
            return Ok(Some("refused requests"));
        }
        Ok(self.stays_behind(node, healed).await.then_some("stopped replicating"))
    }

    /// Returns whether a node that has logged a disk error stays at one position behind its leader.
    async fn stays_behind(&self, node: NodeId, healed: Instant) -> bool {
        let position_if_behind = || {
            let status = self.status().borrow().clone();
            let mut positions = status.groups().into_iter().filter_map(|group| {
                let Position::Log { applied, .. } = status.replica(node, group)?.position else {
                    return None;
                };
                (applied < status.authoritative_commit_index(group)?).then_some((group, applied))
            });
            positions.next()
        };

        let first = position_if_behind();
        if first.is_none() || self.logged_disk_error(node).await.is_none() {
            return false;
        }
        while self.is_running_victim(node).await && position_if_behind() == first {
            if healed.elapsed() >= PATIENCE {
                return true;
            }
            tokio::time::sleep(5 * POLL_INTERVAL).await;
        }
        false
    }

    /// Returns whether the process that met the failing disk still refuses its readiness check or its
    /// writes, some time after the disk has `healed`.
    async fn keeps_refusing(&self, node: NodeId, healed: Instant) -> anyhow::Result<bool> {
        while self.is_running_victim(node).await {
            let asked = Instant::now();
            let is_ready = self.is_ready(node).await;
            let is_overdue = asked >= healed + PATIENCE;

            if is_ready {
                let Some(refused) = self.refusals.latest(node, self.leads(node)) else { break };
                if is_overdue {
                    return Ok(refused >= healed);
                }
            } else if is_overdue && is_prompt(asked.elapsed(), self.layout.timeouts.status) {
                return Ok(true);
            } else if healed.elapsed() >= self.layout.timeouts.start {
                return Err(self.did_not_respond(node).await);
            }
            tokio::time::sleep(5 * POLL_INTERVAL).await;
        }
        Ok(false)
    }

    async fn is_running_victim(&self, node: NodeId) -> bool {
        let may_stop = self.exits.expected().may_stop_safely(node);
        may_stop
            && self.membership(node) == Membership::Member
            && self.process(node).await.is_some()
    }

    fn leads(&self, node: NodeId) -> bool {
        !self.status().borrow().led_by(node).is_empty()
    }

    /// Returns the first disk error that a node's latest process has logged.
    async fn logged_disk_error(&self, node: NodeId) -> Option<String> {
        let folder = self.shared.directory.node(node);
        let offsets = self.topology.nodes[&node].log_offsets();
        let search = move || {
            let own_logs = logs::LOGS.iter().zip(offsets);
            let mut lines = own_logs.flat_map(|(log, since)| logs::lines(&folder.join(log), since));

            // The path would crowd out the message, and differ from test to test.
            let path = format!("{}/", std::path::absolute(&folder).ok()?.display());
            lines.find_map(|line| up_to_disk_error(&line.replace(&path, "")))
        };
        tokio::task::spawn_blocking(search).await.expect("the search does not panic")
    }

    async fn record_safe_stop(&self, node: NodeId, how: String) {
        let mut line = self.logged_disk_error(node).await;
        if line.is_none() {
            let last_error = self.latest_output(node).await.error_line;
            line = last_error.map(|line| logs::printable(&line, QUOTED_MAX));
        }
        self.shared.events.emit(Event::SafeStop { node, how, line });
    }
}

/// Returns the part of a log line that ends with a disk error's name, if it has one. A structured
/// log's line is long, and its message comes last.
fn up_to_disk_error(line: &str) -> Option<String> {
    let end = disk_error_in(line)?;
    let text = logs::printable(line[..end].trim_start(), usize::MAX);

    let excess = text.chars().count().saturating_sub(QUOTED_MAX);
    let ellipsis = if excess > 0 { "..." } else { "" };
    Some(ellipsis.chars().chain(text.chars().skip(excess)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_is_quoted_up_to_its_disk_error() {
        let line = format!("{} fsync: Input/output error, code 5", "x".repeat(500));
        let quoted = up_to_disk_error(&line).unwrap();

        assert!(quoted.starts_with("...x") && quoted.ends_with("fsync: Input/output error"));
        assert_eq!(quoted.len(), QUOTED_MAX + 3);
        assert_eq!(up_to_disk_error("shutting down"), None);
    }
}
