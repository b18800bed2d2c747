//! An audit client and its connections to the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use splitbrain_history::operation::{NodeId, Op};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::status::ClusterStatus;
use tokio::sync::watch;

use crate::run::load::clients::{Auditor, ClientPool, Worker};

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
