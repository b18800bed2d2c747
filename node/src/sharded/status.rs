//! The contents of `/status`, `/members` and `/metrics` with shards.

use serde_json::{Value, json};

use super::task::Host;
use crate::replica::{Metric, Replica, Status};
use crate::state::{GroupId, Move, MoveStage, Range, Shard};
use crate::types::NodeId;

/// The single-leader status fields that we show for each group.
const FIELDS: [&str; 9] =
    ["role", "epoch", "leader", "voter", "received", "durable", "committed", "applied", "snapshot"];

impl Host {
    pub(super) fn status(&self) -> Status {
        let mut replicas = Vec::new();
        let mut metrics: Vec<Metric> = Vec::new();
        for group in self.groups.hosted() {
            let own = self.groups.replica(group).expect("the group is hosted");
            let mut status = own.status();

            let mut replica = self.shard_fields(group);
            for field in FIELDS {
                replica[field] = status.fields[field].take();
            }
            replicas.push(replica);

            for metric in status.metrics {
                add_group_metric(&mut metrics, group, metric);
            }
        }

        let member =
            |node: &NodeId| json!({ "node": node.to_string(), "voter": true, "peer": null });
        let members = json!({ "members": self.nodes.iter().map(member).collect::<Value>() });
        Status { fields: json!({ "replicas": replicas }), members, metrics }
    }

    /// The fields that describe a group's keys, its move and its transactions.
    fn shard_fields(&self, group: GroupId) -> Value {
        let shard = self.groups.shard(group);
        json!({
            "group": group.to_string(),
            "keys": self.groups.replica(group).map(|replica| replica.state().len()),
            "ranges": shard.map(describe_ranges),
            "moving": shard.and_then(Shard::moving).map(describe_move),
            "prepared": shard.map(|shard| shard.prepared().len()),
            "decisions": shard.map(|shard| shard.decisions().len()),
        })
    }
}

/// Adds a `group` label to a metric's samples, and merges them into the metric with the same name.
fn add_group_metric(metrics: &mut Vec<Metric>, group: GroupId, mut metric: Metric) {
    for (labels, _) in &mut metric.samples {
        *labels = match labels.strip_prefix('{') {
            Some(others) => format!("{{group=\"{group}\",{others}"),
            None => format!("{{group=\"{group}\"}}"),
        };
    }

    match metrics.iter_mut().find(|known| known.name == metric.name) {
        Some(known) => known.samples.extend(metric.samples),
        None => metrics.push(metric),
    }
}

fn describe_ranges(shard: &Shard) -> Value {
    shard.ranges().map(|range| describe_range(&range)).collect()
}

fn describe_range(range: &Range) -> Value {
    json!({ "start": range.start, "end": range.end })
}

fn describe_move(Move { range, to, stage, .. }: &Move) -> Value {
    let stage = match stage {
        MoveStage::Copying { .. } => "copying",
        MoveStage::Dropping { .. } => "dropping",
    };
    json!({ "range": describe_range(range), "to": to.to_string(), "stage": stage })
}
