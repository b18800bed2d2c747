//! A driver for locks and lists on etcd, using the v3 API's JSON gateway. The etcd target runs the
//! other workloads without a driver, but lock and list operations take several requests each.
//!
//! ```text
//! l0 = 3                        held by client 3 under a lease; the revision that created the key
//!                               is the fencing token
//! g0 = 00000000000000000412/7   the value 7, written with token 412
//! ```

mod by_url;
mod lists;

use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, integer, serve, usage};
use tokio::net::TcpStream;

/// etcd returns these errors before it changes anything.
const DEFINITE: [&str; 2] = ["too many requests", "requested lease not found"];

struct Etcd {
    /// Whether a resource rejects a write if it has already seen a newer fencing token.
    checks_tokens: bool,
}

struct Member {
    sender: SendRequest<Full<Bytes>>,
    address: String,
}

impl Store for Etcd {
    type Connection = Member;

    async fn connect(&self, node: &str) -> Result<Member, OpError> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Member { sender, address: node.to_string() })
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
                let put = json!({ "key": encoded(&key), "value": encoded(&value.to_string()) });
                member.post("kv/put", put).await?;
                json!({})
            }
            Operation::Read { key, consistency, .. }
            | Operation::ReadGuarded { resource: key, consistency, .. } => {
                let entry = member.get(&key, consistency).await?;
                let found = if entry.is_null() { None } else { Some(value(&entry)?) };
                json!({ "value": found })
            }
            // A plain append has no idempotency key. `Once` adds the key `request`, so that the
            // append takes effect at most once, no matter how often it's sent.
            Operation::Append { key, value } => member.append(&key, value, None).await?,
            Operation::Once { request, op } => member.once(request, *op).await?,
            Operation::ReadList { key, consistency, .. } => {
                member.read_list(&key, consistency).await?
            }
            other => {
                return Err(OpError::Failed(format!("this driver does not support {other:?}")));
            }
        })
    }
}

impl Etcd {
    /// Stores `TOKEN/VALUE`, unless we check tokens and the resource already has a higher one.
    async fn write_guarded(
        &self,
        member: &mut Member,
        resource: &str,
        value: i64,
        token: u64,
    ) -> Result<Json, OpError> {
        let key = encoded(resource);
        let put = json!({ "key": key, "value": encoded(&format!("{token:020}/{value}")) });
        if !self.checks_tokens {
            member.post("kv/put", put).await?;
            return Ok(json!({ "done": true }));
        }

        // Values are compared bytewise, and a comparison with an absent key is false. The limit
        // sorts after every value with this token, and before every value with a greater one.
        let limit = encoded(&format!("{token:020}0"));
        let body = json!({
            "compare": [{ "key": key, "target": "VALUE", "result": "GREATER", "value": limit }],
            "failure": [{ "request_put": put }],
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

        let key = encoded(lock);
        let put =
            json!({ "key": key, "value": encoded(&holder.to_string()), "lease": lease["ID"] });
        let body = json!({
            // Revision 0 means that the key is absent.
            "compare": [created_at(lock, 0)],
            "success": [{ "request_put": put }],
            "failure": [{ "request_range": { "key": key } }],
        });
        let answer = self.post("kv/txn", body).await?;
        if answer["succeeded"] == true {
            return Ok(json!({ "done": true, "token": number(&answer["header"]["revision"])? }));
        }

        // The lock is taken, so we leave the new lease to expire. If the caller is the holder, we
        // renew its old lease instead; `keep_alive` fails if that lease has expired.
        let held = &answer["responses"][0]["response_range"]["kvs"][0];
        let owner = value(held)?;
        let token = number(&held["create_revision"])?;
        let is_own = owner == i64::from(holder);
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
        let delete = json!({ "request_delete_range": { "key": encoded(lock) } });
        let body = json!({ "compare": [created_at(lock, token)], "success": [delete] });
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
        let body = json!({ "key": encoded(key), "serializable": is_local });
        Ok(self.post("kv/range", body).await?["kvs"][0].clone())
    }

    async fn post(&mut self, path: &str, body: Json) -> Result<Json, OpError> {
        let request = Request::post(format!("/v3/{path}")).header("Host", &self.address);
        let request = request.body(body.to_string().into())?;

        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let answer: Json = serde_json::from_slice(&body.collect().await?.to_bytes())?;
        if head.status.is_success() && answer["error"].is_null() {
            return Ok(answer);
        }

        let error = answer["message"].as_str().unwrap_or("error");
        let error = error.trim_start_matches("etcdserver: ").to_string();
        Err(if DEFINITE.contains(&&*error) {
            OpError::Failed(error)
        } else {
            OpError::Unknown(error)
        })
    }
}

/// Returns the condition that a key was created at this revision. Revision 0 means absent.
fn created_at(key: &str, revision: u64) -> Json {
    json!({ "key": encoded(key), "target": "CREATE", "result": "EQUAL", "create_revision": revision })
}

fn encoded(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

/// Parses an entry's value, skipping any token prefix.
fn value(entry: &Json) -> Result<i64, OpError> {
    let bytes = entry["value"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    let bytes = bytes.ok_or_else(|| OpError::Malformed(entry.to_string()))?;
    integer(bytes.rsplit(|byte| *byte == b'/').next().unwrap_or_default())
}

/// Parses a 64-bit number, which the gateway sends as a string.
fn number(field: &Json) -> Result<u64, OpError> {
    let number = field.as_str().and_then(|text| text.parse().ok());
    number.ok_or_else(|| OpError::Malformed(field.to_string()))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    if let Some(name) = splitbrain_drivers::url::name() {
        return splitbrain_drivers::url::serve::<by_url::Session>(name).await;
    }

    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let checks_tokens = match args[..] {
        [] | ["--tokens", "checked"] => true,
        ["--tokens", "ignored"] => false,
        _ => usage("splitbrain-etcd [--tokens checked|ignored]"),
    };
    serve(Etcd { checks_tokens }).await;
}
