//! Keeps a run going after a crash that doesn't fail it, such as a known bug.
//!
//! The judge decides which crashes are tolerated. For example, if n2 crashes with a log message
//! that the suite lists under `known`, we restart it once, as a service manager would. If it
//! crashes again, the other nodes must carry on without it.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_judge::ongoing;
use splitbrain_record::TargetFailure;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::{NodeChange, Testbed as _};

use crate::run::shared::crash_lines::record_known_bugs;
use crate::suite::plan::PlannedRun;

/// Restarts the nodes that are down after a tolerated crash.
pub(crate) async fn restart_tolerated_nodes(
    plan: &PlannedRun,
    cluster: &Cluster,
    events: &EventLog,
) -> anyhow::Result<()> {
    record_known_bugs(plan, cluster, events).await?;
    for node in ongoing::tolerably_down(&events.records()) {
        // If the node crashes again, we record it like any other crash.
        if let Err(error) = cluster.change(node, NodeChange::Restart).await
            && !error.is::<TargetFailure>()
        {
            return Err(error);
        }

        // Until we have read its log, that second crash would look like a new bug.
        record_known_bugs(plan, cluster, events).await?;
    }
    Ok(())
}

/// Returns the nodes that we've given up on, and continue the run without.
pub(crate) fn retired_nodes(events: &EventLog) -> BTreeSet<NodeId> {
    ongoing::retired_nodes(&events.records())
}

/// Returns the members that are down even though the run needs them.
pub(crate) async fn missing_nodes(cluster: &Cluster, events: &EventLog) -> Vec<NodeId> {
    let mut exited = cluster.exited_nodes().await;
    if !exited.is_empty() {
        let retired = retired_nodes(events);
        exited.retain(|node| !retired.contains(node));
    }
    exited
}
