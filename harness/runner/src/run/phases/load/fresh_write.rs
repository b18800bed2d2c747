//! Sends one write after a step, and waits until each replica has it.
//!
//! For example, a follower may apply nothing more after a snapshot, while its status looks fine and it forwards
//! every request. Only its local reads show that, and only until the next step restarts it.

use std::time::{Duration, Instant};

use splitbrain_history::operation::{Consistency, Key, NodeId, Op, Outcome, Reply};
use tokio::time::sleep;

use crate::run::shared::context::Run;
use crate::run::shared::demands::catch_up_timeout;
use crate::run::shared::nudge::write_anywhere;
use crate::run::shared::waits::extended;
use crate::run::shared::workload::Workload;

/// The first pause between two looks at the replicas. Later ones grow with the wait.
const PAUSE: Duration = Duration::from_millis(25);

/// Waits until every node with local reads has a new write. If one doesn't in time, says which.
pub(super) async fn await_copies(run: &Run<'_>) -> Option<String> {
    // In a sharded store, one key would only reach one group.
    let target = &run.target;
    if !target.reads_locally() || target.nodes() == 1 || target.description().is_sharded() {
        return None;
    }

    // We only know that a key outside the workload's is harmless if the preflight has written one.
    let (from, began) = (run.clock.now(), Instant::now());
    let (workload, key, value) = run.recorded_workloads().into_iter().find_map(|workload| {
        let Op::Write { key, value } = workload.scratch_write.lock().clone()? else { return None };
        Some((workload, Key::new(format!("preflight0{}{key}", from.0 / 1000)), value))
    })?;
    let write = Op::Write { key: key.clone(), value };
    let read = Op::Read { key, consistency: Consistency::Local };

    let limit = catch_up_timeout(run.plan, target);
    let mut lacking = run.cluster.client_nodes();
    lacking.retain(|node| target.holds_data(*node));
    // Other gates judge a node that is down.
    while run.cluster.exited_nodes().await.is_empty() {
        let is_late = began.elapsed() >= extended(&run.events, limit, from).min(4 * limit);

        // A store without anti-entropy may drop a write to a node that it still takes for dead.
        write_anywhere(&run.cluster, &workload.clients, &write).await;
        sleep(PAUSE + began.elapsed() / 2).await;
        for node in std::mem::take(&mut lacking) {
            if !has_copy(workload, node, &read).await {
                lacking.push(node);
            }
        }

        let node = lacking.first()?;
        if is_late {
            return Some(format!("a write after the last heal did not reach {node}"));
        }
    }
    None
}

/// Returns whether a node has the key, or keeps no copy of it.
async fn has_copy(workload: &Workload<'_>, node: NodeId, read: &Op) -> bool {
    let outcome = workload.clients.direct(node).call(read).await;
    matches!(outcome, Outcome::Ok(Reply::Read(Some(_)))) || outcome.is_no_replica()
}
