//! Redis Cluster support: naming shards, finding a key's shard, and reading from replicas.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, cmd, pipe};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError};

use crate::classify;

/// Each node's shard name, by node ID. Redis 7.0 has no shard name that survives failovers and
/// resharding, so we number the shards once, ordered by their first slot.
#[derive(Default)]
pub struct Shards(OnceLock<HashMap<String, String>>);

/// One line of CLUSTER NODES output.
struct Node {
    id: String,
    is_myself: bool,
    /// The ID of this node's master, or its own ID if it's a master.
    master: String,
    /// The master's configuration epoch.
    epoch: String,
    slots: Vec<RangeInclusive<u16>>,
}

impl Node {
    fn parse(line: &str) -> Option<Node> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [id, _address, flags, master, _ping, _pong, epoch, _link, slots @ ..] = &fields[..]
        else {
            return None;
        };

        Some(Node {
            id: id.to_string(),
            is_myself: flags.contains("myself"),
            master: if *master == "-" { id } else { master }.to_string(),
            epoch: epoch.to_string(),
            // Migrating slots are listed a second time, in brackets. Those entries don't parse, so
            // we skip them.
            slots: slots.iter().copied().filter_map(parse_slots).collect(),
        })
    }
}

/// Parses a range such as `0-5460`, or a single slot.
fn parse_slots(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?)
}

fn parse_nodes(text: &str) -> Vec<Node> {
    text.lines().filter_map(Node::parse).collect()
}

async fn nodes(redis: &mut MultiplexedConnection) -> Result<Vec<Node>, OpError> {
    let text: String = cmd("CLUSTER").arg("NODES").query_async(redis).await?;
    Ok(parse_nodes(&text))
}

impl Shards {
    /// Names the shards, once the cluster is fully formed. Later calls have no effect.
    pub async fn assign_names(&self, redis: &mut MultiplexedConnection) -> Result<Json, OpError> {
        let nodes = nodes(redis).await?;
        let mut masters: Vec<&Node> = nodes.iter().filter(|node| !node.slots.is_empty()).collect();
        masters.sort_by_key(|master| *master.slots[0].start());

        let mut names = HashMap::new();
        for node in &nodes {
            let Some(index) = masters.iter().position(|master| master.id == node.master) else {
                return Err(OpError::Failed("a node is not in a shard yet".to_string()));
            };
            names.insert(node.id.clone(), format!("shard-{}", index + 1));
        }
        Ok(json!({ "shards": self.0.get_or_init(|| names) }))
    }

    /// Adds the node's shard and epoch to its status.
    pub async fn add_to_status(
        &self,
        redis: &mut MultiplexedConnection,
        mut status: Json,
    ) -> Result<Json, OpError> {
        let myself = nodes(redis).await?.into_iter().find(|node| node.is_myself);
        let myself =
            myself.ok_or_else(|| OpError::Failed("the node does not list itself".to_string()))?;
        status["shard"] = self.shard_name(&myself)?.into();
        status["epoch"] = myself.epoch.into();
        Ok(status)
    }

    /// Returns the shard that owns a key's slot, as far as this node knows.
    pub async fn owner(
        &self,
        redis: &mut MultiplexedConnection,
        key: &str,
    ) -> Result<Json, OpError> {
        let mut commands = pipe();
        commands.cmd("CLUSTER").arg("KEYSLOT").arg(key).cmd("CLUSTER").arg("NODES");
        let (slot, text): (u16, String) = commands.query_async(redis).await?;

        let has_slot = |node: &Node| node.slots.iter().any(|slots| slots.contains(&slot));
        let master = parse_nodes(&text).into_iter().find(has_slot);
        let master = master.ok_or_else(|| OpError::Failed(format!("no node has slot {slot}")))?;
        Ok(json!({ "shard": self.shard_name(&master)? }))
    }

    /// All nodes that join later belong to one new shard.
    fn shard_name(&self, node: &Node) -> Result<&str, OpError> {
        let names = self
            .0
            .get()
            .ok_or_else(|| OpError::Failed("the cluster is not formed yet".to_string()))?;
        Ok(names.get(&node.master).map_or("new-shard", String::as_str))
    }
}

/// Executes a read. A replica redirects it to its master, unless it is a local read.
pub async fn read<T: FromRedisValue>(
    redis: &mut MultiplexedConnection,
    consistency: Consistency,
    command: Cmd,
) -> Result<T, OpError> {
    if consistency == Consistency::Linearizable {
        return command.query_async(redis).await.map_err(classify);
    }

    let () = cmd("READONLY").query_async(redis).await.map_err(classify)?;
    let answer = command.query_async(redis).await;
    let () = cmd("READWRITE").query_async(redis).await?;
    answer.map_err(|error| match classify(error) {
        OpError::Redirect { .. } => OpError::NoReplica,
        other => other,
    })
}
