//! The requests that are not part of a workload: status, setup and cleanup.

use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value, cmd, from_redis_value_ref, pipe};
use serde_json::{Value as Json, json};
use splitbrain_drivers::url::Identity;
use splitbrain_drivers::{OpError, Operation};

use super::Redis;
use super::connection::Connection;
use super::transactions::{classify, require_master};

/// The key that `prepare` writes.
const MARKER: &str = "splitbrain-prepared";

/// How many keys the cleanup removes per command.
const BATCH: usize = 500;

impl Redis {
    /// Executes a request for status, setup or cleanup, and rejects any other.
    pub async fn administer(
        &self,
        Connection { redis, encrypted }: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let is_named = self.name.is_some();
        match (operation, &self.shards) {
            // An ordinary user may not see the replication state.
            (Operation::Status {}, None) if is_named => {
                require_master(redis).await?;
                Ok(json!({ "role": "primary" }))
            }
            (Operation::Identify {}, _) => identify(redis, *encrypted).await,
            (Operation::Prepare {}, None) if is_named => self.prepare(redis).await,
            (Operation::Cleanup {}, None) if is_named => self.remove_keys(redis).await,
            (Operation::Status {}, None) => status(redis).await,
            (Operation::Status {}, Some(shards)) => {
                let status = status(redis).await?;
                shards.add_to_status(redis, status).await
            }
            (Operation::Prepare {}, Some(shards)) => shards.assign_names(redis).await,
            (Operation::Owner { key }, Some(shards)) => shards.owner(redis, &key).await,
            (other, _) => Err(OpError::unsupported(other)),
        }
    }

    /// Writes a marker on a master. On a replica, succeeds once the marker has arrived.
    async fn prepare(&self, redis: &mut MultiplexedConnection) -> Result<Json, OpError> {
        let marker = self.key(MARKER);
        match require_master(redis).await {
            Ok(()) => self.write(redis, Cmd::set(&marker, 1), &[marker]).await?,
            Err(OpError::Standby) if Cmd::exists(&marker).query_async(redis).await? => {}
            Err(error) => return Err(error),
        }
        Ok(json!({}))
    }

    async fn remove_keys(&self, redis: &mut MultiplexedConnection) -> Result<Json, OpError> {
        require_master(redis).await?;
        let index = self.index_key();
        loop {
            let some = cmd("SRANDMEMBER").arg(&index).arg(BATCH).take();
            let keys: Vec<String> = some.query_async(redis).await.map_err(classify)?;
            if keys.is_empty() {
                return Ok(json!({}));
            }

            // Redis removes the set itself along with its last member.
            let mut removal = pipe();
            removal.atomic().del(&keys).srem(&index, &keys);
            removal.exec_async(redis).await.map_err(classify)?;
        }
    }
}

async fn identify(redis: &mut MultiplexedConnection, encrypted: bool) -> Result<Json, OpError> {
    let info = cmd("CLIENT").arg("INFO").query_async::<String>(redis).await;
    let info = info.map_err(classify)?;
    let field = |name: &str| {
        let value = info.split_whitespace().find_map(|field| field.strip_prefix(name));
        value.unwrap_or("unknown").to_string()
    };

    Ok(json!(Identity {
        isolation: None,
        host: field("laddr="),
        database: field("db="),
        user: field("user="),
        encrypted,
    }))
}

/// Returns the node's role, its master if connected, and its replication offset.
async fn status(redis: &mut MultiplexedConnection) -> Result<Json, OpError> {
    // The reply is `master OFFSET ...`, or `slave HOST PORT STATE OFFSET`.
    let role: Vec<Value> = cmd("ROLE").query_async(redis).await?;
    let field = |at: usize| from_redis_value_ref::<String>(&role[at]);
    Ok(match field(0)?.as_str() {
        "master" => json!({ "role": "master", "position": field(1)? }),
        _ if field(3)? != "connected" => json!({ "role": "joining" }),
        _ => {
            let master = format!("{}:{}", field(1)?, field(2)?);
            json!({ "role": "replica", "master": master, "position": field(4)? })
        }
    })
}
