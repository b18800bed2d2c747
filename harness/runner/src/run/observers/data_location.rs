//! Observes whether the load's writes go to the data directories, which are all that disk faults reach.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, OnData, Phase};
use splitbrain_testbed::{DataDir, Testbed as _};

use crate::run::ActiveRun;

/// The time between two listings of a data directory.
const INTERVAL: Duration = Duration::from_millis(40);

impl ActiveRun<'_> {
    pub(super) fn planned_effects_on_data(&self) -> impl Iterator<Item = OnData> {
        self.plan.faults.iter().filter_map(|planned| planned.fault.needs().data)
    }

    /// In a run with a power cut, records the first change to the data of a node that is serving. What a
    /// node writes while it starts, such as a pid file, says nothing about the load.
    pub(crate) async fn watch_data(&self) -> Infallible {
        if self.planned_effects_on_data().any(|effect| effect == OnData::UnsyncedLost) {
            let node = self.await_data_change().await;
            self.events.emit(Event::DataChanged { node });
        }
        std::future::pending().await
    }

    async fn await_data_change(&self) -> NodeId {
        while !self.events.contains(&Event::Phase(Phase::Ready)) {
            tokio::time::sleep(INTERVAL).await;
        }

        // The times are kept for each process, so that the writes of a restart do not count.
        let mut nodes = self.cluster.nodes_with_file_layer();
        nodes.extend(self.cluster.services());
        let mut modified = BTreeMap::new();
        loop {
            for &node in &nodes {
                let Some((pid, latest)) = self.data_of_serving(node).await else { continue };
                let previous = modified.insert((node, pid), latest);
                if previous.is_some_and(|previous| previous != latest) {
                    return node;
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the process of a node that is ready, and the time of the latest change to its data.
    async fn data_of_serving(&self, node: NodeId) -> Option<(u32, Option<SystemTime>)> {
        let pid = self.cluster.process(node).await?.pid;
        if !self.cluster.is_ready(node).await {
            return None;
        }

        let listing = self.cluster.list_data(node, DataDir::Live).await.ok()?;
        let is_same_process = self.cluster.process(node).await?.pid == pid;
        is_same_process.then(|| (pid, listing.and_then(|listing| listing.modified)))
    }
}
