//! The `status` command.

use crate::run::shared::workload::Workload;

use splitbrain_history::operation::NodeId;
use splitbrain_targets::Replica;
use splitbrain_testbed::Testbed as _;

/// Fetches a fresh cluster status, and returns a line for each replica.
pub(super) async fn describe(workload: &Workload<'_>) -> String {
    let status = workload.cluster.fresh_status().await;
    let groups = status.groups();

    let mut lines = Vec::new();
    for node in NodeId::first(workload.target.nodes()) {
        let replicas = groups.iter().filter_map(|group| status.replica(node, *group));
        let replicas: Vec<String> = replicas.map(describe_replica).collect();

        if !status.answers(node) {
            lines.push(format!("{node}  no response"));
        } else if replicas.is_empty() {
            lines.push(format!("{node}  up, without a replica"));
        } else {
            lines.extend(replicas.iter().map(|replica| format!("{node}  {replica}")));
        }
    }
    lines.join("\n")
}

fn describe_replica(replica: &Replica) -> String {
    let mut parts = Vec::new();
    if !replica.group.is_default() {
        parts.push(replica.group.to_string());
    }
    parts.push(format!("{:9}", format!("{:?}", replica.role).to_lowercase()));
    parts.extend(replica.epoch.map(|epoch| format!("epoch {epoch}")));
    parts.extend(replica.position.applied().map(|index| format!("applied {index}")));

    parts.join("  ").trim_end().to_string()
}
