//! A logical client of a store that speaks HTTP, as its description says: operations become
//! requests, answers become outcomes.
//!
//! What it must not do is the point: no retry, no redirect that the description does not name, no
//! proxy from the environment, one connection pool per logical client.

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
use super::description::Description;
use super::request::{self, Check, Request, Response, find, pointer};
use super::{Client, Topology, template};
use crate::results::secret;

/// How long a request that somebody types is good for, where it says until when.
const BY_HAND: Duration = Duration::from_secs(3600);

/// A client for one logical caller.
///
/// # Errors
///
/// When the client certificate cannot be read.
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
    let builder = match &description.certificate {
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

/// A client of one node.
pub(super) struct HttpClient {
    pub(super) description: Arc<Description>,
    pub(super) topology: Arc<Topology>,
    pub(super) settings: Arc<BTreeMap<String, String>>,
    pub(super) client: reqwest::Client,
    pub(super) address: SocketAddr,
    /// Where a redirect may lead: ways of this client through proxies of its own. The store's word
    /// for where its leader is would lead past them.
    pub(super) others: BTreeMap<NodeId, SocketAddr>,
    pub(super) limit: Duration,
    /// The position of the last answer: what a session read must not be older than.
    pub(super) seen: Option<String>,
    /// What the store gave this client for its login.
    pub(super) login: Option<Json>,
    /// The last answer.
    pub(super) last: Response,
}

#[async_trait]
impl Client for HttpClient {
    fn last_answer(&self) -> String {
        match self.last.status {
            0 => "nothing".to_string(),
            status => format!("status {status} and {}", self.last.excerpt()),
        }
    }

    fn as_curl(&self, op: &Op) -> Option<String> {
        let description = &*self.description;
        let asked = request_of(description, op)?;
        let until = Instant::now() + BY_HAND;
        let values = |name: &str| match name {
            // Who types waits as long as it takes.
            "timeout-ms" => Some(Json::Null),
            name => self.value(name, op, &Json::Null, until),
        };
        let base = description.base(self.address);
        let request = (base.as_str(), &description.headers);
        let request = asked.build(&self.client, request, &values, BY_HAND)?.build().ok()?;
        let (method, address) = (request.method().to_string(), request.url().to_string());
        let mut words = vec!["curl".to_string()];
        if description.tls {
            words.push("--insecure".to_string());
        }
        if let Some(certificate) = &description.certificate {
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
        let until = Instant::now() + self.limit;
        let encoded = queue::encoded(op);
        match self.carry_out(encoded.as_ref().unwrap_or(op), until).await {
            Ok(answer) => answer.outcome(op, &self.last.text),
            Err(outcome) => outcome,
        }
    }
}

impl HttpClient {
    /// Asks what an operation asks.
    ///
    /// # Errors
    ///
    /// What became of the operation, if that is known without looking at an answer's parts.
    async fn carry_out(&mut self, op: &Op, until: Instant) -> Result<Answer, Outcome> {
        // An operation that gets no answer must not be explained by an earlier one.
        self.last = Response::default();
        let description = self.description.clone();
        let request =
            request_of(&description, op).ok_or(Outcome::Fail(Reason::new("not-offered")))?;
        if let (Some(login), None) = (&description.login, &self.login) {
            let not_asked = |_| Outcome::Fail(Reason::new("not-logged-in"));
            let answer = self.ask(login, op, &Json::Null, until).await.map_err(not_asked)?;
            let answer = self.parts(login, op, &answer).map_err(not_asked)?;
            self.login = answer.value.filter(|value| !value.is_null());
        }
        let mut version = Json::Null;
        if let Op::CompareAndSet { key, expect, .. } = op
            && request.names().contains(&"version")
        {
            // By version: a value is read first, and replaced if nobody was faster.
            let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };
            let not_read = || Outcome::Fail(Reason::new("not-read"));
            let how = request_of(&description, &read).ok_or_else(not_read)?;
            // Nothing is written yet, but an invalid answer must stay in the history.
            let only_read = |outcome: Outcome| match outcome.as_invalid() {
                Some(_) => outcome,
                None => not_read(),
            };
            let answer = self.ask(how, &read, &Json::Null, until).await.map_err(only_read)?;
            let held = self.parts(how, &read, &answer).map_err(only_read)?;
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
        let parts = self.parts(request, op, &answer);
        let seen = description.seen.as_ref().map(|at| answer.find(at));
        if let Some(seen) = seen.filter(|seen| parts.is_ok() && !seen.is_null()) {
            self.seen = Some(template::plain(&seen));
        }
        self.last = answer;
        parts
    }

    /// Sends a request, to the leader if the asked node says who that is and did nothing itself.
    async fn ask(
        &self,
        request: &Request,
        op: &Op,
        version: &Json,
        until: Instant,
    ) -> Result<Response, Outcome> {
        let Description { headers, once, redirect, .. } = &*self.description;
        let mut headers = headers.clone();
        if let (Op::Once { request, .. }, Some(header)) = (op, once) {
            headers.insert(header.clone(), request.to_string());
        }
        let build = |address: SocketAddr| {
            let values = |name: &str| self.value(name, op, version, until);
            let base = self.description.base(address);
            let left = until.saturating_duration_since(Instant::now());
            let built = request.build(&self.client, (&base, &headers), &values, left);
            built.ok_or(Outcome::Fail(Reason::new("not-offered")))
        };
        let answer = request::send(build(self.address)?).await?;
        if let Some(leader) = redirect.as_ref().map(|at| answer.find(at))
            && self.has_failed(request, &answer)
            && let Some(address) =
                self.topology.node_of(&template::plain(&leader)).and_then(|it| self.others.get(&it))
        {
            return request::send(build(*address)?).await;
        }
        Ok(answer)
    }

    fn has_failed(&self, request: &Request, answer: &Response) -> bool {
        let mut fails = request.fails.iter().chain(&self.description.fails);
        fails.any(|check| check.holds(answer))
    }

    /// What an answer says, or that it says nothing certain.
    fn parts(&self, request: &Request, op: &Op, answer: &Response) -> Result<Answer, Outcome> {
        let Description { ok, .. } = &*self.description;
        let is_read = matches!(op.kind(), OpKind::Read | OpKind::ReadGuarded);
        let is_absent = match request.absent.is_given() {
            true => request.absent.holds(answer),
            false => answer.status == 404,
        };
        let is_refused = request.refused.is_given() && request.refused.holds(answer);
        if !is_refused && self.has_failed(request, answer) {
            return Err(Outcome::Fail(self.reason(answer)));
        }
        // To delete what is not there changes nothing, and is done.
        if (is_read || op.kind() == OpKind::Delete) && is_absent {
            return Ok(Answer { value: Some(Json::Null), ..Answer::default() });
        }
        // Where the store says that a key is absent, no value means something else.
        let is_missing =
            |value: &Option<Json>| value.as_ref().is_some_and(|it| template::plain(it).is_empty());
        let part = |at: &Option<String>| {
            let at = at.as_ref()?;
            let values = |name: &str| self.value(name, op, &Json::Null, Instant::now());
            Some(answer.find(&pointer(at, &values)))
        };
        if !is_refused {
            let ok = if request.ok.is_given() { &request.ok } else { ok };
            if let Some(outcome) = unparsable(request, ok, op, answer) {
                return Err(outcome);
            }
            let is_success = (ok.0.contains_key("status") || (200..300).contains(&answer.status))
                && ok.holds(answer)
                && (ok.0.keys().any(|key| key != "status") || !answer.is_an_error());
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
            token: part(&request.token),
            holder: part(&request.holder),
            results,
        })
    }

    /// Why, in one short word for counting.
    fn reason(&self, answer: &Response) -> Reason {
        let told = match &self.description.reason {
            Some(at) => answer.find(at),
            None => ["/error", "/message"]
                .map(|at| answer.find(at))
                .into_iter()
                .find(|it| it.is_string())
                .unwrap_or_default(),
        };
        let told = secret::masked(&template::plain(&told));
        // What the store is called is no reason.
        let told = told.split_once(": ").map_or(told.as_str(), |(_, rest)| rest);
        let short: String = told.chars().take(40).collect();
        let word = short.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        match word.trim_matches('-') {
            "" => Reason::new(format!("status-{}", answer.status)),
            word => Reason::new(word),
        }
    }

    /// What a name means in the request of an operation.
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
                | Op::WriteGuarded { value, .. },
            ) => text(value),
            // The first key behind all that begin with a prefix. Prefixes of ours end in ASCII.
            ("after", Op::List { prefix, .. }) => {
                let mut end = prefix.as_str().as_bytes().to_vec();
                if let Some(last) = end.last_mut() {
                    *last += 1;
                }
                text(&String::from_utf8_lossy(&end))
            }
            ("expect", Op::CompareAndSet { expect: None, .. }) => Some(Json::Null),
            ("expect", Op::CompareAndSet { expect: Some(expect), .. }) => text(expect),
            ("version", _) => Some(version.clone()),
            ("by", Op::Increment { by, .. }) => text(by),
            (
                "holder",
                Op::Acquire { holder, .. } | Op::Renew { holder, .. } | Op::Release { holder, .. },
            ) => text(&lock::holder_name(*holder)),
            ("ttl-ms", Op::Acquire { ttl_ms, .. }) => text(ttl_ms),
            (
                "token",
                Op::Renew { token, .. }
                | Op::Release { token, .. }
                | Op::WriteGuarded { token, .. },
            ) => text(token),
            ("conditions" | "then" | "else", Op::Transaction(transaction)) => {
                self.side(name, op, transaction)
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

    /// What a name means in every request of this run.
    fn constant(&self, name: &str) -> Option<Json> {
        Some(Json::String(match name {
            "cluster" => self.topology.token.clone(),
            "cluster.password" => self.topology.password.clone()?,
            _ => template::setting(self.settings.get(name)?),
        }))
    }

    /// The row of the description for the consistency that a read asks for.
    fn consistency(&self, op: &Op) -> Option<Json> {
        let (Op::Read { consistency, .. }
        | Op::List { consistency, .. }
        | Op::ReadList { consistency, .. }
        | Op::ReadGuarded { consistency, .. }) = op
        else {
            return None;
        };
        let row = match consistency {
            Consistency::Linearizable => "linearizable",
            // Who has seen nothing yet takes anything.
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
        self.description.consistency.get(row).map(|row| template::json(row, &values))
    }

    /// The conditions or the steps of a transaction.
    fn side(&self, name: &str, op: &Op, transaction: &Transaction) -> Option<Json> {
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

/// The outcome of an answer with a successful status whose body is not the JSON that it should be.
/// Pointers find nothing in such a body, which would be read as "absent" or "not done".
fn unparsable(request: &Request, ok: &Check, op: &Op, answer: &Response) -> Option<Outcome> {
    if !(200..300).contains(&answer.status) || answer.is_json() || answer.is_an_error() {
        return None;
    }
    let is_empty = answer.text.trim().is_empty();
    let Request { value, values, token, results, done, .. } = request;
    // A compare-and-set has to say what the key held only if it did not match.
    let is_swapped = op.kind() == OpKind::CompareAndSet && done.holds(answer);
    let mut pointers = [value, values, token, results].into_iter().flatten();
    let has_pointer = !is_swapped && pointers.any(|pointer| pointer.starts_with(['/', '{']));
    let needs_json = has_pointer || ok.needs_json() || done.needs_json();
    if is_empty && answer.is_close_delimited && needs_json {
        // The node may have been killed between the header and the body.
        return Some(Outcome::Info(Reason::new("connection-lost")));
    }
    // An empty body is one way to say that a key is absent. The checkers notice if it is not.
    let is_absent = is_empty && op.is_read() && !ok.needs_json();
    ((needs_json && !is_absent) || answer.is_broken_json()).then(|| malformed(&answer.text))
}

fn encoded(text: &str) -> String {
    template::url("{it}", &|_| Some(json!(text)), "")
}

/// The request that asks what an operation asks; `None` if the description has none.
fn request_of<'d>(description: &'d Description, op: &Op) -> Option<&'d Request> {
    let kind = match op.kind() {
        OpKind::ReadTransaction => OpKind::Transaction,
        kind => kind,
    };
    let request = description.http.get(&kind)?;
    match op {
        Op::CompareAndSet { expect: None, .. } => request.create.as_deref(),
        _ => Some(request),
    }
}
