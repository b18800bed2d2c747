//! A driver for etcd, using the v3 API's JSON gateway. The etcd target runs most workloads without
//! a driver, but lock and list operations take several requests each. With `--name NAME`, all keys
//! are under `NAME/`.
//!
//! ```text
//! l0 = 3                        held by client 3 under a lease; the revision that created the key
//!                               is the fencing token
//! g0 = 00000000000000000412/7   the value 7, written with token 412
//! ```

mod gateway;
mod lists;
mod transactions;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, integer, serve, url, usage};

use self::gateway::Member;

/// The key that `prepare` writes.
const MARKER: &str = "splitbrain-prepared";

struct Etcd {
    /// The value of `--name`.
    name: Option<String>,
    /// Whether a resource rejects a write if it has already seen a newer fencing token.
    checks_tokens: bool,
}

impl Store for Etcd {
    type Connection = Member;

    fn url(&self, address: &str) -> String {
        format!("http://{address}")
    }

    async fn connect(&self, url: &str) -> Result<Member, OpError> {
        let prefix = self.name.as_ref().map_or(String::new(), |name| format!("{name}/"));
        Member::connect(url, prefix).await
    }

    fn is_usable(&self, member: &Member) -> bool {
        !member.is_closed()
    }

    async fn execute(&self, member: &mut Member, operation: Operation) -> Result<Json, OpError> {
        Ok(match operation {
            Operation::Acquire { lock, holder, ttl_ms } => {
                member.acquire(&lock, holder, ttl_ms).await?
            }
            Operation::Renew { lock, token, .. } => member.renew(&lock, token).await?,
            Operation::Release { lock, token, .. } => member.release(&lock, token).await?,
            Operation::WriteGuarded { resource, value, token } => {
                self.write_guarded(member, &resource, value, token).await?
            }
            Operation::Write { key, value } => {
                member.write(member.put(&key, &value.to_string())).await?
            }
            Operation::Delete { key } => member.write(member.delete(&key)).await?,
            Operation::CompareAndSet { key, expect, value } => {
                member.compare_and_set(&key, expect, value).await?
            }
            Operation::Read { key, consistency, .. }
            | Operation::ReadGuarded { resource: key, consistency, .. } => {
                json!({ "value": value(&text(&member.get(&key, consistency).await?)?)? })
            }
            Operation::ReadList { key, consistency, .. } => {
                json!({ "values": elements(&text(&member.get(&key, consistency).await?)?)? })
            }
            // A plain append has no idempotency key. `Once` adds the key `request`, so that the
            // append takes effect at most once, no matter how often it's sent.
            Operation::Append { key, value } => member.append(&key, value, None).await?,
            Operation::Once { request, op } => member.once(request, *op).await?,
            Operation::Transaction(request) => member.transact(request).await?,
            other => self.administer(member, other).await?,
        })
    }
}

impl Etcd {
    /// Executes a request for status, setup or cleanup.
    async fn administer(&self, member: &mut Member, operation: Operation) -> Result<Json, OpError> {
        match (operation, &self.name) {
            // Every member accepts writes, so this only checks the login.
            (Operation::Status {}, Some(_)) => {
                member.get(MARKER, Consistency::Local).await?;
                Ok(json!({ "role": "primary" }))
            }
            (Operation::Identify {}, _) => {
                let body = json!({ "key": member.key(MARKER), "serializable": true });
                let answer = member.post("kv/range", body).await?;
                Ok(json!(member.identity(&answer["header"])))
            }
            (Operation::Prepare {}, Some(_)) => member.write(member.put(MARKER, "1")).await,
            (Operation::Cleanup {}, Some(name)) => {
                // `0` is the character after `/`.
                let all =
                    json!({ "key": member.key(""), "range_end": encoded(&format!("{name}0")) });
                member.post("kv/deleterange", all).await.map(|_| json!({}))
            }
            (other, _) => Err(OpError::unsupported(other)),
        }
    }

    /// Stores `TOKEN/VALUE`, unless we check tokens and the resource already has a higher one.
    async fn write_guarded(
        &self,
        member: &mut Member,
        resource: &str,
        value: i64,
        token: u64,
    ) -> Result<Json, OpError> {
        let key = member.key(resource);
        let put = member.put(resource, &format!("{token:020}/{value}"));
        if !self.checks_tokens {
            member.write(put).await?;
            return Ok(json!({ "done": true }));
        }

        // Values are compared bytewise, and a comparison with an absent key is false. The limit
        // sorts after every value with this token, and before every value with a greater one.
        let limit = encoded(&format!("{token:020}0"));
        let body = json!({
            "compare": [{ "key": key, "target": "VALUE", "result": "GREATER", "value": limit }],
            "failure": [put],
        });
        let has_greater_token = member.post("kv/txn", body).await?["succeeded"] == true;
        Ok(json!({ "done": !has_greater_token }))
    }
}

impl Member {
    /// Creates the lock's key under a new lease, unless the key exists. The revision that created
    /// the key is the fencing token.
    async fn acquire(&mut self, lock: &str, holder: u32, ttl_ms: u64) -> Result<Json, OpError> {
        // etcd's TTLs are whole seconds, so round up.
        let lease = self.post("lease/grant", json!({ "TTL": ttl_ms.div_ceil(1000) })).await?;

        let mut put = self.put(lock, &holder.to_string());
        put["request_put"]["lease"] = lease["ID"].clone();
        let body = json!({
            // Revision 0 means that the key is absent.
            "compare": [self.created_at(lock, 0)],
            "success": [put],
            "failure": [self.range(lock)],
        });
        let answer = self.post("kv/txn", body).await?;
        if answer["succeeded"] == true {
            return Ok(json!({ "done": true, "token": number(&answer["header"]["revision"])? }));
        }

        // The lock is taken, so we leave the new lease to expire. If the caller is the holder, we
        // renew its old lease instead; `keep_alive` fails if that lease has expired.
        let held = &answer["responses"][0]["response_range"]["kvs"][0];
        let owner = value(&text(held)?)?;
        let token = number(&held["create_revision"])?;
        let is_own = owner == Some(holder.into());
        if is_own {
            self.keep_alive(&held["lease"]).await?;
        }
        Ok(json!({ "done": is_own, "holder": owner, "token": token }))
    }

    async fn renew(&mut self, lock: &str, token: u64) -> Result<Json, OpError> {
        let held = self.get(lock, Consistency::Linearizable).await?;
        let is_held = !held.is_null() && number(&held["create_revision"])? == token;
        if is_held {
            self.keep_alive(&held["lease"]).await?;
        }
        Ok(json!({ "done": is_held }))
    }

    async fn release(&mut self, lock: &str, token: u64) -> Result<Json, OpError> {
        let body =
            json!({ "compare": [self.created_at(lock, token)], "success": [self.delete(lock)] });
        Ok(json!({ "done": self.post("kv/txn", body).await?["succeeded"] == true }))
    }

    /// Renews a lease. If it has expired, the outcome is unknown, because etcd only deletes the
    /// lease's keys a little later.
    async fn keep_alive(&mut self, lease: &Json) -> Result<(), OpError> {
        let answer = self.post("lease/keepalive", json!({ "ID": lease })).await?;
        match number(&answer["result"]["TTL"]) {
            Ok(1..) => Ok(()),
            _ => Err(OpError::Unknown("lease-over".to_string())),
        }
    }

    /// Returns a key's entry, or null if the key is absent.
    async fn get(&mut self, key: &str, consistency: Consistency) -> Result<Json, OpError> {
        let is_local = consistency != Consistency::Linearizable;
        let body = json!({ "key": self.key(key), "serializable": is_local });
        Ok(self.post("kv/range", body).await?["kvs"][0].clone())
    }

    /// Writes `value` if the key holds `expect`, where `None` means absent. Otherwise, the same
    /// transaction reads the key's current value.
    async fn compare_and_set(
        &mut self,
        key: &str,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let condition = match expect {
            Some(old) => {
                let old = encoded(&old.to_string());
                json!({ "key": self.key(key), "target": "VALUE", "result": "EQUAL", "value": old })
            }
            // Revision 0 means that the key is absent.
            None => self.created_at(key, 0),
        };
        let body = json!({
            "compare": [condition],
            "success": [self.put(key, &value.to_string())],
            "failure": [self.range(key)],
        });

        let answer = self.post("kv/txn", body).await?;
        if answer["succeeded"] == true {
            return Ok(json!({ "done": true }));
        }
        let held = text(&answer["responses"][0]["response_range"]["kvs"][0])?;
        Ok(json!({ "done": false, "value": self::value(&held)? }))
    }

    /// Executes a request from [`Member::put`] or [`Member::delete`].
    async fn write(&mut self, request: Json) -> Result<Json, OpError> {
        self.post("kv/txn", json!({ "success": [request] })).await?;
        Ok(json!({}))
    }

    /// Returns a key as the gateway takes it.
    fn key(&self, key: &str) -> String {
        encoded(&format!("{}{key}", self.prefix))
    }

    fn put(&self, key: &str, text: &str) -> Json {
        json!({ "request_put": { "key": self.key(key), "value": encoded(text) } })
    }

    fn delete(&self, key: &str) -> Json {
        json!({ "request_delete_range": { "key": self.key(key) } })
    }

    fn range(&self, key: &str) -> Json {
        json!({ "request_range": { "key": self.key(key) } })
    }

    /// Returns the condition that a key was created at this revision. Revision 0 means absent.
    fn created_at(&self, key: &str, revision: u64) -> Json {
        let key = self.key(key);
        json!({ "key": key, "target": "CREATE", "result": "EQUAL", "create_revision": revision })
    }

    /// Returns the condition that a key is unchanged since we read `entry`. A null `entry` means
    /// that the key was absent.
    fn unchanged(&self, key: &str, entry: &Json) -> Json {
        let revision = entry["mod_revision"].as_str().unwrap_or("0");
        json!({ "key": self.key(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision })
    }
}

fn encoded(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

/// Returns an entry's value, or `None` if the key is absent.
fn text(entry: &Json) -> Result<Option<String>, OpError> {
    if entry.is_null() {
        return Ok(None);
    }
    let bytes = entry["value"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    let bytes = bytes.ok_or_else(|| OpError::Malformed(entry.to_string()))?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Parses a key's text as a number, skipping any token prefix.
fn value(text: &Option<String>) -> Result<Option<i64>, OpError> {
    let digits = text.as_ref().and_then(|text| text.rsplit('/').next());
    digits.map(|digits| integer(digits.as_bytes())).transpose()
}

/// Parses a key's text as a list. An absent key is an empty list.
fn elements(text: &Option<String>) -> Result<Vec<i64>, OpError> {
    let Some(text) = text else { return Ok(Vec::new()) };
    serde_json::from_str(text).map_err(|_| OpError::Malformed(text.clone()))
}

/// Parses a 64-bit number, which the gateway sends as a string.
fn number(field: &Json) -> Result<u64, OpError> {
    let number = field.as_str().and_then(|text| text.parse().ok());
    number.ok_or_else(|| OpError::Malformed(field.to_string()))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args = url::arguments();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let checks_tokens = match args[..] {
        [] | ["--tokens", "checked"] => true,
        ["--tokens", "ignored"] => false,
        _ => usage("splitbrain-etcd [--tokens checked|ignored]"),
    };
    serve(Etcd { name: url::name(), checks_tokens }).await;
}
