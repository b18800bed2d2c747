//! Finds nodes that serve no client after the heal, although the cluster as a whole does.
//!
//! The final reads and the final write need only one node. These reads go to every node. They are not
//! part of the history, because the data of a replaced primary must not count as the final state.

use futures_util::future::join_all;
use splitbrain_workloads::operation::{NodeId, Outcome, Reason};
use tokio::time::Instant;

use super::final_write::PAUSE;
use super::{Run, SETTLE_BOUND};

impl Run<'_> {
    /// Returns the running nodes that neither serve nor refuse a read within [`SETTLE_BOUND`], each with its
    /// last error. A refusal is enough, because in some stores only the leader serves.
    pub(super) async fn silent_nodes(&self) -> Vec<(NodeId, Reason)> {
        let reads = self.plan.workload.final_operations();
        let read = reads.first().expect("every workload has final reads");
        let deadline = Instant::now() + SETTLE_BOUND;
        let ask = |node: NodeId| async move {
            loop {
                let mut client = self.clients.direct(node);
                let outcome = client.call(read).await;
                match outcome {
                    Outcome::Ok(_) => return None,
                    _ if client.redirected_to().is_some_and(|other| other != node) => return None,
                    outcome if outcome.is_refusal() => return None,
                    Outcome::Fail(reason) | Outcome::Info(reason) if Instant::now() > deadline => {
                        return Some((node, reason));
                    }
                    Outcome::Fail(_) | Outcome::Info(_) => tokio::time::sleep(PAUSE).await,
                }
            }
        };
        let running = self.running_nodes().await.into_iter();
        join_all(running.map(ask)).await.into_iter().flatten().collect()
    }
}
