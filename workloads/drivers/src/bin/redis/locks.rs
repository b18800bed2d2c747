//! Implements locks as the Redis manual describes: `SET NX PX` acquires a lock, and scripts check
//! the holder before they renew or release it.
//!
//! ```text
//! l0 = 3/412/2000            held by client 3 with the token 412; a renewal lasts 2000 ms
//! l0:tokens = 415            the counter that generates the tokens
//! g0 = {token 412, value 7}  a resource, as a hash
//! ```
//!
//! WAIT only covers writes from its own connection. A script that returns a holder or a value must
//! therefore also write something, or it could report state that a failover later undoes.

use redis::Cmd;
use redis::aio::MultiplexedConnection;
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError};

use super::Redis;

/// Tries to acquire a lock, and returns its holder and token. If the caller already holds the lock,
/// this renews it.
const ACQUIRE: &str = "#!lua
    local holder, ttl = ARGV[1], ARGV[2]
    local next = redis.call('INCR', KEYS[2])
    redis.call('SET', KEYS[1], holder .. '/' .. next .. '/' .. ttl, 'NX', 'PX', ttl)
    local owner, token = string.match(redis.call('GET', KEYS[1]), '^(%d+)/(%d+)/')
    if owner == holder then redis.call('PEXPIRE', KEYS[1], ttl) end
    return {owner, token}";

const RENEW: &str = "#!lua
    local ttl = string.match(redis.call('GET', KEYS[1]) or '', '^' .. ARGV[1] .. '/(%d+)$')
    if not ttl then return 0 end
    return redis.call('PEXPIRE', KEYS[1], ttl)";

const RELEASE: &str = "#!lua
    if not string.match(redis.call('GET', KEYS[1]) or '', '^' .. ARGV[1] .. '/') then return 0 end
    return redis.call('DEL', KEYS[1])";

const WRITE_GUARDED: &str = "#!lua
    local seen = redis.call('HINCRBY', KEYS[1], 'token', 0)
    if seen > tonumber(ARGV[1]) then return 0 end
    redis.call('HSET', KEYS[1], 'token', ARGV[1], 'value', ARGV[2])
    return 1";

const READ_GUARDED: &str = "#!lua
    redis.call('HINCRBY', KEYS[1], 'token', 0)
    return redis.call('HGET', KEYS[1], 'value')";

impl Redis {
    pub async fn acquire(
        &self,
        redis: &mut MultiplexedConnection,
        lock: &str,
        holder: u32,
        ttl_ms: u64,
    ) -> Result<Json, OpError> {
        let counter = format!("{lock}:tokens");
        let (owner, token): (u32, u64) =
            self.run_script(redis, ACQUIRE, &[lock, &counter], (holder, ttl_ms)).await?;
        Ok(json!({ "done": owner == holder, "holder": owner, "token": token }))
    }

    pub async fn renew(
        &self,
        redis: &mut MultiplexedConnection,
        lock: &str,
        holder: u32,
        token: u64,
    ) -> Result<Json, OpError> {
        let done: bool =
            self.run_script(redis, RENEW, &[lock], format!("{holder}/{token}")).await?;
        Ok(json!({ "done": done }))
    }

    pub async fn release(
        &self,
        redis: &mut MultiplexedConnection,
        lock: &str,
        holder: u32,
        token: u64,
    ) -> Result<Json, OpError> {
        let done: bool =
            self.run_script(redis, RELEASE, &[lock], format!("{holder}/{token}")).await?;
        Ok(json!({ "done": done }))
    }

    pub async fn write_guarded(
        &self,
        redis: &mut MultiplexedConnection,
        resource: &str,
        value: i64,
        token: u64,
    ) -> Result<Json, OpError> {
        let done: bool = self.run_script(redis, WRITE_GUARDED, &[resource], (token, value)).await?;
        Ok(json!({ "done": done }))
    }

    pub async fn read_guarded(
        &self,
        redis: &mut MultiplexedConnection,
        resource: &str,
        consistency: Consistency,
    ) -> Result<Json, OpError> {
        let value: Option<i64> = if consistency == Consistency::Linearizable {
            self.run_script(redis, READ_GUARDED, &[resource], None::<i64>).await?
        } else {
            self.read(redis, consistency, Cmd::hget(self.key(resource), "value")).await?
        };
        Ok(json!({ "value": value }))
    }
}
