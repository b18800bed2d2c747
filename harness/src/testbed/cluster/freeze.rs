//! Freezes the cluster to copy the data of all nodes at one moment.
//!
//! All processes are paused concurrently, so that no node reacts to the silence of another. The copy has
//! what a node had handed to the kernel, as after a kill. No fault can start, resume or wipe a node
//! meanwhile, and nodes that a fault has paused stay paused afterwards.

use anyhow::{Context as _, ensure};
use futures_util::future::join_all;
use splitbrain_reports::record::{Event, TargetFailure};
use splitbrain_workloads::operation::NodeId;

use super::Cluster;
use crate::testbed::host::Signal;
use crate::testbed::host::files::{DataChange, DataDir};
use crate::testbed::interface::Testbed as _;

/// The most data that is copied per node. This much keeps the nodes paused for a quarter of a second.
const BYTES_MAX: u64 = 256 << 20;

/// The result of a freeze.
#[derive(Debug, Default)]
pub struct Frozen {
    /// The nodes whose data was copied.
    pub nodes: Vec<NodeId>,
    /// The first reason why a node's data was not copied.
    pub not: Option<String>,
    /// The name of the cluster.
    pub cluster: String,
}

impl Cluster {
    /// Pauses all nodes, copies their data to [`DataDir::Frozen`], and resumes them even after an error.
    pub async fn freeze(&self) -> anyhow::Result<Frozen> {
        let _guard = self.activity.write().await;
        let (mut started, mut running) = (Vec::new(), Vec::new());
        for &node in self.topology.nodes.keys().filter(|_| self.host.owns_nodes()) {
            let process = self.host.main_process(node).await;
            if process.is_some_and(|process| !process.is_stopped) {
                running.push(node);
            }
            // A spare that was never started has no data to copy.
            if process.is_some() || node.0 <= self.target.nodes() || self.exit(node).await.is_some()
            {
                started.push(node);
            }
        }
        let signal_all =
            |signal| join_all(running.iter().map(move |node| self.host.signal(*node, signal)));
        let paused = signal_all(Signal::Pause).await;
        let mut frozen = Frozen { cluster: self.topology.token.clone(), ..Frozen::default() };
        for node in started.into_iter().filter(|node| !self.topology.sidecars.contains_key(node)) {
            match self.copy_data(node).await {
                Ok(()) => frozen.nodes.push(node),
                Err(why) => frozen.not = frozen.not.or(Some(format!("{node}: {why:#}"))),
            }
        }
        let resumed = signal_all(Signal::Resume).await;
        // A node that has exited in the meantime does not write either.
        let mut errors = paused.into_iter().chain(resumed).filter_map(Result::err);
        if let Some(error) = errors.find(|error| !error.is::<TargetFailure>()) {
            return Err(error);
        }
        self.events.emit(Event::Frozen { nodes: frozen.nodes.clone() });
        Ok(frozen)
    }

    async fn copy_data(&self, node: NodeId) -> anyhow::Result<()> {
        ensure!(
            self.target.description().containers.compose.is_none(),
            "its data is in a container"
        );
        let files = self.host.files();
        let bytes = files.list_data(node, DataDir::Live).await?.context("there is no data")?.bytes;
        ensure!(
            bytes <= BYTES_MAX,
            "there are {bytes} bytes of data, but at most {BYTES_MAX} are copied while the nodes are \
             paused"
        );
        files.change_data(node, DataChange::Copy(DataDir::Frozen)).await
    }
}
