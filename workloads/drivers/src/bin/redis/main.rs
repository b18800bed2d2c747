//! A driver for Redis and Valkey.
//!
//! With `--wait N`, every write uses WAIT to block until N replicas have it. With `--cluster`, the
//! nodes form a Redis Cluster. We keep no slot map: we ask the client's own node first, and follow
//! MOVED and ASK redirects. For example, if n1 responds to a write with MOVED and n3's address, we
//! send the write to n3.
//!
//! With `--name NAME`, all keys start with `NAME:`. The set `NAME:splitbrain-keys` then lists those
//! that we have written, so that the cleanup never scans the user's keys.

mod administration;
mod cluster;
mod connection;
mod locks;
mod transactions;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, RedisError, ToRedisArgs, Value, cmd, from_redis_value_ref};
use serde_json::{Value as Json, json};
use splitbrain_drivers::padding::{self, padded};
use splitbrain_drivers::{
    Consistency, OpError, Operation, Step, Store, Transaction, serve, url, usage,
};

use self::connection::Connection;
use self::transactions::parse;

/// Errors that Redis returns before any change.
const DEFINITE_ERRORS: [&str; 8] =
    ["NOREPLICAS", "LOADING", "MASTERDOWN", "MISCONF", "OOM", "BUSY", "CLUSTERDOWN", "TRYAGAIN"];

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
    /// The value of `--name`.
    name: Option<String>,
    /// How many replicas must acknowledge each write.
    wait: u32,
    /// `None` without `--cluster`.
    shards: Option<cluster::Shards>,
}

impl Store for Redis {
    type Connection = Connection;

    fn url(&self, address: &str) -> String {
        format!("redis://{address}")
    }

    async fn connect(&self, url: &str) -> Result<Connection, OpError> {
        connection::connect(url).await
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let redis = &mut connection.redis;
        connection::require_transactions(redis).await?;
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let value: Option<i64> =
                    self.read(redis, consistency, Cmd::get(self.key(&key))).await?;
                json!({ "value": value })
            }
            Operation::ReadList { key, consistency, .. } => {
                let values: Vec<i64> =
                    self.read(redis, consistency, Cmd::lrange(self.key(&key), 0, -1)).await?;
                json!({ "values": values })
            }
            Operation::List { prefix, consistency, .. } => {
                // `LIST` is a Lua script, and the 0 means that none of its arguments is a key.
                let list = cmd("EVAL").arg(LIST).arg(0).arg(self.key(&prefix)).take();
                let values: Vec<i64> = self.read(redis, consistency, list).await?;
                json!({ "values": values })
            }
            Operation::Write { key, value } => {
                let () = self.change(redis, "SET", &key, padded(value)).await?;
                json!({})
            }
            Operation::Delete { key } => {
                let () = self.change(redis, "DEL", &key, None::<i64>).await?;
                json!({})
            }
            Operation::Append { key, value } => {
                let () = self.change(redis, "RPUSH", &key, value).await?;
                json!({})
            }
            Operation::Increment { key, by } => {
                let sum: i64 = self.change(redis, "INCRBY", &key, by).await?;
                json!({ "value": sum })
            }
            Operation::Transaction(request) if self.shards.is_none() => {
                self.transact(redis, request).await?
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
            other => self.administer(connection, other).await?,
        })
    }

    async fn execute_redirected(
        &self,
        connection: &mut Connection,
        operation: Operation,
        reason: &str,
    ) -> Result<Json, OpError> {
        // While a master imports a slot, it only serves commands for that slot right after ASKING.
        if reason == "ASK" {
            let () = cmd("ASKING").query_async(&mut connection.redis).await?;
        }
        self.execute(connection, operation).await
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
        if self.name.is_some() {
            // The user may not be allowed to run scripts.
            let request = Transaction {
                conditions: vec![(key.clone(), expect)],
                then: vec![Step::Write(key.clone(), value)],
                otherwise: vec![Step::Read(key)],
            };
            let answer = self.transact(redis, request).await?;
            if answer["done"] == true {
                return Ok(json!({ "done": true }));
            }
            return Ok(json!({ "done": false, "value": answer["results"][0] }));
        }

        let expect = expect.map(padded).unwrap_or_default();
        let (done, held): (bool, Option<i64>) =
            self.run_script(redis, COMPARE_AND_SET, &[&key], (expect, padded(value))).await?;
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
        let id: String = self.change(redis, "XADD", &log, ("0-*", "value", value)).await?;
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
        let range = cmd("XRANGE").arg(self.key(&log)).arg(format!("0-{from}")).arg("+").take();
        let entries: Vec<Value> = self.read(redis, consistency, range).await?;

        let mut messages = Vec::new();
        for entry in &entries {
            let (id, (_field, value)): (String, (String, String)) = from_redis_value_ref(entry)?;
            messages.push(json!({ "offset": id.strip_prefix("0-"), "value": value }));
        }
        Ok(json!({ "messages": messages }))
    }

    fn key(&self, key: &str) -> String {
        self.name.as_ref().map_or(key.to_string(), |name| format!("{name}:{key}"))
    }

    fn index_key(&self) -> String {
        self.key("splitbrain-keys")
    }

    /// Executes the write `COMMAND KEY ARGUMENTS`.
    async fn change<T: FromRedisValue>(
        &self,
        redis: &mut MultiplexedConnection,
        command: &str,
        key: &str,
        arguments: impl ToRedisArgs,
    ) -> Result<T, OpError> {
        let key = self.key(key);
        self.write(redis, cmd(command).arg(&key).arg(arguments).take(), &[key]).await
    }

    /// Executes a script that can write to `keys`.
    async fn run_script<T: FromRedisValue>(
        &self,
        redis: &mut MultiplexedConnection,
        script: &str,
        keys: &[&str],
        arguments: impl ToRedisArgs,
    ) -> Result<T, OpError> {
        let keys: Vec<String> = keys.iter().map(|key| self.key(key)).collect();
        let command = cmd("EVAL").arg(script).arg(keys.len()).arg(&keys).arg(arguments).take();
        self.write(redis, command, &keys).await
    }

    /// Executes a write to `keys`, and waits for the replicas.
    async fn write<T: FromRedisValue>(
        &self,
        redis: &mut MultiplexedConnection,
        command: Cmd,
        keys: &[String],
    ) -> Result<T, OpError> {
        let reply = match self.name {
            None => command.query_async(redis).await.map_err(classify)?,
            // The index must get the keys in the same transaction.
            Some(_) => self.atomically(redis, vec![command], keys).await?.remove(0),
        };
        self.await_replicas(redis).await?;
        parse(&reply)
    }

    async fn await_replicas(&self, redis: &mut MultiplexedConnection) -> Result<(), OpError> {
        if self.wait == 0 {
            return Ok(());
        }

        // WAIT blocks until the operation times out. Any error is an unknown outcome, because the
        // master already has the write.
        let replicas: u32 = cmd("WAIT").arg(self.wait).arg(0).query_async(redis).await?;
        // CLIENT UNBLOCK makes WAIT return early, without an error.
        if replicas < self.wait {
            let why = format!("only {replicas} of {} replicas acknowledged the write", self.wait);
            return Err(OpError::Unknown(why));
        }
        Ok(())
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

        // This asks for the role in the same transaction, so that it can't change between the check
        // and the read.
        parse(&self.atomically(redis, vec![command], &[]).await?[0])
    }
}

/// Classifies an error from a single command.
fn classify(error: RedisError) -> OpError {
    if let (Some((to, _slot)), Some(code)) = (error.redirect_node(), error.code()) {
        return OpError::Redirect { to: to.to_string(), reason: code.to_string() };
    }
    match error.code() {
        Some("READONLY") => OpError::Standby,
        Some(code) if DEFINITE_ERRORS.contains(&code) => OpError::Failed(code.to_string()),
        // The client library couldn't convert the reply, e.g. because a value isn't an integer.
        _ if error.kind() == redis::ErrorKind::Parse => OpError::Malformed(error.to_string()),
        _ => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let mut args = padding::take_option(url::arguments());
    let shards = args.pop_if(|last| last == "--cluster").map(|_| cluster::Shards::default());
    let wait = match &args[..] {
        [] => 0,
        [option, count] if option == "--wait" => count.parse().expect("--wait needs a number"),
        _ => usage("splitbrain-redis [--wait REPLICAS] [--cluster] [--value-size BYTES]"),
    };
    serve(Redis { name: url::name(), wait, shards }).await;
}
