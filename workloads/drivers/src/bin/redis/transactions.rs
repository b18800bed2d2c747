//! Commands between MULTI and EXEC, together with a check of the server's role.
//!
//! We get the role from HELLO, because ROLE and INFO are in the ACL category `@dangerous`, which
//! ordinary users can't run.

use std::collections::HashMap;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, RedisError, Value, cmd, from_redis_value_ref, pipe};
use serde_json::{Value as Json, json};
use splitbrain_drivers::padding::padded;
use splitbrain_drivers::{OpError, Step, Transaction};

use super::Redis;

impl Redis {
    /// Executes commands atomically on a master, and returns their replies. `written` has the keys
    /// that they can change.
    pub async fn atomically(
        &self,
        redis: &mut MultiplexedConnection,
        commands: Vec<Cmd>,
        written: &[String],
    ) -> Result<Vec<Value>, OpError> {
        let mut transaction = pipe();
        transaction.atomic().cmd("HELLO");
        for command in commands {
            transaction.add_command(command);
        }
        if self.name.is_some() && !written.is_empty() {
            transaction.sadd(self.index_key(), written).ignore();
        }

        let replies: Option<Vec<Value>> = transaction.query_async(redis).await.map_err(classify)?;
        let replies = replies.ok_or_else(|| OpError::Failed("conflict".to_string()))?;
        let Some((hello, replies)) = replies.split_first() else {
            return Err(OpError::Malformed("an empty reply to EXEC".to_string()));
        };

        if field(hello, "role")? == "master" {
            Ok(replies.to_vec())
        } else if written.is_empty() {
            Err(OpError::Standby)
        } else {
            // `replica-read-only no` allows this.
            Err(OpError::Unknown("a replica has accepted the write".to_string()))
        }
    }

    /// Runs a transaction, which fails if a key in its conditions changes meanwhile. It needs no
    /// script, which an ordinary user may not be allowed to run.
    pub async fn transact(
        &self,
        redis: &mut MultiplexedConnection,
        request: Transaction,
    ) -> Result<Json, OpError> {
        let mut done = true;
        for (key, expected) in request.conditions {
            let key = self.key(&key);
            let mut watch = pipe();
            watch.cmd("WATCH").arg(&key).ignore().get(&key);
            let (held,): (Option<i64>,) = watch.query_async(redis).await.map_err(classify)?;
            done &= held == expected;
        }

        let steps = if done { request.then } else { request.otherwise };
        let mut written = Vec::new();
        let commands = steps.iter().map(|step| self.command(step, &mut written)).collect();
        let replies = self.atomically(redis, commands, &written).await?;
        self.await_replicas(redis).await?;

        let results: Result<Vec<Json>, _> = steps.iter().zip(&replies).map(result).collect();
        Ok(json!({ "done": done, "results": results? }))
    }

    /// Returns a step's command, and adds its key to `written` if it is a write.
    fn command(&self, step: &Step, written: &mut Vec<String>) -> Cmd {
        let mut write = |key| {
            written.push(self.key(key));
            self.key(key)
        };
        match step {
            Step::Read(key) => Cmd::get(self.key(key)),
            Step::ReadList(key) => Cmd::lrange(self.key(key), 0, -1),
            Step::Delete(key) => Cmd::del(write(key)),
            Step::Write(key, value) => Cmd::set(write(key), padded(*value)),
            Step::Increment(key, by) => Cmd::incr(write(key), by),
            Step::Append(key, value) => Cmd::rpush(write(key), value),
        }
    }
}

fn result((step, reply): (&Step, &Value)) -> Result<Json, OpError> {
    Ok(match step {
        Step::Read(_) | Step::Increment(..) => json!(parse::<Option<i64>>(reply)?),
        Step::ReadList(_) => json!(parse::<Vec<i64>>(reply)?),
        _ => Json::Null,
    })
}

/// Converts a reply. One of another type is malformed.
pub fn parse<T: FromRedisValue>(reply: &Value) -> Result<T, OpError> {
    from_redis_value_ref(reply).map_err(|error| OpError::Malformed(error.to_string()))
}

/// Fails unless the server is a master outside a cluster.
pub async fn require_master(redis: &mut MultiplexedConnection) -> Result<(), OpError> {
    let hello = cmd("HELLO").query_async(redis).await.map_err(classify)?;
    let mode = field(&hello, "mode")?;
    if mode != "standalone" {
        let why = format!("this server is in {mode} mode, but a master or replica is needed");
        return Err(OpError::Failed(why));
    }
    if field(&hello, "role")? == "master" { Ok(()) } else { Err(OpError::Standby) }
}

fn field(hello: &Value, name: &str) -> Result<String, OpError> {
    let fields: HashMap<String, Value> = from_redis_value_ref(hello)?;
    Ok(from_redis_value_ref(fields.get(name).unwrap_or(&Value::Nil))?)
}

/// Classifies an error from a transaction.
pub fn classify(error: RedisError) -> OpError {
    // Only an aborted transaction had no effect: an error during EXEC does not undo the other commands.
    let is_aborted = error.code() == Some("EXECABORT");
    let text = error.to_string();
    let refusals = error.clone().into_server_errors().unwrap_or_default();
    match refusals.first() {
        Some((_, first)) if is_aborted && first.code() == "READONLY" => OpError::Standby,
        Some((_, first)) if is_aborted => {
            OpError::Failed(format!("{} {}", first.code(), first.details().unwrap_or_default()))
        }
        _ => OpError::Unknown(text),
    }
}
