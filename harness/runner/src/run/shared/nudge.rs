//! Extra writes for a cluster whose followers would never catch up while it is idle.

use std::time::Duration;

use crate::run::shared::clients::ClientPool;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::demands::may_write;
use crate::run::shared::workload::Workload;

use splitbrain_history::operation::Op;
use splitbrain_history::operation::Outcome;
use splitbrain_testbed::cluster::Cluster;
use tokio::time::sleep;

/// How long we wait for the followers before sending the first extra write.
const FIRST_NUDGE: Duration = Duration::from_millis(750);

/// Awaits `wait`, repeating a preflight write if it takes a while. Some followers only learn about
/// a commit from the next entry, so they never catch up in an idle cluster.
pub(crate) async fn while_nudging<T>(workload: &Workload<'_>, wait: impl Future<Output = T>) -> T {
    let write = workload.scratch_write.lock().clone();
    let Some(write) =
        write.filter(|_| has_one_leader(&workload.target) && may_write(&workload.target))
    else {
        return wait.await;
    };

    let nudge = async {
        // The pauses keep growing, because other stores report lag until they've been idle for a
        // while.
        let mut pause = FIRST_NUDGE;
        loop {
            sleep(pause).await;
            write_anywhere(&workload.cluster, &workload.clients, &write).await;
            pause *= 2;
        }
    };
    tokio::select! {
        result = wait => result,
        never = nudge => never,
    }
}

/// Sends a write to the leader first, and then to the other nodes until one accepts it.
pub(crate) async fn write_anywhere(cluster: &Cluster, clients: &ClientPool, write: &Op) {
    let leader = cluster.status().borrow().leader_of(write.key());
    for node in leader.into_iter().chain(cluster.client_nodes()) {
        if let Outcome::Ok(_) = clients.direct(node).call(write).await {
            return;
        }
    }
}
