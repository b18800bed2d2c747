//! An audit client and its connections to the nodes.

use crate::run::shared::clients::Auditor;
use crate::run::shared::clients::ClientPool;
use crate::run::shared::clients::Worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::operation::{NodeId, Op};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::status::ClusterStatus;
use tokio::sync::watch;

/// How long we wait before retrying a request. A store may reject requests instantly throughout an
/// election.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// One audit client's connections, one per node.
pub(super) struct Connections {
    workers: BTreeMap<NodeId, Auditor>,
    status: watch::Receiver<ClusterStatus>,
    last_used: Option<NodeId>,
}

/// Creates a client with its own proxies to `nodes`.
pub(super) async fn connect(
    cluster: &Cluster,
    clients: &Arc<ClientPool>,
    nodes: &[NodeId],
) -> anyhow::Result<Connections> {
    let mut workers = BTreeMap::new();
    for node in nodes {
        workers.insert(*node, clients.auditor(*node).await?);
    }
    Ok(Connections { workers, status: cluster.status(), last_used: None })
}

impl Connections {
    /// Returns the nodes in the order that we should try them. The key's leader comes first: a
    /// deposed leader may still respond, but it's the new leader's data that counts.
    pub(super) fn nodes_for(&self, op: &Op) -> Vec<NodeId> {
        let leader = self.status.borrow().leader_of(op.key());
        let mut nodes: Vec<NodeId> = self.workers.keys().copied().collect();
        // `false` sorts first: the leader, then the node that was used last, then the others.
        nodes.sort_by_key(|node| (Some(*node) != leader, Some(*node) != self.last_used));
        nodes
    }

    /// Returns the connection to a node.
    ///
    /// # Panics
    ///
    /// If the client isn't connected to that node.
    pub(super) fn at(&mut self, node: NodeId) -> &mut Worker {
        self.last_used = Some(node);
        self.workers.get_mut(&node).expect("the client is connected to the node")
    }
}
