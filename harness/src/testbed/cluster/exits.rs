//! Processes of a run's cluster that ended: what is written down of each, and which of them nobody
//! asked to.

use std::sync::Arc;

use splitbrain_reports::record::{Event, ExitCause, ProcessChange, TargetFailure};
use splitbrain_workloads::operation::NodeId;
use tokio::sync::watch;

use super::Cluster;
use crate::testbed::Testbed as _;
use crate::testbed::events::EventLog;
use crate::testbed::expected_exits::Tolerance;
use crate::testbed::host::local::ExitStatus;
use crate::testbed::host::local::process::{Exit, Owner, Process};
use crate::testbed::log_tail::node_failure;

impl Cluster {
    /// Whether a node that we started has ended. After the last heal nothing starts it again.
    pub fn has_ended(&self, node: NodeId) -> bool {
        !self.is_elsewhere() && self.process(node).is_none()
    }

    /// Waits until one of them has ended without our doing, and says so in the words of an error,
    /// with what the process wrote last.
    pub async fn unasked_end(&self) -> String {
        let mut ends = self.ends.subscribe();
        let ended = match ends.wait_for(|ends| ends.iter().any(is_unasked)).await {
            Ok(ends) => ends.iter().find(|exit| is_unasked(exit)).cloned(),
            Err(_) => None,
        };
        match ended {
            Some(exit) => {
                self.ended_by_itself(exit.owner, exit.status, "before it was ready").to_string()
            }
            // The sender is the cluster's own, and lives as long.
            None => std::future::pending().await,
        }
    }

    /// The error of a process that ended though nobody asked it to.
    pub(super) fn ended_by_itself(
        &self,
        owner: Owner,
        status: ExitStatus,
        when: &str,
    ) -> TargetFailure {
        let Owner::Node(node) = owner else {
            return TargetFailure::new(format!("{owner} ended ({status}) {when}"));
        };
        let (folder, program) = (self.directory.node(node), self.program_of(node));
        let summary =
            format!("{owner} ended by itself ({status}) {when}; it was {}", program.display());
        node_failure(summary, "", &folder)
    }

    /// Writes down what became of a process.
    pub(super) fn changed(&self, process: &Process, change: ProcessChange) {
        if let Owner::Node(node) = process.owner() {
            self.events.emit(Event::Process { node, pid: process.pid(), change });
        }
    }
}

/// Whether nobody asked for this end, and no fault explains it.
fn is_unasked(exit: &Exit) -> bool {
    !matches!(exit.cause, ExitCause::Requested | ExitCause::Fault)
}

/// Writes down the end of a process, as it is to be judged.
pub(super) fn write_down(
    events: Arc<EventLog>,
    ends: Arc<watch::Sender<Vec<Exit>>>,
    tolerance: Arc<Tolerance>,
) -> impl FnMut(Exit) + Send + 'static {
    move |exit| {
        // Whoever ran a command waits for its end.
        let Owner::Node(node) = exit.owner else { return };
        let exit = tolerance.judge(exit);
        let change = ProcessChange::Exited { status: exit.status.to_string(), cause: exit.cause };
        events.emit(Event::Process { node, pid: exit.pid, change });
        ends.send_modify(|ends| ends.push(exit));
    }
}
