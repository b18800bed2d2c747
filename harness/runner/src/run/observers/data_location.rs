//! Observes whether the load's writes go to the data directories, which are all that disk faults reach.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, OnData, Phase};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::{DataDir, Testbed as _};

use crate::suite::plan::PlannedRun;

/// The time between two listings of a data directory.
const INTERVAL: Duration = Duration::from_millis(40);

pub(super) fn planned_effects_on_data(plan: &PlannedRun) -> impl Iterator<Item = OnData> {
    plan.faults.iter().filter_map(|planned| planned.fault.needs().data)
}

/// In a run with a power cut, records the first change to the data of a node that is serving. What a
/// node writes while it starts, such as a pid file, says nothing about the load.
pub(in crate::run) async fn watch_data(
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
    while !events.contains(&Event::Phase(Phase::Ready)) {
        tokio::time::sleep(INTERVAL).await;
    }

    // The times are kept for each process, so that the writes of a restart do not count.
    let mut nodes = cluster.nodes_with_file_layer();
    nodes.extend(cluster.services());
    let mut modified = BTreeMap::new();
    loop {
        for &node in &nodes {
            let Some((pid, latest)) = data_of_serving(cluster, node).await else { continue };
            let previous = modified.insert((node, pid), latest);
            if previous.is_some_and(|previous| previous != latest) {
                return node;
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the process of a node that is ready, and the time of the latest change to its data.
async fn data_of_serving(cluster: &Cluster, node: NodeId) -> Option<(u32, Option<SystemTime>)> {
    let pid = cluster.process(node).await?.pid;
    if !cluster.is_ready(node).await {
        return None;
    }

    let listing = cluster.list_data(node, DataDir::Live).await.ok()?;
    let is_same_process = cluster.process(node).await?.pid == pid;
    is_same_process.then(|| (pid, listing.and_then(|listing| listing.modified)))
}
