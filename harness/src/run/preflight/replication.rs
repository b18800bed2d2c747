//! Checks before the load that writes reach a second node.
//!
//! Nodes can connect and still refuse each other, for example if they admit only peers at 127.0.0.1. The
//! replicas then diverge, which says nothing about how the store handles faults.

use std::time::Duration;

use splitbrain_reports::record::{Event, Link, NetworkFinding};
use splitbrain_workloads::operation::{NodeId, Op, Outcome};
use tokio::time::{sleep, timeout};

use crate::run::ActiveRun;
use crate::testbed::Testbed as _;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl ActiveRun<'_> {
    /// Records a finding if the nodes talk, but the writes of the preflight stay on one of them for the whole
    /// `timeouts.settle`. `local_reads` have shown these writes.
    pub(super) async fn await_replication(&self, local_reads: &[(NodeId, Op)]) {
        // A shard may have a single replica.
        if self.replicas().len() < 2 || self.target.description().is_sharded() {
            return;
        }

        let goals = self.cluster.fresh_status().await.commit_indices();
        let replicated = async {
            loop {
                let status = self.cluster.status().borrow().clone();
                let all_but_one_lag = status.has_positions()
                    && status.lagging_nodes(&goals).len() + 1 >= self.replicas().len();
                if !all_but_one_lag && !self.has_single_copy(local_reads).await {
                    return;
                }
                sleep(POLL_INTERVAL).await;
            }
        };

        if timeout(self.cluster.timeouts().settle, replicated).await.is_err() && self.nodes_talk() {
            self.events.emit(Event::Network(NetworkFinding::NoReplication));
        }
    }

    /// Returns whether any traffic has passed between two replicas.
    fn nodes_talk(&self) -> bool {
        let nodes = self.replicas();
        let links = nodes.iter().flat_map(|from| nodes.iter().map(|to| Link::peers(*from, *to)));
        links
            .filter_map(|link| self.cluster.links().traffic(link))
            .any(|traffic| traffic.passed > 0)
    }

    /// Returns whether all other replicas contradict the node that has answered one of these reads.
    async fn has_single_copy(&self, local_reads: &[(NodeId, Op)]) -> bool {
        for (holder, read) in local_reads {
            let held = self.clients.direct(*holder).call(read).await;

            let mut is_single = true;
            for other in self.replicas().into_iter().filter(|other| other != holder) {
                let outcome = self.clients.direct(other).call(read).await;
                is_single &= matches!(outcome, Outcome::Ok(_)) && outcome != held;
            }
            if is_single {
                return true;
            }
        }
        false
    }
}
