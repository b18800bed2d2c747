//! The contents of `/status`, `/members` and `/metrics` with shards; see `docs/sharded-store.md`.

use serde_json::{Value, json};

use super::task::Host;
use crate::replica::{Metric, Replica, Status};
use crate::state::{GroupId, Move, MoveStage, Range};

/// The fields of a single leader's status that each group shows.
const FIELDS: [&str; 9] =
    ["role", "epoch", "leader", "voter", "received", "durable", "committed", "applied", "snapshot"];

impl Host {
    pub(super) fn status(&self) -> Status {
        let (mut replicas, mut members) = (Vec::new(), Value::Null);
        let mut metrics: Vec<Metric> = Vec::new();
        for group in self.groups.ids() {
            let mut status = self.groups.replica(group).status();
            let mut replica = self.shard_fields(group);
            FIELDS.into_iter().for_each(|field| replica[field] = status.fields[field].take());
            replicas.push(replica);
            members = json!({ "members": status.members["members"].take() });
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
            "keys": self.groups.replica(group).state().len(),
            "ranges": shard.map(|one| one.ranges().map(|range| bounds(&range)).collect::<Value>()),
            "moving": shard.and_then(|one| one.moving()).map(moving),
            "prepared": shard.map(|one| one.prepared().len()),
            "decisions": shard.map(|one| one.decisions().len()),
        })
    }
}
