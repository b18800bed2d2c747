//! A driver for Consul's key-value store and its locks.
//!
//! A lock is a key held by a session. The key's value names the holder, and its `LockIndex` is the
//! fencing token. A guarded resource keeps the highest token that has written to it in its `Flags`.
//!
//! For example, client 3 acquires `l0` with token 7 and then stalls. Its session expires, and
//! client 4 acquires `l0` with token 8 and writes to `g0`, which sets `Flags` to 8. When client 3
//! wakes up and writes with token 7, we reject the write.

use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use splitbrain_drivers::padding::{self, padded};
use splitbrain_drivers::versions::{Versioned, Versions};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, integer, serve, usage};
use tokio::net::TcpStream;

const CONSISTENT: &str = "consistent";

struct Consul {
    /// The query parameter for ordinary reads; empty for Consul's default mode.
    read_mode: &'static str,
    /// The health checks that a session is tied to.
    session_checks: &'static [&'static str],
    lock_delay: String,
    /// Whether a resource rejects writes with an old fencing token.
    checks_tokens: bool,
    /// A version is a `ModifyIndex`.
    versions: Versions<u64>,
}

/// An entry in the key-value store.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    /// The value in Base64, or `None` if it's empty.
    value: Option<String>,
    flags: u64,
    modify_index: u64,
    lock_index: u64,
    /// The session that holds the key as a lock.
    session: Option<String>,
}

impl Entry {
    fn number(&self) -> Result<i64, OpError> {
        let text = self.value.as_deref().unwrap_or_default();
        integer(&BASE64_STANDARD.decode(text).map_err(|_| OpError::Malformed(text.to_string()))?)
    }
}

/// Returns a key's value and `ModifyIndex`. A conditional write takes the index 0 to mean "absent".
fn versioned(entry: Option<Entry>) -> Result<Versioned<u64>, OpError> {
    let value = entry.as_ref().map(Entry::number).transpose()?;
    Ok(Versioned { value, version: entry.map_or(0, |entry| entry.modify_index) })
}

impl Store for Consul {
    type Connection = Agent;

    async fn connect(&self, node: &str) -> Result<Agent, OpError> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Agent { sender, address: node.to_string() })
    }

    async fn execute(&self, agent: &mut Agent, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Read { key, consistency, is_final }
            | Operation::ReadGuarded { resource: key, consistency, is_final } => {
                // `get` returns a list with the key's entry, or an empty list if the key is absent.
                let entry = agent.get(&key, self.mode(consistency, is_final)).await?.pop();
                let read = versioned(entry)?;
                self.versions.record(&key, read);
                Ok(json!({ "value": read.value }))
            }
            Operation::List { prefix, consistency, is_final } => {
                let query = format!("recurse&{}", self.mode(consistency, is_final));
                let entries = agent.get(&prefix, &query).await?;
                let values = entries.iter().map(Entry::number).collect::<Result<Vec<_>, _>>()?;
                Ok(json!({ "values": values }))
            }
            Operation::Write { key, value } => {
                acknowledged(agent.put(&key, "", padded(value)).await?)
            }
            Operation::Delete { key } => {
                let path = format!("kv/{key}");
                acknowledged(agent.request(Method::DELETE, &path, String::new()).await?.parse()?)
            }
            Operation::CompareAndSet { key, expect, value } => {
                let current = versioned(agent.get(&key, CONSISTENT).await?.pop())?;
                self.versions
                    .compare_and_set(&key, expect, current, |index| {
                        agent.put_if(&key, index, 0, padded(value))
                    })
                    .await
            }
            // The entry's `flags` hold the fencing token from its last write, and we reject older
            // tokens. `replace` fails if the entry changes after this check.
            Operation::WriteGuarded { resource, value, token } if self.checks_tokens => {
                match agent.get(&resource, CONSISTENT).await?.pop() {
                    Some(entry) if entry.flags > token => Ok(json!({ "done": false })),
                    entry => agent.replace(&resource, entry, value, token).await,
                }
            }
            // With `--tokens ignored`, this is a plain write.
            Operation::WriteGuarded { resource, value, .. } => {
                acknowledged(agent.put(&resource, "", value.to_string()).await?)
            }
            Operation::Acquire { lock, holder, ttl_ms } => {
                self.acquire(agent, &lock, holder, ttl_ms).await
            }
            Operation::Renew { lock, token, .. } => agent.renew(&lock, token).await,
            Operation::Release { lock, token, .. } => agent.release(&lock, token).await,
            _ => Err(OpError::Failed("unsupported".to_string())),
        }
    }
}

impl Consul {
    /// Returns the query parameter for a read.
    fn mode(&self, consistency: Consistency, is_final: bool) -> &'static str {
        match consistency {
            Consistency::Local => "stale",
            _ if is_final => CONSISTENT,
            _ => self.read_mode,
        }
    }

    /// Tries to acquire a lock with a new session, which we leave to expire. If the lock is already
    /// held, responds with its holder. The fencing token is the key's `LockIndex`, which counts how
    /// often the lock was acquired.
    async fn acquire(
        &self,
        agent: &mut Agent,
        lock: &str,
        holder: u32,
        ttl_ms: u64,
    ) -> Result<Json, OpError> {
        let entry = agent.get(lock, CONSISTENT).await?.pop();
        if let Some(held) = entry.filter(|entry| entry.session.is_some()) {
            return Ok(
                json!({ "done": false, "holder": held.number()?, "token": held.lock_index }),
            );
        }

        let session = self.create_session(agent, ttl_ms).await?;

        // Unlike `?acquire`, a transaction returns the new `LockIndex`.
        let value = BASE64_STANDARD.encode(holder.to_string());
        let step = json!({ "Verb": "lock", "Key": lock, "Value": value, "Session": session["ID"] });
        match agent.request(Method::PUT, "txn", json!([{ "KV": step }]).to_string()).await? {
            // The transaction was rolled back, e.g. because another client got the lock first.
            // Consul also refuses to grant a lock for a while after its holder's session ends (the
            // "lock delay").
            Answer { status: 409, text } => {
                let why = if text.contains("lock delay") { "lock-delay" } else { "conflict" };
                Err(OpError::Failed(why.to_string()))
            }
            answer => {
                let results: Json = answer.parse()?;
                Ok(json!({ "done": true, "token": results["Results"][0]["KV"]["LockIndex"] }))
            }
        }
    }

    /// Creates a session, and returns the response, which contains the session's `ID`.
    async fn create_session(&self, agent: &mut Agent, ttl_ms: u64) -> Result<Json, OpError> {
        let settings = json!({
            "TTL": format!("{ttl_ms}ms"),
            "LockDelay": self.lock_delay,
            "Checks": self.session_checks,
        });
        match agent.request(Method::PUT, "session/create", settings.to_string()).await? {
            created @ Answer { status: 200, .. } => created.parse(),
            refused => Err(OpError::Failed(refused.reason())),
        }
    }
}

/// Converts the response to an unconditional write, which should always be `true`.
fn acknowledged(is_done: bool) -> Result<Json, OpError> {
    if is_done { Ok(json!({ "done": true })) } else { Err(OpError::Malformed("false".to_string())) }
}

/// A connection to one agent. We avoid a connection pool, because it would retry some requests.
struct Agent {
    sender: SendRequest<Full<Bytes>>,
    address: String,
}

impl Agent {
    async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Answer, OpError> {
        let request = Request::builder().method(method).uri(format!("/v1/{path}"));
        let request = request.header("Host", &self.address).body(body.into())?;
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let text = String::from_utf8_lossy(&body.collect().await?.to_bytes()).into_owned();
        Ok(Answer { status: head.status.as_u16(), text })
    }

    /// Reads a key or a prefix. Operations only call this before they change anything, so an error
    /// response is a definite failure.
    async fn get(&mut self, key: &str, query: &str) -> Result<Vec<Entry>, OpError> {
        match self.request(Method::GET, &format!("kv/{key}?{query}"), String::new()).await? {
            Answer { status: 404, .. } => Ok(Vec::new()),
            found @ Answer { status: 200, .. } => found.parse(),
            refused => Err(OpError::Failed(refused.reason())),
        }
    }

    /// Writes a key, and returns whether the condition in `query` held.
    async fn put(&mut self, key: &str, query: &str, value: String) -> Result<bool, OpError> {
        self.request(Method::PUT, &format!("kv/{key}?{query}"), value).await?.parse()
    }

    /// Writes a key if its `ModifyIndex` is `index`, and returns whether it was.
    async fn put_if(
        &mut self,
        key: &str,
        index: u64,
        flags: u64,
        value: String,
    ) -> Result<bool, OpError> {
        self.put(key, &format!("cas={index}&flags={flags}"), value).await
    }

    /// Writes a key, unless it has changed since it was read as `old`.
    async fn replace(
        &mut self,
        key: &str,
        old: Option<Entry>,
        value: i64,
        flags: u64,
    ) -> Result<Json, OpError> {
        let index = old.map_or(0, |old| old.modify_index);
        if !self.put_if(key, index, flags, value.to_string()).await? {
            return Err(OpError::Failed("conflict".to_string()));
        }
        Ok(json!({ "done": true }))
    }

    async fn renew(&mut self, lock: &str, token: u64) -> Result<Json, OpError> {
        let Some(session) = self.session_of(lock, token).await? else {
            return Ok(json!({ "done": false }));
        };

        let path = format!("session/renew/{session}");
        match self.request(Method::PUT, &path, String::new()).await? {
            Answer { status: 404, .. } => Ok(json!({ "done": false })),
            answer => answer.parse::<Json>().map(|_| json!({ "done": true })),
        }
    }

    async fn release(&mut self, lock: &str, token: u64) -> Result<Json, OpError> {
        let Some(session) = self.session_of(lock, token).await? else {
            return Ok(json!({ "done": false }));
        };

        let query = format!("release={session}");
        Ok(json!({ "done": self.put(lock, &query, String::new()).await? }))
    }

    /// Returns the session that holds a lock under this token.
    async fn session_of(&mut self, lock: &str, token: u64) -> Result<Option<String>, OpError> {
        let entry = self.get(lock, CONSISTENT).await?.pop();
        Ok(entry.filter(|entry| entry.lock_index == token).and_then(|entry| entry.session))
    }
}

struct Answer {
    status: u16,
    text: String,
}

impl Answer {
    /// Parses a successful response. Any other status leaves the outcome unknown.
    fn parse<T: DeserializeOwned>(self) -> Result<T, OpError> {
        if self.status != 200 {
            return Err(OpError::Unknown(self.reason()));
        }
        serde_json::from_str(&self.text).map_err(|_| OpError::Malformed(self.text))
    }

    /// Returns an error's innermost cause, such as `500 No cluster leader`.
    fn reason(&self) -> String {
        format!("{} {}", self.status, self.text.rsplit(": ").next().unwrap_or_default().trim())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args = padding::take_option(std::env::args().skip(1).collect());
    let args: Vec<&str> = args.iter().map(String::as_str).collect();

    let mut store = Consul {
        read_mode: "",
        session_checks: &["serfHealth"],
        lock_delay: "15s".to_string(),
        checks_tokens: true,
        versions: Versions::default(),
    };
    for option in args.chunks(2) {
        match option {
            ["--reads", "default"] => store.read_mode = "",
            ["--reads", "consistent"] => store.read_mode = CONSISTENT,
            ["--reads", "stale"] => store.read_mode = "stale",
            ["--session-checks", "serfHealth"] => store.session_checks = &["serfHealth"],
            ["--session-checks", "none"] => store.session_checks = &[],
            ["--lock-delay", delay] => store.lock_delay = delay.to_string(),
            ["--tokens", how @ ("checked" | "ignored")] => store.checks_tokens = *how == "checked",
            _ => usage(
                "splitbrain-consul [--reads default|consistent|stale] \
                 [--session-checks serfHealth|none] [--lock-delay 15s] [--tokens checked|ignored] \
                 [--value-size BYTES]",
            ),
        }
    }

    serve(store).await;
}
