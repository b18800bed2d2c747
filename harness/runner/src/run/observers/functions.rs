//! Records which functions the nodes enter under load, for a sweep over stall points.

use crate::run::shared::waits::await_writes;
use crate::run::shared::workload::Workload;

use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;

/// After this many acknowledged writes, we assume that the clients are connected and the load is
/// steady.
const WRITES_BEFORE: u64 = 40;

/// A function counts if it runs in each of two periods of this length. A stall waits a little longer for it.
const PERIOD: Duration = Duration::from_millis(1500);

/// The maximum function name length in bytes. The event reader rejects very long lines.
const NAME_MAX: usize = 1_000;

/// Emits an event for each function that a node enters repeatedly.
pub(crate) async fn record_functions(workload: &Workload<'_>) -> anyhow::Result<()> {
    await_writes(&workload.clients, WRITES_BEFORE).await;
    try_join_all(
        NodeId::first(workload.plan.target.nodes)
            .map(|node| record_functions_of(&workload.cluster, &workload.events, node)),
    )
    .await?;
    Ok(())
}

async fn record_functions_of(
    cluster: &Cluster,
    events: &EventLog,
    node: NodeId,
) -> anyhow::Result<()> {
    let first = cluster.record_functions(node, PERIOD).await?;
    let second = cluster.record_functions(node, PERIOD).await?;

    let is_leader = !cluster.status().borrow().led_by(node).is_empty();
    for function in first.intersection(&second).filter(|name| name.len() <= NAME_MAX) {
        events.emit(Event::FunctionRan { node, is_leader, function: function.clone() });
    }
    Ok(())
}
