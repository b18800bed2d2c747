//! The subsets of the cluster's members that the phases work with.

use crate::run::shared::demands::may_lose_nodes;
use crate::suite::plan::PlannedRun;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;
use splitbrain_targets::Target;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;

/// Returns the client-facing members whose processes are still running.
pub(crate) async fn running_nodes(
    plan: &PlannedRun,
    target: &Target,
    cluster: &Cluster,
) -> Vec<NodeId> {
    let mut exited = cluster.exited_nodes().await;
    if may_lose_nodes(plan, target) {
        exited.extend(cluster.status().borrow().silent_nodes());
    }
    cluster.client_nodes().into_iter().filter(|node| !exited.contains(node)).collect()
}

/// Returns the nodes that hold data.
pub(crate) fn data_nodes(target: &Target) -> Vec<NodeId> {
    NodeId::first(target.nodes()).filter(|node| target.holds_data(*node)).collect()
}

/// Returns whether any traffic has passed between two replicas.
pub(crate) fn nodes_talk(target: &Target, cluster: &Cluster) -> bool {
    let nodes = data_nodes(target);
    let links = nodes.iter().flat_map(|from| nodes.iter().map(|to| Link::peers(*from, *to)));
    links.filter_map(|link| cluster.links().traffic(link)).any(|traffic| traffic.passed > 0)
}
