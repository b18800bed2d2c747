//! The client for stores with an HTTP API. It turns operations into requests, using the values from
//! `placeholders`, and `response` interprets what comes back.
//!
//! For example, with `write: { PUT: "/keys/{key}", body: "{value}" }`, writing 3 to `r0` sends `PUT
//! /keys/r0` with the body `3`. A 200 response means success. After a timeout, the outcome is
//! unknown.
//!
//! We never retry, follow only the redirects that the target declares, ignore proxy settings in the
//! environment, and never share a connection between clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use async_trait::async_trait;
use reqwest::RequestBuilder;
use reqwest::redirect::Policy;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::{
    Consistency, Key, NodeId, Op, OpKind, Outcome, Reason, Reply, Value, queue,
};
use splitbrain_results::secret;

use super::answer::Answer;
use super::{exchange, stream};
use crate::description::request::{Request, Response};
use crate::description::{ClientSpec, Description, REDIRECT_BY_LOCATION};
use crate::{Client, Topology, template};

/// The deadline that we put into a request when printing it as a `curl` command.
const MANUAL_TIMEOUT: Duration = Duration::from_secs(3600);

/// Creates an HTTP client with its own connection pool. Fails if the client certificate cannot be
/// read.
pub fn client(limit: Duration, description: &Description) -> anyhow::Result<reqwest::Client> {
    // reqwest needs a TLS crypto provider even for plain HTTP. Installing it again is a harmless error.
    #[expect(deprecated, reason = "ring needs only a C compiler to build")]
    rustls::crypto::ring::default_provider().install_default().ok();

    let mut builder = reqwest::Client::builder()
        .retry(reqwest::retry::never())
        .redirect(Policy::none())
        .no_proxy()
        .http1_only()
        .tcp_nodelay(true)
        // A logical client runs one operation at a time, so one idle connection is enough.
        .pool_max_idle_per_host(1)
        .connect_timeout(limit)
        .timeout(limit)
        // The store's certificate can't name our proxies' addresses. This also keeps reqwest from
        // loading the system's root certificates, which a container may lack.
        .danger_accept_invalid_certs(true);
    if let Some(file) = &description.client.certificate {
        builder = builder.identity(identity(file)?);
    }
    builder.build().context("cannot create an HTTP client")
}

/// Reads a client certificate and its key from a PEM file.
fn identity(file: &str) -> anyhow::Result<reqwest::Identity> {
    let pem = std::fs::read(file).with_context(|| format!("cannot read {file}"))?;
    reqwest::Identity::from_pem(&pem).with_context(|| format!("{file} has no certificate and key"))
}

/// One logical client, connected to one node.
pub(crate) struct HttpClient {
    pub description: Arc<Description>,
    pub topology: Arc<Topology>,
    pub settings: Arc<BTreeMap<String, String>>,
    pub client: reqwest::Client,
    pub address: SocketAddr,
    /// This client's proxy for each node. We follow redirects through them, because the address in
    /// a redirect would bypass the proxies.
    pub routes: BTreeMap<NodeId, SocketAddr>,
    /// The node that the last request was redirected to.
    pub(crate) redirected_to: Option<NodeId>,
    pub limit: Duration,
    /// The session position from the last response. A session read must not return older data.
    pub seen: Option<String>,
    /// The token from the login request.
    pub login: Option<Json>,
    /// The last response.
    pub last: Response,
}

#[async_trait]
impl Client for HttpClient {
    fn redirected_to(&self) -> Option<NodeId> {
        self.redirected_to
    }

    fn last_answer(&self) -> String {
        match self.last.status {
            0 => "nothing".to_string(),
            status => format!("status {status} and {}", self.last.excerpt()),
        }
    }

    fn as_curl(&self, op: &Op) -> Option<String> {
        let description = &*self.description;
        let template = request_of(description, op)?;
        let until = Instant::now() + MANUAL_TIMEOUT;
        let values = |name: &str| match name {
            // A manual request has no timeout.
            "timeout-ms" => Some(Json::Null),
            name => self.value(name, op, &Json::Null, until),
        };

        let base = description.base(self.address);
        let headers = &description.client.headers;
        let builder = template.build(&self.client, (&base, headers), &values, MANUAL_TIMEOUT)?;
        let words = curl_words(&builder.build().ok()?, &description.client)?;

        let masked: Vec<String> = words.iter().map(|word| secret::masked(word)).collect();
        shlex::try_join(masked.iter().map(String::as_str)).ok()
    }

    fn session_position(&self) -> Option<String> {
        self.seen.clone()
    }

    fn resume_session(&mut self, seen: Option<String>) {
        self.seen = seen;
    }

    async fn call(&mut self, op: &Op) -> Outcome {
        let until = Instant::now() + self.limit + op.wait();
        let encoded = queue::encoded(op);
        match self.execute(encoded.as_ref().unwrap_or(op), until).await {
            Ok(answer) => answer.outcome(op, &self.last.text),
            Err(outcome) => outcome,
        }
    }
}

impl HttpClient {
    /// Executes an operation and extracts the fields from its response. If it doesn't succeed, the
    /// error is the operation's outcome.
    async fn execute(&mut self, op: &Op, until: Instant) -> Result<Answer, Outcome> {
        // Clear the last response, so that we don't report it if this operation gets none.
        self.last = Response::default();
        self.redirected_to = None;

        let description = self.description.clone();
        let request =
            request_of(&description, op).ok_or(Outcome::Fail(Reason::new(Reason::UNSUPPORTED)))?;
        if let Some(login) = &description.client.login
            && self.login.is_none()
        {
            self.log_in(login, op, until).await?;
        }

        // Some stores can only compare a key's version, not its value. Their request uses the
        // `{version}` placeholder, so we must first read the key to find the expected value's
        // version.
        let mut version = Json::Null;
        if let Op::CompareAndSet { key, expect, .. } = op
            && request.names().contains(&"version")
        {
            match self.read_version(key, *expect, until).await? {
                VersionRead::Expected(current) => version = current,
                VersionRead::Mismatch(answer) => return Ok(*answer),
            }
        }

        let response = self.ask(request, op, &version, until).await?;
        // Unauthorized: forget the token, so that the next operation logs in again.
        if response.status == 401 {
            self.login = None;
        }

        let answer = match op {
            Op::Watch { .. } => {
                stream::events(&response, |document| self.fields(request, op, document))
            }
            _ => self.fields(request, op, &response),
        };
        if answer.is_ok() {
            self.advance_session(&response);
        }
        self.last = response;
        answer
    }

    /// Sends the login request and saves its token. If the login fails, `op` definitely fails too,
    /// because we never send it.
    async fn log_in(&mut self, login: &Request, op: &Op, until: Instant) -> Result<(), Outcome> {
        let not_logged_in = |_| Outcome::Fail(Reason::new("not-logged-in"));
        let response = self.ask(login, op, &Json::Null, until).await.map_err(not_logged_in)?;
        let answer = self.fields(login, op, &response).map_err(not_logged_in)?;
        self.login = answer.value.filter(|value| !value.is_null());
        Ok(())
    }

    /// Prepares a compare-and-set for a store that compares versions instead of values. Reads the
    /// key, and returns its version if its value is `expect`. Otherwise returns the response for a
    /// mismatched compare-and-set. If the read fails, the error is the compare-and-set's outcome.
    async fn read_version(
        &mut self,
        key: &Key,
        expect: Option<Value>,
        until: Instant,
    ) -> Result<VersionRead, Outcome> {
        let description = self.description.clone();
        let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };
        let request = request_of(&description, &read).ok_or_else(not_read)?;
        let response =
            self.ask(request, &read, &Json::Null, until).await.map_err(after_failed_read)?;
        let answer = self.fields(request, &read, &response).map_err(after_failed_read)?;

        match answer.outcome(&read, &response.text) {
            Outcome::Ok(Reply::Read(value)) if value == expect => {
                let version =
                    request.version.as_ref().map(|at| response.find(at)).unwrap_or_default();
                // A key without a version, such as an absent key, gets version 0.
                Ok(VersionRead::Expected(if version.is_null() { json!(0) } else { version }))
            }
            Outcome::Ok(_) => {
                Ok(VersionRead::Mismatch(Box::new(Answer { done: Some(false.into()), ..answer })))
            }
            outcome => Err(after_failed_read(outcome)),
        }
    }

    /// Saves the session position from a response, if it has one.
    fn advance_session(&mut self, response: &Response) {
        let Some(at) = &self.description.client.seen else { return };
        let seen = response.find(at);
        if !seen.is_null() {
            self.seen = Some(template::plain(&seen));
        }
    }

    /// Fills in the `request` template for `op` and sends it, with `version` as `{version}`.
    /// Follows redirects as long as they name a node that we haven't tried yet, and returns the
    /// last response. If none arrives by the deadline `until`, the error is the request's outcome.
    async fn ask(
        &mut self,
        request: &Request,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<Response, Outcome> {
        let sent = Instant::now();
        let first = self.build(request, self.address, op, version, until)?;
        let mut answer = send(first, request, op).await;

        let mut asked = vec![self.address];
        let mut redirected_to = None;
        while let Ok(response) = &answer
            && let Some(node) = self.redirect(request, response)
            && let Some(&address) = self.routes.get(&node)
            && !asked.contains(&address)
        {
            asked.push(address);
            redirected_to = Some(node);
            let next = self.build(request, address, op, version, until)?;
            answer = send(next, request, op).await;
        }

        self.redirected_to = redirected_to;
        let response = answer?;

        // This body has no declared length, so it ends when the connection closes. The kernel also
        // closes a dying process's sockets, so if a process exited, the body may be cut short.
        if response.may_be_truncated()
            && let Some(exits) = &self.topology.exits
            && exits.has_exit_since(sent).await
        {
            return Err(Outcome::Info(Reason::new("connection-lost")));
        }
        Ok(response)
    }

    /// Builds the request that sends `op` to the node at `address`.
    fn build(
        &self,
        request: &Request,
        address: SocketAddr,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<RequestBuilder, Outcome> {
        let ClientSpec { headers, once, .. } = &self.description.client;
        let mut headers = headers.clone();
        if let (Op::Once { request: idempotency_key, .. }, Some(header)) = (op, once) {
            headers.insert(header.clone(), idempotency_key.to_string());
        }

        let values = |name: &str| self.value(name, op, version, until);
        let base = self.description.base(address);
        let left = until.saturating_duration_since(Instant::now());
        let built = request.build(&self.client, (&base, &headers), &values, left);
        built.ok_or(Outcome::Fail(Reason::new(Reason::UNSUPPORTED)))
    }

    /// Returns the node that a response redirects to, but only if the request definitely had no
    /// effect.
    fn redirect(&self, request: &Request, answer: &Response) -> Option<NodeId> {
        let name = match self.description.client.redirect.as_deref()? {
            REDIRECT_BY_LOCATION => answer.location.clone()?,
            pointer => template::plain(&answer.find(pointer)),
        };
        if self.has_failed(request, answer) { self.topology.node_of(&name) } else { None }
    }
}

/// The result of reading a key before a version-based compare-and-set.
enum VersionRead {
    /// The key has the expected value, with this version.
    Expected(Json),
    /// The key has a different value. We use this as the compare-and-set's response.
    Mismatch(Box<Answer>),
}

/// Returns a compare-and-set's outcome when the read before it didn't succeed. `read` is that
/// read's outcome.
///
/// We haven't written anything yet, so the compare-and-set definitely failed, even if the read
/// timed out. Only an invalid response keeps its outcome, because the history must show it.
fn after_failed_read(read: Outcome) -> Outcome {
    if read.as_invalid().is_some() { read } else { not_read() }
}

/// Returns the outcome for a compare-and-set that we never sent, because we couldn't read its key.
fn not_read() -> Outcome {
    Outcome::Fail(Reason::new("not-read"))
}

/// Sends `built`, which was built from `request`, and reads the response.
async fn send(built: RequestBuilder, request: &Request, op: &Op) -> Result<Response, Outcome> {
    // Decide by the request, not the operation: a watch may first send a login, which is an
    // ordinary request.
    let is_watch = request.revision.is_some();
    if is_watch { stream::receive(built, op.wait()).await } else { exchange::send(built).await }
}

/// Returns the arguments for a `curl` command that sends this request; `None` if a header is not
/// text.
pub(crate) fn curl_words(request: &reqwest::Request, spec: &ClientSpec) -> Option<Vec<String>> {
    let mut words = vec!["curl".to_string()];
    if spec.tls {
        words.push("--insecure".to_string());
    }
    if let Some(certificate) = &spec.certificate {
        words.extend(["--cert".to_string(), certificate.clone()]);
    }

    let method = request.method().to_string();
    if method != "GET" {
        words.extend(["-X".to_string(), method]);
    }
    words.push(request.url().to_string());

    for (name, value) in request.headers() {
        words.extend(["-H".to_string(), format!("{name}: {}", value.to_str().ok()?)]);
    }
    if let Some(body) = request.body().and_then(|body| body.as_bytes()) {
        words.extend(["-d".to_string(), String::from_utf8_lossy(body).into_owned()]);
    }
    Some(words)
}

/// Returns the target's request template for an operation, if it has one.
pub(super) fn request_of<'d>(description: &'d Description, op: &Op) -> Option<&'d Request> {
    let kind = match op.kind() {
        OpKind::ReadTransaction => OpKind::Transaction,
        kind => kind,
    };
    let request = description.client.http.get(&kind)?;
    match op {
        Op::CompareAndSet { expect: None, .. } => request.create.as_deref(),
        _ => Some(request),
    }
}
