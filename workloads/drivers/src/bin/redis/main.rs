//! A driver for Redis and Valkey.
//!
//! With `--wait N`, every write uses WAIT to block until N replicas have it. With `--cluster`, the
//! nodes form a Redis Cluster. We keep no slot map: we ask the client's own node first, and follow
//! MOVED and ASK redirects. For example, if n1 responds to a write with MOVED and n3's address, we
//! send the write to n3.

mod by_url;
mod cluster;
mod locks;

use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, Cmd, FromRedisValue, RedisError, Value, cmd,
    from_redis_value_ref, pipe,
};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, serve, usage};

/// Errors that Redis returns before any change.
const DEFINITE_ERRORS: [&str; 9] = [
    "READONLY",
    "NOREPLICAS",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "OOM",
    "BUSY",
    "CLUSTERDOWN",
    "TRYAGAIN",
];

/// The compare-and-set script. An empty expected value means that the key must be absent. The
/// shebang makes replicas reject the script even if it would write nothing.
const COMPARE_AND_SET: &str = "#!lua
    local held = redis.call('GET', KEYS[1])
    if held ~= (ARGV[1] ~= '' and ARGV[1]) then return {0, held} end
    redis.call('SET', KEYS[1], ARGV[2])
    return {1, held}";

/// Returns the values of all keys with a prefix.
const LIST: &str = "
    local keys = redis.call('KEYS', ARGV[1] .. '*')
    table.sort(keys)
    for i, key in ipairs(keys) do keys[i] = redis.call('GET', key) end
    return keys";

struct Redis {
    /// How many replicas must acknowledge each write.
    wait: u32,
    /// `None` without `--cluster`.
    shards: Option<cluster::Shards>,
}

impl Store for Redis {
    type Connection = MultiplexedConnection;

    async fn connect(&self, node: &str) -> Result<MultiplexedConnection, OpError> {
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let login = splitbrain_drivers::password().map(|password| format!("default:{password}@"));
        let client = Client::open(format!("redis://{}{node}", login.unwrap_or_default()))?;
        Ok(client.get_multiplexed_async_connection_with_config(&config).await?)
    }

    async fn execute(
        &self,
        redis: &mut MultiplexedConnection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let value: Option<i64> = self.read(redis, consistency, Cmd::get(key)).await?;
                json!({ "value": value })
            }
            Operation::ReadList { key, consistency, .. } => {
                let values: Vec<i64> =
                    self.read(redis, consistency, Cmd::lrange(key, 0, -1)).await?;
                json!({ "values": values })
            }
            Operation::List { prefix, consistency, .. } => {
                // `LIST` is a Lua script, and the 0 means that none of its arguments is a key.
                let list = cmd("EVAL").arg(LIST).arg(0).arg(prefix).take();
                let values: Vec<i64> = self.read(redis, consistency, list).await?;
                json!({ "values": values })
            }
            Operation::Write { key, value } => {
                let () = self.write(redis, Cmd::set(key, value)).await?;
                json!({})
            }
            Operation::Delete { key } => {
                let () = self.write(redis, Cmd::del(key)).await?;
                json!({})
            }
            Operation::Append { key, value } => {
                let () = self.write(redis, Cmd::rpush(key, value)).await?;
                json!({})
            }
            Operation::Increment { key, by } => {
                let sum: i64 = self.write(redis, Cmd::incr(key, by)).await?;
                json!({ "value": sum })
            }
            Operation::CompareAndSet { key, expect, value } => {
                self.compare_and_set(redis, key, expect, value).await?
            }
            Operation::Send { log, value } => self.send_to_log(redis, log, value).await?,
            Operation::Poll { log, from, is_final } => {
                self.poll_log(redis, log, from, is_final).await?
            }
            Operation::Acquire { lock, holder, ttl_ms } => {
                self.acquire(redis, &lock, holder, ttl_ms).await?
            }
            Operation::Renew { lock, holder, token } => {
                self.renew(redis, &lock, holder, token).await?
            }
            Operation::Release { lock, holder, token } => {
                self.release(redis, &lock, holder, token).await?
            }
            Operation::WriteGuarded { resource, value, token } => {
                self.write_guarded(redis, &resource, value, token).await?
            }
            Operation::ReadGuarded { resource, consistency, .. } => {
                self.read_guarded(redis, &resource, consistency).await?
            }
            // Administrative operations, such as status requests. `administer` rejects unsupported
            // ones.
            other => self.administer(redis, other).await?,
        })
    }

    async fn execute_redirected(
        &self,
        redis: &mut MultiplexedConnection,
        operation: Operation,
        reason: &str,
    ) -> Result<Json, OpError> {
        // While a master imports a slot, it only serves commands for that slot right after ASKING.
        if reason == "ASK" {
            let () = cmd("ASKING").query_async(redis).await?;
        }
        self.execute(redis, operation).await
    }
}

impl Redis {
    async fn compare_and_set(
        &self,
        redis: &mut MultiplexedConnection,
        key: String,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let expect = expect.map(|value| value.to_string()).unwrap_or_default();
        let swap = cmd("EVAL").arg(COMPARE_AND_SET).arg(1).arg(key).arg(expect).arg(value).take();
        let (done, held): (bool, Option<i64>) = self.write(redis, swap).await?;
        Ok(json!({ "done": done, "value": held }))
    }

    async fn send_to_log(
        &self,
        redis: &mut MultiplexedConnection,
        log: String,
        value: i64,
    ) -> Result<Json, OpError> {
        // With the ID `0-*`, Redis numbers a stream's entries consecutively, so we can use the IDs
        // as offsets.
        let add = cmd("XADD").arg(log).arg("0-*").arg("value").arg(value).take();
        let id: String = self.write(redis, add).await?;
        Ok(json!({ "offset": id.strip_prefix("0-") }))
    }

    async fn poll_log(
        &self,
        redis: &mut MultiplexedConnection,
        log: String,
        from: u64,
        is_final: bool,
    ) -> Result<Json, OpError> {
        // In a cluster, the client's node may not hold the log at all.
        let is_local = !is_final && self.shards.is_none();
        let consistency = if is_local { Consistency::Local } else { Consistency::Linearizable };
        let range = cmd("XRANGE").arg(log).arg(format!("0-{from}")).arg("+").take();
        let entries: Vec<Value> = self.read(redis, consistency, range).await?;

        let mut messages = Vec::new();
        for entry in &entries {
            let (id, (_field, value)): (String, (String, String)) = from_redis_value_ref(entry)?;
            messages.push(json!({ "offset": id.strip_prefix("0-"), "value": value }));
        }
        Ok(json!({ "messages": messages }))
    }

    /// Executes an administrative operation. Without `--cluster`, only status requests are
    /// supported.
    async fn administer(
        &self,
        redis: &mut MultiplexedConnection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        match (operation, &self.shards) {
            (Operation::Status {}, None) => status(redis).await,
            (Operation::Status {}, Some(shards)) => {
                let status = status(redis).await?;
                shards.add_to_status(redis, status).await
            }
            (Operation::Prepare {}, Some(shards)) => shards.assign_names(redis).await,
            (Operation::Owner { key }, Some(shards)) => shards.owner(redis, &key).await,
            (other, _) => Err(OpError::Failed(format!("this driver does not support {other:?}"))),
        }
    }

    /// Executes a write, and waits for the replicas.
    async fn write<T: FromRedisValue>(
        &self,
        redis: &mut MultiplexedConnection,
        command: Cmd,
    ) -> Result<T, OpError> {
        let answer = command.query_async(redis).await.map_err(classify)?;
        if self.wait > 0 {
            // WAIT blocks until the operation times out. Any error is an unknown outcome, because
            // the master already has the write.
            let () = cmd("WAIT").arg(self.wait).arg(0).query_async(redis).await?;
        }
        Ok(answer)
    }

    /// Executes a read. A replica refuses or redirects a linearizable read.
    async fn read<T: FromRedisValue>(
        &self,
        redis: &mut MultiplexedConnection,
        consistency: Consistency,
        command: Cmd,
    ) -> Result<T, OpError> {
        if self.shards.is_some() {
            return cluster::read(redis, consistency, command).await;
        }
        if consistency != Consistency::Linearizable {
            return command.query_async(redis).await.map_err(classify);
        }

        // Ask for the role in the same transaction, so that it can't change between the check and
        // the read.
        let reply = pipe().atomic().cmd("ROLE").add_command(command).query_async(redis).await;
        let (role, answer): (Vec<Value>, T) = reply.map_err(classify)?;
        match role.first() {
            Some(Value::BulkString(role)) if role == b"master" => Ok(answer),
            _ => Err(OpError::Failed("this node is a replica".to_string())),
        }
    }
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

fn classify(error: RedisError) -> OpError {
    if let (Some((to, _slot)), Some(code)) = (error.redirect_node(), error.code()) {
        return OpError::Redirect { to: to.to_string(), reason: code.to_string() };
    }
    match error.code() {
        Some(code) if DEFINITE_ERRORS.contains(&code) => OpError::Failed(code.to_string()),
        // The client library couldn't convert the reply, e.g. because a value isn't an integer.
        _ if error.kind() == redis::ErrorKind::Parse => OpError::Malformed(error.to_string()),
        _ => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    if let Some(name) = splitbrain_drivers::url::name() {
        return splitbrain_drivers::url::serve::<by_url::Session>(name).await;
    }

    let mut args: Vec<String> = std::env::args().skip(1).collect();
    let shards = args.pop_if(|last| last == "--cluster").map(|_| cluster::Shards::default());
    let wait = match &args[..] {
        [] => 0,
        [option, count] if option == "--wait" => count.parse().expect("--wait needs a number"),
        _ => usage("splitbrain-redis [--wait REPLICAS] [--cluster]"),
    };
    serve(Redis { wait, shards }).await;
}
