//! A driver for Redis and Valkey.
//!
//! With `--wait N` every write waits until N replicas have it (the command WAIT).

use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, Cmd, FromRedisValue, RedisError, Value, cmd,
    from_redis_value_ref, pipe,
};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, Operation, Store, Trouble, serve, usage};

/// Redis says these before it does anything.
const REFUSALS: [&str; 7] =
    ["READONLY", "NOREPLICAS", "LOADING", "MASTERDOWN", "MISCONF", "OOM", "BUSY"];

/// Swaps a value if the key holds what is expected; an empty text expects an absent key. The first
/// line lets replicas refuse it, even if there is nothing to write.
const COMPARE_AND_SET: &str = "#!lua
    local held = redis.call('GET', KEYS[1])
    if held ~= (ARGV[1] ~= '' and ARGV[1]) then return {0, held} end
    redis.call('SET', KEYS[1], ARGV[2])
    return {1, held}";

/// The values of all keys with a prefix.
const LIST: &str = "
    local keys = redis.call('KEYS', ARGV[1] .. '*')
    table.sort(keys)
    for i, key in ipairs(keys) do keys[i] = redis.call('GET', key) end
    return keys";

struct Redis {
    /// How many replicas must have a write.
    wait: u32,
}

impl Store for Redis {
    type Connection = MultiplexedConnection;

    async fn connect(&self, node: &str) -> Result<MultiplexedConnection, Trouble> {
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let login = splitbrain_drivers::password().map(|password| format!("default:{password}@"));
        let client = Client::open(format!("redis://{}{node}", login.unwrap_or_default()))?;
        Ok(client.get_multiplexed_async_connection_with_config(&config).await?)
    }

    async fn carry_out(
        &self,
        redis: &mut MultiplexedConnection,
        operation: Operation,
    ) -> Result<Json, Trouble> {
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let value: Option<i64> = read(redis, consistency, Cmd::get(key)).await?;
                json!({ "value": value })
            }
            Operation::ReadList { key, consistency, .. } => {
                let values: Vec<i64> = read(redis, consistency, Cmd::lrange(key, 0, -1)).await?;
                json!({ "values": values })
            }
            Operation::List { prefix, consistency, .. } => {
                let list = cmd("EVAL").arg(LIST).arg(0).arg(prefix).take();
                let values: Vec<i64> = read(redis, consistency, list).await?;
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
                let expect = expect.map(|it| it.to_string()).unwrap_or_default();
                let swap =
                    cmd("EVAL").arg(COMPARE_AND_SET).arg(1).arg(key).arg(expect).arg(value).take();
                let (done, held): (bool, Option<i64>) = self.write(redis, swap).await?;
                json!({ "done": done, "value": held })
            }
            Operation::Status {} => status(redis).await?,
            other => return Err(Trouble::Failed(format!("this driver does not know {other:?}"))),
        })
    }
}

impl Redis {
    /// Carries out a command that changes something, and waits for the replicas.
    async fn write<T: FromRedisValue>(
        &self,
        redis: &mut MultiplexedConnection,
        command: Cmd,
    ) -> Result<T, Trouble> {
        let answer = command.query_async(redis).await.map_err(trouble)?;
        if self.wait > 0 {
            // It waits without a limit, until the time for the operation is over. Whatever else
            // it answers, the master has the write already.
            let () = cmd("WAIT").arg(self.wait).arg(0).query_async(redis).await?;
        }
        Ok(answer)
    }
}

/// Carries out a command that changes nothing. Only a master has the newest values.
async fn read<T: FromRedisValue>(
    redis: &mut MultiplexedConnection,
    consistency: Consistency,
    command: Cmd,
) -> Result<T, Trouble> {
    if consistency != Consistency::Linearizable {
        return command.query_async(redis).await.map_err(trouble);
    }
    let asked = pipe().atomic().cmd("ROLE").add_command(command).query_async(redis).await;
    let (role, answer): (Vec<Value>, T) = asked.map_err(trouble)?;
    match role.first() {
        Some(Value::BulkString(role)) if role == b"master" => Ok(answer),
        _ => Err(Trouble::Failed("this node is a replica".to_string())),
    }
}

/// Whom the node follows, if it is connected to it, and how much of the data it has.
async fn status(redis: &mut MultiplexedConnection) -> Result<Json, Trouble> {
    let role: Vec<Value> = cmd("ROLE").query_async(redis).await?;
    let word = |at: usize| from_redis_value_ref::<String>(&role[at]);
    Ok(match word(0)?.as_str() {
        "master" => json!({ "role": "master", "position": word(1)? }),
        _ if word(3)? != "connected" => json!({ "role": "joining" }),
        _ => {
            let master = format!("{}:{}", word(1)?, word(2)?);
            json!({ "role": "replica", "master": master, "position": word(4)? })
        }
    })
}

fn trouble(error: RedisError) -> Trouble {
    match error.code() {
        Some(code) if REFUSALS.contains(&code) => Trouble::Failed(code.to_string()),
        // The client library could not convert the reply, such as a value that is no integer.
        _ if error.kind() == redis::ErrorKind::Parse => Trouble::Malformed(error.to_string()),
        _ => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let wait = match &words[..] {
        [] => 0,
        [option, count] if option == "--wait" => count.parse().expect("--wait needs a number"),
        _ => usage("splitbrain-redis [--wait REPLICAS]"),
    };
    serve(Redis { wait }).await;
}
