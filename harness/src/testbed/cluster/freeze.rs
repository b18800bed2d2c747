//! Freezing a cluster: all of its nodes stand still while their data is copied.
//!
//! They are stopped by SIGSTOP, all at once, so that none acts on the silence of another before it
//! is stopped itself; what a node had handed to the kernel by then is in its files, what it had not
//! is lost to the copy as it would be to a kill. No fault starts, continues or wipes a node meanwhile.
//! Nodes that a fault had stopped stay stopped afterwards, nodes that are down are copied as they lie.
//! What runs beside the nodes is stopped too, but has no data of theirs.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::future::join_all;
use splitbrain_reports::record::Event;
use splitbrain_workloads::operation::NodeId;

use super::Cluster;
use crate::results::sparse::{Links, copy};
use crate::testbed::DataDirectory;
use crate::testbed::host::local::process::{Process, ProcessError};
use crate::testbed::host::local::process_table::ProcessStat;

/// How much data of a node is copied at most. The copy stays in memory until the kernel writes it,
/// and the nodes stand still for as long: a quarter of a second for this much.
const BYTES_MAX: u64 = 256 << 20;

/// What became of the data.
#[derive(Debug, Default)]
pub struct Frozen {
    /// Whose data was copied.
    pub nodes: Vec<NodeId>,
    /// Why that of others was not, if so.
    pub not: Option<String>,
    /// The name of the cluster.
    pub cluster: String,
}

impl Cluster {
    /// Makes all nodes stand still, copies their data into a folder beside it, and lets them go on.
    /// Whatever goes wrong, the nodes that it stopped go on.
    ///
    /// # Errors
    ///
    /// When a node cannot be stopped or continued.
    pub async fn freeze(&self) -> anyhow::Result<Frozen> {
        let _still = self.stillness.write().await;
        let all: Vec<(NodeId, Arc<Process>)> = {
            let running = self.running.lock().expect("no holder of this lock panics");
            running.iter().map(|(node, process)| (*node, process.clone())).collect()
        };
        let is_moving = |process: &Process| {
            ProcessStat::read(process.pid())
                .is_some_and(|entry| !entry.is_dead() && !entry.is_stopped())
        };
        let moving: Vec<&Arc<Process>> =
            all.iter().map(|(_, process)| process).filter(|process| is_moving(process)).collect();
        let stopped = join_all(moving.iter().map(|process| process.pause())).await;
        let directory = self.directory.clone();
        let cluster = self.topology.token.clone();
        let nodes: Vec<NodeId> = all.iter().map(|(node, _)| *node).collect();
        let nodes = nodes.into_iter().filter(|node| !self.topology.beside.contains_key(node));
        let nodes: Vec<NodeId> = nodes.collect();
        let copied = tokio::task::spawn_blocking(move || {
            let mut frozen = Frozen { cluster, ..Frozen::default() };
            for node in nodes {
                match copy_data(&directory.data(node), &directory.frozen(node)) {
                    Ok(()) => frozen.nodes.push(node),
                    Err(why) => {
                        frozen.not.get_or_insert(format!("{node}: {why:#}"));
                    }
                }
            }
            frozen
        })
        .await;
        let resumed = join_all(moving.iter().map(|process| process.resume())).await;
        for result in stopped.into_iter().chain(resumed) {
            match result {
                // One that ended meanwhile stands still as well.
                Ok(()) | Err(ProcessError::Ended { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let frozen = copied.context("the copy of the nodes' data crashed")?;
        self.events.emit(Event::Frozen { nodes: frozen.nodes.clone() });
        Ok(frozen)
    }
}

fn copy_data(from: &Path, to: &Path) -> anyhow::Result<()> {
    let bytes = DataDirectory::of(from).context("there is no data")?.bytes;
    anyhow::ensure!(
        bytes <= BYTES_MAX,
        "there are {bytes} bytes of data, but at most {BYTES_MAX} are copied while the nodes are \
         paused"
    );
    copy(from, to, Links::Keep)
}
