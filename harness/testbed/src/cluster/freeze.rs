//! Freezes the cluster, so that we can copy every node's data at the same moment.
//!
//! We pause all processes concurrently, so that no node notices that another has stopped
//! responding. The copy contains whatever a node had handed to the kernel, just as after a kill. No
//! fault can start, resume or wipe a node in the meantime.
//!
//! For example, if a fault has paused n2, we pause n1 and n3, copy the data of all three, and
//! resume only n1 and n3.

use anyhow::{Context as _, ensure};
use futures_util::future::join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, TargetFailure};

use super::Cluster;
use crate::host::Signal;
use crate::host::files::{DataChange, DataDir};
use crate::interface::Testbed as _;

/// The most data we copy per node. Copying this much keeps the nodes paused for a quarter of a
/// second.
const BYTES_MAX: u64 = 256 << 20;

/// The result of a freeze.
#[derive(Debug, Default)]
pub struct Frozen {
    /// The nodes whose data was copied.
    pub nodes: Vec<NodeId>,
    /// Why a node's data wasn't copied. Only the first reason is kept.
    pub not: Option<String>,
    /// The cluster's name.
    pub cluster: String,
}

/// The processes involved in a freeze.
#[derive(Default)]
struct FreezePlan {
    /// The running processes, which we must pause.
    running: Vec<NodeId>,
    /// The nodes whose data is copied.
    with_data: Vec<NodeId>,
}

impl Cluster {
    /// Pauses all nodes, copies their data to [`DataDir::Frozen`], and resumes them, even after an
    /// error.
    pub async fn freeze(&self) -> anyhow::Result<Frozen> {
        let _guard = self.starts.activity.write().await;
        let FreezePlan { running, with_data } = self.plan_freeze().await;

        let paused = self.signal_each(&running, Signal::Pause).await;
        let mut frozen = Frozen { cluster: self.topology.token.clone(), ..Frozen::default() };
        for node in with_data {
            match self.copy_data(node).await {
                Ok(()) => frozen.nodes.push(node),
                Err(why) => frozen.not = frozen.not.or(Some(format!("{node}: {why:#}"))),
            }
        }
        let resumed = self.signal_each(&running, Signal::Resume).await;

        // Ignore nodes that exited in the meantime, since they can't write either.
        let mut errors = paused.into_iter().chain(resumed).filter_map(Result::err);
        if let Some(error) = errors.find(|error| !error.is::<TargetFailure>()) {
            return Err(error);
        }

        self.shared.events.emit(Event::Frozen { nodes: frozen.nodes.clone() });
        Ok(frozen)
    }

    async fn plan_freeze(&self) -> FreezePlan {
        let mut plan = FreezePlan::default();
        if !self.host.owns_nodes() {
            return plan;
        }

        for &node in self.topology.nodes.keys() {
            let process = self.host.main_process(node).await;
            if process.is_some_and(|process| !process.is_stopped) {
                plan.running.push(node);
            }

            // A spare that was never started has no data to copy.
            let was_started = process.is_some()
                || node.0 <= self.target.nodes()
                || self.exit(node).await.is_some();
            if was_started && !self.topology.sidecars.contains_key(&node) {
                plan.with_data.push(node);
            }
        }
        plan
    }

    /// Signals processes concurrently, and returns the result for each.
    async fn signal_each(&self, nodes: &[NodeId], signal: Signal) -> Vec<anyhow::Result<()>> {
        let sent: Vec<_> = nodes.iter().map(|node| self.host.signal(*node, signal)).collect();
        join_all(sent).await
    }

    async fn copy_data(&self, node: NodeId) -> anyhow::Result<()> {
        ensure!(
            self.target.description().containers.compose.is_none(),
            "its data is in a container"
        );

        let files = &self.shared.files;
        let bytes = files.list_data(node, DataDir::Live).await?.context("there is no data")?.bytes;
        ensure!(
            bytes <= BYTES_MAX,
            "there are {bytes} bytes of data, but at most {BYTES_MAX} are copied while the nodes are \
             paused"
        );

        files.change_data(node, DataChange::Copy(DataDir::Frozen)).await
    }
}
