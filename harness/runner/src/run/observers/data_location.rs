//! Checks whether the load's writes go to the data directories, since disk faults can't reach
//! anything else.
//!
//! For example, if a store keeps its data elsewhere, a simulated power failure would discard
//! nothing, and passing would be meaningless.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, OnData, Phase};
use splitbrain_testbed::clock::tick;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::{DataDir, Testbed as _};

use crate::suite::plan::PlannedRun;

/// How often we list a data directory.
const INTERVAL: Duration = Duration::from_millis(40);

pub(super) fn planned_effects_on_data(plan: &PlannedRun) -> impl Iterator<Item = OnData> {
    plan.faults.iter().filter_map(|planned| planned.fault.needs().data)
}

/// In a run with a power failure, records the first data change on a node that's serving requests.
/// We ignore what a node writes during startup, such as a pid file, since that says nothing about
/// the load.
pub(crate) async fn watch_data(
    plan: &PlannedRun,
    cluster: &Cluster,
    events: &EventLog,
) -> Infallible {
    if planned_effects_on_data(plan).any(|effect| effect == OnData::UnsyncedLost) {
        let node = await_data_change(cluster, events).await;
        events.emit(Event::DataChanged { node });
    }
    std::future::pending().await
}

async fn await_data_change(cluster: &Cluster, events: &EventLog) -> NodeId {
    let mut records = events.subscribe();
    while records.recv().await.is_some_and(|record| record.event != Event::Phase(Phase::Ready)) {}
    drop(records);

    // Track the times per process, so that writes during a restart don't count.
    let mut nodes = cluster.nodes_with_file_layer();
    nodes.extend(cluster.layout().services.clone());
    let mut modified = BTreeMap::new();
    loop {
        for &node in &nodes {
            let Some((pid, latest)) = data_of_serving(cluster, node).await else { continue };
            let previous = modified.insert((node, pid), latest);
            if previous.is_some_and(|previous| previous != latest) {
                return node;
            }
        }
        tick(INTERVAL).await;
    }
}

/// If the node is ready, returns its process ID and when its data last changed.
async fn data_of_serving(cluster: &Cluster, node: NodeId) -> Option<(u32, Option<SystemTime>)> {
    let pid = cluster.process(node).await?.pid;
    if !cluster.is_ready(node).await {
        return None;
    }

    let listing = cluster.list_data(node, DataDir::Live).await.ok()?;
    let is_same_process = cluster.process(node).await?.pid == pid;
    is_same_process.then(|| (pid, listing.and_then(|listing| listing.modified)))
}
