//! The client for stores whose requests the target describes. It turns operations into requests, using the values from
//! `placeholders`, and `response` interprets what comes back.
//!
//! For example, with `write: { PUT: "/keys/{key}", body: "{value}" }`, writing 3 to `r0` sends `PUT
//! /keys/r0` with the body `3`. A 200 response means success. After a timeout, the outcome is
//! unknown.
//!
//! We never retry, and follow only the redirects that the target declares.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use reqwest::header::SET_COOKIE;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::{
    Consistency, Key, NodeId, Op, OpKind, Outcome, Reason, Reply, Token, Value, queue,
};
use splitbrain_record::{Exchange, Leaders};
use splitbrain_results::secret;

use super::advice::WEAK_ETAG;
use super::answer::Answer;
use super::conflicts::CONFLICT;
use super::connections::{Connections, Server};
use super::interface::Client;
use super::locks;
use super::outgoing::Outgoing;
use super::pages::{Listing, Page};
use super::stream::{self, Watch};
use super::transcript::{self, Transcript};
use crate::description::{
    ClientSpec, Description, Protocol, REDIRECT_BY_LOCATION, Request, Response,
};
use crate::template;
use crate::topology::Topology;
use crate::versions::Versioned;

/// The deadline that we put into a request when printing it as a `curl` command.
const MANUAL_TIMEOUT: Duration = Duration::from_secs(3600);

/// One logical client, connected to one node.
pub(crate) struct RequestClient {
    pub description: Arc<Description>,
    pub topology: Arc<Topology>,
    pub settings: Arc<BTreeMap<String, String>>,
    pub connections: Connections,
    pub node: NodeId,
    pub address: SocketAddr,
    /// This client's proxy for each node. We follow redirects through them, because the address in
    /// a redirect would bypass the proxies.
    pub routes: BTreeMap<NodeId, SocketAddr>,
    pub limit: Duration,
    /// The session position from the last response. A session read must not return older data.
    pub seen: Option<String>,
    /// The token from the login request. It may be empty if the login sets a cookie.
    pub login: Option<Json>,
    /// The current or last operation.
    pub last: Attempt,
}

/// What has happened to one operation.
#[derive(Default)]
pub(crate) struct Attempt {
    /// The node that the last request was redirected to.
    redirected_to: Option<NodeId>,
    /// The page that we requested last.
    pub(super) page: Page,
    is_torn: bool,
    /// The number that stands for this acquire's grant, if the store has no tokens.
    pub(super) label: Option<Token>,
    /// The last response's status and abridged body.
    response: Option<(u16, String)>,
    transcript: Transcript,
}

#[async_trait]
impl Client for RequestClient {
    fn redirected_to(&self) -> Option<NodeId> {
        self.last.redirected_to
    }

    fn last_answer(&self) -> String {
        match &self.last.response {
            None => "nothing".to_string(),
            Some((_, body)) if self.description.client.protocol() != Protocol::Http => {
                format!("{body:.300}")
            }
            Some((status, body)) => format!("status {status} and {body:.300}"),
        }
    }

    fn take_exchanges(&mut self) -> Vec<Exchange> {
        self.last.transcript.take()
    }

    fn is_torn(&self) -> bool {
        self.last.is_torn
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

        let server = self.server(self.node, self.address);
        let headers = &description.client.headers;
        let outgoing = self.connections.prepare(template, server, headers, &values, MANUAL_TIMEOUT);
        shlex::try_join(outgoing.ok()?.as_curl(server)?.iter().map(String::as_str)).ok()
    }

    fn session_position(&self) -> Option<String> {
        self.seen.clone()
    }

    fn resume_session(&mut self, seen: Option<String>) {
        self.seen = seen;
    }

    async fn call(&mut self, op: &Op) -> Outcome {
        self.outcome(op, Writes::Concurrent).await
    }

    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.outcome(op, Writes::Finished).await
    }
}

/// Whether other clients may be writing during an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writes {
    Concurrent,
    Finished,
}

impl RequestClient {
    async fn outcome(&mut self, op: &Op, writes: Writes) -> Outcome {
        let encoded = queue::encoded(op);
        let answer = self.execute(encoded.as_ref().unwrap_or(op), writes).await;

        let body = self.last.response.as_ref().map_or("", |(_, body)| body);
        match (answer, self.last.label) {
            (Ok(answer), Some(label)) => locks::outcome_without_token(&answer, label),
            (Ok(answer), None) => answer.outcome(op, body),
            (Err(outcome), _) => outcome,
        }
    }

    /// Executes an operation and extracts the fields from its response. If it doesn't succeed, the
    /// error is the operation's outcome.
    async fn execute(&mut self, op: &Op, writes: Writes) -> Result<Answer, Outcome> {
        let until = Instant::now() + self.limit + op.wait();
        // Clear the last response, so that we don't report it if this operation gets none.
        self.last = Attempt::default();

        let description = self.description.clone();
        let request =
            request_of(&description, op).ok_or(Outcome::Fail(Reason::new(Reason::UNSUPPORTED)))?;
        if let Some(login) = &description.client.login
            && self.login.is_none()
            // A RESP connection logs in by itself.
            && login.resp.is_empty()
        {
            self.log_in(login, op, until).await?;
        }

        match op {
            Op::CompareAndSet { expect, .. } if request.names().contains(&"version") => {
                return self.compare_versions(request, op, *expect, until).await;
            }
            Op::Acquire { lock, ttl_ms, .. } => {
                self.topology.lock_times.lock().insert(lock.clone(), *ttl_ms);
                self.last.label = request.token.is_none().then(locks::new_label);
            }
            Op::Delete { key } => self.topology.versions.forget(key),
            _ => {}
        }

        // Some operations take two requests, such as a lock that needs a lease.
        let mut prepared = Json::Null;
        if let Some(prepare) = &request.prepare {
            let response = self.ask(prepare, op, &Json::Null, until).await.map_err(unprepared)?;
            let answer = self.fields(prepare, op, &response).map_err(unprepared)?;
            if answer.done == Some(false.into()) {
                return Ok(answer);
            }
            prepared = answer.value.unwrap_or_default();
        }

        let (answer, next) = self.fetch(request, op, &prepared, until).await?;
        if next.is_none() {
            return Ok(answer);
        }

        let mut listing = Listing::default();
        let second_page = listing.add(answer.values.unwrap_or_default(), next)?;
        self.read_pages(request, op, &mut listing, second_page).await?;

        // An appended list grows only at its end, so its pages always add up to a state that it had.
        if op.kind() == OpKind::List && writes == Writes::Concurrent && listing.has_several_pages()
        {
            let mut later = Listing::default();
            self.read_pages(request, op, &mut later, Some(Page::First)).await?;
            self.last.is_torn = !listing.is_confirmed_by(&later);
        }
        Ok(Answer { values: Some(Json::Array(listing.values)), ..Answer::default() })
    }

    /// Sends an operation's own request. Returns the response's fields, and the next page if the
    /// response is part of a listing.
    async fn fetch(
        &mut self,
        request: &Request,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<(Answer, Option<Page>), Outcome> {
        let response = self.ask(request, op, version, until).await?;
        let answer = match op {
            Op::Watch { .. } => {
                stream::events(&response, |document| self.fields(request, op, document))?
            }
            _ => self.fields(request, op, &response)?,
        };
        self.advance_session(&response);
        if request.version.is_some()
            && matches!(op, Op::Read { consistency: Consistency::Linearizable, .. })
        {
            self.record_version(request, op, &answer, &response)?;
        }

        let is_listing = matches!(op, Op::List { .. } | Op::ReadList { .. });
        Ok((answer, if is_listing { Page::after(request, &response) } else { None }))
    }

    /// Adds the page `next` and all later ones to a listing. Each is a request with its own timeout.
    async fn read_pages(
        &mut self,
        request: &Request,
        op: &Op,
        listing: &mut Listing,
        mut next: Option<Page>,
    ) -> Result<(), Outcome> {
        while let Some(page) = next {
            self.last.page = page;
            let until = Instant::now() + self.limit;
            let (answer, following) = self.fetch(request, op, &Json::Null, until).await?;
            next = listing.add(answer.values.unwrap_or_default(), following)?;
        }
        Ok(())
    }

    /// Sends the login request and saves its token. If the login fails, `op` definitely fails too,
    /// because we never send it.
    async fn log_in(&mut self, login: &Request, op: &Op, until: Instant) -> Result<(), Outcome> {
        let not_logged_in = || Outcome::Fail(Reason::new("not-logged-in"));
        let response = self.ask(login, op, &Json::Null, until).await;
        let response = response.map_err(|outcome| match outcome {
            Outcome::Fail(_) => outcome,
            _ => not_logged_in(),
        })?;
        if !self.has_succeeded(login, &response) {
            return Err(not_logged_in());
        }

        self.last.response = None;
        let token = match &login.value {
            Some(at) => response.lookup(at).ok_or_else(not_logged_in)?,
            None => response.find(""),
        };
        self.mask_login(&token, &response);
        self.login = Some(token);
        Ok(())
    }

    /// Keeps a login's token and cookies out of everything that we write.
    fn mask_login(&self, token: &Json, response: &Response) {
        // Otherwise it is only a response such as `accepted`.
        if self.description.client.sends_login() {
            secret::remember_login(&template::plain(token));
            secret::remember_login(&template::url("{login}", &|_| Some(token.clone()), ""));
        }

        let cookies = response.headers.get_all(SET_COOKIE).into_iter();
        for cookie in cookies.filter_map(|cookie| cookie.to_str().ok()?.split(';').next()) {
            secret::remember_login(cookie.split_once('=').unwrap_or_default().1);
        }
    }

    /// Executes a compare-and-set on a store that compares versions instead of values. We must first
    /// read the key, to find the expected value's version.
    async fn compare_versions(
        &mut self,
        request: &Request,
        op: &Op,
        expect: Option<Value>,
        until: Instant,
    ) -> Result<Answer, Outcome> {
        let key = op.key();
        // With many leaders, each node may count its own versions.
        if self.description.general.leaders != Leaders::Many {
            self.topology.versions.track(key);
        }

        // Look this up before the read, so that it can't be newer than what the read finds.
        let earlier = self.topology.versions.version_of(key, expect);
        let current = self.read_version(key, until).await?;
        if current.value == expect {
            // A version may change although the value does not (RFC 9110, section 8.8.1).
            let (answer, _) = self.fetch(request, op, &current.version, until).await?;
            let is_refused = answer.done == Some(false.into());
            let is_weak = current.version.as_str().is_some_and(|tag| tag.starts_with("W/"));
            let reason = if is_weak { WEAK_ETAG } else { "conflict" };
            return if is_refused { Err(Outcome::Fail(Reason::new(reason))) } else { Ok(answer) };
        }

        let mismatch = Answer {
            done: Some(false.into()),
            value: Some(json!(current.value)),
            ..Answer::default()
        };
        let Some(outdated) = earlier.filter(|version| *version != current.version) else {
            return Ok(mismatch);
        };

        // Let the store refuse the write. If it does, our read says what the key held instead. Even a
        // bare 409 is a refusal here, because we know of the conflict.
        let result = self.fetch(request, op, &outdated, until).await;
        let is_conflict = matches!(self.last.response, Some((CONFLICT, _)));
        match result {
            Ok((answer, _)) if answer.done == Some(true.into()) => Ok(answer),
            Err(unknown @ Outcome::Info(_)) if !is_conflict => Err(unknown),
            _ => Ok(mismatch),
        }
    }

    /// Reads a key before a compare-and-set. If the read fails, the error is the compare-and-set's
    /// outcome.
    async fn read_version(&mut self, key: &Key, until: Instant) -> Result<Versioned, Outcome> {
        let description = self.description.clone();
        let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };
        let request = request_of(&description, &read).ok_or_else(not_read)?;
        let response =
            self.ask(request, &read, &Json::Null, until).await.map_err(after_failed_read)?;
        let answer = self.fields(request, &read, &response).map_err(after_failed_read)?;

        self.record_version(request, &read, &answer, &response).map_err(after_failed_read)
    }

    /// Remembers and returns the value and version that a read found. The error is the outcome for an
    /// invalid response.
    fn record_version(
        &self,
        request: &Request,
        read: &Op,
        answer: &Answer,
        response: &Response,
    ) -> Result<Versioned, Outcome> {
        let value = match answer.outcome(read, &response.text) {
            Outcome::Ok(Reply::Read(value)) => value,
            outcome => return Err(outcome),
        };

        // A key without a version, such as an absent key, gets version 0.
        let version = request.version.as_ref().map(|at| response.find(at)).unwrap_or_default();
        let version = if version.is_null() { json!(0) } else { version };

        let found = Versioned { value, version };
        self.topology.versions.record(read.key(), found.clone());
        Ok(found)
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
        let mut answer = self.send(request, (self.node, self.address), op, version, until).await;

        let mut asked = vec![self.address];
        self.last.redirected_to = None;
        while let Ok(response) = &answer
            && let Some(node) = self.redirect(request, response)?
            && let Some(&address) = self.routes.get(&node)
            && !asked.contains(&address)
        {
            asked.push(address);
            self.last.redirected_to = Some(node);
            answer = self.send(request, (node, address), op, version, until).await;
        }

        let response = answer?;
        // Unauthorized: forget the token, so that the next operation logs in again.
        if response.status == 401 {
            self.login = None;
        }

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

    /// Sends one request to the node at `address`, reads the response, and adds both to the transcript.
    async fn send(
        &mut self,
        request: &Request,
        (node, address): (NodeId, SocketAddr),
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<Response, Outcome> {
        let server = self.server(node, address);
        let outgoing = self.build(request, server, op, version, until)?;
        let sent = outgoing.text(&self.description.client);

        // Decide by the request, not the operation: a watch may first send a login, which is an
        // ordinary request.
        let is_last = &|document: &Response| self.ends_watch(request, op, document);
        let watch = request.revision.as_ref().map(|_| Watch { wait: op.wait(), is_last });
        let response = self.connections.send(outgoing, server, watch).await;

        let received = response.as_ref().ok();
        self.last.response = received.map(|it| (it.status, transcript::abridged(&it.text)));
        // A login's exchange holds the password, and a token that we can't mask yet.
        if self.description.client.login.as_ref() != Some(request) {
            let received = received.map(transcript::response_text);
            tracing::debug!("{address}: {sent}: {}", received.as_deref().unwrap_or("no response"));
            self.last.transcript.add(sent, received);
        }
        response
    }

    fn server(&self, node: NodeId, address: SocketAddr) -> Server<'_> {
        Server { description: &self.description, topology: &self.topology, node, address }
    }

    /// Builds the request that sends `op` to a node.
    fn build(
        &self,
        request: &Request,
        server: Server<'_>,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<Outgoing, Outcome> {
        let ClientSpec { headers, once, .. } = &self.description.client;
        let mut headers = headers.clone();
        if let (Op::Once { request: idempotency_key, .. }, Some(header)) = (op, once) {
            headers.insert(header.clone(), idempotency_key.to_string());
        }

        let values = |name: &str| self.value(name, op, version, until);
        let left = until.saturating_duration_since(Instant::now());
        let mut outgoing = self.connections.prepare(request, server, &headers, &values, left)?;
        if let Outgoing::Http(built) = &mut outgoing {
            self.last.page.adjust(built.url_mut(), request);
        }
        Ok(outgoing)
    }

    /// Returns the node that a response redirects to, but only if the request definitely had no
    /// effect. If it names an address that we don't know, the error is the request's outcome.
    fn redirect(&self, request: &Request, answer: &Response) -> Result<Option<NodeId>, Outcome> {
        let at = self.description.client.redirect.as_deref();
        let name = match at.filter(|_| self.has_failed(request, answer)) {
            None => return Ok(None),
            Some(REDIRECT_BY_LOCATION) => answer.header("location").unwrap_or_default().to_string(),
            Some(pointer) => template::plain(&answer.find(pointer)),
        };

        // A node that knows no leader may name anything else.
        let has_port = |word: &&str| {
            word.rsplit_once(':')
                .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        let host = name.split_once("://").and_then(|(_, rest)| rest.split('/').next());
        match (self.topology.node_of(&name), host.or(name.split(' ').find(has_port))) {
            (None, Some(address)) => {
                let address = super::answer::one_line(address);
                Err(Outcome::Fail(Reason::new(format!("{}: {address}", Reason::UNKNOWN_REDIRECT))))
            }
            (node, _) => Ok(node),
        }
    }
}

/// Returns a compare-and-set's outcome when the read before it didn't succeed. `read` is that
/// read's outcome.
///
/// We haven't written anything yet, so the compare-and-set definitely failed, even if the read
/// timed out. Only an invalid response keeps its outcome, because the history must show it.
fn after_failed_read(read: Outcome) -> Outcome {
    if read.as_invalid().is_some() { read } else { not_read() }
}

/// Returns an operation's outcome when its `prepare` request didn't succeed. The operation itself was
/// never sent, so it definitely failed. Only an invalid response must stay in the history.
fn unprepared(prepare: Outcome) -> Outcome {
    let is_uncertain = matches!(prepare, Outcome::Info(_)) && prepare.as_invalid().is_none();
    if is_uncertain { Outcome::Fail(Reason::new("not-prepared")) } else { prepare }
}

/// Returns the outcome for a compare-and-set that we never sent, because we couldn't read its key.
fn not_read() -> Outcome {
    Outcome::Fail(Reason::new("not-read"))
}

/// Returns the target's request template for an operation, if it has one.
pub(super) fn request_of<'d>(description: &'d Description, op: &Op) -> Option<&'d Request> {
    let kind = match op.kind() {
        OpKind::ReadTransaction => OpKind::Transaction,
        kind => kind,
    };
    let request = description.client.requests().get(&kind)?;
    match op {
        Op::CompareAndSet { expect: None, .. } => request.create.as_deref(),
        _ => Some(request),
    }
}
