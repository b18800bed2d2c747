//! The client for stores with an HTTP API. It turns operations into requests, and responses into
//! outcomes.
//!
//! It never retries, follows only the redirects that the description declares, ignores proxy
//! settings in the environment, and shares no connection with another client.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use async_trait::async_trait;

use reqwest::redirect::Policy;
use serde_json::{Value as Json, json};
use splitbrain_workloads::operation::{
    Condition, Consistency, NodeId, Op, OpKind, Outcome, Reason, Reply, Step, Transaction, lock,
    queue,
};

use super::answer::{Answer, malformed};
use super::exchange;
use super::stream;
use crate::results::secret;
use crate::store::description::request::{Check, NO_CONTENT, Request, Response, find, pointer};
use crate::store::description::{ClientSpec, Description, REDIRECT_BY_LOCATION};
use crate::store::{Client, Topology, template};

/// The deadline in a request that is printed as a `curl` command.
const MANUAL_TIMEOUT: Duration = Duration::from_secs(3600);

/// Creates an HTTP client with its own connection pool. Fails if the client certificate cannot be
/// read.
pub(crate) fn client(
    limit: Duration,
    description: &Description,
) -> anyhow::Result<reqwest::Client> {
    // reqwest needs a provider even for plain HTTP. Every call but the first is a harmless error.
    #[expect(deprecated, reason = "ring needs only a C compiler to build")]
    rustls::crypto::ring::default_provider().install_default().ok();
    let builder = reqwest::Client::builder()
        .retry(reqwest::retry::never())
        .redirect(Policy::none())
        .no_proxy()
        .http1_only()
        .tcp_nodelay(true)
        // One logical client has one operation open at a time, so one idle connection suffices.
        .pool_max_idle_per_host(1)
        .connect_timeout(limit)
        .timeout(limit)
        // A certificate cannot name the addresses of our proxies. This also keeps reqwest from
        // loading the root certificates of the system, which a container may lack.
        .danger_accept_invalid_certs(true);
    let builder = match &description.client.certificate {
        Some(file) => builder.identity(identity(file)?),
        None => builder,
    };
    builder.build().context("no HTTP client can be made")
}

/// Reads a client certificate and its key from a PEM file.
fn identity(file: &str) -> anyhow::Result<reqwest::Identity> {
    let pem = std::fs::read(file).with_context(|| format!("cannot read {file}"))?;
    reqwest::Identity::from_pem(&pem).with_context(|| format!("{file} has no certificate and key"))
}

/// One logical client, connected to one node.
pub(crate) struct HttpClient {
    pub(crate) description: Arc<Description>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) settings: Arc<BTreeMap<String, String>>,
    pub(crate) client: reqwest::Client,
    pub(crate) address: SocketAddr,
    /// This client's proxies by node, for redirects. The address in a redirect would bypass them.
    pub(crate) routes: BTreeMap<NodeId, SocketAddr>,
    /// The node to which the last request was redirected.
    pub(crate) redirected_to: Option<NodeId>,
    pub(crate) limit: Duration,
    /// The session position from the last answer. A session read must not return older data.
    pub(crate) seen: Option<String>,
    /// The token from the login request.
    pub(crate) login: Option<Json>,
    /// The last response.
    pub(crate) last: Response,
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
        let request = (base.as_str(), &description.client.headers);
        let request =
            template.build(&self.client, request, &values, MANUAL_TIMEOUT)?.build().ok()?;
        let (method, address) = (request.method().to_string(), request.url().to_string());
        let mut words = vec!["curl".to_string()];
        if description.client.tls {
            words.push("--insecure".to_string());
        }
        if let Some(certificate) = &description.client.certificate {
            words.extend(["--cert".to_string(), certificate.clone()]);
        }
        if method != "GET" {
            words.extend(["-X".to_string(), method]);
        }
        words.push(address);
        for (name, value) in request.headers() {
            words.extend(["-H".to_string(), format!("{name}: {}", value.to_str().ok()?)]);
        }
        if let Some(body) = request.body().and_then(|body| body.as_bytes()) {
            words.extend(["-d".to_string(), String::from_utf8_lossy(body).into_owned()]);
        }
        let words: Vec<String> = words.iter().map(|word| secret::masked(word)).collect();
        shlex::try_join(words.iter().map(String::as_str)).ok()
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
    /// Executes an operation and extracts the fields of its answer. The error is the outcome, if
    /// that is already known without them.
    async fn execute(&mut self, op: &Op, until: Instant) -> Result<Answer, Outcome> {
        // Do not report an earlier response for an operation that gets none.
        (self.last, self.redirected_to) = (Response::default(), None);
        let description = self.description.clone();
        let request =
            request_of(&description, op).ok_or(Outcome::Fail(Reason::new(Reason::NOT_OFFERED)))?;
        if let (Some(login), None) = (&description.client.login, &self.login) {
            let not_logged_in = |_| Outcome::Fail(Reason::new("not-logged-in"));
            let answer = self.ask(login, op, &Json::Null, until).await.map_err(not_logged_in)?;
            let answer = self.fields(login, op, &answer).map_err(not_logged_in)?;
            self.login = answer.value.filter(|value| !value.is_null());
        }
        let mut version = Json::Null;
        if let Op::CompareAndSet { key, expect, .. } = op
            && request.names().contains(&"version")
        {
            // Read the value and its version first, then replace it if the version is unchanged.
            let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };
            let not_read = || Outcome::Fail(Reason::new("not-read"));
            let how = request_of(&description, &read).ok_or_else(not_read)?;
            // Nothing is written yet, but an invalid answer must stay in the history.
            let only_read = |outcome: Outcome| match outcome.as_invalid() {
                Some(_) => outcome,
                None => not_read(),
            };
            let answer = self.ask(how, &read, &Json::Null, until).await.map_err(only_read)?;
            let held = self.fields(how, &read, &answer).map_err(only_read)?;
            match held.outcome(&read, &answer.text) {
                Outcome::Ok(Reply::Read(held)) if held == *expect => {}
                Outcome::Ok(_) => return Ok(Answer { done: Some(false.into()), ..held }),
                outcome => return Err(only_read(outcome)),
            }
            version = how.version.as_ref().map(|at| answer.find(at)).unwrap_or_default();
            if version.is_null() {
                version = json!(0);
            }
        }
        let answer = self.ask(request, op, &version, until).await?;
        if answer.status == 401 {
            self.login = None;
        }
        let parts = match op {
            Op::Watch { .. } => {
                stream::events(&answer, |document| self.fields(request, op, document))
            }
            _ => self.fields(request, op, &answer),
        };
        let seen = description.client.seen.as_ref().map(|at| answer.find(at));
        if let Some(seen) = seen.filter(|seen| parts.is_ok() && !seen.is_null()) {
            self.seen = Some(template::plain(&seen));
        }
        self.last = answer;
        parts
    }

    /// Sends a request, and follows redirects for as long as they name a node that was not asked yet.
    async fn ask(
        &mut self,
        request: &Request,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<Response, Outcome> {
        let ClientSpec { headers, once, .. } = &self.description.client;
        let mut headers = headers.clone();
        if let (Op::Once { request, .. }, Some(header)) = (op, once) {
            headers.insert(header.clone(), request.to_string());
        }
        let build = |address: SocketAddr| {
            let values = |name: &str| self.value(name, op, version, until);
            let base = self.description.base(address);
            let left = until.saturating_duration_since(Instant::now());
            let built = request.build(&self.client, (&base, &headers), &values, left);
            built.ok_or(Outcome::Fail(Reason::new(Reason::NOT_OFFERED)))
        };
        // The login of a watching client is an ordinary request.
        let is_watch = request.revision.is_some();
        let send = |built| async move {
            match is_watch {
                true => stream::receive(built, op.wait()).await,
                false => exchange::send(built).await,
            }
        };
        let (mut asked, mut redirected_to) = (vec![self.address], None);
        let mut answer = send(build(self.address)?).await;
        while let Some(node) =
            answer.as_ref().ok().and_then(|answer| self.redirect(request, answer))
            && let Some(&address) =
                self.routes.get(&node).filter(|address| !asked.contains(address))
        {
            asked.push(address);
            redirected_to = Some(node);
            answer = send(build(address)?).await;
        }
        self.redirected_to = redirected_to;
        answer
    }

    /// Returns the node that an answer redirects to, if the request definitely had no effect.
    fn redirect(&self, request: &Request, answer: &Response) -> Option<NodeId> {
        let name = match self.description.client.redirect.as_deref()? {
            REDIRECT_BY_LOCATION => answer.location.clone()?,
            pointer => template::plain(&answer.find(pointer)),
        };
        self.has_failed(request, answer).then(|| self.topology.node_of(&name))?
    }

    fn has_failed(&self, request: &Request, answer: &Response) -> bool {
        // Only these statuses ask for the same request again. 302 and 303 can follow a success
        // (RFC 9110, section 15.4).
        let is_redirect = self.description.client.redirect.as_deref() == Some(REDIRECT_BY_LOCATION)
            && [307, 308].contains(&answer.status);
        let mut fails = request.fails.iter().chain(&self.description.client.fails);
        is_redirect || fails.any(|check| check.holds(answer))
    }

    /// Extracts the fields of a response. The error is the outcome of an unsuccessful or malformed
    /// one.
    fn fields(&self, request: &Request, op: &Op, answer: &Response) -> Result<Answer, Outcome> {
        let ClientSpec { ok, no_replica, .. } = &self.description.client;
        if op.is_local() && no_replica.is_given() && no_replica.holds(answer) {
            return Err(Outcome::Fail(Reason::new(Reason::NO_REPLICA)));
        }
        let is_read = matches!(op.kind(), OpKind::Read | OpKind::ReadGuarded);
        let is_absent = match request.absent.is_given() {
            true => request.absent.holds(answer),
            false => answer.status == 404,
        };
        let is_refused = request.refused.is_given() && request.refused.holds(answer);
        if !is_refused && self.has_failed(request, answer) {
            return Err(Outcome::Fail(self.reason(answer)));
        }
        // Another node may have the key, and the answer does not say whether it is deleted there.
        if op.kind() == OpKind::Delete && is_absent && !self.description.general.leaders.is_one() {
            return Err(Outcome::Info(Reason::new(Reason::ABSENT)));
        }
        // A bare 404 is not enough for a collection, because a wrong path has that status too.
        let is_empty = answer.status == NO_CONTENT || (request.absent.is_given() && is_absent);
        if is_empty
            && matches!(op.kind(), OpKind::List | OpKind::ReadList | OpKind::Watch | OpKind::Poll)
        {
            return Ok(Answer::empty_collection());
        }
        // Deleting an absent key succeeds.
        if (is_read || op.kind() == OpKind::Delete) && is_absent {
            return Ok(Answer { value: Some(Json::Null), ..Answer::default() });
        }
        // If the description declares how absence is reported, a missing value is malformed.
        let is_missing = |value: &Option<Json>| {
            value.as_ref().is_some_and(|value| template::plain(value).is_empty())
        };
        let part = |at: &Option<String>| {
            let at = at.as_ref()?;
            let values = |name: &str| self.value(name, op, &Json::Null, Instant::now());
            Some(answer.find(&pointer(at, &values)))
        };
        if op.kind() == OpKind::ReadSiblings && is_absent {
            let context = part(&request.context);
            return Ok(Answer { values: Some(Json::Null), context, ..Answer::default() });
        }
        if !is_refused {
            let ok = if request.ok.is_given() { &request.ok } else { ok };
            if let Some(outcome) = unparsable(request, ok, op, answer) {
                return Err(outcome);
            }
            let is_success = ok.accepts(answer);
            let is_conflict = op.kind() == OpKind::CompareAndSet
                && !request.refused.is_given()
                && [409, 412].contains(&answer.status);
            if is_conflict {
                return Ok(Answer {
                    done: Some(false.into()),
                    value: part(&request.value),
                    ..Answer::default()
                });
            }
            if !is_success {
                return Err(Outcome::Info(self.reason(answer)));
            }
        }
        let is_whole =
            request.value.is_none() && matches!(op.kind(), OpKind::Read | OpKind::Increment);
        let results = part(&request.results).unwrap_or_default();
        let value = request.value.as_deref().unwrap_or_default();
        let records = |fields: &[(&str, &Option<String>)]| {
            let record = |item: &Json| {
                let at = |at: &Option<String>| find(item, at.as_deref().unwrap_or_default());
                fields.iter().map(|(name, pointer)| (*name, at(pointer))).collect::<Json>()
            };
            match &results {
                Json::Array(items) => Some(items.iter().map(record).collect()),
                // Stores omit empty lists.
                Json::Null => Some(json!([])),
                _ => None,
            }
        };
        let Request { key, revision, offset, value: of_record, .. } = request;
        match op {
            Op::Watch { .. } => {
                let events = records(&[("revision", revision), ("key", key), ("value", of_record)]);
                return Ok(Answer {
                    events,
                    compacted: part(&request.compacted),
                    ..Answer::default()
                });
            }
            Op::Poll { .. } => {
                let messages = records(&[("offset", offset), ("value", of_record)]);
                return Ok(Answer { messages, ..Answer::default() });
            }
            _ => {}
        }
        let results = results.as_array().map_or(Json::Null, |results| {
            results.iter().map(|result| find(result, value)).collect()
        });
        let value = if is_whole { Some(answer.find("")) } else { part(&request.value) };
        let lacks_value = is_read && request.absent.is_given() && is_missing(&value);
        if lacks_value || (!is_refused && request.done.finds_wrong_type(answer)) {
            return Err(malformed(&answer.text));
        }
        Ok(Answer {
            done: Some((!is_refused && request.done.holds(answer)).into()),
            value,
            values: part(&request.values),
            context: part(&request.context),
            token: part(&request.token),
            holder: part(&request.holder),
            results,
            offset: part(offset),
            ..Answer::default()
        })
    }

    /// Returns the reason of an error response as a short slug, for counting.
    fn reason(&self, answer: &Response) -> Reason {
        let message = match &self.description.client.reason {
            Some(at) => answer.find(at),
            None => ["/error", "/message"]
                .map(|at| answer.find(at))
                .into_iter()
                .find(|field| field.is_string())
                .unwrap_or_default(),
        };
        let message = secret::masked(&template::plain(&message));
        // Drop a prefix that names the server.
        let message = message.split_once(": ").map_or(message.as_str(), |(_, rest)| rest);
        let short: String = message.chars().take(40).collect();
        let word = short.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        match word.trim_matches('-') {
            "" => Reason::new(format!("status-{}", answer.status)),
            word => Reason::new(word),
        }
    }

    /// Returns the value of a placeholder in the request for `op`.
    fn value(&self, name: &str, op: &Op, version: &Json, until: Instant) -> Option<Json> {
        let op = if let Op::Once { op, .. } = op { op } else { op };
        let text = |text: &dyn ToString| Some(Json::String(text.to_string()));
        match (name, op) {
            ("key" | "prefix" | "lock" | "resource", op) => text(op.key()),
            (
                "value",
                Op::Write { value, .. }
                | Op::CompareAndSet { value, .. }
                | Op::Append { value, .. }
                | Op::Send { value, .. }
                | Op::WriteSiblings { value, .. }
                | Op::WriteGuarded { value, .. },
            ) => text(value),
            // The end of the prefix's key range. Our prefixes end in an ASCII character.
            ("after", Op::List { prefix, .. } | Op::Watch { prefix, .. }) => {
                let mut end = prefix.as_str().as_bytes().to_vec();
                if let Some(last) = end.last_mut() {
                    *last += 1;
                }
                text(&String::from_utf8_lossy(&end))
            }
            ("expect", Op::CompareAndSet { expect: None, .. }) => Some(Json::Null),
            ("expect", Op::CompareAndSet { expect: Some(expect), .. }) => text(expect),
            ("version", _) => Some(version.clone()),
            ("by", Op::Increment { by, .. } | Op::Add { by, .. }) => text(by),
            ("context", Op::WriteSiblings { seen, .. }) => match seen.context.as_str() {
                "" => Some(Json::Null),
                context => text(&context),
            },
            (
                "holder",
                Op::Acquire { holder, .. } | Op::Renew { holder, .. } | Op::Release { holder, .. },
            ) => text(&lock::holder_name(*holder)),
            ("from", Op::Watch { from, .. } | Op::Poll { from, .. }) => text(from),
            ("wait-ms", Op::Watch { wait_ms, .. }) => text(wait_ms),
            ("ttl-ms", Op::Acquire { ttl_ms, .. }) => text(ttl_ms),
            (
                "token",
                Op::Renew { token, .. }
                | Op::Release { token, .. }
                | Op::WriteGuarded { token, .. },
            ) => text(token),
            ("conditions" | "then" | "else", Op::Transaction(transaction)) => {
                self.transaction_list(name, op, transaction)
            }
            ("consistency", op) => self.consistency(op),
            ("login", _) => self.login.clone(),
            ("seen", _) => self.seen.as_ref().and_then(|seen| text(seen)),
            ("timeout-ms", _) => {
                text(&until.saturating_duration_since(Instant::now()).as_millis().max(1))
            }
            ("deadline-us", _) => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                text(&(now + until.saturating_duration_since(Instant::now())).as_micros())
            }
            _ => self.constant(name),
        }
    }

    /// Returns the value of a placeholder that is constant during a run.
    fn constant(&self, name: &str) -> Option<Json> {
        Some(Json::String(match name {
            "cluster" => self.topology.token.clone(),
            "cluster.password" => self.topology.password.clone()?,
            _ => template::setting(self.settings.get(name)?),
        }))
    }

    /// Returns the value of `{consistency}` for a read.
    fn consistency(&self, op: &Op) -> Option<Json> {
        let (Op::Read { consistency, .. }
        | Op::List { consistency, .. }
        | Op::ReadList { consistency, .. }
        | Op::ReadSiblings { consistency, .. }
        | Op::ReadGuarded { consistency, .. }) = op
        else {
            return None;
        };
        let row = match consistency {
            Consistency::Linearizable => "linearizable",
            // A new session has no position, so any state is acceptable.
            Consistency::Session if self.seen.is_none() => "local",
            Consistency::Local => "local",
            Consistency::Session => "session",
            Consistency::Bounded(_) => "bounded",
        };
        let values = |name: &str| match (name, consistency) {
            ("seen", _) => self.seen.as_ref().map(|seen| json!(encoded(seen))),
            ("max-staleness-ms", Consistency::Bounded(ms)) => Some(json!(ms)),
            _ => self.constant(name),
        };
        self.description.client.consistency.get(row).map(|row| template::json(row, &values))
    }

    /// Returns the JSON list for `{conditions}`, `{then}` or `{else}`.
    fn transaction_list(&self, name: &str, op: &Op, transaction: &Transaction) -> Option<Json> {
        let request = request_of(&self.description, op)?;
        let filled = |template: &Json, key: &dyn ToString, value: Option<String>| {
            let values = |name: &str| match name {
                "key" => Some(json!(key.to_string())),
                "value" | "by" => Some(value.as_ref().map_or(Json::Null, |value| json!(value))),
                _ => self.constant(name),
            };
            template::json(template, &values)
        };
        let steps = match name {
            "conditions" => {
                let conditions = transaction.conditions.iter().map(|Condition(key, value)| {
                    let missing = request.missing.as_ref().filter(|_| value.is_none());
                    let template = missing.or(request.condition.as_ref())?;
                    Some(filled(template, key, value.map(|value| value.to_string())))
                });
                return conditions.collect::<Option<Vec<_>>>().map(Json::Array);
            }
            "then" => &transaction.then,
            _ => &transaction.otherwise,
        };
        let steps = steps.iter().map(|step| {
            let (kind, value) = match step {
                Step::Read(_) => ("read", None),
                Step::ReadList(_) => ("read-list", None),
                Step::Write(_, value) => ("write", Some(value.to_string())),
                Step::Delete(_) => ("delete", None),
                Step::Increment(_, by) => ("increment", Some(by.to_string())),
                Step::Append(_, value) => ("append", Some(value.to_string())),
            };
            Some(filled(request.steps.get(kind)?, step.key(), value))
        });
        steps.collect::<Option<Vec<_>>>().map(Json::Array)
    }
}

/// Returns the outcome of a 2xx response whose body should be JSON but is not. Pointers match
/// nothing in such a body, which would be mistaken for "absent" or "not done".
fn unparsable(request: &Request, ok: &Check, op: &Op, answer: &Response) -> Option<Outcome> {
    if !(200..300).contains(&answer.status) || answer.is_json() || answer.is_an_error() {
        return None;
    }
    let is_empty = answer.text.trim().is_empty();
    let Request { value, values, token, results, offset, done, .. } = request;
    // A compare-and-set needs to return the current value only after a mismatch.
    let is_swapped = op.kind() == OpKind::CompareAndSet && done.holds(answer);
    let mut pointers = [value, values, token, results, offset].into_iter().flatten();
    let has_pointer = !is_swapped && pointers.any(|pointer| pointer.starts_with(['/', '{']));
    let needs_json = has_pointer || ok.needs_json() || done.needs_json();
    if is_empty && answer.is_close_delimited && needs_json {
        // The node may have been killed between the header and the body.
        return Some(Outcome::Info(Reason::new("connection-lost")));
    }
    // An empty body is one way to say that a key is absent. The checkers notice if it is not.
    let is_absent = is_empty && op.is_read() && op.kind() != OpKind::Poll && !ok.needs_json();
    ((needs_json && !is_absent) || answer.is_broken_json()).then(|| malformed(&answer.text))
}

fn encoded(text: &str) -> String {
    template::url("{text}", &|_| Some(json!(text)), "")
}

/// Returns the description's request for an operation, if it has one.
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
