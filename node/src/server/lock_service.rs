//! The HTTP client for the lock service that `election=lease` uses: either etcd or another cluster
//! of this store.
//!
//! We try the given addresses in turn. Retrying a request is harmless, because a second acquire by
//! the holder is just a renewal, and the other requests name their token.
//!
//! In etcd, the lock is a key with a lease, as in etcd's `concurrency` package. For example, n1
//! gets a lease, and runs a transaction that creates the key `CLUSTER/leader` if it is absent. If
//! that happens at revision 42, then n1 holds the lock with fencing token 42, until the lease
//! expires or is revoked.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Url};
use serde_json::{Value, json};
use tracing::warn;

use crate::replica::{LockRequest, LockResponse};
use crate::types::InvalidValue;

/// Which API the lock service speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockServiceKind {
    /// A cluster of this store.
    Store,
    /// etcd 3.4 or later.
    Etcd,
}

impl FromStr for LockServiceKind {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        match text {
            "store" => Ok(LockServiceKind::Store),
            "etcd" => Ok(LockServiceKind::Etcd),
            other => Err(InvalidValue::new("store or etcd", other)),
        }
    }
}

/// A lock service client. Each process has its own.
#[derive(Debug)]
pub(crate) struct LockService {
    kind: LockServiceKind,
    bases: Vec<Url>,
    /// The index in `bases` of the last address that responded.
    preferred: Cell<usize>,
    cluster: String,
    holder: String,
    ttl: Duration,
    client: Client,
    /// The etcd lease ID for each fencing token.
    leases: RefCell<BTreeMap<u64, String>>,
}

impl LockService {
    /// `holder` must be unique to this process.
    pub(crate) fn new(
        kind: LockServiceKind,
        bases: Vec<Url>,
        cluster: &str,
        holder: String,
        ttl: Duration,
    ) -> Result<Self> {
        ensure!(!bases.is_empty(), "a lock service needs an address");

        // We renew every third of the TTL, so this timeout leaves time to try two addresses.
        let timeout = (ttl / 6).max(Duration::from_millis(50));
        Ok(LockService {
            kind,
            bases,
            preferred: Cell::new(0),
            cluster: cluster.to_string(),
            holder,
            ttl,
            client: http_client(timeout)?,
            leases: RefCell::default(),
        })
    }

    /// Returns the first response from any address.
    pub(crate) async fn ask(&self, request: LockRequest) -> LockResponse {
        let first = self.preferred.get();
        let mut failed = Vec::new();
        for turn in 0..self.bases.len() {
            let at = (first + turn) % self.bases.len();
            let base = &self.bases[at];
            let answer = match self.kind {
                LockServiceKind::Store => self.ask_store(base, request).await,
                LockServiceKind::Etcd => self.ask_etcd(base, request).await,
            };

            match answer {
                Ok(answer) => {
                    self.preferred.set(at);
                    return answer;
                }
                Err(error) => failed.push(format!("{base}: {error:#}")),
            }
        }

        warn!("the lock service refused {request:?}: {}", failed.join("; "));
        LockResponse::Unknown
    }

    async fn ask_store(&self, base: &Url, request: LockRequest) -> Result<LockResponse> {
        let mut url = path(base, &["lock", &self.cluster, "leader"])?;
        let holder = &self.holder;
        let ttl_ms = u64::try_from(self.ttl.as_millis()).unwrap_or(u64::MAX);

        // `done_field` is the response field that says whether the request succeeded.
        let (method, body, done_field) = match request {
            LockRequest::Acquire => {
                (Method::POST, json!({"holder": holder, "ttl_ms": ttl_ms}), "acquired")
            }
            LockRequest::Renew { token } => {
                (Method::PUT, json!({"holder": holder, "token": token}), "renewed")
            }
            LockRequest::Release { token } => {
                url.query_pairs_mut()
                    .append_pair("holder", holder)
                    .append_pair("token", &token.to_string());
                (Method::DELETE, Value::Null, "released")
            }
        };

        let answer = self.send(method, url, &body).await?;
        let done = answer[done_field].as_bool().context("expected a response about a lock")?;
        Ok(held_if(done, answer["token"].as_u64()))
    }

    async fn ask_etcd(&self, base: &Url, request: LockRequest) -> Result<LockResponse> {
        match request {
            LockRequest::Acquire => self.acquire_from_etcd(base).await,
            LockRequest::Renew { token } => {
                let lease = self.leases.borrow().get(&token).cloned();
                let Some(lease) = lease else { return Ok(LockResponse::NotHeld) };
                let is_alive = self.keep_alive(base, &lease).await?;
                Ok(held_if(is_alive, Some(token)))
            }
            LockRequest::Release { token } => {
                let lease = self.leases.borrow_mut().remove(&token);
                if let Some(lease) = lease {
                    self.revoke_lease(base, &lease).await?;
                }
                Ok(LockResponse::NotHeld)
            }
        }
    }

    /// Tries to take the leader's lock: a key in etcd that expires with a lease. The revision at
    /// which the key was created is the fencing token.
    async fn acquire_from_etcd(&self, base: &Url) -> Result<LockResponse> {
        let lease = self.grant_lease(base).await?;

        // Create the key if it is absent, and otherwise read it.
        let key = BASE64_STANDARD.encode(format!("{}/leader", self.cluster));
        let value = BASE64_STANDARD.encode(&self.holder);
        let transaction = json!({
            "compare": [{"key": key, "target": "CREATE", "result": "EQUAL", "create_revision": "0"}],
            "success": [{"request_put": {"key": key, "value": value, "lease": lease}}],
            "failure": [{"request_range": {"key": key}}],
        });
        let answer = self.post_to_etcd(base, &["kv", "txn"], transaction).await?;
        if answer["succeeded"] == true {
            let token = parse_number(&answer["header"]["revision"])?;
            self.leases.borrow_mut().insert(token, lease);
            return Ok(LockResponse::Held { token });
        }

        // The key exists already, so the new lease is not needed.
        self.revoke_lease(base, &lease).await?;
        let held = &answer["responses"][0]["response_range"]["kvs"][0];
        if held["value"] != value {
            return Ok(LockResponse::NotHeld);
        }

        // The key names this process, so an earlier request got the lock but its response was lost.
        let earlier_lease = held["lease"].as_str().context("expected a key under a lease")?;
        let token = parse_number(&held["create_revision"])?;
        self.leases.borrow_mut().insert(token, earlier_lease.to_string());
        let is_alive = self.keep_alive(base, earlier_lease).await?;
        Ok(held_if(is_alive, Some(token)))
    }

    /// Creates a lease and returns its ID.
    async fn grant_lease(&self, base: &Url) -> Result<String> {
        // etcd counts whole seconds. Rounding up is safe.
        let seconds = self.ttl.as_millis().div_ceil(1000);
        let granted = self
            .post_to_etcd(base, &["lease", "grant"], json!({"TTL": seconds.to_string()}))
            .await?;
        Ok(granted["ID"].as_str().context("expected a lease with an ID")?.to_string())
    }

    async fn revoke_lease(&self, base: &Url, lease: &str) -> Result<()> {
        self.post_to_etcd(base, &["lease", "revoke"], json!({"ID": lease})).await?;
        Ok(())
    }

    /// Returns whether the lease still existed.
    async fn keep_alive(&self, base: &Url, lease: &str) -> Result<bool> {
        let answer = self.post_to_etcd(base, &["lease", "keepalive"], json!({"ID": lease})).await?;
        // etcd omits the TTL when it is zero.
        Ok(parse_number(&answer["result"]["TTL"]).is_ok_and(|seconds| seconds > 0))
    }

    async fn post_to_etcd(&self, base: &Url, what: &[&str], body: Value) -> Result<Value> {
        let segments: Vec<&str> = ["v3"].iter().chain(what).copied().collect();
        self.send(Method::POST, path(base, &segments)?, &body).await
    }

    async fn send(&self, method: Method, url: Url, body: &Value) -> Result<Value> {
        let mut request = self.client.request(method, url);
        if !body.is_null() {
            request = request.json(body);
        }

        let response = request.send().await?;
        let status = response.status();
        let answer: Value = response.json().await?;
        ensure!(status.is_success(), "{status}: {answer}");
        Ok(answer)
    }
}

fn http_client(timeout: Duration) -> Result<Client> {
    // reqwest needs a TLS provider even for plain HTTP.
    #[expect(deprecated, reason = "ring needs only a C compiler to build")]
    rustls::crypto::ring::default_provider().install_default().ok();

    Client::builder()
        // Don't load the system's root certificates, which a container may lack.
        .tls_certs_only([])
        .redirect(Policy::none())
        .no_proxy()
        .http1_only()
        .tcp_nodelay(true)
        .timeout(timeout)
        .build()
        .context("cannot make an HTTP client")
}

/// Appends segments to a URL's path.
fn path(base: &Url, segments: &[&str]) -> Result<Url> {
    let mut url = base.clone();
    let mut path =
        url.path_segments_mut().map_err(|()| anyhow!("expected an address such as http://..."))?;
    path.pop_if_empty().extend(segments);
    drop(path);
    Ok(url)
}

fn held_if(done: bool, token: Option<u64>) -> LockResponse {
    match token {
        Some(token) if done => LockResponse::Held { token },
        _ => LockResponse::NotHeld,
    }
}

/// etcd's JSON gateway writes numbers as strings.
fn parse_number(value: &Value) -> Result<u64> {
    let text = value.as_str().context("expected a number in a string")?;
    text.parse().with_context(|| format!("expected a number, got \"{text}\""))
}
