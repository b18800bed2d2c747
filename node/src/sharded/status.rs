//! The contents of `/status`, `/members` and `/metrics` with shards; see `docs/sharded-store.md`.

use serde_json::{Value, json};

use super::task::Host;
use crate::replica::{Metric, Replica, Status};
use crate::state::{GroupId, Move, MoveStage, Range};
use crate::types::NodeId;

/// The fields of a single leader's status that each group shows.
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
            FIELDS.into_iter().for_each(|field| replica[field] = status.fields[field].take());
            replicas.push(replica);
            for metric in status.metrics {
                let labeled = metric.samples.into_iter().map(|(labels, value)| {
                    let rest =
                        labels.strip_prefix('{').map_or("}".into(), |rest| format!(",{rest}"));
                    (format!("{{group=\"{group}\"{rest}"), value)
                });
                match metrics.iter_mut().find(|known| known.name == metric.name) {
                    Some(known) => known.samples.extend(labeled),
                    None => metrics.push(Metric { samples: labeled.collect(), ..metric }),
                }
            }
        }

        let member =
            |node: &NodeId| json!({ "node": node.to_string(), "voter": true, "peer": null });
        let members = json!({ "members": self.nodes.iter().map(member).collect::<Value>() });
        Status { fields: json!({ "replicas": replicas }), members, metrics }
    }

    fn shard_fields(&self, group: GroupId) -> Value {
        let shard = self.groups.shard(group);
        let bounds = |range: &Range| json!({ "start": range.start, "end": range.end });
        let moving = |Move { range, to, stage, .. }: &Move| {
            let stage = match stage {
                MoveStage::Copying { .. } => "copying",
                MoveStage::Dropping { .. } => "dropping",
            };
            json!({ "range": bounds(range), "to": to.to_string(), "stage": stage })
        };
        json!({
            "group": group.to_string(),
            "keys": self.groups.replica(group).map(|replica| replica.state().len()),
            "ranges": shard.map(|one| one.ranges().map(|range| bounds(&range)).collect::<Value>()),
            "moving": shard.and_then(|one| one.moving()).map(moving),
            "prepared": shard.map(|one| one.prepared().len()),
            "decisions": shard.map(|one| one.decisions().len()),
        })
    }
}
